//! Tells from outside that a thread or task stands still in one step, as it does when a disk does not answer.
//!
//! Looks are counted, not seconds: a process that was paused as a whole has not stalled. Not here: who is watched, and
//! what follows (`node::cluster::watchdog`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// After so many looks that find the same step again, it has stalled.
pub const LOOKS: u32 = 5;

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

#[cfg(test)]
mod tests {
    use super::*;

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
