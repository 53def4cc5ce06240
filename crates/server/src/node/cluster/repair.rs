//! A damaged replica is given up, and its node gets a new one from the others.
//!
//! Its node asks the catalog to place the partition without it. The group carries that out as any change of
//! members, so a replica goes only where a majority does without it; then its rows are put aside for whoever
//! looks for the cause, and the node may be given another. One in which only the scrubber has found rot still
//! works, and votes until it has left; the catalog agrees to that for one replica of a group at a time. Not here:
//! finding damage (`storage`, `partition`, `scrubber`), and where replicas should be (`placer`).

use std::collections::BTreeSet;
use std::sync::PoisonError;

use engine::catalog::placement::{Absent, is_short};
use engine::catalog::{self, PlaceReplicas, PlacementView};
use engine::id::{HubId, PartitionId};
use futures_util::future::join_all;
use replication::{Membership, ReplicaId};
use storage::GroupKey;
use storage::tables::snapshot;

use super::Broken;
use super::placer::can_go;
use super::reconciler::{MEMBERS_WAIT, has_left, stays};
use crate::node::Node;
use crate::node::layout::Layout;
use crate::node::opening::place_of;
use crate::observe::codes;
use crate::partition::messages::ReplicationProgress;
use crate::partition::mutants;
use crate::partition::replica::ReplicaHandle;

/// What is left of a partition's replicas must have a majority that can lose one.
const OTHERS_MIN: usize = 2;

/// What is wrong with a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaFault {
    /// The scrubber has found rot that nobody else has met.
    Rot,
    /// It works, and is known to be damaged: its rows could not be copied, or it is given up for its rot.
    Damaged,
    /// It has halted for damage.
    Halted,
    /// It did not open, and would not another time.
    Unopened,
    /// It did not open, and may at the next start.
    Failed,
}

/// What its node does about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Asks the catalog for this.
    GiveUp(PlaceReplicas),
    /// Makes room for another replica.
    PutAside,
}

impl Node {
    /// One step for each replica of this node that is damaged or did not open.
    pub(super) async fn mend(&self, layout: &Layout) {
        let open = self.seats.all().into_iter().filter_map(|(seat, _)| Some((seat.key, harm_of(&seat)?)));
        let ailing = open.chain(self.unopened()).filter(|(key, harm)| is_to_go(layout, *key, *harm));
        // Whoever leads can say who takes part. All are asked at once: where nobody leads, nobody else waits for it.
        let asked = ailing.map(async |(key, harm)| {
            let told = tokio::time::timeout(MEMBERS_WAIT, self.members_following(place_of(key))).await;
            Some((key, harm, told.ok()?.ok()?))
        });
        for (key, harm, (members, following)) in join_all(asked).await.into_iter().flatten() {
            // One may have begun blank while it was asked.
            if matches!(harm, ReplicaFault::Unopened | ReplicaFault::Failed)
                && !self.unopened().contains(&(key, harm))
            {
                continue;
            }
            match next_step(layout, key, harm, &members, &following) {
                Some(Step::GiveUp(step)) => self.give_up(key, step).await,
                Some(Step::PutAside) => self.put_aside(place_of(key), key),
                None => {}
            }
        }
    }

    fn unopened(&self) -> Vec<(GroupKey, ReplicaFault)> {
        let harm = |key, why| {
            if why == Broken::Damaged(key) { ReplicaFault::Unopened } else { ReplicaFault::Failed }
        };
        self.hearing.unopened().into_iter().map(|(key, why)| (key, harm(key, why))).collect()
    }

    /// A hub is no more, nor are its replicas that are open or never were. The log frees no segment while it has one
    /// that is damaged.
    pub(in crate::node) fn forget_replicas(&self, hub: HubId) {
        let seats = self.seats.take_hub(hub);
        let mut groups: Vec<GroupKey> = seats.iter().map(|seat| seat.key).collect();
        let mut halted = seats.iter().filter(|seat| seat.has_halted()).count();
        groups.extend(self.recovered_of(|(of, _)| of == hub));
        for (key, _) in self.hearing.unopened().into_iter().filter(|(key, _)| place_of(*key).0 == hub) {
            self.hearing.mended(place_of(key));
            groups.extend(Some(key).filter(|key| !groups.contains(key)));
            halted += 1;
        }
        self.forget(&groups);
        self.metrics.partitions.halted.dec_by(i64::try_from(halted).unwrap_or(0));
    }

    /// Removes the tables and the log of partitions that are not to come back. Where the tables stay, the
    /// log does too, so that the next start tries again. Whether all are gone.
    pub(super) fn forget(&self, groups: &[GroupKey]) -> bool {
        let mut gone = Vec::new();
        for group in groups {
            self.recovered.lock().unwrap_or_else(PoisonError::into_inner).remove(group);
            let (hub, partition) = place_of(*group);
            let path = self.tables_path(hub, partition);
            match snapshot::remove(&*self.platform.disk, &path) {
                Ok(()) => gone.push(*group),
                Err(error) => {
                    tracing::warn!(code = "OL-1004", path = %path.display(), %error, "the rows of a replica do not go");
                }
            }
        }
        let are_gone = gone.len() == groups.len();
        self.note_destroyed(gone);
        are_gone
    }

    async fn give_up(&self, key: GroupKey, step: PlaceReplicas) {
        let (hub, partition) = place_of(key);
        // Where somebody else has changed it, or nobody leads the catalog, there will be another look.
        let placed = self.change_layout(catalog::Command::PlaceReplicas(step)).await;
        if let Ok(catalog::Reply::Placement(_)) = placed {
            tracing::warn!(
                code = codes::REPLICA_GIVEN_UP.id,
                hub = hub.0,
                partition = partition.0,
                replica = key.replica,
                "a damaged replica is replaced by the others"
            );
            if let Some((seat, _)) = self.seats.get(hub, partition).filter(|(seat, _)| seat.key == key) {
                seat.damaged();
            }
        }
        self.catalog_moved();
    }

    /// A replica that has halted is a member no more: the partition can be opened here again, as another replica. Where
    /// its rows cannot be put aside it stays halted, until the next look.
    pub(super) fn put_aside(&self, place: (HubId, PartitionId), key: GroupKey) {
        let path = self.tables_path(place.0, place.1);
        if let Err(error) = snapshot::put_aside(&*self.platform.disk, &path, &path.with_extension("damaged"))
        {
            tracing::warn!(code = error.code(), %error, "the rows of a damaged replica do not go");
            return self.hearing.broke(place, Broken::Damaged(key));
        }
        if !self.forget(&[key]) {
            return self.hearing.broke(place, Broken::Damaged(key));
        }
        self.hearing.mended(place);
        self.metrics.partitions.halted.dec();
    }
}

fn harm_of(seat: &ReplicaHandle) -> Option<ReplicaFault> {
    match (seat.is_damaged(), seat.has_halted()) {
        (true, true) => Some(ReplicaFault::Halted),
        (true, false) => Some(ReplicaFault::Damaged),
        (false, _) => seat.has_rot().then_some(ReplicaFault::Rot),
    }
}

/// Whether its group is to be asked who takes part: not for rot that nobody has met, in a replica that would be missed.
pub fn is_to_go(layout: &Layout, key: GroupKey, harm: ReplicaFault) -> bool {
    let (hub, partition) = place_of(key);
    let spares = |placement: &PlacementView| {
        is_spare(placement, &layout.absent, key.replica)
            && !is_short(layout.cluster(&BTreeSet::new()), placement)
    };
    harm != ReplicaFault::Rot || layout.placement(hub, partition).is_some_and(spares)
}

/// What to do about a replica that [is to go](is_to_go), in a group with these members. One that is open leaves like any
/// that is placed elsewhere; one that is not damaged waits for the next start, or for a person who has it replaced.
pub fn next_step(
    layout: &Layout,
    key: GroupKey,
    harm: ReplicaFault,
    members: &Membership,
    following: &ReplicationProgress,
) -> Option<Step> {
    let place @ (hub, partition) = place_of(key);
    match (harm, stays(layout, place, key.replica)) {
        (ReplicaFault::Rot | ReplicaFault::Damaged, true) if is_needed(following, key.replica) => None,
        (ReplicaFault::Rot | ReplicaFault::Damaged | ReplicaFault::Halted | ReplicaFault::Unopened, true) => {
            let step = without(layout.placement(hub, partition)?, key.replica)?;
            can_go(layout, place, members, key.replica).then_some(Step::GiveUp(step))
        }
        (ReplicaFault::Unopened | ReplicaFault::Failed, false) => {
            has_left(members, key.replica).then_some(Step::PutAside)
        }
        (ReplicaFault::Rot | ReplicaFault::Damaged | ReplicaFault::Halted, false)
        | (ReplicaFault::Failed, true) => None,
    }
}

/// Whether a replica that works has to stay, because another may not. That one could not be given up after it, nor the
/// group do without this one.
fn is_needed(following: &ReplicationProgress, replica: u64) -> bool {
    following.unheard.iter().any(|other| *other != replica)
        && !mutants::active("given-up-beside-a-halted-replica")
}

/// Whether a partition goes on without this replica: it has enough others, all are heard and can write, and one has
/// rows.
fn is_spare(placement: &PlacementView, absent: &Absent, replica: u64) -> bool {
    let others = || placement.replicas.iter().filter(|placed| placed.replica != replica);
    others().count() >= OTHERS_MIN
        && others().all(|placed| absent.bars(placed.node).is_none())
        && others().any(|placed| !ReplicaId(placed.replica).is_witness())
}

/// What to ask the catalog for, so that a replica goes; `None`: too few would be left.
pub fn without(placement: &PlacementView, replica: u64) -> Option<PlaceReplicas> {
    let others = placement.replicas.iter().filter(|placed| placed.replica != replica);
    let nodes: Vec<u64> = others.map(|placed| placed.node.0).collect();
    (nodes.len() >= OTHERS_MIN && nodes.len() < placement.replicas.len()).then_some(PlaceReplicas {
        hub: placement.hub.0,
        partition: placement.partition.0,
        version: placement.version,
        nodes,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use engine::catalog::placement::Absence;
    use engine::catalog::{ReplicaView, WITNESSES_FROM};
    use engine::id::NodeId;

    use super::*;

    /// Each replica is on the node of its number.
    fn placed(replicas: &[u64]) -> PlacementView {
        PlacementView {
            hub: HubId(1),
            partition: PartitionId(0),
            first: vec![1],
            replicas: replicas.iter().map(|it| ReplicaView { replica: *it, node: NodeId(*it) }).collect(),
            version: 1,
            left: Vec::new(),
        }
    }

    /// Whether the first of these is spare.
    fn first_is_spare(replicas: &[u64], silent: &[u64], full: &[u64]) -> bool {
        let absence = Absence { since: Duration::ZERO, replaced_at: None };
        let nodes = silent.iter().map(|node| (NodeId(*node), absence)).collect();
        let full = full.iter().copied().map(NodeId).collect();
        is_spare(&placed(replicas), &Absent { nodes, full, ..Absent::default() }, 1)
    }

    #[test]
    fn rot_that_nobody_has_met_takes_no_replica_that_its_partition_needs() {
        assert!(
            first_is_spare(&[1, 2, 3], &[4], &[1, 5]) && first_is_spare(&[1, 2, WITNESSES_FROM], &[], &[])
        );
        assert!(!first_is_spare(&[1], &[], &[]) && !first_is_spare(&[1, 2], &[], &[]));
        assert!(!first_is_spare(&[1, 2, 3], &[3], &[]), "the second would be alone");
        assert!(!first_is_spare(&[1, 2, 3], &[], &[3]), "only the second could write");
        assert!(!first_is_spare(&[1, WITNESSES_FROM, WITNESSES_FROM + 1], &[], &[]), "nobody else has rows");
    }

    #[test]
    fn a_replica_that_works_is_given_up_only_while_its_leader_hears_the_others() {
        let layout = Layout { placements: vec![placed(&[1, 2, 3])], ..Layout::default() };
        let key = GroupKey { partition: 1 << 32, lineage: 1, replica: 1 };
        let members = Membership::of_voters([1, 2, 3].map(ReplicaId));
        let goes = |harm, unheard: u64| {
            let following =
                ReplicationProgress { unheard: [unheard].into(), ..ReplicationProgress::default() };
            next_step(&layout, key, harm, &members, &following).is_some()
        };
        assert!(!goes(ReplicaFault::Rot, 2) && !goes(ReplicaFault::Damaged, 2), "the second may have halted");
        assert!(
            goes(ReplicaFault::Rot, 1) && goes(ReplicaFault::Halted, 2) && goes(ReplicaFault::Unopened, 2)
        );
    }
}
