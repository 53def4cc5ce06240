//! A local three-node cluster, with a replica of everything on each node.

use std::net::TcpListener;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::Value;

use crate::process::{Server, fresh_directory, outlast};

/// Timeout for replicas to be placed on all nodes.
const SETTLE_MAX: Duration = Duration::from_secs(120);

/// Starts the nodes, with a hub `default` of `partitions` partitions.
pub(crate) fn start(partitions: usize) -> anyhow::Result<Vec<Server>> {
    let dir = directory("n1");
    let data = dir.to_str().context("the directory has a plain name")?.to_owned();
    outlast(&["cluster", "init", "--data", &data, "--name", "n1", "--address", &free()?])?;
    let mut nodes = vec![Server::start_at(dir, vec!["serve".to_owned()], &[])?];
    for name in ["n2", "n3"] {
        nodes.push(join(&nodes[0], name)?);
    }
    nodes[0].run_json(&["hub", "create", "default", "--partitions", &partitions.to_string()])?;
    until(|| {
        let all = listed(&nodes[2])?;
        let voters = |partition: &Value| partition["voters"].as_array().map_or(0, Vec::len);
        Ok((all.len() == partitions && all.iter().all(|one| voters(one) == 3 && !one["leader"].is_null()))
            .then_some(()))
    })?;
    Ok(nodes)
}

/// Adds a node to the cluster founded by `first`.
pub(crate) fn join(first: &Server, name: &str) -> anyhow::Result<Server> {
    let data = first.dir.to_str().context("the directory has a plain name")?;
    let token = outlast(&["cluster", "token", "--data", data])?;
    let token = token["token"].as_str().context("a token")?;
    let arguments = ["serve", "--join", token, "--name", name, "--address", &free()?];
    Server::start_at(directory(name), arguments.map(str::to_owned).to_vec(), &[])
}

/// A node's data directory. `BENCH_DISK_N3=/mnt/other` puts the third on its own disk.
fn directory(node: &str) -> PathBuf {
    let usual = fresh_directory();
    match (std::env::var_os(format!("BENCH_DISK_{}", node.to_uppercase())), usual.file_name()) {
        (Some(disk), Some(name)) => PathBuf::from(disk).join(name),
        _ => usual,
    }
}

/// The hub's partitions, as a node lists them.
pub(crate) fn listed(node: &Server) -> anyhow::Result<Vec<Value>> {
    let answer = node.get("/api/v1/hubs/default/partitions")?;
    let body: Value = serde_json::from_str(answer.split_once("\r\n\r\n").context("a body")?.1)?;
    body["partitions"].as_array().cloned().context("a list of partitions")
}

/// Polls until `found` returns a value.
pub(crate) fn until<T>(mut found: impl FnMut() -> anyhow::Result<Option<T>>) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        if let Some(found) = found()? {
            return Ok(found);
        }
        anyhow::ensure!(began.elapsed() < SETTLE_MAX, "not within {SETTLE_MAX:?}");
    }
}

fn free() -> anyhow::Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}
