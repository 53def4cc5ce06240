//! Checks that the store holds a snapshot and every segment after it.
//!
//! A segment's name does not say where it ends, so a listing alone shows no hole. Each segment therefore carries a
//! [`Tally`](crate::objects::Tally) of its predecessors: if the listing between two segments adds up to the difference
//! of their tallies, none is missing or truncated. Otherwise bisection finds the hole. Only reading finds altered bytes.

use std::time::Duration;

use engine::catalog::backup::CutPoint;
use engine::partition::maintenance::ArchiveProgress;
use engine::time::Timestamp;
use futures_util::future::{try_join, try_join_all};

use crate::download::read_pages;
use crate::frontier::gaps::Gaps;
use crate::listing::END;
use crate::objects::Manifest;
use crate::partition_log::{PartitionLog, Position};
use crate::{Archive, Error, Listed, Meter, mutants};

/// Release 0.1.0 wrote no tallies. A stretch of its segments is read if it has at most this many, and this many bytes.
const UNTALLIED_MAX: (usize, u64) = (256, 8 << 20);
/// A list of restore points checks the log back to the snapshot before this many segments. Beyond, it follows markers.
const RECENT_SEGMENTS: usize = 2_000;
/// Snapshots of one partition that an audit checks at once.
const CONCURRENT_SNAPSHOTS: usize = 2;

/// The outcome of a [`check`] that found no damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chain {
    /// Every object is there.
    Unbroken,
    /// There is no snapshot yet, or too many segments have no tally. A new snapshot changes that.
    Unknown,
}

/// Checks that the store holds what a partition's leaders have uploaded since their last snapshot, and that snapshot.
pub async fn check(archive: &Archive, partition: u32, progress: &ArchiveProgress) -> Result<Chain, Error> {
    if progress.snapshot < progress.run.max(1) {
        return Ok(Chain::Unknown);
    }
    let mut failed = None;
    loop {
        let mut log = PartitionLog::load(archive, partition).await?;
        if Gaps::load(archive).await?.check(&mut log).await?.is_some() {
            return Err(Error::Forked(archive.partition_path(partition, "log")));
        }
        let snapshot = log.snapshots.last().copied().unwrap_or(0).max(progress.snapshot);
        // A failure stands unless there is a newer snapshot, for which retention may have deleted the objects.
        if let Some((_, error)) = failed.take().filter(|(checked, _)| *checked == snapshot) {
            return Err(error);
        }
        let damage = match log.snapshot_damage(snapshot).await? {
            None => log.holes(progress.run, snapshot, progress.upto).await?.first().map(|it| log.lost(*it)),
            damage => damage,
        };
        let damage = damage.or_else(|| log.divergences(snapshot).pop());
        match damage {
            Some(error) => failed = Some((snapshot, error)),
            None if log.has_skipped => return Ok(Chain::Unknown),
            None => return Ok(Chain::Unbroken),
        }
    }
}

/// Part of a partition's log that starts at an intact snapshot and has no hole.
#[derive(Debug, Clone)]
pub(crate) struct Span {
    pub(crate) start: Position,
    /// The last index.
    pub(crate) end: u64,
    /// The last time that resolves to it.
    pub(crate) until: Timestamp,
}

impl PartitionLog {
    /// The first index of each stretch of lost entries that overlaps `from..=to`, which must lie in `run`.
    pub(crate) async fn holes(&mut self, run: u64, from: u64, to: u64) -> Result<Vec<u64>, Error> {
        if from > to || mutants::active("holes-ignored") {
            return Ok(Vec::new());
        }
        self.read_suspects(from, to).await?;
        loop {
            let first = self.listing.at_or_before(from).await?.filter(|first| *first >= run);
            let listed = self.listing.range(first.unwrap_or(from), to).await?;
            let (mut wanted, mut holes) = self.compare(&listed, to);
            if first.is_none() {
                holes.insert(0, run);
            }
            // A listing can miss an object that is created while it runs.
            wanted.extend(holes.iter().filter(|it| self.is_unread(**it)).map(|it| (*it, 0)));
            if wanted.is_empty() {
                return Ok(holes);
            }
            self.read_segments(&wanted, &Meter::default()).await?;
        }
    }

    /// Returns the segments that must be read to learn more, and the holes that those read so far show.
    fn compare(&mut self, listed: &[(u64, u64)], to: u64) -> (Vec<(u64, u64)>, Vec<u64>) {
        let (mut wanted, mut holes) = (Vec::new(), Vec::new());
        wanted.extend(
            listed.first().into_iter().chain(listed.last()).filter(|it| self.is_unread(it.0)).copied(),
        );
        wanted.dedup();
        let read: Vec<_> =
            listed.iter().enumerate().filter_map(|(at, it)| Some((at, *self.extents.get(&it.0)?))).collect();
        if !wanted.is_empty() {
            return (wanted, holes);
        }
        for (&(low, earlier), &(high, later)) in read.iter().zip(read.iter().skip(1)) {
            let between = &listed[low + 1..high];
            let (count, bytes) = (between.len(), between.iter().map(|it| it.1).sum::<u64>());
            match later.tally {
                _ if count == 0 => holes.extend(Some(earlier.last + 1).filter(|next| *next < later.first)),
                Some(tally)
                    if earlier.next_tally().is_some_and(|it| it.leads_to(tally, count as u64, bytes)) => {}
                Some(tally) if tally.origin == later.first => wanted.push(between[count - 1]),
                Some(tally) => wanted
                    .push(*between.iter().find(|it| it.0 == tally.origin).unwrap_or(&between[count / 2])),
                None if count <= UNTALLIED_MAX.0 && bytes <= UNTALLIED_MAX.1 => wanted.extend(between),
                None => match self.damaged.range(earlier.first..later.first).next() {
                    // The neighbours of a known hole show its extent.
                    Some((lost, _)) => {
                        wanted.push(between[between.partition_point(|it| it.0 < *lost).saturating_sub(1)])
                    }
                    None => self.has_skipped = true,
                },
            }
        }
        holes.extend(read.last().map(|(_, extent)| extent.last + 1).filter(|next| *next <= to));
        (wanted, holes)
    }

    async fn read_suspects(&mut self, from: u64, to: u64) -> Result<(), Error> {
        let suspects = self.suspects.segments.range(from..).copied();
        let unread: Vec<_> = suspects
            .take_while(|it| *it <= to)
            .filter(|it| self.is_unread(*it))
            .map(|it| (it, 1 << 18))
            .collect();
        self.read_segments(&unread, &Meter::default()).await
    }

    /// Why a snapshot cannot be loaded, as far as its manifest, a listing and the markers show.
    async fn snapshot_damage(&mut self, index: u64) -> Result<Option<Error>, Error> {
        if !self.checked.contains_key(&index) {
            let damage = self.check_snapshot(index, None).await?;
            self.checked.insert(index, damage);
        }
        Ok(self.checked[&index].clone())
    }

    /// With a meter, it reads every page.
    async fn check_snapshot(&self, index: u64, meter: Option<&Meter>) -> Result<Option<Error>, Error> {
        let (archive, partition, suspects) = (&self.archive, self.partition, &self.suspects.pages);
        let check = async {
            let path = archive.manifest_path(partition, index);
            let ((mut manifest, _), listed) =
                try_join(archive.bucket.read::<Manifest>(&path), list_pages(archive, partition, index))
                    .await?;
            let size = |name: &String| {
                listed.binary_search_by(|it| it.name.cmp(name)).ok().map(|at| listed[at].bytes)
            };
            let is_truncated =
                manifest.pages.iter().map(size).sum::<Option<u64>>().is_some_and(|it| it < manifest.bytes);
            // The known damage is read first, so that every check names the same page.
            manifest.pages.sort_by_key(|name| !suspects.contains(name));
            manifest.pages.retain(|name| {
                meter.is_some() || is_truncated || size(name).is_none() || suspects.contains(name)
            });
            read_pages(archive, partition, &manifest, meter.unwrap_or(&Meter::default())).await
        };
        match check.await.inspect_err(|error| archive.findings.note(error)) {
            Err(error) if !error.is_damage() => Err(error),
            outcome => Ok(outcome.err()),
        }
    }

    /// The marked replays that gave a wrong state at `from` or later.
    fn divergences(&self, from: u64) -> Vec<Error> {
        let error =
            |it: &u64| self.archive.diverged(self.partition, *it, "a replay gave a wrong state".to_owned());
        self.suspects.diverged.range(from..).map(error).collect()
    }

    fn snapshots_in(&self, from: u64, to: u64) -> Vec<u64> {
        self.snapshots.iter().copied().filter(|index| (from..=to).contains(index)).collect()
    }

    /// The newest intact snapshot from which the log leads to `position`. `None` if its run has no earlier snapshot.
    pub(crate) async fn snapshot_for(&mut self, position: &Position) -> Result<Option<u64>, Error> {
        let ignores_gap = mutants::active("snapshot-before-gap-used");
        let mut damage = None;
        for snapshot in
            self.snapshots_in(if ignores_gap { 0 } else { position.run }, position.index).into_iter().rev()
        {
            if let Some(error) = self.snapshot_damage(snapshot).await? {
                damage.get_or_insert(error);
                continue;
            }
            return match self.holes(position.run, snapshot + 1, position.index).await?.first() {
                Some(hole) => Err(damage.unwrap_or_else(|| self.lost(*hole))),
                None => Ok(Some(snapshot)),
            };
        }
        damage.map_or(Ok(None), Err)
    }

    /// The newest intact snapshot at or before `index`, and how far towards `index` the log leads from it.
    pub(crate) async fn last_reachable(&mut self, mut index: u64) -> Result<Option<(u64, u64)>, Error> {
        while let Some(end) = self.at_or_before(index).await? {
            for snapshot in self.snapshots_in(end.run, end.index).into_iter().rev() {
                if self.snapshot_damage(snapshot).await?.is_none() {
                    let hole = self.holes(end.run, snapshot + 1, end.index).await?.first().copied();
                    return Ok(Some((snapshot, hole.map_or(end.index, |hole| snapshot.max(hole - 1)))));
                }
            }
            index = end.run - 1;
        }
        Ok(None)
    }

    /// The restorable parts of the log from the snapshot `base` on, oldest first.
    pub(crate) async fn spans(&mut self, base: u64) -> Result<Vec<Span>, Error> {
        self.read_suspects(0, END).await?;
        let (mut spans, mut before, mut budget) = (Vec::new(), END, RECENT_SEGMENTS);
        while let Some(end) = self.at_or_before(before).await? {
            before = end.run - 1;
            let mut snapshots = self.snapshots_in(end.run.max(base), end.index);
            let Some(&oldest) = snapshots.first() else { continue };
            let mut recent = end.index + 1;
            while budget > 0
                && let Some(snapshot) = snapshots.pop()
            {
                budget = budget.saturating_sub(self.listing.range(snapshot, recent - 1).await?.len());
                (recent, self.searched_from) = (snapshot, self.searched_from.min(snapshot));
            }
            let mut holes = self.holes(end.run, recent, end.index).await?;
            for index in Vec::from_iter(self.damaged.range(oldest..recent).map(|(index, _)| *index)) {
                holes.extend(self.holes(end.run, index, index).await?);
            }
            // An older snapshot stands in for one with a wrong state.
            holes.extend(
                self.suspects.diverged.range(oldest..=end.index).filter(|it| !self.snapshots.contains(it)),
            );
            holes.extend([end.run, end.index + 1]);
            holes.sort_unstable();
            for at in (1..holes.len()).rev() {
                spans.extend(self.span(end.run, holes[at - 1].max(base), holes[at] - 1).await?);
            }
        }
        spans.reverse();
        Ok(spans)
    }

    /// The span from the first usable snapshot in `from..=to`.
    async fn span(&mut self, run: u64, from: u64, to: u64) -> Result<Option<Span>, Error> {
        for snapshot in self.snapshots_in(from, to) {
            if self.snapshot_damage(snapshot).await?.is_none()
                && !self.suspects.diverged.contains(&snapshot)
                && self.holes(run, snapshot, snapshot).await?.is_empty()
                && let Some(start) = self.at_or_before(snapshot).await?.filter(|it| it.index == snapshot)
                && let Some(end) = self.at_or_before(to).await?
            {
                // The next run may start at the same time, or earlier if its leader's clock is behind.
                let next = self.before_next(end.index).await?.map(|it| it.at.minus(Duration::from_nanos(1)));
                let until = next.into_iter().fold(self.through(&end), Ord::min);
                return Ok(Some(Span { start, end: end.index, until }));
            }
        }
        Ok(None)
    }

    /// The number and the size of the objects that an audit reads. `None` if [`Self::spans`] has not listed them all.
    pub(crate) async fn size(&mut self) -> Result<Option<(usize, u64)>, Error> {
        let oldest = self.snapshots.first().copied().unwrap_or(END);
        if self.searched_from > oldest {
            return Ok(None);
        }
        let segments = self.listing.range(oldest, END).await?;
        let pages = self.archive.bucket.list(&self.archive.partition_path(self.partition, "pages")).await?;
        let bytes = segments.iter().map(|it| it.1).chain(pages.iter().map(|it| it.bytes)).sum();
        Ok(Some((segments.len() + pages.len() + self.snapshots.len(), bytes)))
    }

    /// Checks every snapshot from `base` on and the log after them. Returns the damage.
    ///
    /// With a meter, it reads every object but the segments that `staged` has used.
    pub(crate) async fn audit(
        &mut self,
        base: u64,
        meter: Option<&Meter>,
        staged: CutPoint,
    ) -> Result<Vec<Error>, Error> {
        let mut before = END;
        while before >= base
            && let Some(end) = self.at_or_before(before).await?
        {
            before = end.run - 1;
            let snapshots = self.snapshots_in(end.run.max(base), end.index);
            let Some(&oldest) = snapshots.first() else { continue };
            if let Some(meter) = meter {
                let mut listed = self.listing.range(oldest, end.index).await?;
                listed.retain(|(first, _)| *first <= staged.snapshot || *first > staged.index);
                meter.expect(listed.iter().map(|it| it.1).sum());
                self.read_segments(&listed, meter).await?;
            }
            self.holes(end.run, oldest, end.index).await?;
            for some in snapshots.chunks(CONCURRENT_SNAPSHOTS) {
                let checks: Vec<_> = some.iter().map(|it| self.check_snapshot(*it, meter)).collect();
                let outcomes = try_join_all(checks).await?;
                self.checked.extend(some.iter().copied().zip(outcomes));
            }
        }
        self.damage(base).await
    }

    /// The damage that earlier calls and the markers reveal, from the snapshot `base` on.
    pub(crate) async fn damage(&mut self, base: u64) -> Result<Vec<Error>, Error> {
        self.read_suspects(base, END).await?;
        for snapshot in Vec::from_iter(self.suspects.snapshots.range(base..).copied()) {
            self.snapshot_damage(snapshot).await?;
        }
        let end = self.at_or_before(END).await?.map_or(0, |end| end.index);
        if let Err(error) = self.check_end(end) {
            self.damaged.insert(end + 1, error);
        }
        let snapshots = self.checked.range(base..).filter_map(|(_, damage)| damage.clone());
        let segments = self.damaged.range(base..).map(|(_, error)| error.clone());
        Ok(snapshots.chain(segments).chain(self.divergences(base)).collect())
    }
}

/// A sorted listing that includes the pages of one snapshot.
async fn list_pages(archive: &Archive, partition: u32, index: u64) -> Result<Vec<Listed>, Error> {
    let (folder, prefix) = (archive.partition_path(partition, "pages"), format!("{index:020}"));
    let mut listed: Vec<Listed> = Vec::new();
    loop {
        let after = listed.last().map_or(&prefix, |it| &it.name);
        let page = archive.bucket.store.list_page(&folder, after).await?;
        listed.extend(page.objects);
        if page.is_last || !listed.last().is_some_and(|it| it.name.starts_with(&prefix)) {
            return Ok(listed);
        }
    }
}
