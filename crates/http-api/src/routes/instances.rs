//! Handlers that start, list, read and wait for instances.
//!
//! The node notifies a waiting request; nothing polls.

use api::{
    History, Instance, InstanceList, ListInstances, NewInstance, SCHEMA, ShowHistory, ShowInstance,
    StartInstance, StartedInstance, Status, WaitForInstance,
};
use engine::id::InstanceId;
use engine::partition::command::{Command, RequestId, ReusePolicy, StartOrchestration};
use engine::partition::effect::Reply;
use http::StatusCode;
use ingress::request_id;
use operations::admin::convert::resolve_time;
use runtime::observe::codes;

use super::actions::refused;
use super::filter::Selection;
use crate::adapter::{Success, route};
use crate::extract::{
    IdempotencyKey, InstancePath, page_size, parse_id, parse_name, parse_new_id, parse_tags, parse_value,
};
use crate::problem::Problem;
use crate::route_table::Route;
use crate::stale_reads::ReadMode;
use crate::{App, cursor, id_parameter};

pub(super) fn routes() -> Vec<Route> {
    vec![route(start), route(list), route(show), route(wait), route(history), route(encoded_history)]
}

async fn start(
    app: App,
    StartInstance { hub, body: new }: StartInstance,
    repeat: IdempotencyKey,
) -> Result<Success<StartedInstance>, Problem> {
    let node = app.node()?;
    let id = match &new.id {
        Some(id) => parse_new_id(id)?,
        None => parse_id(&minted_id(node, &hub, repeat.key.as_deref()))?,
    };
    // The path lacks the instance ID, so scope the key to the instance explicitly.
    let request = repeat.key.map(|key| request_id(&format!("start {id}"), &key));
    let command = Command::StartOrchestration(start_command(&app, &id, new, request)?);
    if let Reply::Refused(refusal) = app.api.submit(hub.clone(), id.clone(), command).await? {
        return Err(refused(refusal, &id));
    }
    let place = id_parameter::instance_url(&hub, id.as_str());
    let body = StartedInstance { schema: SCHEMA, id: id.as_str().to_owned(), created: true };
    Ok(Success::at(place, body))
}

/// A retry must reach the same partition, so the ID depends only on the hub and key.
fn minted_id(node: &node::Node, hub: &str, key: Option<&str>) -> String {
    match key {
        Some(key) => blake3::hash(format!("{hub}\n{key}").as_bytes()).to_hex().chars().take(32).collect(),
        None => node.platform().new_instance_id(),
    }
}

pub(super) fn start_command(
    app: &App,
    id: &InstanceId,
    new: NewInstance,
    request: Option<RequestId>,
) -> Result<StartOrchestration, Problem> {
    let version = new.version.filter(|version| !version.is_empty());
    let start_at = new.start_at.map(|at| resolve_time("start_at", &at, app.api.now())).transpose()?;
    Ok(StartOrchestration {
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
        caller: String::new(),
    })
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

async fn list(
    app: App,
    ListInstances { hub, query }: ListInstances,
    read_mode: ReadMode,
) -> Result<InstanceList, Problem> {
    let Selection { filter, identity, limit, cursor } = Selection::parse(&app, query)?;
    let name = cursor::list(&app, &hub, format!("instances of {hub}: {identity}")).await;
    let after = cursor.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let (page, as_of) = read_mode.read(&app, app.api.instances(hub, filter, after, limit)).await?;
    let next = page.next.map(|place| cursor::write(&name, &place));
    Ok(InstanceList { schema: SCHEMA, instances: page.instances, as_of, next, scan: page.scan })
}

async fn show(
    app: App,
    ShowInstance { hub, id }: ShowInstance,
    read_mode: ReadMode,
) -> Result<Instance, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    let (found, as_of) = read_mode.read(&app, app.api.instance(path.hub.clone(), path.id.clone())).await?;
    let instance = Instance { as_of, ..found.ok_or_else(|| not_found(&path.id))? };
    if instance.as_of.is_some() {
        return Ok(instance);
    }
    let is_open = !instance.status.is_final();
    let activities =
        async { if is_open { super::activities::list(&app, &path.hub, &path.id).await } else { None } };
    let (instance, activities) =
        tokio::join!(app.api.with_sizes(path.hub.clone(), path.id.clone(), instance), activities);
    Ok(Instance { activities, ..instance? })
}

async fn wait(
    app: App,
    WaitForInstance { hub, id, query: waiting }: WaitForInstance,
) -> Result<Success<Instance>, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    let timeout = app.wait_timeout(&waiting)?;
    let found = app.wait(path.hub, path.id.clone(), timeout).await?;
    let instance = found.ok_or_else(|| not_found(&path.id))?;
    let status = if instance.status.is_final() { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok(Success::with_status(status, instance))
}

async fn history(
    app: App,
    ShowHistory { hub, id, query: paging }: ShowHistory,
    read_mode: ReadMode,
) -> Result<History, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    let limit = page_size(paging.limit)?;
    let name = cursor::list(&app, &path.hub, format!("history of {}/{}", path.hub, path.id)).await;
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
    Ok(page)
}

async fn encoded_history(
    app: App,
    api::ShowEncodedHistory { hub, id, query }: api::ShowEncodedHistory,
) -> Result<api::EncodedHistory, Problem> {
    let (path, limit) = (InstancePath::parse(hub, &id)?, page_size(query.limit)?);
    let name = cursor::list(&app, &path.hub, format!("encoded history of {}/{}", path.hub, path.id)).await;
    let place = query.cursor.map(|text| cursor::read(&name, &text)).transpose()?;
    let (after, _) = cursor::history_place(place.as_deref())?;
    let page = app.hub(&path.hub).await?.history(&path.id, after, limit).await?;
    let page = page.ok_or_else(|| not_found(&path.id))?;
    let events = page.events.iter().map(|it| api::EncodedEvent {
        event: base64_simd::STANDARD.encode_to_string(&it.event),
        hidden: !it.visible,
    });
    let next = page.next.map(|place| cursor::write(&name, &format!("{place} 0")));
    Ok(api::EncodedHistory { schema: SCHEMA, events: events.collect(), execution: page.execution, next })
}

pub(crate) fn not_found(id: &InstanceId) -> Problem {
    Problem::new(
        &codes::INSTANCE_NOT_FOUND,
        format!("there is no instance {:?} in this task hub", id.as_str()),
    )
}
