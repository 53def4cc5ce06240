//! A hash table of rows without a random seed.
//!
//! Keys that do not fit their bucket spill into a B-tree, so keys chosen to collide cost a logarithmic look-up at
//! worst. Iteration is in slot order, which depends on the sequence of calls and never on the hash.

use std::collections::BTreeMap;

use crate::rows::Key;

/// Keys in a bucket, which then fills a cache line.
const WAYS: usize = 10;
/// Mean keys per bucket at which the table grows. About 1% have spilled by then.
const LOAD_MAX: usize = 6;
/// The tag of an unused way.
const FREE: u16 = 0;

/// An entry's position, valid until that entry is removed.
pub(super) type Slot = u32;

#[derive(Debug, Clone, Copy, Default)]
struct Bucket {
    tags: [u16; WAYS],
    slots: [Slot; WAYS],
    /// Keys of this bucket in [`Index::spilled`].
    spilled: u32,
}

#[derive(Debug, Default)]
struct Index {
    /// Empty, or a power of two in length.
    buckets: Vec<Bucket>,
    spilled: BTreeMap<Key, Slot>,
}

impl Index {
    /// A key's bucket and tag.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "takes parts of a hash")]
    fn locate(&self, key: &Key) -> (usize, u16) {
        let hash = key.quick_hash();
        (hash as usize & self.buckets.len().wrapping_sub(1), (hash >> 48) as u16 | 1)
    }

    fn add(&mut self, key: &Key, slot: Slot) {
        let (bucket, tag) = self.locate(key);
        let bucket = self.buckets.get_mut(bucket).expect("the table grows before a key is added");
        if let Some(way) = bucket.tags.iter_mut().zip(&mut bucket.slots).find(|way| *way.0 == FREE) {
            (*way.0, *way.1) = (tag, slot);
        } else {
            bucket.spilled += 1;
            self.spilled.insert(key.clone(), slot);
        }
    }

    fn remove(&mut self, key: &Key, slot: Slot) {
        let (bucket, tag) = self.locate(key);
        let bucket = self.buckets.get_mut(bucket).expect("a table with a key has buckets");
        if let Some(way) =
            bucket.tags.iter_mut().zip(&bucket.slots).find(|way| (*way.0, *way.1) == (tag, slot))
        {
            *way.0 = FREE;
        } else {
            bucket.spilled -= 1;
            self.spilled.remove(key);
        }
    }
}

/// Values by key and by slot. An empty map allocates nothing.
#[derive(Debug)]
pub(super) struct KeyMap<V> {
    entries: Vec<Option<(Key, V)>>,
    vacant: Vec<Slot>,
    index: Index,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        Self { entries: Vec::new(), vacant: Vec::new(), index: Index::default() }
    }
}

impl<V> KeyMap<V> {
    pub(super) fn len(&self) -> usize {
        self.entries.len() - self.vacant.len()
    }

    /// Whether most of its slots are vacant.
    pub(super) fn is_sparse(&self) -> bool {
        self.vacant.len() > self.len()
    }

    #[inline]
    pub(super) fn find(&self, key: &Key) -> Option<Slot> {
        if self.entries.is_empty() { None } else { self.probe(key) }
    }

    fn probe(&self, key: &Key) -> Option<Slot> {
        let (bucket, tag) = self.index.locate(key);
        let bucket = self.index.buckets.get(bucket)?;
        // All tags are compared without a branch, because the position of a match is unpredictable.
        let mut ways = bucket
            .tags
            .iter()
            .enumerate()
            .fold(0_u16, |ways, (way, other)| ways | (u16::from(*other == tag) << way));
        while let Some(&slot) = bucket.slots.get(ways.trailing_zeros() as usize) {
            if self.at(slot).0 == key {
                return Some(slot);
            }
            ways &= ways - 1;
        }
        if bucket.spilled == 0 { None } else { self.index.spilled.get(key).copied() }
    }

    #[inline]
    pub(super) fn get(&self, key: &Key) -> Option<&V> {
        self.find(key).map(|slot| self.at(slot).1)
    }

    #[inline]
    pub(super) fn at(&self, slot: Slot) -> (&Key, &V) {
        let (key, value) =
            self.entries.get(slot as usize).and_then(Option::as_ref).expect("the slot is in use");
        (key, value)
    }

    #[inline]
    pub(super) fn at_mut(&mut self, slot: Slot) -> &mut V {
        &mut self.entries.get_mut(slot as usize).and_then(Option::as_mut).expect("the slot is in use").1
    }

    /// Adds a key or replaces its value.
    pub(super) fn set(&mut self, key: Key, value: V) {
        if let Some(slot) = self.find(&key) {
            *self.at_mut(slot) = value;
        } else {
            self.add(key, value);
        }
    }

    /// Adds a key that is not in the map.
    #[inline]
    pub(super) fn add(&mut self, key: Key, value: V) -> Slot {
        if self.len() >= self.index.buckets.len() * LOAD_MAX {
            self.grow();
        }
        let end = Slot::try_from(self.entries.len()).expect("memory budgets allow fewer rows");
        let slot = self.vacant.pop().unwrap_or(end);
        self.index.add(&key, slot);
        match self.entries.get_mut(slot as usize) {
            Some(entry) => *entry = Some((key, value)),
            None => self.entries.push(Some((key, value))),
        }
        slot
    }

    #[inline(never)]
    fn grow(&mut self) {
        // Transactions start empty, so small tables grow in large steps.
        let count = match self.index.buckets.len() {
            0 => 2,
            small @ 1..128 => small * 8,
            large => large * 2,
        };
        self.rebuild_index(count);
        self.entries.reserve(8);
    }

    /// Makes room for `more` keys at once.
    pub(super) fn reserve(&mut self, more: usize) {
        let count = (self.len() + more).div_ceil(LOAD_MAX).next_power_of_two();
        if count > self.index.buckets.len() {
            self.rebuild_index(count);
        }
        self.entries.reserve(more);
    }

    fn rebuild_index(&mut self, buckets: usize) {
        let mut index = Index { buckets: vec![Bucket::default(); buckets], spilled: BTreeMap::new() };
        self.iter().for_each(|(slot, key, _)| index.add(key, slot));
        self.index = index;
    }

    #[inline]
    pub(super) fn remove(&mut self, slot: Slot) -> (Key, V) {
        let entry = self.entries.get_mut(slot as usize).and_then(Option::take).expect("the slot is in use");
        self.index.remove(&entry.0, slot);
        self.vacant.push(slot);
        entry
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Slot, &Key, &V)> {
        let entries = self.entries.iter().zip(0..);
        entries.filter_map(|(entry, slot)| entry.as_ref().map(|(key, value)| (slot, key, value)))
    }

    pub(super) fn into_entries(self) -> impl Iterator<Item = (Key, V)> {
        self.entries.into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::fmix64;
    use crate::rows::KeyBuilder;

    fn key(number: u64) -> Key {
        KeyBuilder::table(9)
            .number(number)
            .text(if number.is_multiple_of(7) { "long" } else { "" }.repeat(12).as_str())
            .key()
    }

    #[test]
    fn colliding_keys_spill_and_behave_like_a_plain_map() {
        let keys: Vec<Key> = (0..).map(key).filter(|key| key.quick_hash() % 128 < 2).take(200).collect();
        let (mut map, mut model) = (KeyMap::default(), BTreeMap::new());
        for (step, key) in (0..20_000).zip(keys.iter().cycle()) {
            if step == 20 {
                map.reserve(300);
            }
            assert_eq!(map.get(key), model.get(key));
            if fmix64(step).is_multiple_of(3) {
                assert_eq!(map.find(key).map(|slot| map.remove(slot).1), model.remove(key));
            } else {
                map.set(key.clone(), step);
                model.insert(key.clone(), step);
            }
        }
        assert!(map.index.spilled.len() > 50 && map.entries.len() <= keys.len());
        assert_eq!(map.into_entries().collect::<BTreeMap<_, _>>(), model);
    }

    #[test]
    fn consecutive_keys_rarely_spill() {
        let mut map = KeyMap::default();
        (0..6 * 1024).for_each(|number| map.set(key(number), number));
        assert!(map.index.spilled.len() < map.len() / 40, "{}", map.index.spilled.len());
    }
}
