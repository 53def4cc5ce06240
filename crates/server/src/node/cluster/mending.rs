//! A damaged replica is given up, and its node gets a new one from the others.
//!
//! Its node asks the catalog to place the partition without it. The group carries that out as any change of
//! members, so a replica goes only where a majority does without it; then its rows are put aside for whoever
//! looks for the cause, and the node may be given another. Not here: finding damage (`storage`, `partition`),
//! and where replicas should be (`placing`).

use engine::catalog::{self, PlaceReplicas, PlacementView};
use engine::id::{HubId, PartitionId};
use futures_util::future::join_all;
use replication::Membership;
use storage::GroupKey;
use storage::tables::copy;

use super::Broken;
use super::following::{MEMBERS_WAIT, has_left, stays};
use super::placing::can_go;
use crate::node::Node;
use crate::node::layout::Layout;
use crate::node::opening::place_of;
use crate::observe::codes;

/// What is left of a partition's replicas must have a majority that can lose one.
const OTHERS_MIN: usize = 2;

impl Node {
    /// One step for each replica of this node that is damaged or did not open. One that is open leaves like any that is
    /// placed elsewhere; one that is not damaged waits for the next start, or for a person who has it replaced.
    pub(super) async fn mend(&self, layout: &Layout) {
        let open = self.seats.all().into_iter().filter(|(seat, _)| seat.is_damaged());
        let open = open.map(|(seat, _)| (seat.key, None));
        let closed = self.hearing.unopened().into_iter().map(|(key, why)| (key, Some(why)));
        // Whoever leads can say who takes part. All are asked at once: where nobody leads, nobody else waits for it.
        let asked = open.chain(closed).map(async |(key, closed)| {
            let (hub, partition) = place_of(key);
            let members = tokio::time::timeout(MEMBERS_WAIT, self.members(hub, partition)).await;
            Some((key, closed, members.ok()?.ok()?))
        });
        for (key, closed, members) in join_all(asked).await.into_iter().flatten() {
            let place = place_of(key);
            // One may have begun blank while it was asked.
            if closed.is_some_and(|why| !self.hearing.unopened().contains(&(key, why))) {
                continue;
            }
            match (closed, stays(layout, place, key.replica)) {
                (None, _) | (Some(Broken::Damaged(_)), true) => {
                    self.give_up(layout, place, key, &members).await
                }
                (Some(_), false) if has_left(&members, key.replica) => self.put_aside(place, key),
                (Some(_), _) => {}
            }
        }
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

    async fn give_up(
        &self,
        layout: &Layout,
        (hub, partition): (HubId, PartitionId),
        key: GroupKey,
        members: &Membership,
    ) {
        let Some(placement) = layout.placement(hub, partition) else { return };
        let Some(step) = without(placement, key.replica) else { return };
        if !can_go(layout, (hub, partition), members, key.replica) {
            return;
        }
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
        }
        self.catalog_moved();
    }

    /// A replica that has halted is a member no more: the partition can be opened here again, as another replica. Where
    /// its rows cannot be put aside it stays halted, until the next look.
    pub(super) fn put_aside(&self, place: (HubId, PartitionId), key: GroupKey) {
        let path = self.tables_path(place.0, place.1);
        if let Err(error) = copy::put_aside(&*self.platform.disk, &path, &path.with_extension("damaged")) {
            tracing::warn!(code = error.code(), %error, "the rows of a damaged replica do not go");
            return self.hearing.broke(place, Broken::Damaged(key));
        }
        self.forget(&[key]);
        self.hearing.mended(place);
        self.metrics.partitions.halted.dec();
    }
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
