//! The `Outlast-When-Unreachable` middleware and handlers for queued writes.

use std::sync::Arc;

use api::{QueuedWrite, QueuedWriteList, SCHEMA, WriteQueued};
use axum::Json as JsonBody;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use engine::catalog::AdminOp;
use http::{HeaderValue, StatusCode};
use node::queued::{Ended, QueueError, QueueRequest, Queued, Receipt, Write, WriteStatus};
use runtime::auth::{Action, Resource};
use runtime::observe::{codes, rfc3339};

use super::extract::NumberPath;
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};
use super::{App, functions};

/// Describes the header in OpenAPI.
#[cfg(test)]
#[derive(Debug, utoipa::IntoParams)]
#[into_params(parameter_in = Header)]
pub(super) struct WhenUnreachable {
    /// With `queue`, if the partition leader is unreachable, the node stores the write, returns 202 and sends
    /// it later. An `Idempotency-Key` is remembered for ten minutes, so a write queued for longer is applied
    /// twice if another attempt bypassed this node's queue.
    #[param(rename = "Outlast-When-Unreachable", pattern = "^queue$")]
    #[expect(dead_code, reason = "describes the header; `middleware` reads it")]
    when_unreachable: Option<String>,
}

/// Middleware that lets the request's write be queued if the header asks for it.
pub(super) async fn middleware(State(app): State<App>, request: Request, next: Next) -> Response {
    let Some(value) = request.headers().get("outlast-when-unreachable") else {
        return next.run(request).await;
    };
    if value != "queue" {
        let message = "Outlast-When-Unreachable must be `queue` or omitted";
        return Problem::new(&codes::PARAMETER_INVALID, message).into_response();
    }
    let queued = match app.node() {
        Ok(node) => Arc::clone(node.queued()),
        Err(problem) => return problem.into_response(),
    };
    let path = request.extensions().get::<MatchedPath>().cloned();
    let is_ours = path.is_none_or(|path| !path.as_str().starts_with(functions::BASE));
    let queue_request = QueueRequest::new(queued, app.api.fresh_id());
    match Box::pin(queue_request.around(next.run(request))).await {
        Ok((response, None)) => response,
        Ok((response, Some(Receipt { number, instance }))) => {
            let body = WriteQueued { schema: SCHEMA, id: instance, queued: number };
            // Durable Functions clients expect their usual response.
            let mut response =
                if is_ours { (StatusCode::ACCEPTED, JsonBody(body)).into_response() } else { response };
            response.headers_mut().insert("outlast-queued", HeaderValue::from(number));
            response
        }
        Err(error) => problem(&error).into_response(),
    }
}

fn problem(error: &QueueError) -> Problem {
    let code = match error {
        QueueError::Full { .. } => &codes::QUEUE_FULL,
        QueueError::File(_) => &codes::QUEUE_BROKEN,
        QueueError::Removed => &codes::PEER_REMOVED,
    };
    Problem::new(code, error.to_string())
}

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Somewhere(Action::Read),
        send => Need::Somewhere(Action::Administer),
        drop_write => Need::Somewhere(Action::Administer),
    }
}

/// Lists this node's pending and recent queued writes.
///
/// Only task hubs the caller may read are included.
#[route(
    get, path = "/api/v1/queued",
    tag = "node", operation_id = "listQueued",
    responses((status = 200, body = QueuedWriteList))
)]
async fn list(State(app): State<App>) -> Result<JsonBody<QueuedWriteList>, Problem> {
    let known = app.node()?.queued().list().into_iter();
    let may_see = |write: &Write| app.allow(Action::Read, Resource::Hub(&write.hub_name)).is_ok();
    let queued = known.filter(|(_, write, _)| may_see(write)).map(to_api).collect();
    Ok(JsonBody(QueuedWriteList { schema: SCHEMA, queued }))
}

/// Resends a queued write whose outcome is unknown.
///
/// Check first that it was not applied.
#[route(
    post, path = "/api/v1/queued/{number}/send",
    tag = "node", operation_id = "sendQueued",
    params(("number" = u64, Path)),
    responses((status = 200, body = QueuedWrite))
)]
async fn send(
    State(app): State<App>,
    NumberPath(number): NumberPath,
) -> Result<JsonBody<QueuedWrite>, Problem> {
    decide(&app, number, (AdminOp::SendQueued, AdminOp::QueuedSent), Queued::send).await
}

/// Drops a queued write.
#[route(
    delete, path = "/api/v1/queued/{number}",
    tag = "node", operation_id = "dropQueued",
    params(("number" = u64, Path)),
    responses((status = 200, body = QueuedWrite))
)]
async fn drop_write(
    State(app): State<App>,
    NumberPath(number): NumberPath,
) -> Result<JsonBody<QueuedWrite>, Problem> {
    decide(&app, number, (AdminOp::DropQueued, AdminOp::QueuedDropped), Queued::drop_write).await
}

async fn decide(
    app: &App,
    number: u64,
    (intent, outcome): (AdminOp, AdminOp),
    how: fn(&Queued, u64) -> Result<bool, QueueError>,
) -> Result<JsonBody<QueuedWrite>, Problem> {
    let queued = app.node()?.queued();
    let missing =
        || Problem::new(&codes::QUEUED_NOT_FOUND, format!("this node has no pending queued write {number}"));
    let found = || queued.list().into_iter().find(|known| known.0 == number).ok_or_else(missing);
    let Write { hub_name: hub, verb, instance, .. } = found()?.1;
    // Do not reveal the hub to a caller who cannot read it.
    app.allow(Action::Read, Resource::Hub(&hub)).map_err(|_| missing())?;
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let what = format!("write {number}: {verb} {instance}");
    app.note_or_log(intent, &hub, &what).await?;
    if !how(queued, number).map_err(|error| problem(&error))? {
        return Err(missing());
    }
    app.note_or_log(outcome, &hub, &what).await?;
    found().map(to_api).map(JsonBody)
}

fn to_api((number, write, status): (u64, Write, WriteStatus)) -> QueuedWrite {
    let state = match status {
        WriteStatus::Waiting => "waiting",
        WriteStatus::Undecided => "undecided",
        WriteStatus::Ended(Ended::Done) => "done",
        WriteStatus::Ended(Ended::Refused) => "refused",
        WriteStatus::Ended(Ended::Dropped) => "dropped",
    };
    QueuedWrite {
        number,
        hub: write.hub_name,
        id: write.instance,
        verb: write.verb,
        state: state.to_owned(),
        refused: Some(write.refused).filter(|why| !why.is_empty()),
        queued_at: rfc3339::since_1970(std::time::Duration::from_millis(write.queued_ms)),
        bytes: write.bytes,
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::super::tests::{Api, request};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn unknown_header_values_and_sends_of_unqueued_writes_are_rejected() {
        let api = Api::with(&[("x", api::Status::Running)]).await;
        for (mode, status) in [("queue", 200), ("drop", 400)] {
            let suspend = request("POST", "/api/v1/hubs/orders/instances/x/suspend");
            let suspend = suspend.header("outlast-when-unreachable", mode).body(Body::empty());
            assert_eq!(api.send(suspend.expect("a request")).await.status, status, "{mode}");
        }
        assert_eq!(api.get("/api/v1/queued").await.json()["queued"], serde_json::json!([]));
        let send = request("POST", "/api/v1/queued/1/send").body(Body::empty());
        assert_eq!(api.send(send.expect("a request")).await.code().as_deref(), Some("OL-2087"));
    }
}
