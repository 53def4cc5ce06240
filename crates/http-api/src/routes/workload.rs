//! Handlers for a task hub's workers, backlog and recent load.

use api::{Backlog, ListWorkers, ShowBacklog, ShowTrend, Trend, WorkerList};

use crate::App;
use crate::adapter::route;
use crate::extract::page_size;
use crate::problem::Problem;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(workers), route(backlog), route(trend)]
}

async fn backlog(app: App, ShowBacklog { hub: name, query }: ShowBacklog) -> Result<Backlog, Problem> {
    let (limit, node, hub) = (page_size(query.limit)?, app.node()?, app.hub(&name).await?);
    Ok(node.reports().backlog(&hub, query.tenant, limit).await)
}

async fn workers(app: App, ListWorkers { hub: name }: ListWorkers) -> Result<WorkerList, Problem> {
    let (node, hub) = (app.node()?, app.hub(&name).await?);
    Ok(node.reports().workers(&hub).await)
}

async fn trend(app: App, ShowTrend { hub: name, query }: ShowTrend) -> Result<Trend, Problem> {
    let (node, hub) = (app.node()?, app.hub(&name).await?);
    Ok(node.reports().trend(&hub, query.range).await)
}
