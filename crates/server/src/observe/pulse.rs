//! Tells from outside that a thread or task stands still in one step, as it does when a disk does not answer; and
//! that a disk or a link limps.
//!
//! Looks are counted, not seconds: a process that was paused as a whole has not stalled. Not here: who is watched, and
//! what follows (`node::cluster::watchdog`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use engine::id::NodeId;

/// After so many looks that find the same step again, it has stalled.
pub const LOOKS: u32 = 5;
/// A disk or a link is slow when so many syncs or round trips in a row take so long. Any has a few such,
/// and one that hangs has one.
const SLOW_ANSWERS: u32 = 5;
const SLOW_ANSWER: Duration = Duration::from_millis(500);
/// It counts as slow for so many looks after the last of them: leaders are not to go back and forth.
const SLOW_FOR_LOOKS: u32 = 12 * LOOKS;

/// Of somebody who does one step at a time. Clones are the same pulse. Invariant: odd during a step.
#[derive(Debug, Clone, Default)]
pub struct Pulse(Arc<AtomicU64>);

impl Pulse {
    /// Does a step. Steps are not nested.
    pub fn step<T>(&self, step: impl FnOnce() -> T) -> T {
        self.0.fetch_add(1, Ordering::Relaxed);
        let outcome = step();
        self.0.fetch_add(1, Ordering::Relaxed);
        outcome
    }

    /// The step that is under way gets on.
    pub fn beat(&self) {
        self.0.fetch_add(2, Ordering::Relaxed);
    }

    /// Begins to watch it.
    pub fn watched(&self) -> Watched {
        Watched { pulse: self.clone(), seen: 0, again: 0 }
    }
}

/// A pulse, and what was seen of it.
#[derive(Debug)]
pub struct Watched {
    pulse: Pulse,
    seen: u64,
    again: u32,
}

impl Watched {
    /// Looks once more; whether it has stalled.
    pub fn look(&mut self) -> bool {
        let now = self.pulse.0.load(Ordering::Relaxed);
        let is_same_step = std::mem::replace(&mut self.seen, now) == now && now % 2 == 1;
        self.again = if is_same_step { self.again.saturating_add(1) } else { 0 };
        self.again >= LOOKS
    }
}

/// Whether a disk or a link answers, but slowly. One notes its answers, and another looks.
#[derive(Debug, Default)]
pub struct Limp {
    slow_answers: AtomicU32,
    looks_left: AtomicU32,
}

impl Limp {
    /// A sync or a round trip has ended.
    pub fn answered(&self, took: Duration) {
        if took < SLOW_ANSWER {
            self.slow_answers.store(0, Ordering::Relaxed);
        } else if self.slow_answers.fetch_add(1, Ordering::Relaxed) >= SLOW_ANSWERS - 1 {
            self.shows();
        }
    }

    /// It is slow now, by whatever sign.
    pub fn shows(&self) {
        self.looks_left.store(SLOW_FOR_LOOKS, Ordering::Relaxed);
    }

    /// Looks once more; whether it counts as slow.
    pub fn look(&self) -> bool {
        self.looks_left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
    }
}

/// Whether this node's links are slow, by how long seeds take to answer it.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(BTreeMap<NodeId, Limp>);

impl RoundTrips {
    /// Another node, a seed, has answered.
    pub(crate) fn answered(&mut self, seed: NodeId, took: Duration) {
        self.0.entry(seed).or_default().answered(took);
    }

    /// Looks once more; whether the links to most seeds are slow. Of fewer, or of one alone, it may be their fault.
    pub(crate) fn look(&mut self, seeds: &BTreeSet<NodeId>) -> bool {
        self.0.retain(|seed, _| seeds.contains(seed));
        self.0.values().filter(|link| link.look()).count() > (seeds.len() / 2).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_after_several_slow_syncs_in_a_row_and_for_a_while() {
        let limp = Limp::default();
        for _ in 0..3 {
            limp.answered(Duration::ZERO);
            (1..SLOW_ANSWERS).for_each(|_| limp.answered(100 * SLOW_ANSWER));
            assert!(!limp.look());
        }
        limp.answered(SLOW_ANSWER);
        limp.answered(Duration::ZERO);
        assert!((0..SLOW_FOR_LOOKS).all(|_| limp.look()));
        assert!(!limp.look());
    }

    #[test]
    fn a_node_is_not_blamed_for_the_links_of_others() {
        for (seeds, slow, is_blamed) in
            [(1, 1, false), (3, 1, false), (3, 2, true), (9, 4, false), (9, 5, true)]
        {
            let mut trips = RoundTrips::default();
            // One is a seed no more.
            for node in (0..=slow).map(NodeId) {
                (0..SLOW_ANSWERS).for_each(|_| trips.answered(node, SLOW_ANSWER));
            }
            assert_eq!(trips.look(&(1..=seeds).map(NodeId).collect()), is_blamed, "{slow} of {seeds}");
        }
    }

    #[test]
    fn only_a_step_that_does_not_get_on_has_stalled_and_only_until_it_does() {
        let pulse = Pulse::default();
        let mut watched = pulse.watched();
        assert!((0..3 * LOOKS).all(|_| !watched.look()), "it has nothing to do");
        assert!((0..3 * LOOKS).all(|_| !pulse.step(|| watched.look())), "it is always busy");
        pulse.step(|| {
            for _ in 0..2 {
                pulse.beat();
                assert!((0..LOOKS).all(|_| !watched.look()));
                assert!(watched.look() && watched.look());
            }
        });
        assert!(!watched.look());
    }
}
