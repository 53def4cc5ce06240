//! Fault injection.

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::args;
use crate::json::{whole_number, wire_names};
use crate::keyword::keywords;
use crate::operation::operations;

operations! {
    tag = "cluster";

    /// Lists active and recent faults, and the nodes that accept faults.
    ListFaults = GET "/api/v1/faults" {
        fn list_faults() -> FaultList;
        need: Need::Node(Action::Read),
    }

    /// Injects a fault, which expires automatically.
    ///
    /// Quorum loss, data loss and `force` also need the recovery-admin role.
    StartFault = POST "/api/v1/faults" {
        fn start_fault() -> Fault, body: NewFault, dry_run: |it| it.body.dry_run;
        need: Need::Node(Action::Administer),
        policy: Policy::PerRequest,
    }

    /// Ends a fault before it expires.
    StopFault = DELETE "/api/v1/faults/{number}" {
        fn stop_fault(number: u64) -> ();
        need: Need::Node(Action::Repair),
        policy: Policy::Always(AdminOp::StopFault),
        statuses: &[(204, "The fault has ended")],
    }
}

/// The longest duration of a fault.
pub const FAULT_SECONDS_MAX: u32 = 3_600;

/// What a fault does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// Crashes and restarts the nodes. With a duration, they stay disconnected that long.
    #[default]
    RestartNode,
    /// Kills one instance of the service, or those on the nodes.
    RestartService,
    /// Closes the hub's replicas on the nodes.
    PauseReplica,
    /// Moves the hub's leaders to other replicas, or to the nodes.
    MoveLeader,
    /// Disconnects the nodes from all others, or only from the peers.
    CutLinks,
    /// Fails the uploads of the hub, or all object store access.
    BlockArchive,
    /// Closes a majority of each partition's replicas.
    QuorumLoss,
    /// Closes a majority, and a recovery treats those replicas as destroyed. Needs a verified backup.
    PartialDataLoss,
    /// Closes all replicas, and a recovery treats them as destroyed. Needs a verified backup.
    FullDataLoss,
}

keywords!(FaultKind {
    RestartNode: "restart-node",
    RestartService: "restart-service",
    PauseReplica: "pause-replica",
    MoveLeader: "move-leader",
    CutLinks: "cut-links",
    BlockArchive: "block-archive",
    QuorumLoss: "quorum-loss",
    PartialDataLoss: "partial-data-loss",
    FullDataLoss: "full-data-loss",
});

impl FaultKind {
    /// Whether a recovery during the fault discards replicas.
    pub fn loses_data(self) -> bool {
        matches!(self, Self::PartialDataLoss | Self::FullDataLoss)
    }

    /// Whether its purpose is to stop partitions.
    pub fn breaks_quorum(self) -> bool {
        self == Self::QuorumLoss || self.loses_data()
    }
}

/// Request to inject a fault.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct NewFault {
    /// The fault, which determines which of the other options apply.
    #[arg(value_parser = args::variant::<FaultKind>())]
    pub kind: FaultKind,
    /// Names or IDs of the target nodes.
    #[serde(default)]
    #[arg(long = "node", value_name = "NODE", value_delimiter = ',')]
    pub nodes: Vec<String>,
    /// The other ends of the links to cut. By default, all other nodes.
    #[serde(default)]
    #[arg(long = "peer", value_name = "NODE", value_delimiter = ',')]
    pub peers: Vec<String>,
    /// Task hub name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub hub: Option<String>,
    /// One partition of the hub. By default, all.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    #[arg(long, value_name = "NUMBER")]
    pub partition: Option<u32>,
    /// Name of a hosted service.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// Duration. By default 0 for a restart, 600 for data loss, and otherwise 60.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 3_600)]
    #[arg(
        long = "for",
        value_name = "DURATION",
        value_parser = args::duration::seconds_within(0..=3_600),
        help = "How long it lasts, at most 1h [default: 0 for a restart, 10m for data loss, otherwise 1m]",
    )]
    pub seconds: Option<u32>,
    /// The scratch hub of a running drill. The fault ends with that drill.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub drill: Option<String>,
    /// Inject it even if a partition or the catalog would lose its quorum.
    #[serde(default)]
    #[arg(long)]
    pub force: bool,
    /// Check the request without changing anything.
    #[serde(default)]
    #[arg(long)]
    pub dry_run: bool,
}

/// How a fault stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FaultState {
    /// The result of a dry run.
    Planned,
    /// It is in effect.
    Active,
    /// Its duration has passed.
    Ended,
    /// It was ended early.
    Stopped,
    /// A node could not inject it, and it was withdrawn.
    Failed,
    /// A value that this client does not know.
    #[serde(other)]
    Unknown,
}

wire_names!(FaultState {
    Planned: "planned",
    Active: "active",
    Ended: "ended",
    Stopped: "stopped",
    Failed: "failed",
    Unknown: "unknown"
});

/// An injected fault.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Fault {
    /// Response schema version.
    pub schema: u32,
    /// Unique in the cluster.
    pub id: u64,
    /// As in the request.
    pub kind: String,
    /// What it affects.
    pub target: String,
    /// Whether it is in effect.
    pub state: FaultState,
    /// The requested duration.
    pub seconds: u32,
    /// The caller who started it.
    pub by: String,
    /// Start time.
    pub started_at: String,
    /// When it ends or has ended.
    pub ends_at: String,
    /// The drill that it ends with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drill: Option<u64>,
    /// Why it could not be injected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Active and recent faults.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct FaultList {
    /// Response schema version.
    pub schema: u32,
    /// Oldest first.
    pub faults: Vec<Fault>,
    /// Whether the catalog is unavailable, so that only the faults on reachable nodes are listed.
    pub partial: bool,
    /// The cluster's nodes, starting with the responding one.
    pub nodes: Vec<FaultNode>,
}

/// A node as a target of faults and drills.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct FaultNode {
    /// Its name; `local` for a standalone node.
    pub name: String,
    /// Its `faults.enabled` setting. Absent if it does not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Its gRPC listeners, as URLs of the bound addresses.
    pub grpc: Vec<String>,
}
