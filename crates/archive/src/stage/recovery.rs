//! Builds the first table of a recovered partition. The sources are only read.
//!
//! The caller takes the rows with [`copy_replica`] or [`Source::stage`](super::Source::stage), calls [`replay_tail`],
//! and [`adopt`]s the table once the catalog has computed the channel repairs.

use std::path::Path;
use std::sync::Arc;

use engine::catalog::backup::CutPoint;
use engine::catalog::recovery::{AdoptedTable, CursorReport, PartitionRecovery, RecoveryJob};
use engine::id::LogId;
use engine::partition::command::Entry;
use engine::partition::{maintenance, view};
use platform::Disk;
use prost::Message;
use storage::tables::{Applied, Tables, snapshot};

use super::{Entries, StagedTable, table};
use crate::erasure::Erasures;
use crate::objects::{LogEntry, Manifest};
use crate::partition_log::PartitionLog;
use crate::{Archive, Error, Meter, mutants};

/// Contiguous entries of a sealed replica's log, committed or not.
#[derive(Clone, PartialEq, Message)]
pub struct SealedLog {
    /// The index of the first entry.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// Raft's own entries have no data.
    #[prost(message, repeated, tag = "2")]
    pub entries: Vec<LogEntry>,
}

impl SealedLog {
    fn get(&self, index: u64) -> Option<&LogEntry> {
        self.entries.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    /// The entries from `first` on, ending with the one that reaches `bytes_max`.
    #[must_use]
    pub fn page(&self, first: u64, bytes_max: usize) -> Self {
        let mut bytes = 0;
        let entries = (first..=u64::MAX).map_while(|index| self.get(index)).take_while(|entry| {
            let has_space = bytes < bytes_max;
            bytes += entry.encoded_len();
            has_space
        });
        Self { first, entries: entries.cloned().collect() }
    }
}

/// The newest position at or before `index` to which one partition can be restored, whatever the others hold.
///
/// If objects are lost, that can be before the end of the archive.
pub async fn archived_point(
    archive: &Archive,
    partition: u32,
    index: u64,
) -> Result<Option<CutPoint>, Error> {
    let found = PartitionLog::load(archive, partition).await?.last_reachable(index).await?;
    Ok(found.map(|(snapshot, index)| CutPoint { snapshot, index }))
}

/// The last entry to which one partition can be restored.
pub async fn last_archived(archive: &Archive, partition: u32) -> Result<Option<LogId>, Error> {
    if crate::fork::mixed_from(archive).await?.is_some() {
        return Err(Error::Forked(format!("archive {}", archive.id)));
    }
    last_through(archive, partition, u64::MAX).await
}

/// The entry at the [`archived_point`].
pub(super) async fn last_through(
    archive: &Archive,
    partition: u32,
    index: u64,
) -> Result<Option<LogId>, Error> {
    let Some(CutPoint { snapshot, index }) = archived_point(archive, partition, index).await? else {
        return Ok(None);
    };
    if snapshot == index {
        let (manifest, _) = archive.bucket.read::<Manifest>(&archive.manifest_path(partition, index)).await?;
        return Ok(Some(LogId { term: manifest.term, index }));
    }
    let meter = Meter::default();
    let mut entries = Entries::open(archive, partition, (index - 1, index), &meter).await?;
    Ok(entries.next_entry().await?.map(|(id, _)| id))
}

/// Copies the closed table file of a sealed replica to `to`, replacing any other, and verifies every row.
pub fn copy_replica(disk: &Arc<dyn Disk>, from: &Path, to: &Path) -> Result<(), storage::Error> {
    // Opening would create an empty table.
    if matches!(disk.exists(from), Ok(false)) {
        let why = "the recovery continues from its rows".to_owned();
        return Err(storage::Error::Missing { path: from.to_owned(), why });
    }
    let mut rows = snapshot::Rows::of(&Arc::new(Tables::open(Arc::clone(disk), from, table::options())?))?;
    let mut copy = snapshot::SnapshotWriter::begin(Arc::clone(disk), to, table::options())?;
    copy.put_all(&mut rows)?;
    let Applied { term, index, .. } = rows.applied();
    drop(copy.finish(Applied { term, index, ..Applied::default() }, rows.totals())?);
    snapshot::adopt(&**disk, to)
}

/// Durably applies the selected entries: those of `base` through `base_through`, then those of `tail`.
pub fn replay_tail(
    table: &mut StagedTable,
    part: &PartitionRecovery,
    (base, tail): (&SealedLog, &SealedLog),
) -> Result<CursorReport, Error> {
    let selected = &part.selected;
    let replay_through = |table: &mut StagedTable, last: u64| {
        for index in table.applied().index + 1..=last {
            let unusable = |why: &str| Error::Inconsistent(format!("entry {index} of the sealed log: {why}"));
            let log = if index <= selected.base_through { base } else { tail };
            let LogEntry { term, data } = log.get(index).ok_or_else(|| unusable("it is missing"))?;
            let entry = (!data.is_empty()).then(|| Entry::decode(data.clone())).transpose();
            let entry = entry.map_err(|why| unusable(&why.to_string()))?;
            table.replay(LogId { term: *term, index }, entry.as_ref())?;
        }
        table.view(maintenance::cursors)
    };
    let commit =
        if mutants::active("receipt-includes-the-tail") { selected.last.index } else { selected.commit };
    let committed = replay_through(table, commit)?;
    let complete_until = Some(table.view(view::meta)?.at.into());
    let mut cursors = replay_through(table, selected.last.index)?;
    for channel in &mut cursors {
        channel.committed = committed.iter().find(|it| it.peer == channel.peer).map_or(0, |it| it.sent);
    }
    check_position(table, part)?;
    table.checkpoint()?;
    Ok(CursorReport { partition: part.partition, cursors, complete_until })
}

/// Durably appends the entry that starts the new lineage to a table that [`replay_tail`] has finished.
pub fn adopt(
    mut table: StagedTable,
    job: &RecoveryJob,
    part: &PartitionRecovery,
    erasures: &Erasures,
) -> Result<AdoptedTable, Error> {
    check_position(&table, part)?;
    let operation = if mutants::active("recovery-keeps-its-lineage") {
        maintenance::Operation::Freeze(job.freeze_reason())
    } else {
        job.adoption(part)
    };
    let erased = erasures.after(table.view(view::meta)?.at);
    Ok(AdoptedTable {
        partition: part.partition,
        digest: table.adopt(operation, part.selected.term, erased)?,
    })
}

fn check_position(table: &StagedTable, part: &PartitionRecovery) -> Result<(), Error> {
    let (found, selected) = (table.applied(), LogId::from(part.selected.last));
    if found == selected {
        Ok(())
    } else {
        Err(Error::Inconsistent(format!("the staged table ends at entry {found} instead of {selected}")))
    }
}
