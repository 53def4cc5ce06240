//! Tracks snapshots that do not fit on this node's disk.
//!
//! The node reports the shortage so that placement avoids it, and [`control::repair`] relocates the replica. A disk
//! too full for the WAL is handled in `partition::log_writer`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use runtime::observe::codes;
use storage::GroupKey;

use crate::replica::ReplicaHandle;

/// When a shortage expires even without more free space: the partition may have shrunk.
const LACKS_MAX: Duration = Duration::from_secs(24 * 3_600);

/// Replicas whose snapshot did not fit. An entry outlives its replica. Clones share one table.
#[derive(Debug, Clone, Default)]
pub struct SpaceShortages(Arc<Mutex<BTreeMap<GroupKey, Shortage>>>);

#[derive(Debug)]
struct Shortage {
    /// The free bytes below which a retry is pointless.
    needed: u64,
    /// The expiry time, set at the first lookup.
    until: Option<Duration>,
}

impl SpaceShortages {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupKey, Shortage>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a snapshot of this size may fit. Starting one that cannot would use up the WAL's space.
    pub fn admits(&self, replica_handle: &ReplicaHandle, bytes: u64) -> bool {
        let may_fit = free_beside(replica_handle).is_none_or(|free| bytes <= free);
        if !may_fit {
            self.found_none(replica_handle, bytes);
        }
        may_fit
    }

    /// Records a discarded snapshot. Its file exceeds the size of its rows by an unknown amount.
    pub fn failed(&self, replica_handle: &ReplicaHandle, error: &storage::Error) {
        if matches!(error, storage::Error::Full { .. }) {
            self.found_none(
                replica_handle,
                free_beside(replica_handle).unwrap_or(0).saturating_mul(2).max(1),
            );
        }
    }

    /// Logs only once, because the leader offers the snapshot every other second.
    fn found_none(&self, replica_handle: &ReplicaHandle, needed: u64) {
        if self.lacks(replica_handle.key, needed) {
            let (code, hub, partition) =
                (codes::ROWS_TOO_LARGE.id, replica_handle.hub.0, replica_handle.partition.0);
            tracing::warn!(code, hub, partition, needed, "not enough disk space for a snapshot");
        }
    }

    /// Records a shortage, and returns whether it is new.
    fn lacks(&self, key: GroupKey, needed: u64) -> bool {
        let mut lacks = self.lock();
        // Another snapshot may have used part of the space this time.
        let needed = lacks.get(&key).map_or(needed, |before| before.needed.max(needed));
        lacks.insert(key, Shortage { needed, until: None }).is_none()
    }

    /// Clears the shortage after a complete transfer.
    pub(crate) fn fitted(&self, replica_handle: &ReplicaHandle) {
        self.lock().remove(&replica_handle.key);
    }

    /// Whether no shortage is recorded.
    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// The replicas that still do not fit.
    pub fn lacking(&self, free: u64, now: Duration) -> Vec<GroupKey> {
        let mut lacks = self.lock();
        lacks.retain(|_, lack| free < lack.needed && now < *lack.until.get_or_insert(now + LACKS_MAX));
        lacks.keys().copied().collect()
    }
}

fn free_beside(replica_handle: &ReplicaHandle) -> Option<u64> {
    replica_handle.disk.free_bytes(replica_handle.path.parent().unwrap_or(Path::new(""))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortage_ends_when_space_is_freed_or_after_a_day() {
        let key = GroupKey { partition: 1 << 32, lineage: 1, replica: 4 };
        for (free, after, lacks) in
            [(199, LACKS_MAX / 2, true), (200, Duration::ZERO, false), (100, LACKS_MAX, false)]
        {
            let shortages = SpaceShortages::default();
            assert!(shortages.lacks(key, 200) && !shortages.lacks(key, 150), "it is reported once");
            assert_eq!(shortages.lacking(100, Duration::ZERO), [key]);
            assert_eq!(shortages.lacking(free, after).contains(&key), lacks, "{free} bytes after {after:?}");
        }
    }
}
