//! Repeatedly kills the node with the most leaders, and measures the time until all partitions accept starts.
//!
//! It runs from the kill to the last acknowledgement at a live node, with default settings. Finally two nodes are
//! killed and `outlast status` is timed on the third. Instance counts are asserted, and times are reported. `cluster`
//! covers planned leader moves.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use outlast_sdk::Client;
use serde_json::Value;

use super::{hello_sequence, many};
use crate::cluster::{listed, start, until};
use crate::process::Server;

const PARTITIONS: usize = 6;
const KILLS: usize = 100;
/// Concurrent starts after each kill, enough to reach every partition.
const STARTS: usize = 48;
/// Status requests to the lone survivor, covering the time before and after it detects the loss.
const ASKS: usize = 5;

fn id(number: usize) -> String {
    format!("after-kill-{number}")
}

/// The index of the node with the most leaders, once every partition has a leader and no replica lags.
fn busiest(nodes: &[Server]) -> anyhow::Result<usize> {
    let is_whole = |partition: &Value| {
        let has_all =
            |replicas: &Vec<Value>| replicas.iter().all(|replica| replica["lag"].as_u64() == Some(0));
        !partition["leader"].is_null() && partition["replicas"].as_array().is_some_and(has_all)
    };
    let all = until(|| Ok(Some(listed(&nodes[0])?).filter(|all| all.iter().all(is_whole))))?;
    // Node ids start at 1, in join order.
    let leads = |place: &usize| {
        all.iter().filter(|partition| partition["leader"].as_u64() == Some(*place as u64 + 1)).count()
    };
    (0..nodes.len()).max_by_key(leads).context("there are nodes")
}

/// Waits until the catalog also has three voters. Nodes soon stop serving without it.
fn can_lose_one(node: &Server) -> anyhow::Result<()> {
    until(|| {
        let hubs = node.run_json(&["cluster", "plan"])?["hubs"].as_array().cloned().unwrap_or_default();
        Ok((!hubs.is_empty() && hubs.iter().all(|hub| hub["losses"].as_u64() > Some(1))).then_some(()))
    })
}

/// Concurrently starts the instances numbered from `first`.
async fn starts(client: &Client, first: usize) -> anyhow::Result<()> {
    many(STARTS, STARTS, |number| {
        let client = client.clone();
        async move {
            client.start(hello_sequence, "a").id(id(first + number)).await?;
            Ok(())
        }
    })
    .await
}

/// Kills all nodes but the first, and returns the slowest `outlast status` there.
fn status_alone(nodes: &mut [Server]) -> anyhow::Result<Duration> {
    nodes[1..].iter_mut().try_for_each(Server::kill)?;
    let mut slowest = Duration::ZERO;
    for _ in 0..ASKS {
        let began = Instant::now();
        let status = nodes[0].status()?;
        slowest = slowest.max(began.elapsed());
        anyhow::ensure!(status["ready"].is_boolean(), "this is no status: {status}");
    }
    Ok(slowest)
}

pub(crate) async fn run() -> anyhow::Result<String> {
    let mut nodes = start(PARTITIONS)?;
    can_lose_one(&nodes[0])?;
    let mut took = Vec::new();
    for kill in 0..KILLS {
        let killed = busiest(&nodes)?;
        let client = Client::new(&nodes[(killed + 1) % nodes.len()].grpc)?;
        client.hello().await?;
        let began = Instant::now();
        nodes[killed].kill()?;
        starts(&client, kill * STARTS).await?;
        took.push(began.elapsed());
        nodes[killed].restart()?;
    }
    let client = Client::new(&nodes[busiest(&nodes)?].grpc)?;
    let (total, mut lost) = (KILLS * STARTS, 0);
    for number in 0..total {
        lost += usize::from(client.get(&id(number)).await?.is_none());
    }
    let alone = status_alone(&mut nodes)?;
    took.sort_unstable();
    let summary = format!(
        "{STARTS} starts acknowledged after p50 {:.2?}, p99 {:.2?}, at most {:.2?}, in {KILLS} kills · {lost} of {total} lost · status with two of three nodes gone {alone:.2?}",
        took[KILLS / 2],
        took[KILLS * 99 / 100 - 1],
        took[KILLS - 1]
    );
    anyhow::ensure!(lost == 0, "acknowledged instances are gone: {summary}");
    Ok(summary)
}
