//! Runs independent seeds in parallel on all CPU cores.
//!
//! Seeds start in order and the first failing one is reported, so the result does not depend on the
//! core count.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread::{Builder, available_parallelism};

/// The same stack size as the main thread, because walking histories goes deep.
const STACK_BYTES: usize = 8 << 20;

/// Runs `work` on the ascending `numbers` until it returns `Some`. Returns the lowest such number and its result.
pub(crate) fn first<T: Send>(
    numbers: impl Iterator<Item = u64> + Send,
    work: impl Fn(u64) -> Option<T> + Sync,
) -> Option<(u64, T)> {
    let numbers = Mutex::new(numbers);
    let end = AtomicU64::new(u64::MAX);
    let found = Mutex::new(None);
    let keep_on = || {
        loop {
            let Some(number) = numbers.lock().unwrap_or_else(PoisonError::into_inner).next() else { return };
            // Finish all numbers below the first hit, because one of them may be a hit too.
            if number >= end.load(Ordering::Relaxed) {
                return;
            }
            if let Some(why) = work(number) {
                end.fetch_min(number, Ordering::Relaxed);
                let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
                if found.as_ref().is_none_or(|(first, _)| number < *first) {
                    *found = Some((number, why));
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..available_parallelism().map_or(1, usize::from) {
            // If spawning fails, the result is the same but takes longer.
            let _handle = Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, keep_on);
        }
        keep_on();
    });
    found.into_inner().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_hit_wins_regardless_of_timing() {
        for _ in 0..100 {
            let found = first(3..1_000, |number| (number % 7 == 0).then_some(number * 2));
            assert_eq!(found, Some((7, 14)));
        }
        assert_eq!(first(3..1_000, |number| (number > 1_000).then_some(())), None);
    }

    #[test]
    fn every_number_is_processed() {
        let sum = AtomicU64::new(0);
        assert_eq!(
            first(0..100, |number| (sum.fetch_add(number, Ordering::Relaxed) > 10_000).then_some(())),
            None
        );
        assert_eq!(sum.into_inner(), 4_950);
    }
}
