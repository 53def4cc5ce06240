//! A replica whose rows do not fit on this node's disk goes to another node.
//!
//! The node says that it lacks room, so that it is chosen for nothing more, and then asks the catalog for the move that
//! would follow its loss. Only a replica that does not vote yet goes so: the one whose place it was to take votes on.
//! Not here: a disk that has no room for the log (`log_writer`), and the copy itself (`snapshots`).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use storage::GroupKey;

use crate::health::Condition;
use crate::node::Node;
use crate::observe::codes;
use crate::partition::replica::ReplicaHandle;

/// After so long a node is tried again with the room that it has: there may be fewer rows by then.
const LACKS_MAX: Duration = Duration::from_secs(24 * 3_600);

/// Replicas whose copy has found no room here; they are kept in mind when they have left. Clones share one table.
#[derive(Debug, Clone, Default)]
pub(crate) struct SpaceShortages(Arc<Mutex<BTreeMap<GroupKey, Lack>>>);

#[derive(Debug)]
struct Lack {
    /// With fewer free bytes than these there is no use in trying.
    needed: u64,
    /// When it is forgotten, as soon as that was looked up.
    until: Option<Duration>,
}

impl SpaceShortages {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupKey, Lack>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a copy of so many bytes of rows may fit. One that cannot is not begun: it would take the log's room.
    pub(super) fn admits(&self, seat: &ReplicaHandle, bytes: u64) -> bool {
        let may_fit = free_beside(seat).is_none_or(|free| bytes <= free);
        if !may_fit {
            self.found_none(seat, bytes);
        }
        may_fit
    }

    /// A copy has failed, and was thrown away. Its file is larger than its rows, and nobody knows by how much.
    pub(super) fn failed(&self, seat: &ReplicaHandle, error: &storage::Error) {
        if matches!(error, storage::Error::Full { .. }) {
            self.found_none(seat, free_beside(seat).unwrap_or(0).saturating_mul(2).max(1));
        }
    }

    /// It is told once: the copy is offered every other second.
    fn found_none(&self, seat: &ReplicaHandle, needed: u64) {
        if self.lacks(seat.key, needed) {
            let (code, hub, partition) = (codes::ROWS_TOO_LARGE.id, seat.hub.0, seat.partition.0);
            tracing::warn!(code, hub, partition, needed, "the disk has no room for the rows of a replica");
        }
    }

    /// Whether that is news.
    fn lacks(&self, key: GroupKey, needed: u64) -> bool {
        let mut lacks = self.lock();
        // Another copy may have had some of the room this time.
        let needed = lacks.get(&key).map_or(needed, |before| before.needed.max(needed));
        lacks.insert(key, Lack { needed, until: None }).is_none()
    }

    /// A copy is whole.
    pub(super) fn fitted(&self, seat: &ReplicaHandle) {
        self.lock().remove(&seat.key);
    }

    /// Those that would not fit now either.
    fn lacking(&self, free: u64, now: Duration) -> Vec<GroupKey> {
        let mut lacks = self.lock();
        lacks.retain(|_, lack| free < lack.needed && now < *lack.until.get_or_insert(now + LACKS_MAX));
        lacks.keys().copied().collect()
    }
}

fn free_beside(seat: &ReplicaHandle) -> Option<u64> {
    seat.disk.free_bytes(seat.path.parent().unwrap_or(Path::new(""))).ok()
}

impl Node {
    pub(super) fn without_room(&self) -> Vec<GroupKey> {
        if self.hearing.room.lock().is_empty() {
            return Vec::new();
        }
        let free = self.platform.disk.free_bytes(&self.config.node.data_dir).unwrap_or(0);
        self.hearing.room.lacking(free, self.platform.clock.monotonic())
    }

    /// That copies have found no room here, while that holds.
    pub fn lack_of_room(&self) -> Option<Condition> {
        let (count, directory) = (self.without_room().len(), self.config.node.data_dir.display());
        (count > 0).then(|| Condition {
            code: &codes::ROWS_TOO_LARGE,
            detail: format!(
                "the disk of {directory} had no room for the rows of {count} replicas; the log names them"
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_room_ends_with_the_room_or_after_a_day() {
        let key = GroupKey { partition: 1 << 32, lineage: 1, replica: 4 };
        for (free, after, lacks) in
            [(199, LACKS_MAX / 2, true), (200, Duration::ZERO, false), (100, LACKS_MAX, false)]
        {
            let room = SpaceShortages::default();
            assert!(room.lacks(key, 200) && !room.lacks(key, 150), "it is told once");
            assert_eq!(room.lacking(100, Duration::ZERO), [key]);
            assert_eq!(room.lacking(free, after).contains(&key), lacks, "{free} bytes after {after:?}");
        }
    }
}
