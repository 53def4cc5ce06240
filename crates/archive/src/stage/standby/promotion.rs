//! Turns a standby's tables into the first state of a new lineage.

use std::path::{Path, PathBuf};

use engine::catalog::backup::CutPoint;
use engine::cluster_version::CLUSTER_VERSION;
use engine::partition::maintenance::Operation;
use storage::tables::snapshot;

use super::tail::Tail;
use super::{Standby, TableSet, is_adopted};
use crate::link::StandbyCut;
use crate::stage::{Entries, Source, StagedTable};
use crate::{Archive, Error, Meter};

impl Standby {
    /// Brings each table of `set` to exactly this cut, starts the new lineage in it, and moves it to its target.
    ///
    /// It can be repeated after a crash. Only a table that is missing or at another cut needs the archive.
    pub async fn promote(
        &mut self,
        (set, archive): (&TableSet, Result<Archive, Error>),
        cut: &StandbyCut,
        targets: &[PathBuf],
        meter: &Meter,
    ) -> Result<(), Error> {
        let (paths, mut wal) = (self.paths(set), Vec::new());
        if cut.indexes.len() != paths.len() || targets.len() != paths.len() {
            return Err(Error::Inconsistent(format!("the cut does not have {} partitions", paths.len())));
        }
        let mut open = if self.holds(set) { std::mem::take(&mut self.tails) } else { Vec::new() }.into_iter();
        if open.len() == 0 {
            wal = self.recover()?.filter(|_| self.holds(set)).unwrap_or_default();
        }
        // All tables reach the cut before the first is changed, so that a failing store leaves a usable copy.
        let mut ready = Vec::new();
        for ((partition, index), (path, target)) in (0..).zip(&cut.indexes).zip(paths.iter().zip(targets)) {
            let mut tail = open.next().or_else(|| Some(Tail::new(partition, self.open_table(path)?, &wal)));
            if self.disk.exists(target).unwrap_or(false) {
                continue;
            }
            if tail.as_mut().is_some_and(|it| is_adopted(&mut it.table, cut.adopted.lineage)) {
                ready.push((None, path.clone(), target));
                continue;
            }
            let table =
                tail.and_then(|mut it| it.apply(&[], *index, CLUSTER_VERSION).ok().map(|()| it.table));
            let (table, path) = match table {
                Some(table) if table.applied().index == *index => (table, path.clone()),
                table => self.reach(&archive.clone()?, (table, path), (partition, *index), meter).await?,
            };
            ready.push((Some(table), path, target));
        }
        for (table, path, target) in ready {
            if let Some(table) = table {
                table.adopt(Operation::Adopt(cut.adopted.clone()), 0, None)?;
            }
            snapshot::install(&*self.disk, &path, target)?;
        }
        Ok(())
    }

    /// Replays the archive up to an index, or else builds the table beside the old one.
    async fn reach(
        &self,
        archive: &Archive,
        (table, path): (Option<StagedTable>, &Path),
        (partition, index): (u32, u64),
        meter: &Meter,
    ) -> Result<(StagedTable, PathBuf), Error> {
        if let Some(mut table) = table.filter(|it| it.applied().index < index) {
            match catch_up(archive, &mut table, (partition, index), meter).await {
                Err(error) if error.is_damage() => {}
                outcome => return outcome.map(|()| (table, path.to_owned())),
            }
        }
        let (point, draft) = (cut_point(archive, partition, index).await?, super::draft_of(path));
        let table = Source::open(archive, partition, point, meter).await?.stage(&self.disk, &draft).await?;
        Ok((table, draft))
    }
}

async fn catch_up(
    archive: &Archive,
    table: &mut StagedTable,
    to: (u32, u64),
    meter: &Meter,
) -> Result<(), Error> {
    let mut entries = Entries::open(archive, to.0, (table.applied().index, to.1), meter).await?;
    while let Some((id, entry)) = entries.next_entry().await? {
        table.replay(id, entry.as_ref())?;
    }
    Ok(())
}

/// Pairs an index that a standby has reached with the newest snapshot that leads to it.
pub async fn cut_point(archive: &Archive, partition: u32, index: u64) -> Result<CutPoint, Error> {
    let snapshots = archive.bucket.list_indexes(&archive.partition_path(partition, "snapshots")).await?;
    Ok(CutPoint { snapshot: snapshots.into_keys().rfind(|it| *it <= index).unwrap_or(0), index })
}
