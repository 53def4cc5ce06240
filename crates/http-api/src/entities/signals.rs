//! Handlers that list an entity's scheduled signals and stop it.

use api::{Done, ListEntitySignals, SCHEMA, ScheduledSignal, ScheduledSignals};
use bytes::Bytes;
use engine::id::EntityId;
use engine::partition::command::{Command, StopEntity};
use engine::partition::effect::Reply;
use engine::partition::entities::signals::{SignalsPage, SignalsScan};
use node::Hub;
use operations::admin::convert::time;
use partition::query;

use super::not_found;
use super::routes::{EntityPath, refused_of};
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;
use crate::{App, cursor};

/// A response ends after this many queries, or once it has this many signals.
const SCANS_MAX: usize = 32;
const SIGNALS_ENOUGH: usize = 100;

pub(crate) fn routes() -> Vec<Route> {
    vec![route(list), route(stop)]
}

async fn scan(hub: &Hub, id: &EntityId, from: Bytes) -> Result<SignalsPage, Problem> {
    let scan = SignalsScan { entity: id.as_str().to_owned(), from, is_prefix: false };
    Ok(hub.query(id.as_instance().partition(hub.partitions()), query::Signals(scan)).await?)
}

async fn list(
    app: App,
    ListEntitySignals { hub, id, query }: ListEntitySignals,
) -> Result<ScheduledSignals, Problem> {
    let path = EntityPath::parse(hub, &id)?;
    let name = cursor::list(&app, &path.hub, format!("signals of {}: {}", path.hub, path.id)).await;
    let hub = app.hub(&path.hub).await?;
    let from = query.cursor.map(|text| cursor::read(&name, &text)).transpose()?;
    let mut next = Some(Bytes::from(from.and_then(|it| hex::decode(it).ok()).unwrap_or_default()));
    let mut list = ScheduledSignals { schema: SCHEMA, ..ScheduledSignals::default() };
    for _ in 0..SCANS_MAX {
        let Some(from) = next.take_if(|_| list.signals.len() < SIGNALS_ENOUGH) else { break };
        let page = scan(&hub, &path.id, from).await?;
        for signal in page.signals {
            list.signals
                .push(ScheduledSignal { operation: signal.operation, due_at: time(signal.due.into()) });
        }
        (list.stopped, next) = (page.is_stopped, page.next);
    }
    list.next = next.map(|it| cursor::write(&name, &hex::encode(it)));
    Ok(list)
}

async fn stop(app: App, api::StopEntity { hub, id }: api::StopEntity) -> Result<Done, Problem> {
    let path = EntityPath::parse(hub, &id)?;
    let (hub, id) = (app.hub(&path.hub).await?, &path.id);
    let existed = hub.entity(id, false).await?.is_some();
    let mut page = scan(&hub, id, Bytes::new()).await?;
    while !existed && !page.is_stopped && page.signals.is_empty() {
        match page.next.take() {
            Some(from) => page = scan(&hub, id, from).await?,
            // Its only signal may have become due during the scan.
            None if hub.entity(id, false).await?.is_some() => break,
            None => return Err(not_found(id)),
        }
    }
    // Stop first, so that the entity schedules nothing behind the scan.
    let mut changed = cancel(&hub, id, Vec::new()).await?;
    let mut next = Some(Bytes::new());
    while let Some(from) = next {
        let page = scan(&hub, id, from).await.map_err(Problem::after_change)?;
        if !page.signals.is_empty() {
            let keys: Vec<Bytes> = page.signals.into_iter().map(|it| it.key).collect();
            changed |= cancel(&hub, id, keys).await.map_err(Problem::after_change)?;
        }
        next = page.next;
    }
    Ok(Done { schema: SCHEMA, id: id.as_str().to_owned(), changed, plan: None })
}

async fn cancel(hub: &Hub, id: &EntityId, cancel: Vec<Bytes>) -> Result<bool, Problem> {
    let command = StopEntity { entity: id.as_str().to_owned(), request: None, cancel };
    match hub.submit(id.as_instance(), Command::StopEntity(command)).await? {
        Reply::Refused(refusal) => Err(refused_of(refusal, id)),
        reply => Ok(reply == Reply::Done),
    }
}
