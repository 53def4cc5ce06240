//! Deletes and quarantines the data of local replicas. [`control::repair`] decides when a faulty replica is replaced.

use control::replicas::place_of;
use engine::id::HubId;
use runtime::health::Condition;
use runtime::observe::codes;
use storage::GroupKey;
use storage::tables::snapshot;

use crate::replicas::Replicas;
use crate::replicas::closed::ClosedReason;

impl Replicas {
    pub(crate) fn mark_evicted(&self, key: GroupKey) {
        if self.storage.volatile.is_lost(key) {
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
        groups.extend(self.storage.recovered_of(|(of, _)| of == hub));
        for (key, _) in self.closed.unopened().into_iter().filter(|(key, _)| place_of(*key).0 == hub) {
            self.closed.mark_repaired(place_of(key));
            groups.extend(Some(key).filter(|key| !groups.contains(key)));
            halted += usize::from(!self.storage.volatile.is_lost(key));
        }
        for key in self.ended.take_hub(hub) {
            groups.extend(Some(key).filter(|key| !groups.contains(key)));
        }
        self.storage.delete_replicas(&groups);
        self.storage.volatile.forget_hub(hub);
        self.metrics.partitions.halted.dec_by(i64::try_from(halted).unwrap_or(0));
    }

    /// Moves the tables of a replica that has left its group to `*.damaged`, so that a new replica can open here. On
    /// failure the replica stays halted and the next round retries.
    pub(crate) fn quarantine(&self, key: GroupKey) {
        let place = place_of(key);
        let path = self.storage.tables_path(key);
        if !self.storage.volatile.holds(place.0)
            && let Err(error) =
                snapshot::move_aside(&*self.platform.disk, &path, &path.with_extension("damaged"))
        {
            tracing::warn!(code = error.code(), %error, "cannot move the tables of a corrupt replica");
            return self.closed.keep_closed(place, ClosedReason::Damaged(key));
        }
        if !self.storage.delete_replicas(&[key]) {
            return self.closed.keep_closed(place, ClosedReason::Damaged(key));
        }
        self.closed.mark_repaired(place);
        self.metrics.partitions.halted.dec_by(i64::from(!self.storage.volatile.is_lost(key)));
    }

    /// Keeps the volatile replicas of earlier processes closed, until they are replaced. They do not count as halted,
    /// because every restart causes them, and a health error would stop a rolling upgrade.
    pub(crate) fn mark_lost_replicas(&self) {
        let (code, replicas) = (codes::VOLATILE_STATE_LOST.id, self.storage.volatile.lost.len());
        if replicas > 0 {
            tracing::warn!(
                code,
                replicas,
                "the restart discarded this node's replicas of volatile task hubs"
            );
        }
        for key in self.storage.volatile.lost.iter().filter(|_| self.gateway.is_clustered()) {
            self.closed.keep_closed(place_of(*key), ClosedReason::Damaged(*key));
        }
    }

    /// The health warning while lost replicas await their replacement.
    pub(crate) fn unreplaced_volatile(&self) -> Option<Condition> {
        let count =
            self.closed.unopened().iter().filter(|(key, _)| self.storage.volatile.is_lost(*key)).count();
        let detail = || format!("{count} volatile replicas are being replaced after a restart");
        (count > 0).then(|| Condition { code: &codes::VOLATILE_STATE_LOST, detail: detail() })
    }
}
