//! The application whose state the recorded data directories hold.
//!
//! Recorded histories are replayed against these orchestrations, so their steps must not change.

use std::time::Duration;

use outlast_sdk::{
    ActivityContext, Client, Context, Ended, Error, Event, Failure, Running, Worker, activity, entity,
    orchestration,
};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

use crate::program::DEADLINE;
use crate::server::Server;
use crate::until::{until, until_it_is};

const PAID: Event<u32> = Event::new("paid");
/// Keeps a timer pending however old the record is.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 86_400);

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    count: u32,
}

#[entity]
impl Counter {
    fn add(&mut self, amount: u32) {
        self.count += amount;
    }
}

#[activity]
async fn measure(_: ActivityContext, note: String) -> Result<usize, Failure> {
    if note.is_empty() { Err(Failure::new("Empty", "the note is empty")) } else { Ok(note.len()) }
}

#[orchestration]
async fn child(ctx: Context, note: String) -> Result<usize, Failure> {
    ctx.call(measure, note).await
}

#[orchestration]
async fn order(ctx: Context, input: (String, String)) -> Result<(usize, String), Failure> {
    let (batch, note) = input;
    let length = ctx.sub_orchestration(child, note.clone()).await?;
    ctx.entity::<Counter>(&batch).add(1).await?;
    let paid = ctx.timeout(CENTURY, ctx.wait_event(PAID)).await??;
    ctx.entity::<Counter>(&batch).add(paid).await?;
    Ok((length, note))
}

/// The note of the open order is large enough to be stored as a separate payload.
fn note(id: &str) -> String {
    id.repeat(if id.ends_with("open") { (300 << 10) / id.len() } else { 1 })
}

/// A worker and a client connected to one node. The name of a batch prefixes everything that it creates.
pub(super) struct Workload<'a> {
    server: &'a Server,
    client: Client,
    _worker: Running,
    runtime: Runtime,
}

impl<'a> Workload<'a> {
    pub(super) fn connect(server: &'a Server) -> Self {
        let runtime = Runtime::new().expect("a runtime starts");
        let (worker, client) = runtime.block_on(async {
            let worker = Worker::new(server.grpc()).orchestration(order).orchestration(child);
            let worker = worker.activity(measure).entity::<Counter>().start();
            (
                worker.expect("the address is valid"),
                Client::new(&server.grpc()).expect("the address is valid"),
            )
        });
        Self { server, client, _worker: worker, runtime }
    }

    /// Creates a completed, a failed, a suspended and a running orchestration, an entity, a paused schedule,
    /// collection items and an activity limit. The records of cluster version 4 lack the last two.
    pub(super) fn write(&self, batch: &str) {
        for id in ["done", "suspended", "open"].map(|kind| format!("{batch}-{kind}")) {
            self.call(async |client| {
                client.start(order, (batch.to_owned(), note(&id))).id(&id).await.map(drop)
            });
            until_it_is(
                || self.call(async |client| client.history(&id).await),
                |history| history.iter().any(|step| step.kind == "TimerCreated"),
            );
        }
        self.complete(&format!("{batch}-done"));
        self.run(&format!("instance suspend {batch}-suspended"));
        self.run(&format!("instance start child --id {batch}-failed --input \"\""));
        for status in ["suspended", "failed"] {
            self.server
                .poll_json(&["instance", "show", &format!("{batch}-{status}")], |it| it["status"] == status);
        }
        self.run(&format!("schedule create {batch} --orchestration child --input \"tick\" --every 24h"));
        self.run(&format!("schedule pause {batch}"));
        self.run(&format!("dictionary put {batch} bolts 40"));
        self.run(&format!("queue enqueue {batch} 7"));
        self.run(&format!("hub limit default --activity {batch} --max-concurrent 20"));
    }

    /// Commands whose output must be the same after an upgrade.
    pub(super) fn queries(batch: &str) -> Vec<String> {
        let histories =
            ["done", "failed", "suspended"].map(|kind| format!("instance history {batch}-{kind}"));
        let states = [
            format!("instance show {batch}-done"),
            format!("entity show @counter@{batch}"),
            format!("schedule show {batch}"),
            format!("dictionary list {batch}"),
            format!("queue list {batch}"),
            "hub limit default".to_owned(),
        ];
        histories.into_iter().chain(states).collect()
    }

    /// Finishes the open orchestrations of a batch, checks that no entity call ran twice, and runs the schedule.
    pub(super) fn finish(&self, batch: &str) {
        self.run(&format!("instance resume {batch}-suspended"));
        self.complete(&format!("{batch}-suspended"));
        self.complete(&format!("{batch}-open"));
        let counter = self.call(async |client| client.entity::<Counter>(batch).await);
        assert_eq!(counter.map(|it| it.state.count), Some(3 * (1 + 10)));
        self.run(&format!("schedule resume {batch}"));
        self.run(&format!("schedule trigger {batch}"));
        let runs = ["instance", "list", "--prefix", &format!("{batch}:")];
        self.server.poll_json(&runs, |page| page["instances"][0]["status"] == "completed");
    }

    fn complete(&self, id: &str) {
        self.call(async |client| client.raise(id, PAID, 10_u32).await);
        let ended = self.call(async |client| client.handle(order, id).wait(DEADLINE).await);
        assert!(ended == Ended::Completed((note(id).len(), note(id))), "{id}: {:.300}", format!("{ended:?}"));
    }

    fn run(&self, line: &str) {
        self.server.poll_json(&Vec::from_iter(line.split(' ')), |answer| !answer.is_null());
    }

    /// Repeats a call while the cluster elects its leaders.
    fn call<T>(&self, call: impl AsyncFn(&Client) -> Result<T, Error>) -> T {
        until(move || self.runtime.block_on(call(&self.client)).map_err(|error| error.to_string()))
    }
}
