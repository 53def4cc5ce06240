//! Handlers for entities.
//!
//! A signal is acknowledged once it is durable in the mailbox. Its result is not returned.

use api::{Done, Entity, EntityList, EntityQuery, ListEntities, Purged, SCHEMA, ShowEntity};
use engine::catalog::AdminOp;
use engine::event::{EntityOperationSignaled, EventKind, HistoryEvent, TraceContext};
use engine::id::EntityId;
use engine::partition::command::{Command, DeleteEntity, ReleaseLock, RequestId, ResumeEntity, SignalEntity};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::view::{EntitiesFilter, EntitiesKind, EntityView};
use engine::time::Timestamp;
use node::catalog::access::audit_event;
use node::lists::States;
use operations::admin::convert::resolve_time;
use runtime::observe::codes;

use super::{EntityFilter, not_found};
use crate::adapter::route;
use crate::extract::{IdempotencyKey, page_size, parse_name, parse_value};
use crate::instance_filter::parse_expression;
use crate::problem::Problem;
use crate::route_table::Route;
use crate::routes::actions::refused;
use crate::stale_reads::ReadMode;
use crate::{App, cursor};

/// `{hub}` and the entity `{id}` of a path.
#[derive(Debug)]
pub(crate) struct EntityPath {
    pub(super) hub: String,
    pub(super) id: EntityId,
}

impl EntityPath {
    pub(super) fn parse(hub: String, id: &str) -> Result<Self, Problem> {
        Ok(Self { hub, id: parse_entity(id)? })
    }
}

pub(crate) fn parse_entity(text: &str) -> Result<EntityId, Problem> {
    EntityId::parse(text).map_err(|invalid| Problem::new(&codes::ID_INVALID, invalid.to_string()))
}

fn parse_filter(query: &EntityQuery, now: Timestamp) -> Result<EntityFilter, Problem> {
    let time =
        |field, text: &Option<String>| text.as_deref().map(|text| resolve_time(field, text, now)).transpose();
    if query.locked && query.expression.is_some() {
        return Err(Problem::new(&codes::PARAMETER_INVALID, "where cannot be combined with locked"));
    }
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
        expression: parse_expression::<EntityView>(query.expression.as_deref(), now)?,
    })
}

pub(crate) fn routes() -> Vec<Route> {
    vec![route(list), route(show), route(signal), route(resume), route(unlock), route(delete)]
}

async fn list(
    app: App,
    ListEntities { hub, query: listing }: ListEntities,
    read_mode: ReadMode,
) -> Result<EntityList, Problem> {
    let filter = parse_filter(&listing, app.api.now())?;
    // The cursor must stay valid while a relative time moves.
    let identity = parse_filter(&listing, Timestamp::ZERO)?;
    let limit = page_size(listing.limit)?;
    let name = cursor::list(&app, &hub, format!("entities of {hub}: {identity:?}")).await;
    let after = listing.cursor.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let (page, as_of) = read_mode.read(&app, app.api.entities(hub, filter, after, limit)).await?;
    let next = page.next.map(|place| cursor::write(&name, &place));
    Ok(EntityList { schema: SCHEMA, entities: page.entities, next, as_of, scan: page.scan })
}

async fn show(app: App, ShowEntity { hub, id }: ShowEntity, read_mode: ReadMode) -> Result<Entity, Problem> {
    let path = EntityPath::parse(hub, &id)?;
    let (found, as_of) = read_mode.read(&app, app.api.entity(path.hub, path.id.clone())).await?;
    found.map(|entity| Entity { as_of, ..entity }).ok_or_else(|| not_found(&path.id))
}

async fn signal(
    app: App,
    api::SignalEntity { hub, id, name, query: signaling, payload: input }: api::SignalEntity,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let path = EntityPath::parse(hub, &id)?;
    let name = parse_name("name", &name)?;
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
    options: (Option<Timestamp>, Option<RequestId>, Option<TraceContext>),
) -> Command {
    Command::SignalEntity(signal_of(app, id, operation, input, options))
}

pub(super) fn signal_of(
    app: &App,
    id: &EntityId,
    operation: String,
    input: Option<String>,
    (at, request, trace): (Option<Timestamp>, Option<RequestId>, Option<TraceContext>),
) -> SignalEntity {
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
    SignalEntity { entity: id.as_str().to_owned(), request, event, is_call: false, caller: String::new() }
}

async fn resume(
    app: App,
    api::ResumeEntity { hub, id }: api::ResumeEntity,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let path = EntityPath::parse(hub, &id)?;
    let entity = path.id.as_str().to_owned();
    let command = Command::ResumeEntity(ResumeEntity { entity, request: repeat.request });
    done(&app, path, command).await
}

async fn unlock(
    app: App,
    api::UnlockEntity { hub, id, query }: api::UnlockEntity,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let path = EntityPath::parse(hub, &id)?;
    let (node, entity) = (app.node()?, path.id.as_str().to_owned());
    let (_, hub) = node.hubs().current(&path.hub).await?;
    let found = hub.entity(&path.id, false).await?.ok_or_else(|| not_found(&path.id))?;
    let Some(lock) = found.lock.filter(|lock| lock.section.instance == query.holder) else {
        return Ok(Done { schema: SCHEMA, id: entity, changed: false, plan: None });
    };
    node.catalog()
        .record_audit_event(app.caller()?.name(), audit_event(AdminOp::UnlockEntity, &path.hub, &entity))
        .await?;
    let release = ReleaseLock { entity, request: repeat.request, section: lock.section };
    done(&app, path, Command::ReleaseLock(release)).await
}

async fn delete(
    app: App,
    api::DeleteEntity { hub, id }: api::DeleteEntity,
    repeat: IdempotencyKey,
) -> Result<Purged, Problem> {
    let path = EntityPath::parse(hub, &id)?;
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
                0 => Ok(Purged { schema: SCHEMA, purged: 0 }),
                backlog => {
                    let detail =
                        format!("entity {:?} has no state, but a backlog of {backlog}", path.id.as_str());
                    Err(Problem::new(&codes::ENTITY_HAS_BACKLOG, detail))
                }
            }
        }
        Reply::Purged { count } => Ok(Purged { schema: SCHEMA, purged: count }),
        Reply::Done | Reply::Unchanged | Reply::Started { .. } => Ok(Purged { schema: SCHEMA, purged: 0 }),
        Reply::Refused(refusal) => Err(refused_of(refusal, &path.id)),
    }
}

async fn done(app: &App, path: EntityPath, command: Command) -> Result<Done, Problem> {
    let changed = match app.api.submit(path.hub, path.id.as_instance().clone(), command).await? {
        Reply::Done | Reply::Started { .. } | Reply::Purged { .. } => true,
        Reply::Unchanged => false,
        Reply::Refused(refusal) => return Err(refused_of(refusal, &path.id)),
    };
    Ok(Done { schema: SCHEMA, id: path.id.as_str().to_owned(), changed, plan: None })
}

pub(crate) fn refused_of(refusal: Refusal, id: &EntityId) -> Problem {
    if refusal == Refusal::InstanceNotFound { not_found(id) } else { refused(refusal, id.as_instance()) }
}
