//! The time from the first recovery command to an accepted write, after the loss of two of three nodes.

use std::time::Instant;

use anyhow::Context as _;

use super::lists;
use crate::process::outlast;

const INSTANCES: usize = 100_000;
const PARTITIONS: usize = 16;

/// `OUTLAST_BENCH_INSTANCES` sets another size.
pub(crate) async fn run() -> anyhow::Result<String> {
    let instances = std::env::var("OUTLAST_BENCH_INSTANCES").map_or(Ok(INSTANCES), |it| it.parse())?;
    let mut nodes = crate::cluster::start(PARTITIONS)?;
    lists::fill(&nodes[0], instances).await?;
    nodes.iter_mut().rev().try_for_each(|node| node.kill())?;
    let survivor = &mut nodes[0];
    let data = survivor.dir.to_str().context("the directory has a plain name")?.to_owned();
    let (plan, began) = (format!("{data}/plan.json"), Instant::now());
    outlast(&[
        "cluster",
        "recover",
        "plan",
        "--data",
        &data,
        "--dead",
        "n2,n3",
        "--accept-single-copy",
        "--out",
        &plan,
    ])?;
    let planned = began.elapsed();
    outlast(&["cluster", "recover", "apply", "--data", &data, "--plan", &plan, "--yes"])?;
    let applied = began.elapsed();
    survivor.restart()?;
    survivor.run_json(&["recovery", "decide", "default", "keep", "--yes"])?;
    survivor.run_json(&["instance", "start", "quick", "--id", "after"])?;
    let written = began.elapsed();
    anyhow::ensure!(
        survivor.run_json(&["instance", "show", "quick-0000000"])?["status"] == "completed",
        "data is lost"
    );
    Ok(format!(
        "{instances} instances: planned after {planned:.1?}, applied after {applied:.1?}, first write after {written:.1?}"
    ))
}
