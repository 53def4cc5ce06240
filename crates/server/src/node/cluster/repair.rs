//! Deletes and quarantines the data of local replicas. [`control::repair`] decides when a faulty replica is replaced.

use std::sync::PoisonError;

pub use control::repair::without;
use engine::id::HubId;
use storage::GroupKey;
use storage::tables::snapshot;

use super::Broken;
use crate::node::Node;
use crate::node::opening::place_of;
use crate::observe::codes;

impl Node {
    pub(super) fn mark_evicted(&self, key: GroupKey) {
        let ((hub, partition), code) = (place_of(key), codes::REPLICA_GIVEN_UP.id);
        tracing::warn!(
            code,
            hub = hub.0,
            partition = partition.0,
            replica = key.replica,
            "evicted a corrupt replica; it will be rebuilt from the healthy ones"
        );
        if let Some((replica, _)) = self.seats.find(key) {
            replica.damaged();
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

    /// A replica that has halted is a member no more: the partition can be opened here again, as another replica. Where
    /// its rows cannot be put aside it stays halted, until the next look.
    pub(super) fn quarantine(&self, key: GroupKey) {
        let place = place_of(key);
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
