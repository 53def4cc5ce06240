//! Handlers that report, complete, verify and compare backups.

use api::{
    ArchiveList, BackupSource, BackupStatus, BackupTaskResult, CreateBackup, DiffBackup, DiffRequest,
    ListArchives, RestorePoint, SCHEMA, ShowBackupStatus, ShowHubBackupStatus, VerifyBackup,
};
use engine::partition::maintenance::Barrier;
use futures_util::future::join_all;
use operations::backup::{DiffTarget, SAMPLES, Selector, report};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::tasks::{self, Started};
use super::{config, names_location, selector};
use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

const SAMPLES_MAX: usize = 1_000;

pub(super) fn routes() -> Vec<Route> {
    vec![route(status), route(hub_status), route(archives), route(create), route(verify), route(diff)]
}

async fn status(app: App, _: ShowBackupStatus) -> Result<BackupStatus, Problem> {
    let (service, views) = (app.backup()?, app.node()?.catalog().hubs().await?);
    let default = app.node()?.catalog().backups().await?.default.as_ref().and_then(config::location);
    let reports = Vec::from_iter(
        views.iter().filter(|it| it.deleted.is_none()).map(|it| service.status.report_status(it)),
    );
    Ok(BackupStatus { schema: SCHEMA, default, hubs: join_all(reports).await })
}

async fn hub_status(
    app: App,
    ShowHubBackupStatus { hub }: ShowHubBackupStatus,
) -> Result<BackupStatus, Problem> {
    let (view, _) = app.node()?.hubs().current(&hub).await?;
    let status = app.backup()?.status.report_status(&view).await;
    Ok(BackupStatus { schema: SCHEMA, default: None, hubs: vec![status] })
}

async fn archives(app: App, ListArchives { hub, query }: ListArchives) -> Result<ArchiveList, Problem> {
    let selector =
        selector(&app, &hub, &BackupSource { at: None, from: query.from, archive: query.archive })?;
    Ok(app.backup()?.histories.list_archives(&selector, query.presence_only == Some(true)).await?)
}

async fn create(app: App, CreateBackup { hub, query }: CreateBackup) -> Started {
    let (view, _) = app.node()?.hubs().current(&hub).await?;
    tasks::start(&app, |service, _| async move {
        if query.new_store {
            service.setup.adopt_new_store(&view).await?;
        }
        let point = service.flusher.create(&hub, Barrier { snapshot: query.snapshot }).await?;
        Ok(BackupTaskResult { point: Some(point), ..BackupTaskResult::default() })
    })
}

/// Operators stage a hub's own backup, and recovery admins stage the one at a location that they name.
fn staged_selector(app: &App, hub: &str, source: &BackupSource) -> Result<Selector, Problem> {
    if !names_location(source) {
        app.allow(Action::Repair, Resource::Hub(hub))?;
    }
    selector(app, hub, source)
}

async fn verify(app: App, VerifyBackup { hub, body: source }: VerifyBackup) -> Started {
    let selector = staged_selector(&app, &hub, &source)?;
    tasks::start(&app, |service, meter| async move {
        let verified = service.verifier.verify(&selector, meter).await?;
        let point = RestorePoint { instances: Some(verified.instances), ..report::point(&verified.point) };
        Ok(BackupTaskResult { point: Some(point), ..BackupTaskResult::default() })
    })
}

async fn diff(app: App, DiffBackup { hub, body: request }: DiffBackup) -> Started {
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
        let diff = service.differ.diff(&selector, against, samples, meter).await?;
        Ok(BackupTaskResult { diff: Some(diff), ..BackupTaskResult::default() })
    })
}
