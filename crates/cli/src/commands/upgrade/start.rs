//! `outlast cluster upgrade` and `outlast service upgrade`.

use std::time::Duration;

use clap::Args;

use super::progress;
use crate::args::Global;
use crate::client::Client;
use crate::commands::consent::Consent;
use crate::commands::service::definition::DefinitionArgs;
use crate::failed::{Exit, Failed};

/// Every node hashes and tries the binary before the server responds.
const CHECK_WAIT: Duration = Duration::from_secs(90);

#[derive(Debug, Args)]
struct Rollout {
    /// How long health must stay good after each upgrade domain [default: 30s]
    #[arg(long, value_name = "DURATION")]
    observe: Option<String>,
    /// How long a process has to become ready, and how long a blocked upgrade waits before it pauses [default: 5m]
    #[arg(long, value_name = "DURATION")]
    ready_timeout: Option<String>,
    /// How long health may stay bad [default: 1m]
    #[arg(long, value_name = "DURATION")]
    unhealthy_timeout: Option<String>,
    /// Failures tolerated beyond twice the rate before the upgrade [default: 0]
    #[arg(long, value_name = "N")]
    max_failed: Option<u32>,
    /// Instances and entities that may become held or stuck [default: 0]
    #[arg(long, value_name = "N")]
    max_stuck: Option<u32>,
    /// Percentage of nodes, of task hubs and of each hub's partitions that may be in error [default: 0]
    #[arg(long, value_name = "PERCENT")]
    max_unhealthy_percent: Option<u32>,
    /// Treat health warnings as errors
    #[arg(long)]
    warning_is_error: bool,
    /// Pause instead of rolling back
    #[arg(long)]
    pause_on_failure: bool,
    /// Run the checks and show the order, without starting
    #[arg(long)]
    dry_run: bool,
    /// Return at once instead of following the progress
    #[arg(long)]
    no_wait: bool,
}

impl Rollout {
    fn policy(&self) -> api::UpgradePolicy {
        api::UpgradePolicy {
            observe: self.observe.clone(),
            ready_timeout: self.ready_timeout.clone(),
            unhealthy_timeout: self.unhealthy_timeout.clone(),
            max_failed: self.max_failed,
            max_stuck: self.max_stuck,
            max_unhealthy_percent: self.max_unhealthy_percent,
            warning_is_error: Some(self.warning_is_error),
            pause_on_failure: Some(self.pause_on_failure),
            ..api::UpgradePolicy::default()
        }
    }

    async fn start(
        &self,
        request: api::Request<api::RollingUpgrade>,
        global: &Global,
    ) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let started = client.dry_if(self.dry_run).waiting(CHECK_WAIT).send(request).await?;
        progress::follow(&client, &started, self.no_wait, global).await
    }
}

/// Arguments of `outlast cluster upgrade`.
#[derive(Debug, Args)]
pub(crate) struct UpgradeCluster {
    /// The new binary on every node: a file name or path in upgrade.binary_dir
    #[arg(long, value_name = "PATH", required_unless_present = "external")]
    binary: Option<String>,
    /// Leave the restarts to systemd, Kubernetes or a script, guided by `outlast upgrade next`
    #[arg(long, conflicts_with = "binary")]
    external: bool,
    /// The SHA-256 hash that the new binary must have
    #[arg(long, value_name = "HASH")]
    sha256: Option<String>,
    /// Accept an outage of partitions with fewer than three voters and of services with one instance
    #[arg(long)]
    allow_downtime: bool,
    /// Accept that restarts erase volatile hubs with fewer than three replicas
    #[arg(long)]
    erase_volatile: bool,
    #[command(flatten)]
    rollout: Rollout,
    #[command(flatten)]
    consent: Consent,
}

impl UpgradeCluster {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { binary, external, sha256, allow_downtime, erase_volatile, rollout, consent } = self;
        if let Some(binary) = binary.as_ref().filter(|_| !rollout.dry_run) {
            consent.check(&format!("restart every node with {binary}"))?;
        }
        global.hint("checking the binaries and the health of every node");
        let policy = api::UpgradePolicy { allow_downtime: Some(allow_downtime), ..rollout.policy() };
        let body = api::ClusterUpgradeRequest {
            binary,
            external: Some(external),
            sha256,
            erase_volatile: erase_volatile.then_some(true),
            policy,
            dry_run: rollout.dry_run,
        };
        rollout.start(api::upgrade_cluster(&body), global).await
    }
}

/// Arguments of `outlast service upgrade`.
#[derive(Debug, Args)]
pub(crate) struct UpgradeService {
    /// Service name
    name: String,
    /// Restarts tolerated for each upgraded instance [default: 1]
    #[arg(long, value_name = "N")]
    max_restarts: Option<u32>,
    /// Let the new version pass without having done any work
    #[arg(long)]
    allow_idle: bool,
    #[command(flatten)]
    rollout: Rollout,
    #[command(flatten)]
    definition: DefinitionArgs,
}

impl UpgradeService {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, max_restarts, allow_idle, rollout, definition } = self;
        let policy =
            api::UpgradePolicy { max_restarts, allow_idle: allow_idle.then_some(true), ..rollout.policy() };
        let body =
            api::ServiceUpgradeRequest { run: definition.into_api(), policy, dry_run: rollout.dry_run };
        rollout.start(api::upgrade_service(&name, &body), global).await
    }
}
