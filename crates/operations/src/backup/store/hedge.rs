//! Repeats a request that is much slower than the store's others, and takes the first answer.
//!
//! Gateways forget idle connections without closing them. One such request would otherwise hold up an upload, or a
//! switchover while its hub is frozen, for the whole request timeout.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

const DELAY_MIN: Duration = Duration::from_secs(1);
/// A request is late after this many times the average latency.
const LATENCY_FACTOR: u32 = 4;
/// Bounds the extra load on a store that has become slow for all requests.
const HEDGES_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct Hedger {
    /// An exponential moving average.
    latency: Mutex<Duration>,
    hedges: Semaphore,
}

impl Hedger {
    pub(super) fn new() -> Self {
        Self { latency: Mutex::default(), hedges: Semaphore::new(HEDGES_MAX) }
    }

    fn latency(&self) -> MutexGuard<'_, Duration> {
        self.latency.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes how long an answered request took.
    pub(super) fn record(&self, took: Duration) {
        let mut latency = self.latency();
        *latency = (*latency * 7 + took) / 8;
    }

    /// Waits until a request that uploads `bytes` is late, then runs attempts until one gives an answer.
    ///
    /// The caller races this against the request. Each attempt gets twice the time of the one before.
    pub(super) async fn repeat<T, F>(&self, bytes: usize, attempt: impl Fn() -> F) -> T
    where
        F: Future<Output = Option<T>>,
    {
        // An upload gets a second for each megabyte.
        let mut delay = DELAY_MIN.max(*self.latency() * LATENCY_FACTOR) + Duration::from_micros(bytes as u64);
        sleep(delay).await;
        loop {
            let _permit = self.hedges.acquire().await;
            match timeout(delay, attempt()).await {
                Ok(Some(answer)) => return answer,
                Ok(None) => sleep(delay).await,
                Err(_) => {}
            }
            delay *= 2;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_hangs_or_fails_is_followed_by_another() {
        let (hedger, attempts) = (Hedger::new(), &Cell::new(0));
        let attempt = || async move {
            match attempts.replace(attempts.get() + 1) {
                0 => std::future::pending().await,
                1 => None,
                number => Some(number),
            }
        };
        assert_eq!(timeout(DELAY_MIN * 5, hedger.repeat(0, attempt)).await, Ok(2));
    }

    #[tokio::test(start_paused = true)]
    async fn large_uploads_and_slow_stores_get_more_time() {
        let (hedger, attempt) = (Hedger::new(), || async { Some(()) });
        assert!(timeout(DELAY_MIN * 4, hedger.repeat(4 << 20, attempt)).await.is_err());
        (0..8).for_each(|_| hedger.record(DELAY_MIN * 3));
        assert!(timeout(DELAY_MIN * 4, hedger.repeat(0, attempt)).await.is_err());
    }
}
