//! Three nodes: the leader's cost of replication, and the pause when leadership changes.
//!
//! Replica message counts are asserted, and CPU time and pauses are reported. `groups` covers idle partitions.

use std::time::{Duration, Instant};

use outlast_sdk::Client;

use super::{Protocol, SYNCS, hello_sequence, many, one, worker};
use crate::cluster::{listed, start, until};
use crate::process::Server;

/// Messages to other replicas: `observe::metrics`.
const MESSAGES: &str = "outlast_replica_messages_sent_total";
const IN_FLIGHT: usize = 512;
const TOTAL: usize = 5_000;
/// Per commit, to each of two followers: the entries, a commit index update if no entries follow, and one leadership
/// check for all pending reads.
const MESSAGES_MAX: f64 = 6.0;
const MOVES: usize = 10;
const LOSSES: usize = 5;

/// Returns the server's CPU milliseconds per orchestration, and messages sent per commit.
async fn cost(server: &Server) -> anyhow::Result<(f64, f64)> {
    let client = Client::new(&server.grpc)?;
    let worker = worker(server, Protocol::Published).start()?;
    sequences(&client, TOTAL / 10).await?;
    let (used, messages, syncs) = (server.used()?, server.counter(MESSAGES)?, server.counter(SYNCS)?);
    sequences(&client, TOTAL).await?;
    let cpu = (server.used()?.cpu - used.cpu).as_secs_f64() * 1_000.0 / TOTAL as f64;
    let sent = (server.counter(MESSAGES)? - messages) as f64 / (server.counter(SYNCS)? - syncs) as f64;
    worker.stop().await;
    Ok((cpu, sent))
}

async fn sequences(client: &Client, total: usize) -> anyhow::Result<()> {
    many(total, IN_FLIGHT, |_| {
        let client = client.clone();
        async move { one(&client, hello_sequence, "a").await }
    })
    .await
}

/// The index of the node that leads the only partition.
fn leader(nodes: &[Server], via: usize) -> anyhow::Result<usize> {
    until(|| {
        let leader = listed(&nodes[via])?.first().and_then(|partition| partition["leader"].as_u64());
        Ok(leader.and_then(|leader| usize::try_from(leader).ok()?.checked_sub(1)))
    })
}

pub(crate) async fn run() -> anyhow::Result<String> {
    let alone = cost(&Server::start_with(&[("OUTLAST_HUBS__PARTITIONS", "1")])?).await?.0;
    let mut nodes = start(1)?;
    let (led, messages) = cost(&nodes[leader(&nodes, 0)?]).await?;
    let moved = moves(&nodes).await?;
    let lost = losses(&mut nodes).await?;
    let summary = format!(
        "leader {led:.3} ms CPU each, {:.0} % of what one node does with it ({alone:.3} ms) · {messages:.2} messages a commit · longest call while the leader moves {moved:.0?} · after it is killed {lost:.0?}",
        100.0 * alone / led
    );
    anyhow::ensure!(messages <= MESSAGES_MAX, "more than {MESSAGES_MAX} messages a commit: {summary}");
    Ok(summary)
}

/// Starts orchestrations sequentially and returns the highest latency.
async fn slowest_of(client: Client, count: usize) -> anyhow::Result<Duration> {
    let mut slowest = Duration::ZERO;
    for _ in 0..count {
        let began = Instant::now();
        client.start(hello_sequence, "a").await?;
        slowest = slowest.max(began.elapsed());
    }
    Ok(slowest)
}

/// The slowest call while the leader moves from node to node.
async fn moves(nodes: &[Server]) -> anyhow::Result<Duration> {
    let client = Client::new(&nodes[0].grpc)?;
    let mut slowest = Duration::ZERO;
    for _ in 0..MOVES {
        let name = format!("n{}", (leader(nodes, 0)? + 1) % nodes.len() + 1);
        let calls = tokio::spawn(slowest_of(client.clone(), 500));
        let words = ["partition", "move-leader", "default", "0", "--to", &name];
        tokio::task::block_in_place(|| nodes[0].run_json(&words))?;
        slowest = slowest.max(calls.await??);
    }
    Ok(slowest)
}

/// The longest time from killing a leader to the next response from a live node.
async fn losses(nodes: &mut [Server]) -> anyhow::Result<Duration> {
    let mut slowest = Duration::ZERO;
    for _ in 0..LOSSES {
        let lost = leader(nodes, 0)?;
        let client = Client::new(&nodes[(lost + 1) % nodes.len()].grpc)?;
        slowest_of(client.clone(), 1).await?;
        nodes[lost].kill()?;
        slowest = slowest.max(slowest_of(client.clone(), 1).await?);
        nodes[lost].restart()?;
        // Let the restarted node catch up before the next kill.
        slowest_of(client, 200).await?;
    }
    Ok(slowest)
}
