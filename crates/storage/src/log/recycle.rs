//! Reclaims the oldest segments, after copying their live records forward.
//!
//! An idle group's vote could otherwise pin the oldest segment forever. Live records are rewritten to the
//! newest segment and synced before the old one is released. A segment with many uncompacted entries is left
//! alone.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use platform::Mode;
use prost::Message as _;

use super::index::{At, Group};
use super::open::len_u64;
use super::scan::{Found, scan};
use super::segment;
use super::types::{GroupKey, Tail};
use super::wal::Wal;
use crate::error::Error;
use crate::format::v1::{self, Append, Carried, Fact, HEADER_LEN};
use crate::mutants;

/// Above this many segments, expensive recycling is worthwhile.
const LONG: u64 = 6;

/// A group's latest records in one segment. Each carries the sequence number of its append, because if a
/// later record is corrupt, the one found here is the superseded version.
#[derive(Debug, Default)]
pub(super) struct SegmentRecords {
    state: Option<(u64, Bytes)>,
    entries: BTreeMap<u64, (u64, Bytes)>,
}

impl Wal {
    /// Reclaims old segments while that is cheap, leaving `reserved` bytes of the newest segment free. Does
    /// nothing while a group is quarantined, because the segments are evidence.
    pub(super) fn recycle(&mut self, reserved: u64) -> Result<(), Error> {
        self.recycle_beyond(LONG, reserved)
    }

    /// Recycles more aggressively on a full disk, which may fit only a short log.
    pub(super) fn make_room(&mut self) -> Result<(), Error> {
        self.check_alive()?;
        let recycled = self.recycle_beyond(2, 0);
        self.fatal("recycle", recycled)
    }

    /// Whether this append makes the oldest segment cheap to reclaim and leaves enough space to do so.
    pub(super) fn frees_oldest(&self, append: &Append) -> Result<bool, Error> {
        let (ordinal, cheap) = (self.segment()?.ordinal, self.cheap_bytes());
        let is_held = self.oldest < ordinal && self.index.live(self.oldest).1 > cheap;
        if !is_held || self.index.is_damaged() || !self.fits(self.framed_len(append.encoded_len()) + cheap)? {
            return Ok(false);
        }
        let mut after = self.index.clone();
        for record in &append.records {
            after.note(record, At { ordinal, sequence: self.sequence + 1 });
        }
        Ok(after.live(self.oldest).1 <= cheap)
    }

    fn cheap_bytes(&self) -> u64 {
        self.options.segment_bytes / 4
    }

    fn recycle_beyond(&mut self, long: u64, reserved: u64) -> Result<(), Error> {
        while self.oldest < self.segment()?.ordinal && !self.index.is_damaged() {
            let (groups, bytes) = self.index.live(self.oldest);
            let is_erased = self.oldest < self.erase_before;
            if !is_erased && !self.is_worthwhile(bytes, long)? {
                return Ok(());
            }
            // A record that cannot be read back intact pins the segment until its group rewrites it.
            let records = self.still_needed(&groups)?;
            self.usage.unreadable = records.is_none().then_some(self.oldest);
            let Some(records) = records else { return Ok(()) };
            let previous = self.previous.clone();
            let append = Append { records, previous, oldest: self.oldest + 1, ..Append::default() };
            let needed = self.framed_len(append.encoded_len());
            if !self.fits(needed + reserved)? {
                return Ok(());
            }
            self.put(&append)?;
            self.usage.carried_bytes += needed;
            self.sync()?;
            let retired = segment::retire(&*self.disk, &self.dir, self.oldest, is_erased);
            self.fatal("retire a segment", retired)?;
            self.extents.remove(self.oldest);
            self.oldest += 1;
            self.usage.recycled += 1;
        }
        Ok(())
    }

    /// Copying up to a quarter of a segment is worthwhile; more if the log exceeds `long` segments and is mostly
    /// obsolete.
    fn is_worthwhile(&self, bytes: u64, long: u64) -> Result<bool, Error> {
        if bytes <= self.cheap_bytes() {
            return Ok(true);
        }
        let newest = self.segment()?.ordinal;
        let count = newest + 1 - self.oldest;
        let live: u64 = (self.oldest..=newest).map(|ordinal| self.index.live(ordinal).1).sum();
        Ok(count > long && live <= count * self.options.segment_bytes / 2)
    }

    /// The records that carry the live data of `groups` out of the oldest segment; `None` if any is unreadable.
    fn still_needed(&self, groups: &BTreeSet<GroupKey>) -> Result<Option<Vec<v1::Record>>, Error> {
        if groups.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let mut holdings = match self.holdings(groups, self.oldest) {
            Err(Error::CorruptLog { .. }) => return Ok(None),
            read => read?,
        };
        let mut records = Vec::with_capacity(groups.len());
        for key in groups {
            let Some(group) = self.index.groups.get(key) else { continue };
            let holding = holdings.remove(key).unwrap_or_default();
            let Some(carried) = carried(group, holding, self.oldest) else { return Ok(None) };
            let fact = Some(Fact::Carried(carried));
            let (incarnation, number) = (group.head.life, group.head.number + 1);
            records.push(v1::Record { group: (*key).into(), life: incarnation, number, fact });
        }
        Ok(Some(records))
    }

    pub(super) fn holdings(
        &self,
        groups: &BTreeSet<GroupKey>,
        ordinal: u64,
    ) -> Result<BTreeMap<GroupKey, SegmentRecords>, Error> {
        let file = segment::open(&*self.disk, &self.dir, ordinal, Mode::Read)?;
        let mut holdings: BTreeMap<GroupKey, SegmentRecords> = BTreeMap::new();
        let mut collect = |range: Range<u64>| -> Result<(), Error> {
            let (offset, bytes) = (range.start, segment::read_range(&file, range)?);
            for whole in appends(&scan(&bytes, ordinal)) {
                let parts = whole.iter().map(|it| &bytes[it.offset + HEADER_LEN..][..it.header.length]);
                let append = Append::decode(&Vec::from_iter(parts).concat()[..]).map_err(|error| {
                    let why = format!("valid checksum but unknown content: {error}");
                    Error::CorruptLog {
                        file: file.path.clone(),
                        offset: offset + len_u64(whole[0].offset),
                        why,
                    }
                })?;
                for record in append.records {
                    let key = GroupKey::from(record.group);
                    if groups.contains(&key) {
                        holdings.entry(key).or_default().take(record.fact, whole[0].header.sequence);
                    }
                }
            }
            Ok(())
        };
        match self.extents.live(&self.index, groups, ordinal) {
            Some(ranges) => ranges.into_iter().try_for_each(collect)?,
            None => collect(0..file.size)?,
        }
        Ok(holdings)
    }
}

/// The whole appends among the frames of one segment.
fn appends(frames: &[Found]) -> Vec<Vec<Found>> {
    let (mut whole, mut open): (Vec<_>, Vec<Found>) = (Vec::new(), Vec::new());
    for frame in frames {
        let follows = open.last().is_some_and(|last| last.header.sequence + 1 == frame.header.sequence);
        if frame.header.place.is_first() {
            open = vec![*frame];
        } else if follows {
            open.push(*frame);
        } else {
            open.clear();
        }
        if frame.header.place.is_last() && !open.is_empty() {
            whole.push(std::mem::take(&mut open));
        }
    }
    whole
}

impl SegmentRecords {
    fn take(&mut self, fact: Option<Fact>, sequence: u64) {
        let dated = |bytes| (sequence, bytes);
        match fact {
            Some(Fact::Entries(entries)) => {
                drop(self.entries.split_off(&entries.first));
                self.entries.extend((entries.first..).zip(entries.entries.into_iter().map(dated)));
            }
            Some(Fact::State(state)) => self.state = Some(dated(state)),
            Some(Fact::Carried(carried)) => {
                self.state = carried.state.map(dated).or(self.state.take());
                for run in carried.runs {
                    self.entries.extend((run.first..).zip(run.entries.into_iter().map(dated)));
                }
            }
            Some(Fact::Opened(_) | Fact::Compacted(_) | Fact::Sealed(_) | Fact::Destroyed(_)) | None => {}
        }
    }
}

/// A group's live records in segment `ordinal`; `None` if the segment has lost any.
pub(super) fn carried(group: &Group, mut holding: SegmentRecords, ordinal: u64) -> Option<Carried> {
    let written_since = |since: u64, (sequence, bytes): (u64, Bytes)| {
        (sequence >= since || mutants::active("replaced-record-carried-forward")).then_some(bytes)
    };
    let mut state = None;
    if let Some(at) = group.state_at.filter(|at| at.ordinal == ordinal)
        && !mutants::active("recycling-loses-a-vote")
    {
        state = Some(written_since(at.sequence, holding.state?)?);
    }
    let mut runs = Vec::new();
    for (first, run) in group.runs.iter().filter(|(_, run)| run.ordinal == ordinal) {
        let wanted = *first..first + run.count;
        let entries: Vec<Bytes> =
            wanted.map_while(|index| written_since(run.since, holding.entries.remove(&index)?)).collect();
        if len_u64(entries.len()) != run.count {
            return None;
        }
        runs.push(v1::Entries { first: *first, entries });
    }
    let (compacted, sealed, cut) = (group.head.compacted, group.head.sealed, group.tail == Tail::Cut);
    Some(Carried { state, compacted, sealed, runs, cut })
}
