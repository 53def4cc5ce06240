//! Handlers for the decision after data loss, broken relations and recovery policies.

use api::{BrokenRelations, DecideRequest, Recovery, RecoveryPolicy, RecoveryPolicyChange};
use axum::Json as JsonBody;
use axum::extract::State;
use operations::recovery;
use runtime::auth::{Action, Resource};

use super::App;
use super::extract::{HubPath, Json, NumberPath};
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        decide => Need::Node(Action::Recover),
        relations => Need::Hub(Action::Read),
        show_policy => Need::Hub(Action::Read),
        set_policy => Need::Node(Action::Recover),
    }
}

/// Records the decision about a recovery's data loss.
///
/// `keep` thaws the partitions. `restore` keeps them frozen and overrules the handler; it does not start the restore.
#[route(
    post, path = "/api/v1/recoveries/{number}/decision",
    tag = "cluster", operation_id = "decideRecovery",
    params(("number" = u32, Path)),
    request_body = DecideRequest,
    responses((status = 200, body = Recovery))
)]
async fn decide(
    State(app): State<App>,
    NumberPath(id): NumberPath,
    Json(request): Json<DecideRequest>,
) -> Result<JsonBody<Recovery>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    let node = app.node()?;
    let job = Box::pin(recovery::decide(node, id, request, app.caller()?.name())).await?;
    Ok(JsonBody(recovery::receipt(&job, &node.last_known_layout())))
}

/// Lists the parent, child, lock and call relations that data loss has broken.
///
/// It reads every instance and entity of a task hub that was ever recovered.
#[route(
    get, path = "/api/v1/hubs/{hub}/broken-relations",
    tag = "cluster", operation_id = "listBrokenRelations",
    params(("hub" = String, Path)),
    responses((status = 200, body = BrokenRelations))
)]
async fn relations(
    State(app): State<App>,
    HubPath(hub): HubPath,
) -> Result<JsonBody<BrokenRelations>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    Ok(JsonBody(Box::pin(recovery::broken_relations(app.node()?, &hub)).await?))
}

/// Returns a task hub's recovery policy.
#[route(
    get, path = "/api/v1/hubs/{hub}/recovery-policy",
    tag = "cluster", operation_id = "showRecoveryPolicy",
    params(("hub" = String, Path)),
    responses((status = 200, body = RecoveryPolicy))
)]
async fn show_policy(
    State(app): State<App>,
    HubPath(hub): HubPath,
) -> Result<JsonBody<RecoveryPolicy>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    Ok(JsonBody(recovery::describe_policy(&app.node()?.current_hub(&hub).await?.0)))
}

/// Changes a task hub's quorum loss wait or data-loss handler.
#[route(
    post, path = "/api/v1/hubs/{hub}/recovery-policy",
    tag = "cluster", operation_id = "setRecoveryPolicy",
    params(("hub" = String, Path)),
    request_body = RecoveryPolicyChange,
    responses((status = 200, body = RecoveryPolicy))
)]
async fn set_policy(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(change): Json<RecoveryPolicyChange>,
) -> Result<JsonBody<RecoveryPolicy>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    Ok(JsonBody(Box::pin(recovery::set_policy(app.node()?, &hub, &change, app.caller()?.name())).await?))
}
