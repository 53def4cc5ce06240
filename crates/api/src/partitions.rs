//! Partitions, their replicas and their leaders.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::operation::operations;

operations! {
    tag = "cluster";

    /// Lists a task hub's partitions and their replicas.
    ListPartitions = GET "/api/v1/hubs/{hub}/partitions" {
        fn list_partitions(hub: String) -> PartitionList;
        need: Need::Hub(Action::Read),
    }

    /// Lists the partitions of all task hubs and their replicas.
    ListAllPartitions = GET "/api/v1/partitions" {
        fn list_all_partitions() -> ClusterPartitions;
        need: Need::Node(Action::Read),
    }

    /// Returns a partition and its replicas.
    ShowPartition = GET "/api/v1/hubs/{hub}/partitions/{partition}" {
        fn show_partition(hub: String, partition: u32) -> Partition;
        need: Need::Hub(Action::Read),
    }

    /// Locates the replicas and leader of a partition or name.
    ResolvePartitions = GET "/api/v1/hubs/{hub}/resolve" {
        fn resolve(hub: String) -> ResolvedPartitions, query: ResolveQuery;
        need: Need::Hub(Action::Read),
        id: Some("resolve"),
    }

    /// Transfers leadership of a partition.
    ///
    /// Leader balancing resumes after ten minutes.
    MoveLeader = POST "/api/v1/hubs/{hub}/partitions/{partition}/move-leader" {
        fn move_leader(hub: String, partition: u32) -> Partition, query: MoveLeaderQuery;
        need: Need::Hub(Action::Repair),
        policy: Policy::Always(AdminOp::MoveLeader),
    }

    /// Adds a replica to a partition.
    ///
    /// At the target count, it must replace another.
    AddReplica = POST "/api/v1/hubs/{hub}/partitions/{partition}/add-replica" {
        fn add_replica(hub: String, partition: u32) -> Partition,
            query: AddReplicaQuery, dry_run: |it| it.query.dry_run;
        need: Need::Hub(Action::Repair),
        policy: Policy::Always(AdminOp::AddReplica),
    }

    /// Rebuilds a replica from the others.
    ///
    /// The new replica may be placed on a different node.
    RebuildReplica = POST "/api/v1/hubs/{hub}/partitions/{partition}/rebuild" {
        fn rebuild_replica(hub: String, partition: u32) -> Partition,
            query: RebuildReplicaQuery, dry_run: |it| it.query.dry_run;
        need: Need::Hub(Action::Repair),
        policy: Policy::Always(AdminOp::PlaceReplicas),
    }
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

/// The partitions of all task hubs.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterPartitions {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by name, without deleted task hubs.
    pub hubs: Vec<PartitionList>,
}

/// Selects the partitions to locate. By default, all partitions of the task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ResolveQuery {
    /// An instance ID, entity ID, schedule name or singleton name. It need not exist.
    #[arg(value_name = "ID")]
    pub name: Option<String>,
    /// Locate this partition instead.
    #[param(maximum = 1023)]
    #[arg(long, value_name = "NUMBER", conflicts_with = "name")]
    pub partition: Option<u32>,
    /// ID or name of a node wrongly reported as the leader. The request waits up to 3 seconds for another
    /// leader and rereads the catalog.
    #[arg(long = "stale-leader", value_name = "NODE")]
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
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct MoveLeaderQuery {
    /// ID or name of a node that hosts a replica.
    #[arg(long, value_name = "NODE")]
    pub to: String,
}

/// Where to add a replica.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AddReplicaQuery {
    /// ID or name of a node without a replica of the partition.
    #[arg(long = "node", value_name = "NODE")]
    pub on: String,
    /// ID or name of the node whose replica is removed once the new one is a voter.
    #[arg(long, value_name = "NODE")]
    pub instead_of: Option<String>,
    /// Check the request without changing anything.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub dry_run: bool,
}

/// Selects the replica to rebuild.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RebuildReplicaQuery {
    /// ID or name of the replica's node.
    #[arg(long = "node", value_name = "NODE")]
    pub on: String,
    /// Check the request without changing anything.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub dry_run: bool,
}
