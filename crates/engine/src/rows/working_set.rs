//! The in-memory rows of one state machine.
//!
//! A cell is present, known to be absent, or unknown; only the first two satisfy a read. Writes
//! awaiting a checkpoint are in the [`Overlay`](super::Overlay).

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use crate::id::fmix64;
use crate::rows::cells::Cells;
use crate::rows::key_map::{KeyMap, Slot};
use crate::rows::{Key, Range, Value};

/// What an entry changed: each row's new bytes, or `None` where it was removed.
pub type WriteSet = Vec<(Key, Option<Bytes>)>;

/// A stored row is invalid, and the replica must stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Corrupt {
    /// The row's key.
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

/// One row before and after an entry; `None` where it is absent.
#[derive(Debug)]
pub struct Change {
    pub(super) key: Key,
    pub(super) old: Option<Value>,
    pub(super) new: Option<Value>,
}

impl Change {
    /// A change between two encoded values.
    pub fn new(key: Key, old: Option<Bytes>, new: Option<Bytes>) -> Self {
        Self { key, old: old.map(Value::from), new: new.map(Value::from) }
    }

    /// The resulting change in the state digest.
    fn digest(&self) -> u64 {
        let of = |value: Option<&Value>| value.map_or(0, |value| row_digest(&self.key, value.bytes()));
        of(self.new.as_ref()).wrapping_sub(of(self.old.as_ref()))
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Standalone,
    OverOverlay,
}

/// Capacity of the change buffer that is retained between entries.
const SPARE_CHANGES_MAX: usize = 512;
/// The most that an eviction frees beyond what it must.
const EVICTION_SLACK_BYTES: usize = 256 << 10;

/// The in-memory rows of one machine. A row that is not here is unknown, not necessarily absent.
#[derive(Debug, Default)]
pub struct WorkingSet {
    mode: Mode,
    cells: Cells,
    /// Every cell of a standalone set. Over an overlay, only the rows in `covered`.
    order: BTreeMap<Key, Slot>,
    /// Runs `[from, to)` of which every row is in `order`.
    /// Invariant: holds only until the next change or eviction.
    covered: Vec<(Key, Key)>,
    written: Vec<Change>,
}

impl WorkingSet {
    /// An empty standalone set: each entry encodes its rows and updates the state digest in the meta row.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty set for a partition whose changes all go to an [`Overlay`](super::Overlay).
    ///
    /// Encoding and the state digest are left to the overlay, so the digest in the meta row is stale. Loaded ranges
    /// must include the overlay's rows.
    pub fn over_overlay() -> Self {
        Self { mode: Mode::OverOverlay, ..Self::default() }
    }

    /// Forgets all rows and frees their memory.
    pub fn clear(&mut self) {
        *self = Self { mode: self.mode, ..Self::default() };
    }

    /// [`Self::load`] with the function that validates and decodes the row.
    pub(crate) fn load_with(
        &mut self,
        key: Key,
        value: Option<Bytes>,
        checked: impl FnOnce(&Key, Bytes) -> Result<Value, String>,
    ) -> Result<(), Corrupt> {
        if self.cells.find(&key).is_none() {
            let value = value.map(|value| checked(&key, value)).transpose();
            let value = value.map_err(|reason| Corrupt { key: key.clone(), reason })?;
            self.add(key, value);
        }
        Ok(())
    }

    #[inline]
    fn add(&mut self, key: Key, value: Option<Value>) {
        if self.mode == Mode::Standalone {
            self.order.insert(key.clone(), self.cells.add(key, value));
        } else {
            self.cells.add(key, value);
        }
    }

    fn remove(&mut self, slot: Slot) -> Option<Value> {
        let (key, value) = self.cells.remove(slot);
        if self.mode == Mode::Standalone {
            self.order.remove(&key);
        }
        value
    }

    /// [`Self::load_range`] with the function that validates a row.
    pub(crate) fn load_range_with(
        &mut self,
        range: &Range,
        rows: Vec<(Key, Bytes)>,
        check: impl Fn(&Key, &Bytes) -> Result<(), String>,
    ) -> Result<(), Corrupt> {
        let full = rows.len() >= range.limit;
        let to = match rows.last() {
            Some((last, _)) if full => last.next(),
            Some(_) | None => range.to.clone(),
        };
        for (key, value) in rows {
            let slot = if let Some(slot) = self.cells.find(&key) {
                slot
            } else {
                check(&key, &value).map_err(|reason| Corrupt { key: key.clone(), reason })?;
                self.cells.add(key.clone(), Some(value.into()))
            };
            self.order.insert(key, slot);
        }
        if range.limit > 0 {
            self.covered.push((range.from.clone(), to));
        }
        Ok(())
    }

    /// Drains the last entry's changes from a standalone set, in key order with the meta row last.
    pub fn take_writes(&mut self) -> WriteSet {
        self.take_changes().map(|change| (change.key, change.new.map(Value::into_bytes))).collect()
    }

    /// Drains the last entry's changes, for the overlay.
    pub fn take_changes(&mut self) -> impl Iterator<Item = Change> {
        self.written.drain(..)
    }

    /// Evicts the least recently loaded or written rows until at most `bytes_max` are held. Do not call between `needs`
    /// and `apply`.
    pub fn evict(&mut self, bytes_max: usize) {
        if self.bytes() <= bytes_max {
            return;
        }
        self.forget_ranges();
        let goal = bytes_max - (bytes_max / 8).min(EVICTION_SLACK_BYTES);
        while let Some(oldest) = self.cells.oldest().filter(|_| self.bytes() > goal) {
            self.remove(oldest);
        }
        if self.cells.shrink() {
            for (key, slot) in &mut self.order {
                *slot = self.cells.find(key).expect("every ordered key has a cell");
            }
        }
    }

    fn forget_ranges(&mut self) {
        self.covered.clear();
        if self.mode == Mode::OverOverlay && !self.order.is_empty() {
            self.order.clear();
        }
    }

    /// Clears the list of complete ranges if it is long. Otherwise only a change clears it, and reads may go on for
    /// days without one. Do not call between `needs` and `apply`.
    pub fn forget_many_ranges(&mut self) {
        const RANGES_MAX: usize = 64;
        if self.covered.len() > RANGES_MAX {
            self.forget_ranges();
        }
    }

    /// Approximate memory use.
    pub fn bytes(&self) -> usize {
        self.cells.bytes()
    }

    /// Every row of a standalone set, in key order: for checks that loaded everything.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &Bytes)> {
        self.order.iter().filter_map(move |(key, slot)| Some((key, self.cells.value(*slot)?.bytes())))
    }

    /// What the last applied entry changed, until it is taken.
    pub(crate) fn changed(&self) -> impl Iterator<Item = (&Key, Option<&Bytes>)> {
        self.written.iter().map(|change| (&change.key, change.new.as_ref().map(Value::bytes)))
    }

    /// `None`: unknown. `Some(None)`: known to be absent.
    pub(crate) fn cell(&self, key: &Key) -> Option<Option<&Bytes>> {
        self.value(key).map(|value| value.map(Value::bytes))
    }

    #[inline]
    pub(super) fn value(&self, key: &Key) -> Option<Option<&Value>> {
        self.cells.find(key).map(|slot| self.cells.value(slot))
    }

    /// The rows from `from` up to `to` that are in `order`.
    pub(crate) fn between<'a>(
        &'a self,
        from: &Key,
        to: &Key,
    ) -> impl Iterator<Item = (&'a Key, &'a Bytes)> + use<'a> {
        let run = (from < to).then(|| self.order.range(from.clone()..to.clone()));
        run.into_iter().flatten().filter_map(move |(key, slot)| Some((key, self.cells.value(*slot)?.bytes())))
    }

    /// The end of the fully loaded range that starts at `from`.
    pub(super) fn known_from(&self, from: &Key) -> Key {
        let mut known = from.clone();
        // Few ranges are loaded between two entries; each pass extends by at least one or ends.
        while let Some((_, to)) = self.covered.iter().find(|(start, end)| *start <= known && known < *end) {
            known = to.clone();
        }
        known
    }

    /// Applies one entry's changes, then the meta row that `own` builds from the change in the state digest. Over an
    /// overlay, `own` receives 0.
    pub(super) fn commit(&mut self, changes: KeyMap<Option<Value>>, own: impl FnOnce(u64) -> (Key, Value)) {
        self.forget_ranges();
        self.written.clear();
        self.written.shrink_to(SPARE_CHANGES_MAX.max(2 * changes.len()));
        for (key, new) in changes.into_entries() {
            let slot = self.cells.find(&key);
            if !self.is_same(slot.and_then(|slot| self.cells.value(slot)), new.as_ref()) {
                self.write(key, slot, new);
            }
        }
        let mut moved = 0;
        if self.mode == Mode::Standalone {
            self.written.sort_unstable_by(|one, other| one.key.cmp(&other.key));
            moved = self.written.iter().map(Change::digest).fold(0, u64::wrapping_add);
        }
        let (key, meta) = own(moved);
        let slot = self.cells.find(&key);
        self.write(key, slot, Some(meta));
    }

    /// Whether a write can be skipped. Over an overlay, no row is encoded to find out.
    #[inline]
    fn is_same(&self, old: Option<&Value>, new: Option<&Value>) -> bool {
        let (Some(old), Some(new)) = (old, new) else { return old.is_none() && new.is_none() };
        match self.mode {
            Mode::Standalone => old.bytes() == new.bytes(),
            Mode::OverOverlay => new.eager_bytes().is_some_and(|new| old.eager_bytes() == Some(new)),
        }
    }

    fn write(&mut self, key: Key, slot: Option<Slot>, value: Option<Value>) {
        let new = value.as_ref().map(Value::compact);
        let old = match (slot, value) {
            (Some(slot), Some(value)) => self.cells.replace(slot, value),
            // Removed rows are rarely read, and are reloaded if they are.
            (Some(slot), None) => self.remove(slot),
            // Only a row that cannot exist yet is written without being loaded.
            (None, value) => {
                self.add(key.clone(), value);
                None
            }
        };
        self.written.push(Change { key, old, new });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::KeyBuilder;
    use crate::rows::cells::CELL_OVERHEAD_BYTES;

    #[test]
    fn eviction_takes_the_least_recently_written_rows() {
        const CELL_BYTES: usize = CELL_OVERHEAD_BYTES + 1;
        let key = |table| KeyBuilder::table(table).key();
        for bytes_max in 0..7 * CELL_BYTES {
            let mut rows = WorkingSet::new();
            for table in [2, 7, 8, 3, 1, 5, 9, 2, 3, 3] {
                rows.commit(KeyMap::default(), |_| (key(table), Bytes::new().into()));
            }
            rows.evict(bytes_max);
            let count = (bytes_max - bytes_max / 8) / CELL_BYTES;
            let mut newest: Vec<u8> = [3, 2, 9, 5, 1, 8, 7].into_iter().take(count).collect();
            newest.sort_unstable();
            assert_eq!(rows.iter().map(|(key, _)| key.table()).collect::<Vec<_>>(), newest, "{bytes_max}");
            assert_eq!(rows.bytes(), count * CELL_BYTES);
        }
    }
}
