//! The cost of archiving, the RPO under load, and how a restore scales. The store is a local directory.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context;
use outlast_sdk::Client;

use super::{Protocol, hello, lists, replace, worker};
use crate::process::{Server, fresh_directory};

const ROUNDS: usize = 4;
const SEQUENCES: usize = 5_000;
const SAMPLE_EVERY: Duration = Duration::from_millis(250);

/// The backup of a server's hub `default`, removed on drop.
pub(crate) struct Backup(pub(crate) PathBuf);

impl Backup {
    pub(crate) fn create(server: &Server) -> anyhow::Result<Self> {
        let backup = Self(fresh_directory());
        server.run_json(&["backup", "enable", "default", "--to", &backup.url()])?;
        server.run_json(&["backup", "create", "default"])?;
        Ok(backup)
    }

    pub(crate) fn url(&self) -> String {
        format!("file://{}", self.0.display())
    }

    /// Restores the hub on a new node. Returns the time and the peak memory above that of the empty node, in MiB.
    fn restore(&self) -> anyhow::Result<(Duration, u64)> {
        let server = Server::start()?;
        let (empty, began) = (server.used()?.resident_bytes, Instant::now());
        server.run_json(&[
            "hub",
            "restore",
            "default",
            "--from",
            &self.url(),
            "--as",
            "copy",
            "--no-preview",
            "--yes",
        ])?;
        Ok((began.elapsed(), server.peak_bytes()?.saturating_sub(empty) >> 20))
    }
}

impl Drop for Backup {
    fn drop(&mut self) {
        let _gone = std::fs::remove_dir_all(&self.0);
    }
}

/// Alternates the same load between a server without backup and one with it.
pub(crate) async fn overhead() -> anyhow::Result<String> {
    let servers = [Server::start()?, Server::start()?];
    let mut running = Vec::new();
    for server in &servers {
        let (client, worker) = (Client::new(&server.grpc)?, worker(server, Protocol::Published).start()?);
        hello::sequences(&client, 1_000).await?;
        running.push((client, worker));
    }
    let [plain, archiving] = &servers;
    let _backup = Backup::create(archiving)?;
    let (before, mut rpo_ms) = ([plain.used()?.cpu, archiving.used()?.cpu], 0);
    for (client, _) in running.iter().cycle().take(2 * ROUNDS) {
        let client = client.clone();
        let load = tokio::spawn(async move { hello::sequences(&client, SEQUENCES).await });
        while !load.is_finished() {
            // Both are asked, so that sampling costs them the same.
            plain.run_json(&["backup", "status", "default"])?;
            let status = archiving.run_json(&["backup", "status", "default"])?;
            rpo_ms = status["hubs"][0]["rpo_ms"].as_u64().context("the RPO is known")?.max(rpo_ms);
            tokio::time::sleep(SAMPLE_EVERY).await;
        }
        load.await??;
    }
    archiving.run_json(&["backup", "create", "default"])?;
    let ratio = (archiving.used()?.cpu - before[1]).div_duration_f64(plain.used()?.cpu - before[0]);
    anyhow::ensure!(archiving.counter("outlast_backup_gaps_total")? == 0, "the backup has a gap");
    Ok(format!("server CPU {ratio:.3} times that without backup · highest RPO {rpo_ms} ms"))
}

/// Restores a snapshot of the rows that a replica rebuild has just transferred.
pub(crate) async fn against_rebuild() -> anyhow::Result<String> {
    let nodes = crate::cluster::start(1)?;
    nodes[0].run_json(&["partition", "move-leader", "default", "0", "--to", "n2"])?;
    replace::fill(&Client::new(&nodes[0].grpc)?, 150_000, 1_000).await?;
    let backup = Backup::create(&nodes[0])?;
    let (megabytes, rebuilt) = replace::rebuild(&nodes).await?;
    drop(nodes);
    let restored = megabytes / backup.restore()?.0.as_secs_f64();
    Ok(format!("{megabytes:.0} MB: restore {restored:.0} MB/s, replica rebuild {rebuilt:.0} MB/s"))
}

/// Restores a tenth of the `lists` benchmark's instances, and all of them.
pub(crate) async fn scaling() -> anyhow::Result<String> {
    let mut figures = Vec::new();
    for instances in [lists::instances() / 10, lists::instances()] {
        let server = Server::start()?;
        lists::fill(&server, instances).await?;
        let backup = Backup::create(&server)?;
        drop(server);
        let (time, extra) = backup.restore()?;
        figures.push(format!("{instances} instances {time:.1?}, {extra} MiB extra"));
    }
    Ok(figures.join(" · "))
}
