//! Reads a range of one partition's archived log in order.

use std::collections::VecDeque;

use engine::id::LogId;
use engine::partition::command::Entry;
use prost::Message;

use crate::download::Download;
use crate::listing::Listing;
use crate::objects::{LogEntry, Segment};
use crate::{Archive, Error, Meter};

/// A cursor over archived entries. It fails rather than skip one.
#[derive(Debug)]
pub struct Entries<'a> {
    archive: &'a Archive,
    partition: u32,
    /// Index before the range, of the entry returned last, and of the last one wanted.
    after: u64,
    index: u64,
    last: u64,
    /// First index and size of the segments that are not consumed yet.
    segments: VecDeque<(u64, u64)>,
    pub(super) download: Download,
    /// Entries from `index + 1` on, each with the first index of its segment.
    fetched: VecDeque<(u64, LogEntry)>,
    meter: &'a Meter,
}

impl<'a> Entries<'a> {
    /// The entries after `after`, up to and including `last`. Adds their size to the meter's total.
    pub async fn open(
        archive: &'a Archive,
        partition: u32,
        (after, last): (u64, u64),
        meter: &'a Meter,
    ) -> Result<Self, Error> {
        let (mut listing, mut segments) = (Listing::new(archive, partition), Vec::new());
        if after < last {
            let start = listing.at_or_before(after + 1).await?.unwrap_or(after);
            segments = listing.range(start, last).await?;
        }
        meter.expect(segments.iter().map(|it| it.1).sum());
        let (download, segments) = (Download::segments(archive, partition, &segments), segments.into());
        Ok(Self {
            archive,
            partition,
            after,
            index: after,
            last,
            segments,
            download,
            fetched: VecDeque::new(),
            meter,
        })
    }

    /// The next position and its command. Raft's own entries have none.
    pub async fn next_entry(&mut self) -> Result<Option<(LogId, Option<Entry>)>, Error> {
        if self.index >= self.last {
            return Ok(None);
        }
        while self.fetched.is_empty() && !self.segments.is_empty() {
            self.fetch().await?;
        }
        self.index += 1;
        let path = |first| self.archive.segment_path(self.partition, first);
        let (first, LogEntry { term, data }) =
            self.fetched.pop_front().ok_or_else(|| Error::Missing(path(self.index)))?;
        let entry = (!data.is_empty()).then(|| Entry::decode(data)).transpose();
        let entry = entry.map_err(|why| Error::corrupt(&path(first), why))?;
        if entry
            .as_ref()
            .is_some_and(|entry| entry.cluster_version > engine::cluster_version::CLUSTER_VERSION)
        {
            return Err(Error::Newer(path(first)));
        }
        Ok(Some((LogId { term, index: self.index }, entry)))
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        if let (Some(read), Some((first, bytes))) =
            (self.download.next::<Segment>().await, self.segments.pop_front())
        {
            let (segment, next) = (read.inspect_err(|it| self.archive.findings.note(it))?.0, self.index + 1);
            if first > next {
                let missing = Error::Missing(self.archive.segment_path(self.partition, next));
                // No segment need start between two runs, or where the range does.
                if segment.run <= next && self.index > self.after {
                    self.archive.findings.note(&missing);
                }
                return Err(missing);
            }
            let new = (first..).zip(segment.entries).filter(|(index, _)| *index >= next);
            self.fetched.extend(new.map(|(_, entry)| (first, entry)));
            self.meter.advance(bytes);
        }
        Ok(())
    }
}
