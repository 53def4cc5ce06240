//! Row changes that are applied but not yet checkpointed.
//!
//! The tables plus this overlay are authoritative. The working set is only a cache and may evict
//! any row at any time. The overlay holds the latest version of each row, and undo data for each
//! uncommitted entry.

mod gaps;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use engine::id::LogId;
use engine::rows::{Key, WriteSet};

use self::gaps::Gaps;
use super::mutants;

/// A value of a row and the entry that wrote it; `None` is a deletion.
#[derive(Debug, Clone)]
struct Version {
    index: u64,
    value: Option<Bytes>,
}

/// The rows that an entry has changed, with what the overlay had of them before.
type Replaced = Vec<(Key, Option<Version>)>;

/// Applied row changes awaiting a checkpoint, with undo data for uncommitted entries.
#[derive(Debug, Default)]
pub struct Overlay {
    newest: BTreeMap<Key, Version>,
    /// What is not committed. Invariant: ids strictly ascend.
    tail: VecDeque<(LogId, Replaced)>,
    /// How many rows have a committed version here.
    committed: usize,
    bytes: usize,
    gaps: Gaps,
}

/// What a row is, as far as the overlay knows.
#[derive(Debug, PartialEq, Eq)]
pub enum Found {
    /// The newest value.
    Value(Bytes),
    /// Deleted by an entry that is not in the tables yet.
    Deleted,
    /// Ask the tables.
    Unknown,
}

impl Overlay {
    /// Adds what the entry `id` changed.
    pub fn push(&mut self, id: LogId, writes: WriteSet) {
        debug_assert!(self.tail.back().is_none_or(|(last, _)| last.index < id.index), "sets ascend");
        if writes.is_empty() {
            return;
        }
        let replaced = writes.into_iter().map(|(key, value)| {
            self.bytes += weight(&key, value.as_ref());
            if value.is_some() && !mutants::active("gap-hides-a-new-row") {
                self.gaps.fill(&key);
            }
            let before = self.newest.insert(key.clone(), Version { index: id.index, value });
            (key, before)
        });
        let replaced = replaced.collect();
        self.tail.push_back((id, replaced));
    }

    /// Entries up to and including `upto` are committed: what they replaced is gone permanently.
    /// How many rows they have changed.
    pub fn commit(&mut self, upto: u64) -> usize {
        let mut rows = 0;
        while self.tail.front().is_some_and(|(id, _)| id.index <= upto) {
            let Some((_, replaced)) = self.tail.pop_front() else { break };
            rows += replaced.len();
            for (key, before) in replaced {
                match before {
                    Some(before) => self.bytes -= weight(&key, before.value.as_ref()),
                    None => self.committed += 1,
                }
            }
        }
        rows
    }

    /// The newest version of one row.
    pub fn get(&self, key: &Key) -> Found {
        match self.newest.get(key) {
            Some(Version { value: Some(value), .. }) => Found::Value(value.clone()),
            Some(Version { value: None, .. }) => Found::Deleted,
            None => Found::Unknown,
        }
    }

    /// The overlay's rows in `[from, to)`, deletions included, in key order.
    pub fn range<'a>(
        &'a self,
        from: &Key,
        to: &Key,
    ) -> impl Iterator<Item = (&'a Key, Option<&'a Bytes>)> + use<'a> {
        let run = (from < to).then(|| self.newest.range(from.clone()..to.clone()));
        run.into_iter().flatten().map(|(key, version)| (key, version.value.as_ref()))
    }

    /// The first key from this one on that may have a row, here or in the tables.
    pub fn skip_gap<'a>(&'a self, key: &'a Key) -> &'a Key {
        self.gaps.skip(key)
    }

    /// A scan has found no row in `[from, to)`. That is remembered where it had to pass deleted ones.
    pub fn note_gap(&mut self, from: &Key, to: &Key) {
        if self.range(self.skip_gap(from), to).next().is_some() {
            self.gaps.add(from.clone(), to);
        }
    }

    /// The newest version, of entries up to and including `upto`, of each row they changed, for the
    /// tables, in key order. `upto` is what is committed, or beyond. They stay here until
    /// [`Overlay::stored`].
    pub fn upto(&self, upto: u64) -> WriteSet {
        let replaced_later = self.tail.iter().filter(|(id, _)| id.index > upto).flat_map(|(_, rows)| rows);
        let replaced_later = replaced_later.filter_map(|(key, before)| Some((key, before.as_ref()?)));
        let versions = self.newest.iter().chain(replaced_later).filter(|(_, version)| version.index <= upto);
        let mut rows: WriteSet =
            versions.map(|(key, version)| (key.clone(), version.value.clone())).collect();
        rows.sort_by(|(key, _), (other, _)| key.cmp(other));
        rows
    }

    /// The tables hold everything up to and including `upto` durably.
    pub fn stored(&mut self, upto: u64) {
        self.gaps = Gaps::default();
        let (bytes, committed) = (&mut self.bytes, &mut self.committed);
        let mut stays = |key: &Key, version: &Version| {
            let stays = version.index > upto;
            if !stays {
                *bytes -= weight(key, version.value.as_ref());
                *committed -= 1;
            }
            stays
        };
        for (key, before) in self.tail.iter_mut().flat_map(|(_, replaced)| replaced) {
            before.take_if(|version| !stays(key, version));
        }
        // Most go: building what is left costs less than taking them out one by one.
        let newest = std::mem::take(&mut self.newest);
        self.newest = newest.into_iter().filter(|(key, version)| stays(key, version)).collect();
    }

    /// Forgets what is not committed: those entries may never have happened.
    pub fn drop_tail(&mut self) {
        self.gaps = Gaps::default();
        while let Some((_, replaced)) = self.tail.pop_back() {
            for (key, before) in replaced {
                let dropped = match before {
                    Some(before) => self.newest.insert(key.clone(), before),
                    None => self.newest.remove(&key),
                };
                self.bytes -= dropped.map_or(0, |version| weight(&key, version.value.as_ref()));
            }
        }
    }

    /// Bytes of keys and values held, what was replaced by entries that are not committed included.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether it holds nothing.
    pub fn is_empty(&self) -> bool {
        self.newest.is_empty()
    }

    /// Whether there is anything for the tables.
    pub fn has_committed(&self) -> bool {
        self.committed > 0
    }
}

/// Bookkeeping per row beside its bytes: map node, set slot, reference counts.
const ROW_OVERHEAD_BYTES: usize = 96;

fn weight(key: &Key, value: Option<&Bytes>) -> usize {
    ROW_OVERHEAD_BYTES + key.as_bytes().len() + value.map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str) -> Key {
        Key::from_bytes(Bytes::copy_from_slice(text.as_bytes()))
    }

    fn set(rows: &[(&str, Option<&str>)]) -> WriteSet {
        rows.iter().map(|(k, v)| (key(k), v.map(|v| Bytes::copy_from_slice(v.as_bytes())))).collect()
    }

    fn at(index: u64) -> LogId {
        LogId { term: 1, index }
    }

    #[test]
    fn the_newest_version_of_a_row_wins_until_it_is_stored() {
        let mut overlay = Overlay::default();
        overlay.push(at(1), set(&[("a", Some("1")), ("b", Some("1"))]));
        overlay.push(at(2), set(&[("a", None)]));
        for committed in [0, 1, 2] {
            overlay.commit(committed);
            assert_eq!(overlay.get(&key("a")), Found::Deleted);
            assert_eq!(overlay.get(&key("b")), Found::Value(Bytes::from_static(b"1")));
        }
        overlay.stored(1);
        assert_eq!(overlay.get(&key("a")), Found::Deleted);
        assert_eq!(overlay.get(&key("b")), Found::Unknown);
        overlay.stored(2);
        assert_eq!(overlay.get(&key("a")), Found::Unknown);
        assert!(overlay.is_empty());
        assert_eq!(overlay.bytes(), 0);
    }

    #[test]
    fn dropping_what_was_not_committed_brings_the_committed_version_back() {
        let mut overlay = Overlay::default();
        overlay.push(at(1), set(&[("a", Some("old"))]));
        overlay.commit(1);
        let bytes = overlay.bytes();
        overlay.push(at(2), set(&[("a", Some("new")), ("b", Some("new"))]));
        overlay.drop_tail();
        assert_eq!(overlay.get(&key("a")), Found::Value(Bytes::from_static(b"old")));
        assert_eq!(overlay.get(&key("b")), Found::Unknown);
        assert_eq!(overlay.bytes(), bytes);
    }

    #[test]
    fn only_committed_versions_go_to_the_tables() {
        let mut overlay = Overlay::default();
        overlay.push(at(1), set(&[("a", Some("1"))]));
        overlay.push(at(2), set(&[("a", Some("2")), ("b", None)]));
        overlay.push(at(3), set(&[("a", Some("3")), ("c", Some("3"))]));
        assert!(!overlay.has_committed());
        overlay.commit(2);
        assert_eq!(overlay.upto(2), set(&[("a", Some("2")), ("b", None)]));
        assert_eq!(overlay.upto(3), set(&[("a", Some("3")), ("b", None), ("c", Some("3"))]));
    }

    #[test]
    fn a_range_has_the_newest_version_of_each_row_in_order() {
        let mut overlay = Overlay::default();
        overlay.push(at(1), set(&[("a", Some("1")), ("b", Some("1")), ("d", Some("1")), ("z", Some("1"))]));
        overlay.commit(1);
        overlay.push(at(2), set(&[("b", None), ("c", Some("2"))]));
        let (from, to) = (key("a"), key("e"));
        let found: WriteSet = overlay.range(&from, &to).map(|(k, v)| (k.clone(), v.cloned())).collect();
        assert_eq!(found, set(&[("a", Some("1")), ("b", None), ("c", Some("2")), ("d", Some("1"))]));
        assert_eq!(overlay.range(&to, &from).count(), 0);
    }
}
