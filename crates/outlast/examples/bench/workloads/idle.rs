//! An idle server's memory and CPU time, and the time from process start to the first completed orchestration.
//!
//! That orchestration creates the only hub. `waiting` covers waiting instances.

use std::time::{Duration, Instant};

use outlast_sdk::Client;

use super::{Protocol, hello_sequence, one, worker};
use crate::process::Server;

pub(crate) async fn run() -> anyhow::Result<String> {
    let began = Instant::now();
    let server = Server::start()?;
    let client = Client::new(&server.grpc)?;
    let worker = worker(&server, Protocol::Published).start()?;
    one(&client, hello_sequence, "a").await?;
    let first = began.elapsed();
    worker.stop().await;
    let before = server.used()?;
    let watched = Duration::from_secs(10);
    tokio::time::sleep(watched).await;
    let after = server.used()?;
    let share = (after.cpu - before.cpu).as_secs_f64() / watched.as_secs_f64();
    Ok(format!(
        "RSS {:.1} MiB · {:.2} % of a core · cold start to the first end {first:.0?}",
        after.resident_bytes as f64 / f64::from(1 << 20),
        share * 100.0
    ))
}
