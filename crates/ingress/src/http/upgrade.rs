//! Handlers that hold and finalize an upgrade of the cluster version.

use api::UpgradeStatus;
use axum::Json as JsonBody;
use axum::extract::State;
use server::auth::{Action, Resource};

use super::App;
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Node(Action::Read),
        hold => Need::Node(Action::Administer),
        finalize => Need::Node(Action::Administer),
    }
}

/// Returns the cluster version and whatever keeps it from rising.
#[utoipa::path(
    get, path = "/api/v1/upgrade",
    tag = "cluster", operation_id = "showUpgrade",
    responses((status = 200, body = UpgradeStatus))
)]
async fn show(State(app): State<App>) -> Result<JsonBody<UpgradeStatus>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(app.node()?.upgrade_status().await?))
}

/// Keeps the cluster version from rising, so that nodes can still be rolled back.
#[utoipa::path(
    post, path = "/api/v1/upgrade/hold",
    tag = "cluster", operation_id = "holdUpgrade",
    responses((status = 200, body = UpgradeStatus))
)]
async fn hold(State(app): State<App>) -> Result<JsonBody<UpgradeStatus>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    Ok(JsonBody(app.node()?.hold_upgrade(app.caller()?.name()).await?))
}

/// Lets the cluster version rise once every node supports it, which ends rollback.
#[utoipa::path(
    post, path = "/api/v1/upgrade/finalize",
    tag = "cluster", operation_id = "finalizeUpgrade",
    responses((status = 200, body = UpgradeStatus))
)]
async fn finalize(State(app): State<App>) -> Result<JsonBody<UpgradeStatus>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    Ok(JsonBody(app.node()?.finalize_upgrade(app.caller()?.name()).await?))
}
