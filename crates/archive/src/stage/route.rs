//! Reaches an entry that precedes its archive's first snapshot, through the archives that its log continues.

use std::path::Path;
use std::sync::Arc;

use engine::catalog::backup::CutPoint;
use platform::Disk;

use super::recovery::last_through;
use super::salvage::{IntactEnd, damage, extent, intact_end, snapshots};
use super::{Entries, Source, StagedTable};
use crate::{Archive, Error, Meter};

/// A snapshot in an earlier archive, and the logs that follow it.
#[derive(Debug)]
pub struct Route<'a> {
    /// The archive with the snapshot.
    base: &'a Archive,
    partition: u32,
    point: CutPoint,
    /// The later archives, oldest first, each with the last index that it supplies.
    logs: Vec<(&'a Archive, u64)>,
    /// The archive and the index that were asked for.
    goal: (&'a Archive, u64),
}

impl<'a> Route<'a> {
    /// The route to `index` from the newest snapshot in the `earlier` archives, which are listed newest first.
    ///
    /// Where two logs overlap, the later one counts: only a copy of the cluster writes to an archive that it has left.
    pub async fn find(
        (archive, partition): (&'a Archive, u32),
        earlier: &'a [Archive],
        index: u64,
    ) -> Result<Option<Self>, Error> {
        if earlier.is_empty() {
            return Ok(None);
        }
        let (first, last) = extent(archive, partition).await?;
        let (goal, mut logs, mut limit) =
            ((archive, index), vec![(archive, last.min(index))], index.min(first - 1));
        for base in earlier {
            let (first, last) = extent(base, partition).await?;
            let index = last.min(limit);
            if let Some(snapshot) = snapshots(base, partition).await?.into_iter().rfind(|it| *it <= index) {
                return Ok(Some(Self { base, partition, point: CutPoint { snapshot, index }, logs, goal }));
            }
            logs.insert(0, (base, index));
            limit = limit.min(first - 1);
        }
        Ok(None)
    }

    /// How far the route is intact. It reads the later logs, and the objects of the base if `reads_base`.
    pub async fn intact_end(&self, reads_base: bool) -> Result<IntactEnd, Error> {
        let Self { base, partition, point, .. } = *self;
        let mut end = if !reads_base
            && let Ok(last) = damage(Box::pin(last_through(base, partition, point.index)).await)?
        {
            IntactEnd { last, ..IntactEnd::default() }
        } else {
            Box::pin(intact_end(base, partition, point.index)).await?
        };
        for &(archive, last) in &self.logs {
            if end.damage.is_none() {
                end.read_on(archive, partition, last).await?;
            }
        }
        Ok(end)
    }

    /// Builds the table at the last entry that the base supplies.
    pub async fn stage_base(
        &self,
        (disk, path): (&Arc<dyn Disk>, &Path),
        meter: &Meter,
    ) -> Result<StagedTable, Error> {
        Source::open(self.base, self.partition, self.point, meter).await?.stage(disk, path).await
    }

    /// Applies the later logs to that table. The first entry of each carries the leader's digest, which checks it.
    pub async fn replay(&self, table: &mut StagedTable, meter: &Meter) -> Result<(), Error> {
        for &(archive, last) in self.logs.iter().chain([&self.goal]) {
            let mut entries =
                Entries::open(archive, self.partition, (table.applied().index, last), meter).await?;
            while let Some((id, entry)) = entries.next_entry().await? {
                table.replay(id, entry.as_ref())?;
            }
        }
        Ok(())
    }
}
