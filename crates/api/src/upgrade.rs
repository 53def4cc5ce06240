//! Rolling upgrades of services and of Outlast, and the hold on the cluster version.

use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::ServiceDefinition;
use crate::args;
use crate::json::{whole_number, wire_names};
use crate::keyword::keywords;
use crate::operation::operations;

/// Every node hashes and tries the binary before the server responds.
const CHECK_WAIT: Duration = Duration::from_secs(90);

operations! {
    tag = "cluster";

    /// Returns the cluster version, whatever keeps it from rising, and recent rolling upgrades.
    ShowUpgrade = GET "/api/v1/upgrade" {
        fn show_upgrade() -> UpgradeStatus;
        need: Need::Node(Action::Read),
    }

    /// Keeps the cluster version from rising, so that nodes can still be rolled back.
    HoldUpgrade = POST "/api/v1/upgrade/hold" {
        fn hold_upgrade() -> UpgradeStatus;
        need: Need::Node(Action::Administer),
        policy: Policy::Always(AdminOp::HoldUpgrade),
    }

    /// Lets the cluster version rise once every node supports it, which ends rollback.
    FinalizeUpgrade = POST "/api/v1/upgrade/finalize" {
        fn finalize_upgrade() -> UpgradeStatus;
        need: Need::Node(Action::Administer),
        policy: Policy::Always(AdminOp::FinalizeUpgrade),
    }

    /// Starts a rolling upgrade of Outlast, one upgrade domain at a time.
    UpgradeCluster = POST "/api/v1/cluster/upgrade" {
        fn upgrade_cluster() -> RollingUpgrade, body: ClusterUpgradeRequest, dry_run: |it| it.body.dry_run;
        need: Need::Node(Action::Administer),
        policy: Policy::Always(AdminOp::UpgradeCluster),
        wait: CHECK_WAIT,
    }

    /// Starts a rolling upgrade of a hosted service, one upgrade domain at a time.
    UpgradeService = POST "/api/v1/services/{service}/upgrade" {
        fn upgrade_service(service: String) -> RollingUpgrade,
            body: ServiceUpgradeRequest, dry_run: |it| it.body.dry_run;
        need: Need::Node(Action::Deploy),
        policy: Policy::Always(AdminOp::UpgradeService),
        wait: CHECK_WAIT,
    }

    /// Returns one rolling upgrade.
    ShowRollingUpgrade = GET "/api/v1/upgrades/{number}" {
        fn show_rolling_upgrade(number: u32) -> RollingUpgrade;
        need: Need::Node(Action::Read),
    }

    /// Pauses, resumes, rolls back or aborts an upgrade.
    ///
    /// Without an id, that is the one in progress, or the latest if no other could be meant.
    ControlUpgrade = POST "/api/v1/upgrade/actions" {
        fn control_upgrade() -> RollingUpgrade, body: UpgradeActionRequest;
        need: Need::Node(Action::Administer),
        policy: Policy::PerRequest,
    }

    /// Pauses, resumes, rolls back or aborts the last upgrade of a service.
    ControlServiceUpgrade = POST "/api/v1/services/{service}/upgrade/actions" {
        fn control_service_upgrade(service: String) -> RollingUpgrade, body: UpgradeActionRequest;
        need: Need::Node(Action::Deploy),
        policy: Policy::PerRequest,
    }

    /// Returns the nodes that an external manager may restart now.
    NextUpgradeStep = GET "/api/v1/upgrade/next" {
        fn next_upgrade_step() -> UpgradeStep, query: UpgradeStepQuery;
        need: Need::Node(Action::Read),
    }
}

/// The state of an upgrade, as the contacted node sees it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct UpgradeStatus {
    /// Version of the response format.
    pub schema: u32,
    /// The cluster version in effect.
    pub version: u32,
    /// The highest version that this node supports.
    pub supported: u32,
    /// The caller or the setting that holds the version. Absent if it rises automatically.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_by: Option<String>,
    /// Nodes that delay the rise to `supported` because they are older or unreachable.
    pub waiting_for: Vec<String>,
    /// Current and recent rolling upgrades, newest first.
    #[serde(default)]
    pub upgrades: Vec<RollingUpgrade>,
}

/// Decides when a rolling upgrade advances and when it fails.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct UpgradePolicy {
    /// How long health must stay good after each upgrade domain. Default `30s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "DURATION")]
    pub observe: Option<String>,
    /// How long a process has to become ready, and how long a blocked upgrade waits before it pauses. Default `5m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "DURATION")]
    pub ready_timeout: Option<String>,
    /// How long health may stay bad. Default `1m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "DURATION")]
    pub unhealthy_timeout: Option<String>,
    /// Failures tolerated beyond twice the rate before the upgrade. Default 0.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    #[arg(long, value_name = "N")]
    pub max_failed: Option<u32>,
    /// Instances and entities that may become held or stuck. Default 0.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    #[arg(long, value_name = "N")]
    pub max_stuck: Option<u32>,
    /// Restarts tolerated for each upgraded service instance. Default 1.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    #[arg(skip)]
    pub max_restarts: Option<u32>,
    /// Percentage of nodes, of task hubs and of each hub's partitions that may be in error. Default 0.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 100)]
    #[arg(long, value_name = "PERCENT")]
    pub max_unhealthy_percent: Option<u32>,
    /// Treat health warnings as errors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, action = clap::ArgAction::SetTrue)]
    pub warning_is_error: Option<bool>,
    /// Pause instead of rolling back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, action = clap::ArgAction::SetTrue)]
    pub pause_on_failure: Option<bool>,
    /// Restart nodes although that interrupts partitions with fewer than three voters and services with one instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub allow_downtime: Option<bool>,
    /// Let a service's new version pass without having done any work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub allow_idle: Option<bool>,
}

/// Starts a rolling upgrade of Outlast.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct ClusterUpgradeRequest {
    /// The new binary on every node: a file name or path in `upgrade.binary_dir`. Required unless the upgrade is
    /// external.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "PATH", required_unless_present = "external")]
    pub binary: Option<String>,
    /// Leave the restarts to systemd, Kubernetes or a script, guided by `outlast upgrade next`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, action = clap::ArgAction::SetTrue, conflicts_with = "binary")]
    pub external: Option<bool>,
    /// The SHA-256 hash that the new binary must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "HASH")]
    pub sha256: Option<String>,
    /// Accept that restarts erase volatile hubs with fewer than three replicas.
    #[serde(default, skip_serializing_if = "args::is_unset")]
    #[arg(long, action = clap::ArgAction::SetTrue)]
    pub erase_volatile: Option<bool>,
    /// The health policy.
    #[serde(default)]
    #[command(flatten)]
    pub policy: UpgradePolicy,
    /// Run the checks and report the plan, without starting it.
    #[serde(default)]
    #[arg(long)]
    pub dry_run: bool,
}

/// Starts a rolling upgrade of a hosted service.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct ServiceUpgradeRequest {
    /// The changes to the current version.
    #[command(flatten)]
    pub run: ServiceDefinition,
    /// The health policy.
    #[serde(default)]
    #[command(flatten)]
    pub policy: UpgradePolicy,
    /// Run the checks and report the plan, without starting it.
    #[serde(default)]
    #[arg(long)]
    pub dry_run: bool,
}

/// An operator's intervention in a rolling upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeAction {
    /// Stop no further process.
    Pause,
    /// Continue with a new deadline.
    Resume,
    /// Restore the previous version, in reverse order.
    Rollback,
    /// End at once. Nodes keep the binary that they run; all instances of a service return to the previous version.
    Abort,
}

keywords!(UpgradeAction { Pause: "pause", Resume: "resume", Rollback: "rollback", Abort: "abort" });

/// Requests an intervention.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpgradeActionRequest {
    /// The intervention.
    pub action: UpgradeAction,
    /// The id of the upgrade. A rollback needs it if several upgrades could be meant.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub upgrade: Option<u32>,
    /// Accept that restarts erase volatile hubs with fewer than three replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erase_volatile: Option<bool>,
    /// With `resume`, let a service's new version pass without having done any work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_idle: Option<bool>,
}

/// The state of a rolling upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeState {
    /// The result of a dry run.
    Planned,
    /// Nodes move to the new version.
    Upgrading,
    /// Nodes return to the previous version.
    RollingBack,
    /// Waits for an operator. If `failure` is set, resuming continues the rollback.
    Paused,
    /// All nodes run the new Outlast binary and can still be rolled back.
    AwaitingFinalize,
    /// All nodes run the new version.
    Completed,
    /// All nodes run the previous version.
    RolledBack,
    /// An operator ended it.
    Aborted,
    /// A state of a later release.
    #[serde(other)]
    Unknown,
}

wire_names!(UpgradeState {
    Planned: "planned",
    Upgrading: "upgrading",
    RollingBack: "rolling_back",
    Paused: "paused",
    AwaitingFinalize: "awaiting_finalize",
    Completed: "completed",
    RolledBack: "rolled_back",
    Aborted: "aborted",
    Unknown: "unknown",
});

/// A rolling upgrade of a hosted service or of Outlast.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct RollingUpgrade {
    /// Version of the response format.
    pub schema: u32,
    /// Counted from 1.
    pub id: u32,
    /// Absent for an upgrade of Outlast.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The new service version, or the SHA-256 hash of the new binary if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// Whether an external manager restarts the nodes.
    pub external: bool,
    /// Its direction or outcome.
    pub state: UpgradeState,
    /// What it waits for, or why it is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// Why it was rolled back or aborted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// In upgrade order.
    pub nodes: Vec<UpgradeNode>,
    /// The domains in which a service's new version has had no work to judge, so that only its readiness is known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unjudged_domains: Vec<String>,
    /// The health policy in words.
    pub policy: String,
    /// What the upgrade interrupts, erases or cannot verify. Only in the response that starts it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub risks: Vec<String>,
    /// The caller that started it.
    pub started_by: String,
    /// RFC 3339.
    pub started_at: String,
    /// When its current stage began, or when it ended.
    pub updated_at: String,
}

/// One node of a rolling upgrade.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct UpgradeNode {
    /// The node's name.
    pub name: String,
    /// Its upgrade domain, or its name if it has none.
    pub domain: String,
    /// The service version or binary hash that a rollback restores.
    pub previous: String,
    /// `previous`, `draining`, `starting`, `observing` or `upgraded`.
    pub state: String,
}

/// Narrows the gate for external managers.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct UpgradeStepQuery {
    /// Ask only whether this node may restart. This also works without an upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// For that node, accept an outage of services with one instance and of partitions with fewer than three voters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, action = clap::ArgAction::SetTrue, requires = "node")]
    pub allow_downtime: Option<bool>,
    /// Accept that restarts erase volatile hubs with fewer than three replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, action = clap::ArgAction::SetTrue, requires = "node")]
    pub erase_volatile: Option<bool>,
}

/// What an external manager should do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeStepKind {
    /// Restart the nodes with the new binary.
    Upgrade,
    /// Restart the nodes with their previous binary.
    Rollback,
    /// No upgrade is in progress, and the node can restart safely.
    Restart,
    /// No node is left to restart.
    Done,
    /// The upgrade is paused, rolled back or aborted.
    Stop,
    /// Ask again.
    #[serde(other)]
    Wait,
}

/// The answer of the gate for external managers. It holds for the moment of the request.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct UpgradeStep {
    /// Version of the response format.
    pub schema: u32,
    /// What to do.
    pub action: UpgradeStepKind,
    /// The nodes that may restart together.
    pub nodes: Vec<String>,
    /// The reason.
    pub detail: String,
}
