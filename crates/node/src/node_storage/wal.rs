//! Opens the WAL of a starting node, and decides what its corruption means.

use std::path::Path;
use std::sync::Arc;

use engine::cluster_version::CLUSTER_VERSION;
use platform::disk::Disk;
use runtime::observe::codes;
use runtime::transport::cluster_version::ClusterVersion;
use storage::log::{Options, check_cluster_version};
use storage::{GroupKey, Recovered, Roster, Wal};

use crate::{Platform, StartError};

/// Opens the WAL, after checking that it is not of a later cluster version, because opening writes to it.
pub(crate) fn open_log(
    platform: &Platform,
    data_dir: &Path,
    options: Options,
    cluster_version: &ClusterVersion,
) -> Result<(Wal, Recovered), storage::Error> {
    let (disk, dir) = (&platform.disk, data_dir.join("log"));
    check_log_is_there(&**disk, data_dir)?;
    let noted = check_cluster_version(&**disk, &dir, CLUSTER_VERSION)?;
    let opened = Wal::open(Arc::clone(disk), &dir, options)?;
    cluster_version.persist_in(Arc::clone(disk), Arc::clone(&platform.clock), dir, noted);
    Ok(opened)
}

/// Fails if tables exist without a WAL. The WAL is created first, so it was lost; a new one would hinder restoring it.
pub fn check_log_is_there(disk: &dyn Disk, data_dir: &Path) -> Result<(), storage::Error> {
    let (path, tables) = (data_dir.join("log"), data_dir.join("tables"));
    if disk.exists(&path).unwrap_or(true) || !disk.list(&tables).is_ok_and(|files| !files.is_empty()) {
        return Ok(());
    }
    Err(storage::Error::Missing { path, why: "table files exist, so a WAL is expected".to_owned() })
}

/// Restricts subdirectories that earlier releases left readable by all users. The data directory itself may hold files
/// that other users need.
pub(crate) fn close_to_others(disk: &dyn Disk, data_dir: &Path) {
    for dir in ["log", "tables"].map(|own| data_dir.join(own)) {
        // A new node has no tables yet.
        if let Err(error) = disk.close_dir(&dir)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            let code = codes::DATA_OPEN.id;
            tracing::warn!(code, dir = %dir.display(), %error, "the data directory is readable by other users of this machine");
        }
    }
}

/// A cluster node salvages what it can of a corrupt WAL and leaves the rest to its peers. A single
/// node leaves its only copy for an operator to inspect.
pub fn salvage_wal(log: &mut Wal, found: &mut Recovered, has_others: bool) -> Result<(), StartError> {
    let is_complete = found.roster == Roster::Complete;
    if let Some((group, damage)) = found.quarantined.first_key_value().filter(|_| !has_others || !is_complete)
    {
        return Err(StartError::Damaged { group: format!("group {group}"), damage: damage.clone() });
    }
    if let Some(damage) = found.damage.last().filter(|_| !is_complete) {
        return Err(StartError::Damaged { group: "an unlisted group".to_owned(), damage: damage.clone() });
    }
    for (group, damage) in log.salvage(found)? {
        let code = codes::DAMAGE_HARMLESS.id;
        tracing::warn!(code, %group, %damage, "WAL corruption affects only obsolete records; the replica continues");
    }
    Ok(())
}

/// Removes corrupt groups that have a local successor: corruption hid their destruction, and the table file is the
/// successor's. A corrupt successor counts too, since it is created only after its predecessor has left the group.
pub fn take_replaced(found: &mut Recovered) -> Vec<GroupKey> {
    let is_replaced = |old: &GroupKey| {
        let mut here = found.groups.keys().chain(found.quarantined.keys());
        here.any(|new| new.partition == old.partition && new.replica > old.replica)
    };
    let replaced: Vec<GroupKey> = found.quarantined.keys().copied().filter(is_replaced).collect();
    for group in &replaced {
        found.quarantined.remove(group);
        found.remains.remove(group);
    }
    replaced
}
