//! Keeps another copy's segments out of a gap.
//!
//! Two copies normally compete for the same segment name. One that skips entries does not, and its later marks would
//! cover whatever the other puts in between. It therefore first stores the [`Mark`] with which its run ends.

use std::collections::BTreeMap;

use engine::time::Timestamp;

use crate::layout::parse_index;
use crate::objects::{Mark, Segment, Stamp};
use crate::partition_log::PartitionLog;
use crate::{Archive, Error};

fn path(archive: &Archive, partition: u32, next_run: u64, (upto, run): (u64, u64)) -> String {
    archive.path(&format!("gaps/{partition}-{next_run:020}-{upto}-{run}"))
}

/// Must precede the start of `next_run`. It has no effect if that run never starts.
pub async fn announce(archive: &Archive, partition: u32, end: &Mark, next_run: u64) -> Result<(), Error> {
    archive.bucket.put(&path(archive, partition, next_run, (end.upto, end.run)), end).await
}

/// By partition and run: the last index and the run before it.
pub(crate) struct Gaps(BTreeMap<(u32, u64), (u64, u64)>);

impl Gaps {
    pub(crate) async fn load(archive: &Archive) -> Result<Self, Error> {
        let parse = |name: &str| -> Option<((u32, u64), (u64, u64))> {
            let [partition, next, upto, run] = Vec::from_iter(name.split('-'))[..] else { return None };
            Some(((partition.parse().ok()?, parse_index(next)?), (upto.parse().ok()?, run.parse().ok()?)))
        };
        let (listed, mut gaps) = (archive.bucket.list(&archive.path("gaps")).await?, BTreeMap::new());
        for (key, end) in listed.iter().filter_map(|it| parse(&it.name)) {
            // A deposed leader may announce the same run with an earlier end.
            let known = gaps.entry(key).or_insert(end);
            *known = end.max(*known);
        }
        Ok(Self(gaps))
    }

    /// The last index and the run before `run`.
    pub(super) fn before(&self, partition: u32, run: u64) -> Option<(u64, u64)> {
        self.0.get(&(partition, run)).copied().filter(|it| it.1 < run)
    }

    /// For each announced run after `run`, the mark that ends the one before it.
    pub(super) async fn after(&self, log: &PartitionLog, run: u64) -> Result<BTreeMap<u64, Mark>, Error> {
        let mut marks = BTreeMap::new();
        for (&(_, next), &end) in self.0.range((log.partition, run + 1)..=(log.partition, u64::MAX)) {
            marks.insert(next, read_end(log, next, end).await?);
        }
        Ok(marks)
    }

    /// Hides unconfirmed segments in the gaps of a log. If two copies have continued it, returns its last safe time.
    pub(crate) async fn check(&self, log: &mut PartitionLog) -> Result<Option<Timestamp>, Error> {
        let (partition, mut earlier_run, mut ceiling) = (log.partition, 0, None);
        let runs = self.0.range((partition, 0)..=(partition, u64::MAX));
        // A run that starts after damage skips nothing.
        if runs.clone().all(|((_, next), (upto, _))| *upto >= next - 1) {
            return Ok(None);
        }
        for (&(_, next), &(upto, run)) in runs.rev() {
            // A run that ended before its first upload is known only from its successor.
            if next != earlier_run && log.at_or_before(next).await?.is_none_or(|it| it.run != next) {
                continue;
            }
            earlier_run = run;
            if upto >= next - 1 {
                continue;
            }
            let inside = log.listing.range(upto + 1, next - 1).await?;
            let Some(&(first, _)) = inside.last() else { continue };
            let Some(segment) = log.segment(first).await? else { continue };
            // One copy can leave only the upload that it has not recorded.
            if first > upto + 1 || differs_from(log, (first, &segment), next).await? {
                ceiling = Some(log.at_or_before(upto).await?.map_or(Timestamp::ZERO, |it| it.at));
            } else if read_end(log, next, (upto, run)).await?.covers(&Stamp::of(first, &segment)) {
                continue;
            }
            for (first, _) in inside {
                log.listing.set(first, None);
            }
            log.hidden.push(upto + 1..next);
        }
        Ok(ceiling)
    }
}

/// Of a damaged announcement, the name still tells the recorded part.
async fn read_end(log: &PartitionLog, next: u64, (upto, run): (u64, u64)) -> Result<Mark, Error> {
    let found: Option<Mark> =
        match log.archive.bucket.find(&path(&log.archive, log.partition, next, (upto, run))).await {
            Err(error) if error.is_damage() => None,
            found => found?,
        };
    Ok(Mark { upto, run, ..found.unwrap_or_default() })
}

/// Whether a segment reaches into the run at `next` with other entries than that has.
async fn differs_from(
    log: &PartitionLog,
    (first, segment): (u64, &Segment),
    mut next: u64,
) -> Result<bool, Error> {
    while let Some(rest @ [_, ..]) =
        segment.entries.get(usize::try_from(next - first).unwrap_or(usize::MAX)..)
    {
        let Some(other) = log.segment(next).await? else { break };
        if rest.iter().zip(&other.entries).any(|it| it.0 != it.1) {
            return Ok(true);
        }
        next += other.entries.len() as u64;
    }
    Ok(false)
}
