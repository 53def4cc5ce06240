//! Deletes and quarantines the data of local replicas. [`control::repair`] decides when a faulty replica is replaced.

use std::sync::PoisonError;

pub use control::repair::without;
use engine::id::HubId;
use runtime::observe::codes;
use storage::GroupKey;
use storage::tables::snapshot;

use crate::Node;
use crate::cluster::Broken;
use crate::replicas::opening::place_of;

impl Node {
    pub(crate) fn mark_evicted(&self, key: GroupKey) {
        if self.volatile.is_lost(key) {
            return;
        }
        let ((hub, partition), code) = (place_of(key), codes::REPLICA_GIVEN_UP.id);
        tracing::warn!(
            code,
            hub = hub.0,
            partition = partition.0,
            replica = key.replica,
            "evicted a corrupt replica; it will be rebuilt from the healthy ones"
        );
        if let Some((replica, _)) = self.registry.find(key) {
            replica.damaged();
        }
    }

    /// Deletes all replicas of a removed hub, including unopened ones: a corrupt replica keeps the WAL from freeing
    /// segments.
    pub(crate) fn forget_replicas(&self, hub: HubId) {
        let registry = self.registry.take_hub(hub);
        let mut groups: Vec<GroupKey> = registry.iter().map(|replica_handle| replica_handle.key).collect();
        let mut halted = registry.iter().filter(|replica_handle| replica_handle.has_halted()).count();
        groups.extend(self.recovered_of(|(of, _)| of == hub));
        for (key, _) in self.peer_handler.unopened().into_iter().filter(|(key, _)| place_of(*key).0 == hub) {
            self.peer_handler.mark_repaired(place_of(key));
            groups.extend(Some(key).filter(|key| !groups.contains(key)));
            halted += usize::from(!self.volatile.is_lost(key));
        }
        for key in self.peer_handler.ended.take_hub(hub) {
            groups.extend(Some(key).filter(|key| !groups.contains(key)));
        }
        self.forget(&groups);
        self.volatile.forget_hub(hub);
        self.metrics.partitions.halted.dec_by(i64::try_from(halted).unwrap_or(0));
    }

    /// Deletes the tables and logs of these replicas, and returns whether all are gone. If tables cannot be deleted
    /// the log stays too, so that the next start retries.
    pub(crate) fn forget(&self, groups: &[GroupKey]) -> bool {
        let mut gone = Vec::new();
        for group in groups {
            self.recovered.lock().unwrap_or_else(PoisonError::into_inner).remove(group);
            let path = self.tables_path(*group);
            match snapshot::remove(&*self.disk_of(place_of(*group).0), &path) {
                Ok(()) => gone.push(*group),
                Err(error) => {
                    tracing::warn!(code = "OL-1004", path = %path.display(), %error, "cannot delete the tables of a replica");
                }
            }
        }
        gone.iter().for_each(|key| self.volatile.forget(*key));
        let are_gone = gone.len() == groups.len();
        self.note_destroyed(gone);
        are_gone
    }

    /// Moves the tables of a replica that has left its group to `*.damaged`, so that a new replica can open here. On
    /// failure the replica stays halted and the next round retries.
    pub(crate) fn quarantine(&self, key: GroupKey) {
        let place = place_of(key);
        let path = self.tables_path(key);
        if !self.volatile.holds(place.0)
            && let Err(error) =
                snapshot::move_aside(&*self.platform.disk, &path, &path.with_extension("damaged"))
        {
            tracing::warn!(code = error.code(), %error, "cannot move the tables of a corrupt replica");
            return self.peer_handler.broke(place, Broken::Damaged(key));
        }
        if !self.forget(&[key]) {
            return self.peer_handler.broke(place, Broken::Damaged(key));
        }
        self.peer_handler.mark_repaired(place);
        self.metrics.partitions.halted.dec_by(i64::from(!self.volatile.is_lost(key)));
    }
}
