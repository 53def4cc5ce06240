//! Proves that a rejected process is a clone, and not a node that has restarted.
//!
//! After a machine crash, the session of the old process lasts one more failure timeout. A session that outlasts that
//! belongs to a live process, which votes and acknowledges entries that the rejected one knows nothing of.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use platform::Clock;
use runtime::transport::links::Peer;

/// Rejections, each a failure timeout after the last, that prove a clone. Two could span a pause of this node, in which
/// no session times out.
const REJECTIONS_MIN: u32 = 3;
/// Processes that no longer dial are forgotten. This is far above the longest failure timeout.
const FORGET_AFTER: Duration = Duration::from_secs(600);

#[derive(Debug)]
struct Rejections {
    count: u32,
    /// Monotonic time of the last one that was counted.
    at: Duration,
}

/// Counts how long each process has been rejected in favour of another.
#[derive(Debug)]
pub(super) struct CloneDetector {
    clock: Arc<dyn Clock>,
    silence_max: Duration,
    /// By the rejected process, and the incarnation that has the session.
    rejected: Mutex<BTreeMap<(Peer, u64), Rejections>>,
}

impl CloneDetector {
    pub(super) fn new(clock: Arc<dyn Clock>, silence_max: Duration) -> Self {
        Self { clock, silence_max, rejected: Mutex::default() }
    }

    /// Records that `peer` is rejected because incarnation `holder` has the session. True once it is a proven clone.
    pub(super) fn reject(&self, peer: &Peer, holder: u64) -> bool {
        let now = self.clock.monotonic();
        let mut rejected = self.rejected.lock().unwrap_or_else(PoisonError::into_inner);
        rejected.retain(|_, it| now < it.at + FORGET_AFTER);
        let seen = rejected.entry((peer.clone(), holder)).or_insert(Rejections { count: 1, at: now });
        if now >= seen.at + self.silence_max {
            *seen = Rejections { count: seen.count.saturating_add(1), at: now };
        }
        seen.count >= REJECTIONS_MIN
    }
}

#[cfg(test)]
mod tests {
    use engine::id::NodeId;
    use platform::fault::SimClock;

    use super::*;

    #[test]
    fn only_a_session_that_outlasts_two_failure_timeouts_proves_a_clone() {
        let clock = Arc::new(SimClock::new(Duration::ZERO));
        let detector = CloneDetector::new(clock.clone(), Duration::from_secs(2));
        let reject_after = |seconds, incarnation, holder| {
            clock.advance(Duration::from_secs(seconds));
            detector.reject(&Peer { node: NodeId(2), incarnation }, holder)
        };
        assert!((0..9).all(|_| !reject_after(0, 8, 7)));
        assert!(!reject_after(60, 8, 7), "this node may have been paused");
        assert!(!reject_after(1, 8, 7) && reject_after(1, 8, 7));
        assert!(!reject_after(0, 9, 7), "the holder may have restarted");
        assert!(!reject_after(0, 8, 9), "another holder may have crashed");
    }
}
