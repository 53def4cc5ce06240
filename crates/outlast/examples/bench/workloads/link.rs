//! A standby's lag under load, and the pause of a switchover. Both clusters are single nodes that share a directory.
//!
//! The requests of an idle link, and its lag, are measured on a loopback S3 bucket.

use std::time::{Duration, Instant};

use anyhow::Context;
use outlast_sdk::Client;
use serde_json::Value;

use super::backup::Backup;
use super::{Protocol, hello, lists, worker};
use crate::old_archive::slow_store::{SlowStore, URL};
use crate::old_archive::start;
use crate::process::Server;

const LOAD_FOR: Duration = Duration::from_secs(20);
/// The longest period of a link's regular requests.
const IDLE_FOR: Duration = Duration::from_secs(60);
const STORE_LATENCY: Duration = Duration::from_millis(20);
/// Until the owner's first heartbeat, a new standby's lag is the age of the backup.
const WARM_UP: Duration = Duration::from_secs(3);
const SAMPLE_EVERY: Duration = Duration::from_millis(70);

pub(crate) async fn run() -> anyhow::Result<String> {
    let mut figures = vec![idle().await?];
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

async fn idle() -> anyhow::Result<String> {
    let store = SlowStore::start(Default::default(), STORE_LATENCY)?;
    let (owner, standby) = (start(store.settings())?, start(store.settings())?);
    lists::fill(&owner, 1).await?;
    owner.run_json(&["backup", "enable", "default", "--to", URL])?;
    standby.run_json(&["link", "create", "default", "--from", URL])?;
    tokio::time::sleep(WARM_UP).await;
    let (began, mut lags) = (Instant::now(), Vec::new());
    while began.elapsed() < LOAD_FOR {
        lags.push(sample(&standby).await?);
    }
    store.take_requests();
    tokio::time::sleep(IDLE_FOR).await;
    Ok(format!("idle: {} store requests a minute, {}", store.take_requests(), percentiles(lags)))
}

async fn sample(standby: &Server) -> anyhow::Result<u64> {
    tokio::time::sleep(SAMPLE_EVERY).await;
    let answer = standby.get("/api/v1/hubs/default/link")?;
    let link: Value = serde_json::from_str(answer.split_once("\r\n\r\n").context("a body")?.1)?;
    link["lag_ms"].as_u64().context("the lag is known")
}

fn percentiles(mut lags: Vec<u64>) -> String {
    lags.sort_unstable();
    format!("lag p50 {} ms, p99 {} ms", lags[lags.len() / 2], lags[lags.len() * 99 / 100])
}

async fn lag(owner: &Server, standby: &Server) -> anyhow::Result<String> {
    let (client, _worker) = (Client::new(&owner.grpc)?, worker(owner, Protocol::Published).start()?);
    tokio::time::sleep(WARM_UP).await;
    let (began, mut lags, mut sequences) = (Instant::now(), Vec::new(), 0);
    while began.elapsed() < LOAD_FOR {
        let client = client.clone();
        let load = tokio::spawn(async move { hello::sequences(&client, 1_000).await });
        while !load.is_finished() {
            lags.push(sample(standby).await?);
        }
        load.await??;
        sequences += 1_000;
    }
    Ok(format!("{} at {} sequences/s", percentiles(lags), sequences / began.elapsed().as_secs()))
}
