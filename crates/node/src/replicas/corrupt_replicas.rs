//! Wipes and resyncs local replicas whose log is corrupt and whose group has no leader.
//!
//! Without a leader, `repair` cannot replace them. Such a replica is *covered* once a candidate shows that it has
//! every entry the replica had. The replica then wipes its data, and the elected leader resyncs it. This works
//! without the catalog, which may itself be affected. `replication::CorruptReplica` has the safety argument.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use control::replicas::{ReplicaSpec, place_of, replica_to_open};
use engine::catalog::CATALOG;
use engine::id::{HubId, NodeId, PartitionId};
use platform::Disk;
use replication::{CorruptReplica, LogId, ReplicaId};
use runtime::observe::codes;
use runtime::transport::frame::Raft;
use storage::tables::snapshot;
use storage::{GroupKey, SurvivingTail};
use tokio::sync::Notify;

use crate::catalog::layout::Layout;
use crate::replicas::Replicas;
use crate::replicas::closed::ClosedReason;

/// The local replicas whose log is corrupt.
#[derive(Debug, Default)]
pub struct CorruptReplicas {
    inside: Mutex<Inner>,
    covered: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    all: BTreeMap<GroupKey, CorruptReplica>,
    /// Newly covered replicas, each with the log position below which it must not vote.
    covered: BTreeMap<GroupKey, LogId>,
}

impl CorruptReplicas {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Every update leaves the state consistent, so poisoning is harmless.
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records what WAL recovery salvaged of the corrupt groups.
    pub fn found(&self, remains: &BTreeMap<GroupKey, SurvivingTail>) {
        let all =
            remains.iter().filter_map(|(key, remains)| Some((*key, CorruptReplica::of(*key, remains)?)));
        self.lock().all = all.collect();
    }

    /// Removes a replica's salvaged state, which its new log holds from then on.
    pub fn take(&self, key: GroupKey) -> Option<CorruptReplica> {
        self.lock().all.remove(&key)
    }

    /// Whether this replica's log was found corrupt.
    pub fn contains(&self, key: GroupKey) -> bool {
        self.lock().all.contains_key(&key)
    }

    /// Checks whether a message to an unopened replica covers it.
    pub fn on_message(&self, message: &Raft) {
        let Inner { all, covered } = &mut *self.lock();
        for (key, corrupt) in all.iter() {
            let is_match = place_of(*key) == (HubId(message.hub), PartitionId(message.partition));
            if is_match && corrupt.is_covered_by(ReplicaId(message.from), message.bytes.clone()) {
                covered.insert(*key, corrupt.floor());
                self.covered.notify_one();
            }
        }
    }

    /// The replicas covered since the last call, with their voting floors.
    pub fn take_covered(&self) -> BTreeMap<GroupKey, LogId> {
        std::mem::take(&mut self.lock().covered)
    }
}

impl Replicas {
    /// Wipes and reopens covered replicas. Never returns. Candidates repeat their requests, so a failed attempt needs
    /// no retry of its own.
    pub(crate) async fn resync_corrupt_replicas(&self) {
        let corrupt_replicas = &self.corrupt_replicas;
        loop {
            corrupt_replicas.covered.notified().await;
            for (key, floor) in corrupt_replicas.take_covered() {
                if self.closed.unopened().contains(&(key, ClosedReason::Damaged(key))) {
                    self.wipe_and_resync(key, floor);
                }
            }
        }
    }

    fn wipe_and_resync(&self, key: GroupKey, floor: LogId) {
        let (layout, place @ (id, partition)) = (self.catalog.cached(), place_of(key));
        let hub = layout.hubs.iter().find(|hub| hub.id == id);
        let Some(replica_spec) = resync_spec(&layout, key, self.gateway.me(), self.gateway.leader_of(place))
        else {
            return;
        };
        if (hub.is_none() && id != CATALOG) || self.check_lineage(key).is_err() {
            return;
        }
        let path = self.storage.tables_path(key);
        if let Err(error) = tokio::task::block_in_place(|| clear(&*self.platform.disk, &path, floor)) {
            return tracing::warn!(code = error.code(), %error, "cannot move the tables of a corrupt replica");
        }
        self.closed.mark_repaired(place);
        self.open_replica(place, &replica_spec, hub);
        if self.registry.get(id, partition).is_none() && !self.closed.must_stay_closed(id, partition) {
            // For example, the disk is full.
            return self.closed.keep_closed(place, ClosedReason::Damaged(key));
        }
        self.metrics.partitions.halted.dec();
        tracing::warn!(
            code = codes::REPLICA_BLANK.id,
            hub = id.0,
            partition = partition.0,
            replica = key.replica,
            "wiped a corrupt replica to resync it: its group has no leader, and a candidate has all its entries"
        );
    }
}

/// How to reopen a covered replica. `None` if a `leader` can replace it instead, or the layout lacks its group.
pub fn resync_spec(
    layout: &Layout,
    key: GroupKey,
    here: NodeId,
    leader: Option<NodeId>,
) -> Option<ReplicaSpec> {
    match place_of(key) {
        _ if leader.is_some() => None,
        (CATALOG, _) => Some(ReplicaSpec { replica: ReplicaId(key.replica), ..ReplicaSpec::first() }),
        place => replica_to_open(layout, place, here, &[key.replica]),
    }
}

/// Durably moves the tables at `path` aside, since they would be ahead of an empty log. They are kept for diagnosis.
/// The name includes `floor`, so that a second attempt does not overwrite them with its empty file.
pub fn clear(disk: &dyn Disk, path: &Path, floor: LogId) -> Result<(), storage::Error> {
    let damaged_path = path.with_extension(format!("{}.damaged", floor.index));
    let unknown = |source| storage::Error::Io { doing: "look for", path: damaged_path.clone(), source };
    if disk.exists(&damaged_path).map_err(unknown)? {
        snapshot::remove(disk, path)
    } else {
        snapshot::move_aside(disk, path, &damaged_path)
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimDisk;

    use super::*;

    #[test]
    fn second_wipe_preserves_the_tables_that_the_first_moved_aside() {
        let (disk, path) = (SimDisk::new(1), Path::new("/tables/one.redb"));
        disk.create_dir_all(Path::new("/tables")).expect("a directory");
        for rows in [&b"all rows"[..], b"none"] {
            let file = disk.open(path, platform::Mode::Create).expect("a file");
            file.write_at(rows, 0).expect("it is written");
            clear(&disk, path, LogId { term: 2, index: 7 }).expect("they go");
            assert_eq!(disk.contents(path), None);
        }
        assert_eq!(disk.contents(Path::new("/tables/one.7.damaged")), Some(b"all rows".to_vec()));
    }
}
