//! Sixty-four clients signal one entity at full speed. Measures operations per batch and per commit.
//!
//! An operation counts once its state change is durable. Calls, which wait for an orchestration's turn, are not
//! measured.

use std::time::{Duration, Instant};

use outlast_sdk::{Client, Worker, entity};
use serde::{Deserialize, Serialize};

use super::{Protocol, SYNCS, WAIT, many, worker};
use crate::process::{Server, used};

pub(super) const SIGNALLERS: usize = 64;
pub(super) const SIGNALS: usize = 40_000;
/// Entity batches counted by the server.
const BATCHES: &str = "outlast_entity_batches_total";
/// Minimum average operations per batch and per commit: an eighth of the clients. A faster worker gets smaller batches.
const PER_BATCH_MIN: f64 = 8.0;
const PER_COMMIT_MIN: f64 = 8.0;

#[derive(Default, Serialize, Deserialize)]
struct Tally {
    sum: usize,
}

#[entity]
impl Tally {
    fn add(&mut self, number: usize) -> usize {
        self.sum += number;
        self.sum
    }
}

pub(crate) async fn run(server: Server) -> anyhow::Result<String> {
    let client = Client::new(&server.grpc)?;
    let worker = tally_worker(&server).start()?;
    signals(&client, "warm", SIGNALLERS).await?;
    let (server_before, own_before) = (server.used()?, used("self")?);
    let (syncs, batches) = (server.counter(SYNCS)?, server.counter(BATCHES)?);
    let began = Instant::now();
    signals(&client, "one", SIGNALS).await?;
    let took = began.elapsed();
    let (syncs, batches) = (server.counter(SYNCS)? - syncs, server.counter(BATCHES)? - batches);
    let server_cpu = server.used()?.cpu - server_before.cpu;
    let cpu = server_cpu + (used("self")?.cpu - own_before.cpu);
    worker.stop().await;
    let per = |count: u64| SIGNALS as f64 / count.max(1) as f64;
    let (per_batch, per_commit) = (per(batches), per(syncs));
    anyhow::ensure!(per_batch >= PER_BATCH_MIN, "{per_batch:.1} operations a batch, not {PER_BATCH_MIN}");
    anyhow::ensure!(
        per_commit >= PER_COMMIT_MIN,
        "{per_commit:.1} operations a commit, not {PER_COMMIT_MIN}"
    );
    let rate = |time: Duration| SIGNALS as f64 / time.as_secs_f64();
    Ok(format!(
        "{:.0}/s · {:.0}/CPU-s · {per_batch:.1} a batch · {per_commit:.1} a commit",
        rate(took),
        rate(cpu)
    ))
}

pub(super) fn tally_worker(server: &Server) -> Worker {
    worker(server, Protocol::Batched).entity::<Tally>()
}

/// Sends `count` signals to `key` and waits until its state reflects them all.
pub(super) async fn signals(client: &Client, key: &str, count: usize) -> anyhow::Result<()> {
    let before = sum(client, key).await?;
    many(count, SIGNALLERS, |_| {
        let operations = client.signal::<Tally>(key);
        async move { Ok(operations.add(1).await?) }
    })
    .await?;
    let until = Instant::now() + WAIT;
    while sum(client, key).await? < before + count {
        anyhow::ensure!(Instant::now() < until, "the entity has not done {count} operations in {WAIT:?}");
        tokio::task::yield_now().await;
    }
    Ok(())
}

async fn sum(client: &Client, key: &str) -> anyhow::Result<usize> {
    Ok(client.entity::<Tally>(key).await?.map_or(0, |found| found.state.sum))
}
