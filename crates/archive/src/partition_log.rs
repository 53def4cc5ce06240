//! Lookups by index and by time in one partition's archived log. Segments are fetched on demand.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::partition::maintenance::EntryHeader;
use engine::time::Timestamp;
use prost::Message;

use crate::objects::{Head, Segment};
use crate::writer::advance;
use crate::{Archive, Error, mutants};

/// What a cut needs to know about one archived entry.
#[derive(Debug, Clone)]
pub(crate) struct Position {
    pub(crate) index: u64,
    pub(crate) run: u64,
    pub(crate) at: Timestamp,
    /// By partition: the highest index there on which this entry or an earlier one depends.
    pub(crate) depends: Vec<u64>,
}

/// A segment without its commands.
#[derive(Debug)]
struct Outline {
    /// The position just before the first entry.
    before: Position,
    /// Each entry's time, and its dependency as (partition, index).
    entries: Vec<(Timestamp, Option<(usize, u64)>)>,
}

impl Outline {
    fn last(&self) -> u64 {
        self.before.index + self.entries.len() as u64
    }

    /// The last position of the longest prefix whose entries pass `accept(index, time, dependency)`.
    fn walk(&self, accept: impl Fn(u64, Timestamp, Option<(usize, u64)>) -> bool) -> Position {
        let mut position = self.before.clone();
        for &(at, dependency) in &self.entries {
            if !accept(position.index + 1, at, dependency) {
                break;
            }
            (position.index, position.at) = (position.index + 1, at);
            if let Some((partition, index)) = dependency {
                position.depends[partition] = position.depends[partition].max(index);
            }
        }
        position
    }
}

#[derive(Debug)]
pub(crate) struct PartitionLog {
    archive: Archive,
    partition: u32,
    /// First index of each segment, ascending.
    pub(crate) segments: Vec<u64>,
    /// Index of each snapshot, ascending.
    pub(crate) snapshots: Vec<u64>,
    head: Option<Head>,
    /// The last heads of earlier runs, from the segments that were fetched.
    previous_heads: Vec<Head>,
    outlines: BTreeMap<u64, Arc<Outline>>,
}

impl PartitionLog {
    pub(crate) async fn load(archive: &Archive, partition: u32) -> Result<Self, Error> {
        let (bucket, path) = (&archive.bucket, |name| archive.partition_path(partition, name));
        // The head is read first, so that the listing contains every segment that it names.
        let head = archive.head(partition).await?;
        let segments = bucket.list_indexes(&path("log")).await?.into_keys().collect();
        let snapshots = bucket.list_indexes(&path("snapshots")).await?.into_keys().collect();
        Ok(Self {
            archive: archive.clone(),
            partition,
            segments,
            snapshots,
            head,
            previous_heads: Vec::new(),
            outlines: BTreeMap::new(),
        })
    }

    async fn outline(&mut self, first: u64) -> Result<Arc<Outline>, Error> {
        if let Some(outline) = self.outlines.get(&first) {
            return Ok(Arc::clone(outline));
        }
        let path = self.archive.segment_path(self.partition, first);
        let (Segment { run, at, depends, entries, previous_head }, _) =
            self.archive.bucket.read(&path).await?;
        if entries.is_empty()
            || !(1..=first).contains(&run)
            || depends.len() != self.archive.partitions as usize
        {
            return Err(Error::corrupt(&path, "its header does not fit the archive"));
        }
        self.previous_heads.extend(previous_head);
        let mut at = at.into();
        let mut outline =
            Outline { before: Position { index: first - 1, run, at, depends }, entries: Vec::new() };
        for entry in entries {
            let header = EntryHeader::decode(entry.data).map_err(|why| Error::corrupt(&path, why))?;
            advance(&mut at, &mut [], &header);
            let dependency = header.dependency().filter(|(peer, _)| peer.0 < self.archive.partitions);
            outline.entries.push((at, dependency.map(|(peer, index)| (peer.0 as usize, index))));
        }
        Ok(Arc::clone(self.outlines.entry(first).or_insert(Arc::new(outline))))
    }

    /// The newest archived entry at or before `index`.
    pub(crate) async fn at_or_before(&mut self, index: u64) -> Result<Option<Position>, Error> {
        let count = self.segments.partition_point(|first| *first <= index);
        let Some(&first) = self.segments[..count].last() else { return Ok(None) };
        Ok(Some(self.outline(first).await?.walk(|next, _, _| next <= index)))
    }

    /// The time through which the archive is complete if its run ends at `end`.
    pub(crate) fn through(&self, end: &Position) -> Timestamp {
        let heads = self.head.iter().chain(&self.previous_heads);
        heads
            .filter(|head| (end.run..=end.index).contains(&head.index))
            .fold(end.at, |at, head| at.max(head.through.into()))
    }

    /// The last time that [`Self::at_time`] resolves to the run that ends at `end`.
    async fn last_time(&mut self, end: &Position) -> Result<Timestamp, Error> {
        let Some(&next) = self.segments.iter().find(|first| **first > end.index) else {
            return Ok(self.through(end));
        };
        match self.outline(next).await {
            // The next run may start at the same time, or earlier if its leader's clock is behind.
            Ok(next) => Ok(self.through(end).min(next.before.at.minus(Duration::from_nanos(1)))),
            Err(error) if error.is_damage() => Ok(self.through(end)),
            Err(error) => Err(error),
        }
    }

    /// Fails if the head shows that segments after `end` once existed.
    pub(crate) fn check_end(&self, end: u64) -> Result<(), Error> {
        match self.head {
            Some(head) if head.index > end => {
                Err(Error::Missing(self.archive.segment_path(self.partition, end + 1)))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The last entry at or before `time`; `None` if the archive does not cover that time.
    pub(crate) async fn at_time(&mut self, time: Timestamp) -> Result<Option<Position>, Error> {
        // A damaged segment matters only if the time falls into it, so the search steps over it.
        let (mut candidates, mut damaged, mut found) = (self.segments.clone(), BTreeMap::new(), None);
        while let Some(&first) = candidates.get(candidates.len() / 2) {
            let middle = candidates.len() / 2;
            match self.outline(first).await {
                Ok(outline) if outline.before.at <= time => {
                    found = Some(outline);
                    candidates.drain(..=middle);
                }
                Ok(_) => candidates.truncate(middle),
                Err(error) if error.is_damage() => drop(damaged.insert(candidates.remove(middle), error)),
                Err(error) => return Err(error),
            }
        }
        let Some(outline) = found else { return damaged.into_values().next().map_or(Ok(None), Err) };
        let position = outline.walk(|_, at, _| at <= time);
        if position.index < outline.last() || time <= self.through(&position) {
            return Ok(Some(position));
        }
        let Some(&next) = self.segments.iter().find(|first| **first > position.index) else {
            return self.check_end(position.index).map(|()| None);
        };
        match self.outline(next).await?.before.run == position.run {
            true => Err(Error::Missing(self.archive.segment_path(self.partition, position.index + 1))),
            false => Ok(None),
        }
    }

    /// Moves back from `from` to the last entry of its run that depends on nothing beyond `bounds`.
    pub(crate) async fn retreat(
        &mut self,
        from: &Position,
        bounds: &[u64],
    ) -> Result<Option<Position>, Error> {
        let mut candidates = self.segments.clone();
        candidates.retain(|first| (from.run..=from.index).contains(first));
        while let Some(first) = candidates.pop() {
            let outline = self.outline(first).await?;
            if is_within(&outline.before.depends, bounds) {
                return Ok(Some(outline.walk(|index, _, dependency| {
                    index <= from.index && dependency.is_none_or(|(peer, needed)| needed <= bounds[peer])
                })));
            }
        }
        Ok(None)
    }

    /// The newest snapshot from which the log leads to `position`.
    pub(crate) fn snapshot_for(&self, position: &Position) -> Option<u64> {
        let run = if mutants::active("snapshot-before-gap-used") { 0 } else { position.run };
        self.snapshots.iter().copied().rfind(|index| (run..=position.index).contains(index))
    }

    /// For each run that has a snapshot, oldest first: its first snapshot and the time through which it is complete.
    pub(crate) async fn spans(&mut self) -> Result<Vec<(Position, Timestamp)>, Error> {
        let (mut spans, mut before) = (Vec::new(), u64::MAX);
        while let Some(end) = self.at_or_before(before).await? {
            for snapshot in self.snapshots.clone().into_iter().filter(|it| (end.run..=end.index).contains(it))
            {
                // Retention may have deleted the start since the listing.
                match self.at_or_before(snapshot).await {
                    Ok(Some(start)) if start.index == snapshot => {
                        spans.push((start, self.last_time(&end).await?));
                        break;
                    }
                    Err(error) if !error.is_damage() => return Err(error),
                    Ok(_) | Err(_) => {}
                }
            }
            before = end.run - 1;
        }
        spans.reverse();
        Ok(spans)
    }
}

pub(crate) fn is_within(depends: &[u64], bounds: &[u64]) -> bool {
    depends.iter().zip(bounds).all(|(needed, bound)| needed <= bound)
}
