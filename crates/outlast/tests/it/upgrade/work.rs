//! The upgrade workload: orders that run, then wait until the upgrade is over.
//!
//! Each node has a worker and a client in this process, so work passes through both versions.

use std::time::Duration;

use outlast_sdk::{
    ActivityContext, Client, Context, Ended, EntityContext, Error, Event, Failure, Running, Worker, activity,
    entity, orchestration,
};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

use crate::program::DEADLINE;
use crate::until::until;

const PAID: Event<u32> = Event::new("paid");
const TILL: &str = "shop";
const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
/// Orders started together.
pub(super) const ORDERS: usize = 12;
/// Steps per order.
const STEPS: u32 = 10;
/// Large enough to be stored separately from the rows that reference it.
const LARGE_BYTES: usize = 300 << 10;

#[derive(Default, Serialize, Deserialize)]
struct Till {
    count: usize,
}

#[entity]
impl Till {
    fn add(&mut self, amount: usize) -> usize {
        self.count += amount;
        self.count
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Probe {
    is_traced: bool,
}

#[entity]
impl Probe {
    fn look(&mut self, ctx: &mut EntityContext) {
        self.is_traced = ctx.traceparent().is_some();
    }
}

#[activity]
async fn step(_: ActivityContext, done: u32) -> Result<u32, Failure> {
    Ok(done + 1)
}

#[orchestration]
async fn steps(ctx: Context, count: u32) -> Result<u32, Failure> {
    let mut done = 0;
    while done < count {
        done = ctx.call(step, done).await?;
    }
    Ok(done)
}

#[orchestration]
async fn order(ctx: Context, note: String) -> Result<(u32, String), Failure> {
    let done = ctx.sub_orchestration(steps, STEPS).await?;
    ctx.timer(Duration::from_secs(2)).await;
    ctx.entity::<Till>(TILL).add(1).await?;
    let paid = ctx.timeout(Duration::from_secs(3600), ctx.wait_event(PAID)).await??;
    ctx.entity::<Till>(TILL).add(1).await?;
    Ok((done + paid, note))
}

/// The workload that runs during an upgrade.
pub(crate) struct Work {
    workers: Vec<Running>,
    clients: Vec<Client>,
    /// Ids and notes of the orders that were acknowledged.
    orders: Vec<(String, String)>,
    probes: u32,
    runtime: Runtime,
}

impl Work {
    /// Connects to the nodes at these addresses.
    pub(crate) fn at(addresses: &[String]) -> Self {
        let runtime = Runtime::new().expect("a runtime can be made");
        let (mut workers, mut clients) = (Vec::<Running>::new(), Vec::new());
        runtime.block_on(async {
            for address in addresses {
                let worker = Worker::new(address).orchestration(order).orchestration(steps);
                // Only on the node that is upgraded first, because an older one sends workers no trace contexts.
                let worker = if workers.is_empty() { worker.entity::<Probe>() } else { worker };
                workers.push(worker.activity(step).entity::<Till>().start().expect("the address is valid"));
                clients.push(Client::new(address).expect("the address is valid"));
            }
        });
        Self { workers, clients, orders: Vec::new(), probes: 0, runtime }
    }

    /// Retries a call until it gets a response. `number` selects the node.
    fn run_json<T>(&self, number: usize, call: impl AsyncFn(&Client) -> Result<T, Error>) -> T {
        let client = &self.clients[number % self.clients.len()];
        until(move || self.runtime.block_on(call(client)).map_err(|error| error.to_string()))
    }

    /// Starts more orders without waiting for them.
    pub(crate) fn begin(&mut self) {
        let first = self.orders.len();
        for number in first..first + ORDERS {
            let id = format!("order-{number}");
            let note = if number == first { id.repeat(LARGE_BYTES / id.len()) } else { id.clone() };
            self.run_json(number, async |client| is_there(client.start(order, &note).id(&id).await));
            self.orders.push((id, note));
        }
    }

    /// Whether a signal's trace context reaches its entity through the first node, as it does from cluster version 4.
    pub(super) fn keeps_a_trace(&mut self) -> bool {
        self.probes += 1;
        let key = self.probes.to_string();
        self.run_json(0, async |client| client.signal_traced::<Probe>(&key, TRACE, None).look().await);
        until(|| {
            let probe = self.run_json(0, async |client| client.entity::<Probe>(&key).await);
            probe.map(|it| it.state.is_traced).ok_or_else(|| "the signal is not done yet".to_owned())
        })
    }

    /// Makes the partitions of these new instances apply at least `entries` entries.
    pub(super) fn write_entries(&self, ids: &[String], entries: u32) {
        // A turn and an outcome for each step.
        let count = entries.div_ceil(2);
        for (number, id) in ids.iter().enumerate() {
            self.run_json(number, async |client| is_there(client.start(steps, count).id(id).await));
        }
        for (number, id) in ids.iter().enumerate() {
            let ended = self.run_json(number, async |client| client.handle(steps, id).wait(DEADLINE).await);
            assert_eq!(ended, Ended::Completed(count), "{id}");
        }
    }

    /// Pays all orders. Each must finish once, with its input, after two visits to the till.
    pub(crate) fn finish(mut self) {
        for (number, (id, _)) in self.orders.iter().enumerate() {
            self.run_json(number, async |client| client.raise(id, PAID, 100_u32).await);
        }
        for (number, (id, note)) in self.orders.iter().enumerate() {
            let ended = self.run_json(number, async |client| client.handle(order, id).wait(DEADLINE).await);
            assert_eq!(ended, Ended::Completed((STEPS + 100, note.clone())), "{id}");
            let history = self.run_json(number, async |client| client.history(id).await);
            for kind in ["ExecutionStarted", "SubOrchestrationInstanceCompleted", "ExecutionCompleted"] {
                assert_eq!(history.iter().filter(|it| it.kind == kind).count(), 1, "{kind} of {id}");
            }
        }
        let till = self.run_json(0, async |client| client.entity::<Till>(TILL).await);
        assert_eq!(till.map(|it| it.state.count), Some(2 * self.orders.len()));
        for worker in self.workers.drain(..) {
            self.runtime.block_on(worker.stop());
        }
    }
}

/// Accepts "already exists", which a retried start gets if its first response was lost.
fn is_there<T>(started: Result<T, Error>) -> Result<(), Error> {
    match started {
        Err(error) if error.code() != "ALREADY_EXISTS" => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}
