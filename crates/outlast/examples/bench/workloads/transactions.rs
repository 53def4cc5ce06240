//! Single-key transactions against entity operations, with the same number of callers on one partition of one server.

use std::time::Instant;

use outlast_sdk::state::{Dictionary, Partition, Store};
use outlast_sdk::{Client, TaskHub};

use super::entity::{SIGNALLERS, SIGNALS, signals, tally_worker};
use super::many;
use crate::process::Server;

const COUNTERS: Dictionary<usize, usize> = Dictionary::new("counters");
/// Many more than callers, so that conflicts are rare.
const KEYS: usize = 1_000;
const UPDATES: usize = 5_000;

pub(crate) async fn run(server: Server) -> anyhow::Result<String> {
    let client = Client::new(&server.grpc)?;
    let worker = tally_worker(&server).start()?;
    signals(&client, "warm", SIGNALLERS).await?;
    let entities = rate(SIGNALS, signals(&client, "one", SIGNALS)).await?;
    worker.stop().await;

    let partition = Store::new(TaskHub::new(&format!("http://{}", server.http))?).partition(0);
    let puts = rate(SIGNALS, many(SIGNALS, SIGNALLERS, |it| reset(partition.clone(), it % KEYS))).await?;
    let updates =
        rate(UPDATES, many(UPDATES, SIGNALLERS, |it| increment(partition.clone(), it % KEYS))).await?;
    let total: usize = COUNTERS.scan(&partition, "").await?.iter().map(|(_, count)| count).sum();
    anyhow::ensure!(total == UPDATES, "{UPDATES} increments added up to {total}");
    Ok(format!("{puts:.0} writes/s · {updates:.0} read-modify-writes/s · {entities:.0} entity operations/s"))
}

async fn rate(count: usize, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<f64> {
    let began = Instant::now();
    work.await?;
    Ok(count as f64 / began.elapsed().as_secs_f64())
}

async fn reset(partition: Partition, key: usize) -> anyhow::Result<()> {
    Ok(partition.transact(|tx| async move { COUNTERS.put(&tx, &key, &0) }).await?)
}

async fn increment(partition: Partition, key: usize) -> anyhow::Result<()> {
    let committed = partition.transact(|tx| async move {
        let count = COUNTERS.get(&tx, &key).await?.unwrap_or(0);
        COUNTERS.put(&tx, &key, &(count + 1))
    });
    Ok(committed.await?)
}
