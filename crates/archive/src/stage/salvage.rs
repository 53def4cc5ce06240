//! Reads what is intact of one partition's archive, and reports what is not.
//!
//! Only damage is stepped over. Any other failure of the store is returned, because a retry may find the data.

use std::path::Path;
use std::sync::Arc;

use engine::catalog::backup::CutPoint;
use engine::id::LogId;
use engine::partition::command::{Command, Entry};
use engine::partition::effect::{Effect, Reply};
use engine::partition::maintenance::{Maintain, Operation};
use engine::partition::view;
use engine::recovery::Position;
use engine::time::Timestamp;
use futures_util::future::{join, try_join};
use platform::Disk;

use super::{Entries, Route, Source, StagedTable};
use crate::concurrency::for_partitions;
use crate::download::read_pages;
use crate::objects::Manifest;
use crate::partition_log::PartitionLog;
use crate::{Archive, Error, Meter};

/// An index beyond the end of every log.
pub const LOG_END: u64 = 1 << 61;

/// Separates damage, in the inner result, from the failures that end an operation.
pub(super) fn damage<T>(outcome: Result<T, Error>) -> Result<Result<T, Error>, Error> {
    match outcome {
        Err(error) if !error.is_damage() => Err(error),
        outcome => Ok(outcome),
    }
}

pub(super) async fn snapshots(archive: &Archive, partition: u32) -> Result<Vec<u64>, Error> {
    let listed = archive.bucket.list_indexes(&archive.partition_path(partition, "snapshots")).await?;
    Ok(listed.into_keys().collect())
}

/// Whether every partition has a snapshot. An archive has no restore point before that.
pub async fn has_snapshots(archive: &Archive) -> Result<bool, Error> {
    let listed = for_partitions((0..archive.partitions).map(|it| snapshots(archive, it))).await?;
    Ok(listed.iter().all(|it| !it.is_empty()))
}

/// The entries of a range up to the first damaged segment.
#[derive(Debug)]
struct IntactEntries<'a> {
    archive: &'a Archive,
    partition: u32,
    meter: &'a Meter,
    /// Index of the entry returned last, and of the last one wanted.
    range: (u64, u64),
    entries: Option<Entries<'a>>,
    damage: Option<Error>,
}

impl<'a> IntactEntries<'a> {
    fn new(archive: &'a Archive, partition: u32, range: (u64, u64), meter: &'a Meter) -> Self {
        Self { archive, partition, meter, range, entries: None, damage: None }
    }

    async fn read(&mut self) -> Result<Option<(LogId, Option<Entry>)>, Error> {
        let entries = match self.entries.take() {
            Some(entries) => entries,
            None => Entries::open(self.archive, self.partition, self.range, self.meter).await?,
        };
        self.entries.insert(entries).next_entry().await
    }

    async fn next(&mut self) -> Result<Option<(LogId, Option<Entry>)>, Error> {
        let read = damage(self.read().await)?;
        self.range.0 += u64::from(matches!(read, Ok(Some(_))));
        self.damage = read.as_ref().err().cloned();
        Ok(read.unwrap_or_default())
    }
}

/// How far a partition can be restored.
#[derive(Debug, Clone, Default)]
pub struct IntactEnd {
    /// `None` if no snapshot is usable.
    pub last: Option<LogId>,
    /// The time of the last command through `last`, or zero if none was read.
    pub at: Timestamp,
    /// Why `last` is not the requested entry.
    pub damage: Option<Error>,
}

impl IntactEnd {
    /// Advances to `index` in an archive, or to the first damage before it.
    pub(super) async fn read_on(
        &mut self,
        archive: &Archive,
        partition: u32,
        index: u64,
    ) -> Result<(), Error> {
        let (Some(after), meter) = (self.last, Meter::default()) else { return Ok(()) };
        let mut entries = IntactEntries::new(archive, partition, (after.index, index), &meter);
        while let Some((id, entry)) = entries.next().await? {
            (self.last, self.at) = (Some(id), entry.map_or(self.at, |it| it.at.into()));
        }
        self.damage = entries.damage;
        Ok(())
    }
}

/// Reads every object that a restore of one partition through `index` needs, and moves back from damaged ones.
pub async fn intact_end(archive: &Archive, partition: u32, index: u64) -> Result<IntactEnd, Error> {
    let mut end = IntactEnd::default();
    let mut candidates = snapshots(archive, partition).await?;
    candidates.retain(|it| *it <= index);
    while let (None, Some(snapshot)) = (end.last, candidates.pop()) {
        let read = damage(read_snapshot(archive, partition, snapshot).await)?;
        (end.last, end.damage) = (read.as_ref().ok().copied(), read.err());
        end.read_on(archive, partition, index).await?;
    }
    Ok(end)
}

async fn read_snapshot(archive: &Archive, partition: u32, index: u64) -> Result<LogId, Error> {
    let (manifest, _) = archive.bucket.read::<Manifest>(&archive.manifest_path(partition, index)).await?;
    read_pages(archive, partition, &manifest, &Meter::default()).await?;
    Ok(LogId { term: manifest.term, index })
}

/// The highest index that the archive shows to be committed, whether or not it can be restored.
pub async fn committed_end(archive: &Archive, partition: u32) -> Result<u64, Error> {
    let last = damage(PartitionLog::load(archive, partition).await?.at_or_before(u64::MAX).await)?;
    let head = archive.head(partition).await?.map_or(0, |it| it.index);
    Ok(last.ok().flatten().map_or(head, |it| it.index.max(head)))
}

/// How far a recovered log is certainly, and possibly, the archived one. It was committed through `commit`, and its
/// tail ended at `last`.
///
/// The result lies beyond the archive's end if the tail does, because that part may have been acknowledged too.
pub async fn kept_through(
    archive: &Archive,
    partition: u32,
    commit: u64,
    last: Position,
) -> Result<(u64, u64), Error> {
    let (meter, mut kept) = (Meter::default(), commit);
    let mut entries = IntactEntries::new(archive, partition, (commit, last.index), &meter);
    while let Some((id, _)) = entries.next().await? {
        if id.term > last.term {
            return Ok((kept, id.index - 1));
        }
        // Logs that share an entry share all earlier ones.
        if id.term == last.term {
            kept = id.index;
        }
    }
    // Without a later term in the archive, the leader of the last term had all of its entries.
    let is_prefix = committed_end(archive, partition).await? <= entries.range.0;
    Ok((if is_prefix { last.index } else { kept }, last.index))
}

/// The first and the last index of a partition's archived log, as far as its segments show them.
///
/// The first is [`LOG_END`] if it has none, and the last is if the store has lost later ones.
pub async fn extent(archive: &Archive, partition: u32) -> Result<(u64, u64), Error> {
    let mut log = PartitionLog::load(archive, partition).await?;
    let (mut first, mut last) = (LOG_END, 0);
    while let Some(end) = log.at_or_before(first - 1).await? {
        (first, last) = (end.run, last.max(end.index));
    }
    Ok((first, if log.check_end(last).is_ok() { last } else { LOG_END }))
}

/// The index just before the first intact segment that starts after `index`.
async fn before_next_segment(archive: &Archive, partition: u32, index: u64) -> Result<Option<u64>, Error> {
    Ok(PartitionLog::load(archive, partition).await?.before_next(index).await?.map(|it| it.index))
}

/// Whether each partition's log in `later` begins right after its end in `earlier`.
pub async fn is_continuation(earlier: &Archive, later: &Archive) -> Result<bool, Error> {
    let follows = |partition| async move {
        let extents = damage(try_join(extent(earlier, partition), extent(later, partition)).await)?;
        Ok(extents.is_ok_and(|((_, end), (first, _))| end + 1 == first))
    };
    Ok(earlier.partitions == later.partitions
        && !for_partitions((0..later.partitions).map(follows)).await?.contains(&false))
}

/// A cursor over a partition's commands that keeps the state before each. After a gap it resumes at the next
/// intact segment or snapshot.
#[derive(Debug)]
pub struct LogScan<'a> {
    entries: IntactEntries<'a>,
    file: (&'a Arc<dyn Disk>, &'a Path),
    snapshots: Vec<u64>,
    /// The objects of the best base, until it is staged.
    source: Option<Source<'a>>,
    last: u64,
    /// The last archived index, or [`LOG_END`] if the store has lost later ones.
    end: u64,
    /// Whether the next entry should be the one that started the archive.
    expects_start: bool,
    /// The state at the cursor, or at a later snapshot if no earlier one is usable.
    pub table: Option<StagedTable>,
    /// Describes the entries that could not be read.
    pub gaps: Vec<String>,
}

impl<'a> LogScan<'a> {
    /// Finds the entries after `after`, through `last`. 0 and [`LOG_END`] stand for the ends of the archive.
    ///
    /// It does not touch the file before [`start`](Self::start), so that scans can share one.
    pub async fn open(
        (archive, partition): (&'a Archive, u32),
        (after, last): (u64, u64),
        file: (&'a Arc<dyn Disk>, &'a Path),
        meter: &'a Meter,
    ) -> Result<Self, Error> {
        let (extent, snapshots) =
            join(Box::pin(extent(archive, partition)), snapshots(archive, partition)).await;
        let (first, end) = damage(extent)?.unwrap_or((1, LOG_END));
        let range = (if after == 0 { first - 1 } else { after }, if last == LOG_END { end } else { last });
        let mut scan = Self {
            entries: IntactEntries::new(archive, partition, range, meter),
            file,
            snapshots: snapshots?,
            source: None,
            last: range.1,
            end,
            expects_start: after == 0,
            table: None,
            gaps: Vec::new(),
        };
        if let Some(point) = scan.bases().first().copied().filter(|_| end > 0) {
            let source = Box::pin(Source::open(archive, partition, point, meter));
            let (source, entries) =
                join(source, Box::pin(Entries::open(archive, partition, range, meter))).await;
            (scan.source, scan.entries.entries) = (damage(source)?.ok(), damage(entries)?.ok());
        }
        Ok(scan)
    }

    /// Starts to download, so that the first objects arrive while another partition is read.
    pub async fn read_ahead(&mut self) {
        if let Some(source) = &mut self.source {
            source.read_ahead().await;
        }
        if let Some(entries) = &mut self.entries.entries {
            entries.download.start().await;
        }
    }

    /// Builds the state before the first entry. Call it once, before [`next_entry`](Self::next_entry).
    ///
    /// `earlier` are the archives that this one [continues](is_continuation) or has forked from at the start of the
    /// range, newest first. They supply the state before its first snapshot.
    pub async fn start(&mut self, earlier: &[Archive]) -> Result<(), Error> {
        if self.end == 0 {
            self.gaps.push("the store holds none of its log".to_owned());
            return Ok(());
        }
        let position = self.entries.range.0;
        if self.snapshots.first().is_none_or(|it| *it > position) {
            // The first entry after a move carries the leader's digest, which checks that state.
            let index = position + u64::from(self.expects_start);
            match damage(Box::pin(self.stage_from(earlier, index)).await)? {
                Ok(table) => self.table = table,
                Err(Error::Inconsistent(why)) => {
                    self.gaps.push(format!("it does not continue its earlier archive: {why}"));
                }
                Err(_) => {}
            }
        }
        if self.table.is_none() {
            self.stage().await?;
        }
        self.source = None;
        Ok(())
    }

    /// The state at `index`, from the newest snapshot in the `earlier` archives and the logs after it.
    async fn stage_from(&self, earlier: &[Archive], index: u64) -> Result<Option<StagedTable>, Error> {
        let IntactEntries { archive, partition, meter, .. } = self.entries;
        let Some(route) = Route::find((archive, partition), earlier, index).await? else { return Ok(None) };
        let mut table = route.stage_base(self.file, meter).await?;
        route.replay(&mut table, meter).await?;
        Ok(Some(table))
    }

    /// The points from which the state at the cursor can be built, best first.
    fn bases(&self) -> Vec<CutPoint> {
        let position = self.entries.range.0;
        let base = self.snapshots.partition_point(|it| *it <= position).saturating_sub(1);
        self.snapshots[base..]
            .iter()
            .map(|&snapshot| CutPoint { snapshot, index: snapshot.max(position) })
            .collect()
    }

    async fn stage(&mut self) -> Result<(), Error> {
        let IntactEntries { archive, partition, meter, .. } = self.entries;
        self.table = None;
        for point in self.bases() {
            let source = match self.source.take() {
                Some(source) => Ok(source),
                None => damage(Source::open(archive, partition, point, meter).await)?,
            };
            if let Ok(source) = source
                && let Ok(table) = damage(source.stage(self.file.0, self.file.1).await)?
            {
                self.table = Some(table);
                break;
            }
        }
        Ok(())
    }

    /// The next command. The caller must [`apply`](Self::apply) it before it asks for another.
    pub async fn next_entry(&mut self) -> Result<Option<(LogId, Entry)>, Error> {
        loop {
            while let Some((id, entry)) = self.entries.next().await? {
                let Some(entry) = entry else { continue };
                let is_start = matches!(
                    entry.command,
                    Some(Command::Maintain(Maintain { operation: Some(Operation::Configure(_)), .. }))
                );
                if std::mem::take(&mut self.expects_start) && !is_start {
                    self.gaps.push(format!("the entries before {} are not in the store", id.index));
                }
                return Ok(Some((id, entry)));
            }
            let Some(error) = self.entries.damage.take() else { return Ok(None) };
            let IntactEntries { archive, partition, meter, range: (position, _), .. } = self.entries;
            let snapshot = self.snapshots.iter().copied().find(|it| position < *it);
            let segment = damage(Box::pin(before_next_segment(archive, partition, position + 1)).await)?;
            let next =
                snapshot.into_iter().chain(segment.unwrap_or_default()).min().filter(|it| *it <= self.last);
            let through = next.map_or_else(|| "on".to_owned(), |it| format!("to {it}"));
            self.gaps.push(match position >= self.end {
                true => {
                    format!("its log ends at entry {}, but the hub reached entry {}", self.end, self.last)
                }
                false => format!("the entries from {} {through} cannot be read: {error}", position + 1),
            });
            let Some(next) = next else { return Ok(None) };
            self.entries = IntactEntries::new(archive, partition, (next, self.last), meter);
            self.expects_start = false;
            self.stage().await?;
        }
    }

    /// The state just before an entry that is not applied yet, if a snapshot leads to it.
    pub fn state_before(&mut self, id: LogId) -> Option<&mut StagedTable> {
        self.table.as_mut().filter(|it| it.applied().index < id.index)
    }

    /// Applies an entry, and says what it did. Before the first snapshot, that snapshot's stored replies decide.
    pub fn apply(&mut self, id: LogId, entry: &Entry) -> Result<Outcome, Error> {
        let Some(table) = &mut self.table else { return Ok(Outcome::Unknown) };
        if table.applied().index >= id.index {
            return Ok(match table.view(|rows| view::past_reply(rows, id, entry))? {
                Some(reply) if took_effect(&reply) => Outcome::Accepted,
                Some(_) => Outcome::NoEffect,
                None => Outcome::Unknown,
            });
        }
        let digest = table.view(view::meta)?.digest;
        let effects = table.replay(id, Some(entry))?;
        let is_accepted = effects.iter().any(|it| matches!(it, Effect::Reply(reply) if took_effect(reply)));
        // A deduplicated retry repeats the first reply, but changes no row.
        let has_changed = is_accepted && table.view(view::meta)?.digest != digest;
        Ok(if has_changed { Outcome::Applied } else { Outcome::NoEffect })
    }
}

/// What an archived request did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It changed the partition.
    Applied,
    /// It changed the partition, unless it was the retry of a request that had.
    Accepted,
    /// It was refused, or changed nothing.
    NoEffect,
    /// No snapshot shows it.
    Unknown,
}

/// Whether a reply confirms a change.
pub fn took_effect(reply: &Reply) -> bool {
    matches!(reply, Reply::Done | Reply::Started { .. } | Reply::Purged { count: 1.. })
}
