//! Handlers that list an entity's scheduled signals and stop it.

use api::{Done, SCHEMA, ScheduledSignal, ScheduledSignals, SignalsQuery};
use axum::Json as JsonBody;
use axum::extract::State;
use bytes::Bytes;
use engine::catalog::Refusal;
use engine::id::EntityId;
use engine::partition::command::{Command, StopEntity};
use engine::partition::effect::Reply;
use engine::partition::entities::signals::{STOP_SINCE, SignalsPage, SignalsScan};
use node::{Hub, HubError};
use operations::admin::convert::time;
use partition::query;
use runtime::auth::{Action, Resource};

use super::not_found;
use super::routes::{EntityPath, refused_of};
use crate::extract::Params;
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};
use crate::{App, cursor};

/// A response ends after this many queries, or once it has this many signals.
const SCANS_MAX: usize = 32;
const SIGNALS_ENOUGH: usize = 100;

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Hub(Action::Read),
        stop => Need::Hub(Action::Purge),
    }
}

async fn scan(app: &App, hub: &Hub, id: &EntityId, from: Bytes) -> Result<SignalsPage, Problem> {
    if !app.node()?.catalog().has_cluster_version(STOP_SINCE).await? {
        return Err(HubError::Barred(Refusal::NodesOlder).into());
    }
    let scan = SignalsScan { entity: id.as_str().to_owned(), from };
    Ok(hub.query(id.as_instance().partition(hub.partitions()), query::Signals(scan)).await?)
}

/// Lists the signals that are scheduled for an entity, which need not exist yet.
#[route(
    get, path = "/api/v1/hubs/{hub}/entities/{id}/signals",
    tag = "entities", operation_id = "listEntitySignals",
    params(("hub" = String, Path), ("id" = String, Path), SignalsQuery),
    responses((status = 200, body = ScheduledSignals))
)]
async fn list(
    State(app): State<App>,
    path: EntityPath,
    Params(query): Params<SignalsQuery>,
) -> Result<JsonBody<ScheduledSignals>, Problem> {
    app.allow(Action::Read, Resource::Instance(&path.hub, path.id.as_instance()))?;
    let (hub, name) = (app.hub(&path.hub).await?, format!("signals of {}: {}", path.hub, path.id));
    let from = query.cursor.map(|text| cursor::read(&name, &text)).transpose()?;
    let mut next = Some(Bytes::from(from.and_then(|it| hex::decode(it).ok()).unwrap_or_default()));
    let mut list = ScheduledSignals { schema: SCHEMA, ..ScheduledSignals::default() };
    for _ in 0..SCANS_MAX {
        let Some(from) = next.take_if(|_| list.signals.len() < SIGNALS_ENOUGH) else { break };
        let page = scan(&app, &hub, &path.id, from).await?;
        for signal in page.signals {
            list.signals
                .push(ScheduledSignal { operation: signal.operation, due_at: time(signal.due.into()) });
        }
        (list.stopped, next) = (page.is_stopped, page.next);
    }
    list.next = next.map(|it| cursor::write(&name, &hex::encode(it)));
    Ok(JsonBody(list))
}

/// Stops an entity that signals itself.
///
/// Cancels all of its scheduled signals, and discards the signals that it sends to itself until it is resumed. Its state
/// is kept, and other operations still run.
#[route(
    post, path = "/api/v1/hubs/{hub}/entities/{id}/stop",
    tag = "entities", operation_id = "stopEntity",
    params(("hub" = String, Path), ("id" = String, Path)),
    responses((status = 200, body = Done))
)]
async fn stop(State(app): State<App>, path: EntityPath) -> Result<JsonBody<Done>, Problem> {
    app.allow(Action::Purge, Resource::Instance(&path.hub, path.id.as_instance()))?;
    let (hub, id) = (app.hub(&path.hub).await?, &path.id);
    let existed = hub.entity(id, false).await?.is_some();
    let mut page = scan(&app, &hub, id, Bytes::new()).await?;
    while !existed && !page.is_stopped && page.signals.is_empty() {
        match page.next.take() {
            Some(from) => page = scan(&app, &hub, id, from).await?,
            // Its only signal may have become due during the scan.
            None if hub.entity(id, false).await?.is_some() => break,
            None => return Err(not_found(id)),
        }
    }
    // Stop first, so that the entity schedules nothing behind the scan.
    let mut changed = cancel(&hub, id, Vec::new()).await?;
    let mut next = Some(Bytes::new());
    while let Some(from) = next {
        let page = scan(&app, &hub, id, from).await.map_err(Problem::after_change)?;
        if !page.signals.is_empty() {
            let keys: Vec<Bytes> = page.signals.into_iter().map(|it| it.key).collect();
            changed |= cancel(&hub, id, keys).await.map_err(Problem::after_change)?;
        }
        next = page.next;
    }
    Ok(JsonBody(Done { schema: SCHEMA, id: id.as_str().to_owned(), changed, plan: None }))
}

async fn cancel(hub: &Hub, id: &EntityId, cancel: Vec<Bytes>) -> Result<bool, Problem> {
    let command = StopEntity { entity: id.as_str().to_owned(), request: None, cancel };
    match hub.submit(id.as_instance(), Command::StopEntity(command)).await? {
        Reply::Refused(refusal) => Err(refused_of(refusal, id)),
        reply => Ok(reply == Reply::Done),
    }
}
