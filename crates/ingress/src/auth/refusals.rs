//! Records refused requests in the audit log, at a rate that a caller cannot raise.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use engine::catalog::{AdminOp, RecordAuditEvent};
use node::Node;
use node::catalog::access::audit_event;
use runtime::observe::codes::Code;

/// Audit events are permanent, so one caller must not be able to fill the catalog with them.
const EVENTS_PER_WINDOW: usize = 60;
const WINDOW: Duration = Duration::from_secs(3_600);
/// A client that polls until a precondition holds leaves one event in this time.
const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// A catalog without quorum must not hold the response back.
const AUDIT_WAIT: Duration = Duration::from_secs(2);

/// The refusals that one listener audited within the last hour, by caller.
#[derive(Debug, Default)]
pub struct RecentRefusals(Mutex<BTreeMap<String, Vec<(Duration, RecordAuditEvent)>>>);

impl RecentRefusals {
    /// Logs that a request for `target` was refused, and audits it unless the caller has reached its limit.
    pub async fn record(&self, node: &Node, by: &str, target: &str, code: &Code) {
        // The error's own message may quote a secret from the request.
        let reason = format!("{} {}", code.id, code.title);
        let event =
            RecordAuditEvent { refused: true, ..audit_event(AdminOp::RefusedRequest, target, &reason) };
        tracing::info!(by, request = event.on, reason, "refused an admin request");
        if self.admit(by, &event, node.platform().clock.monotonic()) {
            drop(tokio::time::timeout(AUDIT_WAIT, node.catalog().record_audit_event(by, event)).await);
        }
    }

    fn admit(&self, by: &str, event: &RecordAuditEvent, now: Duration) -> bool {
        let mut callers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        callers.retain(|_, recent| {
            recent.retain(|(at, _)| now < *at + WINDOW);
            !recent.is_empty()
        });
        let recent = callers.entry(by.to_owned()).or_default();
        let is_repeat = recent.iter().any(|(at, it)| it == event && now < *at + REPEAT_AFTER);
        let is_admitted = !is_repeat && recent.len() < EVENTS_PER_WINDOW;
        recent.extend(is_admitted.then(|| (now, event.clone())));
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_and_floods_are_limited_per_caller() {
        let recent = RecentRefusals::default();
        let admit = |by, path: usize, now| {
            recent.admit(by, &audit_event(AdminOp::RefusedRequest, &path.to_string(), ""), now)
        };
        assert!(admit("ann", 0, Duration::ZERO) && !admit("ann", 0, Duration::ZERO));
        assert_eq!((0..500).filter(|path| admit("ann", *path, REPEAT_AFTER)).count(), EVENTS_PER_WINDOW - 1);
        assert!(admit("bob", 0, REPEAT_AFTER));
        assert!(admit("ann", 0, WINDOW));
    }
}
