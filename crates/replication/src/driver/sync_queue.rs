//! A FIFO queue of items that wait for an output to become durable.

use std::collections::VecDeque;

/// Each item carries the number of the output that must be durable first.
#[derive(Debug)]
pub(super) struct SyncQueue<T>(VecDeque<(u64, T)>);

impl<T> SyncQueue<T> {
    pub(super) fn new() -> Self {
        Self(VecDeque::new())
    }

    /// Holds `thing` until output `after` is durable; 0 waits for nothing.
    pub(super) fn hold(&mut self, after: u64, thing: T) {
        self.0.push_back((after, thing));
    }

    /// Pops the first item if it depends on no output after `durable`.
    pub(super) fn next(&mut self, durable: u64) -> Option<T> {
        if self.0.front().is_some_and(|(after, _)| *after > durable) {
            return None;
        }
        self.0.pop_front().map(|(_, thing)| thing)
    }

    /// Drops all but the newest `count` items.
    pub(super) fn keep_newest(&mut self, count: usize) {
        self.0.drain(..self.0.len().saturating_sub(count));
    }

    /// Drops items that must no longer be emitted.
    pub(super) fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        self.0.retain(|(_, thing)| keep(thing));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_released_in_order() {
        let mut held = SyncQueue::new();
        held.hold(2, 'a');
        held.hold(1, 'b');
        assert_eq!(held.next(1), None);
        assert_eq!((held.next(2), held.next(2), held.next(2)), (Some('a'), Some('b'), None));
    }

    #[test]
    fn oldest_items_are_dropped_over_the_limit() {
        let mut held = SyncQueue::new();
        "abc".chars().for_each(|thing| held.hold(1, thing));
        held.keep_newest(2);
        assert_eq!((held.next(1), held.next(1), held.next(1)), (Some('b'), Some('c'), None));
    }
}
