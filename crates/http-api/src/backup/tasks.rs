//! Starts and polls the node-local tasks of `operations::backup`.

use std::sync::Arc;

use api::{BackupTask, SCHEMA};
use axum::Json as JsonBody;
use axum::extract::State;
use http::StatusCode;
use http::request::Parts;
use operations::backup::{BackupService, Meter, TaskInfo, TaskOutput, report};
use runtime::auth::Action;

use crate::App;
use crate::extract::path_values;
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

/// The response of a handler that starts a task.
pub(super) type Started = Result<(StatusCode, JsonBody<BackupTask>), Problem>;

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Somewhere(Action::Read),
    }
}

/// Runs `work` in the background. The handler must authorize it first, because the task has no caller.
pub(super) fn start<T: Into<TaskOutput>, F: Future<Output = Result<T, Problem>> + Send + 'static>(
    app: &App,
    work: impl FnOnce(Arc<BackupService>, Arc<Meter>) -> F,
) -> Started {
    let (service, id, owner) = (app.backup()?, app.api.fresh_id(), app.caller()?.name().to_owned());
    let info =
        TaskInfo { id: id.clone(), owner, started: app.api.clock().monotonic(), meter: Arc::default() };
    let work = Box::pin(work(Arc::clone(service), Arc::clone(&info.meter)));
    service.tasks().start(info, async {
        work.await.map(Into::into).map_err(|it| (it.code(), it.detail().to_owned()))
    })?;
    Ok((StatusCode::ACCEPTED, JsonBody(BackupTask { schema: SCHEMA, id, ..BackupTask::default() })))
}

/// Returns the progress, result or error of a backup task.
///
/// Waits up to a second for the task to end. A task exists only on the node that started it, and only for the caller
/// who started it. It is cancelled after a minute without a poll, and its result is kept for up to 15 minutes.
#[route(
    get, path = "/api/v1/backup/tasks/{task}",
    tag = "backup", operation_id = "showBackupTask",
    params(("task" = String, Path)),
    responses((status = 200, body = BackupTask))
)]
async fn show(State(app): State<App>, mut parts: Parts) -> Result<JsonBody<BackupTask>, Problem> {
    let id = path_values(&mut parts, &()).await?.remove("task").unwrap_or_default();
    let (info, output) = app.backup()?.tasks().poll(&id, app.caller()?.name()).await?;
    let progress =
        report::progress(info.meter.read(), app.api.clock().monotonic().saturating_sub(info.started));
    Ok(JsonBody(BackupTask { schema: SCHEMA, id, progress, result: output.map(|it| it.result.clone()) }))
}
