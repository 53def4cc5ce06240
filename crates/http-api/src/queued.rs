//! The `Outlast-When-Unreachable` middleware and handlers for queued writes.

use std::sync::Arc;

use api::{ListQueued, QueuedWrite, QueuedWriteList, SCHEMA, WriteQueued};
use axum::Json;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use engine::catalog::AdminOp;
use http::{HeaderValue, StatusCode};
use node::hub::queue_request::{QueueRequest, Receipt};
use node::queued::{Ended, QueueError, Queued, Write, WriteStatus};
use runtime::auth::{Action, Resource};
use runtime::observe::{codes, rfc3339};

use super::adapter::{Call, route};
use super::problem::Problem;
use super::route_table::Route;
use super::{App, functions};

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
                if is_ours { (StatusCode::ACCEPTED, Json(body)).into_response() } else { response };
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
    vec![route(list), route(send), route(drop_write)]
}

async fn list(app: App, _: ListQueued) -> Result<QueuedWriteList, Problem> {
    let known = app.node()?.queued().list().into_iter();
    let may_see = |write: &Write| app.allow(Action::Read, Resource::Hub(&write.hub_name)).is_ok();
    let queued = known.filter(|(_, write, _)| may_see(write)).map(to_api).collect();
    Ok(QueuedWriteList { schema: SCHEMA, queued })
}

async fn send(
    app: App,
    api::SendQueued { number }: api::SendQueued,
    call: Call,
) -> Result<QueuedWrite, Problem> {
    decide(&app, &call, number, AdminOp::QueuedSent, Queued::send).await
}

async fn drop_write(
    app: App,
    api::DropQueued { number }: api::DropQueued,
    call: Call,
) -> Result<QueuedWrite, Problem> {
    decide(&app, &call, number, AdminOp::QueuedDropped, Queued::drop_write).await
}

async fn decide(
    app: &App,
    call: &Call,
    number: u64,
    outcome: AdminOp,
    how: fn(&Queued, u64) -> Result<bool, QueueError>,
) -> Result<QueuedWrite, Problem> {
    let queued = app.node()?.queued();
    let missing =
        || Problem::new(&codes::QUEUED_NOT_FOUND, format!("this node has no pending queued write {number}"));
    let found = || queued.list().into_iter().find(|known| known.0 == number).ok_or_else(missing);
    let Write { hub_name: hub, verb, instance, .. } = found()?.1;
    // Do not reveal the hub to a caller who cannot read it.
    app.allow(Action::Read, Resource::Hub(&hub)).map_err(|_| missing())?;
    app.allow(Action::Repair, Resource::Hub(&hub))?;
    let what = format!("write {number}: {verb} {instance}");
    call.audit_or_log(&hub, &what).await?;
    if !how(queued, number).map_err(|error| problem(&error))? {
        return Err(missing());
    }
    app.note_or_log(outcome, &hub, &what).await?;
    found().map(to_api)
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
