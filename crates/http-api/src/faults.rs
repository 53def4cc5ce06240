//! Handlers for faults and drills. A fault that can stop a partition needs the recovery-admin role as well.

use api::{Drill, DrillList, DrillUpdate, Fault, FaultList, NewDrill, NewFault};
use axum::Json as JsonBody;
use axum::extract::State;
use http::StatusCode;
use operations::faults::{self, drills};
use runtime::auth::{Action, Resource};

use super::App;
use super::extract::{Json, NumberPath};
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        list_faults => Need::Node(Action::Read),
        start_fault => Need::Node(Action::Administer),
        stop_fault => Need::Node(Action::Administer),
        list_drills => Need::Node(Action::Read),
        begin_drill => Need::Node(Action::Recover),
        show_drill => Need::Node(Action::Read),
        update_drill => Need::Node(Action::Recover),
    }
}

/// Lists active and recent faults, and the nodes that accept faults.
#[route(
    get, path = "/api/v1/faults",
    tag = "cluster", operation_id = "listFaults",
    responses((status = 200, body = FaultList))
)]
async fn list_faults(State(app): State<App>) -> Result<JsonBody<FaultList>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(Box::pin(faults::list(app.node()?)).await))
}

/// Injects a fault, which expires automatically.
///
/// Quorum loss, data loss and `force` also need the recovery-admin role.
#[route(
    post, path = "/api/v1/faults",
    tag = "cluster", operation_id = "startFault",
    request_body = NewFault,
    responses((status = 200, body = Fault))
)]
async fn start_fault(
    State(app): State<App>,
    Json(request): Json<NewFault>,
) -> Result<JsonBody<Fault>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    if request.force || request.kind.breaks_quorum() {
        app.allow(Action::Recover, Resource::Node)?;
    }
    Ok(JsonBody(Box::pin(faults::start(app.backup()?.stores(), &request, app.caller()?.name())).await?))
}

/// Ends a fault before it expires.
#[route(
    delete, path = "/api/v1/faults/{number}",
    tag = "cluster", operation_id = "stopFault",
    params(("number" = u32, Path)),
    responses((status = 204, description = "The fault has ended"))
)]
async fn stop_fault(State(app): State<App>, NumberPath(id): NumberPath) -> Result<StatusCode, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    Box::pin(faults::stop(app.node()?, id, app.caller()?.name())).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lists running and recent drills.
#[route(
    get, path = "/api/v1/drills",
    tag = "cluster", operation_id = "listDrills",
    responses((status = 200, body = DrillList))
)]
async fn list_drills(State(app): State<App>) -> Result<JsonBody<DrillList>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(drills::list(app.node()?).await?))
}

/// Registers a drill and reserves its scratch hub.
///
/// `outlast drill run` calls this, and then runs the drill through the other operations.
#[route(
    post, path = "/api/v1/drills",
    tag = "cluster", operation_id = "beginDrill",
    request_body = NewDrill,
    responses((status = 200, body = Drill))
)]
async fn begin_drill(
    State(app): State<App>,
    Json(request): Json<NewDrill>,
) -> Result<JsonBody<Drill>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    Ok(JsonBody(Box::pin(drills::begin(app.node()?, request, app.caller()?.name())).await?))
}

/// Returns a drill with its report.
#[route(
    get, path = "/api/v1/drills/{number}",
    tag = "cluster", operation_id = "showDrill",
    params(("number" = u32, Path)),
    responses((status = 200, body = Drill))
)]
async fn show_drill(State(app): State<App>, NumberPath(id): NumberPath) -> Result<JsonBody<Drill>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(drills::show(app.node()?, id).await?))
}

/// Renews or ends a drill.
///
/// A drill that is not renewed within `drills.timeout` is aborted. An abort ends its faults even while the catalog
/// is unavailable.
#[route(
    put, path = "/api/v1/drills/{number}",
    tag = "cluster", operation_id = "updateDrill",
    params(("number" = u32, Path)),
    request_body = DrillUpdate,
    responses((status = 204, description = "Recorded"))
)]
async fn update_drill(
    State(app): State<App>,
    NumberPath(id): NumberPath,
    Json(request): Json<DrillUpdate>,
) -> Result<StatusCode, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    Box::pin(drills::update(app.node()?, id, request, app.caller()?.name())).await?;
    Ok(StatusCode::NO_CONTENT)
}
