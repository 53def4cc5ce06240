//! When to try again: exponential backoff, and the pause that a server asks for with `Retry-After`.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::time::Timestamp;
use http::header::RETRY_AFTER;
use http::response::Parts;
use platform::Clock;

use crate::values::time::Time;

/// A delay that doubles with each consecutive failure.
#[derive(Debug, Clone, Copy)]
pub struct RetryPolicy {
    first: Duration,
    max: Duration,
}

impl RetryPolicy {
    /// Waits `first` after one failure, and at most `max` unless a server asks for more.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// The delay after this many consecutive failures. It is never shorter than the server's `retry_after`.
    pub fn delay(self, failures: u32, retry_after: Option<Duration>) -> Duration {
        let backoff = self.first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1)));
        backoff.min(self.max).max(retry_after.unwrap_or_default())
    }
}

/// The `Retry-After` of a failed response, given as seconds or as an HTTP date. `now` is the Unix time.
pub fn retry_after(response: &Parts, now: Duration) -> Option<Duration> {
    let text = response.headers.get(RETRY_AFTER).filter(|_| !response.status.is_success())?.to_str().ok()?;
    let date = || Some(Time::parse(text).ok()?.absolute()?.since(Timestamp::new(0, 0).plus(now)));
    text.trim().parse().ok().map(Duration::from_secs).or_else(date)
}

/// Holds back all requests of one client until the time that its server has asked for. Clones share the pause.
#[derive(Debug, Clone)]
pub struct Throttle {
    clock: Arc<dyn Clock>,
    /// Monotonic time.
    until: Arc<Mutex<Duration>>,
}

impl Throttle {
    /// One mistaken header must not stop backups or sign-ins until the next restart.
    pub const PAUSE_MAX: Duration = Duration::from_secs(300);

    /// Starts without a pause.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, until: Arc::default() }
    }

    /// Extends the pause if this response asks for it.
    pub fn record(&self, response: &Parts) {
        if let Some(pause) = retry_after(response, self.clock.wall()) {
            let mut until = self.until.lock().unwrap_or_else(PoisonError::into_inner);
            *until = (*until).max(self.clock.monotonic() + pause.min(Self::PAUSE_MAX));
        }
    }

    /// What is left of the pause.
    pub fn remaining(&self) -> Option<Duration> {
        let until = *self.until.lock().unwrap_or_else(PoisonError::into_inner);
        until.checked_sub(self.clock.monotonic()).filter(|left| !left.is_zero())
    }

    /// Waits for the pause to end, or fails at once if that would take `timeout` or longer.
    pub async fn wait(&self, timeout: Duration) -> Result<(), String> {
        if let Some(left) = self.remaining() {
            if left >= timeout {
                return Err(format!("the server asked for no requests for another {left:.0?} (Retry-After)"));
            }
            tokio::time::sleep(left).await;
        }
        Ok(())
    }
}

/// Uses the real clock, like the sockets of the clients that it serves.
impl Default for Throttle {
    fn default() -> Self {
        Self::new(Arc::new(platform::real::RealClock::new()))
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimClock;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn response(status: u16, retry_after: &str) -> Parts {
        http::Response::builder()
            .status(status)
            .header(RETRY_AFTER, retry_after)
            .body(())
            .unwrap()
            .into_parts()
            .0
    }

    #[test]
    fn the_delay_doubles_up_to_its_limit_and_yields_to_the_server() {
        let policy = RetryPolicy::new(SECOND, SECOND * 5);
        assert_eq!([1, 2, 3, 4, u32::MAX].map(|it| policy.delay(it, None).as_secs()), [1, 2, 4, 5, 5]);
        assert_eq!([1, 9].map(|it| policy.delay(2, Some(SECOND * it)).as_secs()), [2, 9]);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let texts = ["20", "Thu, 01 Jan 1970 00:02:00 GMT", "Thu, 01 Jan 1970 00:00:01 GMT", "-1", "soon"];
        let waits = texts.map(|text| retry_after(&response(429, text), SECOND * 60).map(|it| it.as_secs()));
        assert_eq!(waits, [Some(20), Some(60), Some(0), None, None]);
        assert_eq!(retry_after(&response(202, "20"), SECOND), None);
    }

    #[tokio::test]
    async fn a_throttle_keeps_the_longest_pause_within_its_limit() {
        let clock = Arc::new(SimClock::new(Duration::ZERO));
        let throttle = Throttle::new(clock.clone());
        throttle.clone().record(&response(503, "20"));
        throttle.record(&response(429, "1"));
        assert!(throttle.wait(SECOND).await.unwrap_err().contains("20s"));
        clock.advance(SECOND * 20);
        assert_eq!(throttle.wait(SECOND).await, Ok(()));
        throttle.record(&response(503, &u64::MAX.to_string()));
        assert_eq!(throttle.remaining(), Some(Throttle::PAUSE_MAX));
    }
}
