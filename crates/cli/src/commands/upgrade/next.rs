//! `outlast upgrade next`: the health and availability gate for tools that restart nodes themselves.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use api::args::duration;
use api::{UpgradeStep, UpgradeStepKind};
use clap::Args;
use runtime::observe::codes;

use super::reserve::reserve_stop;
use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::progress::follow_job;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Arguments of `outlast upgrade next`.
#[derive(Debug, Args)]
pub(crate) struct Next {
    #[command(flatten)]
    query: api::UpgradeStepQuery,
    /// Exit with code 8 if no node may restart within this time
    #[arg(long, default_value = "15m", value_name = "DURATION", value_parser = duration::parse)]
    timeout: Duration,
    /// Ask on the peer port with the bootstrap secret of this configuration file, which needs no token. After a pass,
    /// other such callers wait until the node has stopped, or for three minutes
    #[arg(long, requires = "node", value_name = "FILE")]
    bootstrap_config: Option<PathBuf>,
    /// Also pass if Kubernetes is stopping all nodes. The URL of the pod's namespace in the API server, which is read
    /// with --ca and --token-file
    #[arg(long, requires = "bootstrap_config", value_name = "URL")]
    kubernetes_namespace: Option<String>,
}

const FIELDS: &[Column<UpgradeStep>] = &[
    column("ACTION", |it, _| cell::plain(&it.action)),
    column("NODES", |it, _| cell::list(&it.nodes)),
    column("DETAIL", |it, _| cell::plain(&it.detail)),
];

impl Next {
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<Exit, Failed> {
        let query = self.query;
        let started = Instant::now();
        let waiting = |step: &UpgradeStep| {
            (step.action == UpgradeStepKind::Wait && started.elapsed() < self.timeout)
                .then(|| step.detail.clone())
        };
        let step = if let Some(file) = &self.bootstrap_config {
            Box::pin(reserve_stop(file, self.kubernetes_namespace.as_deref(), &query, &waiting, global))
                .await?
        } else {
            // A wrong address fails at once. Only a later outage is waited out.
            let step = client.send(api::next_upgrade_step(&query)).await?;
            match waiting(&step) {
                Some(_) => follow_job(client, || api::next_upgrade_step(&query), waiting, global).await?,
                None => step,
            }
        };
        output::show(&step, FIELDS, global)?;
        let code = match step.action {
            UpgradeStepKind::Wait => &codes::UPGRADE_UNSAFE,
            UpgradeStepKind::Stop => &codes::UPGRADE_FAILED,
            UpgradeStepKind::Upgrade
            | UpgradeStepKind::Rollback
            | UpgradeStepKind::Restart
            | UpgradeStepKind::Done => {
                return Ok(Exit::Done);
            }
        };
        Err(Failed::new(Exit::NotPassed, code, step.detail.clone()).not_happened("no node may restart now"))
    }
}
