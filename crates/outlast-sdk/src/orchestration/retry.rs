//! Retry policies.
//!
//! A policy is a plain value that calls can share. `call` executes it.

use std::time::Duration;

use prost_types::Timestamp;

use crate::failure::Failure;
use crate::time;

/// The number of the attempt, from 1.
pub(crate) const TAG_ATTEMPT: &str = "outlast.attempt";
/// The task id of the first attempt.
pub(crate) const TAG_FIRST_TASK: &str = "outlast.first-task";
/// The execution's start time in Unix microseconds and the ordinal of this activity call. Unlike the
/// execution id, it survives a rewind.
pub(crate) const TAG_BEGUN: &str = "outlast.begun";

/// A retry policy with exponential backoff.
///
/// ```
/// # use outlast_sdk::Retry;
/// # use std::time::Duration;
/// let policy = Retry::new(5, Duration::from_millis(200))
///     .backoff(3.0)
///     .delay_max(Duration::from_secs(60))
///     .give_up_after(Duration::from_secs(600))
///     .only_if(|failure| failure.kind == "Bank::Busy");
/// ```
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Retry {
    /// Maximum attempts, including the first. 0 is treated as 1.
    pub attempts_max: u32,
    /// How long to wait before the second attempt.
    pub delay_first: Duration,
    /// Factor by which the delay grows after each attempt.
    pub backoff: f64,
    /// The longest delay.
    pub delay_max: Duration,
    /// Time after the first attempt beyond which no retry starts.
    pub give_up_after: Option<Duration>,
    /// Selects the failures to retry.
    pub only_if: fn(&Failure) -> bool,
}

impl Retry {
    /// Creates a policy whose delay doubles up to one hour. An initial delay above one hour stays constant.
    ///
    /// ```
    /// # use std::time::Duration;
    /// let policy = outlast_sdk::Retry::new(3, Duration::from_secs(1));
    /// assert_eq!(policy.backoff, 2.0);
    /// ```
    pub fn new(attempts_max: u32, delay_first: Duration) -> Self {
        Self {
            attempts_max,
            delay_first,
            backoff: 2.0,
            delay_max: delay_first.max(Duration::from_secs(3600)),
            give_up_after: None,
            only_if: |_| true,
        }
    }

    /// Sets the backoff factor. 1 keeps the delay constant.
    ///
    /// ```
    /// # use std::time::Duration;
    /// let every_second = outlast_sdk::Retry::new(10, Duration::from_secs(1)).backoff(1.0);
    /// ```
    #[must_use]
    pub fn backoff(mut self, factor: f64) -> Self {
        self.backoff = factor;
        self
    }

    /// Sets the maximum delay.
    ///
    /// ```
    /// # use std::time::Duration;
    /// let patient = outlast_sdk::Retry::new(99, Duration::from_secs(1)).delay_max(Duration::from_secs(60));
    /// ```
    #[must_use]
    pub fn delay_max(mut self, delay: Duration) -> Self {
        self.delay_max = delay;
        self
    }

    /// Stops retrying once this much time has passed since the first attempt.
    ///
    /// ```
    /// # use std::time::Duration;
    /// let one_day = outlast_sdk::Retry::new(u32::MAX, Duration::from_secs(9)).give_up_after(Duration::from_secs(86_400));
    /// ```
    #[must_use]
    pub fn give_up_after(mut self, limit: Duration) -> Self {
        self.give_up_after = Some(limit);
        self
    }

    /// Retries only failures that match the predicate.
    ///
    /// ```
    /// # use std::time::Duration;
    /// let busy = outlast_sdk::Retry::new(5, Duration::from_secs(1)).only_if(|failure| failure.kind == "Bank::Busy");
    /// ```
    #[must_use]
    pub fn only_if(mut self, worth: fn(&Failure) -> bool) -> Self {
        self.only_if = worth;
        self
    }

    /// Returns the delay after a failed attempt (numbered from 1), or `None` if it was the last.
    pub(super) fn pause(&self, attempt: u32, failure: &Failure) -> Option<Duration> {
        let again = !failure.non_retriable && attempt < self.attempts_max && (self.only_if)(failure);
        again.then(|| self.delay_after(attempt))
    }

    pub(super) fn is_too_late(&self, begun: &Timestamp, next: &Timestamp) -> bool {
        let Some(limit) = self.give_up_after else { return false };
        let end = time::after(begun, limit);
        (next.seconds, next.nanos) > (end.seconds, end.nanos)
    }

    fn delay_after(&self, attempt: u32) -> Duration {
        let exponent = i32::try_from(attempt.saturating_sub(1)).unwrap_or(i32::MAX);
        let seconds = self.delay_first.as_secs_f64() * self.backoff.max(1.0).powi(exponent);
        // Overflow saturates at the maximum delay.
        Duration::try_from_secs_f64(seconds).unwrap_or(self.delay_max).min(self.delay_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_up_to_the_maximum() {
        let policy = Retry::new(9, Duration::from_secs(1)).delay_max(Duration::from_secs(5));
        let delays: Vec<u64> = (1..=5).map(|attempt| policy.delay_after(attempt).as_secs()).collect();
        assert_eq!(delays, [1, 2, 4, 5, 5]);
        assert_eq!(policy.delay_after(u32::MAX), Duration::from_secs(5));
    }

    #[test]
    fn a_long_first_delay_is_not_cut_short() {
        let day = Duration::from_secs(86_400);
        assert_eq!([1, 2].map(|attempt| Retry::new(4, day).delay_after(attempt)), [day, day]);
    }

    #[test]
    fn non_retryable_failure_is_final() {
        let policy = Retry::new(9, Duration::ZERO).only_if(|failure| failure.kind == "Busy");
        assert!(policy.pause(1, &Failure::new("Busy", "")).is_some());
        assert!(policy.pause(1, &Failure::new("Closed", "")).is_none());
        assert!(policy.pause(9, &Failure::new("Busy", "")).is_none());
        assert!(policy.pause(1, &Failure::new("Busy", "").non_retriable()).is_none());
    }
}
