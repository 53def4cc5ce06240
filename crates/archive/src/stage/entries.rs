//! Reads a range of one partition's archived log in order.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use engine::id::LogId;
use engine::partition::command::Entry;
use futures_util::future::try_join_all;
use prost::Message;

use super::{Meter, PREFETCH};
use crate::objects::{LogEntry, Segment};
use crate::{Archive, Error};

/// A cursor over archived entries. It fails rather than skip one.
#[derive(Debug)]
pub struct Entries<'a> {
    archive: &'a Archive,
    partition: u32,
    /// Index of the entry returned last, and of the last one wanted.
    index: u64,
    last: u64,
    /// First indexes of the segments that are not fetched yet.
    segments: VecDeque<u64>,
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
        let mut sizes = archive.bucket.list_indexes(&archive.partition_path(partition, "log")).await?;
        let start = sizes.range(..=after + 1).next_back().map_or(0, |(first, _)| *first);
        sizes.retain(|first, _| after < last && (start..=last).contains(first));
        meter.total.fetch_add(sizes.values().sum(), Ordering::Relaxed);
        let segments = sizes.into_keys().collect();
        Ok(Self { archive, partition, index: after, last, segments, fetched: VecDeque::new(), meter })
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
        if entry.as_ref().is_some_and(|entry| entry.edition > engine::catalog::EDITION) {
            return Err(Error::Newer(path(first)));
        }
        Ok(Some((LogId { term, index: self.index }, entry)))
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        let firsts: Vec<u64> = self.segments.drain(..PREFETCH.min(self.segments.len())).collect();
        let paths: Vec<String> =
            firsts.iter().map(|first| self.archive.segment_path(self.partition, *first)).collect();
        let reads: Vec<_> = paths.iter().map(|path| self.archive.bucket.read::<Segment>(path)).collect();
        for (first, (segment, bytes)) in firsts.into_iter().zip(try_join_all(reads).await?) {
            let next = self.index + 1 + self.fetched.len() as u64;
            if first > next {
                return Err(Error::Missing(self.archive.segment_path(self.partition, next)));
            }
            let new = (first..).zip(segment.entries).filter(|(index, _)| *index >= next);
            self.fetched.extend(new.map(|(_, entry)| (first, entry)));
            self.meter.advance(bytes);
        }
        Ok(())
    }
}
