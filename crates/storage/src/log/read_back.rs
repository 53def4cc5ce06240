//! Reads one group's log from an open WAL. The index selects the segments and the live records in them.

use std::collections::{BTreeMap, BTreeSet};

use super::recycle::carried;
use super::segment;
use super::types::{GroupKey, GroupLog};
use super::wal::Wal;
use crate::error::Error;

impl Wal {
    /// Syncs, then returns what the next start would recover of a group; `None` if it does not exist.
    pub fn read_back(&mut self, key: GroupKey) -> Result<Option<GroupLog>, Error> {
        self.sync()?;
        let Some(group) = self.index.groups.get(&key) else { return Ok(None) };
        if group.damage.is_some() {
            return Err(Error::Quarantined { group: key });
        }
        let ordinals = group.runs.values().map(|run| run.ordinal).chain(group.state_at.map(|at| at.ordinal));
        let (mut state, mut runs) = (None, BTreeMap::new());
        for ordinal in ordinals.collect::<BTreeSet<_>>() {
            let holding = self.holdings(&BTreeSet::from([key]), ordinal)?.remove(&key).unwrap_or_default();
            let live = carried(group, holding, ordinal).ok_or_else(|| Error::CorruptLog {
                file: segment::path(&self.dir, ordinal),
                offset: 0,
                why: format!("live records of group {key} cannot be read back"),
            })?;
            state = live.state.or(state);
            runs.extend(live.runs.into_iter().map(|run| (run.first, run.entries)));
        }
        let (compacted, sealed) = (group.head.compacted, group.head.sealed);
        let entries = runs.into_values().flatten().collect();
        Ok(Some(GroupLog { state, compacted, first: compacted + 1, entries, sealed, tail: group.tail }))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use platform::fault::SimDisk;

    use super::*;
    use crate::log::{Options, Record};

    #[test]
    fn reading_back_equals_recovery_across_truncation_compaction_and_recycling() {
        let disk = Arc::new(SimDisk::new(1));
        let open = || Wal::open(disk.clone(), "/log".as_ref(), Options::small()).unwrap();
        let [idle, group, absent] = [1, 2, 3].map(|partition| GroupKey { partition, lineage: 1, replica: 1 });
        let (mut wal, _) = open();
        let vote = Record::State { group: idle, state: Bytes::from_static(b"vote") };
        wal.append(&[Record::Opened { group: idle }, vote, Record::Opened { group }]).unwrap();
        for round in 0..=u8::MAX {
            // Each round overwrites the last entry of the one before.
            let (first, data) = (2 * u64::from(round) + 1, Bytes::from(vec![round; 300]));
            let entries = Record::Entries { group, first, entries: vec![data.clone(); 3] };
            let compacted = Record::Compacted { group, upto: first.saturating_sub(80) };
            wal.append(&[entries, Record::State { group, state: data }, compacted]).unwrap();
        }
        assert!(wal.usage().recycled > 0 && wal.usage().segments > 2, "{:?}", wal.usage());
        assert_eq!(wal.read_back(absent).unwrap(), None);
        let read = BTreeMap::from([idle, group].map(|key| (key, wal.read_back(key).unwrap().unwrap())));
        wal.close().unwrap();
        assert_eq!(read, open().1.groups);
    }
}
