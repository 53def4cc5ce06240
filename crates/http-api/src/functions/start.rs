//! Handlers that start an instance and optionally wait for it.
//!
//! As in Durable Functions, a finished instance's ID can be reused. An active instance's ID gives 409.

use std::time::Duration;

use api::{Need, Status};
use axum::Json as JsonBody;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use engine::id::{EntityId, InstanceId};
use engine::partition::command::{Command, ReusePolicy, StartOrchestration};
use engine::partition::effect::Reply;
use http::StatusCode;
use node::hub::queue_request::QueueRequest;
use runtime::auth::Action;
use runtime::observe::codes;

use super::Refused;
use super::call::{Call, Content, unreadable};
use super::payload::{InstanceStatus, started};
use crate::App;
use crate::extract::{parse_id, parse_name, parse_value};
use crate::problem::Problem;
use crate::route_table::endpoints;
use crate::routes::actions::refused;
use crate::routes::instances::wire_number;

/// The longest ID that Durable Functions accepts, in characters.
const ID_LENGTH_MAX: usize = 256;

endpoints! {
    /// Starts an instance with a generated ID. The optional JSON body is its input.
    start = post "/runtime/webhooks/durabletask/orchestrators/{name}" {
        need: Need::Hub(Action::Write),
        tag = "orchestrators", operation_id = "start",
        params(("name" = String, Path, min_length = 1, max_length = 1024), super::openapi::Addressing, super::openapi::Starting, super::openapi::Waiting),
        request_body(content = Option<serde_json::Value>),
        responses((status = 202, body = super::payload::CheckStatus), (status = 200, body = serde_json::Value, description = "The output, if the instance finished within `timeout`")),
    }

    /// Starts an instance with the given ID.
    start_as = post "/runtime/webhooks/durabletask/orchestrators/{name}/{id}" {
        need: Need::Hub(Action::Write),
        tag = "orchestrators", operation_id = "startAs",
        params(("name" = String, Path, min_length = 1, max_length = 1024), ("id" = String, Path), super::openapi::Addressing, super::openapi::Starting, super::openapi::Waiting),
        request_body(content = Option<serde_json::Value>),
        responses((status = 202, body = super::payload::CheckStatus), (status = 200, body = serde_json::Value, description = "The output, if the instance finished within `timeout`")),
    }
}

async fn start(State(app): State<App>, call: Call, content: Content) -> Result<Response, Refused> {
    let id = parse_id(&app.node()?.platform().new_instance_id())?;
    begin(app, call, id, content).await
}

async fn start_as(State(app): State<App>, call: Call, content: Content) -> Result<Response, Refused> {
    let id = chosen_id(&call)?;
    begin(app, call, id, content).await
}

fn chosen_id(call: &Call) -> Result<InstanceId, Refused> {
    let text = call.part("id");
    let detail = if EntityId::is_meant(text) {
        format!("{text:?} is an entity's id, not an orchestration's")
    } else if text.chars().count() > ID_LENGTH_MAX {
        format!("the length of an instance ID must be at most {ID_LENGTH_MAX} characters")
    } else {
        return call.id();
    };
    Err(Problem::new(&codes::ID_INVALID, detail).into())
}

async fn begin(app: App, call: Call, id: InstanceId, content: Content) -> Result<Response, Refused> {
    let hub = call.hub();
    let timeout = timeout(&app, &call)?;
    let command = Command::StartOrchestration(StartOrchestration {
        instance: id.as_str().to_owned(),
        request: None,
        execution: app.api.fresh_id(),
        name: call.name("name")?,
        version: call.get("version").map(|version| parse_name("version", version)).transpose()?,
        input: parse_value("the input", content.value()?)?,
        tags: std::collections::BTreeMap::new(),
        scheduled_start: None,
        reuse: Some(finished_ones()),
        trace: call.trace(),
        caller: String::new(),
    });
    if let Reply::Refused(refusal) = app.api.submit(hub.clone(), id.clone(), command).await? {
        return Err(refused(refusal, &id).into());
    }
    Ok(waited(&app, &call, id, timeout).await)
}

fn finished_ones() -> ReusePolicy {
    let finished = Status::ALL.into_iter().filter(|status| status.is_final());
    ReusePolicy { replaceable: finished.map(wire_number).collect() }
}

/// How long to wait: `timeout` in seconds, fractions allowed. `pollingInterval` is not needed,
/// because nothing is polled here.
pub(super) fn timeout(app: &App, call: &Call) -> Result<Option<Duration>, Refused> {
    let Some(text) = call.get("timeout") else { return Ok(None) };
    let seconds: Option<f64> =
        text.parse().ok().filter(|seconds: &f64| seconds.is_finite() && *seconds >= 0.0);
    let seconds = seconds.ok_or_else(|| unreadable("timeout", text, "a number of seconds"))?;
    Ok(Some(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX).min(app.http.wait_max)))
}

/// Responds with the result if the instance finishes within `timeout`, or else with 202.
pub(super) async fn waited(app: &App, call: &Call, id: InstanceId, timeout: Option<Duration>) -> Response {
    let Some(timeout) = timeout.filter(|_| !QueueRequest::is_queued()) else { return started(call, &id) };
    // The instance has started. An error now would make the caller start a second one.
    let found = app.wait(call.hub(), id.clone(), timeout).await.ok().flatten();
    let Some(instance) = found.filter(|instance| instance.status.is_final()) else {
        return started(call, &id);
    };
    if instance.status == Status::Completed {
        return JsonBody(instance.output).into_response();
    }
    (StatusCode::OK, JsonBody(InstanceStatus::of(instance, true, None))).into_response()
}
