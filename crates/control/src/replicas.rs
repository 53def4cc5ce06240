//! Which replica of a group a node opens, and when that replica has left the group.

use std::collections::{BTreeMap, BTreeSet};

use engine::catalog::PlacementView;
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

/// One replica's part in its group.
#[derive(Debug, Clone)]
pub struct ReplicaSpec {
    /// Which replica is here.
    pub replica: ReplicaId,
    /// The voters the group was created with.
    pub voters: Vec<ReplicaId>,
    /// Where the others are.
    pub others: BTreeMap<u64, NodeId>,
    /// Whether the catalog has placed others, or may have without this node's knowing.
    pub may_have_company: bool,
}

impl ReplicaSpec {
    /// The only replica of a group, as every group on one node has it.
    pub fn first() -> Self {
        Self {
            replica: ReplicaId(1),
            voters: vec![ReplicaId(1)],
            others: BTreeMap::new(),
            may_have_company: false,
        }
    }
}

/// How the members of a group follow its leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicationProgress {
    /// How many entries of the leader's log each of them lacks.
    pub lags: BTreeMap<u64, u64>,
    /// Those that have not answered it lately; for a moment now and then also such as do.
    pub unheard: BTreeSet<u64>,
    /// How far the leader has committed, with its timeline. Older nodes do not say: nothing forks from that.
    pub position: storage::Applied,
}
