//! The cells of a working set, linked in the order in which they were loaded or last written.

use crate::rows::key_map::{KeyMap, Slot};
use crate::rows::{Key, Value};

/// Memory per cell besides its key's and value's bytes: the slot, its part of the index, and spare capacity.
pub(super) const CELL_OVERHEAD_BYTES: usize = 160;

#[derive(Debug)]
struct Cell {
    /// `None`: known to be absent.
    value: Option<Value>,
    older: Option<Slot>,
    newer: Option<Slot>,
}

/// Rows by key and by age, with their total size.
#[derive(Debug, Default)]
pub(super) struct Cells {
    map: KeyMap<Cell>,
    oldest: Option<Slot>,
    newest: Option<Slot>,
    bytes: usize,
}

fn weight(key: &Key, value: Option<&Value>) -> usize {
    CELL_OVERHEAD_BYTES + key.as_bytes().len() + value.map_or(0, Value::weight)
}

impl Cells {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn oldest(&self) -> Option<Slot> {
        self.oldest
    }

    #[inline]
    pub(super) fn find(&self, key: &Key) -> Option<Slot> {
        self.map.find(key)
    }

    #[inline]
    pub(super) fn value(&self, slot: Slot) -> Option<&Value> {
        self.map.at(slot).1.value.as_ref()
    }

    /// Adds an unknown key as the newest.
    pub(super) fn add(&mut self, key: Key, value: Option<Value>) -> Slot {
        self.bytes += weight(&key, value.as_ref());
        let slot = self.map.add(key, Cell { value, older: None, newer: None });
        self.link(self.newest, Some(slot));
        self.newest = Some(slot);
        slot
    }

    /// Replaces a value and makes its cell the newest.
    pub(super) fn replace(&mut self, slot: Slot, value: Value) -> Option<Value> {
        self.bytes += value.weight();
        let cell = self.map.at_mut(slot);
        let (old, older, newer) = (cell.value.replace(value), cell.older, cell.newer.take());
        self.bytes -= old.as_ref().map_or(0, Value::weight);
        self.link(older, newer);
        self.link(self.newest, Some(slot));
        self.newest = Some(slot);
        old
    }

    pub(super) fn remove(&mut self, slot: Slot) -> (Key, Option<Value>) {
        let (key, cell) = self.map.remove(slot);
        self.bytes -= weight(&key, cell.value.as_ref());
        self.link(cell.older, cell.newer);
        (key, cell.value)
    }

    /// Frees vacant slots if they are the majority. Returns whether it did, which renumbers the others.
    pub(super) fn shrink(&mut self) -> bool {
        if !self.map.is_sparse() {
            return false;
        }
        let mut old = std::mem::take(self);
        while let Some(slot) = old.oldest {
            let (key, value) = old.remove(slot);
            self.add(key, value);
        }
        true
    }

    /// Makes two cells neighbours; `None` is an end of the list.
    #[inline]
    fn link(&mut self, older: Option<Slot>, newer: Option<Slot>) {
        match older {
            Some(slot) => self.map.at_mut(slot).newer = newer,
            None => self.oldest = newer,
        }
        match newer {
            Some(slot) => self.map.at_mut(slot).older = older,
            None => self.newest = older,
        }
    }
}
