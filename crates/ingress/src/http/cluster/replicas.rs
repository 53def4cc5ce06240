//! The handlers that put a partition's replicas elsewhere because a person wants it.
//!
//! They say to the catalog where replicas are to be. The partition's leader makes it so, and gives up no replica that
//! is still needed. Not here: what is done without anybody asking (`server::node::cluster`), which may move them again.

use api::{AddReplicaQuery, Partition, RebuildReplicaQuery};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::{Command, PlaceReplicas, Reply};
use server::admin::planner::check_unlocked;
use server::admin::replicas;
use server::auth::{Action, Resource};
use server::node::access::audited;
use server::node::layout::VotersOf;
use server::observe::codes;

use super::routes::{PartitionPath, partition};
use crate::http::App;
use crate::http::extract::Params;
use crate::http::permits::Need;
use crate::http::problem::Problem;
use crate::http::route_table::{Route, declare_routes};

pub(in crate::http) fn routes() -> Vec<Route> {
    declare_routes! {
        add => Need::Hub(Action::Administer),
        rebuild => Need::Hub(Action::Administer),
    }
}

/// Gives a partition a replica on a node, in the place of another where it has as many as its task hub wants.
#[utoipa::path(post, path = "/api/v1/hubs/{hub}/partitions/{partition}/add-replica", tag = "cluster", operation_id = "addReplica", params(("hub" = String, Path), ("partition" = u32, Path), AddReplicaQuery), responses((status = 200, body = Partition)))]
async fn add(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
    Params(AddReplicaQuery { on, instead_of, dry_run }): Params<AddReplicaQuery>,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let layout = app.backend.layout_with(VotersOf::Hub(hub.clone())).await?;
    // The catalog cannot tell this from the moves that the cluster makes by itself.
    check_unlocked(&layout)?;
    let command = replicas::plan_add(&layout, &hub, number, &on, instead_of.as_deref())?;
    place(app, (hub, number), command, dry_run).await
}

/// Gives up a replica, so that the partition gets a new one from the others, there or on another node.
#[utoipa::path(post, path = "/api/v1/hubs/{hub}/partitions/{partition}/rebuild", tag = "cluster", operation_id = "rebuildReplica", params(("hub" = String, Path), ("partition" = u32, Path), RebuildReplicaQuery), responses((status = 200, body = Partition)))]
async fn rebuild(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
    Params(RebuildReplicaQuery { on, dry_run }): Params<RebuildReplicaQuery>,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let layout = app.backend.layout_with(VotersOf::Hub(hub.clone())).await?;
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
    if let Reply::Refused(refusal) = app.backend.change_access(command).await? {
        return Err(Problem::new(&codes::REPLICAS_STAY, refusal.to_string()));
    }
    partition(State(app), PartitionPath(hub, number)).await.map_err(Problem::after_change)
}
