//! Handlers for manual replica changes.
//!
//! They update the desired placement. The partition leader changes membership and never drops a replica that
//! is still needed. Automatic placement may move the replicas again.

use api::{AddReplicaQuery, Partition, RebuildReplica, RebuildReplicaQuery};
use engine::catalog::{Command, PlaceReplicas, Reply};
use node::catalog::access::audited;
use node::replicas::inspector::VotersOf;
use operations::admin::replicas;
use runtime::observe::codes;

use super::routes::partition;
use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![route(add), route(rebuild)]
}

async fn add(
    app: App,
    api::AddReplica { hub, partition: number, query: AddReplicaQuery { on, instead_of, dry_run } }: api::AddReplica,
) -> Result<Partition, Problem> {
    let layout = app.api.layout_with(VotersOf::Hub(hub.clone())).await?;
    let command = replicas::plan_add(&layout, &hub, number, &on, instead_of.as_deref())?;
    place(app, (hub, number), command, dry_run).await
}

async fn rebuild(
    app: App,
    RebuildReplica { hub, partition: number, query: RebuildReplicaQuery { on, dry_run } }: RebuildReplica,
) -> Result<Partition, Problem> {
    let layout = app.api.layout_with(VotersOf::Hub(hub.clone())).await?;
    let command = replicas::plan_rebuild(&layout, &hub, number, &on)?;
    place(app, (hub, number), command, dry_run).await
}

async fn place(
    app: App,
    (hub, number): (String, u32),
    command: PlaceReplicas,
    dry_run: bool,
) -> Result<Partition, Problem> {
    if dry_run {
        return partition(app, api::ShowPartition { hub, partition: number }).await;
    }
    let command = audited(app.caller()?.name(), Command::PlaceReplicas(command));
    if let Reply::Refused(refusal) = app.api.change_access(command).await? {
        return Err(Problem::new(&codes::REPLICAS_STAY, refusal.to_string()));
    }
    partition(app, api::ShowPartition { hub, partition: number }).await.map_err(Problem::after_change)
}
