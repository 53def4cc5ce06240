//! Handlers for erasures.

use api::{Erase, Erasure, ErasureList, ListErasures, SCHEMA};

use super::limits::active_hub;
use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(erase), route(list)]
}

async fn erase(app: App, Erase { hub, body }: Erase) -> Result<Erasure, Problem> {
    let view = active_hub(&app, hub).await?;
    Ok(app.api.backup()?.eraser.begin(&view, &body, app.caller()?.name()).await?)
}

async fn list(app: App, ListErasures { hub }: ListErasures) -> Result<ErasureList, Problem> {
    let view = active_hub(&app, hub).await?;
    Ok(ErasureList { schema: SCHEMA, erasures: app.api.backup()?.eraser.list(&view.name).await? })
}
