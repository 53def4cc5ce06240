//! The in-memory rows of one state machine.
//!
//! A cell is present, known to be absent, or unknown; only the first two satisfy a read. Writes
//! awaiting a checkpoint are in the overlay of `server::partition`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;

use bytes::Bytes;

use crate::format;
use crate::id::fmix64;
use crate::rows::{Key, Range, Value};

/// What an entry changed: each row's new bytes, or `None` where it was removed.
pub type WriteSet = Vec<(Key, Option<Bytes>)>;

/// A stored row that is no row: this replica must not go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Corrupt {
    /// Which row.
    pub key: Key,
    /// What is wrong with it.
    pub reason: String,
}

impl fmt::Display for Corrupt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "row {:?} is corrupt: {}", self.key, self.reason)
    }
}

impl std::error::Error for Corrupt {}

/// The contribution of one row to the state digest, which is the wrapping sum over all rows but
/// the meta row that holds it.
pub fn row_digest(key: &Key, value: &[u8]) -> u64 {
    fmix64(mix(mix(0x6f75_746c_6173_7431, key.as_bytes()), value))
}

fn mix(seed: u64, bytes: &[u8]) -> u64 {
    let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    let mut hash = seed ^ length.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        hash = (hash ^ u64::from_le_bytes(*word)).wrapping_mul(0xff51_afd7_ed55_8ccd).rotate_left(29);
    }
    for byte in rest {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0xc4ce_b9fe_1a85_ec53).rotate_left(31);
    }
    fmix64(hash)
}

#[derive(Debug)]
struct Cell {
    /// `None`: known to be absent.
    value: Option<Value>,
    /// Of `value`, where it was computed already.
    digest: Option<u64>,
    /// The use counter when it was loaded or written last: small goes first.
    used: u64,
}

/// What memory a cell costs besides its bytes: tree node, two handles, counters.
const CELL_OVERHEAD_BYTES: usize = 160;

impl Cell {
    /// What the row adds to the state digest; 0 where there is none.
    fn digest(&self, key: &Key) -> u64 {
        let Some(value) = &self.value else { return 0 };
        self.digest.unwrap_or_else(|| row_digest(key, &value.bytes))
    }

    fn bytes(&self, key_bytes: usize) -> usize {
        CELL_OVERHEAD_BYTES + key_bytes + self.value.as_ref().map_or(0, Value::weight)
    }
}

/// The in-memory rows of one machine. A row that is not here is unknown, not necessarily absent.
#[derive(Debug, Default)]
pub struct WorkingSet {
    cells: BTreeMap<Key, Cell>,
    /// Runs `[from, to)` of which every row is in `cells`.
    /// Invariant: holds only until the next change or eviction.
    covered: Vec<(Key, Key)>,
    written: WriteSet,
    bytes: usize,
    clock: u64,
}

impl WorkingSet {
    /// With nothing in memory.
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes a row from the store; `None`: the store has no such row. A row that is already in
    /// memory is newer and stays.
    pub fn load(&mut self, key: Key, value: Option<Bytes>) -> Result<(), Corrupt> {
        self.load_with(key, |key| value.map(|value| format::checked(key, value)).transpose())
    }

    fn load_with(
        &mut self,
        key: Key,
        read: impl FnOnce(&Key) -> Result<Option<Value>, String>,
    ) -> Result<(), Corrupt> {
        let Entry::Vacant(place) = self.cells.entry(key) else { return Ok(()) };
        let value = read(place.key()).map_err(|reason| Corrupt { key: place.key().clone(), reason })?;
        let cell = Cell { value, digest: None, used: self.clock };
        self.bytes += cell.bytes(place.key().as_bytes().len());
        place.insert(cell);
        Ok(())
    }

    /// Takes the store's rows of `range`, in order. If there are fewer than the range's limit, the
    /// store has no more. The knowledge that no row is missing in between holds until the next change.
    pub fn load_range(&mut self, range: &Range, rows: Vec<(Key, Bytes)>) -> Result<(), Corrupt> {
        let full = rows.len() >= range.limit;
        let to = match rows.last() {
            Some((last, _)) if full => last.next(),
            Some(_) | None => range.to.clone(),
        };
        for (key, value) in rows {
            self.load_with(key, |key| format::check(key, &value).map(|()| Some(value.into())))?;
        }
        if range.limit > 0 {
            self.covered.push((range.from.clone(), to));
        }
        Ok(())
    }

    /// What the last applied entry changed, in key order; empty when asked again.
    pub fn take_writes(&mut self) -> WriteSet {
        std::mem::take(&mut self.written)
    }

    /// Forgets rows, longest unused first, until at most `bytes_max` are held. Not between `needs`
    /// and `apply`.
    pub fn evict(&mut self, bytes_max: usize) {
        if self.bytes <= bytes_max {
            return;
        }
        let mut bytes_by_use: BTreeMap<u64, usize> = BTreeMap::new();
        for (key, cell) in &self.cells {
            *bytes_by_use.entry(cell.used).or_default() += cell.bytes(key.as_bytes().len());
        }
        // A little more than asked, so that the next few loads do not go through all again.
        let goal = bytes_max - bytes_max / 8;
        while let Some(oldest) = bytes_by_use.first_entry().filter(|it| self.bytes - it.get() >= goal) {
            self.bytes -= oldest.remove();
        }
        // Of those that were used together then, as many go as have to.
        let edge = bytes_by_use.keys().next().copied().unwrap_or(u64::MAX);
        self.cells.retain(|key, cell| {
            let goes_too = cell.used == edge && self.bytes > goal;
            if goes_too {
                self.bytes -= cell.bytes(key.as_bytes().len());
            }
            cell.used >= edge && !goes_too
        });
        self.covered.clear();
    }

    /// Forgets which ranges are whole, where that is known of many: only a change would, and rows may be read for days
    /// without one. Not between `needs` and `apply`.
    pub fn forget_many_ranges(&mut self) {
        const RANGES_MAX: usize = 64;
        if self.covered.len() > RANGES_MAX {
            self.covered.clear();
        }
    }

    /// About how much memory it holds.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Every row in memory, in key order: for checks that loaded everything.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &Bytes)> {
        self.cells.iter().filter_map(|(key, cell)| cell.value.as_ref().map(|value| (key, &value.bytes)))
    }

    /// What the last applied entry changed, until it is taken.
    pub(crate) fn changed(&self) -> impl Iterator<Item = (&Key, Option<&Bytes>)> {
        self.written.iter().map(|(key, value)| (key, value.as_ref()))
    }

    /// `None`: unknown. `Some(None)`: known to be absent.
    pub(crate) fn cell(&self, key: &Key) -> Option<Option<&Bytes>> {
        self.value(key).map(|value| value.map(|value| &value.bytes))
    }

    pub(super) fn value(&self, key: &Key) -> Option<Option<&Value>> {
        self.cells.get(key).map(|cell| cell.value.as_ref())
    }

    /// The rows from `from` up to `to` that are in memory.
    pub(crate) fn between<'a>(
        &'a self,
        from: &Key,
        to: &Key,
    ) -> impl Iterator<Item = (&'a Key, &'a Bytes)> + use<'a> {
        let run = (from < to).then(|| self.cells.range(from.clone()..to.clone()));
        run.into_iter()
            .flatten()
            .filter_map(|(key, cell)| cell.value.as_ref().map(|value| (key, &value.bytes)))
    }

    /// Up to where, from `from` on, no row can be missing.
    pub(super) fn known_from(&self, from: &Key) -> Key {
        let mut known = from.clone();
        // Few ranges are loaded between two entries; each pass extends by at least one or ends.
        while let Some((_, to)) = self.covered.iter().find(|(start, end)| *start <= known && known < *end) {
            known = to.clone();
        }
        known
    }

    /// Makes one entry's changes the state, without rows that end as they began; then the row that
    /// `own` makes of how much they move the state digest.
    pub(super) fn commit(
        &mut self,
        changes: BTreeMap<Key, Option<Value>>,
        own: impl FnOnce(u64) -> (Key, Value),
    ) {
        self.clock += 1;
        self.covered.clear();
        self.written = Vec::with_capacity(changes.len() + 1);
        let mut moved = 0_u64;
        for (key, value) in changes {
            let bytes = value.as_ref().map(|value| value.bytes.clone());
            let step = match value {
                Some(new) => self.overwrite(&key, new),
                None => self.remove(&key),
            };
            if let Some(step) = step {
                moved = moved.wrapping_add(step);
                self.written.push((key, bytes));
            }
        }
        let (key, value) = own(moved);
        self.written.push((key.clone(), Some(value.bytes.clone())));
        self.put(key, Cell { value: Some(value), digest: Some(0), used: self.clock });
    }

    /// Gives a row its new value; by how much that moves the state digest, `None` where it is the old
    /// value.
    fn overwrite(&mut self, key: &Key, new: Value) -> Option<u64> {
        let key_bytes = key.as_bytes().len();
        let cell = self.cells.entry(key.clone()).or_insert_with(|| {
            self.bytes += CELL_OVERHEAD_BYTES + key_bytes;
            Cell { value: None, digest: None, used: 0 }
        });
        if cell.value.as_ref().is_some_and(|old| old.bytes == new.bytes) {
            return None;
        }
        let (old_digest, digest) = (cell.digest(key), row_digest(key, &new.bytes));
        self.bytes -= cell.bytes(key_bytes);
        *cell = Cell { value: Some(new), digest: Some(digest), used: self.clock };
        self.bytes += cell.bytes(key_bytes);
        Some(digest.wrapping_sub(old_digest))
    }

    /// Removed rows are rarely read, and are reloaded if they are.
    fn remove(&mut self, key: &Key) -> Option<u64> {
        let Entry::Occupied(place) = self.cells.entry(key.clone()) else { return None };
        let cell = place.get().value.is_some().then(|| place.remove())?;
        self.bytes -= cell.bytes(key.as_bytes().len());
        Some(cell.digest(key).wrapping_neg())
    }

    fn put(&mut self, key: Key, cell: Cell) {
        let key_bytes = key.as_bytes().len();
        self.bytes += cell.bytes(key_bytes);
        if let Some(old) = self.cells.insert(key, cell) {
            self.bytes -= old.bytes(key_bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::KeyBuilder;

    #[test]
    fn the_longest_unused_rows_go_and_no_more_than_have_to() {
        const CELL_BYTES: usize = CELL_OVERHEAD_BYTES + 1;
        let oldest_first = [(1, 7), (1, 8), (2, 1), (2, 5), (2, 9), (3, 2), (3, 3)];
        for bytes_max in 0..oldest_first.len() * CELL_BYTES {
            let mut rows = WorkingSet::new();
            for (clock, room) in oldest_first {
                rows.clock = clock;
                rows.load(KeyBuilder::room(room).key(), None).unwrap();
            }
            rows.evict(bytes_max);
            let count = (bytes_max - bytes_max / 8) / CELL_BYTES;
            let mut newest: Vec<u8> = oldest_first.iter().rev().take(count).map(|(_, room)| *room).collect();
            newest.sort_unstable();
            assert_eq!(rows.cells.keys().map(Key::room).collect::<Vec<_>>(), newest, "{bytes_max}");
            assert_eq!(rows.bytes(), count * CELL_BYTES);
        }
    }
}
