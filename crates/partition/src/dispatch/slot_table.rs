//! A table that issues ids and finds their values without hashing or searching.
//!
//! The low bits of an id select its slot and the high bits are the slot's generation, so a stale id finds
//! nothing. Unlike those of a slab, ids only increase, because gateways order deliveries by them. An id whose
//! slot is occupied is skipped. At least half of the slots are free, so that takes amortised constant time.

use std::marker::PhantomData;

const SLOTS_MIN: usize = 4;
/// A table does not shrink below this, so that ordinary bursts do not resize it.
const SLOTS_RETAINED: usize = 2_048;

/// An id that a [`SlotTable`] issues. It is never 0.
pub(super) trait SlotId: Copy {
    fn new(number: u64) -> Self;
    fn number(self) -> u64;
}

/// Implements [`SlotId`] for newtypes of `u64`.
macro_rules! slot_ids {
    ($($name:ident),+) => {$(
        impl $crate::dispatch::slot_table::SlotId for $name {
            fn new(number: u64) -> Self {
                Self(number)
            }

            fn number(self) -> u64 {
                self.0
            }
        }
    )+};
}
pub(super) use slot_ids;

#[derive(Debug)]
pub(super) struct SlotTable<K, T> {
    /// Empty, or a power of two. Values are boxed to keep free slots small.
    slots: Vec<Option<(u64, Box<T>)>>,
    len: usize,
    last_id: u64,
    /// The length at which to try shrinking next.
    shrink_at: usize,
    ids: PhantomData<K>,
}

impl<K, T> Default for SlotTable<K, T> {
    fn default() -> Self {
        Self { slots: Vec::new(), len: 0, last_id: 0, shrink_at: 0, ids: PhantomData }
    }
}

impl<K: SlotId, T> SlotTable<K, T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn get(&self, id: &K) -> Option<&T> {
        let (number, value) = self.slots.get(self.slot_of(id.number()))?.as_ref()?;
        (*number == id.number()).then_some(&**value)
    }

    pub(super) fn get_mut(&mut self, id: &K) -> Option<&mut T> {
        let slot = self.slot_of(id.number());
        let (number, value) = self.slots.get_mut(slot)?.as_mut()?;
        (*number == id.number()).then_some(&mut **value)
    }

    pub(super) fn contains_key(&self, id: &K) -> bool {
        self.get(id).is_some()
    }

    /// Stores a value under an id that is higher than all earlier ones.
    pub(super) fn insert(&mut self, value: T) -> K {
        let value = Box::new(value);
        if self.len >= self.slots.len() / 2 {
            self.resize((2 * self.slots.len()).max(SLOTS_MIN));
        }
        self.len += 1;
        loop {
            self.last_id += 1;
            let slot = self.slot_of(self.last_id);
            if self.slots[slot].is_none() {
                self.slots[slot] = Some((self.last_id, value));
                return K::new(self.last_id);
            }
        }
    }

    pub(super) fn remove(&mut self, id: &K) -> Option<Box<T>> {
        let slot = self.slot_of(id.number());
        let (_, value) = self.slots.get_mut(slot)?.take_if(|(number, _)| *number == id.number())?;
        self.len -= 1;
        if self.slots.len() > SLOTS_RETAINED && self.len <= self.shrink_at {
            self.shrink();
        }
        Some(value)
    }

    /// The ids of the matching values, oldest first.
    pub(super) fn ids_where(&self, matches: impl Fn(&T) -> bool) -> Vec<K> {
        let found = self.slots.iter().flatten().filter(|(_, value)| matches(value));
        let mut numbers: Vec<u64> = found.map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        numbers.into_iter().map(K::new).collect()
    }

    /// In slot order. Use [`Self::ids_where`] where age matters.
    pub(super) fn iter(&self) -> impl Iterator<Item = (K, &T)> {
        self.slots.iter().flatten().map(|(number, value)| (K::new(*number), &**value))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.slots.iter_mut().flatten().map(|(_, value)| &mut **value)
    }

    #[expect(clippy::cast_possible_truncation, reason = "only the low bits select a slot")]
    fn slot_of(&self, number: u64) -> usize {
        number as usize & self.slots.len().wrapping_sub(1)
    }

    /// Halves the table while it is sparse and no two values would share a slot.
    #[cold]
    fn shrink(&mut self) {
        while self.slots.len() > SLOTS_RETAINED && self.len <= self.shrink_at {
            let half = self.slots.len() / 2;
            let (low, high) = self.slots.split_at(half);
            if low.iter().zip(high).any(|(low, high)| low.is_some() && high.is_some()) {
                self.shrink_at = self.len / 2;
            } else {
                self.resize(half);
            }
        }
    }

    /// Ids in different slots are still in different slots after doubling.
    #[cold]
    fn resize(&mut self, slots: usize) {
        let empty = std::iter::repeat_with(|| None).take(slots).collect();
        for (number, value) in std::mem::replace(&mut self.slots, empty).into_iter().flatten() {
            let slot = self.slot_of(number);
            self.slots[slot] = Some((number, value));
        }
        self.shrink_at = slots / 16;
    }
}

#[cfg(test)]
mod tests {
    use super::{SLOTS_MIN, SLOTS_RETAINED, SlotTable};

    #[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
    struct Id(u64);
    slot_ids!(Id);

    #[test]
    fn slots_are_reused_under_higher_ids_and_stale_ids_find_nothing() {
        let mut table = SlotTable::<Id, u32>::default();
        assert_eq!(table.get(&Id(0)), None);
        let oldest = table.insert(0);
        let mut stale: Vec<Id> = Vec::new();
        for value in 1..20 {
            let id = table.insert(value);
            for old in &stale {
                assert!(*old < id);
                assert!(
                    table.get(old).is_none() && table.get_mut(old).is_none() && table.remove(old).is_none()
                );
            }
            assert_eq!(table.ids_where(|_| true), [oldest, id]);
            assert_eq!(table.remove(&id).as_deref(), Some(&value));
            stale.push(id);
        }
        assert_eq!((table.get(&oldest), table.slots.len()), (Some(&0), SLOTS_MIN));
    }

    #[test]
    fn a_table_shrinks_after_a_burst_as_far_as_its_remaining_values_allow() {
        let mut table = SlotTable::<Id, usize>::default();
        let ids: Vec<Id> = (0..10_000).map(|value| table.insert(value)).collect();
        let remaining = [7, 7 + 2 * SLOTS_RETAINED];
        for (value, id) in ids.iter().enumerate().filter(|(value, _)| !remaining.contains(value)) {
            assert_eq!(table.remove(id).as_deref(), Some(&value));
        }
        assert_eq!(table.slots.len(), 4 * SLOTS_RETAINED);
        for value in remaining {
            assert_eq!(table.remove(&ids[value]).as_deref(), Some(&value));
        }
        assert_eq!((table.len(), table.slots.len()), (0, SLOTS_RETAINED));
    }
}
