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
use super::doors::{ClientEndpoints, Ports};
use super::drills::Drilled;
use super::faults::{self, Fault, Hit};
use super::leaders::{self, Leaders};
use super::places::regions;
use super::story::Story;
use super::trickle::{Pace, trickle};
use super::verdict::{Failbacks, Verdict};
use crate::failed::{Exit, Failed};
use crate::shop::order;

/// Number of orders that the final check reads concurrently.
const CONCURRENT_READS: usize = 64;

/// Owns the demo's processes and tasks. Dropping it stops them.
#[derive(Debug)]
pub(super) struct Scene {
    pub(super) cluster: Cluster,
    pub(super) endpoints: ClientEndpoints,
    pub(super) leaders: Leaders,
    pub(super) book: Arc<Book>,
    pub(super) story: Arc<Story>,
    pub(super) world: order::Shared,
    pub(super) drilled: Vec<Drilled>,
    ownership: api::HubOwnership,
    /// The failed region that owned the hub.
    home: Option<String>,
    /// Failbacks in progress. Each yields whether it succeeded.
    failbacks: JoinSet<bool>,
    came: Failbacks,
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
        event_log: Arc<Story>,
    ) -> Result<Self, Failed> {
        let mut cluster = Cluster::prepare(dir, nodes).await?;
        let credentials = cluster.start_first(dir).await?;
        let proxies = ClientEndpoints::open(&cluster, ports, credentials).await?;
        let book = Arc::new(Book::default());
        let market = Market::new(&proxies, &book).map_err(|error| sdk(&error))?;
        Ok(Self {
            leaders: leaders::follow(proxies.clone(), cluster.places.clone()),
            workers: proxies.regions.iter().map(|_| None).collect(),
            cluster,
            endpoints: proxies,
            book,
            story: event_log,
            world: order::Shared::default(),
            drilled: Vec::new(),
            ownership: api::HubOwnership::OneSite,
            home: None,
            failbacks: JoinSet::new(),
            came: Failbacks::default(),
            market,
            enough: watch::Sender::new(false),
            orders: JoinSet::new(),
            others: JoinSet::new(),
        })
    }

    /// Starts the other servers, the workers and the clients. Returns when faults can be injected.
    pub(super) async fn begin(&mut self, pace: Pace) -> Result<(), Failed> {
        self.cluster.start_others(&self.endpoints.api()).await?;
        self.hire()?;
        self.orders.spawn(trickle(Arc::clone(&self.market), pace, self.enough.subscribe()));
        let customer = Customer::new(&self.market, 0);
        self.others.spawn(async move { customer.keep_asking().await });
        self.story.report(&format!("{} up, submitting orders", count(self.cluster.places.len(), "node")));
        if self.cluster.places.len() > 1 {
            self.others.spawn(report_owners(self.leaders.clone(), Arc::clone(&self.story)));
            if !leaders::until_spread(&self.endpoints).await {
                self.story.report("warning: the cluster does not yet tolerate the loss of a region");
            }
        }
        Ok(())
    }

    /// Hands the hub over to another region while orders run.
    pub(super) async fn hand_over(&self) {
        let owner = self.owner().unwrap_or_default();
        let message = match self.cluster.next_region(&owner) {
            Some(to) => {
                leaders::hand_over(&self.endpoints, to).await.map_err(|failed| failed.happened().to_owned())
            }
            None => Err("no other region is up".to_owned()),
        };
        self.story.report(&message.unwrap_or_else(|why| format!("handover failed: {why}")));
    }

    /// Switches between active-standby and active-active while orders run.
    pub(super) async fn switch_mode(&mut self) {
        let mode = match self.ownership {
            api::HubOwnership::OneSite => api::HubOwnership::EverySite,
            api::HubOwnership::EverySite => api::HubOwnership::OneSite,
        };
        match leaders::set_ownership(&self.endpoints, mode).await {
            Ok(description) => {
                self.ownership = mode;
                self.story.report(description);
            }
            Err(failed) => self.story.report(&format!("the mode is unchanged: {}", failed.happened())),
        }
    }

    /// The hub's owner region at the last poll.
    fn owner(&self) -> Option<String> {
        self.leaders.borrow().owner.clone().map(|(owner, _)| owner)
    }

    /// Starts a worker in each region that has none.
    fn hire(&mut self) -> Result<(), Failed> {
        for (region, worker) in self.workers.iter_mut().enumerate().filter(|(_, worker)| worker.is_none()) {
            let hired = order::worker(&self.endpoints.regions[region], region, &self.world);
            let hired = self.endpoints.access().cloned().into_iter().fold(hired, Worker::access).start();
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
        let Some(Hit { mut what, nodes, region }) = hit else {
            self.story.report("no node is up; press b to restore them");
            return Ok(None);
        };
        let is_shared = self.ownership == api::HubOwnership::EverySite;
        what.extend(is_shared.then_some(" (active-active)"));
        let in_flight: Vec<u32> = self.book.read(|page| page.in_flight.iter().copied().collect());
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
            self.home = self.home.take().or(owner.filter(|_| !is_shared && owned == Some(region)));
        }
        self.story.report(&format!("{what}, with {} in flight", count(in_flight.len(), "order")));
        if left.is_empty() {
            self.heal_all().await?;
        } else if !is_judged {
            self.story.report(
                "two regions have failures: partitions without a quorum are unavailable until you press b",
            );
        }
        self.report_end(in_flight.clone());
        Ok(Some(in_flight))
    }

    /// Reports the longest wait once these orders have ended.
    fn report_end(&mut self, in_flight: Vec<u32>) {
        let (book, event_log) = (Arc::clone(&self.book), Arc::clone(&self.story));
        let fault = self.book.read(|page| page.outages.len()) - 1;
        self.others.spawn(async move {
            book.until(|page| in_flight.iter().all(|order| !page.in_flight.contains(order))).await;
            let longest = book.read(|page| page.outages[fault].longest).as_secs_f64();
            let orders = count(in_flight.len(), "order");
            event_log.report(&format!("the {orders} in flight ended; the longest wait was {longest:.2} s"));
        });
    }

    /// Restores everything that is down or isolated.
    pub(super) async fn heal_all(&mut self) -> Result<(), Failed> {
        let began = Instant::now();
        let back = self.cluster.heal_all().await?;
        self.hire()?;
        if !back.is_empty() {
            let names: Vec<&str> = back.iter().map(|node| &self.cluster.places[*node].name[..]).collect();
            let took = began.elapsed().as_secs_f64();
            self.story.report(&format!("{} back after {took:.2} s, with the same data", names.join(", ")));
        }
        if let Some(home) = self.home.take() {
            self.failbacks.spawn(leaders::fail_back(self.endpoints.clone(), home, Arc::clone(&self.story)));
        }
        Ok(())
    }

    /// Waits for all failbacks, and returns how many succeeded and failed.
    pub(super) async fn fail_back(&mut self) -> Failbacks {
        while let Some(ended) = self.failbacks.join_next().await {
            let count = if ended.unwrap_or(false) { &mut self.came.home } else { &mut self.came.away };
            *count += 1;
        }
        self.came
    }

    async fn recheck_all(&self) {
        let ended = self.book.read(|page| page.ended.clone());
        self.story.report(&format!("verifying that all {} are still stored", count(ended.len(), "order")));
        for some in ended.chunks(CONCURRENT_READS) {
            let checks = some.iter().map(|&number| {
                let customer = Customer::new(&self.market, number);
                async move { customer.recheck(&order::Order::new(number)).await }
            });
            checks.collect::<JoinSet<()>>().join_all().await;
        }
    }

    /// Heals all faults, waits for all orders, runs these drills, and returns the verdict.
    pub(super) async fn end(mut self, drills: &[api::DrillKind], dir: &Path) -> Result<Verdict, Failed> {
        self.heal_all().await?;
        let failbacks = self.fail_back().await;
        self.enough.send_replace(true);
        self.market.close();
        let left = self.book.read(|page| page.in_flight.len());
        self.story.report(&format!("stopped submitting orders; waiting for the last {left}"));
        while let Some(ended) = self.orders.join_next().await {
            ended.map_err(|error| Failed::local(format!("a demo client failed: {error}")))?;
        }
        self.recheck_all().await;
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
            failbacks,
            drills: self.drilled.clone(),
            took,
        }))
    }
}

/// Reports each change of the hub's owner region.
async fn report_owners(mut leaders: Leaders, event_log: Arc<Story>) {
    let mut known = None;
    while leaders.changed().await.is_ok() {
        let owner = leaders.borrow_and_update().owner.clone();
        if owner.is_none() || owner == known {
            continue;
        }
        if let (Some((region, epoch)), true) = (&owner, known.is_some() && !leaders.borrow().is_active_active)
        {
            event_log.report(&format!("{region} owns the hub now, epoch {epoch}"));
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
    let message = format!("cannot use the demo's servers: {error}");
    Failed::from_server(exit, "OL-4001", &message, "read server.log in the demo's data directory")
        .not_happened("the demo stopped without a verdict")
}
