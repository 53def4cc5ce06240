//! Handlers for placement constraints, replica counts and node capacity.
//!
//! They only update the catalog. The catalog leader then moves replicas.

use api::{ClusterNode, Hub, HubPlacement, HubReplication, NodeCapacity, PlacementQuery};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::placement::loads;
use engine::catalog::{
    AdminOp, Command, HubView, Refusal, Reply, SetNodeCapacity, SetPlacementPolicy, SetReplication,
};
use node::catalog::access::{audited, barred};
use operations::admin::AdminError;
use operations::admin::lookup::{find_hub, find_node};
use operations::admin::placement::{self, change_blocker, policy_blocker};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::convert;
use super::routes::{ATTEMPTS_MAX, NodePath};
use crate::App;
use crate::extract::{HubPath, Json, Params};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        place => Need::Hub(Action::Administer),
        replicate => Need::Hub(Action::Administer),
        limit => Need::Node(Action::Administer),
    }
}

/// Sets a task hub's placement constraints.
///
/// Replicas that violate them move.
#[route(
    put, path = "/api/v1/hubs/{hub}/placement",
    tag = "cluster", operation_id = "placeHub",
    params(("hub" = String, Path), PlacementQuery),
    request_body = HubPlacement,
    responses((status = 200, body = Hub))
)]
async fn place(
    State(app): State<App>,
    HubPath(name): HubPath,
    Params(PlacementQuery { force, dry_run }): Params<PlacementQuery>,
    Json(wanted): Json<HubPlacement>,
) -> Result<JsonBody<Hub>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&name))?;
    let layout = app.node()?.layout().await?;
    let (hub, policy) = (find_hub(&layout, &name)?, placement::parse_policy(&wanted)?);
    if !force && let Some(why) = policy_blocker(&layout, hub, &policy) {
        return Err(AdminError::PlacementRejected(why).into());
    }
    let after = HubView { placement: policy.clone(), ..hub.clone() };
    app.check_lock(AdminOp::SetPlacement, &name, dry_run).await?;
    if !dry_run {
        let command = Command::SetPlacementPolicy(SetPlacementPolicy { name, policy });
        change_hub(&app, command).await?.map_err(not_changed)?;
    }
    Ok(JsonBody(crate::convert::hub(&after, None)))
}

async fn change_hub(app: &App, command: Command) -> Result<Result<(), Refusal>, Problem> {
    let reply = app.api.change_access(audited(app.caller()?.name(), command)).await?;
    Ok(if let Reply::Refused(refusal) = reply { Err(refusal) } else { Ok(()) })
}

fn not_changed(refusal: Refusal) -> Problem {
    let code = if refusal == Refusal::NotFound { &codes::HUB_NOT_FOUND } else { barred(refusal) };
    Problem::new(code, refusal.to_string())
}

/// Sets a task hub's replica count and failure level.
///
/// The hub stays online.
#[route(
    put, path = "/api/v1/hubs/{hub}/replication",
    tag = "cluster", operation_id = "replicateHub",
    params(("hub" = String, Path), PlacementQuery),
    request_body = HubReplication,
    responses((status = 200, body = Hub))
)]
async fn replicate(
    State(app): State<App>,
    HubPath(name): HubPath,
    Params(PlacementQuery { force, dry_run }): Params<PlacementQuery>,
    Json(wanted): Json<HubReplication>,
) -> Result<JsonBody<Hub>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&name))?;
    for _ in 0..ATTEMPTS_MAX {
        let layout = app.node()?.layout().await?;
        let hub = find_hub(&layout, &name)?;
        let after = placement::with_replication(wanted, hub)?;
        if !force && let Some(why) = change_blocker(&layout, hub, &after) {
            return Err(AdminError::PlacementRejected(why).into());
        }
        app.check_lock(AdminOp::SetReplication, &name, dry_run).await?;
        // Omitted fields are sent as they were read. The version keeps them from undoing a concurrent change.
        let command = SetReplication { version: Some(layout.cluster_settings.version), ..(&after).into() };
        Box::pin(operations::upgrade::check_replication(app.node()?, &command)).await?;
        let done = if dry_run { Ok(()) } else { change_hub(&app, Command::SetReplication(command)).await? };
        if done != Err(Refusal::PlanOutdated) {
            return done.map(|()| JsonBody(crate::convert::hub(&after, None))).map_err(not_changed);
        }
    }
    Err(not_changed(Refusal::PlanOutdated))
}

/// Sets a node's replica limit.
///
/// Excess replicas move away unless that reduces fault tolerance.
#[route(
    put, path = "/api/v1/nodes/{node}/capacity",
    tag = "cluster", operation_id = "limitNode",
    params(("node" = String, Path)),
    request_body = NodeCapacity,
    responses((status = 200, body = ClusterNode))
)]
async fn limit(
    State(app): State<App>,
    NodePath(node): NodePath,
    Json(limit): Json<NodeCapacity>,
) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let layout = app.node()?.layout().await?;
    let command = Command::SetNodeCapacity(SetNodeCapacity {
        node: find_node(&layout, &node)?.id.0,
        capacity: limit.replicas,
        reserve: limit.effective_reserve(),
    });
    let changed =
        convert::changed(app.node()?.catalog().propose(audited(app.caller()?.name(), command)).await?)?;
    Ok(JsonBody(convert::node(&changed, &layout, &loads(&layout.placements))))
}
