//! Indexes the replicas of a runner by their timers, so that a round visits only those that are due.

use std::collections::{BTreeMap, BTreeSet};

use engine::time::Timestamp;

use super::hosted_replica::Waits;
use crate::replica::Pace;

/// Invariant: `wakes` and `paces` hold exactly the requirements in `waits`.
#[derive(Debug, Default)]
pub(super) struct Timers {
    /// By slot.
    waits: BTreeMap<u64, Waits>,
    wakes: BTreeSet<(Timestamp, u64)>,
    paces: BTreeSet<(Pace, u64)>,
}

impl Timers {
    pub(super) fn set(&mut self, slot: u64, waits: Waits) {
        let old = self.waits.insert(slot, waits);
        reindex(&mut self.wakes, slot, old.and_then(|it| it.wake_at), waits.wake_at);
        reindex(&mut self.paces, slot, old.map(|it| it.pace), Some(waits.pace));
    }

    pub(super) fn remove(&mut self, slot: u64) {
        let old = self.waits.remove(&slot);
        reindex(&mut self.wakes, slot, old.and_then(|it| it.wake_at), None);
        reindex(&mut self.paces, slot, old.map(|it| it.pace), None);
    }

    /// The earliest wake-up time.
    pub(super) fn wake_at(&self) -> Option<Timestamp> {
        self.wakes.first().map(|(at, _)| *at)
    }

    /// The slots whose wake-up time has come.
    pub(super) fn due(&self, now: Timestamp) -> impl Iterator<Item = u64> {
        self.wakes.range(..=(now, u64::MAX)).map(|(_, slot)| *slot)
    }

    /// The slots that tick at this rate.
    pub(super) fn ticking(&self, pace: Pace) -> impl Iterator<Item = u64> {
        self.paces.range((pace, 0)..=(pace, u64::MAX)).map(|(_, slot)| *slot)
    }
}

fn reindex<K: Ord>(index: &mut BTreeSet<(K, u64)>, slot: u64, old: Option<K>, new: Option<K>) {
    if old == new {
        return;
    }
    if let Some(old) = old {
        index.remove(&(old, slot));
    }
    index.extend(new.map(|new| (new, slot)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replicas_with_a_due_timer_are_visited() {
        let (mut timers, at) = (Timers::default(), |second| Timestamp::new(second, 0));
        (0..4_000).for_each(|slot| timers.set(slot, Waits { wake_at: None, pace: Pace::None }));
        timers.set(7, Waits { wake_at: Some(at(1)), pace: Pace::Usual });
        timers.set(8, Waits { wake_at: Some(at(2)), pace: Pace::Usual });
        timers.set(7, Waits { wake_at: Some(at(3)), pace: Pace::Slow });
        assert_eq!((timers.wake_at(), Vec::from_iter(timers.due(at(2)))), (Some(at(2)), vec![8]));
        assert_eq!(Vec::from_iter(timers.ticking(Pace::Usual)), [8]);
        timers.remove(8);
        assert_eq!((timers.wake_at(), timers.ticking(Pace::Usual).count()), (Some(at(3)), 0));
        assert_eq!(Vec::from_iter(timers.ticking(Pace::Slow)), [7]);
    }
}
