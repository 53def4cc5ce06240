//! Diagnosis of quorum loss, and troubleshooting of replicas. None of these operations needs a quorum.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::json::wire_names;
use crate::operation::operations;

operations! {
    tag = "cluster";

    /// Lists the partitions without a quorum, running recoveries and pending data-loss decisions.
    ///
    /// Any node responds within two seconds, even without quorum.
    ShowRecovery = GET "/api/v1/recovery" {
        fn show_recovery() -> RecoveryStatus;
        need: Need::Node(Action::Read),
        id: Some("showRecoveryStatus"),
    }

    /// Returns the Raft state of every replica of a partition.
    DumpPartition = GET "/api/v1/hubs/{hub}/partitions/{partition}/dump" {
        fn dump_partition(hub: String, partition: u32) -> PartitionDiagnosis;
        need: Need::Hub(Action::Read),
    }

    /// Closes a replica and opens it again from its disk.
    ///
    /// No acknowledged write is lost. If it leads, an election follows and work in flight is redelivered.
    RestartReplica = POST "/api/v1/hubs/{hub}/partitions/{partition}/restart" {
        fn restart_replica(hub: String, partition: u32) -> PartitionDiagnosis,
            query: RestartReplicaQuery, dry_run: |it| it.query.dry_run;
        need: Need::Hub(Action::Repair),
        policy: Policy::Always(AdminOp::RestartReplica),
    }
}

/// Quorum loss and recovery, as the responding node sees them.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RecoveryStatus {
    /// Version of the response format.
    pub schema: u32,
    /// Name of the responding node.
    pub node: String,
    /// Time of this status.
    pub as_of: String,
    /// The most urgent condition.
    pub state: RecoveryState,
    /// Names of the nodes that are unreachable or whose WAL has failed.
    pub nodes_down: Vec<String>,
    /// The partitions without a leader. The catalog comes first.
    pub partitions: Vec<PartitionDiagnosis>,
    /// Recoveries that are running or await a decision. Absent if the catalog is unavailable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recoveries: Option<Vec<OpenRecovery>>,
    /// What to do, safest first.
    pub next: Vec<NextStep>,
}

/// The most urgent condition of a cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryState {
    /// Every partition has a leader, and no task hub is frozen.
    Ok,
    /// A partition has no leader, but quorum loss is not declared. This is normal during elections and startup.
    NoLeader,
    /// A partition or the catalog has lost its quorum.
    QuorumLost,
    /// A recovery is running.
    Recovering,
    /// A recovered partition is frozen until an operator or a handler decides about possible data loss.
    DecisionPending,
    /// Every partition has a leader, but a task hub is frozen.
    Frozen,
    /// The node does not run, and has its data. Only the CLI reports this.
    NodeStopped,
    /// The node does not run, and has no data. Only the CLI reports this.
    DataLost,
    /// The node has never read the catalog, or the state is newer than this client.
    #[default]
    #[serde(other)]
    Unknown,
}

wire_names!(RecoveryState {
    Ok: "ok",
    NoLeader: "no_leader",
    QuorumLost: "quorum_lost",
    Recovering: "recovering",
    DecisionPending: "decision_pending",
    Frozen: "frozen",
    NodeStopped: "node_stopped",
    DataLost: "data_lost",
    Unknown: "unknown"
});

/// The Raft state of a partition or the catalog.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PartitionDiagnosis {
    /// Task hub name. Absent for the catalog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hub: Option<String>,
    /// Partition number.
    pub partition: u32,
    /// Name of the leader's node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// When the responding node first found the quorum missing; not before its own start. Absent unless quorum loss
    /// is declared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quorum_lost_since: Option<String>,
    /// Whether a recovery from the reachable replicas would lose acknowledged writes. Absent while a quorum is
    /// reachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_loss: Option<DataLossRisk>,
    /// The reason for `data_loss`, or for the missing leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub explanation: Option<String>,
    /// The placed replicas, and any others that nodes still hold.
    pub replicas: Vec<ReplicaDiagnosis>,
}

/// Whether a recovery would lose acknowledged writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DataLossRisk {
    /// The survivors hold every committed entry.
    Impossible,
    /// The lost replicas may have committed entries that no survivor has.
    Possible,
    /// Committed entries are missing from the survivors.
    Certain,
    /// The evidence is incomplete or contradictory.
    #[serde(other)]
    Unknown,
}

wire_names!(DataLossRisk {
    Impossible: "impossible",
    Possible: "possible",
    Certain: "certain",
    Unknown: "unknown"
});

/// One replica, as its node reports it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ReplicaDiagnosis {
    /// Replica ID.
    pub replica: u64,
    /// Name of its node.
    pub node: String,
    /// Whether it stores only the log.
    pub witness: bool,
    /// `leader`, `follower`, `candidate`, `learner`, `sealed`, `halted`, `corrupt`, `closed`, `missing` (its
    /// node does not have it), `unreported` (its node is up but did not answer) or `unreachable`.
    pub state: String,
    /// Absent if its log could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<ReplicaLog>,
    /// Why it is halted or closed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The last panic while its node ran this partition. It survives restarts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_panic: Option<ReplicaPanic>,
}

/// What a replica holds.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ReplicaLog {
    /// Rises with each recovery or restore.
    pub lineage: u64,
    /// Current Raft term.
    pub term: u64,
    /// First index that is not compacted.
    pub first_index: u64,
    /// Index of the last entry.
    pub last_index: u64,
    /// Term of the last entry.
    pub last_term: u64,
    /// Highest index known to be committed.
    pub commit_index: u64,
    /// Highest index applied to its rows.
    pub applied_index: u64,
    /// Highest index in its table file. For a closed replica, this and `applied_index` are lower bounds.
    pub checkpoint_index: u64,
    /// Replica IDs of the voters, including outgoing ones during a membership change.
    pub voters: Vec<u64>,
    /// Whether it may have lost acknowledged entries from the end of its log.
    pub tail_unverified: bool,
}

/// A panic in the server.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ReplicaPanic {
    /// When it happened.
    pub at: String,
    /// The message and the source location.
    pub message: String,
}

/// A recovery that has not ended.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct OpenRecovery {
    /// Recovery ID.
    pub id: u64,
    /// Task hub name.
    pub hub: String,
    /// Partition numbers.
    pub partitions: Vec<u32>,
    /// Its current stage.
    pub stage: String,
    /// Why the stage does not advance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
    /// Whether it waits for `recovery decide`.
    pub decision_pending: bool,
}

/// A recommended action.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NextStep {
    /// What to do, and when.
    pub advice: String,
    /// The command that does it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// Selects the replica to restart.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RestartReplicaQuery {
    /// ID or name of the replica's node. By default, the responding node.
    #[arg(long = "node", value_name = "NODE")]
    pub on: Option<String>,
    /// Check the request without changing anything.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub dry_run: bool,
}
