//! A standby's lag under load, and the pause of a switchover. Both clusters are single nodes that share a directory.

use std::time::{Duration, Instant};

use anyhow::Context;
use outlast_sdk::Client;
use serde_json::Value;

use super::backup::Backup;
use super::{Protocol, hello, lists, worker};
use crate::process::Server;

const LOAD_FOR: Duration = Duration::from_secs(20);
const SAMPLE_EVERY: Duration = Duration::from_millis(70);

pub(crate) async fn run() -> anyhow::Result<String> {
    let mut figures = Vec::new();
    for instances in [0, 10_000, 100_000] {
        let (owner, standby) = (Server::start()?, Server::start()?);
        lists::fill(&owner, instances.max(1)).await?;
        let backup = Backup::create(&owner)?;
        standby.run_json(&["link", "create", "default", "--from", &backup.url()])?;
        if instances == 0 {
            figures.push(lag(&owner, &standby).await?);
        }
        let pause = standby.run_json(&["link", "switchover", "default"])?["pause_ms"].clone();
        figures.push(match instances {
            0 => format!("switchover pause after that load {pause} ms"),
            _ => format!("at {instances} instances {pause} ms"),
        });
    }
    Ok(figures.join(" · "))
}

async fn lag(owner: &Server, standby: &Server) -> anyhow::Result<String> {
    let (client, _worker) = (Client::new(&owner.grpc)?, worker(owner, Protocol::Published).start()?);
    let (began, mut lags, mut sequences) = (Instant::now(), Vec::new(), 0);
    while began.elapsed() < LOAD_FOR {
        let client = client.clone();
        let load = tokio::spawn(async move { hello::sequences(&client, 1_000).await });
        while !load.is_finished() {
            let answer = standby.get("/api/v1/hubs/default/link")?;
            let link: Value = serde_json::from_str(answer.split_once("\r\n\r\n").context("a body")?.1)?;
            lags.push(link["lag_ms"].as_u64().context("the lag is known")?);
            tokio::time::sleep(SAMPLE_EVERY).await;
        }
        load.await??;
        sequences += 1_000;
    }
    lags.sort_unstable();
    let (median, p99, rate) =
        (lags[lags.len() / 2], lags[lags.len() * 99 / 100], sequences / began.elapsed().as_secs());
    Ok(format!("lag p50 {median} ms, p99 {p99} ms at {rate} sequences/s"))
}
