//! Times filtered pages and counts over `OUTLAST_BENCH_INSTANCES` (1,000,000) completed instances.
//!
//! An unindexed filter with one match is the worst case, because it reads every instance.

use std::time::Instant;

use anyhow::Context as _;
use outlast_sdk::{Client, Context, Failure, Worker, orchestration};
use serde_json::Value;

use super::many;
use crate::process::Server;

const PAGE: u64 = 100;

#[orchestration]
async fn order(ctx: Context, number: usize) -> Result<u32, Failure> {
    ctx.set_custom_status(format!("parcel {number} shipped"));
    Ok(1)
}

/// No worker runs it.
#[orchestration]
async fn audit(_: Context, number: usize) -> Result<usize, Failure> {
    Ok(number)
}

pub(crate) async fn run(mut server: Server) -> anyhow::Result<String> {
    let instances = super::lists::instances();
    fill(&server, instances).await?;
    server.restart()?;
    let all = u64::try_from(instances)?;
    let mut results = vec![format!("{instances} instances")];
    for (name, path, expected) in [
        ("newest, cold", "instances?sort=newest", all.min(PAGE)),
        ("newest", "instances?sort=newest", all.min(PAGE)),
        ("newest by common name", "instances?sort=newest&name=order", all.min(PAGE)),
        ("newest by common status", "instances?sort=newest&status=completed", all.min(PAGE)),
        ("newest by rare name", "instances?sort=newest&name=audit", PAGE),
        ("newest by rare status", "instances?sort=newest&status=pending", PAGE),
        ("rare name", "instances?name=audit", PAGE),
        ("rare status", "instances?status=pending", PAGE),
        ("tag of 1 %", "instances?tag=tenant%3Dt0", all.div_ceil(100).min(PAGE)),
        ("unique tag", "instances?tag=customer%3Dc0", 1),
        ("absent name", "instances?name=refund", 0),
        ("part of an id", "instances?id_contains=-0000000", 1),
        ("time", "instances?created_before=2020-01-01T00:00:00Z", 0),
        ("unique custom status", "instances?custom_status=parcel%200%20", 1),
        ("count by name", "instance-count?name=order", all),
    ] {
        let began = Instant::now();
        let found = follow(&server, path)?;
        anyhow::ensure!(found == expected, "{path} found {found} instances instead of {expected}");
        results.push(format!("{name} {:.0?}", began.elapsed()));
    }
    Ok(results.join(" · "))
}

async fn fill(server: &Server, instances: usize) -> anyhow::Result<()> {
    let worker = Worker::new(&server.grpc).orchestration(order).start()?;
    let client = Client::new(&server.grpc)?;
    // The oldest instances have a name and a status of their own.
    for _ in 0..PAGE {
        client.start(audit, 0_usize).await?;
    }
    many(instances, 512, |number| {
        let client = client.clone();
        async move {
            let id = format!("order-{number:07}");
            let start = client.start(order, number).id(&id);
            start.tag("tenant", format!("t{}", number % 100)).tag("customer", format!("c{number}")).await?;
            super::completed(&client, &id).await
        }
    })
    .await?;
    worker.stop().await;
    Ok(())
}

/// Follows the cursor until a page is full or the search ends. Returns the number of matches.
fn follow(server: &Server, path: &str) -> anyhow::Result<u64> {
    let (mut listed, mut counted, mut cursor) = (0, 0, String::new());
    loop {
        let response = server.get(&format!("/api/v1/hubs/default/{path}&limit={}{cursor}", PAGE - listed))?;
        anyhow::ensure!(response.starts_with("HTTP/1.1 200"), "{path} failed: {response}");
        let body: Value = serde_json::from_str(response.split_once("\r\n\r\n").context("no body")?.1)?;
        listed += u64::try_from(body["instances"].as_array().map_or(0, Vec::len))?;
        counted += body["count"].as_u64().unwrap_or(0);
        match body["next"].as_str().filter(|_| listed < PAGE) {
            Some(next) => cursor = format!("&cursor={next}"),
            None => return Ok(listed + counted),
        }
    }
}
