//! Nodes and the fault tolerance of the cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::HubSurvive;
use crate::client::operations;
use crate::json::{whole_number, wire_names};

operations! {
    /// Lists the nodes of the cluster.
    fn list_nodes() -> ClusterNodeList = GET "/api/v1/nodes";
    /// Returns a node by ID or name.
    fn show_node(node: &str) -> ClusterNode = GET "/api/v1/nodes/{node}";
    /// Drains a node.
    fn drain_node(node: &str) -> ClusterNode = POST "/api/v1/nodes/{node}/drain", query: DrainQuery;
    /// Lets a drained node accept replicas again.
    fn resume_node(node: &str) -> ClusterNode = POST "/api/v1/nodes/{node}/resume";
    /// Permanently removes a node.
    fn remove_node(node: &str) -> ClusterNode = DELETE "/api/v1/nodes/{node}", query: RemoveNodeQuery;
    /// Sets a node's replica limit.
    fn limit_node(node: &str) -> ClusterNode = PUT "/api/v1/nodes/{node}/capacity", body: NodeCapacity;
    /// Returns the cluster's fault tolerance and next replica moves.
    fn show_cluster_plan() -> ClusterPlan = GET "/api/v1/cluster/plan";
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
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeCapacity {
    /// Maximum number of replicas, including the catalog's. Absent means unlimited.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub replicas: Option<u32>,
    /// How many of those replicas new task hubs and load balancing leave free for failover. Capped at `replicas`.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub reserve: Option<u32>,
}

impl NodeCapacity {
    /// The reserve that takes effect: none without a limit.
    pub fn effective_reserve(self) -> u32 {
        self.reserve.unwrap_or(0).min(self.replicas.unwrap_or(0))
    }
}

/// Options for draining a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
pub struct DrainQuery {
    /// Skip the safety checks. Replicas with no destination stay on the node.
    #[serde(default)]
    #[param(required = false)]
    pub force: bool,
    /// Check the request without changing anything.
    #[serde(default)]
    #[param(required = false)]
    pub dry_run: bool,
}

/// Options for removing a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RemoveNodeQuery {
    /// Remove the node even if it has queued writes or does not respond. Its queued writes are lost.
    #[serde(default)]
    #[param(required = false)]
    pub force: bool,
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
