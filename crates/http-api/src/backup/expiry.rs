//! The handler that deletes a task hub's earlier archives.

use api::{BackupSource, BackupTaskResult, ExpireArchives};

use super::selector;
use super::tasks::{self, Started};
use crate::App;
use crate::adapter::route;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(expire)]
}

async fn expire(app: App, ExpireArchives { hub, body: request }: ExpireArchives) -> Started {
    let (hub, by) = (selector(&app, &hub, &BackupSource::default())?.hub, app.caller()?.name().to_owned());
    tasks::start(&app, |service, meter| async move {
        let expiry = Some(service.retention.expire(&hub, &request, &by, &meter).await?);
        Ok(BackupTaskResult { expiry, ..BackupTaskResult::default() })
    })
}
