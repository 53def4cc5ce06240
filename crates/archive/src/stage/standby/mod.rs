//! The tables of a warm standby, which follow an archive as it grows.
//!
//! Tables cannot roll back, so an entry is applied only after the entry in another partition that it depends on. They
//! therefore always hold a consistent cut. A segment is named by its first index, so following needs no listing.

mod admission;
mod owner_clock;
mod promotion;
mod tail;
mod wal;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::{maintenance, view};
use engine::time::Timestamp;
use futures_util::future::{join_all, try_join_all};
use platform::Disk;
use storage::tables::snapshot;

pub use promotion::cut_point;
pub use wal::TableSet;

use self::tail::Tail;
use self::wal::{Chunk, Header, Wal};
use super::{StagedTable, check_channels, stage_hub};
use crate::link::{Heartbeat, StandbyCut};
use crate::{Archive, Cut, Error, Meter, Timeline, retention, writer};

/// Segments per partition in one call that is not final, so that a standby that is far behind reports its progress.
const PASSES_MAX: usize = 32;
/// Bounds the rows that a promotion has to write.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(5);
/// A checkpoint is spread over this many calls, so that it adds little to the lag.
const CHECKPOINT_STEPS: usize = 8;
/// More applied entries than this cause a checkpoint at once. That bounds the WAL and its copy in memory.
const UNSAVED_BYTES_MAX: usize = 32 << 20;
/// The pause between attempts to build tables, each of which lists the archive.
const REBUILD_EVERY: Duration = Duration::from_secs(2);
/// How often all partitions are polled while no heartbeat arrives. An owner without a catalog quorum still uploads.
const POLL_EVERY: Duration = Duration::from_secs(2);

/// Reads this node's wall clock.
pub type WallClock<'a> = &'a dyn Fn() -> Timestamp;

/// What a standby follows.
#[derive(Debug)]
pub struct Upstream {
    /// The owner's current archive.
    pub archive: Archive,
    /// The tables for that archive.
    pub set: TableSet,
    /// The owner's last heartbeat about that archive, or an empty one.
    pub heartbeat: Heartbeat,
    /// The start of the last read that did not find that heartbeat yet, or zero.
    pub arrived_after: Timestamp,
}

/// A standby's copy of one hub on one node. Its functions block on the disk, and can be cancelled at every await.
#[derive(Debug)]
pub struct Standby {
    disk: Arc<dyn Disk>,
    wal: Wal,
    set: Option<TableSet>,
    /// Empty unless the tables are open.
    tails: Vec<Tail>,
    /// The start of the last checkpoint, and how many tables it has yet to write.
    checkpoint: (Timestamp, usize),
    /// The time in the last heartbeat, and when it arrived or all partitions were polled.
    heard: (Timestamp, Timestamp),
    rebuilt: Timestamp,
    /// When the archive last failed to confirm a segment.
    refused: Timestamp,
    /// Why only new tables can follow the archive.
    stuck: Option<Error>,
    /// When the owner's times were last seen to be ahead; zero if that was before a restart.
    seen_ahead: Option<Timestamp>,
}

impl Standby {
    /// Reads nothing before [`open`](Self::open).
    pub fn new(disk: Arc<dyn Disk>, wal: PathBuf) -> Self {
        Self {
            wal: Wal::new(Arc::clone(&disk), wal),
            disk,
            set: None,
            tails: Vec::new(),
            checkpoint: (Timestamp::ZERO, 0),
            heard: (Timestamp::ZERO, Timestamp::ZERO),
            rebuilt: Timestamp::ZERO,
            refused: Timestamp::ZERO,
            stuck: None,
            seen_ahead: None,
        }
    }

    /// The tables that it has, or had before they were promoted.
    pub fn set(&self) -> Option<&TableSet> {
        self.set.as_ref()
    }

    /// Opens the tables at the last cut that they have reported, without the store. Unusable ones stay closed.
    pub fn open(&mut self, cluster_version: u32) -> Result<(), Error> {
        if self.tails.is_empty()
            && let Some(chunks) = self.recover()?
        {
            self.tails = self.set.as_ref().and_then(|set| self.open_tails(set, &chunks)).unwrap_or_default();
            // The next call to `advance` meets the same error, or replaces the tables that it has closed.
            drop(self.apply(cluster_version));
        }
        Ok(())
    }

    /// Applies what the archive has gained. A final call reads to its end.
    ///
    /// After a gap, a damaged segment or a change of archive it builds new tables, and keeps the old ones until those
    /// are complete. Unless the call is final, it first returns the damage, so that the caller can report it meanwhile.
    pub async fn advance(
        &mut self,
        upstream: &Upstream,
        is_final: bool,
        clock: WallClock<'_>,
        meter: &Meter,
    ) -> Result<(), Error> {
        let now = clock();
        self.open(upstream.archive.bucket.cluster_version)?;
        // Tables of a release without WALs.
        if self.set.is_none()
            && let Some(tails) = self.open_tails(&upstream.set, &[])
        {
            (self.set, self.tails) = (Some(upstream.set.clone()), tails);
            self.save(0)?;
        }
        self.check_heartbeat(&upstream.heartbeat, now)?;
        let mut damage = None;
        if self.holds(&upstream.set) && !self.tails.is_empty() {
            self.set = Some(upstream.set.clone());
            let outcome = self.follow(upstream, is_final, clock).await;
            damage = outcome.clone().err().filter(Error::is_damage);
            let is_reported = std::mem::replace(&mut self.stuck, damage.clone()).is_some();
            if damage.is_none() || !(is_final || is_reported) {
                return outcome;
            }
        }
        if is_final || self.stuck.is_none() || has_passed(self.rebuilt, now, REBUILD_EVERY) {
            self.rebuilt = now;
            self.stuck = match self.rebuild(upstream, clock, meter).await {
                Ok(true) => self.follow(upstream, is_final, clock).await.err(),
                Ok(false) => damage,
                Err(error @ Error::NoRestorePoint(_)) => damage.or(Some(error)),
                Err(error) => Some(error),
            };
        }
        self.stuck.clone().map_or(Ok(()), Err)
    }

    /// The cut that the tables hold, or `None` if there are none. A final cut's message cursors are checked.
    pub fn cut(&mut self, is_final: bool) -> Result<Option<StandbyCut>, Error> {
        let (mut cut, mut channels) = (StandbyCut::default(), Vec::new());
        cut.adopted.lineage = self.set.as_ref().map_or(0, |set| set.lineage);
        let partitions = self.tails.last().map_or(0, |tail| tail.partition + 1);
        for tail in &mut self.tails {
            let meta = tail.table.view(view::meta)?;
            cut.indexes.push(tail.index());
            cut.through.push(tail.complete_through(meta.at, self.seen_ahead.is_some()).into());
            if meta.epoch.lease.0 >= cut.adopted.lease {
                (cut.adopted.lease, cut.adopted.app) = (meta.epoch.lease.0.saturating_add(1), meta.app);
            }
            if is_final {
                let peers = (0..partitions).map(PartitionId);
                let cursors = peers.map(|peer| tail.table.view(|rows| maintenance::channel(rows, peer)));
                channels.push(cursors.collect::<Result<Vec<_>, _>>()?);
            }
        }
        check_channels(&channels)?;
        Ok((!self.tails.is_empty()).then_some(cut))
    }

    fn holds(&self, set: &TableSet) -> bool {
        self.set.as_ref().is_some_and(|held| held.files == set.files)
    }

    fn paths(&self, set: &TableSet) -> Vec<PathBuf> {
        set.files.iter().map(|name| self.wal.path.with_file_name(name)).collect()
    }

    fn open_table(&self, path: &Path) -> Option<StagedTable> {
        self.disk.exists(path).unwrap_or(false).then(|| StagedTable::open(&self.disk, path).ok()).flatten()
    }

    /// `None` if a table is missing, unreadable or promoted.
    fn open_tails(&self, set: &TableSet, wal: &[Chunk]) -> Option<Vec<Tail>> {
        let open = |(partition, path): (u32, PathBuf)| {
            let mut table = self.open_table(&path)?;
            (!is_adopted(&mut table, set.lineage)).then(|| Tail::new(partition, table, wal))
        };
        (0..).zip(self.paths(set)).map(open).collect()
    }

    /// Reads the WAL, and finishes the replacement of tables that it records.
    fn recover(&mut self) -> Result<Option<Vec<Chunk>>, Error> {
        let Some((mut header, chunks)) = self.wal.read()? else { return Ok(None) };
        if std::mem::take(&mut header.has_drafts) {
            for path in self.paths(&header.set) {
                snapshot::install(&*self.disk, &draft_of(&path), &path)?;
            }
            self.wal.replace(&header, &chunks)?;
        }
        self.set = Some(header.set);
        if self.wal.is_ahead {
            self.seen_ahead.get_or_insert(Timestamp::ZERO);
        }
        Ok(Some(chunks))
    }

    /// Replaces the tables with those of the newest cut. Returns `false` if that would gain nothing or lose entries.
    async fn rebuild(
        &mut self,
        upstream: &Upstream,
        clock: WallClock<'_>,
        meter: &Meter,
    ) -> Result<bool, Error> {
        let Upstream { archive, set, .. } = upstream;
        let Cut { points, at, .. } = Timeline::load(archive).await?.cut(None).await?;
        let now = clock();
        self.check_time(at, now)?;
        let pairs = || self.tails.iter().map(Tail::index).zip(&points);
        let is_ahead = pairs().all(|(has, it)| it.index >= has) && pairs().any(|(has, it)| it.snapshot > has);
        if !is_ahead && !self.tails.is_empty() && self.holds(set) {
            return Ok(false);
        }
        let drafts = Vec::from_iter(self.paths(set).iter().map(|path| draft_of(path)));
        let pin = format!("standby-{}-{}", now.seconds(), now.nanos());
        // Without the pin, retention can only make this attempt fail.
        drop(retention::pin(archive, &pin, now).await);
        let staged = stage_hub((archive, &points), (&self.disk, &drafts), meter, async |_, _| Ok(())).await;
        drop(retention::unpin(archive, &pin).await);
        staged?;
        self.tails.clear();
        self.wal.replace(&Header { set: set.clone(), has_drafts: true }, &[self.finding()])?;
        self.open(archive.bucket.cluster_version)?;
        if self.tails.is_empty() {
            return Err(Error::Local("the standby's new tables cannot be opened".to_owned()));
        }
        Ok(true)
    }

    async fn follow(
        &mut self,
        upstream: &Upstream,
        is_final: bool,
        clock: WallClock<'_>,
    ) -> Result<(), Error> {
        let (owner, now) = (&upstream.heartbeat, clock());
        let is_news = !owner.indexes.is_empty() && self.heard.0 != Timestamp::from(owner.at);
        let is_silent = !is_news && has_passed(self.heard.1, now, POLL_EVERY);
        if is_news || is_silent {
            self.heard = (owner.at.into(), now);
        }
        // The first heartbeat after a restart may be old.
        let is_first = self.tails.iter().any(|tail| tail.next_segment.is_none());
        let polls_all = is_final || is_first || is_silent || self.stuck.is_some();
        let is_polled = |tail: &Tail| polls_all || tail.is_behind(owner);
        let before = Vec::from_iter(self.tails.iter().map(Tail::index));
        let outcome = self.replay(upstream, (is_final, clock), &is_polled).await;
        self.confirm(upstream, now)?;
        if self.checkpoint.1 == 0 && has_passed(self.checkpoint.0, now, CHECKPOINT_EVERY) {
            self.checkpoint = (now, self.tails.len());
        }
        // Progress is reported first, unless every call makes some.
        let has_time = self.tails.iter().map(Tail::index).eq(before)
            || has_passed(self.checkpoint.0, now, CHECKPOINT_EVERY);
        if !is_final && self.tails.iter().any(|tail| tail.table.holds_erased) {
            // The owner takes the report of an erasure's last entry to mean that the files are clean.
            self.checkpoint = (now, self.tails.len());
            self.save(self.tails.len())?;
        } else if !is_final && has_time && self.checkpoint.1 > 0 {
            self.save(self.tails.len().div_ceil(CHECKPOINT_STEPS))?;
        }
        outcome
    }

    /// Checkpoints the next `count` tables, and compacts the WAL after the last. A failure closes the tables.
    fn save(&mut self, count: usize) -> Result<(), Error> {
        let mut tails = std::mem::take(&mut self.tails);
        let Some(set) = self.set.clone().filter(|_| !tails.is_empty()) else { return Ok(()) };
        self.checkpoint.1 = self.checkpoint.1.saturating_sub(count);
        tails.iter_mut().skip(self.checkpoint.1).take(count).try_for_each(Tail::checkpoint)?;
        if self.checkpoint.1 == 0 {
            let chunks = Vec::from_iter(tails.iter().map(Tail::beyond_checkpoint).chain([self.finding()]));
            self.wal.replace(&Header { set, has_drafts: false }, &chunks)?;
        }
        self.tails = tails;
        Ok(())
    }

    /// Applies every entry whose dependencies are met. If a table fails, all are closed, and their files stay.
    fn apply(&mut self, cluster_version: u32) -> Result<(), Error> {
        let (mut applied, mut outcome) = (Vec::from_iter(self.tails.iter().map(Tail::index)), Ok(()));
        loop {
            let before = applied.clone();
            for tail in &mut self.tails {
                let result = tail.apply(&applied, u64::MAX, cluster_version);
                if matches!(result, Err(Error::Local(_) | Error::Inconsistent(_))) {
                    self.tails.clear();
                    return result;
                }
                applied[tail.partition as usize] = tail.index();
                outcome = outcome.and(result);
            }
            if applied == before {
                return outcome;
            }
        }
    }

    async fn replay(
        &mut self,
        Upstream { archive, heartbeat, .. }: &Upstream,
        (is_final, clock): (bool, WallClock<'_>),
        is_polled: &dyn Fn(&Tail) -> bool,
    ) -> Result<(), Error> {
        // Read before the segments, so that a segment that is missing up to here will never appear.
        let mut archived = heartbeat.archived.clone();
        if is_final {
            let newest =
                self.tails.iter().map(|it| writer::newest_segment(archive, it.partition, it.index()));
            archived = try_join_all(newest).await?;
        }
        self.tails.iter_mut().for_each(|tail| (tail.is_at_end, tail.is_refused) = (false, false));
        let mut damage = None;
        self.apply(archive.bucket.cluster_version)?;
        for _ in 0..if is_final { usize::MAX } else { PASSES_MAX } {
            let is_awaited = self.tails.iter().any(|it| it.is_waiting() && is_polled(it));
            let mut fetched = Vec::new();
            let due = self.tails.iter_mut().filter(|it| !it.is_at_end && !it.is_refused && !it.is_waiting());
            for read in
                join_all(due.filter(|it| is_awaited || is_polled(it)).map(|it| it.fetch(archive))).await
            {
                match read {
                    Err(error) if error.is_damage() => damage = Some(error),
                    read => fetched.extend(read?),
                }
            }
            let (chunks, stamps): (Vec<_>, Vec<_>) =
                self.admit(archive, fetched, (is_final, clock())).await?.into_iter().unzip();
            if chunks.is_empty() {
                break;
            }
            self.check_chunks(&chunks, clock())?;
            self.wal.append(&chunks)?;
            for (chunk, stamp) in chunks.iter().zip(stamps) {
                let tail = &mut self.tails[chunk.partition as usize];
                (tail.next_segment, tail.newest) = (Some(stamp.last + 1), Some(stamp));
                tail.receive(chunk);
            }
            self.apply(archive.bucket.cluster_version)?;
            if self.tails.iter().map(|it| it.unsaved_bytes).sum::<usize>() > UNSAVED_BYTES_MAX {
                self.save(usize::MAX)?;
            }
        }
        let gap = self.tails.iter().zip(archived).find_map(|(tail, upto)| {
            let first = tail.next_segment.filter(|first| tail.is_at_end && *first <= upto)?;
            Some(Error::Missing(archive.segment_path(tail.partition, first)))
        });
        damage.or(gap).map_or(Ok(()), Err)
    }
}

fn draft_of(path: &Path) -> PathBuf {
    path.with_extension("next.redb")
}

fn is_adopted(table: &mut StagedTable, lineage: u64) -> bool {
    table.view(view::meta).is_ok_and(|meta| meta.epoch.lineage.0 == lineage)
}

/// Whether `span` has passed. Also true if the clock was set back.
pub fn has_passed(since: Timestamp, now: Timestamp, span: Duration) -> bool {
    now < since || now.since(since) >= span
}
