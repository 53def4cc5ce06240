//! Catalog commands.
//!
//! These types are also the log format (version 1): field numbers are never reused.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::approvals::{Approve, Reject};
use super::audit::{Audited, RecordAuditEvent};
use super::backup::{RestoreJob, SetBackup, UpdateRestore};
use super::constraints::{PlacementPolicy, SetNodeCapacity, SetPlacementPolicy, SetReplication};
use super::credentials::{CreateCredential, RemoveCredential};
use super::health::{Report, ReportKey};
use super::hub_limits::{HubLimits, SetLimits};
use super::plan::ApplyPlan;
use super::recovery::{RecoveryJob, UpdateRecovery};
use super::settings::{BreakLock, RaiseClusterVersion, SetClusterSettings};
use crate::catalog::{
    GrantLease, LeasePolicy, MoveLease, NoteOwner, NoteReturn, RecordUnknownWrites, SetLeasePolicy,
};
use crate::time::StoredTimestamp;

/// One entry of the catalog's log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    /// When the leader proposed it.
    #[prost(message, required, tag = "1")]
    pub at: StoredTimestamp,
    /// The command to apply.
    #[prost(
        oneof = "Command",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 30, 31, 32, 33, 34, 35, 40, 41, 42, 43, 44, 50, 51, 52, 53, 54, 60, 61, 62, 63, 64, 65, 66, 67, 69, 70, 71, 100, 101, 115, 116, 120, 125, 130, 140, 141, 175, 150, 151, 152, 190"
    )]
    pub command: Option<Command>,
}

/// Everything that changes the catalog.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
#[expect(clippy::large_enum_variant, reason = "catalog commands are rare")]
pub enum Command {
    /// Creates a hub.
    #[prost(message, tag = "10")]
    CreateHub(CreateHub),
    /// Soft-deletes a hub, making it unusable until it is undeleted.
    #[prost(message, tag = "11")]
    DeleteHub(DeleteHub),
    /// Undeletes a hub.
    #[prost(message, tag = "12")]
    UndeleteHub(UndeleteHub),
    /// Removes a deleted hub permanently.
    #[prost(message, tag = "13")]
    RemoveHub(RemoveHub),
    /// Registers or re-registers a node.
    #[prost(message, tag = "14")]
    RegisterNode(RegisterNode),
    /// Drains or reactivates a node.
    #[prost(message, tag = "15")]
    SetNodeState(SetNodeState),
    /// Permanently removes a node that holds no replicas.
    #[prost(message, tag = "16")]
    RemoveNode(RemoveNode),
    /// Sets the nodes that hold a partition's replicas.
    #[prost(message, tag = "17")]
    PlaceReplicas(PlaceReplicas),
    /// Starts moving a hub's lease to a site.
    #[prost(message, tag = "18")]
    MoveLease(MoveLease),
    /// Completes a lease move once every partition has its epoch.
    #[prost(message, tag = "19")]
    GrantLease(GrantLease),
    /// Sets a hub's lease policy.
    #[prost(message, tag = "20")]
    SetLeasePolicy(SetLeasePolicy),
    /// Records that the owner site is down and keeps the lease, or has recovered.
    #[prost(message, tag = "21")]
    NoteOwner(NoteOwner),
    /// Proposes or approves a failback.
    #[prost(message, tag = "22")]
    NoteReturn(NoteReturn),
    /// Adds writes with an unknown outcome to a receipt.
    #[prost(message, tag = "23")]
    RecordUnknownWrites(RecordUnknownWrites),
    /// Records a worker at a hub's owner site.
    #[prost(message, tag = "125")]
    NoteWorker(super::NoteWorker),
    /// Creates a credential.
    #[prost(message, tag = "30")]
    CreateCredential(CreateCredential),
    /// Revokes a credential.
    #[prost(message, tag = "31")]
    RemoveCredential(RemoveCredential),
    /// Audits an operation executed outside the catalog. Requires `Audited`.
    #[prost(message, tag = "32")]
    RecordAuditEvent(RecordAuditEvent),
    /// Wraps another command with its actor's name.
    #[prost(message, tag = "33")]
    Audited(Box<Audited>),
    /// Raises the cluster version once all nodes support it.
    #[prost(message, tag = "40")]
    RaiseClusterVersion(RaiseClusterVersion),
    /// Records a rolling upgrade.
    #[prost(message, tag = "150")]
    BeginUpgrade(Box<super::upgrade::BeginUpgrade>),
    /// Advances a rolling upgrade.
    #[prost(message, tag = "151")]
    UpdateUpgrade(Box<super::upgrade::UpdateUpgrade>),
    /// Raises the cluster version unless it is held.
    #[prost(message, tag = "152")]
    RaiseUnlessHeld(super::upgrade::RaiseUnlessHeld),
    /// Applies several changes atomically.
    #[prost(message, tag = "41")]
    ApplyPlan(ApplyPlan),
    /// Changes the cluster settings. Valid only within a plan.
    #[prost(message, tag = "42")]
    SetClusterSettings(SetClusterSettings),
    /// Overrides the change lock on hubs and nodes in an emergency.
    #[prost(message, tag = "43")]
    BreakLock(BreakLock),
    /// Approves another caller's request. Requires `Audited`.
    #[prost(message, tag = "44")]
    Approve(Approve),
    /// Rejects or withdraws an approval request.
    #[prost(message, tag = "71")]
    Reject(Reject),
    /// Sets a hub's placement policy.
    #[prost(message, tag = "50")]
    SetPlacementPolicy(SetPlacementPolicy),
    /// Sets a node's replica capacity.
    #[prost(message, tag = "51")]
    SetNodeCapacity(SetNodeCapacity),
    /// Stores a health report.
    #[prost(message, tag = "52")]
    ReportHealth(Report),
    /// Withdraws a health report.
    #[prost(message, tag = "53")]
    WithdrawReport(ReportKey),
    /// Sets a hub's replica counts and fault tolerance.
    #[prost(message, tag = "54")]
    SetReplication(SetReplication),
    /// Changes the limits on a hub's work.
    #[prost(message, tag = "130")]
    SetLimits(SetLimits),
    /// Sets or removes a hub's retention.
    #[prost(message, tag = "34")]
    SetRetention(super::SetRetention),
    /// Adds, replaces or removes a hub's webhook subscription.
    #[prost(message, tag = "35")]
    SetSubscription(super::SetSubscription),
    /// Creates, changes or deletes a hosted service.
    #[prost(message, tag = "140")]
    ChangeService(super::services::ChangeService),
    /// Sets the nodes that run a hosted service.
    #[prost(message, tag = "141")]
    AssignService(super::services::AssignService),
    /// Replaces a hub's recovery policy.
    #[prost(message, tag = "120")]
    SetRecoveryPolicy(super::recovery::SetRecoveryPolicy),
    /// Records a fault or a drill.
    #[prost(message, tag = "190")]
    ChangeDrills(Box<super::drills::ChangeDrills>),
    /// Ends lineages.
    #[prost(message, tag = "115")]
    RaiseFences(super::RaiseFences),
    /// Records the seed set that a node has stored.
    #[prost(message, tag = "116")]
    NoteSeedSet(super::NoteSeedSet),
    /// Enables, changes or disables backup.
    #[prost(message, tag = "60")]
    SetBackup(SetBackup),
    /// Records a restore and reserves its hub id.
    #[prost(message, tag = "61")]
    BeginRestore(Box<RestoreJob>),
    /// Advances a restore.
    #[prost(message, tag = "62")]
    UpdateRestore(UpdateRestore),
    /// Leaves an archive that a copy of this cluster writes too.
    #[prost(message, tag = "63")]
    BranchArchive(super::backup::BranchArchive),
    /// Remembers or forgets that another cluster has taken over a hub.
    #[prost(message, tag = "64")]
    SetSuperseded(super::backup::SupersededName),
    /// Sets [`super::ClusterSettings::encrypts_backups`].
    #[prost(bool, tag = "65")]
    EncryptBackups(bool),
    /// Appends the audit log of a restored cluster.
    #[prost(message, tag = "69")]
    ImportAuditEvents(super::ImportAuditEvents),
    /// Makes a frozen hub the successor of its register's owner.
    #[prost(message, tag = "66")]
    TakeOver(super::backup::TakeOver),
    /// Starts or advances an import or a resize.
    #[prost(message, tag = "67")]
    ChangeTransfer(Box<super::backup::ChangeTransfer>),
    /// Starts or advances an erasure.
    #[prost(message, tag = "70")]
    ChangeErasure(super::backup::ChangeErasure),
    /// Creates, advances or removes a link to another cluster.
    #[prost(message, tag = "175")]
    ChangeLink(super::backup::ChangeLink),
    /// Records an approved recovery from quorum loss.
    #[prost(message, tag = "100")]
    BeginRecovery(Box<RecoveryJob>),
    /// Advances a recovery.
    #[prost(message, tag = "101")]
    UpdateRecovery(UpdateRecovery),
}

/// Creates a hub.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreateHub {
    /// Its name, see [`super::is_hub_name`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// The partition count. Immutable.
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
    /// Random, [`super::HUB_KEY_BYTES`]: signs completion tokens.
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    /// When activities may be dispatched. Immutable.
    #[prost(enumeration = "Mode", tag = "4")]
    pub mode: i32,
    /// The failure level to tolerate.
    #[prost(enumeration = "Survive", tag = "5")]
    pub survive: i32,
    /// How many replicas each partition should have; 0: [`super::REPLICAS_TARGET`].
    #[prost(uint32, tag = "6")]
    pub replicas_target: u32,
    /// Creation fails below this replica count; 0: [`super::REPLICAS_MIN`].
    #[prost(uint32, tag = "7")]
    pub replicas_min: u32,
    /// The placement of each partition, in order. If empty, each has one replica on node 1.
    #[prost(message, repeated, tag = "8")]
    pub placements: Vec<Placed>,
    /// The initial owner site; node 1's if absent.
    #[prost(string, optional, tag = "9")]
    pub owner: Option<String>,
    /// The lease policy. Needs an owner. From cluster version 2 on.
    #[prost(message, optional, tag = "10")]
    pub policy: Option<LeasePolicy>,
    /// The placement policy. From cluster version 3 on.
    #[prost(message, optional, tag = "11")]
    pub placement: Option<PlacementPolicy>,
    /// The limits of a restored hub. From cluster version 5 on.
    #[prost(message, optional, tag = "130")]
    pub limits: Option<HubLimits>,
    /// The recovery policy of a restored hub. From cluster version 5 on.
    #[prost(message, optional, boxed, tag = "120")]
    pub recovery: Option<Box<super::recovery::RecoveryPolicy>>,
    /// Whether its replicas are kept only in memory. From cluster version 5 on.
    #[prost(bool, tag = "160")]
    pub volatile: bool,
    /// The only app whose workers receive work, or empty for any. Needs an owner. From cluster version 5 on.
    #[prost(string, tag = "125")]
    pub app: String,
    /// The partitions to which the partition keys of its collections are hashed; 0: all. A resize keeps them, because
    /// the keys are not stored. From cluster version 7 on.
    #[prost(uint32, tag = "12")]
    pub key_partitions: u32,
}

/// The nodes that hold a partition's replicas from the start.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Placed {
    /// One replica on each.
    #[prost(uint64, repeated, tag = "1")]
    pub nodes: Vec<u64>,
}

/// The largest failure that a hub's partitions must tolerate, if the cluster has enough fault domains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Survive {
    /// Any one node.
    Host = 0,
    /// All nodes of any one zone: the second level of the fault domains.
    Zone = 1,
    /// All nodes of any one region: the first level of the fault domains.
    Region = 2,
}

/// When a hub's activities may be dispatched. Replies, messages and reads always wait for their dependencies to commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Mode {
    /// After the scheduling turn commits, so the history records every activity that runs.
    Conservative = 0,
    /// As soon as that turn is proposed: steps do not wait for the log. After a failure an activity may
    /// have run, with an input, that history never recorded.
    Speculative = 1,
}

/// Deletes a hub.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteHub {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Undeletes a hub.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UndeleteHub {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Sites drained for all other hubs, since a deleted hub misses drains. Needs cluster version 4.
    #[prost(string, repeated, tag = "2")]
    pub drained: Vec<String>,
}

/// Removes a deleted hub permanently.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RemoveHub {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Registers or re-registers a node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RegisterNode {
    /// Unique among the nodes of the cluster, see [`super::is_node_name`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// Where other nodes reach it: host and port.
    #[prost(string, tag = "2")]
    pub address: String,
    /// The fault domain path, outermost first: `/region/zone/rack`, of any depth, or empty.
    #[prost(string, tag = "3")]
    pub fault_domain: String,
    /// Shared by nodes that are upgraded together. May be empty.
    #[prost(string, tag = "4")]
    pub upgrade_domain: String,
    /// The node's site, or empty. No site holds a quorum if the topology allows.
    #[prost(string, tag = "5")]
    pub site: String,
    /// Operator-defined labels.
    #[prost(btree_map = "string, string", tag = "6")]
    pub labels: BTreeMap<String, String>,
    /// Random id of this attempt. A retry gets the same reply.
    #[prost(bytes = "bytes", tag = "7")]
    pub join: Bytes,
    /// The id of a restarted or moved node; 0 for a new one.
    #[prost(uint64, tag = "8")]
    pub id: u64,
    /// The node hosts only witness replicas of hub partitions. Cannot be changed.
    #[prost(bool, tag = "9")]
    pub witness: bool,
    /// A joining node takes its name from the node with this id, which has lost its data; 0 for none. From cluster version 5 on.
    #[prost(uint64, tag = "125")]
    pub replaces: u64,
}

/// Whether a node accepts replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum NodeState {
    /// The node accepts replicas.
    Active = 0,
    /// The node accepts no new replicas, and its replicas move elsewhere.
    Draining = 1,
    /// The node has permanently left the cluster.
    Removed = 2,
}

/// Drains or reactivates a node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetNodeState {
    /// The node's id.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Not [`NodeState::Removed`]: that is [`RemoveNode`].
    #[prost(enumeration = "NodeState", tag = "2")]
    pub state: i32,
    /// The cluster settings version at which the safety check passed. The command is refused at any other.
    #[prost(uint64, optional, tag = "3")]
    pub version: Option<u64>,
}

/// Takes a node out of the cluster permanently.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RemoveNode {
    /// The node's id.
    #[prost(uint64, tag = "1")]
    pub node: u64,
}

/// Sets the nodes that hold a partition's replicas.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlaceReplicas {
    /// The partition's hub; 0 for the catalog.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The partition's number within its hub.
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The placement version that the decision was based on.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// One replica per node. Existing replicas on these nodes are kept.
    #[prost(uint64, repeated, tag = "4")]
    pub nodes: Vec<u64>,
}
