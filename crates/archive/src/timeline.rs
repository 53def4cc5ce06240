//! Consistent cuts across the partitions of an archive, and the times for which one exists.
//!
//! Timestamps alone give no consistent cut, because leaders' clocks differ. Every entry that receives or acknowledges
//! messages therefore names its author's committed index. A cut starts at each partition's last entry at or before the
//! requested time, and moves back until no entry in it depends on one outside it.

use std::time::Duration;

use engine::catalog::backup::CutPoint;
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, try_join3};

use crate::chain::Span;
use crate::concurrency::for_partitions;
use crate::frontier::Unconfirmed;
use crate::frontier::choice::{self, Limits};
use crate::frontier::gaps::Gaps;
use crate::listing::END;
use crate::partition_log::{PartitionLog, Position, is_within};
use crate::{Archive, Error, Meter, fork, mutants, show_time};

/// Each holds the listing of a whole log in memory.
const CONCURRENT_AUDITS: usize = 4;

/// A state of the whole hub in which every received message was sent and every acknowledged one was received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    /// The requested time. For the newest cut, the time through which every partition is archived.
    pub at: Timestamp,
    /// By partition.
    pub points: Vec<CutPoint>,
    /// How long before `at` the earliest entry was stamped that the cut leaves out for consistency.
    pub retreat: Duration,
    /// What no cut of its archive contains.
    pub unconfirmed: Option<Unconfirmed>,
}

/// An interval, inclusive, in which every time has a cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoreRange {
    /// The earliest restore point.
    pub from: Timestamp,
    /// The latest restore point.
    pub to: Timestamp,
}

/// The restore points of an archive, up to its end when it was loaded.
#[derive(Debug)]
pub struct Timeline {
    archive: Archive,
    pub(crate) logs: Vec<PartitionLog>,
    /// Retention may delete whatever earlier cuts need.
    floor: Option<Timestamp>,
    /// Later entries may come from two different clusters.
    ceiling: Option<Timestamp>,
    limits: Limits,
}

impl Timeline {
    /// Finds the end of each log. [Pin](crate::retention::pin) it first if a cut is to be staged.
    pub fn load(archive: &Archive) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let logs = for_partitions((0..archive.partitions).map(|it| PartitionLog::load(archive, it)));
            let (mut logs, floors, mixed) =
                try_join3(logs, archive.times("floors"), fork::mixed_from(archive)).await?;
            let floor = floors.last().map(|(time, _)| *time);
            let mut ceiling = mixed.map(|time| time.minus(Duration::from_millis(1)));
            // After the logs, so that every run in them is announced.
            let gaps = Gaps::load(archive).await?;
            let mut limits = choice::limits(&mut logs, &gaps).await?;
            let overlaps = for_partitions(logs.iter_mut().map(|log| gaps.check(log))).await?;
            let safe = overlaps.into_iter().flatten().min();
            ceiling = ceiling.into_iter().chain(safe).min();
            // A ceiling cuts every log short.
            if safe.is_some() || (ceiling.is_some() && limits.unconfirmed.is_some()) {
                limits.unconfirmed =
                    Some(Unconfirmed { partitions: (0..archive.partitions).collect(), is_fork: true });
            }
            Ok(Self { archive: archive.clone(), logs, floor, ceiling, limits })
        })
    }

    /// The archived entries that no cut contains, because they may be another copy's.
    pub fn unconfirmed(&self) -> Option<&Unconfirmed> {
        self.limits.unconfirmed.as_ref()
    }

    /// Whether an archived entry belongs to the copy whose restore points these are.
    pub(crate) fn confirms(&self, partition: u32, index: u64) -> bool {
        self.limits.indexes.get(partition as usize).is_none_or(|limit| index <= *limit)
            && !self.logs[partition as usize].hidden.iter().any(|gap| gap.contains(&index))
    }

    /// `at`, or the time of the last restore point of one copy if that is earlier.
    fn capped(&self, at: Timestamp) -> Timestamp {
        self.ceiling.into_iter().chain(self.limits.through).fold(at, Ord::min)
    }

    /// The cut at a time, or the newest one. It fails if an object that it needs is lost and no older snapshot helps.
    pub async fn cut(&mut self, at: Option<Timestamp>) -> Result<Cut, Error> {
        let found = match at {
            Some(at) => self.cut_at(at).await?,
            None => self.cut_at_ends().await?,
        };
        if let Some(cut) = found {
            return Ok(cut);
        }
        let ranges = self.ranges().await?;
        let fallback = match ranges.last().filter(|_| at.is_none()) {
            Some(last) => self.cut_at(last.to).await?,
            None => None,
        };
        if let Some(cut) = fallback {
            return Box::pin(self.extend_to_gaps(cut)).await;
        }
        let damage = self.damage().await?.first().map(|error| format!(" ({error})"));
        Err(Error::NoRestorePoint(explain(at, &ranges) + &damage.unwrap_or_default()))
    }

    /// Whether `at` is in a [range](Self::ranges), and its cut contains these indexes.
    ///
    /// The newest cut can contain more than its own time does, because it takes every log to its end.
    pub async fn contains_at(&mut self, at: Timestamp, indexes: &[u64]) -> Result<bool, Error> {
        if !self.ranges().await?.iter().any(|it| (it.from..=it.to).contains(&at)) {
            return Ok(false);
        }
        match self.cut_at(at).await {
            Ok(Some(cut)) => Ok(cut.points.iter().zip(indexes).all(|(point, index)| point.index >= *index)),
            Err(error) if !error.is_damage() => Err(error),
            Ok(None) | Err(_) => Ok(false),
        }
    }

    /// Adds what each partition has archived before its next gap, so that a new gap takes nothing from the newest cut.
    ///
    /// A cut before damage stays as it is, because the intact partitions could be days ahead.
    async fn extend_to_gaps(&mut self, cut: Cut) -> Result<Cut, Error> {
        let mut bounds = Vec::new();
        for (log, point) in self.logs.iter_mut().zip(&cut.points) {
            let spans = log.spans(0).await?;
            if !log.damage(point.snapshot).await?.is_empty() {
                return Ok(cut);
            }
            let span = spans.iter().find(|it| (it.start.index..=it.end).contains(&point.index));
            bounds.push(span.map_or(point.index, |it| it.end));
        }
        match self.cut_within(&bounds).await {
            Ok(Some(Cut { points, .. })) => Ok(Cut { points, ..cut }),
            Err(error) if !error.is_damage() => Err(error),
            Ok(None) | Err(_) => Ok(cut),
        }
    }

    /// The newest cut that goes no further than these indexes, unless it would have to move back across a gap.
    pub async fn cut_within(&mut self, bounds: &[u64]) -> Result<Option<Cut>, Error> {
        let ends = for_partitions(self.logs.iter_mut().zip(bounds).map(|(log, it)| log.at_or_before(*it)));
        let Some(ends) = ends.await?.into_iter().collect::<Option<Vec<Position>>>() else { return Ok(None) };
        let at = self.logs.iter().zip(&ends).map(|(log, end)| log.through(end)).min().unwrap_or_default();
        self.make_consistent(at, ends).await
    }

    /// The last archived index of each partition. Together they need not be a consistent cut.
    pub async fn ends(&mut self) -> Result<Vec<u64>, Error> {
        let ends = for_partitions(self.logs.iter_mut().map(|log| log.at_or_before(END))).await?;
        let ends: Vec<u64> = ends.into_iter().map(|end| end.map_or(0, |end| end.index)).collect();
        let unreadable =
            self.logs.iter().zip(&ends).find_map(|(log, end)| log.damaged.range(end + 1..).next());
        unreadable.map_or(Ok(ends), |(_, error)| Err(error.clone()))
    }

    async fn cut_at(&mut self, at: Timestamp) -> Result<Option<Cut>, Error> {
        if self.floor.is_some_and(|floor| at < floor) || self.capped(at) < at {
            return Ok(None);
        }
        let positions = for_partitions(self.logs.iter_mut().map(|log| log.at_time(at))).await?;
        let Some(positions) = positions.into_iter().collect() else { return Ok(None) };
        self.make_consistent(at, positions).await
    }

    async fn cut_at_ends(&mut self) -> Result<Option<Cut>, Error> {
        let (mut positions, mut complete) = (Vec::new(), Vec::new());
        let ends = for_partitions(self.logs.iter_mut().map(|log| log.at_or_before(END))).await?;
        for (log, end) in self.logs.iter_mut().zip(ends) {
            log.check_end(end.as_ref().map_or(0, |end| end.index))?;
            let Some(end) = end else { return Ok(None) };
            complete.push(log.through(&end));
            positions.push(end);
        }
        let at = complete.into_iter().min().unwrap_or_default();
        self.make_consistent(at, positions).await
    }

    async fn make_consistent(
        &mut self,
        at: Timestamp,
        mut positions: Vec<Position>,
    ) -> Result<Option<Cut>, Error> {
        for (partition, (log, end)) in self.logs.iter_mut().zip(&mut positions).enumerate() {
            if let Some(ceiling) = self.ceiling.filter(|ceiling| *ceiling < end.at) {
                let Some(before_fork) = log.at_time(ceiling).await? else { return Ok(None) };
                *end = before_fork;
            }
            if let Some(limit) = self.limits.indexes.get(partition).copied().filter(|it| *it < end.index) {
                let Some(confirmed) = log.at_or_before(limit).await? else { return Ok(None) };
                *end = confirmed;
            }
        }
        let (at, unconfirmed, mut retreat) = (self.capped(at), self.unconfirmed().cloned(), Duration::ZERO);
        while !mutants::active("cut-by-time-alone") {
            let bounds: Vec<u64> = positions.iter().map(|position| position.index).collect();
            let Some(ahead) = positions.iter().position(|it| !is_within(&it.depends, &bounds)) else { break };
            let log = &mut self.logs[ahead];
            let Some(earlier) = log.retreat(&positions[ahead], &bounds).await? else { return Ok(None) };
            if let Some(left_out) = log.at_or_before(earlier.index + 1).await? {
                retreat = retreat.max(at.since(left_out.at));
            }
            positions[ahead] = earlier;
        }
        let snapshots =
            for_partitions(self.logs.iter_mut().zip(&positions).map(|(log, it)| log.snapshot_for(it)));
        let snapshots = snapshots.await?.into_iter();
        let points = snapshots
            .zip(&positions)
            .map(|(snapshot, it)| Some(CutPoint { snapshot: snapshot?, index: it.index }));
        Ok(points.collect::<Option<_>>().map(|points| Cut { at, points, retreat, unconfirmed }))
    }

    /// The intervals that can be restored, oldest first. The times between them are gaps.
    ///
    /// Of a long log it checks the recent part, and the places where an [audit](Self::audit) has found damage.
    pub async fn ranges(&mut self) -> Result<Vec<RestoreRange>, Error> {
        self.ranges_from(&vec![0; self.logs.len()]).await
    }

    /// The time from which [`Self::ranges`] has found every needed object in the store; `None` if there is none.
    pub async fn checked_from(&mut self) -> Result<Option<Timestamp>, Error> {
        let bases: Vec<u64> = self.logs.iter().map(|log| log.searched_from).collect();
        let ranges = self.ranges_from(&bases).await?;
        Ok(ranges.first().map(|it| it.from).filter(|_| self.logs.iter().all(|log| !log.has_skipped)))
    }

    /// The number and the size of the objects that [`Self::read_all`] reads, if [`Self::ranges`] has listed them all.
    pub async fn size(&mut self) -> Result<Option<(usize, u64)>, Error> {
        let sizes = for_partitions(self.logs.iter_mut().map(PartitionLog::size)).await?;
        Ok(sizes.into_iter().try_fold((0, 0), |sum, it| Some((sum.0 + it?.0, sum.1 + it?.1))))
    }

    /// Reads every object of a small archive, so that later calls know of altered bytes. It can be cancelled.
    pub async fn read_all(&mut self) -> Result<(), Error> {
        let meter = Meter::default();
        for_partitions(self.logs.iter_mut().map(|log| log.audit(0, Some(&meter), CutPoint::default())))
            .await?;
        self.logs.iter_mut().for_each(|log| log.has_skipped = false);
        Ok(())
    }

    async fn ranges_from(&mut self, bases: &[u64]) -> Result<Vec<RestoreRange>, Error> {
        loop {
            let known = self.damaged_segments();
            let ranges = self.intersect_spans(bases).await?;
            if self.damaged_segments() == known {
                return Ok(ranges);
            }
        }
    }

    fn damaged_segments(&self) -> usize {
        self.logs.iter().map(|log| log.damaged.len()).sum()
    }

    /// The lost and corrupt objects that earlier calls have met or that are marked, unless they have expired.
    pub async fn damage(&mut self) -> Result<Vec<Error>, Error> {
        if for_partitions(self.logs.iter_mut().map(|log| log.damage(0))).await?.iter().all(Vec::is_empty) {
            return Ok(Vec::new());
        }
        let bases = self.bases().await?;
        Ok(for_partitions(self.logs.iter_mut().zip(bases).map(|(log, base)| log.damage(base)))
            .await?
            .concat())
    }

    /// Lists every object that a restore point needs, and returns the damage.
    ///
    /// With a meter it also reads them all, except for the segments of a cut that the caller has just `staged`.
    pub async fn audit(mut self, meter: Option<&Meter>, staged: &[CutPoint]) -> Result<Vec<Error>, Error> {
        let (bases, mut audits, mut damage) = (self.bases().await?, Vec::new(), Vec::new());
        for (partition, mut log) in self.logs.into_iter().enumerate() {
            let (base, staged) = (bases[partition], staged.get(partition).copied().unwrap_or_default());
            audits.push(async move { log.audit(base, meter, staged).await });
        }
        while !audits.is_empty() {
            let some = for_partitions(audits.drain(..CONCURRENT_AUDITS.min(audits.len())));
            damage.extend(some.await?.concat());
        }
        Ok(damage)
    }

    /// By partition, the oldest snapshot that retention keeps; 0 if that is unknown.
    async fn bases(&mut self) -> Result<Vec<u64>, Error> {
        // Retention may have run since the timeline was loaded.
        if let Some((floor, _)) = self.archive.times("floors").await?.pop() {
            match self.cut_at(floor).await {
                Ok(Some(cut)) => return Ok(cut.points.iter().map(|it| it.snapshot).collect()),
                Err(error) if !error.is_damage() => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        Ok(vec![0; self.logs.len()])
    }

    async fn intersect_spans(&mut self, bases: &[u64]) -> Result<Vec<RestoreRange>, Error> {
        let mut spans =
            for_partitions(self.logs.iter_mut().zip(bases).map(|(log, base)| log.spans(*base))).await?;
        let mut ranges = Vec::new();
        // Intersects the partitions' oldest spans, then drops the span that ends first.
        while let Some(oldest) = spans.iter().map(|of| of.first().cloned()).collect::<Option<Vec<_>>>() {
            let Some((to, ending)) = oldest.iter().map(|it| it.until).zip(0_usize..).min() else { break };
            spans[ending].remove(0);
            let Some(from) = self.earliest_time(&oldest).await? else { continue };
            let (from, to) = (from.max(self.floor.unwrap_or(from)), self.capped(to));
            ranges.extend((from <= to).then_some(RestoreRange { from, to }));
        }
        Ok(ranges)
    }

    /// The time of the smallest consistent cut that lies in `spans`. No cut at a later time retreats past it.
    async fn earliest_time(&mut self, spans: &[Span]) -> Result<Option<Timestamp>, Error> {
        let mut positions: Vec<Position> = spans.iter().map(|it| it.start.clone()).collect();
        loop {
            let lacking = positions.iter().find_map(|position| {
                position
                    .depends
                    .iter()
                    .copied()
                    .enumerate()
                    .find(|(peer, needed)| *needed > positions[*peer].index)
            });
            let Some((peer, needed)) = lacking else { return Ok(positions.iter().map(|it| it.at).max()) };
            if needed > spans[peer].end {
                return Ok(None);
            }
            match self.logs[peer].at_or_before(needed).await? {
                Some(later) if (later.index, later.run) == (needed, positions[peer].run) => {
                    positions[peer] = later
                }
                // The span has a hole that was not known. Recording it makes the caller start over.
                Some(_) | None => {
                    return self.logs[peer].holes(positions[peer].run, needed, needed).await.map(|_| None);
                }
            }
        }
    }
}

fn explain(at: Option<Timestamp>, ranges: &[RestoreRange]) -> String {
    let before = ranges.iter().rfind(|range| Some(range.to) < at).map(|range| show_time(range.to));
    let after = ranges.iter().find(|range| Some(range.from) > at).map(|range| show_time(range.from));
    match (before, after) {
        (Some(before), Some(after)) => format!("the backup has a gap from {before} to {after}"),
        (Some(before), None) => format!("the latest restore point is {before}"),
        (None, Some(after)) => format!("the earliest restore point is {after}"),
        (None, None) => {
            "the backup has no restore point: not every partition has a complete snapshot".to_owned()
        }
    }
}
