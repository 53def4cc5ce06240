//! Disaster drills and their reports. A client runs the drill; the cluster records it and cleans up.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Warning;
use crate::json::{required_whole_number, whole_number, wire_names};
use crate::keyword::keywords;
use crate::operation::operations;

operations! {
    tag = "cluster";

    /// Lists running and recent drills.
    ListDrills = GET "/api/v1/drills" {
        fn list_drills() -> DrillList;
        need: Need::Node(Action::Read),
    }

    /// Registers a drill and reserves its scratch hub.
    ///
    /// `outlast drill run` calls this, and then runs the drill through the other operations.
    BeginDrill = POST "/api/v1/drills" {
        fn begin_drill() -> Drill, body: NewDrill;
        need: Need::Node(Action::Recover),
        policy: Policy::Always(AdminOp::BeginDrill),
    }

    /// Returns a drill with its report.
    ShowDrill = GET "/api/v1/drills/{number}" {
        fn show_drill(number: u64) -> Drill;
        need: Need::Node(Action::Read),
    }

    /// Renews or ends a drill.
    ///
    /// A drill that is not renewed within `drills.timeout` is aborted. An abort ends its faults even while the catalog
    /// is unavailable.
    UpdateDrill = PUT "/api/v1/drills/{number}" {
        fn update_drill(number: u64) -> (), body: DrillUpdate;
        need: Need::Node(Action::Recover),
        policy: Policy::PerRequest,
        statuses: &[(204, "Recorded")],
    }
}

/// The disaster that a drill practises.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum DrillKind {
    /// One node crashes.
    NodeLoss,
    /// All nodes of a zone crash.
    ZoneLoss,
    /// The nodes and workers of the owner site crash.
    SiteLoss,
    /// The owner's workers die.
    AppLoss,
    /// A majority of a partition's replicas is destroyed.
    QuorumLoss,
    /// All replicas of a partition are destroyed.
    DataLoss,
    /// A task hub is removed, and restored from its backup.
    Restore,
    /// A task hub moves to the standby cluster and back.
    Switchover,
}

keywords!(DrillKind {
    NodeLoss: "node-loss",
    ZoneLoss: "zone-loss",
    SiteLoss: "site-loss",
    AppLoss: "app-loss",
    QuorumLoss: "quorum-loss",
    DataLoss: "data-loss",
    Restore: "restore",
    Switchover: "switchover",
});

impl DrillKind {
    /// Every kind.
    pub const ALL: [Self; 8] = [
        Self::NodeLoss,
        Self::ZoneLoss,
        Self::SiteLoss,
        Self::AppLoss,
        Self::QuorumLoss,
        Self::DataLoss,
        Self::Restore,
        Self::Switchover,
    ];

    /// Whether its recovery reads a backup store.
    pub fn needs_store(self) -> bool {
        matches!(self, Self::DataLoss | Self::Restore | Self::Switchover)
    }
}

/// Request to register a drill. Repeating it returns the same drill.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewDrill {
    /// What it practises.
    pub kind: DrillKind,
    /// An unused name for its scratch hub: `drill-` and twelve hexadecimal digits. The hub is removed afterwards.
    pub hub: String,
    /// The scratch hub's backup location, which must end with the hub's name. It is emptied afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
}

/// Request to renew or end a drill.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrillUpdate {
    /// The current step, or the reason for aborting.
    pub stage: String,
    /// Ends the drill without a verdict.
    #[serde(default)]
    pub abort: bool,
    /// Ends the drill with this report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<DrillReport>,
}

/// How a drill stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DrillState {
    /// It has not ended.
    Running,
    /// It met every pass mark.
    Passed,
    /// It missed a pass mark.
    Failed,
    /// It ended without a verdict.
    Aborted,
    /// A value that this client does not know.
    #[serde(other)]
    Unknown,
}

wire_names!(DrillState {
    Running: "running",
    Passed: "passed",
    Failed: "failed",
    Aborted: "aborted",
    Unknown: "unknown"
});

/// One run of a drill.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Drill {
    /// Response schema version.
    pub schema: u32,
    /// Unique in the cluster.
    pub id: u64,
    /// As in the request.
    pub kind: String,
    /// Its scratch hub.
    pub hub: String,
    /// Progress or outcome.
    pub state: DrillState,
    /// Its latest step, or why it was aborted.
    pub stage: String,
    /// The caller who started it.
    pub by: String,
    /// Start time.
    pub started_at: String,
    /// Measured recovery time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rto_ms: Option<u32>,
    /// Measured recovery point, as in the report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rpo_ms: Option<u32>,
    /// Whether its faults have ended, its scratch hub is gone, and no real hub waits to be handed back.
    pub cleaned_up: bool,
    /// Absent in lists, and if it has no verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<DrillReport>,
}

/// Running and recent drills.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct DrillList {
    /// Response schema version.
    pub schema: u32,
    /// Oldest first.
    pub drills: Vec<Drill>,
    /// The kinds that are overdue or whose last run failed.
    pub warnings: Vec<Warning>,
}

/// The outcome of a drill.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DrillVerdict {
    /// It met every pass mark.
    Pass,
    /// It missed at least one.
    #[default]
    Fail,
}

/// What a drill measured.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct DrillReport {
    /// Report schema version.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub schema: u32,
    /// The kind of drill.
    pub kind: String,
    /// Whether all checks passed.
    pub verdict: DrillVerdict,
    /// The address through which the drill ran.
    pub server: String,
    /// The scratch hub.
    pub hub: String,
    /// Start time.
    pub started_at: String,
    /// From the fault until every partition had completed a new order. Absent if that never happened.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub rto_ms: Option<u32>,
    /// Age, at the fault, of the oldest lost write, or the longest backup lag if that is more. Absent if the orders
    /// could not be read.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub rpo_ms: Option<u32>,
    /// Writes that the cluster acknowledged: order starts and events.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub acknowledged: u32,
    /// Those that were missing afterwards. Absent if the orders could not be read.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub lost: Option<u32>,
    /// Activity executions that repeated an earlier one.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub repeated: u32,
    /// The pass marks and their results.
    pub checks: Vec<DrillCheck>,
    /// The first lost writes, wrong results and errors.
    pub findings: Vec<String>,
    /// What happened, in order.
    pub timeline: Vec<DrillEvent>,
    /// The periods of the timeline chart.
    pub spans: Vec<DrillSpan>,
    /// What this drill says nothing about.
    pub not_tested: Vec<String>,
    /// The plan's warnings about real hubs.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A pass mark and its result.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct DrillCheck {
    /// What is checked.
    pub name: String,
    /// The pass mark, which was fixed before the fault.
    pub target: String,
    /// The result.
    pub measured: String,
    /// Whether the result meets the mark.
    pub passed: bool,
}

/// A step of a drill.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct DrillEvent {
    /// Time since the drill started.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub at_ms: u32,
    /// What happened.
    pub text: String,
}

/// A period of a drill.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct DrillSpan {
    /// `outage`, or a time in which orders `completed`, requests `failed`, or writes were acknowledged and then `lost`.
    pub kind: String,
    /// Its start, since the drill started.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub from_ms: u32,
    /// Its end.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub to_ms: u32,
}
