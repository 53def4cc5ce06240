//! Caches key ranges whose rows are all deleted, so that scans can skip them.
//!
//! Timers, request ids and swept rows are deleted from the front of their table, but stay on disk
//! until the next checkpoint. Without this cache, each scan would revisit them all. Dropping a gap
//! is always safe. Scans discover gaps.

use std::collections::BTreeMap;

use crate::rows::Key;

/// Ranges `[from, to)`, keyed by `from`. Invariant: none has a row, and no two touch.
#[derive(Debug, Default)]
pub(super) struct Gaps(BTreeMap<Key, Key>);

impl Gaps {
    /// The first key from this one on that may have a row.
    pub(super) fn skip<'a>(&'a self, key: &'a Key) -> &'a Key {
        self.0.range(..=key).next_back().map_or(key, |(_, to)| to.max(key))
    }

    /// Records that `[from, to)` is empty.
    pub(super) fn add(&mut self, mut from: Key, to: &Key) {
        let to = self.skip(to).clone();
        while let Some((touched, _)) = self.0.range(..=&to).next_back().filter(|(_, end)| **end >= from) {
            let touched = touched.clone();
            self.0.remove(&touched);
            from = from.min(touched);
        }
        self.0.insert(from, to);
    }

    /// Truncates any gap that contains a new row.
    pub(super) fn fill(&mut self, key: &Key) {
        if let Some((_, to)) = self.0.range_mut(..=key).next_back().filter(|(_, to)| **to > *key) {
            to.clone_from(key);
        }
    }
}
