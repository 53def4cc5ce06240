//! Handlers that plan, start and follow recoveries from quorum loss, and resolve parked messages.
//!
//! A recovery can remove nodes and raise the cluster version, so it needs the recovery-admin role without a hub scope.

use api::{
    ParkedMessageList, RecoverRequest, Recovery, RecoveryList, RecoveryPlan, ResolveParkedRequest, SCHEMA,
};
use axum::Json as JsonBody;
use axum::extract::State;
use operations::recovery;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::App;
use super::extract::{HubPath, Json, NumberPath};
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        plan => Need::Node(Action::Recover),
        start => Need::Node(Action::Recover),
        list => Need::Node(Action::Read),
        show => Need::Node(Action::Read),
        list_parked => Need::Hub(Action::Read),
        resolve_parked => Need::Hub(Action::Recover),
    }
}

/// Plans the recovery of partitions that have lost their quorum.
///
/// It changes nothing.
#[route(
    post, path = "/api/v1/hubs/{hub}/recovery-plans",
    tag = "cluster", operation_id = "planRecovery",
    params(("hub" = String, Path)),
    request_body = RecoverRequest,
    responses((status = 200, body = RecoveryPlan))
)]
async fn plan(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(request): Json<RecoverRequest>,
) -> Result<JsonBody<RecoveryPlan>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    Ok(JsonBody(Box::pin(recovery::plan(app.backup()?.stores(), &request, &hub)).await?.describe()))
}

/// Starts a recovery that was planned with the same request.
///
/// It cannot be undone, and continues without the caller. Repeating the request returns the same recovery.
#[route(
    post, path = "/api/v1/hubs/{hub}/recoveries",
    tag = "cluster", operation_id = "startRecovery",
    params(("hub" = String, Path)),
    request_body = RecoverRequest,
    responses((status = 200, body = Recovery))
)]
async fn start(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(request): Json<RecoverRequest>,
) -> Result<JsonBody<Recovery>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    let service = app.backup()?;
    let Some(hash) = &request.plan else {
        return Err(Problem::new(
            &codes::RECOVERY_REFUSED,
            "plan the recovery first, and pass its hash as `plan`",
        ));
    };
    if let Some(started) = receipts(&app).await?.into_iter().find(|it| it.hub == hub && it.plan == *hash) {
        return Ok(JsonBody(started));
    }
    let plan = Box::pin(recovery::plan(service.stores(), &request, &hub)).await?;
    let job = Box::pin(recovery::start(service.node(), &plan, app.caller()?.name())).await?;
    Ok(JsonBody(recovery::receipt(&job, &plan.layout)))
}

/// Lists running recoveries and the receipts of recent ones.
#[route(
    get, path = "/api/v1/recoveries",
    tag = "cluster", operation_id = "listRecoveries",
    responses((status = 200, body = RecoveryList))
)]
async fn list(State(app): State<App>) -> Result<JsonBody<RecoveryList>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(RecoveryList { schema: SCHEMA, recoveries: receipts(&app).await? }))
}

/// Returns a running recovery or its receipt.
#[route(
    get, path = "/api/v1/recoveries/{number}",
    tag = "cluster", operation_id = "showRecoveryReceipt",
    params(("number" = u32, Path)),
    responses((status = 200, body = Recovery))
)]
async fn show(State(app): State<App>, NumberPath(id): NumberPath) -> Result<JsonBody<Recovery>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let node = app.node()?;
    let found = node.catalog().recoveries().await?.into_iter().find(|it| u64::from(it.id) == id);
    let job = found
        .ok_or_else(|| Problem::new(&codes::RECOVERY_NOT_FOUND, format!("there is no recovery {id}")))?;
    let missed = recovery::missed(app.backup()?.stores(), &job).await?;
    let mut receipt = recovery::receipt(&job, &node.last_known_layout());
    let next = app.backup()?.remaining_freeze(&job).await.or(receipt.next.take());
    Ok(JsonBody(Recovery { next, missed, ..receipt }))
}

async fn receipts(app: &App) -> Result<Vec<Recovery>, Problem> {
    let node = app.node()?;
    let (jobs, layout) = (node.catalog().recoveries().await?, node.last_known_layout());
    Ok(jobs.iter().map(|job| recovery::receipt(job, &layout)).collect())
}

/// Lists the messages that recoveries have parked.
#[route(
    get, path = "/api/v1/hubs/{hub}/parked-messages",
    tag = "cluster", operation_id = "listParkedMessages",
    params(("hub" = String, Path)),
    responses((status = 200, body = ParkedMessageList))
)]
async fn list_parked(
    State(app): State<App>,
    HubPath(hub): HubPath,
) -> Result<JsonBody<ParkedMessageList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    Ok(JsonBody(ParkedMessageList {
        schema: SCHEMA,
        messages: recovery::parked_messages(app.node()?, &hub).await?,
    }))
}

/// Resends or drops parked messages.
#[route(
    post, path = "/api/v1/hubs/{hub}/parked-messages/resolve",
    tag = "cluster", operation_id = "resolveParkedMessages",
    params(("hub" = String, Path)),
    request_body = ResolveParkedRequest,
    responses((status = 200, body = ParkedMessageList))
)]
async fn resolve_parked(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(request): Json<ResolveParkedRequest>,
) -> Result<JsonBody<ParkedMessageList>, Problem> {
    app.allow(Action::Recover, Resource::Hub(&hub))?;
    let messages =
        Box::pin(recovery::resolve_parked(app.node()?, &hub, &request, app.caller()?.name())).await?;
    Ok(JsonBody(ParkedMessageList { schema: SCHEMA, messages }))
}
