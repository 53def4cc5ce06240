//! A wall clock that can jump while real time keeps running. `platform::fault` has a fully simulated clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use platform::Clock;
use platform::real::RealClock;

/// The real clock, with its wall time a number of seconds ahead.
#[derive(Debug)]
pub struct Ahead(RealClock, AtomicU64);

impl Clock for Ahead {
    fn wall(&self) -> Duration {
        self.0.wall() + Duration::from_secs(self.1.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }
}

impl Ahead {
    pub fn new() -> Arc<Self> {
        Arc::new(Self(RealClock::new(), AtomicU64::new(0)))
    }

    pub fn jump(&self, by: Duration) {
        self.1.fetch_add(by.as_secs(), Ordering::Relaxed);
    }
}
