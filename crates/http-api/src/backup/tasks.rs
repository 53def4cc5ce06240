//! Starts and polls the node-local tasks of `operations::backup`.

use std::sync::Arc;

use api::{BackupTask, SCHEMA, ShowBackupTask};
use operations::backup::{BackupService, Meter, TaskInfo, TaskOutput, report};

use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

/// The response of a handler that starts a task.
pub(super) type Started = Result<BackupTask, Problem>;

pub(super) fn routes() -> Vec<Route> {
    vec![route(show)]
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
    service.tasks.start(info, async {
        work.await.map(Into::into).map_err(|it| (it.code(), it.detail().to_owned()))
    })?;
    Ok(BackupTask { schema: SCHEMA, id, ..BackupTask::default() })
}

async fn show(app: App, ShowBackupTask { task: id }: ShowBackupTask) -> Result<BackupTask, Problem> {
    let (info, output) = app.backup()?.tasks.poll(&id, app.caller()?.name()).await?;
    let progress =
        report::progress(info.meter.read(), app.api.clock().monotonic().saturating_sub(info.started));
    Ok(BackupTask { schema: SCHEMA, id, progress, result: output.map(|it| it.result.clone()) })
}
