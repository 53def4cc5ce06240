//! Handlers that report, complete, verify and compare backups.

#[cfg(test)]
use api::BackupTask;
use api::{
    ArchiveList, ArchiveQuery, BackupSource, BackupStatus, BackupTaskResult, CreateBackupQuery, DiffRequest,
    RestorePoint, SCHEMA,
};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::partition::maintenance::Barrier;
use futures_util::future::join_all;
use operations::backup::{DiffTarget, SAMPLES, Selector, report};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::tasks::{self, Started};
use super::{config, names_location, selector};
use crate::App;
use crate::extract::{HubPath, OptionalJson, Params};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

const SAMPLES_MAX: usize = 1_000;

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        status => Need::Node(Action::Read),
        hub_status => Need::Hub(Action::Read),
        archives => Need::Hub(Action::Read),
        create => Need::Hub(Action::Administer),
        verify => Need::HubOr(Action::Administer, Action::Recover),
        diff => Need::HubOr(Action::Administer, Action::Recover),
    }
}

/// Returns the backup status of every task hub.
#[route(
    get, path = "/api/v1/backup",
    tag = "backup", operation_id = "backupStatus",
    responses((status = 200, body = BackupStatus))
)]
async fn status(State(app): State<App>) -> Result<JsonBody<BackupStatus>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let (service, views) = (app.backup()?, app.node()?.catalog().hubs().await?);
    let default = app.node()?.catalog().backups().await?.default.as_ref().and_then(config::location);
    let reports =
        Vec::from_iter(views.iter().filter(|it| it.deleted.is_none()).map(|it| service.report_status(it)));
    Ok(JsonBody(BackupStatus { schema: SCHEMA, default, hubs: join_all(reports).await }))
}

/// Returns the backup status of a task hub.
#[route(
    get, path = "/api/v1/hubs/{hub}/backup",
    tag = "backup", operation_id = "hubBackupStatus",
    params(("hub" = String, Path)),
    responses((status = 200, body = BackupStatus))
)]
async fn hub_status(
    State(app): State<App>,
    HubPath(hub): HubPath,
) -> Result<JsonBody<BackupStatus>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let (view, _) = app.node()?.current_hub(&hub).await?;
    let status = app.backup()?.report_status(&view).await;
    Ok(JsonBody(BackupStatus { schema: SCHEMA, default: None, hubs: vec![status] }))
}

/// Lists the restorable ranges and gaps of a task hub.
#[route(
    get, path = "/api/v1/hubs/{hub}/backup/archives",
    tag = "backup", operation_id = "listArchives",
    params(("hub" = String, Path), ArchiveQuery),
    responses((status = 200, body = ArchiveList))
)]
async fn archives(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(query): Params<ArchiveQuery>,
) -> Result<JsonBody<ArchiveList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let selector =
        selector(&app, &hub, &BackupSource { at: None, from: query.from, archive: query.archive })?;
    Ok(JsonBody(app.backup()?.list_archives(&selector, query.presence_only == Some(true)).await?))
}

/// Starts a task that ends once everything acknowledged so far is restorable.
#[route(
    post, path = "/api/v1/hubs/{hub}/backup/create",
    tag = "backup", operation_id = "createBackup",
    params(("hub" = String, Path), CreateBackupQuery),
    responses((status = 202, body = BackupTask))
)]
async fn create(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(query): Params<CreateBackupQuery>,
) -> Started {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let (view, _) = app.node()?.current_hub(&hub).await?;
    tasks::start(&app, |service, _| async move {
        if query.new_store {
            service.stores().adopt_new_store(&view).await?;
        }
        let point = service.create(&hub, Barrier { snapshot: query.snapshot }).await?;
        Ok(BackupTaskResult { point: Some(point), ..BackupTaskResult::default() })
    })
}

/// Operators stage a hub's own backup, and recovery admins stage the one at a location that they name.
fn staged_selector(app: &App, hub: &str, source: &BackupSource) -> Result<Selector, Problem> {
    if !names_location(source) {
        app.allow(Action::Administer, Resource::Hub(hub))?;
    }
    selector(app, hub, source)
}

/// Starts a task that verifies a restore point.
///
/// It restores the point into scratch files and checks checksums, state digests and message cursors. Without a
/// time, it also reads every object that another restore point needs.
#[route(
    post, path = "/api/v1/hubs/{hub}/backup/verify",
    tag = "backup", operation_id = "verifyBackup",
    params(("hub" = String, Path)),
    request_body = Option<BackupSource>,
    responses((status = 202, body = BackupTask))
)]
async fn verify(
    State(app): State<App>,
    HubPath(hub): HubPath,
    OptionalJson(source): OptionalJson<BackupSource>,
) -> Started {
    let selector = staged_selector(&app, &hub, &source)?;
    tasks::start(&app, |service, meter| async move {
        let verified = service.verify(&selector, meter).await?;
        let point = RestorePoint { instances: Some(verified.instances), ..report::point(&verified.point) };
        Ok(BackupTaskResult { point: Some(point), ..BackupTaskResult::default() })
    })
}

/// Starts a task that compares a restore point with a live hub or another restore point.
#[route(
    post, path = "/api/v1/hubs/{hub}/backup/diff",
    tag = "backup", operation_id = "diffBackup",
    params(("hub" = String, Path)),
    request_body = Option<DiffRequest>,
    responses((status = 202, body = BackupTask))
)]
async fn diff(
    State(app): State<App>,
    HubPath(hub): HubPath,
    OptionalJson(request): OptionalJson<DiffRequest>,
) -> Started {
    let DiffRequest { source, against_hub, against_at, samples } = request;
    let (selector, samples) = (staged_selector(&app, &hub, &source)?, samples.unwrap_or(SAMPLES));
    if samples > SAMPLES_MAX {
        return Err(Problem::new(&codes::BODY_INVALID, format!("samples must be at most {SAMPLES_MAX}")));
    }
    let other = against_hub.unwrap_or_else(|| hub.clone());
    app.allow(Action::Read, Resource::Hub(&other))?;
    let against = if against_at.is_some() {
        let archive = source.archive.filter(|_| other == hub);
        DiffTarget::Cut(staged_selector(
            &app,
            &other,
            &BackupSource { at: against_at, from: source.from, archive },
        )?)
    } else {
        DiffTarget::Live(other)
    };
    tasks::start(&app, |service, meter| async move {
        let diff = service.diff(&selector, against, samples, meter).await?;
        Ok(BackupTaskResult { diff: Some(diff), ..BackupTaskResult::default() })
    })
}
