//! Audits admin requests that a role or a safety check refuses before they reach the catalog.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use axum::response::Response;
use engine::catalog::{AdminOp, RecordAuditEvent};
use futures_util::future::BoxFuture;
use http::StatusCode;
use node::catalog::access::{audit_event, track_refusals};
use runtime::observe::codes::{self, Code};

use super::App;

/// Audit events are permanent, so one caller must not be able to fill the catalog with them.
const EVENTS_PER_WINDOW: usize = 60;
const WINDOW: Duration = Duration::from_secs(3_600);
/// A client that polls until a precondition holds leaves one event in this time.
const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// A catalog without quorum must not hold the response back.
const AUDIT_WAIT: Duration = Duration::from_secs(2);

/// The refusals audited within the last [`WINDOW`], by caller.
#[derive(Debug, Default)]
pub(super) struct RecentRefusals(Mutex<BTreeMap<String, Vec<(Duration, RecordAuditEvent)>>>);

impl RecentRefusals {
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

/// Runs an admin request, and audits its refusal unless the catalog has. `target` is its method and path.
pub(super) async fn audit(app: &App, by: &str, target: &str, handler: BoxFuture<'_, Response>) -> Response {
    let (response, is_audited) = track_refusals(handler).await;
    let is_refused = [StatusCode::FORBIDDEN, StatusCode::CONFLICT].contains(&response.status());
    // The lock audits its refusals itself, except for dry runs. A missing confirmation is part of a dialogue.
    let exempt = [codes::CLUSTER_LOCKED.id, codes::CONFIRMATION_MISSING.id];
    let code = response.extensions().get::<&'static Code>().copied();
    let code = code.filter(|code| is_refused && !is_audited && !exempt.contains(&code.id));
    let (Some(code), Ok(node)) = (code, app.node()) else { return response };
    // The error's own message may quote a secret from the request.
    let reason = format!("{} {}", code.id, code.title);
    let event = RecordAuditEvent { refused: true, ..audit_event(AdminOp::RefusedRequest, target, &reason) };
    tracing::info!(by, request = event.on, reason, "refused an admin request");
    if app.refusals.admit(by, &event, app.api.monotonic()) {
        drop(tokio::time::timeout(AUDIT_WAIT, node.catalog().record_audit_event(by, event)).await);
    }
    response
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::tests::Api;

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

    #[tokio::test(flavor = "multi_thread")]
    async fn a_safety_check_is_audited_and_a_catalog_refusal_only_once() {
        let api = Api::with_three_nodes().await;
        let create = serde_json::json!({"name": "orders"});
        assert_eq!(api.call("POST", "/api/v1/hubs", create).await.0, 409);
        assert_eq!(api.audit_log().await.matches("Refused").count(), 1);
        let (status, problem) = api.call("DELETE", "/api/v1/nodes/n1", Value::Null).await;
        assert_eq!(status, 409, "{problem}");
        let log = api.audit_log().await;
        assert!(log.contains("DELETE /api/v1/nodes/n1") && log.contains(codes::NODE_IN_USE.id), "{log}");
    }
}
