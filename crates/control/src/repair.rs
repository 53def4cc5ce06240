//! Replaces local replicas that are corrupt or do not fit on the disk.
//!
//! The node *evicts* a corrupt replica: it proposes a placement without it. The group executes that like any membership
//! change, so the replica leaves only if a quorum can do without it. Its tables are then kept for diagnosis, and the
//! placer may give the node a new replica. A replica in which only the scrubber has found corruption still works and
//! votes until it has left; the catalog accepts one such eviction per group at a time.
//!
//! A replica that does not fit is *relocated*, but only before it votes: the replica it was to replace still votes.
//!
//! The machine has no state of its own. The catalog and the group's membership record how far a repair has come.

use std::collections::BTreeSet;

use engine::catalog::placement::{Move, UnresponsiveNodes, instead_of, is_short};
use engine::catalog::{PlaceReplicas, PlacementView};
use replication::{Membership, ReplicaId};
use storage::GroupKey;

use crate::placer::{can_evict, has_no_vote, returns_to_old_leader};
use crate::protocol::{MembersQuery, MembersReport};
use crate::replicas::{ReplicationProgress, has_left, is_placed, place_of};
use crate::{Action, Layout, LocalState, mutants};

/// The fewest replicas that an eviction may leave.
const OTHERS_MIN: usize = 2;

/// What is wrong with a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaFault {
    /// The scrubber has found corruption that no request has hit.
    Corruption,
    /// It runs but is known to be corrupt: reading a snapshot failed, or it was evicted after a scrub.
    Damaged,
    /// It has halted because of corruption.
    Halted,
    /// It is too corrupt to open.
    Unopened,
    /// It failed to open for another reason, and may open after a restart.
    Failed,
}

/// An input of the repair machine.
#[derive(Debug)]
pub enum RepairEvent {
    /// Advances the repair of every faulty replica.
    CheckFaults,
    /// The response to [`MembersQuery::Repair`].
    FaultMembers(GroupKey, ReplicaFault, MembersReport),
    /// The catalog accepted [`Action::Evict`].
    Evicted(GroupKey),
    /// Looks for replicas to relocate.
    CheckSpace,
    /// The response to [`MembersQuery::Relocation`].
    RelocationMembers(GroupKey, Membership),
    /// The catalog accepted [`Action::ReportShortage`].
    ShortageReported(Move),
}

pub(crate) fn step(event: RepairEvent, layout: &Layout, local: &dyn LocalState) -> Vec<Action> {
    match event {
        RepairEvent::CheckFaults => {
            let due = local.faulty_replicas().into_iter().filter(|(key, fault)| is_due(layout, *key, *fault));
            // One batch, so that a leaderless group does not delay the others.
            let queries: Vec<_> = due.map(|(key, fault)| MembersQuery::Repair(key, fault)).collect();
            Vec::from_iter((!queries.is_empty()).then_some(Action::QueryMembers(queries)))
        }
        // The replica may have been wiped and reopened while the query was in flight.
        RepairEvent::FaultMembers(key, fault @ (ReplicaFault::Unopened | ReplicaFault::Failed), _)
            if !local.faulty_replicas().contains(&(key, fault)) =>
        {
            Vec::new()
        }
        RepairEvent::FaultMembers(key, fault, (members, progress)) => {
            next_step(layout, key, fault, &members, &progress).unwrap_or_default()
        }
        RepairEvent::Evicted(key) => vec![Action::MarkEvicted(key)],
        RepairEvent::CheckSpace => {
            let movable = local
                .oversized_replicas()
                .into_iter()
                .filter(|key| relocation(layout, *key, local).is_some());
            movable.map(|key| Action::QueryMembers(vec![MembersQuery::Relocation(key)])).collect()
        }
        // Report before moving, or the placer would choose this node again.
        RepairEvent::RelocationMembers(key, members) => {
            let step = relocation(layout, key, local).filter(|_| has_no_vote(&members, key.replica));
            Vec::from_iter(step.map(Action::ReportShortage))
        }
        RepairEvent::ShortageReported(step) => vec![Action::ProposeMoves(vec![step]), Action::AnnounceChange],
    }
}

/// The move that replaces this node in the replica's placement.
fn relocation(layout: &Layout, key: GroupKey, local: &dyn LocalState) -> Option<Move> {
    let group = place_of(key);
    let placement = layout.placement(group.0, group.1).filter(|_| is_placed(layout, group, key.replica))?;
    let step = instead_of(layout.cluster(&BTreeSet::new()), placement, local.node_id())?;
    (!returns_to_old_leader(layout, &step, local.known_leader(group))).then_some(step)
}

/// Whether to repair now. Corruption that only the scrubber has seen waits until the group can spare the replica.
fn is_due(layout: &Layout, key: GroupKey, fault: ReplicaFault) -> bool {
    let (hub, partition) = place_of(key);
    let spares = |placement: &PlacementView| {
        is_spare(placement, &layout.absent, key.replica)
            && !is_short(layout.cluster(&BTreeSet::new()), placement)
    };
    fault != ReplicaFault::Corruption || layout.placement(hub, partition).is_some_and(spares)
}

/// The next stage of a repair. The reconciler removes an evicted replica that is open. A replica that failed to
/// open without being corrupt waits for a restart, or for an operator to replace it.
fn next_step(
    layout: &Layout,
    key: GroupKey,
    fault: ReplicaFault,
    members: &Membership,
    progress: &ReplicationProgress,
) -> Option<Vec<Action>> {
    let place @ (hub, partition) = place_of(key);
    match (fault, is_placed(layout, place, key.replica)) {
        (ReplicaFault::Corruption | ReplicaFault::Damaged, true) if is_needed(progress, key.replica) => None,
        (
            ReplicaFault::Corruption | ReplicaFault::Damaged | ReplicaFault::Halted | ReplicaFault::Unopened,
            true,
        ) => {
            // A lost volatile replica holds nothing, and as a learner it would block its group's growth forever.
            let is_empty =
                fault == ReplicaFault::Unopened && layout.hubs.iter().any(|it| it.id == hub && it.volatile);
            let others_min = if is_empty { 1 } else { OTHERS_MIN };
            let step = eviction(layout.placement(hub, partition)?, key.replica, others_min)?;
            can_evict(layout, place, members, key.replica)
                .then(|| vec![Action::Evict(key, step), Action::AnnounceChange])
        }
        (ReplicaFault::Unopened | ReplicaFault::Failed, false) => {
            has_left(members, key.replica).then(|| vec![Action::Quarantine(key)])
        }
        (ReplicaFault::Corruption | ReplicaFault::Damaged | ReplicaFault::Halted, false)
        | (ReplicaFault::Failed, true) => None,
    }
}

/// Whether a working replica must stay because another is unresponsive. The other could not be evicted afterwards,
/// and the group would have no quorum.
fn is_needed(progress: &ReplicationProgress, replica: u64) -> bool {
    progress.unresponsive.iter().any(|other| *other != replica)
        && !mutants::active("given-up-beside-a-halted-replica")
}

/// Whether enough other replicas remain, all of them responsive and writable, and at least one not a witness.
fn is_spare(placement: &PlacementView, absent: &UnresponsiveNodes, replica: u64) -> bool {
    let others = || placement.replicas.iter().filter(|placed| placed.replica != replica);
    others().count() >= OTHERS_MIN
        && others().all(|placed| absent.bars(placed.node).is_none())
        && others().any(|placed| !ReplicaId(placed.replica).is_witness())
}

/// The command that evicts a replica. `None` if it is not placed, or too few replicas would remain.
pub fn without(placement: &PlacementView, replica: u64) -> Option<PlaceReplicas> {
    eviction(placement, replica, OTHERS_MIN)
}

fn eviction(placement: &PlacementView, replica: u64, others_min: usize) -> Option<PlaceReplicas> {
    let others = placement.replicas.iter().filter(|placed| placed.replica != replica);
    let nodes: Vec<u64> = others.map(|placed| placed.node.0).collect();
    (nodes.len() >= others_min && nodes.len() < placement.replicas.len()).then_some(PlaceReplicas {
        hub: placement.hub.0,
        partition: placement.partition.0,
        version: placement.version,
        nodes,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use engine::catalog::ReplicaView;
    use engine::catalog::placement::UnresponsiveNode;
    use engine::id::{HubId, NodeId, PartitionId, WITNESSES_FROM};

    use super::*;

    /// Each replica is on the node of its number.
    fn placed(replicas: &[u64]) -> PlacementView {
        PlacementView {
            hub: HubId(1),
            partition: PartitionId(0),
            first: vec![1],
            replicas: replicas.iter().map(|it| ReplicaView { replica: *it, node: NodeId(*it) }).collect(),
            version: 1,
            fencing: None,
            left: Vec::new(),
            founded: None,
        }
    }

    /// Whether the first of these is spare.
    fn first_is_spare(replicas: &[u64], silent: &[u64], full: &[u64]) -> bool {
        let unresponsive = UnresponsiveNode { since: Duration::ZERO, replaced_at: None };
        let nodes = silent.iter().map(|node| (NodeId(*node), unresponsive)).collect();
        let full = full.iter().copied().map(NodeId).collect();
        is_spare(&placed(replicas), &UnresponsiveNodes { nodes, full, ..UnresponsiveNodes::default() }, 1)
    }

    #[test]
    fn scrubber_finding_does_not_evict_a_replica_that_its_partition_needs() {
        assert!(
            first_is_spare(&[1, 2, 3], &[4], &[1, 5]) && first_is_spare(&[1, 2, WITNESSES_FROM], &[], &[])
        );
        assert!(!first_is_spare(&[1], &[], &[]) && !first_is_spare(&[1, 2], &[], &[]));
        assert!(!first_is_spare(&[1, 2, 3], &[3], &[]), "the second would be alone");
        assert!(!first_is_spare(&[1, 2, 3], &[], &[3]), "only the second could write");
        assert!(
            !first_is_spare(&[1, WITNESSES_FROM, WITNESSES_FROM + 1], &[], &[]),
            "no other replica has rows"
        );
    }

    #[test]
    fn working_replica_is_evicted_only_while_its_leader_reaches_the_others() {
        let layout = Layout { placements: vec![placed(&[1, 2, 3])], ..Layout::default() };
        let key = GroupKey { partition: 1 << 32, lineage: 1, replica: 1 };
        let members = Membership::of_voters([1, 2, 3].map(ReplicaId));
        let goes = |fault, unreachable: u64| {
            let progress =
                ReplicationProgress { unresponsive: [unreachable].into(), ..ReplicationProgress::default() };
            next_step(&layout, key, fault, &members, &progress).is_some()
        };
        assert!(
            !goes(ReplicaFault::Corruption, 2) && !goes(ReplicaFault::Damaged, 2),
            "the second may have halted"
        );
        assert!(
            goes(ReplicaFault::Corruption, 1)
                && goes(ReplicaFault::Halted, 2)
                && goes(ReplicaFault::Unopened, 2)
        );
    }
}
