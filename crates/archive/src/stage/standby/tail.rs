//! One partition of a standby: its table, and its position in the archive.

use std::collections::VecDeque;

use engine::id::LogId;
use engine::partition::command::Entry;
use engine::partition::maintenance::EntryHeader;
use engine::partition::view;
use engine::time::Timestamp;
use prost::Message;

use super::wal::Chunk;
use crate::link::Heartbeat;
use crate::listing::Listing;
use crate::objects::{LogEntry, Segment, Stamp};
use crate::stage::StagedTable;
use crate::{Archive, Error};

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Tail {
    pub(super) partition: u32,
    pub(super) table: StagedTable,
    /// Applied since the last checkpoint.
    unsaved: Vec<LogEntry>,
    pub(super) unsaved_bytes: usize,
    /// Starts at the entry after the last applied one, which waits for another partition.
    pending: VecDeque<LogEntry>,
    /// `None` until the archive was listed.
    pub(super) next_segment: Option<u64>,
    /// Whether the current call has found `next_segment` missing or unreadable.
    pub(super) is_at_end: bool,
    /// Whether the current call has found that it may be another copy's.
    pub(super) is_refused: bool,
    /// The last segment that was admitted since the table was opened.
    pub(super) newest: Option<Stamp>,
    through: Timestamp,
}

impl Tail {
    pub(super) fn new(partition: u32, table: StagedTable, wal: &[Chunk]) -> Self {
        let mut tail = Self {
            partition,
            table,
            unsaved: Vec::new(),
            unsaved_bytes: 0,
            pending: VecDeque::new(),
            next_segment: None,
            is_at_end: false,
            is_refused: false,
            newest: None,
            through: Timestamp::ZERO,
        };
        wal.iter().filter(|it| it.partition == partition).for_each(|chunk| tail.receive(chunk));
        tail
    }

    pub(super) fn index(&self) -> u64 {
        self.table.applied().index
    }

    /// The last index that is applied or queued.
    pub(super) fn received(&self) -> u64 {
        self.index() + self.pending.len() as u64
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Reads the next segment. The position moves only after the caller has put it in the WAL.
    pub(super) async fn fetch(&mut self, archive: &Archive) -> Result<Option<(Chunk, Stamp)>, Error> {
        let (partition, next) = (self.partition, self.index() + 1);
        self.is_at_end = true;
        let first = match self.next_segment {
            Some(first) => first,
            None => Listing::new(archive, partition).at_or_before(next).await?.unwrap_or(next),
        };
        self.next_segment = Some(first);
        let path = archive.segment_path(partition, first);
        let Some(segment) = archive.bucket.find::<Segment>(&path).await? else { return Ok(None) };
        if segment.entries.is_empty() {
            return Err(Error::corrupt(&path, "it has no entries"));
        }
        self.is_at_end = false;
        let stamp = Stamp::of(first, &segment);
        Ok(Some((Chunk { first, entries: segment.entries, ..self.empty_chunk() }, stamp)))
    }

    /// Queues the entries that it does not have yet.
    pub(super) fn receive(&mut self, chunk: &Chunk) {
        let next = self.received() + 1;
        if chunk.first <= next {
            let new = (chunk.first..).zip(&chunk.entries).filter(|(index, _)| *index >= next);
            self.pending.extend(new.map(|(_, entry)| entry.clone()));
            self.through = self.through.max(chunk.through.into());
        }
    }

    /// Applies entries up to `last`, or until one depends on more than `applied`, the index of each partition.
    pub(super) fn apply(&mut self, applied: &[u64], last: u64, cluster_version: u32) -> Result<(), Error> {
        while let Some(LogEntry { term, data }) = self.pending.front().cloned() {
            let (partition, index, bytes) = (self.partition, self.index() + 1, data.len());
            let name = || format!("with entry {index} of partition {partition}");
            let header = EntryHeader::decode(&data[..]).map_err(|why| Error::corrupt(&name(), why))?;
            let waits = header
                .dependency()
                .is_some_and(|(peer, needed)| applied.get(peer.0 as usize).is_some_and(|has| *has < needed));
            if waits || index > last {
                break;
            }
            let entry = (!data.is_empty()).then(|| Entry::decode(data)).transpose();
            let entry = entry.map_err(|why| Error::corrupt(&name(), why))?;
            if entry.as_ref().is_some_and(|entry| entry.cluster_version > cluster_version) {
                return Err(Error::Newer(name()));
            }
            self.table.replay(LogId { term, index }, entry.as_ref())?;
            self.unsaved.extend(self.pending.pop_front());
            self.unsaved_bytes += bytes;
        }
        Ok(())
    }

    /// Whether the owner has reported entries that the table lacks.
    pub(super) fn is_behind(&self, owner: &Heartbeat) -> bool {
        let at = self.partition as usize;
        owner.indexes.get(at).max(owner.archived.get(at)).is_some_and(|index| *index > self.index())
    }

    /// The time through which a heartbeat shows the table to be complete.
    pub(super) fn confirmed_by(&self, owner: &Heartbeat) -> Timestamp {
        owner.confirms(self.partition as usize, self.index())
    }

    /// Advances the time through which the table is known to be complete.
    pub(super) fn confirm(&mut self, owner: &Heartbeat, is_ahead: bool) {
        let last = self.table.view(view::meta).map_or(Timestamp::ZERO, |it| it.at);
        self.through = self.complete_through(last, is_ahead).max(self.confirmed_by(owner));
    }

    /// That time, given the one of its last entry, which tells nothing if the owner's times are ahead.
    pub(super) fn complete_through(&self, last_entry: Timestamp, is_ahead: bool) -> Timestamp {
        if is_ahead { self.through } else { self.through.max(last_entry) }
    }

    pub(super) fn checkpoint(&mut self) -> Result<(), Error> {
        if !self.unsaved.is_empty() {
            self.table.flush()?;
            (self.unsaved, self.unsaved_bytes) = (Vec::new(), 0);
        }
        Ok(())
    }

    /// Records only the time through which the table is complete.
    pub(super) fn empty_chunk(&self) -> Chunk {
        let first = self.index() + 1;
        Chunk { partition: self.partition, first, through: self.through.into(), ..Chunk::default() }
    }

    /// What the WAL must keep.
    pub(super) fn beyond_checkpoint(&self) -> Chunk {
        Chunk {
            first: self.index() + 1 - self.unsaved.len() as u64,
            entries: self.unsaved.iter().chain(&self.pending).cloned().collect(),
            ..self.empty_chunk()
        }
    }
}
