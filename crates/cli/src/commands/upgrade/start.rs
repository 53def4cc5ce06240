//! `outlast cluster upgrade` and `outlast service upgrade`.

use api::Operation as _;
use clap::Args;

use super::progress;
use crate::args::{Global, Op};
use crate::commands::service::definition::Variables;
use crate::driver::{self, Consent};
use crate::failed::{Exit, Failed};

/// Arguments of `outlast cluster upgrade`.
#[derive(Debug, Args)]
pub(crate) struct UpgradeCluster {
    #[command(flatten)]
    op: Op<api::UpgradeCluster>,
    /// Accept an outage of partitions with fewer than three voters and of services with one instance
    #[arg(long)]
    allow_downtime: bool,
    /// Return at once instead of following the progress
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    consent: Consent,
}

impl UpgradeCluster {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { mut op, allow_downtime, no_wait, consent } = self;
        op.body.policy.allow_downtime = Some(allow_downtime);
        let mut start =
            driver::send(op.request()).announce("checking the binaries and the health of every node");
        if let Some(binary) = &op.body.binary {
            start = start.confirm(consent, format!("restart every node with {binary}"));
        }
        start.then(global, async |started| progress::follow(&started, no_wait, global).await).await
    }
}

/// Arguments of `outlast service upgrade`.
#[derive(Debug, Args)]
pub(crate) struct UpgradeService {
    #[command(flatten)]
    op: Op<api::UpgradeService>,
    #[command(flatten)]
    variables: Variables,
    /// Restarts tolerated for each upgraded instance [default: 1]
    #[arg(long, value_name = "N")]
    max_restarts: Option<u32>,
    /// Let the new version pass without having done any work
    #[arg(long)]
    allow_idle: bool,
    /// Return at once instead of following the progress
    #[arg(long)]
    no_wait: bool,
}

impl UpgradeService {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { mut op, variables, max_restarts, allow_idle, no_wait } = self;
        variables.add_to(&mut op.body.run);
        op.body.policy.max_restarts = max_restarts;
        op.body.policy.allow_idle = allow_idle.then_some(true);
        driver::send(op.request())
            .then(global, async |started| progress::follow(&started, no_wait, global).await)
            .await
    }
}
