//! Consistent cuts across the partitions of an archive, and the times for which one exists.
//!
//! Timestamps alone give no consistent cut, because leaders' clocks differ. Every entry that receives or acknowledges
//! messages therefore names its author's committed index. A cut starts at each partition's last entry at or before the
//! requested time, and moves back until no entry in it depends on one outside it.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::catalog::backup::CutPoint;
use engine::time::Timestamp;
use futures_util::future::try_join_all;

use crate::partition_log::{PartitionLog, Position, is_within};
use crate::{Archive, Error, mutants, show_time};

/// Partitions whose objects are listed concurrently.
const CONCURRENT_LISTINGS: usize = 16;

/// A state of the whole hub in which every received message was sent and every acknowledged one was received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    /// The requested time. For the newest cut, the time through which every partition is archived.
    pub at: Timestamp,
    /// By partition.
    pub points: Vec<CutPoint>,
    /// How long before `at` the earliest entry was stamped that the cut leaves out for consistency.
    pub retreat: Duration,
}

/// An interval, inclusive, in which every time has a cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoreRange {
    /// The earliest restore point.
    pub from: Timestamp,
    /// The latest restore point.
    pub to: Timestamp,
}

/// The restore points of an archive, as of one listing.
#[derive(Debug)]
pub struct Timeline {
    archive: Archive,
    pub(crate) logs: Vec<PartitionLog>,
    /// Retention may delete whatever earlier cuts need.
    floor: Option<Timestamp>,
    /// Later entries may come from two different clusters.
    ceiling: Option<Timestamp>,
}

impl Timeline {
    /// Lists the archive. [Pin](crate::retention::pin) it first if a cut is to be staged.
    pub async fn load(archive: &Archive) -> Result<Self, Error> {
        let (mut logs, partitions) = (Vec::new(), Vec::from_iter(0..archive.partitions));
        for some in partitions.chunks(CONCURRENT_LISTINGS) {
            let loading: Vec<_> =
                some.iter().map(|partition| PartitionLog::load(archive, *partition)).collect();
            logs.extend(try_join_all(loading).await?);
        }
        let floor = archive.times("floors").await?.last().map(|(time, _)| *time);
        let ceiling =
            archive.times("forks").await?.first().map(|(time, _)| time.minus(Duration::from_millis(1)));
        Ok(Self { archive: archive.clone(), logs, floor, ceiling })
    }

    /// The cut at a time, or the newest one.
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
        fallback.ok_or_else(|| Error::NoRestorePoint(explain(at, &ranges)))
    }

    /// The last archived index of each partition. Together they need not be a consistent cut.
    pub async fn ends(&mut self) -> Result<Vec<u64>, Error> {
        let mut ends = Vec::new();
        for log in &mut self.logs {
            ends.push(log.at_or_before(u64::MAX).await?.map_or(0, |end| end.index));
        }
        Ok(ends)
    }

    async fn cut_at(&mut self, at: Timestamp) -> Result<Option<Cut>, Error> {
        if self.floor.is_some_and(|floor| at < floor) || self.ceiling.is_some_and(|ceiling| at > ceiling) {
            return Ok(None);
        }
        let mut positions = Vec::new();
        for log in &mut self.logs {
            let Some(position) = log.at_time(at).await? else { return Ok(None) };
            positions.push(position);
        }
        self.make_consistent(at, positions).await
    }

    async fn cut_at_ends(&mut self) -> Result<Option<Cut>, Error> {
        let (mut positions, mut complete) = (Vec::new(), Vec::new());
        for log in &mut self.logs {
            let end = log.at_or_before(u64::MAX).await?;
            log.check_end(end.as_ref().map_or(0, |end| end.index))?;
            let Some(mut end) = end else { return Ok(None) };
            complete.push(log.through(&end));
            if let Some(ceiling) = self.ceiling.filter(|ceiling| *ceiling < end.at) {
                let Some(before_fork) = log.at_time(ceiling).await? else { return Ok(None) };
                end = before_fork;
            }
            positions.push(end);
        }
        let at = complete.into_iter().chain(self.ceiling).min().unwrap_or_default();
        self.make_consistent(at, positions).await
    }

    async fn make_consistent(
        &mut self,
        at: Timestamp,
        mut positions: Vec<Position>,
    ) -> Result<Option<Cut>, Error> {
        let mut retreat = Duration::ZERO;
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
        let points = self.logs.iter().zip(&positions).map(|(log, position)| {
            Some(CutPoint { snapshot: log.snapshot_for(position)?, index: position.index })
        });
        Ok(points.collect::<Option<_>>().map(|points| Cut { at, points, retreat }))
    }

    /// The intervals that can be restored, oldest first. The times between them are gaps.
    pub async fn ranges(&mut self) -> Result<Vec<RestoreRange>, Error> {
        let mut missing = BTreeSet::new();
        loop {
            match self.listed_ranges().await {
                // Retention has deleted it since the listing. A pin does not stop a pruner that has already started.
                Err(Error::Missing(path)) if missing.insert(path.clone()) => {
                    *self = Self::load(&self.archive).await?
                }
                ranges => return ranges,
            }
        }
    }

    async fn listed_ranges(&mut self) -> Result<Vec<RestoreRange>, Error> {
        let mut spans = Vec::new();
        for log in &mut self.logs {
            spans.push(log.spans().await?);
        }
        let mut ranges = Vec::new();
        // Intersects the partitions' oldest spans, then drops the span that ends first.
        while let Some(oldest) = spans.iter().map(|of| of.first().cloned()).collect::<Option<Vec<_>>>() {
            let (starts, ends): (Vec<Position>, Vec<Timestamp>) = oldest.into_iter().unzip();
            let Some((to, ending)) = ends.into_iter().zip(0_usize..).min() else { break };
            spans[ending].remove(0);
            let Some(from) = self.earliest_time(starts).await? else { continue };
            let (from, to) = (from.max(self.floor.unwrap_or(from)), to.min(self.ceiling.unwrap_or(to)));
            ranges.extend((from <= to).then_some(RestoreRange { from, to }));
        }
        Ok(ranges)
    }

    /// The time of the smallest consistent cut that contains `positions`. No cut at a later time retreats past it.
    async fn earliest_time(&mut self, mut positions: Vec<Position>) -> Result<Option<Timestamp>, Error> {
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
            match self.logs[peer].at_or_before(needed).await? {
                Some(later) if (later.index, later.run) == (needed, positions[peer].run) => {
                    positions[peer] = later
                }
                Some(_) | None => return Ok(None),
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
