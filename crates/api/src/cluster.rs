//! Nodes and the fault tolerance of the cluster.

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::HubSurvive;
use crate::json::{whole_number, wire_names};
use crate::keyword::keywords;
use crate::operation::operations;

operations! {
    tag = "cluster";

    /// Lists the nodes of the cluster.
    ListNodes = GET "/api/v1/nodes" {
        fn list_nodes() -> ClusterNodeList;
        need: Need::Node(Action::Read),
    }

    /// Returns a node by ID or name.
    ShowNode = GET "/api/v1/nodes/{node}" {
        fn show_node(node: String) -> ClusterNode;
        need: Need::Node(Action::Read),
    }

    /// Drains a node.
    ///
    /// It receives no new replicas or service instances, and its existing ones move away.
    DrainNode = POST "/api/v1/nodes/{node}/drain" {
        fn drain_node(node: String) -> ClusterNode, query: DrainQuery, dry_run: |it| it.query.dry_run;
        need: Need::Node(Action::Repair),
        policy: Policy::IfChanged(AdminOp::DrainNode),
    }

    /// Lets a drained node accept replicas again.
    ResumeNode = POST "/api/v1/nodes/{node}/resume" {
        fn resume_node(node: String) -> ClusterNode;
        need: Need::Node(Action::Repair),
        policy: Policy::Always(AdminOp::ResumeNode),
    }

    /// Permanently removes a node.
    ///
    /// It must host no replica and be no partition's voter.
    RemoveNode = DELETE "/api/v1/nodes/{node}" {
        fn remove_node(node: String) -> ClusterNode, query: RemoveNodeQuery;
        need: Need::Node(Action::Repair),
        policy: Policy::PerRequest,
    }

    /// Sets a node's replica limit.
    ///
    /// Excess replicas move away unless that reduces fault tolerance.
    LimitNode = PUT "/api/v1/nodes/{node}/capacity" {
        fn limit_node(node: String) -> ClusterNode, body: NodeCapacity;
        need: Need::Node(Action::Administer),
        policy: Policy::Always(AdminOp::SetCapacity),
    }

    /// Returns the cluster's fault tolerance and next replica moves.
    ShowClusterPlan = GET "/api/v1/cluster/plan" {
        fn show_cluster_plan() -> ClusterPlan, query: ClusterPlanQuery;
        need: Need::Node(Action::Read),
    }
}

/// A member of the cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterNode {
    /// Node ID. IDs are never reused.
    pub id: u64,
    /// Node name.
    pub name: String,
    /// Whether the node accepts replicas.
    pub state: ClusterNodeState,
    /// Whether the node is a witness, which stores only the log of task hub partitions and never leads them.
    pub witness: bool,
    /// Peer address.
    pub address: String,
    /// Fault domain path, outermost first, such as `/region/zone/rack`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault_domain: Option<String>,
    /// Nodes in the same upgrade domain are upgraded together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade_domain: Option<String>,
    /// The node's site. Placement avoids giving one site a quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Operator-defined labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Number of replicas placed on the node.
    pub replicas: u32,
    /// Maximum number of replicas. Absent if unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity: Option<u32>,
    /// The part of the capacity that is kept for failover. Absent if none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reserve: Option<u32>,
    /// Number of writes queued until their partitions have a leader. Absent if none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queued: Option<u32>,
    /// How many times the node has registered with the catalog.
    pub incarnation: u64,
    /// Time the node joined.
    pub joined_at: String,
    /// Time since which no node can reach it. Absent while it is reachable.
    #[serde(rename = "silent_since", skip_serializing_if = "Option::is_none")]
    pub unresponsive_since: Option<String>,
    /// When replacement of an unresponsive node's replicas starts, or started. Absent while too many nodes
    /// are unresponsive for replacement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_at: Option<String>,
    /// Time of the cached catalog data, if the catalog is unavailable. In a list, see the list.
    #[serde(rename = "heard_at", skip_serializing_if = "Option::is_none")]
    pub cached_at: Option<String>,
}

/// Whether a node accepts replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClusterNodeState {
    /// Accepts replicas.
    #[default]
    Active,
    /// Accepts no new replicas; existing ones move away.
    Draining,
    /// Permanently removed.
    Removed,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}

wire_names!(ClusterNodeState {
    Active: "active",
    Draining: "draining",
    Removed: "removed",
    Unknown: "unknown"
});

/// The nodes of the cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterNodeList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by ID. Empty for a single node that has never registered.
    pub nodes: Vec<ClusterNode>,
    /// Time of the cached catalog data, if the catalog is unavailable. Reachability is always current.
    #[serde(rename = "heard_at", skip_serializing_if = "Option::is_none")]
    pub cached_at: Option<String>,
}

/// The replica limit of a node.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct NodeCapacity {
    /// Maximum number of replicas, including the catalog's. Absent means unlimited.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(maximum = 4_294_967_295_u32)]
    #[arg(long, value_name = "COUNT", help = "Maximum number of replicas, including the catalog's")]
    pub replicas: Option<u32>,
    /// How many of those replicas new task hubs and load balancing leave free for failover. At most all of them.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    #[arg(long, value_name = "COUNT")]
    pub reserve: Option<u32>,
}

impl NodeCapacity {
    /// The reserve that takes effect: none without a limit.
    pub fn effective_reserve(self) -> u32 {
        self.reserve.unwrap_or(0).min(self.replicas.unwrap_or(0))
    }
}

/// Options for draining a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
pub struct DrainQuery {
    /// Skip the safety checks. Replicas and service instances with no destination stay on the node.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub force: bool,
    /// Check the request without changing anything.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub dry_run: bool,
}

/// Options for removing a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RemoveNodeQuery {
    /// Remove the node even if it does not respond, runs a needed service instance or has queued writes, which are
    /// lost.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub force: bool,
}

/// Query parameters of the cluster plan.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ClusterPlanQuery {
    /// Predict the loss of these nodes together: names or IDs, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "NODES")]
    pub lose: Option<String>,
}

/// The failures that the current placement tolerates, and the next replica moves.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterPlan {
    /// Version of the response format.
    pub schema: u32,
    /// Number of nodes.
    pub nodes: usize,
    /// One entry per fault domain level, from nodes outwards, followed by sites.
    pub levels: Vec<LevelTolerance>,
    /// The effect of the loss that `lose` names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub what_if: Option<DomainImpact>,
    /// Fault tolerance per task hub, weakest first.
    pub hubs: Vec<HubTolerance>,
    /// Unmet placement goals.
    pub warnings: Vec<String>,
    /// The next moves, at most 100.
    pub moves: Vec<PlannedMove>,
    /// Replicas that must move but have no destination, at most 100.
    pub blocked: Vec<StuckReplica>,
    /// Time of the cached catalog data, if the catalog is unavailable.
    #[serde(rename = "heard_at", skip_serializing_if = "Option::is_none")]
    pub cached_at: Option<String>,
}

/// The effect of losing fault domains of one level.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = LevelPlan)]
pub struct LevelTolerance {
    /// `node`, `rack`, `zone`, `region`, `domain of level 4` and so on, or `site`.
    pub level: String,
    /// Number of domains whose loss alone leaves every partition a quorum.
    pub survived: usize,
    /// Number of pairs of domains.
    pub pairs: usize,
    /// Number of pairs whose loss leaves every partition a quorum.
    pub pairs_survived: usize,
    /// Pairs whose loss stops a partition although neither loss does alone, at most 20.
    pub fatal_pairs: Vec<[String; 2]>,
    /// All domains of this level.
    pub domains: Vec<DomainLoss>,
}

/// The effect of losing one fault domain.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = DomainPlan)]
pub struct DomainLoss {
    /// Domain name. Empty for nodes without a configured domain.
    pub domain: String,
    /// Number of nodes lost.
    pub nodes: usize,
    /// Number of replicas lost.
    pub replicas: usize,
    /// Number of partitions that lose quorum. The catalog counts as one.
    pub stops: usize,
    /// Whether the remaining eligible nodes have capacity for all lost replicas.
    pub fits_elsewhere: bool,
    /// The affected nodes and task hubs. Older servers omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impact: Option<DomainImpact>,
}

/// What the loss of a fault domain affects, given the nodes that are already down.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct DomainImpact {
    /// IDs of the nodes in the domain.
    pub nodes: Vec<u64>,
    /// Whether the catalog loses its quorum, which stops every node.
    pub stops_cluster: bool,
    /// Task hubs with a partition that loses its quorum.
    pub stopped_hubs: Vec<String>,
    /// Task hubs with a partition that has data in the domain and on no reachable voter outside it.
    pub destroyed_hubs: Vec<String>,
    /// The task hubs that are not known to keep running.
    #[serde(default)]
    pub hubs: Vec<HubPrediction>,
}

impl DomainImpact {
    /// The task hubs that stop, or have stopped.
    pub fn stopping(&self) -> impl Iterator<Item = &HubPrediction> {
        self.hubs.iter().filter(|it| it.outcome >= HubOutcome::Stops)
    }
}

/// What a task hub does after a loss.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct HubPrediction {
    /// Task hub name.
    pub hub: String,
    /// Whether its work continues.
    pub outcome: HubOutcome,
    /// Why, or what ends a pause. May be empty if it keeps running.
    pub reason: String,
}

/// Whether a task hub's work continues, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HubOutcome {
    /// Work pauses for at most an election.
    KeepsRunning,
    /// The hub serves clients, but no worker is connected now.
    NoWorkers,
    /// Work resumes without an operator, after a failover or the restart of a hosted service.
    Pauses,
    /// An observation is missing.
    Unknown,
    /// Work waits until the nodes or workers return, or an operator acts.
    Stops,
    /// Work has stopped without this loss.
    AlreadyStopped,
}

keywords!(HubOutcome {
    KeepsRunning: "keeps_running",
    NoWorkers: "no_workers",
    Pauses: "pauses",
    Unknown: "unknown",
    Stops: "stops",
    AlreadyStopped: "already_stopped",
});

impl HubOutcome {
    /// Its name in prose.
    pub fn words(self) -> String {
        self.to_string().replace('_', " ")
    }
}

/// How many node failures it takes to stop a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = HubDistance)]
pub struct HubTolerance {
    /// Task hub name. Absent for the catalog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hub: Option<String>,
    /// The failure level the hub should survive. Absent for the catalog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub survive: Option<HubSurvive>,
    /// Lowest replica count of any of its partitions.
    pub replicas: usize,
    /// Fewest further node failures that stop a partition. Capped at 1 while the voters are changing or
    /// unknown.
    pub losses: usize,
    /// Whether the voters are changing or unknown, so that the hub may tolerate less than reported.
    #[serde(default)]
    pub uncertain: bool,
}

/// An upcoming placement change.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PlannedMove {
    /// Task hub name. Absent for the catalog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hub: Option<String>,
    /// Partition number.
    pub partition: u32,
    /// IDs of the nodes that host the partition after the move.
    pub nodes: Vec<u64>,
    /// Reason: `leaves`, `missing`, `too_many`, `spread` or `balance`.
    pub why: String,
}

/// A replica that must leave its node but has no destination.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct StuckReplica {
    /// Task hub name. Absent for the catalog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hub: Option<String>,
    /// Partition number.
    pub partition: u32,
    /// ID of the node it must leave.
    pub node: u64,
    /// Why it cannot move.
    pub why: String,
}
