//! A running demo: its servers, workers and clients, and the faults injected into them.
//!
//! `script` and `keys` decide when a fault happens.

use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use outlast_sdk::{Running, Worker};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::book::{Book, Outage};
use super::cluster::{Cluster, State};
use super::customers::{Customer, Market};
use super::doors::{Doors, Ports};
use super::drills::Drilled;
use super::faults::{self, Fault, Hit};
use super::leaders::{self, Leaders};
use super::places::regions;
use super::story::Story;
use super::trickle::{Pace, trickle};
use super::verdict::{Homecomings, Verdict};
use crate::failed::{Exit, Failed};
use crate::shop::order;

/// Number of orders that the final check reads concurrently.
const LOOKED_AT_ONCE: usize = 64;

/// Owns the demo's processes and tasks. Dropping it stops them.
#[derive(Debug)]
pub(super) struct Scene {
    pub(super) cluster: Cluster,
    pub(super) doors: Doors,
    pub(super) leaders: Leaders,
    pub(super) book: Arc<Book>,
    pub(super) story: Arc<Story>,
    pub(super) world: order::Shared,
    pub(super) drilled: Vec<Drilled>,
    /// The failed region that owned the hub.
    home: Option<String>,
    /// Failbacks in progress. Each yields whether it succeeded.
    homecoming: JoinSet<bool>,
    came: Homecomings,
    /// One per live region.
    workers: Vec<Option<Running>>,
    market: Arc<Market>,
    enough: watch::Sender<bool>,
    orders: JoinSet<()>,
    /// Probes and reporters.
    others: JoinSet<()>,
}

impl Scene {
    /// Starts the first server and opens the client addresses.
    pub(super) async fn set(
        dir: &Path,
        nodes: usize,
        ports: Ports,
        story: Arc<Story>,
    ) -> Result<Self, Failed> {
        let mut cluster = Cluster::prepare(dir, nodes).await?;
        let proofs = cluster.start_first(dir).await?;
        let doors = Doors::open(&cluster, ports, proofs).await?;
        let book = Arc::new(Book::default());
        let market = Market::new(&doors, &book).map_err(|error| sdk(&error))?;
        Ok(Self {
            leaders: leaders::follow(doors.clone(), cluster.places.clone()),
            workers: doors.regions.iter().map(|_| None).collect(),
            cluster,
            doors,
            book,
            story,
            world: order::Shared::default(),
            drilled: Vec::new(),
            home: None,
            homecoming: JoinSet::new(),
            came: Homecomings::default(),
            market,
            enough: watch::Sender::new(false),
            orders: JoinSet::new(),
            others: JoinSet::new(),
        })
    }

    /// Starts the other servers, the workers and the clients. Returns when faults can be injected.
    pub(super) async fn begin(&mut self, pace: Pace) -> Result<(), Failed> {
        self.cluster.start_others(&self.doors.api()).await?;
        self.hire()?;
        self.orders.spawn(trickle(Arc::clone(&self.market), pace, self.enough.subscribe()));
        let asking = Customer::new(&self.market, 0);
        self.others.spawn(async move { asking.keep_asking().await });
        self.story.tell(&format!("{} up, submitting orders", count(self.cluster.places.len(), "node")));
        if self.cluster.places.len() > 1 {
            self.others.spawn(tell_owners(self.leaders.clone(), Arc::clone(&self.story)));
            if !leaders::until_spread(&self.doors).await {
                self.story.tell("warning: the cluster does not yet tolerate the loss of a region");
            }
        }
        Ok(())
    }

    /// Hands the hub over to another region while orders run.
    pub(super) async fn hand_over(&self) {
        let owner = self.owner().unwrap_or_default();
        let told = match self.cluster.next_region(&owner) {
            Some(to) => {
                leaders::hand_over(&self.doors, to).await.map_err(|failed| failed.happened().to_owned())
            }
            None => Err("no other region is up".to_owned()),
        };
        self.story.tell(&told.unwrap_or_else(|why| format!("handover failed: {why}")));
    }

    /// The hub's owner region at the last poll.
    fn owner(&self) -> Option<String> {
        self.leaders.borrow().owner.clone().map(|(owner, _)| owner)
    }

    /// Starts a worker in each region that has none.
    fn hire(&mut self) -> Result<(), Failed> {
        for (region, worker) in self.workers.iter_mut().enumerate().filter(|(_, worker)| worker.is_none()) {
            let hired = order::worker(&self.doors.regions[region], region, &self.world);
            let hired = self.doors.access().cloned().into_iter().fold(hired, Worker::access).start();
            *worker = Some(hired.map_err(|error| sdk(&error))?);
        }
        Ok(())
    }

    /// Injects a fault. Returns the orders that were in flight, or `None` if no node was up.
    pub(super) async fn strike(&mut self, fault: Fault) -> Result<Option<Vec<u32>>, Failed> {
        let up = self.cluster.which(|state| state == State::Up);
        let (places, owner) = (&self.cluster.places, self.owner());
        let regions = regions(places.len());
        let owned = owner.as_ref().and_then(|owner| regions.iter().position(|region| region == owner));
        let hit = faults::choose(fault, places, &up, &self.leaders.borrow().leads, owned);
        let Some(Hit { what, nodes, region }) = hit else {
            self.story.tell("no node is up; press b to restore them");
            return Ok(None);
        };
        let in_flight: Vec<u32> = self.book.read(|page| page.under_way.iter().copied().collect());
        let left: Vec<usize> = up.into_iter().filter(|node| !nodes.contains(node)).collect();
        let outage = Outage {
            fault: what.clone(),
            began: Instant::now(),
            longest: Duration::ZERO,
            standstill: Duration::ZERO,
            is_over: false,
            is_judged: left.is_empty() || faults::is_survived(&self.cluster.places, &left),
        };
        let is_judged = outage.is_judged;
        self.book.write(|page| page.outages.push(outage));
        if fault.silences() {
            self.cluster.cut_off(&nodes);
        }
        if fault.kills() {
            self.cluster.kill(&nodes).await?;
        }
        if let Some(region) = region {
            self.workers[region] = None;
            self.home = self.home.take().or(owner.filter(|_| owned == Some(region)));
        }
        self.story.tell(&format!("{what}, with {} in flight", count(in_flight.len(), "order")));
        if left.is_empty() {
            self.bring_back().await?;
        } else if !is_judged {
            self.story.tell(
                "two regions have failures: partitions without a quorum are unavailable until you press b",
            );
        }
        self.tell_end(in_flight.clone());
        Ok(Some(in_flight))
    }

    /// Reports the longest wait once these orders have ended.
    fn tell_end(&mut self, in_flight: Vec<u32>) {
        let (book, story) = (Arc::clone(&self.book), Arc::clone(&self.story));
        let fault = self.book.read(|page| page.outages.len()) - 1;
        self.others.spawn(async move {
            book.until(|page| in_flight.iter().all(|order| !page.under_way.contains(order))).await;
            let longest = book.read(|page| page.outages[fault].longest).as_secs_f64();
            let orders = count(in_flight.len(), "order");
            story.tell(&format!("the {orders} in flight ended; the longest wait was {longest:.2} s"));
        });
    }

    /// Restores everything that is down or isolated.
    pub(super) async fn bring_back(&mut self) -> Result<(), Failed> {
        let began = Instant::now();
        let back = self.cluster.bring_back().await?;
        self.hire()?;
        if !back.is_empty() {
            let names: Vec<&str> = back.iter().map(|node| &self.cluster.places[*node].name[..]).collect();
            let took = began.elapsed().as_secs_f64();
            self.story.tell(&format!("{} back after {took:.2} s, with the same data", names.join(", ")));
        }
        if let Some(home) = self.home.take() {
            self.homecoming.spawn(leaders::come_home(self.doors.clone(), home, Arc::clone(&self.story)));
        }
        Ok(())
    }

    /// Waits for all failbacks, and returns how many succeeded and failed.
    pub(super) async fn come_home(&mut self) -> Homecomings {
        while let Some(ended) = self.homecoming.join_next().await {
            let count = if ended.unwrap_or(false) { &mut self.came.home } else { &mut self.came.away };
            *count += 1;
        }
        self.came
    }

    async fn look_at_all_again(&self) {
        let ended = self.book.read(|page| page.ended.clone());
        self.story.tell(&format!("verifying that all {} are still stored", count(ended.len(), "order")));
        for some in ended.chunks(LOOKED_AT_ONCE) {
            let looks = some.iter().map(|&number| {
                let customer = Customer::new(&self.market, number);
                async move { customer.look_again(&order::Order::new(number)).await }
            });
            looks.collect::<JoinSet<()>>().join_all().await;
        }
    }

    /// Heals all faults, waits for all orders, runs these drills, and returns the verdict.
    pub(super) async fn end(mut self, drills: &[api::DrillKind], dir: &Path) -> Result<Verdict, Failed> {
        self.bring_back().await?;
        let homecomings = self.come_home().await;
        self.enough.send_replace(true);
        self.market.close();
        let left = self.book.read(|page| page.under_way.len());
        self.story.tell(&format!("stopped submitting orders; waiting for the last {left}"));
        while let Some(ended) = self.orders.join_next().await {
            ended.map_err(|error| Failed::local(format!("a demo client failed: {error}")))?;
        }
        self.look_at_all_again().await;
        self.others.shutdown().await;
        for kind in drills {
            Box::pin(self.drill(*kind, dir)).await?;
        }
        let took = self.story.took();
        self.cluster.end().await?;
        let world = self.world.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(self.book.read(|page| Verdict {
            findings: page.findings.clone(),
            charged_twice: world.charged_twice(),
            repeated: world.repeated(),
            outages: page.outages.clone(),
            homecomings,
            drills: self.drilled.clone(),
            took,
        }))
    }
}

/// Reports each change of the hub's owner region.
async fn tell_owners(mut leaders: Leaders, story: Arc<Story>) {
    let mut known = None;
    while leaders.changed().await.is_ok() {
        let owner = leaders.borrow_and_update().owner.clone();
        if owner.is_none() || owner == known {
            continue;
        }
        if let (Some((region, epoch)), true) = (&owner, known.is_some()) {
            story.tell(&format!("{region} owns the hub now, epoch {epoch}"));
        }
        known = owner;
    }
}

/// `1 order`, `2 orders`.
fn count(number: usize, what: &str) -> String {
    if number == 1 { format!("1 {what}") } else { format!("{number} {what}s") }
}

fn sdk(error: &outlast_sdk::Error) -> Failed {
    let exit = if error.is_outcome_unknown() { Exit::Unavailable } else { Exit::Failure };
    let told = format!("cannot use the demo's servers: {error}");
    Failed::told(exit, "OL-4001", &told, "read server.log in the demo's data directory")
        .not_happened("the demo stopped without a verdict")
}
