//! Detects stalled threads and tasks, slow disks and slow network links.
//!
//! Detection counts watchdog polls instead of elapsed time, so pausing the whole process is not a stall.
//! `node::cluster::watchdog` polls and reacts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use engine::id::NodeId;

/// Consecutive polls without progress that count as a stall.
pub const STALL_POLLS: u32 = 5;
/// Consecutive slow syncs or round trips that mark a disk or link as slow. Isolated outliers are normal, and
/// a hang produces only one.
const SLOW_ANSWERS: u32 = 5;
const SLOW_ANSWER: Duration = Duration::from_millis(500);
/// Polls for which the slow state persists, to keep leadership from flapping.
const SLOW_POLLS: u32 = 12 * STALL_POLLS;

/// Progress counter of a sequential task, shared between clones. Invariant: odd during a step.
#[derive(Debug, Clone, Default)]
pub struct ProgressCounter(Arc<AtomicU64>);

impl ProgressCounter {
    /// Runs a step. Steps must not be nested.
    pub fn step<T>(&self, step: impl FnOnce() -> T) -> T {
        self.0.fetch_add(1, Ordering::Relaxed);
        let outcome = step();
        self.0.fetch_add(1, Ordering::Relaxed);
        outcome
    }

    /// Records progress within the current step.
    pub fn beat(&self) {
        self.0.fetch_add(2, Ordering::Relaxed);
    }

    /// Creates an observer of this counter.
    pub fn watchdog(&self) -> Watchdog {
        Watchdog { progress_counter: self.clone(), seen: 0, again: 0 }
    }
}

/// A progress counter and its last observed value.
#[derive(Debug)]
pub struct Watchdog {
    progress_counter: ProgressCounter,
    seen: u64,
    again: u32,
}

impl Watchdog {
    /// Polls once and returns whether the task has stalled.
    pub fn sample(&mut self) -> bool {
        let now = self.progress_counter.0.load(Ordering::Relaxed);
        let is_same_step = std::mem::replace(&mut self.seen, now) == now && now % 2 == 1;
        self.again = if is_same_step { self.again.saturating_add(1) } else { 0 };
        self.again >= STALL_POLLS
    }
}

/// Detects a disk or link that responds slowly. One thread records latencies and another polls.
#[derive(Debug, Default)]
pub struct SlownessDetector {
    slow_answers: AtomicU32,
    polls_left: AtomicU32,
}

impl SlownessDetector {
    /// Records the latency of a sync or round trip.
    pub fn answered(&self, took: Duration) {
        if took < SLOW_ANSWER {
            self.slow_answers.store(0, Ordering::Relaxed);
        } else if self.slow_answers.fetch_add(1, Ordering::Relaxed) >= SLOW_ANSWERS - 1 {
            self.shows();
        }
    }

    /// Marks the resource as slow regardless of recorded latencies.
    pub fn shows(&self) {
        self.polls_left.store(SLOW_POLLS, Ordering::Relaxed);
    }

    /// Polls once and returns whether the resource is slow.
    pub fn sample(&self) -> bool {
        self.polls_left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
    }
}

/// Detects slow local links from round-trip times to seed nodes.
#[derive(Debug, Default)]
pub struct RoundTrips(BTreeMap<NodeId, SlownessDetector>);

impl RoundTrips {
    /// Records a round trip to another seed node.
    pub fn answered(&mut self, seed: NodeId, took: Duration) {
        self.0.entry(seed).or_default().answered(took);
    }

    /// Polls once and returns whether links to most seed nodes are slow. If only one or a minority are, the
    /// fault may be at their end.
    pub fn sample(&mut self, seeds: &BTreeSet<NodeId>) -> bool {
        self.0.retain(|seed, _| seeds.contains(seed));
        self.0.values().filter(|link| link.sample()).count() > (seeds.len() / 2).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_after_several_slow_syncs_in_a_row_and_for_a_while() {
        let limp = SlownessDetector::default();
        for _ in 0..3 {
            limp.answered(Duration::ZERO);
            (1..SLOW_ANSWERS).for_each(|_| limp.answered(100 * SLOW_ANSWER));
            assert!(!limp.sample());
        }
        limp.answered(SLOW_ANSWER);
        limp.answered(Duration::ZERO);
        assert!((0..SLOW_POLLS).all(|_| limp.sample()));
        assert!(!limp.sample());
    }

    #[test]
    fn a_node_is_not_blamed_for_the_links_of_others() {
        for (seeds, slow, is_blamed) in
            [(1, 1, false), (3, 1, false), (3, 2, true), (9, 4, false), (9, 5, true)]
        {
            let mut trips = RoundTrips::default();
            // One node is no longer a seed node.
            for node in (0..=slow).map(NodeId) {
                (0..SLOW_ANSWERS).for_each(|_| trips.answered(node, SLOW_ANSWER));
            }
            assert_eq!(trips.sample(&(1..=seeds).map(NodeId).collect()), is_blamed, "{slow} of {seeds}");
        }
    }

    #[test]
    fn step_counts_as_stalled_only_while_it_makes_no_progress() {
        let progress_counter = ProgressCounter::default();
        let mut watchdog = progress_counter.watchdog();
        assert!((0..3 * STALL_POLLS).all(|_| !watchdog.sample()), "it has nothing to do");
        assert!(
            (0..3 * STALL_POLLS).all(|_| !progress_counter.step(|| watchdog.sample())),
            "it is always busy"
        );
        progress_counter.step(|| {
            for _ in 0..2 {
                progress_counter.beat();
                assert!((0..STALL_POLLS).all(|_| !watchdog.sample()));
                assert!(watchdog.sample() && watchdog.sample());
            }
        });
        assert!(!watchdog.sample());
    }
}
