//! Removes from this node's files what an erasure has removed from a hub's rows.
//!
//! Nothing here looks for the erased bytes. Each file that may hold them is rewritten from its live contents, or deleted.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use archive::mutants;
use control::replicas::place_of;
use engine::catalog::{CATALOG, HubView};
use engine::id::HubId;
use partition::erasure::CheckpointPause;
use partition::jobs::StoreJob;
use storage::GroupKey;
use storage::tables::Rewritten;
use tokio::task::{block_in_place, spawn_blocking};

use super::Replicas;
use crate::jobs::JobError;

const POLL: Duration = Duration::from_millis(50);
/// How long the replicas get before the attempt fails with the name of one that is behind.
const COMPACTION_WAIT: Duration = Duration::from_secs(10);

/// The data that must not stay on a node.
#[derive(Debug)]
pub struct Erased<'a> {
    /// The hub, unless it has been removed.
    pub hub: Option<&'a HubView>,
    /// By partition: the index of the last step of an erasure.
    pub indexes: &'a [u64],
    /// The hubs that exist. What is left of any other may be an earlier copy of the hub.
    pub existing: BTreeSet<HubId>,
}

impl Erased<'_> {
    fn is_own(&self, hub: HubId) -> bool {
        self.hub.is_some_and(|it| it.id == hub)
    }

    fn is_removed(&self, hub: HubId) -> bool {
        hub != CATALOG && !self.existing.contains(&hub)
    }

    /// Whether a table file or a quarantined log of this name may hold the data.
    fn concerns(&self, path: &Path) -> bool {
        let name = path.file_name().and_then(|it| it.to_str()).unwrap_or_default();
        let hub = name.strip_prefix("hub-").and_then(|it| it.split('-').next()?.parse().ok()).map(HubId);
        hub.is_some_and(|hub| self.is_own(hub) || self.is_removed(hub))
    }
}

fn not_open(key: GroupKey) -> JobError {
    let partition = place_of(key).1;
    JobError(format!(
        "its replica of partition {partition} is closed or has halted; see `outlast health show`"
    ))
}

impl Replicas {
    /// Cleans the WAL, the table files and the quarantine. It is safe to repeat.
    pub async fn erase(&self, erased: &Erased<'_>) -> Result<(), JobError> {
        let replicas = self.discard_logs(erased).await?;
        if !mutants::active("erased-rows-left-in-tables") {
            for key in replicas {
                self.rewrite_tables(key).await?;
            }
        }
        let log = self.storage.log.clone();
        if !mutants::active("erased-entries-left-in-the-wal")
            && !spawn_blocking(move || log.erase()).await??
        {
            return Err(JobError("its WAL has a corrupt record; see `outlast health show`".to_owned()));
        }
        if !mutants::active("erased-data-left-in-quarantine") {
            block_in_place(|| self.delete_copies(erased))?;
        }
        Ok(())
    }

    /// Waits until the WAL has no live entry with the data. Returns the hub's replicas, unless they are in memory.
    async fn discard_logs(&self, erased: &Erased<'_>) -> Result<Vec<GroupKey>, JobError> {
        let deadline = self.platform.clock.monotonic() + COMPACTION_WAIT;
        loop {
            let groups = block_in_place(|| self.storage.log.compacted());
            let groups = groups.ok_or_else(|| JobError("it is stopping".to_owned()))?;
            let mut behind = None;
            for (&key, &compacted) in &groups {
                let (hub, partition) = place_of(key);
                let index = erased.indexes.get(partition.0 as usize).copied().unwrap_or_default();
                if erased.is_removed(hub) {
                    behind =
                        Some(format!("it has not deleted its replicas of the removed task hub {hub} yet"));
                } else if erased.is_own(hub) && compacted < index {
                    let (_, address) = self.registry.find(key).ok_or_else(|| not_open(key))?;
                    address.visit(move |it| it.discard_log(index)).await.map_err(|_| not_open(key))??;
                    behind = Some(format!(
                        "its replica of partition {partition} is catching up, or keeps its log for the backup or, as a \
                         witness, for a voter that is down"
                    ));
                }
            }
            match behind {
                None => {
                    return Ok(groups.into_keys().filter(|key| erased.is_own(place_of(*key).0)).collect());
                }
                Some(why) if self.platform.clock.monotonic() >= deadline => return Err(JobError(why)),
                Some(_) => tokio::time::sleep(POLL).await,
            }
        }
    }

    async fn rewrite_tables(&self, key: GroupKey) -> Result<(), JobError> {
        let (replica, address) = self.registry.find(key).ok_or_else(|| not_open(key))?;
        let pause = CheckpointPause::default();
        let rows = loop {
            let pause = Arc::clone(&pause);
            match address.visit(move |it| it.rows_to_rewrite(&pause)).await.map_err(|_| not_open(key))?? {
                Some(rows) => break rows,
                None => tokio::time::sleep(POLL).await,
            }
        };
        // Deleting a large file is slow, so its last handle must not be the runner's.
        let original = replica.tables();
        let rewritten = spawn_blocking(move || Rewritten::of(rows)).await??;
        let (stores, disk_short) = (self.storage.stores.clone(), self.storage.disk_short(place_of(key).0));
        let adopted = address.visit(move |partition| {
            let tables = partition.adopt_rewritten(rewritten)?;
            if let Some(tables) = &tables {
                stores.send(StoreJob::Opened(Arc::downgrade(tables), disk_short));
                replica.holds(tables);
            }
            Ok::<_, storage::Error>(tables.is_some())
        });
        let is_adopted = adopted.await.map_err(|_| not_open(key))??;
        block_in_place(|| drop(original));
        let overtaken =
            || JobError(format!("partition {} has received a snapshot meanwhile", place_of(key).1));
        is_adopted.then_some(()).ok_or_else(overtaken)
    }

    /// Deletes the damaged tables and the quarantined replicas, and the WAL that a cluster recovery has set aside.
    fn delete_copies(&self, erased: &Erased<'_>) -> io::Result<()> {
        let (disk, data) = (&*self.platform.disk, &self.config.node.data_dir);
        let list = |dir: &Path| match disk.list(dir) {
            Err(why) if matches!(why.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                Ok(Vec::new())
            }
            listed => listed,
        };
        let ends_with = |path: &PathBuf, extension: &str| path.extension().is_some_and(|it| it == extension);
        let mut files = list(&data.join("tables"))?;
        files.retain(|it| erased.concerns(it) && (ends_with(it, "damaged") || is_draft(it)));
        for path in list(&data.join("quarantine"))? {
            files.extend(list(&path.join("log"))?);
            files.extend(list(&path.join("tables"))?.into_iter().filter(|it| erased.concerns(it)));
            // A seal holds only positions, and keeps its replica closed.
            files.extend(Some(path).filter(|it| erased.concerns(it) && !ends_with(it, "seal")));
        }
        for file in files {
            disk.remove(&file)?;
            disk.sync_dir(file.parent().unwrap_or(data))?;
        }
        Ok(())
    }
}

/// Whether a crash has left this file during a rewrite.
fn is_draft(path: &Path) -> bool {
    path.to_str().is_some_and(|it| it.ends_with(".rewrite.copy"))
}
