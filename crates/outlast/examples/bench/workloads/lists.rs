//! Lists, filters and counts over a million instances that have completed: rows read are asserted,
//! times are reported.
//!
//! `OUTLAST_BENCH_INSTANCES` reduces the size for a quick run.

use std::time::{Duration, Instant};

use outlast_sdk::{Client, Context, Failure, Worker, orchestration};

use super::many;
use crate::process::Server;

const INSTANCES: usize = 1_000_000;
/// One instance in this many fails.
const FAILED_EVERY: usize = 10_000;
/// Rows looked up in the tables: `observe::metrics`.
const ROWS_READ: &str = "outlast_table_rows_read_total";
/// A page has at most 100 instances from 8 partitions, each with one index row and up to four of its own.
const ROWS_OF_A_PAGE_MAX: u64 = 8 * 101 * 6;
/// A count reads one row per partition.
const ROWS_OF_COUNTS_MAX: u64 = 8;

#[orchestration]
async fn quick(_: Context, fails: bool) -> Result<u32, Failure> {
    if fails { Err(Failure::new("AsTold", "it was told to fail")) } else { Ok(1) }
}

pub(super) fn instances() -> usize {
    let requested = std::env::var("OUTLAST_BENCH_INSTANCES").ok().and_then(|count| count.parse().ok());
    requested.unwrap_or(INSTANCES)
}

pub(crate) async fn run(mut server: Server) -> anyhow::Result<String> {
    let instances = instances();
    fill(&server, instances).await?;
    let resident = |server: &Server| anyhow::Ok(server.used()?.resident_bytes as f64 / f64::from(1 << 20));
    let filled = resident(&server)?;
    // Rows still cached from writing would hide a page's reads.
    server.restart()?;
    let mut summary = format!("{instances} instances");
    let pages = [
        ("all", "limit=100", ROWS_OF_A_PAGE_MAX),
        ("failed", "limit=100&status=failed", ROWS_OF_A_PAGE_MAX),
        ("running", "limit=100&status=running,pending,suspended", ROWS_OF_A_PAGE_MAX),
        ("prefix", "limit=100&prefix=quick-0000", ROWS_OF_A_PAGE_MAX),
    ];
    for (name, query, rows_max) in pages {
        let path = format!("/api/v1/hubs/default/instances?{query}");
        let (rows, time) = measure_once(&server, &path)?;
        anyhow::ensure!(rows <= rows_max, "the page {name} reads {rows} rows, more than {rows_max}");
        summary += &format!(" · {name} {rows} rows {time:.1?}");
    }
    let (rows, time) = measure_once(&server, "/api/v1/status")?;
    anyhow::ensure!(rows <= ROWS_OF_COUNTS_MAX, "counts read {rows} rows, more than {ROWS_OF_COUNTS_MAX}");
    let after = resident(&server)?;
    Ok(format!("{summary} · counts {rows} rows {time:.1?} · RSS {filled:.0} MiB, {after:.0} after a restart"))
}

pub(crate) async fn fill(server: &Server, instances: usize) -> anyhow::Result<()> {
    let running = Worker::new(&server.grpc).orchestration(quick).start()?;
    let client = Client::new(&server.grpc)?;
    many(instances, 512, |number| {
        let client = client.clone();
        async move {
            let fails = number % FAILED_EVERY == FAILED_EVERY - 1;
            let id = format!("quick-{number:07}");
            client.start(quick, fails).id(&id).await?;
            client.wait(&id, super::WAIT).await?;
            Ok(())
        }
    })
    .await?;
    running.stop().await;
    Ok(())
}

/// Returns the rows read and the duration of a query with cold caches.
fn measure_once(server: &Server, path: &str) -> anyhow::Result<(u64, Duration)> {
    let before = server.counter(ROWS_READ)?;
    let began = Instant::now();
    let answer = server.get(path)?;
    let time = began.elapsed();
    // A rejected request would read no rows.
    anyhow::ensure!(answer.starts_with("HTTP/1.1 200"), "{path} is refused: {answer}");
    Ok((server.counter(ROWS_READ)? - before, time))
}
