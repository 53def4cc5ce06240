//! The only durable trace of volatile replicas: `DATA_DIR/volatile/HUB-PARTITION` names the one that last opened here.
//!
//! A marker is synced before its replica opens, and deleted only when the replica can never be placed again. A later
//! process therefore never reopens that id with an empty log, in which it could vote twice or elect a leader that lacks
//! committed entries.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use control::replicas::place_of;
use engine::id::{HubId, Lineage, PartitionId};
use engine::serving::Group;
use platform::{Disk, Mode};
use replication::ReplicaId;
use storage::GroupKey;

use crate::node_storage::files::group_key;
use crate::system::files::replace;

#[derive(Debug)]
pub(super) struct Markers {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) directory: PathBuf,
}

impl Markers {
    fn path(&self, (hub, partition): Group) -> PathBuf {
        self.directory.join(format!("{}-{}", hub.0, partition.0))
    }

    /// Fails on a corrupt marker, because ignoring it would be unsafe.
    pub(super) fn read_all(&self) -> io::Result<Vec<GroupKey>> {
        let paths =
            if self.disk.exists(&self.directory)? { self.disk.list(&self.directory)? } else { Vec::new() };
        let mut keys = Vec::new();
        for path in paths {
            let Some(group) = group_of(&path) else { continue };
            let (mut lineage, mut replica, mut check) = ([0; 8], [0; 8], [0; 8]);
            let file = self.disk.open(&path, Mode::Read)?;
            let parts = [(&mut lineage, 0), (&mut replica, 8), (&mut check, 16)];
            let read = parts.into_iter().try_for_each(|(part, offset)| file.read_at(part, offset));
            let [lineage, replica, check] = [lineage, replica, check].map(u64::from_be_bytes);
            if read.is_err() || check != !(lineage ^ replica) {
                return Err(io::Error::other(format!("{} is corrupt or unreadable", path.display())));
            }
            keys.push(group_key(group, Lineage(lineage), ReplicaId(replica)));
        }
        Ok(keys)
    }

    pub(super) fn write(&self, key: GroupKey) -> io::Result<()> {
        let bytes = [key.lineage, key.replica, !(key.lineage ^ key.replica)].map(u64::to_be_bytes);
        replace(&*self.disk, &self.path(place_of(key)), bytes.as_flattened())?;
        self.directory.parent().map_or(Ok(()), |parent| self.disk.sync_dir(parent))
    }

    /// A marker that remains is harmless: the next start finds its replica lost, and deletes it again.
    pub(super) fn remove(&self, group: Group) {
        drop(self.disk.remove(&self.path(group)));
    }
}

fn group_of(path: &Path) -> Option<Group> {
    let (hub, partition) = path.file_name()?.to_str()?.split_once('-')?;
    Some((HubId(hub.parse().ok()?), PartitionId(partition.parse().ok()?)))
}
