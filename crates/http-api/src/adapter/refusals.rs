//! Audits requests that a role or a safety check refuses before they reach the catalog.

use axum::response::Response;
use futures_util::future::BoxFuture;
use http::{Method, StatusCode};
use node::catalog::access::track_refusals;
use runtime::auth::Action::{Administer, Deploy, Purge, Read, Recover, Repair, Secure};
use runtime::observe::codes::{self, Code};

use crate::App;
use crate::route_table::Route;

/// Marks the response to a dry run. A safety check that refuses one has answered a question, and is not audited.
#[derive(Debug, Clone, Copy)]
pub(super) struct DryRun;

/// The refusals of a route that are audited.
#[derive(Debug, Clone, Copy)]
pub(super) enum AuditedRefusals {
    /// Those by a role or a safety check.
    All,
    /// Only those by a role, because applications meet the others routinely.
    Denials,
}

impl AuditedRefusals {
    /// The rule for a route that changes something.
    pub(super) fn of(route: &Route) -> Option<Self> {
        match route.need.action()? {
            Administer | Repair | Recover | Secure | Deploy => Some(Self::All),
            // Its handler decides whose approval request the caller may remove.
            Read if route.method == Method::DELETE => Some(Self::Denials),
            action => (action == Purge || route.ends_instances).then_some(Self::Denials),
        }
    }

    fn includes(self, status: StatusCode, code: &Code) -> bool {
        // The lock audits its refusals itself, except for dry runs. A missing confirmation is part of a dialogue.
        let exempt = [codes::CLUSTER_LOCKED.id, codes::CONFIRMATION_MISSING.id];
        match self {
            Self::All => {
                [StatusCode::FORBIDDEN, StatusCode::CONFLICT].contains(&status) && !exempt.contains(&code.id)
            }
            Self::Denials => code.id == codes::DENIED.id,
        }
    }

    /// Runs a request, and audits its refusal unless the catalog has. `target` is its method and path.
    pub(super) async fn around(
        self,
        app: &App,
        by: &str,
        target: &str,
        handler: BoxFuture<'_, Response>,
    ) -> Response {
        let (response, is_audited) = track_refusals(handler).await;
        let code = response.extensions().get::<&'static Code>().copied();
        let rule = if response.extensions().get::<DryRun>().is_some() { Self::Denials } else { self };
        let code = code.filter(|code| !is_audited && rule.includes(response.status(), code));
        if let (Some(code), Ok(node)) = (code, app.node()) {
            app.refusals.record(node, by, target, code).await;
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::tests::Api;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_safety_check_is_audited_and_a_catalog_refusal_only_once() {
        let api = Api::with_three_nodes().await;
        let create = serde_json::json!({"name": "orders"});
        assert_eq!(api.call("POST", "/api/v1/hubs", create).await.0, 409);
        assert_eq!(api.audit_log().await.matches("Refused").count(), 1);
        assert_eq!(api.call("POST", "/api/v1/nodes/n3/drain?dry_run=true", Value::Null).await.0, 409);
        assert_eq!(api.audit_log().await.matches("Refused").count(), 1);
        let (status, problem) = api.call("DELETE", "/api/v1/nodes/n1", Value::Null).await;
        assert_eq!(status, 409, "{problem}");
        let log = api.audit_log().await;
        assert!(log.contains("DELETE /api/v1/nodes/n1") && log.contains(codes::NODE_IN_USE.id), "{log}");
    }
}
