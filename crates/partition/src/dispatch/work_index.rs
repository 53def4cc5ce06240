//! Finds items by name, for offers and completions, which come from the log and know no slot.
//!
//! A name is hashed once, with a random key, so that users' ids cannot flood a table. The hash covers kind and
//! instance. An instance's concurrent activities, and any collisions, go into an ordered set.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, Hasher, RandomState};

use super::offer::{Position, WorkName};
use super::slot_table::SlotId;

/// A map does not shrink below this capacity, so that ordinary bursts do not resize it.
const CAPACITY_RETAINED: usize = 2_048;

/// A keyed hash of a kind of work and an instance id. It differs between matchers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct WorkHash(u64);

/// A map that does not hash its keys again. No outcome may depend on its order.
pub(super) type HashedMap<T> = HashMap<WorkHash, T, BuildHasherDefault<IdentityHasher>>;

/// Returns the memory of a map that is mostly empty.
pub(super) fn shrink_if_sparse<T>(map: &mut HashedMap<T>) {
    if map.capacity() > CAPACITY_RETAINED && map.len() < map.capacity() / 16 {
        map.shrink_to(2 * map.len());
    }
}

#[derive(Debug, Default)]
pub(super) struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| hash.rotate_left(8) ^ u64::from(*byte));
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Stores no names, so callers compare each candidate with the name that they want.
#[derive(Debug, Default)]
pub(super) struct WorkIndex<K> {
    key: RandomState,
    first: HashedMap<K>,
    /// Items whose place in `first` was taken when they were added.
    rest: BTreeSet<(WorkHash, Position, K)>,
}

impl<K: SlotId + Ord> WorkIndex<K> {
    pub(super) fn hash(&self, name: WorkName<'_>) -> WorkHash {
        let mut hasher = self.key.build_hasher();
        hasher.write(name.instance.as_bytes());
        WorkHash(hasher.finish() ^ name.kind as u64)
    }

    pub(super) fn find(&self, hash: WorkHash, position: Position, matches: impl Fn(&K) -> bool) -> Option<K> {
        let first = self.first.get(&hash).copied().filter(&matches);
        if first.is_some() || self.rest.is_empty() {
            return first;
        }
        let rest = self.rest.range((hash, position, K::new(0))..);
        rest.take_while(|it| (it.0, it.1) == (hash, position)).map(|it| it.2).find(matches)
    }

    /// All items with this hash.
    pub(super) fn candidates(&self, hash: WorkHash) -> impl Iterator<Item = K> {
        let rest = self.rest.range((hash, Position::default(), K::new(0))..);
        let rest = rest.take_while(move |it| it.0 == hash).map(|it| it.2);
        self.first.get(&hash).copied().into_iter().chain(rest)
    }

    pub(super) fn insert(&mut self, hash: WorkHash, position: Position, id: K) {
        if *self.first.entry(hash).or_insert(id) != id {
            self.rest.insert((hash, position, id));
        }
    }

    pub(super) fn remove(&mut self, hash: WorkHash, position: Position, id: K) {
        if let Entry::Occupied(first) = self.first.entry(hash)
            && *first.get() == id
        {
            first.remove();
        } else {
            self.rest.remove(&(hash, position, id));
        }
        shrink_if_sparse(&mut self.first);
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.first.len() + self.rest.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::lanes::ItemId;

    #[test]
    fn colliding_items_are_found_and_removed_separately() {
        let mut index = WorkIndex::<ItemId>::default();
        let (hash, position, ids) = (WorkHash(1), Position::default(), [1, 2, 3].map(ItemId));
        index.insert(WorkHash(2), position, ItemId(4));
        index.insert(WorkHash(2), position, ItemId(5));
        ids.into_iter().for_each(|id| index.insert(hash, position, id));
        assert_eq!(index.candidates(hash).collect::<Vec<_>>(), ids);
        for id in [1, 3, 2].map(ItemId) {
            assert_eq!(index.find(hash, position, |it| *it == id), Some(id));
            index.remove(hash, position, id);
            assert_eq!(index.find(hash, position, |it| *it == id), None);
        }
        assert_eq!(index.len(), 2);
    }
}
