//! Logs each peer connection error at most once a minute.
//!
//! An unreachable node is redialled every two seconds indefinitely, which would flood the log. The end of a
//! session is always logged.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::id::NodeId;
use platform::Clock;
use runtime::observe::codes::{self, Code};

use super::handshake::HandshakeError;

const AGAIN_AFTER: Duration = Duration::from_secs(60);
/// Maximum tracked errors. Only a client that uses many addresses can exceed it.
const REMEMBERED_MAX: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum ThrottleKey {
    Node(NodeId),
    Address(IpAddr),
}

/// When each error was last logged, by peer or address.
#[derive(Debug)]
pub(super) struct LogThrottle {
    logged: Mutex<BTreeMap<ThrottleKey, (&'static str, Duration)>>,
    clock: Arc<dyn Clock>,
}

impl LogThrottle {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { logged: Mutex::default(), clock }
    }

    /// Logs a failed outbound connection.
    pub(super) fn log_outbound(&self, node: NodeId, address: &str, error: &HandshakeError) {
        let Some((code, why)) = describe(error) else { return };
        if self.is_new(ThrottleKey::Node(node), code) {
            let node = node.0;
            tracing::warn!(code = code.id, node, address, why, "cannot establish a peer session");
        }
    }

    /// Logs a rejected inbound connection.
    pub(super) fn log_inbound(&self, from: IpAddr, error: &HandshakeError) {
        // Connections that merely open and close are not worth logging.
        let (HandshakeError::Refused(_) | HandshakeError::RefusedBy(_)) = error else { return };
        let Some((code, why)) = describe(error) else { return };
        if self.is_new(ThrottleKey::Address(from), code) {
            tracing::warn!(code = code.id, %from, why, "peer handshake failed");
        }
    }

    /// Resets a node's throttle, so that its next error is logged at once.
    pub(super) fn forget(&self, node: NodeId) {
        self.logged.lock().unwrap_or_else(PoisonError::into_inner).remove(&ThrottleKey::Node(node));
    }

    fn is_new(&self, about: ThrottleKey, code: &'static Code) -> bool {
        let now = self.clock.monotonic();
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.get(&about).is_some_and(|(last, at)| *last == code.id && now < *at + AGAIN_AFTER) {
            return false;
        }
        if logged.len() >= REMEMBERED_MAX {
            logged.clear();
        }
        logged.insert(about, (code.id, now));
        true
    }
}

/// The error code and message; `None` for an expected outcome.
fn describe(cause: &HandshakeError) -> Option<(&'static Code, String)> {
    match cause {
        HandshakeError::Spare => None,
        HandshakeError::Refused(refusal) => Some((refusal.code, refusal.text.clone())),
        HandshakeError::RefusedBy(refusal) => {
            Some((refusal.code, format!("reported by the peer: {}", refusal.text)))
        }
        HandshakeError::Broken(error) => Some((&codes::PEER_UNREACHABLE, error.to_string())),
        HandshakeError::Late => Some((&codes::PEER_UNREACHABLE, "timed out".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimClock;

    use super::*;

    #[test]
    fn a_repeated_error_is_logged_once_a_minute_and_a_new_one_at_once() {
        let clock = Arc::new(SimClock::new(Duration::ZERO));
        let quiet = LogThrottle::new(clock.clone());
        let about = || ThrottleKey::Node(NodeId(2));
        assert!(quiet.is_new(about(), &codes::PEER_UNREACHABLE));
        assert!(!quiet.is_new(about(), &codes::PEER_UNREACHABLE));
        assert!(quiet.is_new(about(), &codes::PEER_CLOCK));
        assert!(quiet.is_new(ThrottleKey::Node(NodeId(3)), &codes::PEER_CLOCK));
        clock.advance(AGAIN_AFTER);
        assert!(quiet.is_new(about(), &codes::PEER_CLOCK));
        quiet.forget(NodeId(2));
        assert!(quiet.is_new(about(), &codes::PEER_CLOCK));
    }
}
