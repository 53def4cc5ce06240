//! Chooses the one frontier within which a reader uses an archive.

use std::collections::BTreeMap;
use std::fmt;

use engine::time::Timestamp;

use super::gaps::Gaps;
use crate::Error;
use crate::concurrency::for_partitions;
use crate::listing::END;
use crate::objects::{Frontier, Mark, Stamp};
use crate::partition_log::PartitionLog;

/// Archived entries that no restore point contains, because they may be another copy's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unconfirmed {
    /// The partitions whose logs end with such entries.
    pub partitions: Vec<u32>,
    /// Whether their writer and the others have each run the whole hub, and were never in contact.
    pub is_fork: bool,
}

impl Unconfirmed {
    /// The cause and the next step.
    pub fn explain(&self, hub: &str) -> String {
        format!("{self}. After a restore, `outlast backup replay {hub}` resubmits their requests.")
    }
}

impl fmt::Display for Unconfirmed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partitions = Vec::from_iter(self.partitions.iter().map(u32::to_string)).join(", ");
        let plural = if self.partitions.len() == 1 { "" } else { "s" };
        let writer = match self.is_fork {
            true => "another copy of the cluster",
            false => "a node that had no contact with the other leaders",
        };
        write!(
            out,
            "Restore points leave out the last writes of partition{plural} {partitions}, because {writer} uploaded some of them"
        )
    }
}

/// How far the logs hold the entries of one copy.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    /// By partition, the last index that a cut may contain. Empty if there is no limit.
    pub(crate) indexes: Vec<u64>,
    /// That copy may have later commands that the archive lacks.
    pub(crate) through: Option<Timestamp>,
    pub(crate) unconfirmed: Option<Unconfirmed>,
}

/// The last segment and the head of a log.
struct End {
    segment: Option<Stamp>,
    head: Option<Frontier>,
    /// For each run that has no segment yet, the mark that ends the one before it.
    announced: BTreeMap<u64, Mark>,
    at: Timestamp,
    /// According to the head, whichever copy wrote that.
    through: Timestamp,
}

impl End {
    async fn of(log: &mut PartitionLog, gaps: &Gaps) -> Result<Self, Error> {
        let end = log.at_or_before(END).await?;
        let announced = gaps.after(log, end.as_ref().map_or(0, |it| it.run)).await?;
        let (at, through) = end.map(|it| (it.at, log.through(&it))).unwrap_or_default();
        let head = log.head.as_mut().and_then(|it| it.frontier.take());
        Ok(Self { segment: log.newest.clone(), head, announced, at, through })
    }

    fn frontiers(&self) -> impl Iterator<Item = &Frontier> {
        self.segment.iter().flat_map(|it| &it.frontier).chain(&self.head)
    }

    /// A mark has passed the entries of a gap without comparing them, so it covers only what its earlier run did.
    fn before_gaps<'a>(&'a self, mut mark: &'a Mark) -> &'a Mark {
        while let Some(end) = self.announced.get(&mark.run)
            && end.run < mark.run
            && (end.upto < mark.run - 1 || mark.upto < mark.run)
        {
            mark = end;
        }
        mark
    }

    fn is_within(&self, mark: &Mark) -> bool {
        self.segment.as_ref().is_none_or(|it| self.before_gaps(mark).covers(it))
    }

    /// The time through which the log is complete for the copy that `mark` describes.
    fn complete_through(&self, mark: &Mark) -> Timestamp {
        match self.head {
            _ if !self.is_within(mark) => self.before_gaps(mark).through.into(),
            Some(_) => self.at.max(mark.through.into()),
            None => self.through.max(mark.through.into()),
        }
    }
}

/// Prefers a frontier that covers every log, and then the one with the latest restore point.
pub(crate) async fn limits(logs: &mut [PartitionLog], gaps: &Gaps) -> Result<Limits, Error> {
    let ends = for_partitions(logs.iter_mut().map(|log| End::of(log, gaps))).await?;
    let candidates = ends.iter().flat_map(End::frontiers).filter(|it| it.marks.len() == ends.len());
    let chosen = candidates.max_by_key(|frontier| {
        let pairs = || ends.iter().zip(&frontier.marks);
        let covered = pairs().filter(|(end, mark)| end.is_within(mark)).count();
        (covered == ends.len(), pairs().map(|(end, mark)| end.complete_through(mark)).min(), covered)
    });
    let (mut limits, mut partitions, mut is_fork) = (Limits::default(), Vec::new(), false);
    let Some(chosen) = chosen else { return Ok(limits) };
    for ((log, end), mark) in logs.iter_mut().zip(&ends).zip(&chosen.marks) {
        let (mut index, mut through) = (END, end.complete_through(mark));
        if !end.is_within(mark) {
            let at;
            (index, at) = last_covered(log, end.before_gaps(mark), gaps).await?;
            through = through.max(at);
            partitions.push(log.partition);
            is_fork |= end.frontiers().next().is_some_and(|it| are_rivals(it, chosen));
        }
        limits.indexes.push(index);
        if through < end.through {
            limits.through = Some(through.min(limits.through.unwrap_or(through)));
        }
    }
    limits.unconfirmed = (!partitions.is_empty()).then_some(Unconfirmed { partitions, is_fork });
    Ok(limits)
}

fn are_rivals(one: &Frontier, other: &Frontier) -> bool {
    one.origin != other.origin && one.marks.iter().chain(&other.marks).all(|it| it.upto > 0)
}

/// The index and the time of the last archived entry that `mark` covers.
async fn last_covered(log: &mut PartitionLog, mark: &Mark, gaps: &Gaps) -> Result<(u64, Timestamp), Error> {
    let (mut index, mut run) = (mark.upto.min(END), mark.run);
    if let Some(next) = log.segment(index + 1).await? {
        let next = Stamp::of(index + 1, &next);
        index = if mark.covers(&next) { next.last } else { index };
    }
    while let Some(last) = log.at_or_before(index).await? {
        (index, run) = match gaps.before(log.partition, run) {
            _ if last.run > run => (last.run - 1, run),
            Some((upto, earlier)) if last.run < run => (upto.min(index), earlier),
            Some(_) | None => return Ok((last.index, last.at)),
        };
    }
    Ok((0, Timestamp::ZERO))
}
