//! Where each group's records lie within a segment.
//!
//! Appends wait while a segment is recycled, and usually only a few records of idle groups are live in it. With their
//! extents, recycling reads those instead of the whole segment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::index::{At, Index};
use super::open::len_u64;
use super::types::GroupKey;
use crate::format::v1::{self, Fact};

/// A group has at most about this many extents in a segment.
const EXTENTS_MAX: u64 = 256;

/// Consecutive whole appends, some of which have records of the group.
#[derive(Debug)]
struct Extent {
    bytes: Range<u64>,
    sequences: Range<u64>,
    /// The highest index of the group's entries in it.
    last_index: u64,
}

/// By ordinal, for the segments that this process has written from their start.
#[derive(Debug, Default)]
pub(super) struct Extents(BTreeMap<u64, BTreeMap<GroupKey, Vec<Extent>>>);

impl Extents {
    /// Records an append that fills `bytes` of a segment of `size` bytes.
    pub(super) fn note(&mut self, records: &[v1::Record], at: At, bytes: Range<u64>, size: u64) {
        if bytes.start == 0 {
            self.0.insert(at.ordinal, BTreeMap::new());
        }
        let Some(groups) = self.0.get_mut(&at.ordinal) else { return };
        for record in records {
            let (extents, last_index) = (groups.entry(record.group.into()).or_default(), last_index(record));
            let sequences = at.sequence..at.sequence + 1;
            match extents.last_mut().filter(|it| bytes.start - it.bytes.start <= size / EXTENTS_MAX) {
                Some(open) => {
                    (open.bytes.end, open.sequences.end) = (bytes.end, sequences.end);
                    open.last_index = open.last_index.max(last_index);
                }
                None => extents.push(Extent { bytes: bytes.clone(), sequences, last_index }),
            }
        }
    }

    pub(super) fn remove(&mut self, ordinal: u64) {
        self.0.remove(&ordinal);
    }

    /// Disjoint ranges, in order, with every live state and entry of `groups` in a segment. `None` if that is unknown.
    pub(super) fn live(
        &self,
        index: &Index,
        groups: &BTreeSet<GroupKey>,
        ordinal: u64,
    ) -> Option<Vec<Range<u64>>> {
        let (written, mut ranges) = (self.0.get(&ordinal)?, Vec::new());
        for (group, extents) in groups.iter().filter_map(|key| index.groups.get(key).zip(written.get(key))) {
            let is_live = |it: &&Extent| {
                it.last_index > group.head.compacted
                    || group.state_at.is_some_and(|at| it.sequences.contains(&at.sequence))
            };
            ranges.extend(extents.iter().filter(is_live).map(|it| it.bytes.clone()));
        }
        ranges.sort_by_key(|it| it.start);
        let mut covered = 0;
        ranges.retain_mut(|range| {
            range.start = range.start.max(covered);
            covered = covered.max(range.end);
            range.start < range.end
        });
        Some(ranges)
    }
}

fn last_index(record: &v1::Record) -> u64 {
    let last = |run: &v1::Entries| (run.first + len_u64(run.entries.len())).saturating_sub(1);
    match &record.fact {
        Some(Fact::Entries(run)) => last(run),
        Some(Fact::Carried(carried)) => carried.runs.iter().map(last).max().unwrap_or(0),
        Some(
            Fact::Opened(_) | Fact::State(_) | Fact::Compacted(_) | Fact::Sealed(_) | Fact::Destroyed(_),
        )
        | None => 0,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use platform::fault::SimDisk;

    use super::*;
    use crate::log::{Options, Record, Wal};

    #[test]
    fn only_the_live_records_of_a_segment_are_read() {
        let disk = Arc::new(SimDisk::new(1));
        let open = || Wal::open(disk.clone(), "/log".as_ref(), Options::default()).unwrap().0;
        let [idle, busy] = [1, 2].map(|partition| GroupKey { partition, lineage: 1, replica: 1 });
        let (mut wal, vote) = (open(), Bytes::from_static(b"vote"));
        wal.append(&[Record::Opened { group: idle }, Record::State { group: idle, state: vote.clone() }])
            .unwrap();
        wal.append(&[Record::Opened { group: busy }]).unwrap();
        for first in 1..=100 {
            let entries = Record::Entries { group: busy, first, entries: vec![vec![7; 40_000].into()] };
            wal.append(&[entries, Record::Compacted { group: busy, upto: first - 1 }]).unwrap();
        }
        let live = |wal: &Wal| wal.extents.live(&wal.index, &BTreeSet::from([idle, busy]), wal.oldest);
        let bytes: u64 = live(&wal).unwrap().iter().map(|it| it.end - it.start).sum();
        assert!((40_000..41_000).contains(&bytes), "{bytes}");
        let logs = [idle, busy].map(|key| wal.read_back(key).unwrap().unwrap());
        assert_eq!((&logs[0].state, logs[1].first, logs[1].entries.len()), (&Some(vote), 100, 1));

        wal.close().unwrap();
        let mut wal = open();
        assert_eq!(live(&wal), None);
        assert_eq!([idle, busy].map(|key| wal.read_back(key).unwrap().unwrap()), logs);
    }
}
