//! Handlers for manual replica changes.
//!
//! They update the desired placement. The partition leader changes membership and never drops a replica that
//! is still needed. Automatic placement may move the replicas again.

use api::{AddReplicaQuery, Partition, RebuildReplicaQuery};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::AdminOp;
use engine::catalog::{Command, PlaceReplicas, Reply};
use node::catalog::access::audited;
use node::catalog::layout::VotersOf;
use operations::admin::replicas;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::routes::{PartitionPath, partition};
use crate::App;
use crate::extract::Params;
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        add => Need::Hub(Action::Administer),
        rebuild => Need::Hub(Action::Administer),
    }
}

/// Adds a replica to a partition.
///
/// At the target count, it must replace another.
#[route(
    post, path = "/api/v1/hubs/{hub}/partitions/{partition}/add-replica",
    tag = "cluster", operation_id = "addReplica",
    params(("hub" = String, Path), ("partition" = u32, Path), AddReplicaQuery),
    responses((status = 200, body = Partition))
)]
async fn add(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
    Params(AddReplicaQuery { on, instead_of, dry_run }): Params<AddReplicaQuery>,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let layout = app.api.layout_with(VotersOf::Hub(hub.clone())).await?;
    // Checked here because the catalog cannot distinguish this from an automatic move.
    app.check_lock(AdminOp::AddReplica, &format!("{hub}/{number}"), dry_run).await?;
    let command = replicas::plan_add(&layout, &hub, number, &on, instead_of.as_deref())?;
    place(app, (hub, number), command, dry_run).await
}

/// Rebuilds a replica from the others.
///
/// The new replica may be placed on a different node.
#[route(
    post, path = "/api/v1/hubs/{hub}/partitions/{partition}/rebuild",
    tag = "cluster", operation_id = "rebuildReplica",
    params(("hub" = String, Path), ("partition" = u32, Path), RebuildReplicaQuery),
    responses((status = 200, body = Partition))
)]
async fn rebuild(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
    Params(RebuildReplicaQuery { on, dry_run }): Params<RebuildReplicaQuery>,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let layout = app.api.layout_with(VotersOf::Hub(hub.clone())).await?;
    let command = replicas::plan_rebuild(&layout, &hub, number, &on)?;
    place(app, (hub, number), command, dry_run).await
}

async fn place(
    app: App,
    (hub, number): (String, u32),
    command: PlaceReplicas,
    dry_run: bool,
) -> Result<JsonBody<Partition>, Problem> {
    if dry_run {
        return partition(State(app), PartitionPath(hub, number)).await;
    }
    let command = audited(app.caller()?.name(), Command::PlaceReplicas(command));
    if let Reply::Refused(refusal) = app.api.change_access(command).await? {
        return Err(Problem::new(&codes::REPLICAS_STAY, refusal.to_string()));
    }
    partition(State(app), PartitionPath(hub, number)).await.map_err(Problem::after_change)
}
