//! Handlers for links to other clusters.
//!
//! Creating a link names a location, and a failover can lose data, so both need the recovery-admin role without a hub
//! scope. So does deleting one. A switchover loses nothing, and is open to the hub's operators.

use api::{
    CreateLinkRequest, DeleteLinkQuery, FailoverPlan, FailoverQuery, FailoverRequest, HubLink, LinkList,
    LinkReceipt, SwitchoverRequest,
};
use axum::Json as JsonBody;
use axum::extract::State;
use http::StatusCode;
use runtime::auth::{Action, Resource};

use super::App;
use super::extract::{HubPath, Json, NumberPath, Params};
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Node(Action::Read),
        show => Need::Hub(Action::Read),
        create => Need::Node(Action::Recover),
        remove => Need::Node(Action::Recover),
        switch_over => Need::Hub(Action::Administer),
        plan_failover => Need::Hub(Action::Read),
        fail_over => Need::Node(Action::Recover),
        receipt => Need::Hub(Action::Read),
        attest_receipt => Need::Node(Action::Recover),
    }
}

/// Lists the links that this cluster is part of.
#[route(
    get, path = "/api/v1/links",
    tag = "links", operation_id = "listLinks",
    responses((status = 200, body = LinkList))
)]
async fn list(State(app): State<App>) -> Result<JsonBody<LinkList>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(app.backup()?.list_links().await?))
}

/// Returns a task hub's link, with the standby's lag.
#[route(
    get, path = "/api/v1/hubs/{hub}/link",
    tag = "links", operation_id = "showLink",
    params(("hub" = String, Path)),
    responses((status = 200, body = HubLink))
)]
async fn show(State(app): State<App>, HubPath(hub): HubPath) -> Result<JsonBody<HubLink>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    Ok(JsonBody(Box::pin(app.backup()?.show_link(&hub)).await?))
}

/// Makes this cluster the standby of a task hub in another cluster.
#[route(
    put, path = "/api/v1/hubs/{hub}/link",
    tag = "links", operation_id = "createLink",
    params(("hub" = String, Path)),
    request_body = CreateLinkRequest,
    responses((status = 200, body = HubLink))
)]
async fn create(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(request): Json<CreateLinkRequest>,
) -> Result<JsonBody<HubLink>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    let (service, archive) = (app.backup()?, request.archive.as_deref());
    Ok(JsonBody(Box::pin(service.create_link(&hub, &request.from, archive, app.caller()?.name())).await?))
}

/// Ends a link.
///
/// The owner keeps the task hub, and the standby discards its copy. Each cluster removes the link shortly afterwards.
#[route(
    delete, path = "/api/v1/hubs/{hub}/link",
    tag = "links", operation_id = "deleteLink",
    params(("hub" = String, Path), DeleteLinkQuery),
    responses((status = 204))
)]
async fn remove(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(query): Params<DeleteLinkQuery>,
) -> Result<StatusCode, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    app.backup()?.delete_link(&hub, &query, app.caller()?.name()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Asks the owner to hand a task hub to this cluster without loss.
///
/// Poll the link while its state is `switching_over` or `promoting`. Its role then tells whether ownership has moved.
#[route(
    post, path = "/api/v1/hubs/{hub}/link/switchover",
    tag = "links", operation_id = "switchOver",
    params(("hub" = String, Path)),
    request_body = SwitchoverRequest,
    responses((status = 200, body = HubLink))
)]
async fn switch_over(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(request): Json<SwitchoverRequest>,
) -> Result<JsonBody<HubLink>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    if request.ignore_unreachable {
        app.allow(Action::Recover, Resource::Hub(&hub))?;
    }
    Ok(JsonBody(Box::pin(app.backup()?.switch_over(&hub, &request, app.caller()?.name())).await?))
}

/// Returns what a failover to this cluster would lose now.
#[route(
    get, path = "/api/v1/hubs/{hub}/link/failover",
    tag = "links", operation_id = "planFailover",
    params(("hub" = String, Path), FailoverQuery),
    responses((status = 200, body = FailoverPlan))
)]
async fn plan_failover(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(query): Params<FailoverQuery>,
) -> Result<JsonBody<FailoverPlan>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    Ok(JsonBody(Box::pin(app.backup()?.plan_failover(&hub, query.without_store)).await?))
}

/// Takes a task hub over without its owner.
///
/// It continues without the caller. Poll the link while its state is `failing_over` or `promoting`.
#[route(
    post, path = "/api/v1/hubs/{hub}/link/failover",
    tag = "links", operation_id = "failOver",
    params(("hub" = String, Path)),
    request_body = FailoverRequest,
    responses((status = 200, body = HubLink))
)]
async fn fail_over(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(request): Json<FailoverRequest>,
) -> Result<JsonBody<HubLink>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    Ok(JsonBody(Box::pin(app.backup()?.fail_over(&hub, &request, app.caller()?.name())).await?))
}

/// Returns the receipt of a switchover or failover, with the lost requests.
#[route(
    get, path = "/api/v1/hubs/{hub}/link/receipts/{number}",
    tag = "links", operation_id = "showLinkReceipt",
    params(("hub" = String, Path), ("number" = u64, Path)),
    responses((status = 200, body = LinkReceipt))
)]
async fn receipt(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NumberPath(id): NumberPath,
) -> Result<JsonBody<LinkReceipt>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    Ok(JsonBody(Box::pin(app.backup()?.link_receipt(&hub, id)).await?))
}

/// Attests that the old owner has reported a failover's loss from its latest disks.
///
/// This completes a receipt of release 0.2.0 or earlier that lacks only that evidence.
#[route(
    post, path = "/api/v1/hubs/{hub}/link/receipts/{number}/attest",
    tag = "links", operation_id = "attestLinkReceipt",
    params(("hub" = String, Path), ("number" = u64, Path)),
    responses((status = 200, body = LinkReceipt))
)]
async fn attest_receipt(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NumberPath(id): NumberPath,
) -> Result<JsonBody<LinkReceipt>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    Ok(JsonBody(app.backup()?.attest_link_receipt(&hub, id, app.caller()?.name()).await?))
}
