//! How long a call waits while its partition has no leader.
//!
//! The limit is scoped around the whole call and shared by all of its requests. `route` does the waiting.

use std::time::Duration;

use engine::limits::CALL_WINDOW_SECONDS;
use tokio::time::Instant;

/// How long a call waits for a partition to have a leader.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(15);
/// A retry must arrive within the deduplication window.
const REPEAT_MAX: Duration = Duration::from_secs(CALL_WINDOW_SECONDS * 3 / 4);
/// A call fails this long before its deadline, so that the caller learns whether anything was changed.
const EARLIER: Duration = Duration::from_secs(1);

tokio::task_local! {
    static DEADLINE: Instant;
}

/// Runs a future under the caller's deadline.
pub fn within<T>(deadline: Duration, does: impl Future<Output = T>) -> impl Future<Output = T> {
    DEADLINE.scope(now() + deadline, does)
}

/// Runs a future that holds a shared resource, capping the deadline at the retry window.
pub fn briefly<T>(does: impl Future<Output = T>) -> impl Future<Output = T> {
    let deadline = DEADLINE.try_with(|deadline| *deadline).unwrap_or_else(|_| now());
    DEADLINE.scope(deadline.min(repeat_until()), does)
}

/// How long the current task's requests may wait for a leader. A nearer deadline cancels the call anyway.
pub fn until() -> Instant {
    let now = now();
    let left = DEADLINE.try_with(|deadline| deadline.duration_since(now)).unwrap_or_default();
    now + left.saturating_sub(EARLIER).max(LEADER_WAIT)
}

/// The latest time to retry a request that is sent now, if its outcome is unknown.
pub(super) fn repeat_until() -> Instant {
    now() + REPEAT_MAX
}

/// Whether a hold has expired. A timeout would report that only after polling its future once more.
pub(super) fn is_over(until: Instant) -> bool {
    until <= now()
}

#[expect(clippy::disallowed_methods, reason = "the runtime's timers go by its own clock")]
pub(super) fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_deadline_makes_the_hold_longer() {
        for (deadline, hold) in [(2, 15), (30, 29), (3_600, 3_599)] {
            let (before, hold) = (now(), Duration::from_secs(hold));
            let until = within(Duration::from_secs(deadline), async { until() }).await;
            assert!((before + hold..=now() + hold).contains(&until), "{deadline} s");
        }
    }

    #[tokio::test]
    async fn a_call_that_holds_a_shared_resource_has_a_capped_hold() {
        let until = within(Duration::from_secs(3_600), async { briefly(async { until() }).await }).await;
        assert!(until <= repeat_until());
    }
}
