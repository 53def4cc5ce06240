//! One entry's reads and writes, buffered outside the working set until the entry completes.
//!
//! Reading an unloaded row aborts with `Needs` and leaves the working set unchanged. `needs` and
//! `apply` therefore share their code and cannot disagree.

use bytes::Bytes;
use prost::Message;

use crate::rows::key_map::KeyMap;
use crate::rows::value::{Cached, Row, Value};
use crate::rows::{Key, Needs, Range, WorkingSet};

/// A result, or the rows that must be loaded first.
pub(crate) type Loaded<T> = Result<T, Needs>;

/// One entry's view of the working set, with its buffered writes.
#[derive(Debug)]
pub(crate) struct Transaction<'a> {
    rows: &'a WorkingSet,
    changes: KeyMap<Option<Value>>,
}

impl<'a> Transaction<'a> {
    pub(crate) fn new(rows: &'a WorkingSet) -> Self {
        Self { rows, changes: KeyMap::default() }
    }

    /// Makes room for changes to `rows` more rows.
    pub(crate) fn reserve(&mut self, rows: usize) {
        self.changes.reserve(rows);
    }

    /// The rows before this transaction's changes.
    pub(crate) fn before(&self) -> &'a WorkingSet {
        self.rows
    }

    #[inline]
    fn value(&self, key: &Key) -> Loaded<Option<&Value>> {
        if let Some(changed) = self.changes.get(key) {
            return Ok(changed.as_ref());
        }
        self.rows.value(key).ok_or_else(|| missing(key))
    }

    pub(crate) fn bytes(&self, key: &Key) -> Loaded<Option<Bytes>> {
        Ok(self.peek_bytes(key)?.cloned())
    }

    pub(crate) fn peek_bytes(&self, key: &Key) -> Loaded<Option<&Bytes>> {
        Ok(self.value(key)?.map(Value::bytes))
    }

    /// A row's bytes, and its notes if it is [`Value::annotated`].
    pub(crate) fn annotated<N: std::any::Any>(&self, key: &Key) -> Loaded<Option<(&Bytes, Option<&N>)>> {
        Ok(self.value(key)?.map(|value| (value.bytes(), value.notes())))
    }

    pub(crate) fn get<R: Row>(&self, key: &Key) -> Loaded<Option<R>> {
        Ok(self.value(key)?.map(Value::row::<R>))
    }

    /// [`Self::get`] of a row that is written with [`Self::put_kept`] or [`Self::insert_kept`].
    pub(crate) fn kept<R: Row>(&self, key: &Key) -> Loaded<Option<Cached<R>>> {
        Ok(self.value(key)?.map(Value::kept))
    }

    /// Rows changed so far. A miss repeats all of that work.
    pub(crate) fn rows_changed(&self) -> usize {
        self.changes.len()
    }

    /// Requests all of these rows at once, to avoid one miss each.
    pub(crate) fn want(&self, keys: impl IntoIterator<Item = Key>) -> Loaded<()> {
        let unknown = |key: &Key| self.rows.value(key).is_none() && self.changes.find(key).is_none();
        let keys: Vec<Key> = keys.into_iter().filter(unknown).collect();
        if keys.is_empty() { Ok(()) } else { Err(Needs { keys, ranges: Vec::new() }) }
    }

    /// The current rows of a range, up to its limit.
    pub(crate) fn range(&self, range: &Range) -> Loaded<Vec<(Key, Bytes)>> {
        let known = self.rows.known_from(&range.from).min(range.to.clone());
        let mut rows = Vec::new();
        // Removed rows do not count towards the limit, so read further.
        let removed = self.changes.iter().filter(|(_, _, value)| value.is_none()).count();
        for (key, value) in self.rows.between(&range.from, &known).take(range.limit.saturating_add(removed)) {
            if self.changes.find(key).is_none() {
                rows.push((key.clone(), value.clone()));
            }
        }
        for (_, key, value) in self.changes.iter() {
            if let Some(value) = value.as_ref().filter(|_| range.from <= *key && *key < known) {
                rows.push((key.clone(), value.bytes().clone()));
            }
        }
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

    /// Appends to an existing row and returns its new size. Only the first append in an entry copies the row.
    pub(crate) fn append(&mut self, key: Key, more: &impl Message) -> Loaded<usize> {
        let before = match self.changes.find(&key) {
            Some(slot) => self.changes.at_mut(slot).take().map(Value::into_bytes),
            None => self.bytes(&key)?,
        };
        let mut bytes = Vec::from(before.expect("only a row that exists is added to"));
        bytes.reserve_exact(more.encoded_len());
        more.encode_raw(&mut bytes);
        let length = bytes.len();
        self.changes.set(key, Some(Bytes::from(bytes).into()));
        Ok(length)
    }

    pub(crate) fn put_value(&mut self, key: Key, value: Value) -> Loaded<()> {
        if let Some(slot) = self.changes.find(&key) {
            *self.changes.at_mut(slot) = Some(value);
        } else {
            self.rows.value(&key).ok_or_else(|| missing(&key))?;
            self.changes.add(key, Some(value));
        }
        Ok(())
    }

    /// Adds a row that cannot exist yet, because its key holds a number never used before. If the tables
    /// did have it, the digest would be wrong and a later removal might not reach them.
    pub(crate) fn insert<R: Row>(&mut self, key: Key, row: &R) {
        self.insert_value(key, Value::of(row));
    }

    pub(crate) fn insert_kept<R: Row>(&mut self, key: Key, row: &Cached<R>) {
        self.insert_value(key, Value::of_kept(row));
    }

    pub(crate) fn insert_bytes(&mut self, key: Key, bytes: Bytes) {
        self.insert_value(key, bytes.into());
    }

    pub(crate) fn insert_value(&mut self, key: Key, value: Value) {
        debug_assert!(!matches!(self.value(&key), Ok(Some(_))), "FreshRowsAreFresh: {key:?} exists");
        self.changes.set(key, Some(value));
    }

    pub(crate) fn remove(&mut self, key: Key) -> Loaded<()> {
        if let Some(slot) = self.changes.find(&key) {
            *self.changes.at_mut(slot) = None;
        } else if self.rows.value(&key).ok_or_else(|| missing(&key))?.is_some() {
            self.changes.add(key, None);
        }
        Ok(())
    }

    /// Whether any row has new bytes of which `is_match` is true. Skips plain values ([`Row::plain_len`]).
    pub(crate) fn has_new(&self, is_match: impl Fn(&Key, &[u8]) -> bool) -> bool {
        self.changes.iter().any(|(_, key, value)| {
            value.as_ref().and_then(Value::eager_bytes).is_some_and(|bytes| is_match(key, bytes))
        })
    }

    /// Visits the old and new bytes of each changed row. A plain value may appear as absent, so this serves only to
    /// count payload references.
    pub(crate) fn changed(&self, mut visit: impl FnMut(&Key, Option<&Bytes>, Option<&Bytes>)) {
        for (_, key, value) in self.changes.iter() {
            let before = self.rows.value(key).flatten().and_then(Value::eager_bytes);
            let now = value.as_ref().and_then(Value::eager_bytes);
            if before != now {
                visit(key, before, now);
            }
        }
    }

    /// Discards all changes.
    pub(crate) fn undo(&mut self) {
        self.changes = KeyMap::default();
    }

    /// Returns the changes to commit, and releases the working set.
    pub(crate) fn seal(self) -> Changes {
        Changes(self.changes)
    }
}

#[cold]
fn missing(key: &Key) -> Needs {
    Needs { keys: vec![key.clone()], ranges: Vec::new() }
}

/// The writes of a finished transaction.
#[derive(Debug)]
pub(crate) struct Changes(KeyMap<Option<Value>>);

impl Changes {
    /// Applies the writes. `own` receives the change in the state digest and returns the meta row, which the digest
    /// excludes.
    pub(crate) fn commit(self, rows: &mut WorkingSet, own: impl FnOnce(u64) -> (Key, Value)) {
        rows.commit(self.0, own);
    }
}
