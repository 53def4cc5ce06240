//! One entry's reads and writes, buffered outside the working set until the entry completes.
//!
//! Reading an unloaded row aborts with `Needs` and leaves the working set unchanged. `needs` and
//! `apply` therefore share their code and cannot disagree.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use crate::rows::value::{Cached, Row, Value};
use crate::rows::{Key, Needs, Range, WorkingSet};

/// An answer, or the rows without which there is none.
pub(crate) type Loaded<T> = Result<T, Needs>;

/// One entry's view of the working set, with its buffered writes.
#[derive(Debug)]
pub(crate) struct Transaction<'a> {
    rows: &'a WorkingSet,
    changes: BTreeMap<Key, Option<Value>>,
}

impl<'a> Transaction<'a> {
    pub(crate) fn new(rows: &'a WorkingSet) -> Self {
        Self { rows, changes: BTreeMap::new() }
    }

    /// The rows without its changes.
    pub(crate) fn before(&self) -> &'a WorkingSet {
        self.rows
    }

    fn value(&self, key: &Key) -> Loaded<Option<&Value>> {
        if let Some(changed) = self.changes.get(key) {
            return Ok(changed.as_ref());
        }
        self.rows.value(key).ok_or_else(|| Needs { keys: vec![key.clone()], ranges: Vec::new() })
    }

    pub(crate) fn bytes(&self, key: &Key) -> Loaded<Option<Bytes>> {
        Ok(self.value(key)?.map(|value| value.bytes.clone()))
    }

    pub(crate) fn get<R: Row>(&self, key: &Key) -> Loaded<Option<R>> {
        Ok(self.value(key)?.map(Value::row))
    }

    /// [`Self::get`] of a row that is written with [`Self::put_kept`] or [`Self::insert_kept`].
    pub(crate) fn kept<R: Row>(&self, key: &Key) -> Loaded<Option<Cached<R>>> {
        Ok(self.value(key)?.map(Value::kept))
    }

    /// How many rows it has changed so far: all of that is done again when one is missed.
    pub(crate) fn rows_changed(&self) -> usize {
        self.changes.len()
    }

    /// Asks for all of these at once, so that they are not missed one by one.
    pub(crate) fn want(&self, keys: impl IntoIterator<Item = Key>) -> Loaded<()> {
        let unknown = |key: &Key| !self.changes.contains_key(key) && self.rows.cell(key).is_none();
        let keys: Vec<Key> = keys.into_iter().filter(unknown).collect();
        if keys.is_empty() { Ok(()) } else { Err(Needs { keys, ranges: Vec::new() }) }
    }

    /// The rows of a range as they stand, at most its limit.
    pub(crate) fn range(&self, range: &Range) -> Loaded<Vec<(Key, Bytes)>> {
        let known = self.rows.known_from(&range.from).min(range.to.clone());
        let mut rows = Vec::new();
        // A removed row takes no place, so rows behind the limit may move up: look further.
        let removed = self.changes.values().filter(|value| value.is_none()).count();
        for (key, value) in self.rows.between(&range.from, &known).take(range.limit.saturating_add(removed)) {
            if !self.changes.contains_key(key) {
                rows.push((key.clone(), value.clone()));
            }
        }
        for (key, value) in self.changes.range(range.from.clone()..known.clone().max(range.from.clone())) {
            if let Some(value) = value {
                rows.push((key.clone(), value.bytes.clone()));
            }
        }
        // Two runs that are in order already.
        rows.sort_by(|(key, _), (other, _)| key.cmp(other));
        rows.truncate(range.limit);
        if rows.len() < range.limit && known < range.to {
            let missing = Range { from: known, to: range.to.clone(), limit: range.limit - rows.len() };
            return Err(Needs { keys: Vec::new(), ranges: vec![missing] });
        }
        Ok(rows)
    }

    /// Changes a row whose present state is known.
    pub(crate) fn put<R: Row>(&mut self, key: Key, row: &R) -> Loaded<()> {
        self.put_value(key, Value::of(row))
    }

    pub(crate) fn put_kept<R: Row>(&mut self, key: Key, row: &Cached<R>) -> Loaded<()> {
        self.put_value(key, Value::of_kept(row))
    }

    pub(crate) fn put_bytes(&mut self, key: Key, bytes: Bytes) -> Loaded<()> {
        self.put_value(key, bytes.into())
    }

    /// Puts bytes behind those of a row that exists; how many it has then. Only the first time in an entry copies it.
    pub(crate) fn append(&mut self, key: Key, more: &impl Message) -> Loaded<usize> {
        let before = match self.changes.get_mut(&key) {
            Some(changed) => changed.take().map(|value| value.bytes),
            None => self.bytes(&key)?,
        };
        let mut bytes = Vec::from(before.expect("only a row that exists is added to"));
        bytes.reserve_exact(more.encoded_len());
        more.encode_raw(&mut bytes);
        let length = bytes.len();
        self.changes.insert(key, Some(Bytes::from(bytes).into()));
        Ok(length)
    }

    fn put_value(&mut self, key: Key, value: Value) -> Loaded<()> {
        self.value(&key)?;
        self.changes.insert(key, Some(value));
        Ok(())
    }

    /// Adds a row that cannot exist yet, because its key holds a number never used before.
    pub(crate) fn insert<R: Row>(&mut self, key: Key, row: &R) {
        self.insert_value(key, Value::of(row));
    }

    pub(crate) fn insert_kept<R: Row>(&mut self, key: Key, row: &Cached<R>) {
        self.insert_value(key, Value::of_kept(row));
    }

    pub(crate) fn insert_bytes(&mut self, key: Key, bytes: Bytes) {
        self.insert_value(key, bytes.into());
    }

    fn insert_value(&mut self, key: Key, value: Value) {
        debug_assert!(!matches!(self.value(&key), Ok(Some(_))), "FreshRowsAreFresh: {key:?} exists");
        self.changes.insert(key, Some(value));
    }

    pub(crate) fn remove(&mut self, key: Key) -> Loaded<()> {
        if self.value(&key)?.is_some() {
            self.changes.insert(key, None);
        }
        Ok(())
    }

    /// Whether any row has new bytes of which `is_meant` is true.
    pub(crate) fn has_new(&self, is_meant: impl Fn(&Key, &[u8]) -> bool) -> bool {
        self.changes
            .iter()
            .any(|(key, value)| value.as_ref().is_some_and(|value| is_meant(key, &value.bytes)))
    }

    /// Shows each row whose bytes are not what they were: before, and now.
    pub(crate) fn changed(&self, mut visit: impl FnMut(&Key, Option<&Bytes>, Option<&Bytes>)) {
        for (key, value) in &self.changes {
            let (before, now) = (self.rows.cell(key).flatten(), value.as_ref().map(|value| &value.bytes));
            if before != now {
                visit(key, before, now);
            }
        }
    }

    /// As if nothing had been changed.
    pub(crate) fn undo(&mut self) {
        self.changes.clear();
    }

    /// The changes to commit, free of the working set they were made from.
    pub(crate) fn seal(self) -> Changes {
        Changes(self.changes)
    }
}

/// What a finished transaction leaves behind.
#[derive(Debug)]
pub(crate) struct Changes(BTreeMap<Key, Option<Value>>);

impl Changes {
    /// Makes them the state. `own` is told by how much they move the state digest and gives the row
    /// that holds it, which is not part of it.
    pub(crate) fn commit(self, rows: &mut WorkingSet, own: impl FnOnce(u64) -> (Key, Value)) {
        rows.commit(self.0, own);
    }
}
