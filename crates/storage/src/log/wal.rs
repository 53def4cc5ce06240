//! The WAL's write path: append, sync, durability markers and close.
//!
//! In-memory state changes only after the bytes are written. After a failed write or sync the contents of the
//! disk are unknown, so nothing more is written.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use platform::{Disk, Lock};
use prost::Message as _;

use super::extents::Extents;
use super::index::{At, Index};
use super::open::{self, len_u64};
use super::replay;
use super::scan::APART;
use super::segment::{self, Segment, Spare};
use super::survey;
use super::types::{GroupKey, Options, Record, Recovered, Tail, Usage};
use crate::error::Error;
use crate::format::v1::{self, Append, Closed, Fact, HEADER_LEN, Header, Place, frame_len};
use crate::mutants;

/// A node's write-ahead log. A failed write or sync poisons it permanently.
pub struct Wal {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) options: Options,
    _lock: Box<dyn Lock>,
    /// The active segment; `None` only during opening.
    pub(super) current: Option<Segment>,
    pub(super) spare: Option<Spare>,
    /// Ordinal of the oldest segment on disk.
    pub(super) oldest: u64,
    /// Segments before this ordinal may hold erased data, so they are deleted instead of reused.
    pub(super) erase_before: u64,
    pub(super) index: Index,
    pub(super) extents: Extents,
    /// Summary of the groups that the latest append touched.
    pub(super) previous: Option<v1::Previous>,
    /// Sequence and checksum of the newest frame.
    pub(super) sequence: u64,
    pub(super) crc: u32,
    /// Sequence of the newest frame known to be durable.
    pub(super) durable: u64,
    /// The watermark in the newest frame.
    pub(super) marked_durable: u64,
    /// The highest watermark in a frame that is durable itself.
    proven: u64,
    /// Whether a tail was truncated, which the next frame must record.
    end: Tail,
    /// Whether records were written since the last sync.
    unsynced: bool,
    poison: Option<String>,
    pub(super) usage: Usage,
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeLog")
            .field("dir", &self.dir)
            .field("sequence", &self.sequence)
            .finish_non_exhaustive()
    }
}

impl Wal {
    /// Opens or creates the WAL in `dir` and recovers its contents.
    ///
    /// Everything returned is durable, even if the previous process did not sync it. The exception is a log
    /// from which a whole group may be missing: it opens read-only, for inspection.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, options: Options) -> Result<(Self, Recovered), Error> {
        open::open(disk, dir, options)
    }

    /// Appends the records atomically, without syncing.
    ///
    /// `Full`, `Refused` and `Quarantined` leave the log unchanged. Any other error poisons it.
    pub fn append(&mut self, records: &[Record]) -> Result<(), Error> {
        self.check_alive()?;
        if records.is_empty() {
            return Ok(());
        }
        self.append_as(records[0].group(), records.iter().any(adds_entries), |log| log.compose(records))
    }

    /// Appends the result of `compose`, which is called again after a segment roll. An oversized append is
    /// attributed to `group`.
    pub(super) fn append_as(
        &mut self,
        group: GroupKey,
        adds_entries: bool,
        compose: impl Fn(&Self) -> Result<Append, Error>,
    ) -> Result<(), Error> {
        let mut append = compose(self)?;
        // Without a spare, the rest of this segment is reserved for votes, compactions and group removals.
        // Entries wait for free space.
        if self.spare.is_none() && adds_entries && self.prepare_spare().is_err() {
            // Recent compactions may have freed a segment, and no roll will happen to reclaim it.
            self.make_room()?;
            append = compose(self)?;
            match self.prepare_spare() {
                // A group's records keep their order, so its compaction may be behind its entries.
                Err(Error::Full { .. }) if self.frees_oldest(&append)? => {}
                created => created?,
            }
        }
        let needed = self.framed_len(append.encoded_len());
        if needed > len_u64(self.options.append_bytes_max) {
            let max = self.options.append_bytes_max;
            return Err(Error::Refused {
                group,
                why: format!("an append of {needed} bytes exceeds the limit of {max}"),
            });
        }
        if !self.fits(needed)? {
            // A roll changes the record numbers and the summary of the previous append.
            self.roll(needed + 1024 + 64 * len_u64(self.index.groups.len()))?;
            append = compose(self)?;
        }
        self.put(&append)?;
        self.usage.appends += 1;
        Ok(())
    }

    /// Makes all appends durable. A failure poisons the log.
    pub fn sync(&mut self) -> Result<(), Error> {
        self.check_alive()?;
        if !self.unsynced {
            return Ok(());
        }
        if !mutants::active("ack-before-fsync") {
            let file = Arc::clone(&self.segment()?.file);
            self.usage.syncs += 1;
            let mut outcome = file.sync_data();
            if outcome.is_err() && mutants::active("fsync-retried-after-error") {
                outcome = file.sync_data();
            }
            outcome.map_err(|error| self.poison("sync", &error))?;
            if !file.is_at(&self.segment()?.path) && !mutants::active("moved-log-acknowledged") {
                let why = "the active WAL segment was moved, replaced or removed";
                return Err(self.poison("sync", &why));
            }
        }
        self.unsynced = false;
        self.durable = self.sequence;
        self.proven = self.marked_durable;
        Ok(())
    }

    /// Syncs, then writes and syncs a durability marker, so that corruption of the earlier appends cannot be
    /// mistaken for a torn write.
    pub fn mark_durable(&mut self) -> Result<(), Error> {
        self.sync()?;
        if self.proven >= self.durable {
            return Ok(());
        }
        let marked_upto = self.durable;
        let noted = self.marked_durable >= marked_upto || self.note()?;
        self.unsynced = !mutants::active("vouched-without-sync");
        self.sync()?;
        self.proven = self.proven.max(marked_upto);
        if noted {
            // The marker itself needs no marker.
            self.durable = marked_upto;
        }
        Ok(())
    }

    /// Writes a durability marker if one is due, so that corruption of the last synced append cannot be
    /// mistaken for a torn write. Call it when idle. It is not synced, because losing it is harmless.
    pub fn note_durable(&mut self) -> Result<(), Error> {
        self.check_alive()?;
        if self.unsynced || self.marked_durable >= self.durable {
            return Ok(());
        }
        match self.note() {
            Ok(noted) => self.unsynced &= !noted,
            // The first frame of the next segment will carry the watermark.
            Err(Error::Full { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Writes a durability marker; false if it became the first frame of a new segment.
    fn note(&mut self) -> Result<bool, Error> {
        // Include a roll call, so that earlier corruption can be attributed to specific groups.
        let append = self.opening();
        let start = self.segment()?.offset.next_multiple_of(APART);
        if start + len_u64(frame_len(append.encoded_len())) > self.segment()?.size {
            self.roll(0)?;
            return Ok(false);
        }
        self.segment_mut()?.offset = start;
        self.put(&append)?;
        Ok(true)
    }

    /// Syncs and records a clean shutdown.
    pub fn close(mut self) -> Result<(), Error> {
        // A marker may still be unsynced, and the closing record will claim that it is durable.
        self.unsynced |= self.durable < self.sequence;
        self.sync()?;
        let closed = Closed { sequence: self.sequence, crc: self.crc };
        let path = survey::closed_path(&self.dir);
        open::replace(&*self.disk, &self.dir, &path, &survey::closing_record(&closed))
    }

    /// Counters since opening.
    pub fn usage(&self) -> Usage {
        let newest = self.current.as_ref().map_or(self.oldest, |segment| segment.ordinal);
        Usage { segments: newest + 1 - self.oldest, ..self.usage }
    }

    pub(super) fn assemble(disk: Arc<dyn Disk>, dir: &Path, options: Options, lock: Box<dyn Lock>) -> Self {
        Self {
            disk,
            dir: dir.to_owned(),
            options,
            _lock: lock,
            current: None,
            spare: None,
            oldest: 1,
            erase_before: 0,
            index: Index::default(),
            extents: Extents::default(),
            previous: None,
            sequence: 0,
            crc: 0,
            durable: 0,
            marked_durable: 0,
            proven: 0,
            end: Tail::Whole,
            unsynced: false,
            poison: None,
            usage: Usage::default(),
        }
    }

    /// Resumes in the newest segment, or creates one if none is usable.
    pub(super) fn continue_in(
        &mut self,
        current: Option<Segment>,
        (oldest, newest): (u64, u64),
        end: Tail,
    ) -> Result<(), Error> {
        self.oldest = oldest;
        self.end = end;
        match current {
            Some(segment) => {
                let begins = segment.offset == 0 || end == Tail::Cut;
                self.current = Some(segment);
                let opening = self.opening();
                if begins && self.fits(self.framed_len(opening.encoded_len()))? {
                    self.put(&opening)?;
                } else if begins {
                    self.start_segment(newest + 1, 0)?;
                }
            }
            None => self.start_segment(newest + 1, 0)?,
        }
        self.unsynced = true;
        self.sync()
    }

    pub(super) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    pub(super) fn check_alive(&self) -> Result<(), Error> {
        match &self.poison {
            Some(why) => Err(Error::Poisoned { why: why.clone() }),
            None => Ok(()),
        }
    }

    pub(super) fn poison(&mut self, operation: &str, error: &dyn fmt::Display) -> Error {
        let why = format!("{operation}: {error}");
        self.poison.get_or_insert_with(|| why.clone());
        Error::Poisoned { why }
    }

    /// Poisons the log on any error except `Full`.
    pub(super) fn fatal<T>(&mut self, operation: &str, outcome: Result<T, Error>) -> Result<T, Error> {
        outcome.map_err(|error| match error {
            Error::Full { .. } => error,
            other => self.poison(operation, &other),
        })
    }

    pub(super) fn segment(&self) -> Result<&Segment, Error> {
        self.current.as_ref().ok_or_else(|| Error::Poisoned { why: "no segment is open".to_owned() })
    }

    fn segment_mut(&mut self) -> Result<&mut Segment, Error> {
        self.current.as_mut().ok_or_else(|| Error::Poisoned { why: "no segment is open".to_owned() })
    }

    fn prepare_spare(&mut self) -> Result<(), Error> {
        let created = segment::spare(&*self.disk, &self.dir, self.options.segment_bytes);
        self.spare = Some(self.fatal("create a spare segment", created)?);
        Ok(())
    }

    /// Validates and numbers the records, and converts them to their on-disk form.
    pub(super) fn compose(&self, records: &[Record]) -> Result<Append, Error> {
        let numbers = self.index.check(records, self.sequence + 1)?;
        let records = records.iter().zip(numbers).map(|(record, number)| on_disk(record, number)).collect();
        Ok(Append { records, previous: self.previous.clone(), ..Append::default() })
    }

    /// Bytes on disk of a payload of `len` bytes.
    pub(super) fn framed_len(&self, len: usize) -> u64 {
        let max = self.frame_max();
        let (full, rest) = (len / max, len % max);
        let last = if rest > 0 || full == 0 { frame_len(rest) } else { 0 };
        len_u64(full * frame_len(max) + last)
    }

    fn frame_max(&self) -> usize {
        self.options.frame_bytes_max.clamp(64, v1::PAYLOAD_MAX)
    }

    pub(super) fn fits(&self, needed: u64) -> Result<bool, Error> {
        let segment = self.segment()?;
        Ok(segment.offset + needed <= segment.size)
    }

    /// Syncs this segment and starts the next, with space for `needed` bytes.
    pub(super) fn roll(&mut self, needed: u64) -> Result<(), Error> {
        match self.try_roll(needed) {
            Err(Error::Full { .. }) => self.make_room().and_then(|()| self.try_roll(needed)),
            rolled => rolled,
        }
    }

    fn try_roll(&mut self, needed: u64) -> Result<(), Error> {
        if self.spare.is_none() {
            self.prepare_spare()?;
        }
        self.unsynced = true;
        self.sync()?;
        let next = self.segment()?.ordinal + 1;
        self.start_segment(next, needed)?;
        let recycled = self.recycle(needed);
        self.fatal("recycle", recycled)
    }

    fn start_segment(&mut self, ordinal: u64, needed: u64) -> Result<(), Error> {
        if self.spare.is_none() {
            self.prepare_spare()?;
        }
        let longest = Append { segment_bytes: u64::MAX, ..self.opening() };
        let needed = needed + self.framed_len(longest.encoded_len());
        let Some(mut spare) = self.spare.take() else {
            return Err(Error::Poisoned { why: "no spare segment".to_owned() });
        };
        let grown = spare.grow(&self.dir, needed.next_multiple_of(APART));
        if let Err(error @ Error::Full { .. }) = grown {
            self.spare = Some(spare);
            return Err(error);
        }
        self.fatal("grow a segment", grown)?;
        let created = spare.become_segment(&*self.disk, &self.dir, ordinal);
        let segment = created.map_err(|error| self.poison("rename a segment", &error))?;
        self.current = Some(segment);
        self.put(&self.opening())
    }

    /// The first append of a segment, also used as an idle log's marker. It lists the groups, the segments
    /// still needed and this segment's size.
    fn opening(&self) -> Append {
        Append {
            records: Vec::new(),
            roll_call: Some(self.index.roll_call()),
            previous: self.previous.clone(),
            oldest: self.oldest,
            cut: self.end == Tail::Cut,
            segment_bytes: self.current.as_ref().map_or(0, |segment| segment.size),
        }
    }

    /// Writes an append with a single call, then indexes it.
    pub(super) fn put(&mut self, append: &Append) -> Result<(), Error> {
        let (bytes, count, crc) = self.frames(append)?;
        let segment = self.segment()?;
        let (file, offset, ordinal) = (Arc::clone(&segment.file), segment.offset, segment.ordinal);
        file.write_at(&bytes, offset).map_err(|error| self.poison("write", &error))?;
        self.segment_mut()?.offset += len_u64(bytes.len());
        self.unsynced = true;
        let first = self.sequence + 1;
        self.sequence += count;
        self.crc = crc;
        self.marked_durable = self.durable;
        if append.cut {
            self.index.note_cut(ordinal);
            self.end = Tail::Whole;
        }
        let (at, size) = (At { ordinal, sequence: first }, self.segment()?.size);
        self.extents.note(&append.records, at, offset..offset + len_u64(bytes.len()), size);
        let mut touched = BTreeMap::new();
        for record in &append.records {
            touched.insert(GroupKey::from(record.group), record.number);
            self.index.note(record, at);
        }
        self.previous = Some(replay::previous(first, &touched, &self.index, append.cut));
        self.usage.frames += count;
        self.usage.bytes += len_u64(bytes.len());
        Ok(())
    }

    /// Encodes an append. Returns the bytes, the frame count and the last frame's checksum.
    fn frames(&self, append: &Append) -> Result<(Vec<u8>, u64, u32), Error> {
        let generation = self.segment()?.ordinal;
        let max = self.frame_max();
        let payload = append.encode_to_vec();
        let count = payload.len().div_ceil(max).max(1);
        let capacity = usize::try_from(self.framed_len(payload.len())).unwrap_or(0);
        let (mut bytes, mut crc) = (Vec::with_capacity(capacity), self.crc);
        for place in 0..count {
            let chunk = &payload[place * max..payload.len().min((place + 1) * max)];
            let start = bytes.len();
            bytes.resize(start + HEADER_LEN, 0);
            bytes.extend_from_slice(chunk);
            bytes.resize(start + frame_len(chunk.len()), 0);
            let header = Header {
                place: Place::of(place, count),
                length: chunk.len(),
                chain: crc,
                generation,
                sequence: self.sequence + 1 + len_u64(place),
                watermark: self.durable,
                crc: 0,
            };
            crc = header.seal(&mut bytes[start..]);
        }
        Ok((bytes, len_u64(count), crc))
    }
}

fn adds_entries(record: &Record) -> bool {
    matches!(record, Record::Entries { entries, .. } if !entries.is_empty())
}

fn on_disk(record: &Record, (incarnation, number): (u64, u64)) -> v1::Record {
    let fact = match record {
        Record::Opened { .. } => Fact::Opened(v1::Empty {}),
        Record::Entries { first, entries, .. } => {
            Fact::Entries(v1::Entries { first: *first, entries: entries.clone() })
        }
        Record::State { state, .. } => Fact::State(state.clone()),
        Record::Compacted { upto, .. } => Fact::Compacted(*upto),
        Record::Sealed { .. } => Fact::Sealed(v1::Empty {}),
        Record::Destroyed { .. } => Fact::Destroyed(v1::Empty {}),
    };
    v1::Record { group: record.group().into(), life: incarnation, number, fact: Some(fact) }
}
