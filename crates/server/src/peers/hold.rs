//! How long a call waits while its partition has no leader.
//!
//! The limit is scoped around the whole call and shared by all of its requests. `route` does the waiting.

use std::time::Duration;

use engine::limits::CALL_WINDOW_SECONDS;
use tokio::time::Instant;

/// How long a call waits for a partition to have a leader.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(15);
/// A call that is sent again has to arrive while its first time is remembered.
const REPEAT_MAX: Duration = Duration::from_secs(CALL_WINDOW_SECONDS * 3 / 4);
/// So long before its deadline a caller is told whether anything was changed, which the deadline would leave open.
const EARLIER: Duration = Duration::from_secs(1);

tokio::task_local! {
    static DEADLINE: Instant;
}

/// Does something for a caller who waits so long.
pub fn within<T>(deadline: Duration, does: impl Future<Output = T>) -> impl Future<Output = T> {
    DEADLINE.scope(now() + deadline, does)
}

/// Does something that keeps from others what they need, so that a long deadline counts only as far as a repeat.
pub(crate) fn briefly<T>(does: impl Future<Output = T>) -> impl Future<Output = T> {
    let deadline = DEADLINE.try_with(|deadline| *deadline).unwrap_or_else(|_| now());
    DEADLINE.scope(deadline.min(repeat_until()), does)
}

/// Until when what the caller of this task asks now is held. A deadline that is near ends the call by itself.
pub(crate) fn until() -> Instant {
    let now = now();
    let left = DEADLINE.try_with(|deadline| deadline.duration_since(now)).unwrap_or_default();
    now + left.saturating_sub(EARLIER).max(LEADER_WAIT)
}

/// Until when what is sent now may be sent again, should nobody know what came of it.
pub(super) fn repeat_until() -> Instant {
    now() + REPEAT_MAX
}

/// Whether a hold is over. A timer says so only after what it waits for has had another turn.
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
    async fn what_holds_room_is_not_held_for_an_hour() {
        let until = within(Duration::from_secs(3_600), async { briefly(async { until() }).await }).await;
        assert!(until <= repeat_until());
    }
}
