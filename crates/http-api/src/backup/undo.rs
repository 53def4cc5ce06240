//! Handlers that list purges, restore single instances and replay archived commands.

#[cfg(test)]
use api::BackupTask;
use api::{
    BackupSource, BackupTaskResult, InstanceRestoreRequest, PurgeList, PurgeListQuery, PurgeRecord,
    PurgedRestoreRequest, ReplayRequest, SCHEMA,
};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::id::{EntityId, InstanceId};
use operations::admin::convert::time;
use operations::backup::{InstanceRequest, PurgedRequest, Replay};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::tasks::{self, Started};
use super::{restore_time, selector};
use crate::App;
use crate::extract::{HubPath, Json, Params, parse_id};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

const PURGES_DEFAULT: u16 = 100;

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        purges => Need::Hub(Action::Read),
        restore_instance => Need::Hub(Action::Recover),
        restore_purged => Need::Hub(Action::Recover),
        replay => Need::Node(Action::Recover),
    }
}

fn instance_or_entity(text: &str) -> Result<InstanceId, Problem> {
    EntityId::parse(text).map_or_else(|_| parse_id(text), |entity| Ok(entity.as_instance().clone()))
}

/// Lists recent purges by ID and entity deletions.
///
/// Purges by filter are in the audit log instead.
#[route(
    get, path = "/api/v1/hubs/{hub}/purges",
    tag = "instances", operation_id = "listPurges",
    params(("hub" = String, Path), PurgeListQuery),
    responses((status = 200, body = PurgeList))
)]
async fn purges(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(query): Params<PurgeListQuery>,
) -> Result<JsonBody<PurgeList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let id = query.id.as_deref().map(instance_or_entity).transpose()?;
    let records =
        app.node()?.hub(&hub).await?.purges(id.as_ref(), query.limit.unwrap_or(PURGES_DEFAULT)).await?;
    let purges = records.into_iter().map(|it| PurgeRecord {
        id: it.instance,
        at: time(it.at.into()),
        by: it.caller,
        with_children: it.with_children,
    });
    Ok(JsonBody(PurgeList { schema: SCHEMA, purges: purges.collect() }))
}

/// Starts a task that restores one instance or entity from the backup.
#[route(
    post, path = "/api/v1/hubs/{hub}/backup/restore-instance",
    tag = "backup", operation_id = "restoreInstance",
    params(("hub" = String, Path)),
    request_body = InstanceRestoreRequest,
    responses((status = 202, body = BackupTask))
)]
async fn restore_instance(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(options): Json<InstanceRestoreRequest>,
) -> Started {
    app.allow(Action::Recover, Resource::Hub(&hub))?;
    let (id, selector) = (instance_or_entity(&options.id)?, selector(&app, &hub, &options.source)?);
    let request = InstanceRequest { id, selector, options, by: app.caller()?.name().to_owned() };
    tasks::start(&app, |service, meter| async move {
        let instance = Some(Box::pin(service.restore_instance(request, meter)).await?);
        Ok(BackupTaskResult { instance, ..BackupTaskResult::default() })
    })
}

/// Starts a task that restores what was purged in an interval.
///
/// It overwrites nothing, so repeating it restores only what is still missing.
#[route(
    post, path = "/api/v1/hubs/{hub}/backup/restore-purged",
    tag = "backup", operation_id = "restorePurged",
    params(("hub" = String, Path)),
    request_body = PurgedRestoreRequest,
    responses((status = 202, body = BackupTask))
)]
async fn restore_purged(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(options): Json<PurgedRestoreRequest>,
) -> Started {
    app.allow(Action::Recover, Resource::Hub(&hub))?;
    let now = app.api.wall();
    let until = restore_time(options.until.as_deref(), now)?.unwrap_or(now);
    let Some(since) = restore_time(Some(&options.since), now)?.filter(|since| *since <= until) else {
        return Err(Problem::new(&codes::BODY_INVALID, "`since` must be a past time before `until`"));
    };
    let request = PurgedRequest { hub, since, until, options, by: app.caller()?.name().to_owned() };
    tasks::start(&app, |service, meter| async move {
        let purged = Some(service.restore_purged(request, meter).await?);
        Ok(BackupTaskResult { purged, ..BackupTaskResult::default() })
    })
}

/// Starts a task that lists archived client commands and resubmits them.
///
/// Requires the role for all hubs, because the archive can belong to another hub.
#[route(
    post, path = "/api/v1/hubs/{hub}/backup/replay",
    tag = "backup", operation_id = "replayBackup",
    params(("hub" = String, Path)),
    request_body = ReplayRequest,
    responses((status = 202, body = BackupTask))
)]
async fn replay(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(mut options): Json<ReplayRequest>,
) -> Started {
    app.allow(Action::Recover, Resource::Node)?;
    let source =
        BackupSource { at: options.since.take(), from: options.from.take(), archive: options.archive.take() };
    let (selector, until) =
        (selector(&app, &hub, &source)?, restore_time(options.until.as_deref(), app.api.wall())?);
    if selector.at.is_none() && source.at.is_some() {
        return Err(Problem::new(&codes::BODY_INVALID, "`since` must be a time"));
    }
    if selector.at.is_none() && source.from.is_some() {
        let why = "`from` requires `since`; otherwise a replay finds the hub's locations itself";
        return Err(Problem::new(&codes::BODY_INVALID, why));
    }
    if options.failover.is_some() && (selector.at.is_some() || selector.archive.is_some()) {
        return Err(Problem::new(&codes::BODY_INVALID, "`failover` excludes `since` and `archive`"));
    }
    if until.is_some() && until <= selector.at {
        return Err(Problem::new(&codes::BODY_INVALID, "`until` must be later than `since`"));
    }
    for id in &mut options.instances {
        instance_or_entity(id)?.as_str().clone_into(id);
    }
    let request = Replay { selector, until, options, by: app.caller()?.name().to_owned() };
    tasks::start(&app, |service, meter| async move {
        let replay = Some(Box::pin(service.replay(request, meter)).await?);
        Ok(BackupTaskResult { replay, ..BackupTaskResult::default() })
    })
}
