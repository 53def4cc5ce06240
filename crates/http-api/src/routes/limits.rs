//! Handlers for a task hub's activity and work item limits.

use api::{HubLimits, LimitChange};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::HubView;
use node::HubError;
use operations::admin::limits::{describe, parse_change};
use operations::admin::lookup::find_hub;
use runtime::auth::{Action, Resource};

use crate::App;
use crate::extract::{HubPath, Json};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Hub(Action::Read),
        set => Need::Hub(Action::Administer),
    }
}

/// Returns a task hub's limits.
#[route(
    get, path = "/api/v1/hubs/{hub}/limits",
    tag = "hubs", operation_id = "showLimits",
    params(("hub" = String, Path)),
    responses((status = 200, body = HubLimits))
)]
async fn show(State(app): State<App>, HubPath(name): HubPath) -> Result<JsonBody<HubLimits>, Problem> {
    app.allow(Action::Read, Resource::Hub(&name))?;
    Ok(JsonBody(describe(&active_hub(&app, name).await?)))
}

/// Changes a task hub's limits.
///
/// Activity limits hold across all nodes and workers. Running activities are not interrupted.
#[route(
    post, path = "/api/v1/hubs/{hub}/limits",
    tag = "hubs", operation_id = "setLimits",
    params(("hub" = String, Path)),
    request_body = LimitChange,
    responses((status = 200, body = HubLimits))
)]
async fn set(
    State(app): State<App>,
    HubPath(name): HubPath,
    Json(change): Json<LimitChange>,
) -> Result<JsonBody<HubLimits>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&name))?;
    let command = parse_change(&active_hub(&app, name).await?, &change)?;
    let hub = app.node()?.set_limits(command, app.caller()?.name()).await?;
    Ok(JsonBody(describe(&hub)))
}

async fn active_hub(app: &App, name: String) -> Result<HubView, Problem> {
    let layout = app.node()?.layout().await?;
    let hub = find_hub(&layout, &name)?;
    if hub.deleted.is_some() { Err(HubError::Deleted(name).into()) } else { Ok(hub.clone()) }
}
