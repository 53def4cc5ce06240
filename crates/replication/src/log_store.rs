//! In-memory log storage for raft-rs.
//!
//! Entries here have been emitted as records; the driver tracks which are durable. raft-rs never sees
//! snapshot data. It is told that a snapshot is temporarily unavailable, the caller transfers the state, and
//! `driver::members` installs it.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft::eraftpb::{Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};

use crate::format::kind_of;
use crate::membership::{Change, Membership};
use crate::mutants;
use crate::types::{EntryKind, LogId, ReplicaId};

/// Log, hard state and membership of one replica.
#[derive(Debug)]
pub(crate) struct LogStore {
    /// The last compacted entry; its term is still needed for log matching.
    compacted: LogId,
    /// The last entry that is not in memory any more; `compacted` or later.
    forgotten: LogId,
    /// The start of each term between `compacted` and `forgotten`.
    terms: VecDeque<LogId>,
    /// Invariant: contiguous from `forgotten.index + 1`, with non-decreasing terms.
    entries: VecDeque<Entry>,
    /// Total size of `entries`.
    bytes: u64,
    pub(crate) hard: HardState,
    /// The membership as of `compacted`, then the result of each change emitted since, by index.
    base: Membership,
    changes: BTreeMap<u64, Membership>,
}

impl LogStore {
    pub(crate) fn new(compacted: LogId, entries: VecDeque<Entry>, hard: HardState, base: Membership) -> Self {
        let bytes = entries.iter().map(size).sum();
        let (terms, changes) = (VecDeque::new(), BTreeMap::new());
        Self { compacted, forgotten: compacted, terms, entries, bytes, hard, base, changes }
    }

    /// The membership as of the last emitted entry.
    pub(crate) fn members(&self) -> &Membership {
        self.changes.last_key_value().map_or(&self.base, |(_, members)| members)
    }

    /// The membership at the compaction point.
    pub(crate) fn base(&self) -> &Membership {
        &self.base
    }

    /// The membership as of `index`, if known.
    pub(crate) fn members_at(&self, index: u64) -> Option<&Membership> {
        let change = self.changes.range(..=index).next_back().map(|(_, members)| members);
        (index >= self.compacted.index).then(|| change.unwrap_or(&self.base))
    }

    /// The earliest known index since which `replica` has continuously been a member.
    pub(crate) fn member_since(&self, replica: ReplicaId) -> u64 {
        let without = self.changes.iter().rev().find(|(_, members)| !members.contains(replica));
        let after = without.map(|(index, _)| *index);
        let mut with = self.changes.range(after.map_or(0, |index| index + 1)..);
        if after.is_none() && self.base.contains(replica) {
            0
        } else {
            with.next().map_or(0, |(index, _)| *index)
        }
    }

    /// Records the membership that takes effect at `index`.
    pub(crate) fn change(&mut self, index: u64, members: Membership) {
        self.changes.insert(index, members);
    }

    /// The in-memory membership changes up to and including `upto`; `None` for an undecodable one.
    pub(crate) fn changes_upto(&self, upto: u64) -> Vec<(u64, Option<(Change, bool)>)> {
        let entries = self.entries.iter().take_while(|entry| entry.index <= upto);
        let changes = entries.filter(|entry| kind_of(entry) == EntryKind::Configuration);
        changes.map(|entry| (entry.index, Change::decode(&entry.data))).collect()
    }

    /// Whether `replica` is the only voter, or will be after a change that is not yet emitted.
    pub(crate) fn leaves_alone(&self, replica: ReplicaId) -> bool {
        let last_change = self.changes.last_key_value().map_or(0, |(index, _)| *index);
        let to_come = self.changes_upto(u64::MAX).into_iter().filter(|(index, _)| *index > last_change);
        let mut to_come = to_come.filter_map(|(_, change)| change);
        let next = |members: &Membership| members.after(&to_come.next()?.0).ok();
        std::iter::successors(Some(self.members().clone()), next)
            .any(|members| members.is_only_voter(replica))
    }

    /// The membership at the compaction point, then the result of every later change, committed or not.
    pub(crate) fn memberships(&self) -> Vec<(u64, Membership)> {
        let mut all = vec![(self.compacted.index, self.base.clone())];
        all.extend(self.changes.clone());
        for (index, change) in self.changes_upto(u64::MAX) {
            let before = all.last().filter(|(at, _)| *at < index);
            let after =
                before.zip(change).and_then(|((_, members), (change, _))| members.after(&change).ok());
            all.extend(after.map(|members| (index, members)));
        }
        all
    }

    /// The first entry of each term after the compaction point.
    pub(crate) fn term_starts(&self) -> Vec<LogId> {
        let first = self.compacted.index + 1;
        let overlapping = self.terms.iter().rposition(|start| start.index <= first).unwrap_or(0);
        let forgotten = self.terms.iter().skip(overlapping).map(|start| (start.term, start.index.max(first)));
        let mut starts: Vec<LogId> = Vec::new();
        for (term, index) in forgotten.chain(self.entries.iter().map(|entry| (entry.term, entry.index))) {
            if starts.last().is_none_or(|last| last.term != term) {
                starts.push(LogId { term, index });
            }
        }
        starts
    }

    /// Replaces the whole log with a snapshot's position and membership.
    pub(crate) fn install(&mut self, id: LogId, members: Membership) {
        (self.compacted, self.forgotten, self.base) = (id, id, members);
        self.terms.clear();
        self.entries.clear();
        self.changes.clear();
        self.bytes = 0;
        self.hard.commit = self.hard.commit.max(id.index);
    }

    /// Term and command of each entry in memory up to `upto`. Raft's own entries have an empty command.
    pub(crate) fn commands_upto(&self, upto: u64) -> Vec<(u64, Bytes)> {
        let command = |entry: &Entry| {
            if kind_of(entry) == EntryKind::Command { entry.data.clone() } else { Bytes::new() }
        };
        self.entries
            .iter()
            .take_while(|entry| entry.index <= upto)
            .map(|entry| (entry.term, command(entry)))
            .collect()
    }

    pub(crate) fn compacted(&self) -> LogId {
        self.compacted
    }

    pub(crate) fn last(&self) -> LogId {
        self.entries.back().map_or(self.forgotten, |entry| LogId { term: entry.term, index: entry.index })
    }

    /// Replaces everything from the first given entry on.
    pub(crate) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        assert!(first.index > self.forgotten.index, "append at {} is gone", first.index);
        let keep = self.offset(first.index).expect("an append leaves no gap");
        self.bytes -= self.entries.drain(keep..).map(|entry| size(&entry)).sum::<u64>();
        self.bytes += entries.iter().map(size).sum::<u64>();
        self.entries.extend(entries.iter().cloned());
    }

    /// Drops entries up to and including `upto` from memory; they stay in the WAL. Only for a replica whose
    /// log no peer will request.
    pub(crate) fn forget(&mut self, upto: u64) {
        let Some(drop) = self.offset(upto + 1).filter(|drop| *drop > 0) else { return };
        for entry in self.entries.drain(..drop) {
            let id = LogId { term: entry.term, index: entry.index };
            self.bytes -= size(&entry);
            if id.term != self.forgotten.term || self.terms.is_empty() {
                self.terms.push_back(id);
            }
            self.forgotten = id;
        }
        if self.entries.is_empty() {
            self.entries.shrink_to(ENTRIES_CAPACITY);
        }
    }

    /// Compacts entries up to and including `upto`.
    pub(crate) fn compact(&mut self, upto: u64) {
        self.forget(upto);
        if upto > self.forgotten.index || upto <= self.compacted.index {
            return;
        }
        // The first term may span `upto`.
        while self.terms.get(1).is_some_and(|next| next.index <= upto) {
            self.terms.pop_front();
        }
        let Some(run) = self.terms.front().filter(|run| run.index <= upto) else { return };
        self.compacted = LogId { term: run.term, index: upto };
        let later = self.changes.split_off(&(upto + 1));
        if let Some((_, members)) = std::mem::replace(&mut self.changes, later).pop_last()
            && !mutants::active("change-forgotten-at-compaction")
        {
            self.base = members;
        }
        if upto == self.forgotten.index {
            self.terms.clear();
        }
    }

    /// The last entry that is not in memory any more.
    pub(crate) fn forgotten(&self) -> LogId {
        self.forgotten
    }

    /// Bytes of the entries in memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Size of the entries in `(after, upto]`; `None` if the first is not in memory.
    pub(crate) fn bytes_between(&self, after: u64, upto: u64) -> Option<u64> {
        let later = self.entries.range(self.offset(after + 1)?..);
        Some(later.take_while(|entry| entry.index <= upto).map(size).sum())
    }

    /// How many entries are in memory.
    pub(crate) fn held(&self) -> usize {
        self.entries.len()
    }

    /// The offset of `index` in `entries`, allowing one past the end; otherwise `None`.
    fn offset(&self, index: u64) -> Option<usize> {
        let offset = usize::try_from(index.checked_sub(self.forgotten.index + 1)?).ok()?;
        (offset <= self.entries.len()).then_some(offset)
    }
}

impl Storage for LogStore {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard.clone(), self.members().conf_state()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.forgotten.index {
            return Err(Error::Store(StorageError::Compacted));
        }
        let (Some(from), Some(to)) = (self.offset(low), self.offset(high)) else {
            return Err(Error::Store(StorageError::Unavailable));
        };
        let budget = max_size.into().unwrap_or(u64::MAX);
        let mut taken = Vec::new();
        let mut bytes = 0u64;
        for entry in self.entries.range(from..to) {
            bytes = bytes.saturating_add(size(entry));
            if bytes > budget && !taken.is_empty() {
                break;
            }
            taken.push(entry.clone());
        }
        Ok(taken)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.forgotten.index {
            return Ok(self.forgotten.term);
        }
        if index < self.forgotten.index {
            return Err(Error::Store(StorageError::Compacted));
        }
        self.offset(index)
            .and_then(|offset| self.entries.get(offset))
            .map(|entry| entry.term)
            .ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.forgotten.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last().index)
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}

/// Capacity that an empty log retains, in entries.
const ENTRIES_CAPACITY: usize = 256;

/// Bytes per entry in a message besides its data. Used only for size limits.
const ENTRY_OVERHEAD: u64 = 24;

pub(crate) fn size(entry: &Entry) -> u64 {
    entry.data.len() as u64 + ENTRY_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store() -> LogStore {
        let mut store =
            LogStore::new(LogId::default(), VecDeque::new(), HardState::default(), Membership::default());
        store.append(&[entry(1, 1), entry(2, 1), entry(3, 2)]);
        store
    }

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, ..Entry::default() }
    }

    #[test]
    fn later_append_replaces_the_suffix() {
        let mut store = store();
        store.append(&[entry(2, 3)]);
        assert_eq!(store.last(), LogId { term: 3, index: 2 });
        assert_eq!(store.term(1).unwrap(), 1);
    }

    #[test]
    fn compaction_drops_entries_but_keeps_the_last_term() {
        let mut store = store();
        store.compact(2);
        assert_eq!(store.first_index().unwrap(), 3);
        assert_eq!(store.term(2).unwrap(), 1);
        assert_eq!(store.term(1), Err(Error::Store(StorageError::Compacted)));
        assert!(store.entries(2, 3, None, GetEntriesContext::empty(false)).is_err());
        assert_eq!(store.entries(3, 4, None, GetEntriesContext::empty(false)).unwrap(), [entry(3, 2)]);
    }

    #[test]
    fn compacting_everything_keeps_the_position() {
        let mut store = store();
        store.compact(3);
        assert_eq!(store.last(), LogId { term: 2, index: 3 });
        store.append(&[entry(4, 2)]);
        assert_eq!(store.last().index, 4);
    }

    #[test]
    fn entries_dropped_from_memory_compact_incrementally_with_their_terms() {
        let mut store = store();
        store.append(&[entry(4, 2), entry(5, 4)]);
        store.forget(4);
        assert_eq!((store.held(), store.last()), (1, LogId { term: 4, index: 5 }));
        assert_eq!(store.compacted(), LogId::default());
        for (index, term) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 4)] {
            store.compact(index);
            assert_eq!(store.compacted(), LogId { term, index });
        }
        assert_eq!((store.held(), store.terms.len()), (0, 0));
    }

    #[test]
    fn membership_is_known_at_every_retained_index() {
        let mut store = store();
        let of = |voters: &[u64]| Membership::of_voters(voters.iter().copied().map(ReplicaId));
        store.change(1, of(&[1]));
        store.change(2, of(&[1, 2]));
        store.change(3, of(&[1, 2, 3]));
        assert_eq!(store.members_at(2), Some(&of(&[1, 2])));
        assert_eq!((store.member_since(ReplicaId(1)), store.member_since(ReplicaId(3))), (1, 3));
        store.compact(2);
        assert_eq!((store.members_at(1), store.members_at(2)), (None, Some(&of(&[1, 2]))));
        assert_eq!((store.base(), store.members()), (&of(&[1, 2]), &of(&[1, 2, 3])));
        assert_eq!((store.member_since(ReplicaId(1)), store.member_since(ReplicaId(3))), (0, 3));
    }

    #[test]
    fn byte_count_matches_the_entries_in_memory() {
        let mut store = store();
        assert_eq!(store.bytes(), 3 * ENTRY_OVERHEAD);
        store.append(&[entry(2, 3)]);
        assert_eq!(store.bytes(), 2 * ENTRY_OVERHEAD);
        store.forget(1);
        assert_eq!(store.bytes(), ENTRY_OVERHEAD);
        store.install(LogId { term: 4, index: 9 }, Membership::default());
        assert_eq!((store.bytes(), store.last()), (0, LogId { term: 4, index: 9 }));
    }

    #[test]
    fn a_compaction_beyond_the_end_changes_nothing() {
        let mut store = store();
        store.forget(2);
        store.compact(9);
        assert_eq!((store.held(), store.compacted()), (1, LogId::default()));
    }
}
