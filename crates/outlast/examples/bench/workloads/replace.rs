//! Rebuilds one replica, or all of a node's, and measures the transfer rate and the effect on callers.
//!
//! The rate covers the time from placing the first new replica until the last one votes. Bytes are counted, and
//! times are reported. Catching up from the log is not measured.

use std::time::{Duration, Instant};

use outlast_sdk::{Client, Context, Failure, orchestration};
use serde_json::Value;
use tokio::sync::oneshot;

use super::{Protocol, WAIT, hello_sequence, many, one, worker};
use crate::cluster::{join, listed, start};
use crate::process::Server;

/// Duration of the baseline latency measurement.
const CALM: Duration = Duration::from_secs(5);
/// Polling without a pause would take a core from the servers.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Partitions on the replaced node. Exceeds the limits on concurrent moves and large snapshot transfers.
const PARTITIONS: usize = 18;
/// Snapshot bytes that a node has received.
const COPIED: &str = "outlast_replica_copied_bytes_total";

/// Megabytes received by a node, in total and per second.
type Moved = anyhow::Result<(f64, f64)>;

/// No worker runs it, so its inputs stay in the rows.
#[orchestration]
async fn stored(_: Context, _text: String) -> Result<u32, Failure> {
    Ok(0)
}

pub(super) async fn fill(client: &Client, values: usize, value_bytes: usize) -> anyhow::Result<()> {
    many(values, (4_000_000 / value_bytes).min(256), |number| {
        let client = client.clone();
        let value = runtime::testing::noise(number as u64, value_bytes);
        async move {
            client.start(stored, value).await?;
            Ok(())
        }
    })
    .await
}

/// Rebuilds the third node's replica.
pub(super) async fn rebuild(nodes: &[Server]) -> Moved {
    let before = nodes[2].counter(COPIED)?;
    nodes[0].run_json(&["partition", "rebuild", "default", "0", "--node", "n3", "--yes"])?;
    arrival(nodes, 2, before).await
}

/// Drains node `from`, and moves all its replicas to node `to`, which is drained and empty.
async fn exchange(nodes: &[Server], from: usize, to: usize) -> Moved {
    let before = nodes[to].counter(COPIED)?;
    // This order avoids moves that only rebalance.
    nodes[0].run_json(&["node", "drain", &format!("n{}", from + 1), "--force"])?;
    nodes[0].run_json(&["node", "resume", &format!("n{}", to + 1)])?;
    arrival(nodes, to, before).await
}

/// Waits until node `to` votes in all partitions. `before` is its earlier count of received bytes.
async fn arrival(nodes: &[Server], to: usize, before: u64) -> Moved {
    until(&nodes[0], "a replica has its place", |all| all.iter().any(|one| is_on(one, to))).await?;
    let began = Instant::now();
    until(&nodes[0], "all vote", |all| all.iter().all(|one| is_on(one, to) && has_settled(one))).await?;
    let took = began.elapsed();
    let megabytes = (nodes[to].counter(COPIED)? - before) as f64 / 1e6;
    Ok((megabytes, megabytes / took.as_secs_f64()))
}

/// Whether a partition has a replica placed on the node with this index. Node ids start at 1.
fn is_on(partition: &Value, place: usize) -> bool {
    let is_on_node = |replica: &Value| replica["node"].as_u64() == Some(place as u64 + 1);
    partition["replicas"].as_array().is_some_and(|replicas| replicas.iter().any(is_on_node))
}

/// Whether a partition's voters are exactly its three placed replicas.
fn has_settled(partition: &Value) -> bool {
    let (Some(replicas), Some(voters)) = (partition["replicas"].as_array(), partition["voters"].as_array())
    else {
        return false;
    };
    (replicas.len(), voters.len()) == (3, 3) && replicas.iter().all(|it| voters.contains(&it["replica"]))
}

async fn until(node: &Server, what: &str, predicate: impl Fn(&[Value]) -> bool) -> anyhow::Result<()> {
    let (began, mut ticker) = (Instant::now(), tokio::time::interval(POLL_INTERVAL));
    while !predicate(&listed(node)?) {
        anyhow::ensure!(began.elapsed() < WAIT, "not within {WAIT:?}: {what}");
        ticker.tick().await;
    }
    Ok(())
}

/// The p99 latency of sequences run one at a time until `other` completes.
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
    // If the calls have failed, their task returns the error.
    let _failed = over.send(());
    Ok((calls.await??, outcome))
}

/// Rebuilds one replica, whose partition has `values` instances with inputs of `value_bytes`.
pub(crate) async fn run(values: usize, value_bytes: usize) -> anyhow::Result<String> {
    let nodes = start(1)?;
    // The first node takes the calls, the second leads, and the third is replaced.
    nodes[0].run_json(&["partition", "move-leader", "default", "0", "--to", "n2"])?;
    measure(&nodes[0], (values, value_bytes), rebuild(&nodes), rebuild(&nodes)).await
}

/// Moves all of the third node's replicas to a fourth and back. The hub has `values` instances.
pub(crate) async fn run_node(values: usize, value_bytes: usize) -> anyhow::Result<String> {
    let mut nodes = start(PARTITIONS)?;
    nodes.push(join(&nodes[0], "n4")?);
    nodes[0].run_json(&["node", "drain", "n4"])?;
    until(&nodes[0], "n4 is empty", |all| all.iter().all(|one| !is_on(one, 3) && has_settled(one))).await?;
    let back = async {
        // Let the third node delete its old replicas first.
        tokio::time::sleep(CALM).await;
        exchange(&nodes, 3, 2).await
    };
    measure(&nodes[0], (values, value_bytes), exchange(&nodes, 2, 3), back).await
}

/// Fills the hub through a node, and moves the same bytes twice: under load, then idle.
async fn measure(
    node: &Server,
    (values, value_bytes): (usize, usize),
    first: impl Future<Output = Moved>,
    second: impl Future<Output = Moved>,
) -> anyhow::Result<String> {
    let client = Client::new(&node.grpc)?;
    let worker = worker(node, Protocol::Published).start()?;
    fill(&client, values, value_bytes).await?;
    // The tables are still absorbing the fill, which would inflate the baseline.
    slowest_during(&client, tokio::time::sleep(CALM)).await?;
    let (baseline, ()) = slowest_during(&client, tokio::time::sleep(CALM)).await?;
    let (busy, beside_calls) = slowest_during(&client, first).await?;
    let ((_, beside_calls), (megabytes, alone)) = (beside_calls?, second.await?);
    worker.stop().await;
    Ok(format!(
        "{megabytes:.0} MB at {alone:.0} MB/s, and {beside_calls:.0} beside calls · slowest of a hundred sequences {baseline:.1?}, and {busy:.1?} meanwhile"
    ))
}
