//! Handlers that start, list, read and wait for instances.
//!
//! The node notifies a waiting request; nothing polls.

use api::{
    History, Instance, InstanceList, NewInstance, PageQuery, SCHEMA, StartedInstance, Status, WaitQuery,
};
#[cfg(test)]
use api::{InstanceQuery, WriteQueued};
use axum::Json as JsonBody;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use engine::id::InstanceId;
use engine::partition::command::{Command, RequestId, ReusePolicy, StartOrchestration};
use engine::partition::effect::Reply;
use http::{StatusCode, header};
use ingress::request_id;
use operations::admin::convert::{parse_span, resolve_time};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

#[cfg(test)]
use super::actions::Idempotency;
use super::actions::refused;
use super::filter::Selection;
use crate::extract::{
    HubPath, IdempotencyKey, InstancePath, Json, Params, page_size, parse_id, parse_name, parse_new_id,
    parse_tags, parse_value,
};
use crate::permits::Need;
use crate::problem::Problem;
#[cfg(test)]
use crate::queued::WhenUnreachable;
use crate::route_table::{Route, declare_routes, route};
#[cfg(test)]
use crate::stale_reads::AgeMax;
use crate::stale_reads::ReadMode;
use crate::{App, cursor, id_parameter};

/// Largest `timeout` that parses.
const WAIT_READABLE: std::time::Duration = std::time::Duration::from_secs(1_000_000);

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        start => Need::Hub(Action::Write),
        list => Need::Hub(Action::Read),
        show => Need::Hub(Action::Read),
        wait => Need::Hub(Action::Read),
        history => Need::Hub(Action::Read),
    }
}

/// Starts an instance.
///
/// Retries with the same idempotency key get the same ID and response.
#[route(
    post, path = "/api/v1/hubs/{hub}/instances",
    tag = "instances", operation_id = "startInstance",
    params(("hub" = String, Path), Idempotency, WhenUnreachable),
    request_body = NewInstance,
    responses((status = 201, body = StartedInstance), (status = 202, body = WriteQueued))
)]
async fn start(
    State(app): State<App>,
    HubPath(hub): HubPath,
    repeat: IdempotencyKey,
    Json(new): Json<NewInstance>,
) -> Result<Response, Problem> {
    let node = app.node()?;
    let id = match &new.id {
        Some(id) => parse_new_id(id)?,
        None => parse_id(&minted_id(node, &hub, repeat.key.as_deref()))?,
    };
    app.allow(Action::Write, Resource::Instance(&hub, &id))?;
    // The path lacks the instance ID, so scope the key to the instance explicitly.
    let request = repeat.key.map(|key| request_id(&format!("start {id}"), &key));
    let command = start_command(&app, &id, new, request)?;
    if let Reply::Refused(refusal) = app.api.submit(hub.clone(), id.clone(), command).await? {
        return Err(refused(refusal, &id));
    }
    let place = id_parameter::instance_url(&hub, id.as_str());
    let body = StartedInstance { schema: SCHEMA, id: id.as_str().to_owned(), created: true };
    Ok((StatusCode::CREATED, [(header::LOCATION, place)], JsonBody(body)).into_response())
}

/// A retry must reach the same partition, so the ID depends only on the hub and key.
fn minted_id(node: &node::Node, hub: &str, key: Option<&str>) -> String {
    match key {
        Some(key) => blake3::hash(format!("{hub}\n{key}").as_bytes()).to_hex().chars().take(32).collect(),
        None => node.new_instance_id(),
    }
}

fn start_command(
    app: &App,
    id: &InstanceId,
    new: NewInstance,
    request: Option<RequestId>,
) -> Result<Command, Problem> {
    let version = new.version.filter(|version| !version.is_empty());
    let start_at = new.start_at.map(|at| resolve_time("start_at", &at, app.api.now())).transpose()?;
    Ok(Command::StartOrchestration(StartOrchestration {
        instance: id.as_str().to_owned(),
        request,
        execution: app.api.fresh_id(),
        name: parse_name("name", &new.name)?,
        version: version.map(|version| parse_name("version", &version)).transpose()?,
        input: parse_value("input", new.input)?,
        tags: parse_tags(new.tags)?,
        scheduled_start: start_at.map(Into::into),
        reuse: (!new.replace.is_empty())
            .then(|| ReusePolicy { replaceable: new.replace.into_iter().map(wire_number).collect() }),
        trace: None,
    }))
}

/// The wire's `OrchestrationStatus`.
pub(crate) fn wire_number(status: Status) -> i32 {
    match status {
        Status::Running => 0,
        Status::Completed => 1,
        Status::Failed => 3,
        Status::Terminated => 5,
        Status::Pending => 6,
        Status::Suspended => 7,
    }
}

/// Lists instances.
///
/// Each request scans a bounded number of instances, so a page can be short or empty although `next` is set.
#[route(
    get, path = "/api/v1/hubs/{hub}/instances",
    tag = "instances", operation_id = "listInstances",
    params(("hub" = String, Path), InstanceQuery, AgeMax),
    responses((status = 200, body = InstanceList))
)]
async fn list(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Selection { filter, identity, limit, cursor }: Selection,
    read_mode: ReadMode,
) -> Result<JsonBody<InstanceList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let name = format!("instances of {hub}: {identity}");
    let after = cursor.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let (page, as_of) = read_mode.read(&app, app.api.instances(hub, filter, after, limit)).await?;
    let next = page.next.map(|place| cursor::write(&name, &place));
    Ok(JsonBody(InstanceList { schema: SCHEMA, instances: page.instances, as_of, next }))
}

/// Returns an instance with its input, output and custom status.
///
/// For an ID that does not survive in a path, such as `..`, every instance route accepts `-` in its place and the
/// ID in the query: `/instances/-?id=..`.
#[route(
    get, path = "/api/v1/hubs/{hub}/instances/{id}",
    tag = "instances", operation_id = "showInstance",
    params(("hub" = String, Path), ("id" = String, Path), AgeMax),
    responses((status = 200, body = Instance))
)]
async fn show(
    State(app): State<App>,
    path: InstancePath,
    read_mode: ReadMode,
) -> Result<JsonBody<Instance>, Problem> {
    app.allow(Action::Read, Resource::Instance(&path.hub, &path.id))?;
    let (found, as_of) = read_mode.read(&app, app.api.instance(path.hub.clone(), path.id.clone())).await?;
    let instance = Instance { as_of, ..found.ok_or_else(|| not_found(&path.id))? };
    if instance.as_of.is_some() {
        return Ok(JsonBody(instance));
    }
    app.api.with_sizes(path.hub, path.id, instance).await.map(JsonBody)
}

/// Waits for an instance to finish.
///
/// On timeout, returns 202 with its current state.
#[route(
    get, path = "/api/v1/hubs/{hub}/instances/{id}/wait",
    tag = "instances", operation_id = "waitForInstance",
    params(("hub" = String, Path), ("id" = String, Path), WaitQuery),
    responses((status = 200, body = Instance), (status = 202, body = Instance, description = "Not finished yet; repeat the request"))
)]
async fn wait(
    State(app): State<App>,
    path: InstancePath,
    Params(waiting): Params<WaitQuery>,
) -> Result<Response, Problem> {
    app.allow(Action::Read, Resource::Instance(&path.hub, &path.id))?;
    let timeout = match &waiting.timeout {
        Some(text) => parse_span("timeout", text, WAIT_READABLE)?.min(app.http.wait_max),
        None => app.http.wait_max.min(std::time::Duration::from_secs(30)),
    };
    let found = app.wait(path.hub, path.id.clone(), timeout).await?;
    let instance = found.ok_or_else(|| not_found(&path.id))?;
    let status = if instance.status.is_final() { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok((status, JsonBody(instance)).into_response())
}

/// Returns a page of an instance's history.
#[route(
    get, path = "/api/v1/hubs/{hub}/instances/{id}/history",
    tag = "instances", operation_id = "showHistory",
    params(("hub" = String, Path), ("id" = String, Path), PageQuery, AgeMax),
    responses((status = 200, body = History))
)]
async fn history(
    State(app): State<App>,
    path: InstancePath,
    Params(paging): Params<PageQuery>,
    read_mode: ReadMode,
) -> Result<JsonBody<History>, Problem> {
    app.allow(Action::Read, Resource::Instance(&path.hub, &path.id))?;
    let limit = page_size(paging.limit)?;
    let name = format!("history of {}/{}", path.hub, path.id);
    let place = paging.cursor.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let place = place.as_deref().and_then(|place| place.split_once(' '));
    let (execution, after) =
        (place.map(|(execution, _)| execution), place.map(|(_, after)| after.to_owned()));
    let read = app.api.history(path.hub, path.id.clone(), after, limit);
    let (found, as_of) = read_mode.read(&app, read).await?;
    let mut page = found.ok_or_else(|| not_found(&path.id))?;
    page.as_of = as_of;
    if execution.is_some_and(|execution| execution != page.execution) {
        // Continue-as-new and replacement start a new history, which invalidates the position.
        return Err(Problem::new(&codes::CURSOR_INVALID, "the instance has started a new execution"));
    }
    page.next = page.next.map(|after| cursor::write(&name, &format!("{} {after}", page.execution)));
    Ok(JsonBody(page))
}

pub(crate) fn not_found(id: &InstanceId) -> Problem {
    Problem::new(
        &codes::INSTANCE_NOT_FOUND,
        format!("there is no instance {:?} in this task hub", id.as_str()),
    )
}
