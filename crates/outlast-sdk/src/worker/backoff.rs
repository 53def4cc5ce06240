//! Exponential backoff with jitter, up to 30 seconds.
//!
//! Jitter keeps workers from reconnecting together. The first delay is short, for a server that merely
//! restarted.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

const DELAY_FIRST: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Backoff {
    next: Duration,
    delay_max: Duration,
}

impl Backoff {
    pub(super) fn new() -> Self {
        Self { next: DELAY_FIRST, delay_max: DELAY_MAX }
    }

    pub(super) fn capped(delay_max: Duration) -> Self {
        Self { next: DELAY_FIRST, delay_max }
    }

    pub(super) fn reset(&mut self) {
        self.next = DELAY_FIRST;
    }

    /// The next delay, with ±25% jitter.
    pub(super) fn delay(&mut self) -> Duration {
        let delay = self.next;
        self.next = (delay * 2).min(self.delay_max);
        let percent = u32::try_from(random() % 51).unwrap_or(0) + 75;
        delay * percent / 100
    }
}

/// The standard library seeds its hash maps at random; that is random enough for delays and names.
pub(super) fn random() -> u64 {
    RandomState::new().hash_one(0_u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_start_small_and_reach_the_maximum() {
        let mut backoff = Backoff::new();
        assert!(backoff.delay() < Duration::from_millis(100));
        for _ in 0..20 {
            backoff.delay();
        }
        let last = backoff.delay();
        assert!(last >= DELAY_MAX * 3 / 4 && last <= DELAY_MAX * 5 / 4);
        backoff.reset();
        assert!(backoff.delay() < Duration::from_millis(100));
    }
}
