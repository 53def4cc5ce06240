//! Names a replica's WAL records and table file, and deletes them.

use std::path::PathBuf;
use std::sync::PoisonError;

use control::replicas::place_of;
use engine::id::{HubId, Lineage, PartitionId};
use partition::log_writer;
use replication::ReplicaId;
use storage::tables::snapshot;
use storage::{GroupKey, Record};

use crate::node_storage::NodeStorage;

impl NodeStorage {
    /// The file with a partition's committed rows.
    pub(crate) fn tables_path(&self, key: GroupKey) -> PathBuf {
        self.config.node.data_dir.join("tables").join(tables_file(key))
    }

    /// The directory for table files that are being built from a backup.
    pub fn staging_dir(&self) -> PathBuf {
        self.config.node.data_dir.join("staging")
    }

    /// Where a restore builds a partition's table. A table file records its own name, so this is the final one.
    pub fn staged_path(&self, hub: HubId, partition: PartitionId, lineage: Lineage) -> PathBuf {
        self.staging_dir().join(tables_name(hub, partition, lineage))
    }

    /// Deletes the tables and logs of these replicas, and returns whether all are gone. If tables cannot be deleted
    /// the log stays too, so that the next start retries.
    pub(crate) fn delete_replicas(&self, groups: &[GroupKey]) -> bool {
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

    /// Ends the logs of these replicas, with one append per WAL.
    pub(crate) fn note_destroyed(&self, groups: Vec<GroupKey>) {
        let logged = groups.into_iter().filter(|group| !self.volatile.is_lost(*group));
        let (volatile, durable): (Vec<_>, Vec<_>) =
            logged.partition(|group| self.volatile.holds(place_of(*group).0));
        for groups in [volatile, durable] {
            let Some(log) = groups.first().map(|group| self.log_of(place_of(*group).0)) else { continue };
            let records = groups.into_iter().map(|group| Record::Destroyed { group }).collect();
            log.send(log_writer::Job::Append {
                owner: self.runners.next_address(),
                number: 0,
                records,
                needs_marker: false,
            });
        }
    }
}

/// The key of a replica's records in the WAL.
pub(crate) fn group_key(
    (hub, partition): (HubId, PartitionId),
    lineage: Lineage,
    replica: ReplicaId,
) -> GroupKey {
    GroupKey {
        partition: u64::from(hub.0) << 32 | u64::from(partition.0),
        lineage: lineage.0,
        replica: replica.0,
    }
}

/// The name of a replica's table file.
pub fn tables_file(key: GroupKey) -> String {
    let (hub, partition) = place_of(key);
    tables_name(hub, partition, Lineage(key.lineage))
}

pub(crate) fn tables_name(hub: HubId, partition: PartitionId, lineage: Lineage) -> String {
    match lineage.0 {
        1 => format!("hub-{hub}-partition-{partition}.redb"),
        later => format!("hub-{hub}-partition-{partition}-lineage-{later}.redb"),
    }
}
