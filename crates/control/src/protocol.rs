//! The interface between the controllers and their drivers.
//!
//! A driver must follow these rules:
//!
//! 1. Execute actions depth first: the actions of a step come before those left over from earlier steps. A decision
//!    that depends on [`LocalState`] is thereby executed before that state can change.
//! 2. Either wait for the response to a request, as the server does, or go on and deliver it later, as the simulator
//!    does. A response may be lost: the next round repeats the request.
//! 3. After [`Event::Start`], drop the responses to queries of earlier rounds.
//!
//! A driver may abandon a round after any action.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use engine::catalog::placement::Move;
use engine::catalog::{
    AuditPage, HubView, PlaceReplicas, PlacementView, RaiseClusterVersion, Refusal, RegisterNode,
};
use engine::id::{HubId, NodeId};
use engine::serving::Group;
use replication::Membership;
use storage::{Applied, GroupKey};

use crate::Layout;
use crate::placer::{PlacerEvent, PlanRequest};
use crate::repair::{RepairEvent, ReplicaFault};
use crate::replicas::{ReplicaSpec, ReplicationProgress, place_of};

/// A read-only view of the node, as of the current step.
pub trait LocalState {
    /// This node.
    fn node_id(&self) -> NodeId;
    /// Every task hub that has data on this node, open or not. Excludes the catalog.
    fn stored_hubs(&self) -> BTreeSet<HubId>;
    /// Whether the hub was closed by [`Action::CloseContestedHub`].
    fn is_contested(&self, hub: HubId) -> bool;
    /// The replicas of a group that were recovered from the WAL and have not been opened yet.
    fn stored_replicas(&self, group: Group) -> Vec<u64>;
    /// False if a replica of the group is open here, or must stay closed.
    fn may_open(&self, group: Group) -> bool;
    /// Includes halted replicas.
    fn hosted_replicas(&self) -> Vec<GroupKey>;
    /// Replicas that are corrupt or failed to open.
    fn faulty_replicas(&self) -> Vec<(GroupKey, ReplicaFault)>;
    /// Replicas whose snapshot does not fit on this node's disk.
    fn oversized_replicas(&self) -> Vec<GroupKey>;
    /// The node that leads a group, as far as this node knows.
    fn known_leader(&self, group: Group) -> Option<NodeId>;
    /// Whether this node is the catalog leader.
    fn leads_catalog(&self) -> bool;
    /// The nodes that this node has a session with.
    fn connected_nodes(&self) -> BTreeSet<NodeId>;
    /// The highest cluster version that each connected node supports.
    fn peer_cluster_versions(&self) -> BTreeMap<NodeId, u32>;
    /// The cluster version in effect.
    fn known_cluster_version(&self) -> u32;
}

/// An input of [`Reconciler::step`](crate::Reconciler::step).
#[derive(Debug)]
pub enum Event {
    /// Starts a round. Carries the last layout that the node accepted, in this process or an earlier one.
    Start(Arc<Layout>),
    /// The catalog has been unreachable since the node started. Carries the layout cached on disk.
    CatalogUnreachable(Arc<Layout>),
    /// The response to [`Action::ReadCatalog`].
    CatalogRead(Arc<Layout>),
    /// The response to [`Action::ReadAuditEvent`].
    AuditRead(AuditPage),
    /// The catalog refused an [`Action::Register`] with this node id.
    RegistrationRefused(u64, Refusal),
    /// Opens a hub of the cached layout, unless a concurrent round has closed it as contested.
    CheckCachedHub(HubView),
    /// Opens the local replica of a group, if there should be one.
    CheckReplica(Group),
    /// Updates the desired members of the open replicas, and looks for replicas to remove.
    CheckMembers,
    /// The response to [`MembersQuery::Removal`].
    RemovalMembers(GroupKey, MembersReport),
    /// The response to [`Action::CompareWithLeader`] if the replica can be deleted.
    Redundant(GroupKey),
    /// Raises the cluster version, if possible.
    CheckClusterVersion,
    /// An input of the repair machine.
    Repair(RepairEvent),
    /// An input of the placement machine.
    Placer(PlacerEvent),
}

/// An output of [`Reconciler::step`](crate::Reconciler::step).
#[derive(Debug)]
pub enum Action {
    /// Pass this event to `step`. It defers a decision until the preceding actions have been executed.
    Step(Event),
    /// Read the whole layout. A failure ends the round.
    ReadCatalog,
    /// Read the catalog's audit event with this number, which is at least 1. A failure ends the round.
    ReadAuditEvent(u64),
    /// Alert the operator that the catalog, led by this node, has been rolled back.
    ReportRollback(Option<NodeId>),
    /// Close a hub whose id the catalog has given to another hub. Its data stays on disk.
    CloseContestedHub(HubView),
    /// Clear the rollback alert and write the layout to the on-disk cache.
    Accept(Arc<Layout>),
    /// Take the seed nodes and the cluster version from the layout.
    Configure(Arc<Layout>),
    /// Propose this node's address and labels to the catalog. The round ends if the catalog is unavailable.
    Register(RegisterNode),
    /// Alert the operator that the catalog refuses this node's registration.
    ReportRefusal(Refusal),
    /// Tell all nodes, this one included, to read the catalog again.
    AnnounceChange,
    /// Delete all local data of a hub that has been removed from the catalog.
    DropHub(HubId),
    /// Open a hub, or close it to clients if it is marked as deleted.
    SyncHub {
        /// The hub as the catalog describes it.
        hub: HubView,
        /// Whether a failure ends the round.
        is_required: bool,
    },
    /// Open a replica, creating it if necessary. The hub is `None` for the catalog.
    OpenReplica(Group, ReplicaSpec, Option<HubView>),
    /// This round opens and closes no more hubs.
    HubsSynced,
    /// Give an open replica its group's placement, and the nodes that count as reachable.
    SetMembers(PlacementView, Arc<BTreeSet<NodeId>>),
    /// Query the leaders concurrently. [`MembersQuery::response`] turns each result into an event.
    QueryMembers(Vec<MembersQuery>),
    /// Check that the replica has no committed entry that its leader, at this position, has lost.
    CompareWithLeader(GroupKey, Applied),
    /// Close an open replica and delete it. The tables of a corrupt replica are kept as `*.damaged`.
    RemoveReplica(GroupKey),
    /// Propose a placement without this faulty replica. Respond with [`RepairEvent::Evicted`] on success.
    Evict(GroupKey, PlaceReplicas),
    /// Mark an evicted replica as corrupt, so that it declines leadership.
    MarkEvicted(GroupKey),
    /// Move the tables of an unopened replica to `*.damaged`, and delete its log.
    Quarantine(GroupKey),
    /// Send this node's health report. Respond with [`RepairEvent::ShortageReported`] on success.
    ReportShortage(Move),
    /// Make the layout visible to the rest of the node, and mark the node ready.
    Publish(Arc<Layout>),
    /// Respond with the result of [`PlanRequest::run`], which can take long in a large cluster.
    PlanMoves(PlanRequest),
    /// Propose these moves to the catalog, in order.
    ProposeMoves(Vec<Move>),
    /// Propose a higher cluster version.
    RaiseClusterVersion(RaiseClusterVersion),
}

/// A group's membership and replication progress, as its leader reports them.
pub type MembersReport = (Membership, ReplicationProgress);

/// A request for a [`MembersReport`], named after the decision that depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembersQuery {
    /// Whether a replica that is no longer placed here has left its group.
    Removal(GroupKey),
    /// Whether a faulty replica can be evicted or quarantined.
    Repair(GroupKey, ReplicaFault),
    /// Whether a replica that does not fit on the disk is still a non-voter.
    Relocation(GroupKey),
    /// Whether a group has completed its last membership change.
    Placement(Group),
}

impl MembersQuery {
    /// The group whose leader is queried.
    pub fn group(self) -> Group {
        match self {
            Self::Removal(key) | Self::Repair(key, _) | Self::Relocation(key) => place_of(key),
            Self::Placement(group) => group,
        }
    }

    /// The event to deliver, if any. `report` is `None` if the query failed or timed out.
    pub fn response(self, report: Option<MembersReport>) -> Option<Event> {
        Some(match self {
            Self::Removal(key) => Event::RemovalMembers(key, report?),
            Self::Repair(key, fault) => Event::Repair(RepairEvent::FaultMembers(key, fault, report?)),
            Self::Relocation(key) => Event::Repair(RepairEvent::RelocationMembers(key, report?.0)),
            Self::Placement(group) => Event::Placer(PlacerEvent::Members(group, report)),
        })
    }
}
