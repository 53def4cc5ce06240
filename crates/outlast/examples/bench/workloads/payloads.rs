//! Counts commits and WAL bytes for one-megabyte values that pass through an orchestration.
//!
//! A value passes four times: as input, activity input, activity result and output. Each pass logs it once, with a
//! commit per half MiB. Concurrent values would share commits, and are not measured.

use std::time::Instant;

use outlast_sdk::{ActivityContext, Client, Context, Failure, activity, orchestration};

use super::{Protocol, SYNCS, one, worker};
use crate::process::Server;

const RUNS: u32 = 20;
const VALUE_BYTES: usize = 1_000_000;
const PASSAGES: u32 = 4;
/// Commits per pass: two parts, and an allowance for a record that is committed separately.
const COMMITS_MAX: f64 = 2.5;
/// WAL bytes per byte of a value.
const LOG_PER_BYTE_MAX: f64 = 1.02;
/// Bytes appended to the log, counted by the server.
const LOGGED: &str = "outlast_log_written_bytes_total";

#[orchestration]
async fn copied(ctx: Context, text: String) -> Result<String, Failure> {
    ctx.call(shouted, text).await
}

#[activity]
async fn shouted(_: ActivityContext, text: String) -> Result<String, Failure> {
    Ok(text.to_uppercase())
}

/// A different text each time, because identical payloads are deduplicated.
fn text(number: u32) -> String {
    runtime::testing::noise(number.into(), VALUE_BYTES)
}

pub(crate) async fn run(server: Server) -> anyhow::Result<String> {
    let client = Client::new(&server.grpc)?;
    let worker = worker(&server, Protocol::Batched).orchestration(copied).activity(shouted).start()?;
    one(&client, copied, text(RUNS)).await?;
    let (syncs, logged) = (server.counter(SYNCS)?, server.counter(LOGGED)?);
    let began = Instant::now();
    for number in 0..RUNS {
        one(&client, copied, text(number)).await?;
    }
    let each = began.elapsed() / RUNS;
    let passages = f64::from(RUNS * PASSAGES);
    let commits = (server.counter(SYNCS)? - syncs) as f64 / passages;
    let bytes = (server.counter(LOGGED)? - logged) as f64 / (passages * VALUE_BYTES as f64);
    worker.stop().await;
    anyhow::ensure!(commits <= COMMITS_MAX, "{commits:.2} commits for each passage, more than {COMMITS_MAX}");
    anyhow::ensure!(
        bytes <= LOG_PER_BYTE_MAX,
        "{bytes:.3} bytes in the log for each of a value, more than {LOG_PER_BYTE_MAX}"
    );
    Ok(format!(
        "{commits:.2} commits and {bytes:.3} bytes of log a byte, each time 1 MB passes · {each:.1?} for four times"
    ))
}
