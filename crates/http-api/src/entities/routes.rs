//! Handlers for entities.
//!
//! A signal is acknowledged once it is durable in the mailbox. Its result is not returned.

#[cfg(test)]
use api::WriteQueued;
use api::{Done, Entity, EntityList, EntityQuery, Purged, SCHEMA, SignalQuery, UnlockQuery};
use axum::Json as JsonBody;
use axum::extract::{FromRequestParts, State};
use engine::catalog::AdminOp;
use engine::event::{EntityOperationSignaled, EventKind, HistoryEvent, TraceContext};
use engine::id::EntityId;
use engine::partition::command::{Command, DeleteEntity, ReleaseLock, RequestId, ResumeEntity, SignalEntity};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::view::{EntitiesFilter, EntitiesKind};
use engine::time::Timestamp;
use http::request::Parts;
use node::catalog::access::audit_event;
use node::lists::States;
use operations::admin::convert::resolve_time;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::{EntityFilter, not_found};
use crate::extract::{
    AnyJson, HubPath, IdempotencyKey, NamePath, Params, page_size, parse_value, path_values,
};
use crate::permits::Need;
use crate::problem::Problem;
#[cfg(test)]
use crate::queued::WhenUnreachable;
use crate::route_table::{Route, declare_routes, route};
#[cfg(test)]
use crate::routes::actions::Idempotency;
use crate::routes::actions::refused;
#[cfg(test)]
use crate::stale_reads::AgeMax;
use crate::stale_reads::ReadMode;
use crate::{App, cursor};

/// `{hub}` and the entity `{id}` of a path.
#[derive(Debug)]
pub(crate) struct EntityPath {
    pub(super) hub: String,
    pub(super) id: EntityId,
}

impl<S: Send + Sync> FromRequestParts<S> for EntityPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let mut values = path_values(parts, state).await?;
        let id = parse_entity(&values.remove("id").unwrap_or_default())?;
        Ok(Self { hub: values.remove("hub").unwrap_or_default(), id })
    }
}

pub(crate) fn parse_entity(text: &str) -> Result<EntityId, Problem> {
    EntityId::parse(text).map_err(|invalid| Problem::new(&codes::ID_INVALID, invalid.to_string()))
}

fn parse_filter(query: &EntityQuery, now: Timestamp) -> Result<EntityFilter, Problem> {
    let time =
        |field, text: &Option<String>| text.as_deref().map(|text| resolve_time(field, text, now)).transpose();
    let entities = EntitiesFilter {
        prefix: query.prefix.clone().unwrap_or_default(),
        modified_from: time("modified_from", &query.modified_from)?,
        modified_to: time("modified_before", &query.modified_before)?,
        kind: if query.stuck { EntitiesKind::Stuck } else { EntitiesKind::All },
    };
    Ok(EntityFilter {
        entities,
        states: if query.values { States::Shown } else { States::Left },
        locked: query.locked,
    })
}

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Hub(Action::Read),
        show => Need::Hub(Action::Read),
        signal => Need::Hub(Action::Write),
        resume => Need::Hub(Action::Write),
        unlock => Need::Hub(Action::Purge),
        delete => Need::Hub(Action::Purge),
    }
}

/// Lists entities.
#[route(
    get, path = "/api/v1/hubs/{hub}/entities",
    tag = "entities", operation_id = "listEntities",
    params(("hub" = String, Path), EntityQuery, AgeMax),
    responses((status = 200, body = EntityList))
)]
async fn list(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(listing): Params<EntityQuery>,
    read_mode: ReadMode,
) -> Result<JsonBody<EntityList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let filter = parse_filter(&listing, app.api.now())?;
    // The cursor must stay valid while a relative time moves.
    let identity = parse_filter(&listing, Timestamp::ZERO)?;
    let limit = page_size(listing.limit)?;
    let name = format!("entities of {hub}: {identity:?}");
    let after = listing.cursor.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let (page, as_of) = read_mode.read(&app, app.api.entities(hub, filter, after, limit)).await?;
    let next = page.next.map(|place| cursor::write(&name, &place));
    Ok(JsonBody(EntityList { schema: SCHEMA, entities: page.entities, next, as_of }))
}

/// Returns an entity with its state.
#[route(
    get, path = "/api/v1/hubs/{hub}/entities/{id}",
    tag = "entities", operation_id = "showEntity",
    params(("hub" = String, Path), ("id" = String, Path), AgeMax),
    responses((status = 200, body = Entity))
)]
async fn show(
    State(app): State<App>,
    path: EntityPath,
    read_mode: ReadMode,
) -> Result<JsonBody<Entity>, Problem> {
    app.allow(Action::Read, Resource::Instance(&path.hub, path.id.as_instance()))?;
    let (found, as_of) = read_mode.read(&app, app.api.entity(path.hub, path.id.clone())).await?;
    found.map(|entity| JsonBody(Entity { as_of, ..entity })).ok_or_else(|| not_found(&path.id))
}

/// Sends a one-way operation to an entity.
#[route(
    post, path = "/api/v1/hubs/{hub}/entities/{id}/signals/{name}",
    tag = "entities", operation_id = "signalEntity",
    params(("hub" = String, Path), ("id" = String, Path), ("name" = String, Path), SignalQuery, Idempotency, WhenUnreachable),
    request_body(content = Option<serde_json::Value>, description = "The operation's input: any JSON"),
    responses((status = 200, body = Done), (status = 202, body = WriteQueued))
)]
async fn signal(
    State(app): State<App>,
    (path, NamePath(name)): (EntityPath, NamePath),
    Params(signaling): Params<SignalQuery>,
    repeat: IdempotencyKey,
    AnyJson(input): AnyJson,
) -> Result<JsonBody<Done>, Problem> {
    let at = signaling.at.map(|at| resolve_time("at", &at, app.api.now())).transpose()?;
    let input = parse_value("the operation's input", input)?;
    let command = signal_command(&app, &path.id, name, input, (at, repeat.request, None));
    done(&app, path, command).await
}

/// Builds a signal command, optionally scheduled for later.
pub(crate) fn signal_command(
    app: &App,
    id: &EntityId,
    operation: String,
    input: Option<String>,
    (at, request, trace): (Option<Timestamp>, Option<RequestId>, Option<TraceContext>),
) -> Command {
    let signaled = EntityOperationSignaled {
        request_id: app.api.fresh_id(),
        operation,
        scheduled_time: at.map(Into::into),
        input,
        target_instance_id: Some(id.as_str().to_owned()),
        trace: trace.map(Box::new),
    };
    let kind = Some(EventKind::EntityOperationSignaled(signaled));
    let event = Box::new(HistoryEvent { event_id: -1, timestamp: None, kind });
    Command::SignalEntity(SignalEntity { entity: id.as_str().to_owned(), request, event })
}

/// Resumes a stuck or stopped entity.
#[route(
    post, path = "/api/v1/hubs/{hub}/entities/{id}/resume",
    tag = "entities", operation_id = "resumeEntity",
    params(("hub" = String, Path), ("id" = String, Path), Idempotency),
    responses((status = 200, body = Done))
)]
async fn resume(
    State(app): State<App>,
    path: EntityPath,
    repeat: IdempotencyKey,
) -> Result<JsonBody<Done>, Problem> {
    let entity = path.id.as_str().to_owned();
    let command = Command::ResumeEntity(ResumeEntity { entity, request: repeat.request });
    done(&app, path, command).await
}

/// Releases the lock that an instance holds on an entity.
///
/// This repairs a lock that data loss has orphaned. The holder is not notified.
#[route(
    post, path = "/api/v1/hubs/{hub}/entities/{id}/unlock",
    tag = "entities", operation_id = "unlockEntity",
    params(("hub" = String, Path), ("id" = String, Path), UnlockQuery, Idempotency),
    responses((status = 200, body = Done))
)]
async fn unlock(
    State(app): State<App>,
    path: EntityPath,
    Params(query): Params<UnlockQuery>,
    repeat: IdempotencyKey,
) -> Result<JsonBody<Done>, Problem> {
    app.allow(Action::Purge, Resource::Instance(&path.hub, path.id.as_instance()))?;
    let (node, entity) = (app.node()?, path.id.as_str().to_owned());
    let (_, hub) = node.current_hub(&path.hub).await?;
    let found = hub.entity(&path.id, false).await?.ok_or_else(|| not_found(&path.id))?;
    let Some(lock) = found.lock.filter(|lock| lock.section.instance == query.holder) else {
        return Ok(JsonBody(Done { schema: SCHEMA, id: entity, changed: false, plan: None }));
    };
    node.catalog()
        .record_audit_event(app.caller()?.name(), audit_event(AdminOp::UnlockEntity, &path.hub, &entity))
        .await?;
    let release = ReleaseLock { entity, request: repeat.request, section: lock.section };
    done(&app, path, Command::ReleaseLock(release)).await
}

/// Deletes an entity's state.
///
/// Pending operations then run on an entity without state. If the entity is stopped, they are discarded instead, and
/// calls fail. An entity that has only pending operations must be stopped first.
#[route(
    delete, path = "/api/v1/hubs/{hub}/entities/{id}",
    tag = "entities", operation_id = "deleteEntity",
    params(("hub" = String, Path), ("id" = String, Path), Idempotency),
    responses((status = 200, body = Purged, description = "`purged` is 0 if the entity had no state"))
)]
async fn delete(
    State(app): State<App>,
    path: EntityPath,
    repeat: IdempotencyKey,
) -> Result<JsonBody<Purged>, Problem> {
    app.allow(Action::Purge, Resource::Instance(&path.hub, path.id.as_instance()))?;
    let entity = path.id.as_str().to_owned();
    let command = Command::DeleteEntity(DeleteEntity {
        entity,
        request: repeat.request,
        caller: app.caller()?.name().to_owned(),
    });
    match app.api.submit(path.hub.clone(), path.id.as_instance().clone(), command).await? {
        Reply::Purged { count: 0 } => {
            let found = app.api.entity(path.hub, path.id.clone()).await?;
            match found.ok_or_else(|| not_found(&path.id))?.backlog {
                0 => Ok(JsonBody(Purged { schema: SCHEMA, purged: 0 })),
                backlog => {
                    let detail =
                        format!("entity {:?} has no state, but a backlog of {backlog}", path.id.as_str());
                    Err(Problem::new(&codes::ENTITY_HAS_BACKLOG, detail))
                }
            }
        }
        Reply::Purged { count } => Ok(JsonBody(Purged { schema: SCHEMA, purged: count })),
        Reply::Done | Reply::Unchanged | Reply::Started { .. } => {
            Ok(JsonBody(Purged { schema: SCHEMA, purged: 0 }))
        }
        Reply::Refused(refusal) => Err(refused_of(refusal, &path.id)),
    }
}

async fn done(app: &App, path: EntityPath, command: Command) -> Result<JsonBody<Done>, Problem> {
    app.allow(Action::Write, Resource::Instance(&path.hub, path.id.as_instance()))?;
    let changed = match app.api.submit(path.hub, path.id.as_instance().clone(), command).await? {
        Reply::Done | Reply::Started { .. } | Reply::Purged { .. } => true,
        Reply::Unchanged => false,
        Reply::Refused(refusal) => return Err(refused_of(refusal, &path.id)),
    };
    Ok(JsonBody(Done { schema: SCHEMA, id: path.id.as_str().to_owned(), changed, plan: None }))
}

pub(crate) fn refused_of(refusal: Refusal, id: &EntityId) -> Problem {
    if refusal == Refusal::InstanceNotFound { not_found(id) } else { refused(refusal, id.as_instance()) }
}
