//! Handlers for a task hub's workers and recent load.

use api::{Trend, TrendQuery, WorkerList};
use axum::Json as JsonBody;
use axum::extract::State;
use runtime::auth::{Action, Resource};

use crate::App;
use crate::extract::{HubPath, Params};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        workers => Need::Hub(Action::Read),
        trend => Need::Hub(Action::Read),
    }
}

/// Lists the connected workers of a task hub.
#[route(
    get, path = "/api/v1/hubs/{hub}/workers",
    tag = "hubs", operation_id = "listWorkers",
    params(("hub" = String, Path)),
    responses((status = 200, body = WorkerList))
)]
async fn workers(State(app): State<App>, HubPath(name): HubPath) -> Result<JsonBody<WorkerList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&name))?;
    let (node, hub) = (app.node()?, app.hub(&name).await?);
    Ok(JsonBody(node.workers(&hub).await))
}

/// Returns a task hub's starts, failures and backlog over time.
#[route(
    get, path = "/api/v1/hubs/{hub}/trend",
    tag = "hubs", operation_id = "showTrend",
    params(("hub" = String, Path), TrendQuery),
    responses((status = 200, body = Trend))
)]
async fn trend(
    State(app): State<App>,
    HubPath(name): HubPath,
    Params(query): Params<TrendQuery>,
) -> Result<JsonBody<Trend>, Problem> {
    app.allow(Action::Read, Resource::Hub(&name))?;
    let (node, hub) = (app.node()?, app.hub(&name).await?);
    Ok(JsonBody(node.trend(&hub, query.range).await))
}
