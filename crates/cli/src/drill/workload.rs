//! The drill's orders, and the ledger of what the cluster acknowledged.
//!
//! Each write is sent once, because a retry could hide the loss of the first attempt.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use engine::id::InstanceId;
use outlast_sdk::{Client, Error, Running, Status, Worker};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::cluster::{Endpoint, POLL_EVERY};
use crate::failed::Failed;
use crate::shop::order::{self, Order, Receipt};
use crate::shop::verify::{Findings, Outcome};

const ORDER_EVERY: Duration = Duration::from_millis(250);
const IN_FLIGHT_MAX: usize = 8;
/// The partitions that are probed at once.
const PROBES_MAX: usize = 64;
const CALL_MAX: Duration = Duration::from_secs(5);
const ORDER_MAX: Duration = Duration::from_secs(30);
/// How long the final check waits for one order.
const CHECK_MAX: Duration = Duration::from_secs(60);
/// The data of an acknowledged event that the final check sends again. An order sees it only if the first was lost.
const RESENT: &str = "resent";

/// What the client saw of one order.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) order: Order,
    pub(super) sent: Instant,
    /// When its start, and then its event, were acknowledged.
    pub(super) acknowledged: Vec<Instant>,
    pub(super) completed: Option<Instant>,
    pub(super) failed: Option<Instant>,
}

/// An acknowledged write that is missing.
#[derive(Debug, Clone)]
pub(super) struct Loss {
    pub(super) what: String,
    /// When its order was submitted.
    pub(super) sent: Instant,
    pub(super) acknowledged: Instant,
}

/// The result of reading every acknowledged order back.
#[derive(Debug, Default)]
pub(super) struct Audit {
    pub(super) lost: Vec<Loss>,
    pub(super) findings: Findings,
}

#[derive(Debug, Default)]
struct Ledger {
    /// One for each cluster.
    clients: Vec<Client>,
    current: usize,
    entries: Vec<Entry>,
    /// The number of each partition's latest order.
    latest: Vec<u32>,
}

impl Ledger {
    /// The next order whose id belongs to this partition.
    fn next_order(&mut self, partition: usize, is_suitable: fn(&Order) -> bool) -> Order {
        let count = u32::try_from(self.latest.len()).unwrap_or(u32::MAX);
        loop {
            self.latest[partition] += 1;
            let order = Order::new(self.latest[partition]);
            let is_here =
                InstanceId::parse(&order.id()).is_ok_and(|it| it.partition(count).0 as usize == partition);
            if is_here && is_suitable(&order) {
                return order;
            }
        }
    }
}

#[derive(Debug, Clone, Default)]
struct Shared(Arc<Mutex<Ledger>>);

/// Dropping it stops its orders and workers.
#[derive(Debug, Default)]
pub(super) struct Workload {
    hub: String,
    ledger: Shared,
    pub(super) world: order::Shared,
    stream: JoinSet<()>,
    workers: Vec<(String, Running)>,
}

fn unusable(endpoint: &Endpoint, error: &Error) -> Failed {
    Failed::usage(format!("cannot use the gRPC address {}: {error}", endpoint.url))
}

impl Workload {
    pub(super) fn new(hub: &api::Hub) -> Self {
        let workload = Self { hub: hub.name.clone(), ..Self::default() };
        workload.ledger.lock().latest = vec![0; hub.partitions as usize];
        workload
    }

    pub(super) fn client(&self, endpoint: &Endpoint) -> Result<Client, Failed> {
        let client = Client::new(&endpoint.url)
            .and_then(|it| it.task_hub(&self.hub))
            .map_err(|why| unusable(endpoint, &why))?;
        Ok(endpoint.access.iter().fold(client.deadline(CALL_MAX), Client::access))
    }

    /// Orders go to the next address after each failure.
    pub(super) fn add_client(&self, endpoint: &Endpoint) -> Result<(), Failed> {
        let client = self.client(endpoint)?;
        self.ledger.lock().clients.push(client);
        Ok(())
    }

    pub(super) fn add_worker(&mut self, endpoint: &Endpoint) -> Result<(), Failed> {
        let worker = order::worker(&endpoint.url, 0, &self.world).task_hub(self.hub.clone());
        let running = endpoint
            .access
            .iter()
            .cloned()
            .fold(worker, Worker::access)
            .start()
            .map_err(|why| unusable(endpoint, &why))?;
        self.workers.push((endpoint.url.clone(), running));
        Ok(())
    }

    /// Drops a worker without letting it finish its work.
    pub(super) fn kill_worker(&mut self, endpoint: &Endpoint) {
        self.workers.retain(|(url, _)| *url != endpoint.url);
    }

    /// Submits orders to each partition in turn, until [`Self::stop`].
    pub(super) fn start(&mut self) {
        let ledger = self.ledger.clone();
        self.stream.spawn(async move {
            let (mut orders, partitions) = (JoinSet::new(), ledger.lock().latest.len());
            for partition in (0..partitions).cycle() {
                while orders.try_join_next().is_some() {}
                if orders.len() < IN_FLIGHT_MAX {
                    orders.spawn(ledger.clone().submit(partition, |_| true));
                }
                sleep(ORDER_EVERY).await;
            }
        });
    }

    pub(super) async fn stop(&mut self) {
        self.stream.shutdown().await;
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        self.ledger.lock().entries.clone()
    }

    /// Returns once every partition has completed a new order.
    pub(super) async fn probe(&self) {
        let (mut probes, partitions) = (JoinSet::new(), self.ledger.lock().latest.len());
        for partition in 0..partitions {
            if probes.len() == PROBES_MAX {
                probes.join_next().await;
            }
            let ledger = self.ledger.clone();
            probes.spawn(async move {
                // The timer of an order that is never packed would count as recovery time.
                while !ledger.clone().submit(partition, Order::is_packed).await {
                    sleep(POLL_EVERY).await;
                }
            });
        }
        probes.join_all().await;
    }

    /// Waits until `count` orders have completed.
    pub(super) async fn until_completed(&self, count: usize) {
        while self.entries().iter().filter(|it| it.completed.is_some()).count() < count {
            sleep(POLL_EVERY).await;
        }
    }

    /// Reads every acknowledged order back from the first cluster, and lets the open ones finish.
    ///
    /// An order that was submitted during `broken` may have lost a message. If it does not complete, it counts as lost.
    pub(super) async fn audit(&self, broken: Option<&Range<Instant>>) -> Result<Audit, String> {
        let (client, mut audit) =
            (self.ledger.lock().clients.first().cloned().ok_or("no order was submitted")?, Audit::default());
        for entry in self.entries().iter().filter(|it| !it.acknowledged.is_empty()) {
            let (began, may_be_broken) = (Instant::now(), broken.is_some_and(|it| it.contains(&entry.sent)));
            while let Err(error) = Box::pin(check(&client, entry, may_be_broken, &mut audit)).await {
                if !error.is_outcome_unknown() || began.elapsed() > CHECK_MAX {
                    return Err(format!("{} cannot be read, or does not finish: {error}", entry.order.id()));
                }
                sleep(POLL_EVERY).await;
            }
        }
        Ok(audit)
    }
}

async fn check(client: &Client, entry: &Entry, may_be_broken: bool, audit: &mut Audit) -> Result<(), Error> {
    let (order, id) = (&entry.order, entry.order.id());
    let writes = ["start", "event"].into_iter().zip(&entry.acknowledged);
    let losses = writes.map(|(write, at)| Loss {
        what: format!("the {write} of {id}"),
        sent: entry.sent,
        acknowledged: *at,
    });
    let Some(mut instance) = client.get(&id).await? else {
        audit.lost.extend(losses);
        return Ok(());
    };
    if !instance.status.is_final() {
        let packer =
            if entry.acknowledged.len() > 1 { RESENT.to_owned() } else { order::packer(order.number) };
        if order.is_packed() {
            // It may have finished meanwhile. Otherwise the wait fails, and the check is repeated.
            drop(client.raise(&id, order::PACKED, packer).await);
        }
        instance = client.wait(&id, CALL_MAX).await?;
    }
    if instance.output::<Receipt>().is_ok_and(|it| it.packed_by == RESENT) {
        audit.lost.extend(losses.skip(1));
    } else if may_be_broken && instance.status != Status::Completed {
        audit.lost.extend(losses);
    } else {
        let history = client.history(&id).await?;
        audit.findings.add(order, &Outcome::Ended(Box::new(instance), history));
    }
    Ok(())
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the order has ended.
    async fn submit(self, partition: usize, is_suitable: fn(&Order) -> bool) -> bool {
        let (index, order, used, client) = {
            let mut ledger = self.lock();
            let (index, used) = (ledger.entries.len(), ledger.current);
            let order = ledger.next_order(partition, is_suitable);
            ledger.entries.push(Entry {
                order: order.clone(),
                sent: Instant::now(),
                acknowledged: Vec::new(),
                completed: None,
                failed: None,
            });
            (index, order, used, ledger.clients[used].clone())
        };
        let outcome = Box::pin(self.follow(&client, &order, index)).await;
        let mut ledger = self.lock();
        if outcome.is_ok() {
            ledger.entries[index].completed = Some(Instant::now());
        } else {
            ledger.entries[index].failed = Some(Instant::now());
            ledger.current = (used + 1) % ledger.clients.len();
        }
        outcome.is_ok()
    }

    async fn follow(&self, client: &Client, order: &Order, index: usize) -> Result<(), Error> {
        client.start(order::fulfil, order).id(order.id()).await?;
        self.lock().entries[index].acknowledged.push(Instant::now());
        if order.is_packed() {
            client.raise(&order.id(), order::PACKED, order::packer(order.number)).await?;
            self.lock().entries[index].acknowledged.push(Instant::now());
        }
        client.wait(&order.id(), ORDER_MAX).await.map(drop)
    }
}
