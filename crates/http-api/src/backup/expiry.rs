//! The handler that deletes a task hub's earlier archives.

#[cfg(test)]
use api::BackupTask;
use api::{BackupSource, BackupTaskResult, ExpireRequest};
use axum::extract::State;
use runtime::auth::{Action, Resource};

use super::selector;
use super::tasks::{self, Started};
use crate::App;
use crate::extract::{HubPath, Json};
use crate::permits::Need;
use crate::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        expire => Need::Node(Action::Recover),
    }
}

/// Starts a task that deletes archives which a task hub no longer writes.
///
/// Their restore points are lost. If the task is interrupted, repeat it.
#[route(
    post, path = "/api/v1/hubs/{hub}/backup/expire",
    tag = "backup", operation_id = "expireArchives",
    params(("hub" = String, Path)),
    request_body = ExpireRequest,
    responses((status = 202, body = BackupTask))
)]
async fn expire(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(request): Json<ExpireRequest>,
) -> Started {
    app.allow(Action::Recover, Resource::Node)?;
    let (hub, by) = (selector(&app, &hub, &BackupSource::default())?.hub, app.caller()?.name().to_owned());
    tasks::start(&app, |service, meter| async move {
        let expiry = Some(service.expire(&hub, &request, &by, &meter).await?);
        Ok(BackupTaskResult { expiry, ..BackupTaskResult::default() })
    })
}
