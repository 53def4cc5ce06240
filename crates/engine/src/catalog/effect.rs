//! Effects and replies of catalog entries. `server` executes them once the entry is committed.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use super::backup::{BackupConfig, Origin};
use super::recovery::Founded;
use crate::catalog::{Lease, Mode, NodeState, PlacementPolicy, Survive, TOMBSTONE_SECONDS, WITNESSES_FROM};
use crate::id::{HubId, Lineage, NodeId, PartitionId};
use crate::serving::fencing::Fencing;
use crate::time::Timestamp;

/// What must happen outside because of an entry, once it is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Its partitions run from now on.
    Open(HubView),
    /// Its partitions stop; their data stays.
    Close(HubId),
    /// Its data goes.
    Remove(HubId),
    /// The reply to the caller.
    Reply(Reply),
}

/// All effects of one entry, in order.
pub type Effects = Vec<Effect>;

/// The reply to an entry's proposer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// Done, and this entry did it; the hub as it is now.
    Done(HubView),
    /// It was so already.
    Unchanged(HubView),
    /// The hub is gone permanently.
    Removed(HubId),
    /// The node as it is now, or as it was when it was removed.
    Node(NodeView),
    /// Where a partition's replicas are to be from now on.
    Placement(PlacementView),
    /// A hub's lease as it is now.
    Lease(Lease),
    /// Done, and there is nothing to show.
    Noted,
    /// No, and nothing changed.
    Refused(Refusal),
}

/// A normal "no". Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Refusal {
    /// No such hub, or the hub has no such partition.
    NotFound = 1,
    /// A hub of this name exists.
    Exists = 2,
    /// A deleted hub has this name: bring it back, or remove it permanently.
    Deleted = 3,
    /// Only a deleted hub can be removed.
    NotDeleted = 4,
    /// The name, the number of partitions or replicas, or the key is not allowed.
    Invalid = 5,
    /// No node has this number.
    NodeNotFound = 6,
    /// The node of this number was removed permanently.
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
    /// Its fault domain is no path, see [`super::is_domain_path`].
    DomainInvalid = 12,
    /// The placement is of another version by now.
    PlacementMoved = 13,
    /// No node, one twice or where the hub may not be, too many nodes or witnesses, or not one placement for each partition.
    PlacementInvalid = 14,
    /// The lease is of another version by now, or another move is under way than was meant.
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
    /// Some nodes do not know the command yet.
    NodesOlder = 23,
    /// Hubs and nodes are changed only by plans.
    Locked = 24,
    /// Something has changed since the plan was made.
    PlanOutdated = 25,
    /// Another person has to approve it, and is asked from now on.
    NeedsApproval = 26,
    /// Who wants to do something cannot approve it.
    ApprovedBySelf = 27,
    /// The hub is linked to another cluster.
    Linked = 175,
    /// A name, the description or the time to live of a report is not allowed.
    ReportInvalid = 28,
    /// A report with a higher number has come before.
    ReportOutdated = 29,
    /// There are as many reports as there may be.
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
            Self::NeedsApproval => "a second person must approve this operation; approval has been requested",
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

/// A hub as it stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HubView {
    /// Its number.
    pub id: HubId,
    /// Its name.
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
    /// Which loss it is to survive.
    pub survive: Survive,
    /// How many replicas each partition should have.
    pub replicas_target: u32,
    /// How many it must have to be created.
    pub replicas_min: u32,
    /// Where they may be.
    pub placement: PlacementPolicy,
    /// Limits on its work.
    pub limits: super::HubLimits,
    /// Its recovery policy, unless that is the default.
    pub recovery: Option<Box<super::recovery::RecoveryPolicy>>,
    /// Whether its replicas are kept only in memory. From edition 5 on.
    pub volatile: bool,
    /// Where it is backed up.
    pub backup: BackupConfig,
    /// The backup that it was restored from, if any.
    pub origin: Option<Origin>,
}

impl HubView {
    /// The lineage that its partitions were created with. See [`PlacementView::lineage`].
    pub fn lineage(&self) -> Lineage {
        Origin::lineage_of(self.origin.as_ref())
    }

    /// Until when a deleted hub is sure to be there.
    pub fn kept_until(&self) -> Option<Timestamp> {
        self.deleted.map(|at| at.plus(std::time::Duration::from_secs(TOMBSTONE_SECONDS)))
    }
}

/// A node as it stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeView {
    /// Its number.
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// Where other nodes reach it: host and port.
    pub address: String,
    /// How often it has said who it is; 1 when it joined.
    pub incarnation: u64,
    /// What fails together, from the outside in: `/region/zone/rack`, or empty.
    pub fault_domain: String,
    /// What is upgraded together, or empty.
    pub upgrade_domain: String,
    /// The place of which none may have a majority, or empty.
    pub site: String,
    /// Whatever its operator wants to know of it.
    pub labels: BTreeMap<String, String>,
    /// What may be put on it.
    pub state: NodeState,
    /// When it joined.
    pub joined: Timestamp,
    /// Whether it stores only the log of hub partitions.
    pub witness: bool,
    /// How many replicas it may hold; `None`: any number.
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
    pub fn room(&self, held: u32) -> u32 {
        self.capacity.unwrap_or(u32::MAX).saturating_sub(held)
    }

    /// Whether `held` replicas exceed its capacity.
    pub fn is_over_capacity(&self, held: u32) -> bool {
        self.capacity.is_some_and(|capacity| held > capacity)
    }
}

/// Where the replicas of one partition are to be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementView {
    /// Whose partition; 0: the catalog's own.
    pub hub: HubId,
    /// The partition's number within its hub.
    pub partition: PartitionId,
    /// The replicas that the group was created with, by number. They change only with the lineage.
    pub first: Vec<u64>,
    /// The replicas that it is to have.
    pub replicas: Vec<ReplicaView>,
    /// How often this was changed; 0: never.
    pub version: u64,
    /// The last nodes that it was to leave: some may have a member yet.
    pub left: Vec<NodeId>,
    /// Fences and past seed sets. Only the catalog's placement has them.
    pub fencing: Option<Box<Fencing>>,
    /// Set once a recovery has given the group a lineage of its own.
    pub founded: Option<Founded>,
}

impl PlacementView {
    /// The group's lineage, given the one that its hub was created with.
    pub fn lineage(&self, of_hub: Lineage) -> Lineage {
        self.founded.map_or(of_hub, |founded| Lineage(founded.lineage))
    }
}

/// One replica that a partition is to have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaView {
    /// Its number, never used for another.
    pub replica: u64,
    /// Where it is.
    pub node: NodeId,
}

impl ReplicaView {
    /// Whether it is a witness: it votes, stores only the log, and never leads.
    pub fn is_witness(&self) -> bool {
        self.replica >= WITNESSES_FROM
    }
}
