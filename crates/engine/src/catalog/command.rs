//! Catalog commands.
//!
//! These types are also the log format (version 1): field numbers are never reused.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::approvals::Approve;
use super::audit::{Audited, RecordAuditEvent};
use super::backup::{RestoreJob, SetBackup, UpdateRestore};
use super::constraints::{PlacementPolicy, SetNodeCapacity, SetPlacementPolicy, SetReplication};
use super::credentials::{CreateCredential, RemoveCredential};
use super::health::{About, Report};
use super::hub_limits::{HubLimits, SetLimits};
use super::plan::ApplyPlan;
use super::recovery::{RecoveryJob, UpdateRecovery};
use super::settings::{BreakLock, RaiseEdition, SetClusterSettings};
use crate::catalog::{
    GrantLease, LeasePolicy, MoveLease, NoteOwner, NoteReturn, RecordUnknownWrites, SetLeasePolicy,
};
use crate::partition::command::Moment;

/// One entry of the catalog's log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    /// When the leader proposed it.
    #[prost(message, required, tag = "1")]
    pub at: Moment,
    /// The command to apply.
    #[prost(
        oneof = "Command",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 30, 31, 32, 33, 40, 41, 42, 43, 44, 50, 51, 52, 53, 54, 60, 61, 62, 100, 101, 115, 116, 120, 125, 130, 140, 141, 175, 150, 151, 152, 190"
    )]
    pub command: Option<Command>,
}

/// Everything that changes the catalog.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
#[expect(clippy::large_enum_variant, reason = "catalog commands are rare")]
pub enum Command {
    /// Create a hub.
    #[prost(message, tag = "10")]
    CreateHub(CreateHub),
    /// Delete a hub, making it unusable until it is undeleted.
    #[prost(message, tag = "11")]
    DeleteHub(DeleteHub),
    /// Bring a deleted hub back.
    #[prost(message, tag = "12")]
    UndeleteHub(UndeleteHub),
    /// Remove a deleted hub permanently.
    #[prost(message, tag = "13")]
    RemoveHub(RemoveHub),
    /// A node joins, or says again who it is.
    #[prost(message, tag = "14")]
    RegisterNode(RegisterNode),
    /// Give a node no more work, or take that back.
    #[prost(message, tag = "15")]
    SetNodeState(SetNodeState),
    /// Take a node that holds nothing out of the cluster permanently.
    #[prost(message, tag = "16")]
    RemoveNode(RemoveNode),
    /// Say on which nodes a partition's replicas are to be.
    #[prost(message, tag = "17")]
    PlaceReplicas(PlaceReplicas),
    /// Starts moving a hub's lease to a site.
    #[prost(message, tag = "18")]
    MoveLease(MoveLease),
    /// Every partition has the epoch of a move: the lease is where it went.
    #[prost(message, tag = "19")]
    GrantLease(GrantLease),
    /// Say what a hub's operators want of its lease.
    #[prost(message, tag = "20")]
    SetLeasePolicy(SetLeasePolicy),
    /// A lease stays at a site that is gone, or its site is back.
    #[prost(message, tag = "21")]
    NoteOwner(NoteOwner),
    /// Proposes or approves a failback.
    #[prost(message, tag = "22")]
    NoteReturn(NoteReturn),
    /// Add writes with an unknown outcome to a receipt.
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
    /// Write down what is done elsewhere; only with the name of who does it.
    #[prost(message, tag = "32")]
    RecordAuditEvent(RecordAuditEvent),
    /// One of the others, with the name of who asks for it.
    #[prost(message, tag = "33")]
    Audited(Box<Audited>),
    /// All nodes know a later edition.
    #[prost(message, tag = "40")]
    RaiseEdition(RaiseEdition),
    /// Records a rolling upgrade.
    #[prost(message, tag = "150")]
    BeginUpgrade(Box<super::upgrade::BeginUpgrade>),
    /// Advances a rolling upgrade.
    #[prost(message, tag = "151")]
    UpdateUpgrade(Box<super::upgrade::UpdateUpgrade>),
    /// Raises the cluster version unless it is held.
    #[prost(message, tag = "152")]
    RaiseUnlessHeld(super::upgrade::RaiseUnlessHeld),
    /// Several changes as one.
    #[prost(message, tag = "41")]
    ApplyPlan(ApplyPlan),
    /// Say what is to hold for the whole cluster; only within a plan.
    #[prost(message, tag = "42")]
    SetClusterSettings(SetClusterSettings),
    /// Let hubs and nodes be changed directly, in an emergency.
    #[prost(message, tag = "43")]
    BreakLock(BreakLock),
    /// Approve what another wants to do; only with a name.
    #[prost(message, tag = "44")]
    Approve(Approve),
    /// Say where a hub's replicas may be.
    #[prost(message, tag = "50")]
    SetPlacementPolicy(SetPlacementPolicy),
    /// Say how many replicas a node may hold.
    #[prost(message, tag = "51")]
    SetNodeCapacity(SetNodeCapacity),
    /// Say how something is.
    #[prost(message, tag = "52")]
    ReportHealth(Report),
    /// Take that back.
    #[prost(message, tag = "53")]
    WithdrawReport(About),
    /// Say how many replicas a hub is to have, and what it is to survive.
    #[prost(message, tag = "54")]
    SetReplication(SetReplication),
    /// Changes the limits on a hub's work.
    #[prost(message, tag = "130")]
    SetLimits(SetLimits),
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
    /// How many partitions it has, forever.
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
    /// Random, [`super::HUB_KEY_BYTES`]: signs completion tokens.
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    /// When its activities may run, forever.
    #[prost(enumeration = "Mode", tag = "4")]
    pub mode: i32,
    /// Which loss it is to survive.
    #[prost(enumeration = "Survive", tag = "5")]
    pub survive: i32,
    /// How many replicas each partition should have; 0: [`super::REPLICAS_TARGET`].
    #[prost(uint32, tag = "6")]
    pub replicas_target: u32,
    /// With fewer replicas than this it is not created; 0: [`super::REPLICAS_MIN`].
    #[prost(uint32, tag = "7")]
    pub replicas_min: u32,
    /// Where the replicas are, for each partition in order. None at all: one on node 1 for each.
    #[prost(message, repeated, tag = "8")]
    pub placements: Vec<Placed>,
    /// The initial owner site; node 1's if absent.
    #[prost(string, optional, tag = "9")]
    pub owner: Option<String>,
    /// What its operators want of its lease; with an owner. From edition 2 on.
    #[prost(message, optional, tag = "10")]
    pub policy: Option<LeasePolicy>,
    /// Where its replicas may be. From edition 3 on.
    #[prost(message, optional, tag = "11")]
    pub placement: Option<PlacementPolicy>,
    /// The limits of a restored hub. From edition 5 on.
    #[prost(message, optional, tag = "130")]
    pub limits: Option<HubLimits>,
    /// The recovery policy of a restored hub. From edition 5 on.
    #[prost(message, optional, boxed, tag = "120")]
    pub recovery: Option<Box<super::recovery::RecoveryPolicy>>,
    /// Whether its replicas are kept only in memory. From edition 5 on.
    #[prost(bool, tag = "160")]
    pub volatile: bool,
    /// The only app whose workers receive work, or empty for any. Needs an owner. From edition 5 on.
    #[prost(string, tag = "125")]
    pub app: String,
}

/// The nodes that hold a partition's replicas from the start.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Placed {
    /// One replica on each.
    #[prost(uint64, repeated, tag = "1")]
    pub nodes: Vec<u64>,
}

/// The greatest loss that a hub's partitions are to survive, where the cluster has enough of them.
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

/// When a hub's activities may be handed to workers. Answers, messages and reads always wait until what
/// they depend on is committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Mode {
    /// Once the turn that asked for them is committed: no activity runs that history does not know.
    Conservative = 0,
    /// As soon as that turn is proposed: steps do not wait for the log. After a failure an activity may
    /// have run, with an input, that history never recorded.
    Speculative = 1,
}

/// Deletes a hub.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteHub {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Brings a deleted hub back.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UndeleteHub {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Sites drained for all other hubs, since a deleted hub misses drains. Needs edition 4.
    #[prost(string, repeated, tag = "2")]
    pub drained: Vec<String>,
}

/// Removes a deleted hub permanently.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RemoveHub {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// A node joins, or says again who it is.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RegisterNode {
    /// Unique among the nodes of the cluster, see [`super::is_node_name`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// Where other nodes reach it: host and port.
    #[prost(string, tag = "2")]
    pub address: String,
    /// What fails together, from the outside in: `/region/zone/rack`, any depth, or empty.
    #[prost(string, tag = "3")]
    pub fault_domain: String,
    /// What is upgraded together, or empty.
    #[prost(string, tag = "4")]
    pub upgrade_domain: String,
    /// The place of which none may have a majority where the layout allows it, or empty.
    #[prost(string, tag = "5")]
    pub site: String,
    /// Whatever its operator wants to know of it.
    #[prost(btree_map = "string, string", tag = "6")]
    pub labels: BTreeMap<String, String>,
    /// Random, of this attempt: the same again has the same answer.
    #[prost(bytes = "bytes", tag = "7")]
    pub join: Bytes,
    /// 0: it has no number yet. Else the node of this number has started again, or moved.
    #[prost(uint64, tag = "8")]
    pub id: u64,
    /// The node hosts only witness replicas of hub partitions. Cannot be changed.
    #[prost(bool, tag = "9")]
    pub witness: bool,
    /// A joining node takes its name from the node with this id, which has lost its data; 0 for none. From edition 5 on.
    #[prost(uint64, tag = "125")]
    pub replaces: u64,
}

/// What may be put on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum NodeState {
    /// The node accepts replicas.
    Active = 0,
    /// Nothing more: what it holds is to go elsewhere.
    Draining = 1,
    /// Nothing ever again: it is no part of the cluster.
    Removed = 2,
}

/// Gives a node no more replicas, or takes that back.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetNodeState {
    /// The node's number.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Not [`NodeState::Removed`]: that is [`RemoveNode`].
    #[prost(enumeration = "NodeState", tag = "2")]
    pub state: i32,
    /// The version of the cluster settings at which it was found to be safe; at another it is
    /// refused.
    #[prost(uint64, optional, tag = "3")]
    pub version: Option<u64>,
}

/// Takes a node out of the cluster permanently.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RemoveNode {
    /// The node's number.
    #[prost(uint64, tag = "1")]
    pub node: u64,
}

/// Says on which nodes a partition's replicas are to be.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlaceReplicas {
    /// Whose partition; 0: the catalog's own.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The partition's number within its hub.
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The version of the placement that this was decided on.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// One replica on each. Where there is one already, it stays.
    #[prost(uint64, repeated, tag = "4")]
    pub nodes: Vec<u64>,
}
