//! The standing cost of 300 idle partitions on three nodes.
//!
//! Message counts are asserted, and CPU time and memory are reported. `cluster` covers busy partitions.

use std::time::Duration;

use crate::cluster::start;
use crate::process::Server;

const GROUPS: usize = 300;
/// Messages to other replicas: `observe::metrics`.
const MESSAGES: &str = "outlast_replica_messages_sent_total";
/// Time for leaders to balance and files to release their memory, followed by the measurement period.
const SETTLES: Duration = Duration::from_secs(45);
const WATCHED: Duration = Duration::from_secs(20);
/// Messages per partition and second, in both directions. Each replica exchanges a heartbeat every four seconds and
/// asks for the log position every six. The bound is doubled to allow for leader balancing.
const MESSAGES_MAX: f64 = 4.0;

/// The standing cost of the busiest node, and the messages per second from all three.
#[derive(Debug)]
struct Cost {
    /// Fraction of a core.
    share: f64,
    resident_bytes: u64,
    messages: f64,
}

async fn cost(partitions: usize) -> anyhow::Result<Cost> {
    let nodes = start(partitions)?;
    tokio::time::sleep(SETTLES).await;
    let sent = || nodes.iter().map(|node| node.counter(MESSAGES)).sum::<anyhow::Result<u64>>();
    let used = || nodes.iter().map(Server::used).collect::<anyhow::Result<Vec<_>>>();
    // Reading a counter costs more than one second of idling.
    let (messages, before) = (sent()?, used()?);
    tokio::time::sleep(WATCHED).await;
    let (after, messages) = (used()?, sent()? - messages);
    let shares = after.iter().zip(&before).map(|(after, before)| (after.cpu - before.cpu).as_secs_f64());
    Ok(Cost {
        share: shares.fold(0.0, f64::max) / WATCHED.as_secs_f64(),
        resident_bytes: after.iter().map(|used| used.resident_bytes).max().unwrap_or(0),
        messages: messages as f64 / WATCHED.as_secs_f64(),
    })
}

pub(crate) async fn run() -> anyhow::Result<String> {
    let (one, all) = (cost(1).await?, cost(GROUPS).await?);
    let each = all.messages / GROUPS as f64;
    anyhow::ensure!(each <= MESSAGES_MAX, "{each:.1} messages a second for each partition");
    Ok(format!(
        "{:.2} % of a core and {:.1} MiB, on the busiest of three nodes ({:.2} % with one partition) · {each:.1} messages a second for each partition",
        100.0 * (all.share - one.share),
        all.resident_bytes.saturating_sub(one.resident_bytes) as f64 / f64::from(1 << 20),
        100.0 * one.share
    ))
}
