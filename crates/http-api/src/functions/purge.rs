//! Handlers that purge finished instances.
//!
//! A filter requires `createdTimeFrom`, so that an empty filter cannot purge everything.

use std::time::Duration;

use api::{Instance, Need, Status};
use axum::Json as JsonBody;
use axum::extract::{Request, State};
use engine::catalog::AdminOp;
use engine::id::InstanceId;
use engine::partition::command::{Command, Purge, PurgeFilter};
use engine::partition::effect::{Refusal, Reply};
use http::StatusCode;
use node::Hub;
use peers::bulk;
use runtime::auth::Action;
use runtime::observe::codes;

use super::Refused;
use super::call::Call;
use super::instances::filter;
use super::payload::PurgeResult;
use crate::App;
use crate::extract::{parse_id, require_empty_body};
use crate::instance_filter::{Filter, StatusFilter};
use crate::problem::Problem;
use crate::route_table::endpoints;
use crate::routes::actions::refused;
use crate::routes::instances::not_found;
use crate::server_errors::unavailable;

/// Concurrent purges per request.
const CONCURRENCY_MAX: usize = 64;
/// After this long, a filtered purge returns its partial count before a client or proxy times out. Repeating
/// the request continues the purge.
const TIME_MAX: Duration = Duration::from_secs(20);

endpoints! {
    /// Removes a finished instance and its history.
    one = delete "/runtime/webhooks/durabletask/instances/{id}" {
        need: Need::Hub(Action::Purge),
        tag = "instances", operation_id = "purge",
        params(("id" = String, Path), super::openapi::Addressing),
        responses((status = 200, body = PurgeResult)),
    }

    /// Purges the finished instances that match a filter.
    many = delete "/runtime/webhooks/durabletask/instances" {
        need: Need::Hub(Action::Purge),
        tag = "instances", operation_id = "purgeMany",
        params(super::openapi::Addressing, super::openapi::Purging),
        responses((status = 200, body = PurgeResult, description = "The number purged. Repeat the request if `isComplete` is false")),
    }
}

async fn one(State(app): State<App>, call: Call, request: Request) -> Result<JsonBody<PurgeResult>, Refused> {
    let (hub, id) = (call.hub(), call.id()?);
    call.has_only(&["taskHub", "connection", "code"])?;
    let (head, body) = request.into_parts();
    require_empty_body(&head, body).await?;
    match purge(&app, hub.clone(), id.clone(), None).await? {
        0 => match app.api.instance(hub, id.clone()).await? {
            Some(_) => {
                let detail = format!("instance {:?} has not finished", id.as_str());
                let problem = Problem::new(&codes::INSTANCE_RUNNING, detail);
                Err(Refused(problem.answered_with(StatusCode::PRECONDITION_FAILED)))
            }
            None => Err(not_found(&id).into()),
        },
        instances_deleted => Ok(JsonBody(PurgeResult { instances_deleted, is_complete: None })),
    }
}

/// The parameters that a filtered purge accepts.
const PARAMETERS: [&str; 7] = [
    "createdTimeFrom",
    "createdTimeTo",
    "runtimeStatus",
    "instanceIdPrefix",
    "taskHub",
    "connection",
    "code",
];

async fn many(
    State(app): State<App>,
    call: Call,
    request: Request,
) -> Result<JsonBody<PurgeResult>, Refused> {
    let hub = call.hub();
    call.has_only(&PARAMETERS)?;
    let (head, body) = request.into_parts();
    require_empty_body(&head, body).await?;
    if call.time("createdTimeFrom")?.is_none() {
        return Err(Problem::new(&codes::PARAMETER_INVALID, "createdTimeFrom is missing").into());
    }
    let result = match filter(&call)? {
        Some(filter) => {
            app.note(AdminOp::Purge, &hub, format!("begun: {filter:?}")).await?;
            let purged = purge_all(&app, hub.clone(), filter).await;
            if let Err(why) = &purged {
                // Return the original error even if the audit log is also unavailable.
                drop(app.note(AdminOp::PurgeFailed, &hub, why.detail().to_owned()).await);
            }
            let result = purged.map_err(Problem::after_change)?;
            let count = result.instances_deleted;
            app.note(AdminOp::Purged, &hub, format!("{count} instances are gone"))
                .await
                .map_err(Problem::after_change)?;
            result
        }
        None => PurgeResult::default(),
    };
    if result.instances_deleted == 0 {
        let detail = "no finished instance matches the filter";
        return Err(Problem::new(&codes::INSTANCE_NOT_FOUND, detail).into());
    }
    Ok(JsonBody(result))
}

async fn purge_all(app: &App, hub: String, mut filter: Filter) -> Result<PurgeResult, Problem> {
    filter.values = false;
    if filter.statuses.is_empty() {
        filter.statuses = Status::ALL.map(StatusFilter::Of).to_vec();
    }
    filter.statuses.retain(|wanted| matches!(wanted, StatusFilter::Of(status) if status.is_final()));
    if filter.statuses.is_empty() {
        return Ok(PurgeResult::default());
    }
    let only = PurgeFilter::from(&filter.of_partitions());
    let (mut count, mut after) = (0, None);
    let opened = app.hub(&hub).await?;
    let bulk = opened.bulk();
    let begun = app.api.monotonic();
    loop {
        let page = app.api.instances(hub.clone(), filter.clone(), after, CONCURRENCY_MAX).await?;
        let reached = bulk.run(reached(&opened, &filter, page.instances)).await.map_err(unavailable)??;
        count += bulk.run(purge_page(app, &hub, &reached, &only)).await.map_err(unavailable)??;
        let is_over = app.api.monotonic().saturating_sub(begun) >= TIME_MAX;
        match page.next {
            Some(next) if count == 0 || !is_over => after = Some(next),
            next => return Ok(PurgeResult { instances_deleted: count, is_complete: next.map(|_| false) }),
        }
    }
}

/// The matches that no ancestor outside the filter still needs.
async fn reached(hub: &Hub, filter: &Filter, matches: Vec<Instance>) -> Result<Vec<Instance>, Problem> {
    let search = &filter.search(None);
    let kept = bulk::each(matches, |instance: Instance| async move {
        if instance.parent.is_none() {
            return Ok(Some(instance));
        }
        let Some(view) = hub.instance(&parse_id(&instance.id)?, false).await? else { return Ok(None) };
        Ok::<_, Problem>(
            hub.is_reached_by_purge(&view, (false, &|it| search.matches(it))).await?.then_some(instance),
        )
    });
    Ok(kept.await?.into_iter().flatten().collect())
}

pub(super) async fn purge_page(
    app: &App,
    hub: &str,
    page: &[Instance],
    only: &PurgeFilter,
) -> Result<u32, Problem> {
    let ids = page.iter().map(|instance| parse_id(&instance.id)).collect::<Result<Vec<_>, _>>()?;
    let counts = bulk::each(ids, |id| purge(app, hub.to_owned(), id, Some(only.clone()))).await?;
    Ok(counts.into_iter().sum())
}

async fn purge(app: &App, hub: String, id: InstanceId, only: Option<PurgeFilter>) -> Result<u32, Problem> {
    // A purge by filter is in the audit log, and would displace the records of purges by id.
    let caller = if only.is_none() { app.caller()?.name().to_owned() } else { String::new() };
    let command = Purge { instance: id.as_str().to_owned(), request: None, recursive: false, only, caller };
    match app.api.submit(hub, id.clone(), Command::Purge(command)).await? {
        Reply::Purged { count } => Ok(count),
        // It is queued.
        Reply::Done => Ok(1),
        Reply::Refused(Refusal::InstanceNotFound) => Ok(0),
        Reply::Refused(refusal) => Err(refused(refusal, &id)),
        _ => Ok(0),
    }
}
