//! Partitions, their replicas and their leaders.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::client::operations;

operations! {
    /// Lists a task hub's partitions and their replicas.
    fn list_partitions(hub: &str) -> PartitionList = GET "/api/v1/hubs/{hub}/partitions";
    /// Returns a partition and its replicas.
    fn show_partition(hub: &str, partition: u32) -> Partition =
        GET "/api/v1/hubs/{hub}/partitions/{partition}";
    /// Locates the replicas and leader of a partition or name.
    fn resolve(hub: &str) -> ResolvedPartitions = GET "/api/v1/hubs/{hub}/resolve", query: ResolveQuery;
    /// Transfers leadership of a partition.
    fn move_leader(hub: &str, partition: u32) -> Partition =
        POST "/api/v1/hubs/{hub}/partitions/{partition}/move-leader", query: MoveLeaderQuery;
    /// Adds a replica to a partition.
    fn add_replica(hub: &str, partition: u32) -> Partition =
        POST "/api/v1/hubs/{hub}/partitions/{partition}/add-replica", query: AddReplicaQuery;
    /// Rebuilds a replica from the others.
    fn rebuild_replica(hub: &str, partition: u32) -> Partition =
        POST "/api/v1/hubs/{hub}/partitions/{partition}/rebuild", query: RebuildReplicaQuery;
}

/// The desired placement and current Raft state of a partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Partition {
    /// Partition number.
    pub partition: u32,
    /// Incremented by each placement change.
    pub version: u64,
    /// IDs of the initial replicas.
    pub first: Vec<u64>,
    /// The desired replicas.
    pub replicas: Vec<Replica>,
    /// IDs of the current voters, which converge on `replicas`. Absent if the leader does not respond in
    /// time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub voters: Option<Vec<u64>>,
    /// ID of the leader's node, as known to the responding node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<u64>,
    /// Time of the cached catalog data, if the catalog is unavailable. In a list, see the list.
    #[serde(rename = "heard_at", skip_serializing_if = "Option::is_none")]
    pub cached_at: Option<String>,
}

/// One replica of a partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Replica {
    /// Replica ID. IDs are never reused.
    pub replica: u64,
    /// ID of its node.
    pub node: u64,
    /// Name of its node. Absent if the node has not registered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// Whether the replica is a witness, which votes and stores only the log.
    pub witness: bool,
    /// Log entries it is behind the leader. Absent if the leader does not respond in time or the replica is
    /// not yet a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
}

/// The partitions of a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PartitionList {
    /// Version of the response format.
    pub schema: u32,
    /// Task hub name.
    pub hub: String,
    /// Sorted by number.
    pub partitions: Vec<Partition>,
    /// Time of the cached catalog data, if the catalog is unavailable.
    #[serde(rename = "heard_at", skip_serializing_if = "Option::is_none")]
    pub cached_at: Option<String>,
}

/// Selects the partitions to locate. By default, all partitions of the task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ResolveQuery {
    /// An instance ID, entity ID, schedule name or singleton name. It need not exist.
    pub name: Option<String>,
    /// Partition number.
    #[param(maximum = 1023)]
    pub partition: Option<u32>,
    /// ID or name of a node wrongly reported as the leader. The request waits up to 3 seconds for another
    /// leader and rereads the catalog.
    pub not_at: Option<String>,
}

/// The location of partitions.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Resolved)]
pub struct ResolvedPartitions {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by number, with the leaders currently known to the responding node.
    pub partitions: Vec<Partition>,
    /// When the placement was read from the catalog: at most two seconds ago while the catalog is available.
    pub as_of: String,
}

/// The target of a leadership transfer.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct MoveLeaderQuery {
    /// ID or name of a node that hosts a replica.
    pub to: String,
}

/// Where to add a replica.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AddReplicaQuery {
    /// ID or name of a node without a replica of the partition.
    pub on: String,
    /// ID or name of the node whose replica is removed once the new one is a voter.
    pub instead_of: Option<String>,
    /// Check the request without changing anything.
    #[serde(default)]
    #[param(required = false)]
    pub dry_run: bool,
}

/// Selects the replica to rebuild.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RebuildReplicaQuery {
    /// ID or name of the replica's node.
    pub on: String,
    /// Check the request without changing anything.
    #[serde(default)]
    #[param(required = false)]
    pub dry_run: bool,
}
