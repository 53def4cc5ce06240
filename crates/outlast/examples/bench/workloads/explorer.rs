//! The explorer: the size of its first page is asserted, and the time to serve a long history is reported.

use std::collections::BTreeSet;
use std::time::Instant;

use outlast_sdk::{Client, Context, Failure, orchestration};

use super::{Protocol, hello_to, worker};
use crate::process::Server;

const FIRST_PAGE_BYTES_MAX: usize = 150_000;
const FIRST_PAGE_REQUESTS_MAX: usize = 6;

/// Records more than 2,000 events per round.
#[orchestration]
async fn many_steps(ctx: Context, rounds: u32) -> Result<u32, Failure> {
    for _ in 0..rounds {
        for result in outlast_sdk::all((0..1_000).map(|number| ctx.call(hello_to, number.to_string()))).await
        {
            result?;
        }
    }
    Ok(rounds)
}

pub(crate) async fn run(mut server: Server) -> anyhow::Result<String> {
    let worker =
        worker(&server, Protocol::Batched).orchestration(many_steps).activities_max(1_000).start()?;
    let client = Client::new(&server.grpc)?;
    client.start(many_steps, 25_u32).id("long").await?;
    client.wait("long", 10 * super::WAIT).await?;
    worker.stop().await;
    // Empties the server's caches.
    server.restart()?;
    let mut report = first_page(&server)?;
    let pages = [
        ("timeline of 50,000 events", "instance?id=long", "Fan-out"),
        ("end of that history", "instance?id=long&tab=history&event=50000", ">50000<"),
    ];
    for (name, path, expected) in pages {
        let began = Instant::now();
        let page = get(&server, path)?;
        report += &format!(" · {name} {:.2?}, {} kB", began.elapsed(), page.len() / 1_000);
        anyhow::ensure!(page.contains(expected), "{path} lacks {expected:?}");
    }
    Ok(report)
}

/// The overview and its assets, uncompressed and with headers.
fn first_page(server: &Server) -> anyhow::Result<String> {
    let page = get(server, "")?;
    let assets: BTreeSet<&str> = page.split('"').filter(|attribute| attribute.contains("?v=")).collect();
    anyhow::ensure!(!assets.is_empty(), "found no assets in the page");
    let (mut bytes, requests) = (page.len(), 1 + assets.len());
    for asset in assets {
        bytes += get(server, asset)?.len();
    }
    let report = format!("first page {} kB in {requests} requests", bytes / 1_000);
    anyhow::ensure!(
        bytes <= FIRST_PAGE_BYTES_MAX && requests <= FIRST_PAGE_REQUESTS_MAX,
        "over budget: {report}"
    );
    Ok(report)
}

fn get(server: &Server, path: &str) -> anyhow::Result<String> {
    let response = server.get(&format!("/ui/{path}"))?;
    anyhow::ensure!(response.starts_with("HTTP/1.1 200"), "/ui/{path} failed: {response}");
    Ok(response)
}
