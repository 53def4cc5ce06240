//! A replica is made anew from the others: how fast its bytes arrive, and what callers notice meanwhile.
//!
//! The rate is from when the new replica has its place until it votes. Bytes are counted, times are reported. Not here:
//! replicas that only lack the end of the log.

use std::time::{Duration, Instant};

use outlast_sdk::{Client, Context, Failure, orchestration};
use tokio::sync::oneshot;

use super::{Protocol, WAIT, hello_sequence, many, one, worker};
use crate::cluster::{listed, start};
use crate::process::Server;

/// For how long calls are timed while nothing else goes on.
const CALM: Duration = Duration::from_secs(5);
/// Who asks without a pause takes a core from what is measured.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Nobody runs it: its inputs stay in the rows.
#[orchestration]
async fn stored(_: Context, _text: String) -> Result<u32, Failure> {
    Ok(0)
}

async fn fill(client: &Client, values: usize, value_bytes: usize) -> anyhow::Result<()> {
    many(values, (4_000_000 / value_bytes).min(256), |number| {
        let client = client.clone();
        let word = format!("value {number:04} ");
        async move {
            client.start(stored, word.repeat(value_bytes / word.len())).await?;
            Ok(())
        }
    })
    .await
}

/// Makes the third node's replica anew: the megabytes that it gets, and how many a second.
async fn replace(nodes: &[Server]) -> anyhow::Result<(f64, f64)> {
    let (node, copied) = (&nodes[0], || nodes[2].counter("outlast_replica_copied_bytes_total"));
    let before = copied()?;
    node.ask(&["partition", "rebuild", "default", "0", "--on", "n3", "--yes"])?;
    until_three(node, "replicas").await?;
    let began = Instant::now();
    until_three(node, "voters").await?;
    let took = began.elapsed();
    let megabytes = (copied()? - before) as f64 / 1e6;
    Ok((megabytes, megabytes / took.as_secs_f64()))
}

async fn until_three(node: &Server, of: &str) -> anyhow::Result<()> {
    let (began, mut looks) = (Instant::now(), tokio::time::interval(LOOK_EVERY));
    while listed(node)?.remove(0)[of].as_array().map(Vec::len) != Some(3) {
        anyhow::ensure!(began.elapsed() < WAIT, "no three {of} within {WAIT:?}");
        looks.tick().await;
    }
    Ok(())
}

/// The slowest of a hundred, of sequences one after the other for as long as something else goes on.
async fn slowest_during<T>(client: &Client, other: impl Future<Output = T>) -> anyhow::Result<(Duration, T)> {
    let (client, (over, mut is_over)) = (client.clone(), oneshot::channel());
    let calls = tokio::spawn(async move {
        let mut took = Vec::new();
        while took.is_empty() || is_over.try_recv().is_err() {
            let began = Instant::now();
            one(&client, hello_sequence, "a").await?;
            took.push(began.elapsed());
        }
        took.sort_unstable();
        anyhow::Ok(took[took.len() * 99 / 100])
    });
    let outcome = other.await;
    // Calls that have failed say why.
    let _failed = over.send(());
    Ok((calls.await??, outcome))
}

/// The partition has so many instances, with inputs of so many bytes.
pub(crate) async fn run(values: usize, value_bytes: usize) -> anyhow::Result<String> {
    let nodes = start(1)?;
    // The first is called, the second leads, the third is replaced.
    nodes[0].ask(&["partition", "move-leader", "default", "0", "--to", "n2"])?;
    let client = Client::new(&nodes[0].grpc)?;
    let worker = worker(&nodes[0], Protocol::Published).start()?;
    fill(&client, values, value_bytes).await?;
    // The tables are still taking in what was filled in, which would flatter the comparison.
    slowest_during(&client, tokio::time::sleep(CALM)).await?;
    let (calm, ()) = slowest_during(&client, tokio::time::sleep(CALM)).await?;
    let (busy, beside_calls) = slowest_during(&client, replace(&nodes)).await?;
    let ((_, beside_calls), (megabytes, alone)) = (beside_calls?, replace(&nodes).await?);
    worker.stop().await;
    Ok(format!(
        "{megabytes:.0} MB at {alone:.0} MB/s, and {beside_calls:.0} beside calls · slowest of a hundred sequences {calm:.1?}, and {busy:.1?} meanwhile"
    ))
}
