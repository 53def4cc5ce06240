//! Lookups by index and by time in one partition's archived log. Segments are listed and read on demand.
//!
//! A segment that cannot be read counts as absent. [`chain`](crate::chain) decides what that breaks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use engine::partition::maintenance::EntryHeader;
use engine::time::Timestamp;
use futures_util::future::try_join3;
use prost::Message;

use crate::damage::{Markers, Suspects};
use crate::download::Download;
use crate::listing::{END, Listing};
use crate::objects::{Extent, Head, Segment, Stamp, advance};
use crate::{Archive, Error, Meter};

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
    pub(crate) archive: Archive,
    pub(crate) partition: u32,
    pub(crate) listing: Listing,
    /// Index of each snapshot, ascending.
    pub(crate) snapshots: Vec<u64>,
    pub(crate) suspects: Suspects,
    /// The segments that were read, by first index.
    pub(crate) extents: BTreeMap<u64, Extent>,
    /// The segments that could not be read, by first index.
    pub(crate) damaged: BTreeMap<u64, Error>,
    /// The snapshots that were checked, and their damage.
    pub(crate) checked: BTreeMap<u64, Option<Error>>,
    /// Whether a search for holes has passed over segments without a tally.
    pub(crate) has_skipped: bool,
    /// The snapshot from which `spans` has searched the log for holes.
    pub(crate) searched_from: u64,
    /// The newest intact segment that was read.
    pub(crate) newest: Option<Stamp>,
    /// The gaps whose segments may be another copy's.
    pub(crate) hidden: Vec<Range<u64>>,
    pub(crate) head: Option<Head>,
    /// The last heads of earlier runs, from the segments that were fetched.
    previous_heads: Vec<Head>,
    outlines: BTreeMap<u64, Arc<Outline>>,
}

impl PartitionLog {
    /// Lists the snapshots and the end of the log.
    pub(crate) async fn load(archive: &Archive, partition: u32) -> Result<Self, Error> {
        // The head is read first, so that the listing contains every segment that it names.
        let folder = archive.partition_path(partition, "snapshots");
        let (head, snapshots, markers) =
            try_join3(archive.head(partition), archive.bucket.list_indexes(&folder), Markers::load(archive))
                .await?;
        let snapshots: Vec<u64> = snapshots.into_keys().collect();
        let near_end = head.as_ref().map(|it| it.index).max(snapshots.last().copied()).unwrap_or(0);
        let mut listing = Listing::new(archive, partition);
        listing.at_or_before(near_end).await?;
        listing.range(near_end, END).await?;
        Ok(Self {
            archive: archive.clone(),
            partition,
            listing,
            snapshots,
            suspects: markers.suspects(archive, partition),
            extents: BTreeMap::new(),
            damaged: BTreeMap::new(),
            checked: BTreeMap::new(),
            has_skipped: false,
            searched_from: END,
            newest: None,
            hidden: Vec::new(),
            head,
            previous_heads: Vec::new(),
            outlines: BTreeMap::new(),
        })
    }

    pub(crate) fn is_unread(&self, first: u64) -> bool {
        !self.extents.contains_key(&first) && !self.damaged.contains_key(&first)
    }

    /// The error for a hole that starts at `first`.
    pub(crate) fn lost(&self, first: u64) -> Error {
        let missing = || Error::Missing(self.archive.segment_path(self.partition, first));
        self.damaged.get(&first).cloned().unwrap_or_else(missing)
    }

    /// Reads segments, given by first index and size, and keeps only their extents.
    pub(crate) async fn read_segments(
        &mut self,
        segments: &[(u64, u64)],
        meter: &Meter,
    ) -> Result<(), Error> {
        let mut download = Download::segments(&self.archive, self.partition, segments);
        for &(first, bytes) in segments {
            if let Some(read) = download.next().await {
                self.record(first, read)?;
                meter.advance(bytes);
            }
        }
        Ok(())
    }

    /// Remembers the outcome of a read. `None` if the segment is damaged.
    fn record(&mut self, first: u64, read: Result<(Segment, u64), Error>) -> Result<Option<Outline>, Error> {
        match read.and_then(|(segment, bytes)| {
            Ok((Extent::of(first, &segment, bytes), self.parse(first, segment)?))
        }) {
            Ok((extent, outline)) => {
                self.listing.set(first, Some(extent.bytes));
                self.extents.insert(first, extent);
                Ok(Some(outline))
            }
            Err(error) if error.is_damage() => {
                self.archive.findings.note(&error);
                self.listing.set(first, None);
                self.damaged.insert(first, error);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn parse(&mut self, first: u64, segment: Segment) -> Result<Outline, Error> {
        let path = self.archive.segment_path(self.partition, first);
        let stamp =
            self.newest.as_ref().is_none_or(|it| it.first < first).then(|| Stamp::of(first, &segment));
        let Segment { run, at, depends, entries, previous_head, .. } = segment;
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
        self.newest = stamp.or(self.newest.take());
        Ok(outline)
    }

    /// Reads a segment that need not exist. `None` also if it is damaged.
    pub(crate) async fn segment(&self, first: u64) -> Result<Option<Segment>, Error> {
        match self.archive.bucket.find::<Segment>(&self.archive.segment_path(self.partition, first)).await {
            Err(error) if error.is_damage() => Ok(None),
            found => Ok(found?.filter(|it| !it.entries.is_empty())),
        }
    }

    async fn outline(&mut self, first: u64) -> Result<Option<Arc<Outline>>, Error> {
        if !self.outlines.contains_key(&first) {
            let read = self.archive.bucket.read(&self.archive.segment_path(self.partition, first)).await;
            let outline = self.record(first, read)?;
            self.outlines.extend(outline.map(|it| (first, Arc::new(it))));
        }
        Ok(self.outlines.get(&first).cloned())
    }

    /// The last readable segment that starts at or before `index`.
    async fn last_segment(&mut self, index: u64) -> Result<Option<Arc<Outline>>, Error> {
        while let Some(first) = self.listing.at_or_before(index).await? {
            if let Some(outline) = self.outline(first).await? {
                return Ok(Some(outline));
            }
        }
        Ok(None)
    }

    /// The first readable segment that starts in `from..=to`.
    async fn first_segment(&mut self, from: u64, to: u64) -> Result<Option<Arc<Outline>>, Error> {
        while let Some(first) = self.listing.first_in(from, to).await? {
            if let Some(outline) = self.outline(first).await? {
                return Ok(Some(outline));
            }
        }
        Ok(None)
    }

    /// The last segment in `low..=high` that starts at an accepted position. Those must come before all others.
    async fn search(
        &mut self,
        (mut low, mut high): (u64, u64),
        accept: &(dyn Fn(&Position) -> bool + Sync),
    ) -> Result<Option<Arc<Outline>>, Error> {
        // It is usually one of the last two.
        for _ in 0..2 {
            match self.last_segment(high).await?.filter(|it| it.before.index + 1 >= low) {
                Some(last) if !accept(&last.before) => high = last.before.index,
                found => return Ok(found),
            }
        }
        let mut found = None;
        while low <= high {
            let middle = low.midpoint(high);
            match self.first_segment(middle, high).await? {
                Some(next) if accept(&next.before) => (low, found) = (next.before.index + 2, Some(next)),
                Some(_) | None => high = middle - 1,
            }
        }
        Ok(found)
    }

    /// The newest archived entry at or before `index`.
    pub(crate) async fn at_or_before(&mut self, index: u64) -> Result<Option<Position>, Error> {
        Ok(self.last_segment(index).await?.map(|it| it.walk(|next, _, _| next <= index)))
    }

    /// The position just before the first segment that starts after `index`.
    pub(crate) async fn before_next(&mut self, index: u64) -> Result<Option<Position>, Error> {
        Ok(self.first_segment(index + 1, END).await?.map(|it| it.before.clone()))
    }

    /// The time through which the archive is complete if its run ends at `end`.
    pub(crate) fn through(&self, end: &Position) -> Timestamp {
        let heads = self.head.iter().chain(&self.previous_heads);
        heads
            .filter(|head| (end.run..=end.index).contains(&head.index))
            .fold(end.at, |at, head| at.max(head.through.into()))
    }

    /// Fails if segments after `end` once existed.
    pub(crate) fn check_end(&self, end: u64) -> Result<(), Error> {
        let is_damaged = self.damaged.range(end + 1..).next().is_some();
        if is_damaged || self.head.as_ref().is_some_and(|head| head.index > end) {
            Err(self.lost(end + 1))
        } else {
            Ok(())
        }
    }

    /// The last entry at or before `time`; `None` if the archive does not cover that time.
    pub(crate) async fn at_time(&mut self, time: Timestamp) -> Result<Option<Position>, Error> {
        let Some(outline) = self.search((1, END), &|it| it.at <= time).await? else { return Ok(None) };
        let position = outline.walk(|_, at, _| at <= time);
        if position.index < outline.last() {
            return Ok(Some(position));
        }
        // The first segment of the next run holds this run's last head.
        match self.before_next(position.index).await? {
            _ if time <= self.through(&position) => Ok(Some(position)),
            Some(next) if next.run == position.run => Err(self.lost(position.index + 1)),
            Some(_) => Ok(None),
            None => self.check_end(position.index).map(|()| None),
        }
    }

    /// Moves back from `from` to the last entry of its run that depends on nothing beyond `bounds`.
    pub(crate) async fn retreat(
        &mut self,
        from: &Position,
        bounds: &[u64],
    ) -> Result<Option<Position>, Error> {
        let found = self.search((from.run, from.index), &|it| is_within(&it.depends, bounds)).await?;
        Ok(found.map(|outline| {
            outline.walk(|index, _, dependency| {
                index <= from.index && dependency.is_none_or(|(peer, needed)| needed <= bounds[peer])
            })
        }))
    }
}

pub(crate) fn is_within(depends: &[u64], bounds: &[u64]) -> bool {
    depends.iter().zip(bounds).all(|(needed, bound)| needed <= bound)
}
