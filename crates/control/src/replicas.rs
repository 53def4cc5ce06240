//! Which replica of a group a node opens, and when that replica has left the group.

use std::collections::{BTreeMap, BTreeSet};

use engine::catalog::PlacementView;
use engine::catalog::recovery::LineageStart;
use engine::id::{HubId, NodeId, PartitionId};
use engine::serving::Group;
use replication::{Membership, ReplicaId};
use storage::GroupKey;

use crate::{Layout, mutants};

/// The replica that `node` should open, given the ones it has `stored`.
///
/// A stored replica comes before a newly placed one, because its group may need its vote until it has been replaced.
/// A cached layout never creates a replica.
pub fn replica_to_open(layout: &Layout, group: Group, node: NodeId, stored: &[u64]) -> Option<ReplicaSpec> {
    if layout.is_kept && (stored.is_empty() || mutants::active("replicas-wait-for-the-catalog")) {
        return None;
    }
    let placement = layout.placement(group.0, group.1)?;
    let placed = placement.replicas.iter().find(|it| it.node == node).map(|it| it.replica);
    let replica = placed.filter(|it| stored.contains(it)).or(stored.first().copied()).or(placed)?;
    Some(ReplicaSpec {
        replica: ReplicaId(replica),
        voters: placement.first.iter().copied().map(ReplicaId).collect(),
        others: replica_nodes(placement),
        may_have_company: layout.is_kept || placement.replicas.iter().any(|it| it.replica != replica),
        founded: placement.founded,
    })
}

/// Whether the catalog still places a replica. True if the layout lacks the group, so that nothing is deleted.
pub(crate) fn is_placed(layout: &Layout, (hub, partition): Group, replica: u64) -> bool {
    let placement = layout.placement(hub, partition);
    placement.is_none_or(|placement| placement.replicas.iter().any(|placed| placed.replica == replica))
}

/// Whether a replica is no member of its group, and no joint configuration is in progress.
pub(crate) fn has_left(members: &Membership, replica: u64) -> bool {
    !members.is_joint() && !members.contains(ReplicaId(replica))
}

/// The node of each placed replica.
pub fn replica_nodes(placement: &PlacementView) -> BTreeMap<u64, NodeId> {
    placement.replicas.iter().map(|replica| (replica.replica, replica.node)).collect()
}

/// The hub and partition of a replica. Hub 0 is the catalog.
pub fn place_of(key: GroupKey) -> (HubId, PartitionId) {
    let half = |number: u64| u32::try_from(number & u64::from(u32::MAX)).unwrap_or(0);
    (HubId(half(key.partition >> 32)), PartitionId(half(key.partition)))
}

/// What a node needs to open a replica.
#[derive(Debug, Clone)]
pub struct ReplicaSpec {
    /// The id of the local replica.
    pub replica: ReplicaId,
    /// The voters the group was created with.
    pub voters: Vec<ReplicaId>,
    /// The node of each placed replica.
    pub others: BTreeMap<u64, NodeId>,
    /// Whether the catalog has placed other replicas, or may have without this node's knowledge.
    pub may_have_company: bool,
    /// The group's lineage, if a recovery began it. Otherwise the group has its hub's.
    pub founded: Option<LineageStart>,
}

impl ReplicaSpec {
    /// The first and only replica of a group, as in a single-node deployment.
    pub fn first() -> Self {
        Self {
            replica: ReplicaId(1),
            voters: vec![ReplicaId(1)],
            others: BTreeMap::new(),
            may_have_company: false,
            founded: None,
        }
    }
}

/// The replication progress of a group's members, as its leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicationProgress {
    /// Each member's lag, in entries.
    pub lags: BTreeMap<u64, u64>,
    /// Members that have not responded recently. A healthy member can appear here briefly.
    pub unresponsive: BTreeSet<u64>,
    /// The leader's commit position and timeline. Older nodes omit it, and the default never indicates a fork.
    pub position: storage::Applied,
}
