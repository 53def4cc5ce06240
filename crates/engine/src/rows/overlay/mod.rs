//! Row changes that are applied but not yet checkpointed.
//!
//! The tables plus this overlay are authoritative. The working set is only a cache and may evict any row at any time.
//! The overlay holds the latest version of each row, and undo data for each uncommitted entry.
//!
//! Most versions are replaced within milliseconds, so work is put off until something needs it:
//!
//! - A row is encoded and hashed when the state digest is asked for. The digest is a sum over the rows, so skipping
//!   versions does not change it.
//! - A table's keys are kept in order from its first scan until the next checkpoint.
//! - A row that was created after the last checkpoint *began* is forgotten when its removal commits. Any older row
//!   leaves a tombstone, because a checkpoint that is in flight or has failed may have written it.

mod bits;
mod gaps;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use self::bits::BitSet;
use self::gaps::Gaps;
use crate::id::LogId;
use crate::mutants;
use crate::rows::key_map::{KeyMap, Slot};
use crate::rows::{Change, Key, Range, Value, WriteSet, row_digest};

/// A value of a row and the entry that wrote it; `None` is a deletion.
#[derive(Debug, Clone)]
struct Version {
    index: u64,
    value: Option<Value>,
}

#[derive(Debug, Clone)]
struct ChangedRow {
    newest: Version,
    /// The entry that created the row; 0 if the tables had it.
    created: u64,
}

/// A row before a change.
#[derive(Debug)]
enum Before {
    /// As in the tables, where it adds this to the state digest.
    Stored(u64),
    Changed(Version),
}

/// One row change of an uncommitted entry.
#[derive(Debug)]
struct Undo {
    index: u64,
    key: Key,
    before: Before,
    is_removal: bool,
}

/// The table whose one row holds the state digest, and is not part of it.
pub(crate) const DIGEST_TABLE: u8 = 0x01;

/// Access to the state digest within the encoded row that holds it.
#[derive(Debug, Clone, Copy)]
pub struct DigestRow {
    pub(crate) read: fn(&Bytes) -> u64,
    /// Returns the row with another digest.
    pub(crate) write: fn(&Bytes, u64) -> Bytes,
}

/// Applied row changes awaiting a checkpoint, with undo data for uncommitted entries.
#[derive(Debug)]
pub struct Overlay {
    digest_row: DigestRow,
    rows: KeyMap<ChangedRow>,
    /// Invariant: indexes ascend.
    tail: VecDeque<Undo>,
    /// The last committed entry with changes, unless the tables have it.
    committed: Option<u64>,
    /// The highest index of any checkpoint that was begun.
    checkpointed: u64,
    bytes: usize,
    /// The state digest before the first change. The catalog has none here: its meta row is always current.
    base_digest: Option<u64>,
    /// Invariant: the state digest is `base_digest`, plus this, plus the digests of the `unsummed` slots.
    moved: u64,
    unsummed: BitSet,
    /// Tags of the tables whose rows are in `order`. Only these have gaps.
    scanned: BitSet,
    order: BTreeMap<Key, Slot>,
    gaps: Gaps,
}

/// The result of an overlay lookup.
#[derive(Debug, PartialEq, Eq)]
pub enum Found {
    /// The newest value.
    Value(Bytes),
    /// Deleted by an entry that is not in the tables yet.
    Deleted,
    /// Not in the overlay; read the tables.
    Unknown,
}

impl Overlay {
    /// Creates an overlay without changes.
    pub fn new(digest_row: DigestRow) -> Self {
        Self {
            digest_row,
            rows: KeyMap::default(),
            tail: VecDeque::new(),
            committed: None,
            checkpointed: 0,
            bytes: 0,
            base_digest: None,
            moved: 0,
            unsummed: BitSet::default(),
            scanned: BitSet::default(),
            order: BTreeMap::new(),
            gaps: Gaps::default(),
        }
    }

    /// Adds what the entry `id` changed. Returns the number of rows.
    pub fn push(&mut self, id: LogId, changes: impl IntoIterator<Item = Change>) -> usize {
        debug_assert!(self.tail.back().is_none_or(|last| last.index < id.index), "entries ascend");
        let before = self.tail.len();
        changes.into_iter().for_each(|change| self.record(id.index, change));
        self.tail.len() - before
    }

    fn record(&mut self, index: u64, Change { key, old, new }: Change) {
        let is_removal = new.is_none();
        let is_scanned = self.scanned.contains(key.table().into());
        if is_scanned && !is_removal && !mutants::active(mutants::GAP_HIDES_A_NEW_ROW) {
            self.gaps.fill(&key);
        }
        let newest = Version { index, value: new };
        self.bytes += weight(&key, &newest);
        let before = if let Some(slot) = self.rows.find(&key) {
            Before::Changed(self.replace(slot, newest))
        } else {
            if self.base_digest.is_none() && key.table() == DIGEST_TABLE {
                self.base_digest = Some(old.as_ref().map_or(0, |meta| (self.digest_row.read)(meta.bytes())));
            }
            let stored = digest_of(&key, old.as_ref());
            self.moved = self.moved.wrapping_sub(stored);
            let created = if old.is_some() { 0 } else { index };
            let slot = self.rows.add(key.clone(), ChangedRow { newest, created });
            self.unsummed.set(slot, true);
            if is_scanned {
                self.order.insert(key.clone(), slot);
            }
            Before::Stored(stored)
        };
        self.tail.push_back(Undo { index, key, before, is_removal });
    }

    #[inline]
    fn replace(&mut self, slot: Slot, version: Version) -> Version {
        if !self.unsummed.set(slot, true) {
            self.moved = self.moved.wrapping_sub(self.digest_at(slot));
        }
        std::mem::replace(&mut self.rows.at_mut(slot).newest, version)
    }

    fn forget(&mut self, slot: Slot) {
        if !self.unsummed.set(slot, false) {
            self.moved = self.moved.wrapping_sub(self.digest_at(slot));
        }
        let (key, row) = self.rows.remove(slot);
        self.bytes -= weight(&key, &row.newest);
        if self.scanned.contains(key.table().into()) {
            self.order.remove(&key);
        }
    }

    /// Commits entries through `upto` and drops their undo data. Returns the number of their row changes.
    pub fn commit(&mut self, upto: u64) -> usize {
        let before = self.tail.len();
        while self.tail.front().is_some_and(|undo| undo.index <= upto) {
            let Some(undo) = self.tail.pop_front() else { break };
            self.committed = Some(undo.index);
            let Before::Changed(replaced) = &undo.before else { continue };
            self.bytes -= weight(&undo.key, replaced);
            if undo.is_removal
                && let Some(slot) = self.rows.find(&undo.key)
            {
                let row = self.rows.at(slot).1;
                if row.newest.index == undo.index && !self.may_be_stored(row) {
                    self.forget(slot);
                }
            }
        }
        before - self.tail.len()
    }

    fn may_be_stored(&self, row: &ChangedRow) -> bool {
        row.created <= self.checkpointed
    }

    /// Undoes the uncommitted entries, which may never commit.
    pub fn drop_tail(&mut self) {
        self.gaps = Gaps::default();
        for Undo { key, before, .. } in std::mem::take(&mut self.tail).into_iter().rev() {
            let Some(slot) = self.rows.find(&key) else { continue };
            match before {
                Before::Changed(version) => {
                    let dropped = self.replace(slot, version);
                    self.bytes -= weight(&key, &dropped);
                }
                Before::Stored(digest) => {
                    self.forget(slot);
                    self.moved = self.moved.wrapping_add(digest);
                }
            }
        }
    }

    /// The newest version of one row.
    pub fn get(&self, key: &Key) -> Found {
        match self.rows.get(key).map(|row| &row.newest.value) {
            Some(Some(value)) => Found::Value(value.bytes().clone()),
            Some(None) => Found::Deleted,
            None => Found::Unknown,
        }
    }

    /// The overlay's rows in `[from, to)`, deletions included, in key order.
    pub fn range<'a>(
        &'a mut self,
        from: &Key,
        to: &Key,
    ) -> impl Iterator<Item = (&'a Key, Option<&'a Bytes>)> + use<'a> {
        self.order_tables(from, to);
        let (rows, order) = (&self.rows, &self.order);
        let run = (from < to).then(|| order.range(from.clone()..to.clone()));
        run.into_iter()
            .flatten()
            .map(move |(key, slot)| (key, rows.at(*slot).1.newest.value.as_ref().map(Value::bytes)))
    }

    fn order_tables(&mut self, from: &Key, to: &Key) {
        // A bare tag is the first key of its table.
        let tags = u32::from(from.table())..u32::from(to.table()) + u32::from(to.as_bytes().len() > 1);
        if tags.clone().all(|tag| self.scanned.contains(tag)) {
            return;
        }
        let rows = self.rows.iter().filter(|(_, key, _)| tags.contains(&u32::from(key.table())));
        self.order.extend(rows.map(|(slot, key, _)| (key.clone(), slot)));
        for tag in tags {
            self.scanned.set(tag, true);
        }
    }

    /// The first key from this one on that may have a row, here or in the tables.
    pub fn skip_gap<'a>(&'a self, key: &'a Key) -> &'a Key {
        self.gaps.skip(key)
    }

    /// Records that a scan of `range` found no row before `first`, if it had to pass deleted ones.
    pub fn note_gap(&mut self, range: &Range, first: Option<&Key>) {
        let (from, to) = (self.skip_gap(&range.from).clone(), first.unwrap_or(&range.to));
        if range.limit > 0 && self.range(&from, to).next().is_some() {
            self.gaps.add(range.from.clone(), to);
        }
    }

    /// The state digest, uncommitted entries included. `None`: the one in the meta row is current.
    ///
    /// It encodes and hashes the rows that changed since the last call.
    pub fn digest(&mut self) -> Option<u64> {
        let base = self.base_digest?;
        for slot in std::mem::take(&mut self.unsummed).iter() {
            self.moved = self.moved.wrapping_add(self.digest_at(slot));
            let value = &mut self.rows.at_mut(slot).newest.value;
            if let Some(decoded) = value.take_if(|value| value.eager_bytes().is_none()) {
                self.bytes = self.bytes - decoded.weight() + decoded.bytes().len();
                *value = Some(decoded.into_bytes().into());
            }
        }
        Some(base.wrapping_add(self.moved))
    }

    fn digest_at(&self, slot: Slot) -> u64 {
        let (key, row) = self.rows.at(slot);
        digest_of(key, row.newest.value.as_ref())
    }

    /// Begins a checkpoint: [`Self::upto`] for the tables. The rows stay here until [`Self::stored`].
    pub fn checkpoint(&mut self, upto: u64) -> WriteSet {
        self.digest();
        let writes = self.upto(upto);
        if !mutants::active(mutants::CHECKPOINTED_ROW_NOT_REMOVED) {
            self.checkpointed = self.checkpointed.max(upto);
        }
        writes
    }

    /// The writes that bring the tables to entry `upto`, in key order, with that entry's state digest in the meta
    /// row. `upto` is what is committed, or beyond. To store them and keep using the overlay, call
    /// [`Self::checkpoint`] instead.
    pub fn upto(&self, upto: u64) -> WriteSet {
        let mut moved =
            self.unsummed.iter().map(|slot| self.digest_at(slot)).fold(self.moved, u64::wrapping_add);
        let mut versions = Vec::with_capacity(self.rows.len());
        let current = self.rows.iter().filter(|(_, _, row)| row.newest.index <= upto);
        versions.extend(current.map(|(_, key, row)| (key, row, &row.newest)));
        // A row's first change after `upto` has replaced the wanted version.
        for Undo { key, before, .. } in self.tail.iter().filter(|undo| undo.index > upto) {
            let Some(slot) = self.rows.find(key) else { continue };
            let wanted = match before {
                Before::Stored(digest) => *digest,
                Before::Changed(version) if version.index <= upto => {
                    versions.push((key, self.rows.at(slot).1, version));
                    digest_of(key, version.value.as_ref())
                }
                Before::Changed(_) => continue,
            };
            moved = moved.wrapping_add(wanted).wrapping_sub(self.digest_at(slot));
        }
        versions.retain(|(_, row, version)| version.value.is_some() || self.may_be_stored(row));
        versions.sort_unstable_by(|one, other| one.0.cmp(other.0));
        let encode = |key: &Key, value: &Value| match self.base_digest {
            Some(base) if key.table() == DIGEST_TABLE => {
                (self.digest_row.write)(value.bytes(), base.wrapping_add(moved))
            }
            Some(_) | None => value.bytes().clone(),
        };
        let versions = versions.into_iter();
        versions
            .map(|(key, _, version)| (key.clone(), version.value.as_ref().map(|it| encode(key, it))))
            .collect()
    }

    /// Records that the tables durably hold all entries through `upto`.
    pub fn stored(&mut self, upto: u64) {
        (self.gaps, self.scanned, self.order) = (Gaps::default(), BitSet::default(), BTreeMap::new());
        self.committed.take_if(|index| *index <= upto);
        for Undo { key, before, .. } in &mut self.tail {
            if let Before::Changed(version) = &*before
                && version.index <= upto
            {
                self.bytes -= weight(key, version);
                *before = Before::Stored(digest_of(key, version.value.as_ref()));
            }
        }
        self.tail.shrink_to_fit();
        // Most rows are dropped, so rebuilding is cheaper than removing them, and frees the slots.
        let (rows, unsummed) = (std::mem::take(&mut self.rows), std::mem::take(&mut self.unsummed));
        for (slot, key, row) in rows.iter() {
            if row.newest.index > upto {
                let kept = self.rows.add(key.clone(), row.clone());
                self.unsummed.set(kept, unsummed.contains(slot));
                continue;
            }
            self.bytes -= weight(key, &row.newest);
            if unsummed.contains(slot) {
                self.moved = self.moved.wrapping_add(digest_of(key, row.newest.value.as_ref()));
            }
        }
    }

    /// Bytes of keys and values held, including undo data.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether it holds nothing.
    pub fn is_empty(&self) -> bool {
        self.rows.len() == 0
    }

    /// Whether any committed changes await a checkpoint.
    pub fn has_committed(&self) -> bool {
        self.committed.is_some()
    }
}

/// Bookkeeping per version beside its bytes: a slot or an undo record, and reference counts.
const ROW_OVERHEAD_BYTES: usize = 96;

#[inline]
fn weight(key: &Key, version: &Version) -> usize {
    ROW_OVERHEAD_BYTES + key.as_bytes().len() + version.value.as_ref().map_or(0, Value::weight)
}

/// What a row adds to the state digest.
fn digest_of(key: &Key, value: Option<&Value>) -> u64 {
    value.filter(|_| key.table() != DIGEST_TABLE).map_or(0, |value| row_digest(key, value.bytes()))
}
