//! The tables of a warm standby, which follow an archive as it grows.
//!
//! Tables cannot roll back, so an entry is applied only after the entry in another partition that it depends on. They
//! therefore always hold a consistent cut. A segment is named by its first index, so following needs no listing.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::CutPoint;
use engine::id::{LogId, PartitionId};
use engine::partition::command::Entry;
use engine::partition::maintenance::{self, AdoptLineage, EntryHeader, Operation};
use engine::partition::view;
use engine::time::Timestamp;
use futures_util::future::try_join_all;
use platform::Disk;
use prost::Message;
use storage::tables::snapshot;

use super::{Entries, Meter, Source, StagedTable, check_channels, stage_hub};
use crate::link::{Heartbeat, StandbyCut};
use crate::listing::Listing;
use crate::objects::{LogEntry, Segment};
use crate::{Archive, Error, Timeline, retention, writer};

/// Segments per partition in one call that is not final, so that a standby that is far behind reports its progress.
const PASSES_MAX: usize = 32;
/// Bounds the rows that a promotion has to write.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(3);
/// The pause between attempts to cross a gap, each of which lists the archive.
const REBUILD_EVERY: Duration = Duration::from_secs(2);

/// One partition's table, and the entries that wait for another partition.
#[derive(Debug)]
struct Tail {
    partition: u32,
    table: StagedTable,
    /// Starts at the entry after the last applied one.
    pending: VecDeque<LogEntry>,
    next_segment: u64,
    /// Whether the current call found `next_segment` missing.
    is_at_end: bool,
    through: Timestamp,
}

impl Tail {
    fn index(&self) -> u64 {
        self.table.applied().index
    }

    /// Reads the next segment once the last one is applied. Returns whether there was one.
    async fn fetch(&mut self, archive: &Archive) -> Result<bool, Error> {
        if self.is_at_end || !self.pending.is_empty() {
            return Ok(false);
        }
        let (first, applied) = (self.next_segment, self.index());
        let path = archive.segment_path(self.partition, first);
        let Some(Segment { entries, .. }) = archive.bucket.find(&path).await? else {
            self.is_at_end = true;
            return Ok(false);
        };
        if entries.is_empty() {
            return Err(Error::corrupt(&path, "it has no entries"));
        }
        self.next_segment += entries.len() as u64;
        self.pending.extend((first..).zip(entries).filter(|(index, _)| *index > applied).map(|(_, it)| it));
        Ok(true)
    }

    /// Applies entries until one depends on more than `applied`, the index of each partition.
    fn apply(&mut self, archive: &Archive, applied: &mut [u64]) -> Result<(), Error> {
        let path = archive.partition_path(self.partition, "log");
        while let Some(LogEntry { term, data }) = self.pending.front().cloned() {
            let header = EntryHeader::decode(&data[..]).map_err(|why| Error::corrupt(&path, why))?;
            if let Some((peer, needed)) = header.dependency()
                && applied.get(peer.0 as usize).is_some_and(|has| *has < needed)
            {
                break;
            }
            let entry = (!data.is_empty()).then(|| Entry::decode(data)).transpose();
            let entry = entry.map_err(|why| Error::corrupt(&path, why))?;
            if entry.as_ref().is_some_and(|entry| entry.cluster_version > archive.bucket.cluster_version) {
                return Err(Error::Newer(path));
            }
            let index = self.index() + 1;
            self.table.replay(LogId { term, index }, entry.as_ref())?;
            self.pending.pop_front();
            applied[self.partition as usize] = index;
        }
        Ok(())
    }
}

/// A standby's copy of one hub on one node. Its functions block on the disk between their awaits.
#[derive(Debug)]
pub struct Standby {
    /// The archive that it follows. The caller may replace it with a new connection to the same one.
    pub archive: Archive,
    disk: Arc<dyn Disk>,
    paths: Vec<PathBuf>,
    /// Empty until the tables are open.
    tails: Vec<Tail>,
    checkpointed: Timestamp,
    rebuilt: Timestamp,
}

impl Standby {
    /// `paths` has a table file for each partition. Files that exist must be from this archive.
    pub fn new(archive: Archive, disk: Arc<dyn Disk>, paths: Vec<PathBuf>) -> Self {
        Self {
            archive,
            disk,
            paths,
            tails: Vec::new(),
            checkpointed: Timestamp::ZERO,
            rebuilt: Timestamp::ZERO,
        }
    }

    /// Applies what the archive has gained. `heartbeat` is the owner's, and must have been read before this call.
    ///
    /// After a gap or a damaged segment it builds new tables from a later snapshot, and keeps the old ones until that
    /// has succeeded. A final call reads to the end of the archive.
    pub async fn advance(
        &mut self,
        heartbeat: Option<&Heartbeat>,
        is_final: bool,
        now: Timestamp,
        meter: &Meter,
    ) -> Result<(), Error> {
        if self.tails.is_empty() && !self.open().await? {
            self.rebuild(now, meter).await?;
        }
        let heartbeat = heartbeat.filter(|it| it.archive == self.archive.id);
        let mut outcome = self.replay(heartbeat, is_final).await;
        if matches!(outcome, Err(Error::Local(_) | Error::Inconsistent(_))) {
            self.discard()?;
        } else if outcome.as_ref().is_err_and(Error::is_damage)
            && (is_final || has_passed(self.rebuilt, now, REBUILD_EVERY))
        {
            self.rebuilt = now;
            if self.rebuild(now, meter).await? {
                outcome = self.replay(heartbeat, is_final).await;
            }
        }
        for (tail, index) in self.tails.iter_mut().zip(heartbeat.iter().flat_map(|it| &it.indexes)) {
            let confirmed = heartbeat.filter(|_| tail.index() >= *index);
            tail.through = tail.through.max(confirmed.map_or(Timestamp::ZERO, |it| it.at.into()));
        }
        if !is_final && has_passed(self.checkpointed, now, CHECKPOINT_EVERY) {
            self.checkpointed = now;
            if let Err(error) = self.tails.iter_mut().try_for_each(|tail| tail.table.flush()) {
                self.tails.clear();
                return Err(error);
            }
        }
        outcome
    }

    /// The cut that the tables hold, or `None` if there are none. A final cut's message cursors are checked.
    pub fn cut(&mut self, lineage: u64, is_final: bool) -> Result<Option<StandbyCut>, Error> {
        let (mut cut, mut channels) = (StandbyCut::default(), Vec::new());
        cut.adopted.lineage = lineage;
        for tail in &mut self.tails {
            let meta = tail.table.view(view::meta)?;
            cut.indexes.push(tail.index());
            cut.through.push(tail.through.max(meta.at).into());
            if meta.epoch.lease.0 >= cut.adopted.lease {
                (cut.adopted.lease, cut.adopted.app) = (meta.epoch.lease.0.saturating_add(1), meta.app);
            }
            if is_final {
                let peers = (0..self.archive.partitions).map(PartitionId);
                let cursors = peers.map(|peer| tail.table.view(|rows| maintenance::channel(rows, peer)));
                channels.push(cursors.collect::<Result<Vec<_>, _>>()?);
            }
        }
        check_channels(&channels)?;
        Ok((!self.tails.is_empty()).then_some(cut))
    }

    /// Brings each table to exactly this cut, starts the new lineage in it, and moves it durably to its target.
    ///
    /// It can be repeated after a crash. A table that is missing or beyond the cut is built from the archive.
    pub async fn promote(
        &mut self,
        cut: &StandbyCut,
        targets: &[PathBuf],
        meter: &Meter,
    ) -> Result<(), Error> {
        if cut.indexes.len() != self.paths.len() || targets.len() != self.paths.len() {
            return Err(Error::Inconsistent(format!(
                "the cut does not have {} partitions",
                self.paths.len()
            )));
        }
        let mut open = std::mem::take(&mut self.tails).into_iter();
        for ((partition, index), (path, target)) in
            (0..).zip(&cut.indexes).zip(self.paths.iter().zip(targets))
        {
            let table = open.next().map(|tail| tail.table).or_else(|| self.open_table(path));
            if !self.disk.exists(target).unwrap_or(false) {
                self.adopt(table, (partition, *index), &cut.adopted, meter).await?;
                snapshot::install(&*self.disk, path, target)?;
            }
        }
        Ok(())
    }

    async fn adopt(
        &self,
        mut table: Option<StagedTable>,
        (partition, index): (u32, u64),
        adopted: &AdoptLineage,
        meter: &Meter,
    ) -> Result<(), Error> {
        if let Some(table) = &mut table {
            if table.view(view::meta).is_ok_and(|meta| meta.epoch.lineage.0 == adopted.lineage) {
                return Ok(());
            }
            if table.applied().index < index
                && let Err(error) = self.catch_up(table, (partition, index), meter).await
                && !error.is_damage()
            {
                return Err(error);
            }
        }
        let table = match table.filter(|table| table.applied().index == index) {
            Some(table) => table,
            None => {
                let point = cut_point(&self.archive, partition, index).await?;
                let source = Source::open(&self.archive, partition, point, meter).await?;
                source.stage(&self.disk, &self.paths[partition as usize]).await?
            }
        };
        table.adopt(Operation::Adopt(adopted.clone()), 0).map(drop)
    }

    async fn catch_up(&self, table: &mut StagedTable, to: (u32, u64), meter: &Meter) -> Result<(), Error> {
        let mut entries = Entries::open(&self.archive, to.0, (table.applied().index, to.1), meter).await?;
        while let Some((id, entry)) = entries.next_entry().await? {
            table.replay(id, entry.as_ref())?;
        }
        Ok(())
    }

    fn open_table(&self, path: &Path) -> Option<StagedTable> {
        self.disk.exists(path).unwrap_or(false).then(|| StagedTable::open(&self.disk, path).ok()).flatten()
    }

    /// Returns `false` if a table is missing or unreadable.
    async fn open(&mut self) -> Result<bool, Error> {
        let mut tails = Vec::new();
        for (partition, path) in (0..).zip(&self.paths) {
            let Some(table) = self.open_table(path) else { return Ok(false) };
            let next = table.applied().index + 1;
            let next_segment =
                Listing::new(&self.archive, partition).at_or_before(next).await?.unwrap_or(next);
            let (pending, through) = (VecDeque::new(), Timestamp::ZERO);
            tails.push(Tail { partition, table, pending, next_segment, is_at_end: false, through });
        }
        self.tails = tails;
        Ok(true)
    }

    fn discard(&mut self) -> Result<(), Error> {
        self.tails.clear();
        Ok(self.paths.iter().try_for_each(|path| snapshot::remove(&*self.disk, path))?)
    }

    /// Replaces the tables with those of the newest cut. Returns `false` if that would gain nothing or lose entries.
    async fn rebuild(&mut self, now: Timestamp, meter: &Meter) -> Result<bool, Error> {
        let points = Timeline::load(&self.archive).await?.cut(None).await?.points;
        let pairs = || self.tails.iter().map(Tail::index).zip(&points);
        let is_ahead = pairs().all(|(has, it)| it.index >= has) && pairs().any(|(has, it)| it.snapshot > has);
        if !is_ahead && !self.tails.is_empty() {
            return Ok(false);
        }
        let drafts = Vec::from_iter(self.paths.iter().map(|path| path.with_extension("next.redb")));
        let pin = format!("standby-{}-{}", now.seconds(), now.nanos());
        // Without the pin, retention can only make this attempt fail.
        drop(retention::pin(&self.archive, &pin, now).await);
        let staged =
            stage_hub((&self.archive, &points), (&self.disk, &drafts), meter, async |_, _| Ok(())).await;
        drop(retention::unpin(&self.archive, &pin).await);
        staged?;
        self.tails.clear();
        for (draft, path) in drafts.iter().zip(&self.paths) {
            snapshot::install(&*self.disk, draft, path)?;
        }
        self.open().await
    }

    async fn replay(&mut self, heartbeat: Option<&Heartbeat>, is_final: bool) -> Result<(), Error> {
        let archive = &self.archive;
        // Read before the segments, so that a segment that is missing up to here will never appear.
        let mut archived = heartbeat.map(|it| it.archived.clone()).unwrap_or_default();
        if is_final {
            let newest =
                self.tails.iter().map(|it| writer::newest_segment(archive, it.partition, it.index()));
            archived = try_join_all(newest).await?;
        }
        self.tails.iter_mut().for_each(|tail| tail.is_at_end = false);
        let (mut applied, mut passes) = (Vec::from_iter(self.tails.iter().map(Tail::index)), 0);
        while is_final || passes < PASSES_MAX {
            let fetched = try_join_all(self.tails.iter_mut().map(|tail| tail.fetch(archive))).await?;
            let (before, has_fetched) = (applied.clone(), fetched.contains(&true));
            self.tails.iter_mut().try_for_each(|tail| tail.apply(archive, &mut applied))?;
            if !has_fetched && applied == before {
                break;
            }
            passes += usize::from(has_fetched);
        }
        match self
            .tails
            .iter()
            .zip(archived)
            .find(|(tail, upto)| tail.is_at_end && tail.next_segment <= *upto)
        {
            Some((tail, _)) => Err(Error::Missing(archive.segment_path(tail.partition, tail.next_segment))),
            None => Ok(()),
        }
    }
}

/// Also true if the clock was set back.
fn has_passed(since: Timestamp, now: Timestamp, span: Duration) -> bool {
    now < since || now.since(since) >= span
}

/// Pairs an index that a standby has reached with the newest snapshot that leads to it.
pub async fn cut_point(archive: &Archive, partition: u32, index: u64) -> Result<CutPoint, Error> {
    let snapshots = archive.bucket.list_indexes(&archive.partition_path(partition, "snapshots")).await?;
    Ok(CutPoint { snapshot: snapshots.into_keys().rfind(|it| *it <= index).unwrap_or(0), index })
}
