//! Handlers for rolling upgrades and for the hold on the cluster version.

use api::{
    ClusterUpgradeRequest, RollingUpgrade, ServiceUpgradeRequest, UpgradeActionRequest, UpgradeStatus,
    UpgradeStep, UpgradeStepQuery,
};
use axum::Json as JsonBody;
use axum::extract::State;
use operations::upgrade::{self};
use runtime::auth::{Action, Resource};

use super::App;
use super::extract::{Json, NumberPath, Params};
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};
use super::services::ServicePath;

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Node(Action::Read),
        hold => Need::Node(Action::Administer),
        finalize => Need::Node(Action::Administer),
        upgrade_cluster => Need::Node(Action::Administer),
        upgrade_service => Need::Node(Action::Deploy),
        show_rolling => Need::Node(Action::Read),
        intervene => Need::Node(Action::Administer),
        intervene_in_service => Need::Node(Action::Deploy),
        next_step => Need::Node(Action::Read),
    }
}

/// Returns the cluster version, whatever keeps it from rising, and recent rolling upgrades.
#[route(
    get, path = "/api/v1/upgrade",
    tag = "cluster", operation_id = "showUpgrade",
    responses((status = 200, body = UpgradeStatus))
)]
async fn show(State(app): State<App>) -> Result<JsonBody<UpgradeStatus>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(Box::pin(upgrade::status(app.node()?)).await?))
}

/// Keeps the cluster version from rising, so that nodes can still be rolled back.
#[route(
    post, path = "/api/v1/upgrade/hold",
    tag = "cluster", operation_id = "holdUpgrade",
    responses((status = 200, body = UpgradeStatus))
)]
async fn hold(State(app): State<App>) -> Result<JsonBody<UpgradeStatus>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    app.node()?.hold_upgrade(app.caller()?.name()).await?;
    show(State(app)).await.map_err(Problem::after_change)
}

/// Lets the cluster version rise once every node supports it, which ends rollback.
#[route(
    post, path = "/api/v1/upgrade/finalize",
    tag = "cluster", operation_id = "finalizeUpgrade",
    responses((status = 200, body = UpgradeStatus))
)]
async fn finalize(State(app): State<App>) -> Result<JsonBody<UpgradeStatus>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    Ok(JsonBody(Box::pin(upgrade::finalize(app.node()?, app.caller()?.name())).await?))
}

/// Starts a rolling upgrade of Outlast, one upgrade domain at a time.
#[route(
    post, path = "/api/v1/cluster/upgrade",
    tag = "cluster", operation_id = "upgradeCluster",
    request_body = ClusterUpgradeRequest,
    responses((status = 200, body = RollingUpgrade))
)]
async fn upgrade_cluster(
    State(app): State<App>,
    Json(request): Json<ClusterUpgradeRequest>,
) -> Result<JsonBody<RollingUpgrade>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    Ok(JsonBody(Box::pin(upgrade::upgrade_cluster(app.node()?, request, app.caller()?.name())).await?))
}

/// Starts a rolling upgrade of a hosted service, one upgrade domain at a time.
#[route(
    post, path = "/api/v1/services/{service}/upgrade",
    tag = "cluster", operation_id = "upgradeService",
    params(("service" = String, Path)),
    request_body = ServiceUpgradeRequest,
    responses((status = 200, body = RollingUpgrade))
)]
async fn upgrade_service(
    State(app): State<App>,
    ServicePath(service): ServicePath,
    Json(request): Json<ServiceUpgradeRequest>,
) -> Result<JsonBody<RollingUpgrade>, Problem> {
    app.allow(Action::Deploy, Resource::Node)?;
    Ok(JsonBody(
        Box::pin(upgrade::upgrade_service(app.node()?, &service, &request, app.caller()?.name())).await?,
    ))
}

/// Returns one rolling upgrade.
#[route(
    get, path = "/api/v1/upgrades/{number}",
    tag = "cluster", operation_id = "showRollingUpgrade",
    params(("number" = u32, Path)),
    responses((status = 200, body = RollingUpgrade))
)]
async fn show_rolling(
    State(app): State<App>,
    NumberPath(id): NumberPath,
) -> Result<JsonBody<RollingUpgrade>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(Box::pin(upgrade::show(app.node()?, id)).await?))
}

/// Pauses, resumes, rolls back or aborts an upgrade.
///
/// Without an id, that is the one in progress, or the latest if no other could be meant.
#[route(
    post, path = "/api/v1/upgrade/actions",
    tag = "cluster", operation_id = "controlUpgrade",
    request_body = UpgradeActionRequest,
    responses((status = 200, body = RollingUpgrade))
)]
async fn intervene(
    State(app): State<App>,
    Json(request): Json<UpgradeActionRequest>,
) -> Result<JsonBody<RollingUpgrade>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    Ok(JsonBody(Box::pin(upgrade::intervene(app.node()?, None, &request, app.caller()?.name())).await?))
}

/// Pauses, resumes, rolls back or aborts the last upgrade of a service.
#[route(
    post, path = "/api/v1/services/{service}/upgrade/actions",
    tag = "cluster", operation_id = "controlServiceUpgrade",
    params(("service" = String, Path)),
    request_body = UpgradeActionRequest,
    responses((status = 200, body = RollingUpgrade))
)]
async fn intervene_in_service(
    State(app): State<App>,
    ServicePath(service): ServicePath,
    Json(request): Json<UpgradeActionRequest>,
) -> Result<JsonBody<RollingUpgrade>, Problem> {
    app.allow(Action::Deploy, Resource::Node)?;
    Ok(JsonBody(
        Box::pin(upgrade::intervene(app.node()?, Some(&service), &request, app.caller()?.name())).await?,
    ))
}

/// Returns the nodes that an external manager may restart now.
#[route(
    get, path = "/api/v1/upgrade/next",
    tag = "cluster", operation_id = "nextUpgradeStep",
    params(UpgradeStepQuery),
    responses((status = 200, body = UpgradeStep))
)]
async fn next_step(
    State(app): State<App>,
    Params(query): Params<UpgradeStepQuery>,
) -> Result<JsonBody<UpgradeStep>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(Box::pin(upgrade::next_step(app.node()?, &query)).await?))
}
