//! HTTP errors as RFC 9457 `application/problem+json`.
//!
//! The error code determines status, title and next step, so the log, the CLI and the API agree.

use api::ProblemBody;
use axum::Json;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use partition::messages::Unavailable;
use runtime::auth::Denied;
use runtime::observe::codes::{self, Code};
use serde::Serialize;

/// An error response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    code: &'static Code,
    detail: String,
    /// Overrides the code's status, for compatibility with another API.
    status: Option<StatusCode>,
    next: &'static str,
}

/// Bounds a detail that quotes the request.
const DETAIL_BYTES_MAX: usize = 4 << 10;

impl Problem {
    /// `detail` describes this occurrence, including the relevant values.
    pub fn new(code: &'static Code, detail: impl Into<String>) -> Self {
        let detail = ingress::excerpt::excerpt(detail.into(), DETAIL_BYTES_MAX);
        Self { code, detail, status: None, next: code.next }
    }

    /// What an unauthenticated caller learns from an empty node that waits for its bootstrap peers.
    pub(super) fn without_cluster() -> Self {
        Self::new(&codes::NOT_READY, "the node is empty, and has not formed or joined a cluster")
            .with_next("It may need an operator. Its log gives the reason and the remedy, as does `outlast status` on its machine.")
    }

    /// Overrides the code's recommended action.
    pub(super) fn with_next(self, next: &'static str) -> Self {
        Self { next, ..self }
    }

    /// Overrides the HTTP status.
    pub(super) fn answered_with(self, status: StatusCode) -> Self {
        Self { status: Some(status), ..self }
    }

    /// Turns "unavailable" into "outcome unknown", for an error that follows a successful change.
    pub(super) fn after_change(self) -> Self {
        if self.status() != StatusCode::SERVICE_UNAVAILABLE {
            return self;
        }
        Self::new(
            &codes::OUTCOME_UNKNOWN,
            format!(
                "the operation was fully or partly applied before this error: {}",
                Unavailable::cause_in(&self.detail)
            ),
        )
    }

    /// The stable error code.
    pub fn code(&self) -> &'static Code {
        self.code
    }

    /// What happened in this case.
    pub(super) fn detail(&self) -> &str {
        &self.detail
    }

    /// The HTTP status: the one that goes with the code, unless it was given another.
    pub fn status(&self) -> StatusCode {
        self.status.unwrap_or_else(|| status(self.code))
    }

    /// Builds the response with the detail repeated in another field.
    pub(super) fn with_detail_as(&self, member: &str) -> Response {
        let mut body = serde_json::json!(self.body());
        body[member] = self.detail.as_str().into();
        self.answer(body)
    }

    fn answer(&self, body: impl Serialize) -> Response {
        let mut response = (self.status(), Json(body)).into_response();
        response.extensions_mut().insert(self.code);
        let kind = HeaderValue::from_static("application/problem+json");
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
        if self.status() == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if self.status() == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }

    fn body(&self) -> ProblemBody {
        ProblemBody {
            kind: format!("/api/v1/errors/{}", self.code.id),
            title: self.code.title.to_owned(),
            status: self.status().as_u16(),
            code: self.code.id.to_owned(),
            detail: self.detail.clone(),
            next: self.next.to_owned(),
        }
    }
}

impl From<Denied> for Problem {
    fn from(denied: Denied) -> Self {
        Self::new(&codes::DENIED, denied.to_string())
    }
}

impl From<node::Doubt> for Problem {
    fn from(doubt: node::Doubt) -> Self {
        Self::new(doubt.code(), doubt.to_string())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        self.answer(self.body())
    }
}

/// HTTP status by error code. Unlisted codes give 500.
const STATUSES: &[(&Code, StatusCode)] = &[
    (&codes::HUB_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::OIDC_UNAVAILABLE, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::HUB_DELETED, StatusCode::GONE),
    (&codes::HUB_NAME_INVALID, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::HUB_EXISTS, StatusCode::CONFLICT),
    (&codes::HUB_NOT_DELETED, StatusCode::CONFLICT),
    (&codes::CONFIRMATION_MISSING, StatusCode::CONFLICT),
    (&codes::INSTANCE_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::ACTIVITY_NOT_OPEN, StatusCode::NOT_FOUND),
    (&codes::ACTIVITY_AMBIGUOUS, StatusCode::CONFLICT),
    (&codes::INSTANCE_EXISTS, StatusCode::CONFLICT),
    (&codes::ID_INVALID, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::INSTANCE_RUNNING, StatusCode::CONFLICT),
    (&codes::NAME_INVALID, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::TAGS_INVALID, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::TEXT_RESERVED, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::PAYLOAD_TOO_LARGE, StatusCode::PAYLOAD_TOO_LARGE),
    (&codes::BODY_INVALID, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::CONTENT_TYPE, StatusCode::UNSUPPORTED_MEDIA_TYPE),
    (&codes::PARAMETER_INVALID, StatusCode::BAD_REQUEST),
    (&codes::ROUTE_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::METHOD_NOT_ALLOWED, StatusCode::METHOD_NOT_ALLOWED),
    (&codes::HOST_NOT_ALLOWED, StatusCode::MISDIRECTED_REQUEST),
    (&codes::ORIGIN_NOT_ALLOWED, StatusCode::FORBIDDEN),
    (&codes::DENIED, StatusCode::FORBIDDEN),
    (&codes::SINGLETON_HELD, StatusCode::CONFLICT),
    (&codes::TRANSACTION_CONFLICT, StatusCode::CONFLICT),
    (&codes::PROCESS_FENCED, StatusCode::CONFLICT),
    (&codes::VOLATILE_HUB_NOT_BACKED_UP, StatusCode::CONFLICT),
    (&codes::ACTIVE_ROLE_HELD, StatusCode::CONFLICT),
    (&codes::TRANSACTION_TOO_LARGE, StatusCode::PAYLOAD_TOO_LARGE),
    (&codes::DICTIONARY_KEY_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::SINGLETON_FREE, StatusCode::NOT_FOUND),
    (&codes::NOT_AUTHENTICATED, StatusCode::UNAUTHORIZED),
    (&codes::CREDENTIAL_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::CREDENTIAL_EXISTS, StatusCode::CONFLICT),
    (&codes::CREDENTIAL_INVALID, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::AUDIT_CHANGED, StatusCode::CONFLICT),
    (&codes::CLUSTER_LOCKED, StatusCode::CONFLICT),
    (&codes::PLAN_OUTDATED, StatusCode::CONFLICT),
    (&codes::SPECIFICATION_CONTRADICTED, StatusCode::CONFLICT),
    (&codes::CLOCK_WRONG, StatusCode::CONFLICT),
    (&codes::APPROVAL_MISSING, StatusCode::CONFLICT),
    (&codes::APPROVAL_IMPOSSIBLE, StatusCode::CONFLICT),
    (&codes::PLACEMENT_POLICY_REFUSED, StatusCode::CONFLICT),
    (&codes::REPORT_REFUSED, StatusCode::CONFLICT),
    (&codes::REPORT_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::REPLICAS_STAY, StatusCode::CONFLICT),
    (&codes::FAULTS_DISABLED, StatusCode::CONFLICT),
    (&codes::FAULT_REFUSED, StatusCode::CONFLICT),
    (&codes::FAULT_UNSAFE, StatusCode::CONFLICT),
    (&codes::DRILL_REFUSED, StatusCode::CONFLICT),
    (&codes::FAULT_FAILED, StatusCode::GATEWAY_TIMEOUT),
    (&codes::FAULT_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::RESTART_REFUSED, StatusCode::CONFLICT),
    (&codes::UPGRADE_IN_PROGRESS, StatusCode::CONFLICT),
    (&codes::UPGRADE_UNSAFE, StatusCode::CONFLICT),
    (&codes::UPGRADE_AMBIGUOUS, StatusCode::CONFLICT),
    (&codes::STOP_ERASES_HUB, StatusCode::CONFLICT),
    (&codes::UPGRADE_BINARY_REJECTED, StatusCode::CONFLICT),
    (&codes::UPGRADE_STATE_CONFLICT, StatusCode::CONFLICT),
    (&codes::UPGRADE_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::NODES_OLDER, StatusCode::CONFLICT),
    (&codes::INBOX_FULL, StatusCode::TOO_MANY_REQUESTS),
    (&codes::ENTITY_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::ENTITY_HAS_BACKLOG, StatusCode::CONFLICT),
    (&codes::MAILBOX_FULL, StatusCode::TOO_MANY_REQUESTS),
    (&codes::CURSOR_INVALID, StatusCode::BAD_REQUEST),
    (&codes::UNSUPPORTED, StatusCode::NOT_IMPLEMENTED),
    (&codes::IDEMPOTENCY_KEY_INVALID, StatusCode::BAD_REQUEST),
    (&codes::IDEMPOTENCY_KEY_REUSED, StatusCode::CONFLICT),
    (&codes::MESSAGE_MISSING, StatusCode::REQUEST_TIMEOUT),
    (&codes::INSTANCE_FINISHED, StatusCode::GONE),
    (&codes::INSTANCE_NOT_FAILED, StatusCode::PRECONDITION_FAILED),
    (&codes::EVENTS_OFF, StatusCode::NOT_FOUND),
    (&codes::EVENTS_GONE, StatusCode::GONE),
    (&codes::SUBSCRIPTION_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::SCHEDULE_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::SCHEDULES_FULL, StatusCode::TOO_MANY_REQUESTS),
    (&codes::SCHEDULE_EXISTS, StatusCode::CONFLICT),
    (&codes::SCHEDULE_CHANGED, StatusCode::CONFLICT),
    (&codes::SCHEDULE_INVALID, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::SERVICE_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::SERVICE_CONFLICT, StatusCode::CONFLICT),
    (&codes::HOSTING_DISABLED, StatusCode::CONFLICT),
    (&codes::NODE_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::QUEUED_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::NODE_IN_USE, StatusCode::CONFLICT),
    (&codes::NODE_CANNOT_DRAIN, StatusCode::CONFLICT),
    (&codes::LEASE_CANNOT_MOVE, StatusCode::CONFLICT),
    (&codes::LEADER_STAYS, StatusCode::CONFLICT),
    (&codes::NOTHING_TO_APPROVE, StatusCode::CONFLICT),
    (&codes::LEASE_WENT_BACK, StatusCode::CONFLICT),
    (&codes::HUB_NOT_PLACEABLE, StatusCode::CONFLICT),
    (&codes::PARTITION_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::STALE_WORK_ITEM, StatusCode::CONFLICT),
    (&codes::RESET_POINT_INVALID, StatusCode::CONFLICT),
    (&codes::EVENT_DROPPED, StatusCode::CONFLICT),
    (&codes::CALL_FAILED, StatusCode::CONFLICT),
    (&codes::CODE_CHECK_FAILED, StatusCode::CONFLICT),
    (&codes::RESET_LOSES_EVENTS, StatusCode::CONFLICT),
    (&codes::REWIND_IMPOSSIBLE, StatusCode::CONFLICT),
    (&codes::REWIND_REPEATS_WORK, StatusCode::CONFLICT),
    (&codes::FIRST_INPUT_GONE, StatusCode::CONFLICT),
    (&codes::CHANGED_SINCE_PREVIEW, StatusCode::CONFLICT),
    (&codes::PREVIEW_OUTDATED, StatusCode::CONFLICT),
    (&codes::WEBHOOK_SECRET, StatusCode::CONFLICT),
    (&codes::RESTORE_PLAN_OUTDATED, StatusCode::CONFLICT),
    (&codes::UNAVAILABLE, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::OUTCOME_UNKNOWN, StatusCode::GATEWAY_TIMEOUT),
    (&codes::STOPPING, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::NOT_READY, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::NOT_SERVING, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::NO_REPLICA_HERE, StatusCode::MISDIRECTED_REQUEST),
    (&codes::DATA_TOO_OLD, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::QUEUE_FULL, StatusCode::INSUFFICIENT_STORAGE),
    (&codes::QUEUE_BROKEN, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::PEER_REMOVED, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::PARTITION_HALTED, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::OVERLOADED, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::DISK_FULL, StatusCode::INSUFFICIENT_STORAGE),
    (&codes::LOG_POISONED, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::HUB_FROZEN, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::BACKUP_STORE_UNAVAILABLE, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::BACKUP_URL_INVALID, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::BACKUP_KEY, StatusCode::CONFLICT),
    (&codes::BACKUP_UNENCRYPTED, StatusCode::CONFLICT),
    (&codes::HUBS_LEFT_OUT, StatusCode::CONFLICT),
    (&codes::BACKUP_INCOMPLETE, StatusCode::CONFLICT),
    (&codes::BACKUP_MISSING, StatusCode::CONFLICT),
    (&codes::BACKUP_REQUIRED, StatusCode::CONFLICT),
    (&codes::BACKUP_STORE_DENIED, StatusCode::CONFLICT),
    (&codes::BACKUP_STORE_UNSUPPORTED, StatusCode::CONFLICT),
    (&codes::BACKUP_DAMAGED, StatusCode::CONFLICT),
    (&codes::BACKUP_NEWER, StatusCode::CONFLICT),
    (&codes::BACKUP_FORKED, StatusCode::CONFLICT),
    (&codes::BACKUP_DISABLED, StatusCode::CONFLICT),
    (&codes::BACKUP_GAP, StatusCode::CONFLICT),
    (&codes::RESTORE_REFUSED, StatusCode::CONFLICT),
    (&codes::TRANSFER_REFUSED, StatusCode::CONFLICT),
    (&codes::ERASURE_REFUSED, StatusCode::CONFLICT),
    (&codes::TRANSFER_FAILED, StatusCode::CONFLICT),
    (&codes::EXPORT_INVALID, StatusCode::UNPROCESSABLE_ENTITY),
    (&codes::SOURCE_MAY_RUN, StatusCode::CONFLICT),
    (&codes::ARCHIVE_IN_USE, StatusCode::CONFLICT),
    (&codes::HUB_SUPERSEDED, StatusCode::CONFLICT),
    (&codes::HUB_ON_STANDBY, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::HUB_NOT_SERVED, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::LINK_UNCONFIRMED, StatusCode::SERVICE_UNAVAILABLE),
    (&codes::LINK_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::LINK_REFUSED, StatusCode::CONFLICT),
    (&codes::LINK_REPLACED, StatusCode::CONFLICT),
    (&codes::LINK_NOT_READY, StatusCode::CONFLICT),
    (&codes::NO_RESTORE_POINT, StatusCode::NOT_FOUND),
    (&codes::BACKUP_TASK_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::RESTORE_NOT_FOUND, StatusCode::NOT_FOUND),
    (&codes::RECOVERY_NOT_NEEDED, StatusCode::CONFLICT),
    (&codes::RECOVERY_REFUSED, StatusCode::CONFLICT),
    (&codes::RECOVERY_PLAN_STALE, StatusCode::CONFLICT),
    (&codes::RECOVERY_NO_SOURCE, StatusCode::CONFLICT),
    (&codes::RECOVERY_NOT_FOUND, StatusCode::NOT_FOUND),
];

fn status(code: &Code) -> StatusCode {
    let found = STATUSES.iter().find(|(known, _)| known.id == code.id);
    found.map_or(StatusCode::INTERNAL_SERVER_ERROR, |(_, status)| *status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_error_code_has_an_explicit_status() {
        for code in codes::all().filter(|code| code.id.starts_with("OL-2")) {
            let is_grpc_only =
                [codes::METADATA_INVALID, codes::BACKEND_SERVICE, codes::DAPR_UNSUPPORTED].contains(code);
            let server_error = if *code == codes::OIDC_UNAVAILABLE { 503 } else { 501 };
            assert!(
                is_grpc_only || status(code).is_client_error() || status(code).as_u16() == server_error,
                "{code}"
            );
        }
    }
}
