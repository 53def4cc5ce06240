//! Effects and replies of catalog entries. The node executes them once the entry is committed.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use super::backup::Origin;
use super::recovery::LineageStart;
use crate::catalog::{Lease, Mode, NodeState, PlacementPolicy, Survive, TOMBSTONE_SECONDS};
use crate::id::{HubId, Lineage, NodeId, PartitionId, WITNESSES_FROM};
use crate::partition::maintenance::BackupConfig;
use crate::serving::fencing::Fencing;
use crate::time::Timestamp;

/// An external action to execute once its entry is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Start the hub's partitions.
    Open(HubView),
    /// Stop the hub's partitions and keep their data.
    Close(HubId),
    /// Delete the hub's data.
    Remove(HubId),
    /// The reply to the caller.
    Reply(Reply),
}

/// All effects of one entry, in order.
pub type Effects = Vec<Effect>;

/// The reply to an entry's proposer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// This entry made the change. Holds the resulting hub.
    Done(HubView),
    /// The requested state already held.
    Unchanged(HubView),
    /// The hub was permanently removed.
    Removed(HubId),
    /// The node's current state, or its last state if it was removed.
    Node(NodeView),
    /// The partition's resulting placement.
    Placement(PlacementView),
    /// The hub's current lease.
    Lease(Lease),
    /// The command succeeded and has no result.
    Noted,
    /// The command was refused, and nothing changed.
    Refused(Refusal),
}

/// Why a command was refused. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Refusal {
    /// No such hub, or the hub has no such partition.
    NotFound = 1,
    /// A hub of this name exists.
    Exists = 2,
    /// A deleted hub has this name. Undelete it or remove it permanently.
    Deleted = 3,
    /// Only a deleted hub can be removed.
    NotDeleted = 4,
    /// The name, the number of partitions or replicas, or the key is not allowed.
    Invalid = 5,
    /// No node has this id.
    NodeNotFound = 6,
    /// The node with this id was permanently removed.
    NodeRemoved = 7,
    /// Another node has this name.
    NodeExists = 8,
    /// There are [`super::NODES_MAX`] nodes.
    NodesFull = 9,
    /// Replicas are placed on the node.
    NodeInUse = 10,
    /// The node's name, address, site, upgrade domain, labels, attempt or state is not allowed.
    NodeInvalid = 11,
    /// The first node cannot be a witness, and no node becomes one or stops being one.
    WitnessInvalid = 22,
    /// The fault domain is not a valid path; see [`super::is_domain_path`].
    DomainInvalid = 12,
    /// The placement version has changed.
    PlacementMoved = 13,
    /// The node list is empty, has a duplicate or forbidden node, or has too many nodes or witnesses; or the placement
    /// count differs from the partition count.
    PlacementInvalid = 14,
    /// The lease version has changed, or a different move is in progress.
    LeaseChanged = 15,
    /// A lease move must first complete or be aborted.
    LeaseMoving = 16,
    /// The lease is at that site, or moving there.
    LeaseThere = 17,
    /// The text, the policy or the cause is not allowed.
    LeaseInvalid = 18,
    /// No node that could lead is at this site.
    SiteUnknown = 19,
    /// The site is drained for this hub.
    SiteDrained = 20,
    /// No failback was proposed, or the proposal has expired.
    ReturnNotProposed = 21,
    /// Some nodes do not support the command yet.
    NodesOlder = 23,
    /// Hubs and nodes are changed only by plans.
    Locked = 24,
    /// Something has changed since the plan was made.
    PlanOutdated = 25,
    /// The command needs two-person approval, which has now been requested.
    NeedsApproval = 26,
    /// A requester cannot approve their own request.
    ApprovedBySelf = 27,
    /// The hub is linked to another cluster.
    Linked = 175,
    /// An activity is to wait for a backup that the hub does not have.
    BackupMissing = 176,
    /// The backup is to be disabled, and activities wait for it.
    BackupRequired = 177,
    /// A name, the description or the time to live of a report is not allowed.
    ReportInvalid = 28,
    /// A report with a higher sequence number is already stored.
    ReportOutdated = 29,
    /// The limit on reports is reached.
    ReportsFull = 30,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotFound => "task hub or partition not found",
            Self::Exists => "a task hub with this name already exists",
            Self::Deleted => "a deleted task hub still has this name",
            Self::NotDeleted => "only a deleted task hub can be removed",
            Self::Invalid => "invalid name, partition count, replica count or key",
            Self::Linked => "the task hub is linked to another cluster; run `outlast link delete HUB` first",
            Self::BackupMissing => {
                "an after-backup activity needs a backup of its task hub; run `outlast backup enable HUB --to URL` \
                 first, which a volatile hub does not allow"
            }
            Self::BackupRequired => {
                "the task hub has after-backup activities, which `outlast hub limit HUB` lists; for each, run \
                 `outlast hub limit HUB --activity NAME --after-backup=false` first"
            }
            Self::NodeNotFound => "node not found",
            Self::NodeRemoved => "the node was permanently removed",
            Self::NodeExists => "another node has this name",
            Self::NodesFull => "the cluster has reached its node limit",
            Self::NodeInUse => "the node still holds replicas",
            Self::NodeInvalid => "invalid name, address, site, upgrade domain, label or state",
            Self::WitnessInvalid => {
                "the witness role is fixed when a node joins, and the first node cannot be a witness"
            }
            Self::DomainInvalid => "a fault domain must be a path like /region/zone/rack",
            Self::PlacementMoved => "the placement has changed since it was read",
            Self::PlacementInvalid => {
                "a partition needs 1 to 9 replicas on distinct nodes that its placement policy allows, with \
                 at most one witness"
            }
            Self::LeaseChanged => "the lease has changed since it was read",
            Self::LeaseMoving => "a lease move is in progress",
            Self::LeaseThere => "the lease is already at that site or moving there",
            Self::LeaseInvalid => "invalid text, name, cause or number",
            Self::SiteUnknown => "this site has no node that can be a leader",
            Self::SiteDrained => "the site is drained and cannot own the task hub until it is resumed",
            Self::ReturnNotProposed => "no failback is awaiting approval",
            Self::Locked => {
                "the cluster is locked: task hubs and nodes can be changed only by applying a plan"
            }
            Self::PlanOutdated => "the cluster has changed since the plan was made",
            Self::NeedsApproval => {
                "a second person must approve this operation; a request is filed unless too many are pending"
            }
            Self::ApprovedBySelf => "the requester cannot approve their own operation",
            Self::ReportInvalid => {
                "source and property must be 1 to 64 letters, digits, '-', '_' or '.', the description one \
                 line of at most 1,024 bytes, and the time to live 1 second to 30 days"
            }
            Self::ReportOutdated => "a report with a higher sequence number was already received",
            Self::ReportsFull => "the cluster has reached its limit of 1,000 health reports",
            Self::NodesOlder => "some nodes run a version that does not support this operation",
        })
    }
}

/// A hub's current state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HubView {
    /// Never reused.
    pub id: HubId,
    /// The hub's name.
    pub name: String,
    /// How many partitions it has.
    pub partitions: u32,
    /// Signs its completion tokens.
    pub key: Bytes,
    /// When it was created.
    pub created: Timestamp,
    /// When it was deleted, if it is.
    pub deleted: Option<Timestamp>,
    /// When its activities may run.
    pub mode: Mode,
    /// The failure level to tolerate.
    pub survive: Survive,
    /// How many replicas each partition should have.
    pub replicas_target: u32,
    /// The minimum replica count at creation.
    pub replicas_min: u32,
    /// Constraints on replica placement.
    pub placement: PlacementPolicy,
    /// Limits on its work.
    pub limits: super::HubLimits,
    /// Its recovery policy, unless that is the default.
    pub recovery: Option<Box<super::recovery::RecoveryPolicy>>,
    /// Whether its replicas are kept only in memory. From cluster version 5 on.
    pub volatile: bool,
    /// The id of the drill that owns it as a scratch hub, or 0. From cluster version 6 on.
    pub drill: u64,
    /// Where it is backed up.
    pub backup: BackupConfig,
    /// The other locations to which it, or a hub that it replaced, was backed up; oldest first. From cluster version 6 on.
    pub former_locations: Vec<String>,
    /// Set if it was restored, imported or resized.
    pub origin: Option<Origin>,
    /// See [`super::CreateHub::key_partitions`].
    pub key_partitions: u32,
}

impl HubView {
    /// The lineage that its partitions were created with. See [`PlacementView::lineage`].
    pub fn lineage(&self) -> Lineage {
        Origin::lineage_of(self.origin.as_ref())
    }

    /// Its name, or the one that it will have if it is incoming.
    pub fn final_name(&self) -> &str {
        self.origin.as_ref().map(|it| &it.incoming_as).filter(|it| !it.is_empty()).unwrap_or(&self.name)
    }

    /// The partitions to which the partition keys of its collections are hashed.
    pub fn partitions_for_keys(&self) -> u32 {
        if self.key_partitions == 0 { self.partitions } else { self.key_partitions }
    }

    /// The time until which a deleted hub is guaranteed to be retained.
    pub fn retained_until(&self) -> Option<Timestamp> {
        self.deleted.map(|at| at.plus(std::time::Duration::from_secs(TOMBSTONE_SECONDS)))
    }
}

/// A node's current state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeView {
    /// Never reused.
    pub id: NodeId,
    /// Unique within the cluster.
    pub name: String,
    /// Where other nodes reach it: host and port.
    pub address: String,
    /// The number of registrations; 1 after joining.
    pub incarnation: u64,
    /// The fault domain path, outermost first: `/region/zone/rack`, or empty.
    pub fault_domain: String,
    /// Shared by nodes that are upgraded together. May be empty.
    pub upgrade_domain: String,
    /// The node's site, or empty. No site should hold a quorum.
    pub site: String,
    /// Operator-defined labels.
    pub labels: BTreeMap<String, String>,
    /// Whether it accepts replicas.
    pub state: NodeState,
    /// When it joined.
    pub joined: Timestamp,
    /// Whether it stores only the log of hub partitions.
    pub witness: bool,
    /// Maximum replicas; `None` for unlimited.
    pub capacity: Option<u32>,
    /// The part of `capacity` that new hubs and load balancing leave free for failover.
    pub reserve: u32,
}

impl NodeView {
    /// Its capacity without the reserve.
    pub fn unreserved_capacity(&self) -> Option<u32> {
        self.capacity.map(|capacity| capacity.saturating_sub(self.reserve))
    }

    /// Its spare capacity while it holds `held` replicas.
    pub fn spare_capacity(&self, held: u32) -> u32 {
        self.capacity.unwrap_or(u32::MAX).saturating_sub(held)
    }

    /// Whether `held` replicas exceed its capacity.
    pub fn is_over_capacity(&self, held: u32) -> bool {
        self.capacity.is_some_and(|capacity| held > capacity)
    }
}

/// The desired placement of one partition's replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementView {
    /// The partition's hub; 0 for the catalog.
    pub hub: HubId,
    /// The partition's number within its hub.
    pub partition: PartitionId,
    /// The ids of the group's initial replicas. They change only with the lineage.
    pub first: Vec<u64>,
    /// The desired replicas.
    pub replicas: Vec<ReplicaView>,
    /// Counts changes, starting at 0.
    pub version: u64,
    /// The nodes most recently dropped from the placement. Some may still host a member.
    pub left: Vec<NodeId>,
    /// Fences and past seed sets. Only the catalog's placement has them.
    pub fencing: Option<Box<Fencing>>,
    /// Set once a recovery has given the group a lineage of its own.
    pub founded: Option<LineageStart>,
}

impl PlacementView {
    /// The group's lineage, given the one that its hub was created with.
    pub fn lineage(&self, of_hub: Lineage) -> Lineage {
        self.founded.map_or(of_hub, |founded| Lineage(founded.lineage))
    }
}

/// A desired replica of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaView {
    /// The replica id, never reused.
    pub replica: u64,
    /// The node that hosts it.
    pub node: NodeId,
}

impl ReplicaView {
    /// Whether it is a witness: it votes, stores only the log, and never leads.
    pub fn is_witness(&self) -> bool {
        self.replica >= WITNESSES_FROM
    }
}
