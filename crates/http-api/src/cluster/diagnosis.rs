//! Handlers that diagnose quorum loss and troubleshoot replicas. None needs a quorum.

use api::{PartitionDiagnosis, RecoveryStatus, RestartReplicaQuery};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::AdminOp;
use node::catalog::layout::VotersOf;
use node::replicas::restart::RestartError;
use operations::admin::diagnosis::{self, find_partition};
use operations::admin::lookup::find_node;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::routes::PartitionPath;
use crate::App;
use crate::extract::Params;
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        status => Need::Node(Action::Read),
        dump => Need::Hub(Action::Read),
        restart => Need::Hub(Action::Administer),
    }
}

/// Lists the partitions without a quorum, running recoveries and pending data-loss decisions.
///
/// Any node responds within two seconds, even without quorum.
#[route(
    get, path = "/api/v1/recovery",
    tag = "cluster", operation_id = "showRecoveryStatus",
    responses((status = 200, body = RecoveryStatus))
)]
async fn status(State(app): State<App>) -> Result<JsonBody<RecoveryStatus>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(diagnosis::status(app.node()?).await))
}

/// Returns the Raft state of every replica of a partition.
#[route(
    get, path = "/api/v1/hubs/{hub}/partitions/{partition}/dump",
    tag = "cluster", operation_id = "dumpPartition",
    params(("hub" = String, Path), ("partition" = u32, Path)),
    responses((status = 200, body = PartitionDiagnosis))
)]
async fn dump(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
) -> Result<JsonBody<PartitionDiagnosis>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let (layout, _) = app.api.layout_or_cached(VotersOf::Catalog).await?;
    let placement = find_partition(&layout, &hub, number)?;
    Ok(JsonBody(diagnosis::dump(app.node()?, &layout, placement).await))
}

/// Closes a replica and opens it again from its disk.
///
/// No acknowledged write is lost. If it leads, an election follows and work in flight is redelivered.
#[route(
    post, path = "/api/v1/hubs/{hub}/partitions/{partition}/restart",
    tag = "cluster", operation_id = "restartReplica",
    params(("hub" = String, Path), ("partition" = u32, Path), RestartReplicaQuery),
    responses((status = 200, body = PartitionDiagnosis))
)]
async fn restart(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
    Params(RestartReplicaQuery { on, dry_run }): Params<RestartReplicaQuery>,
) -> Result<JsonBody<PartitionDiagnosis>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let (layout, _) = app.api.layout_or_cached(VotersOf::Catalog).await?;
    let group = find_partition(&layout, &hub, number).map(|it| (it.hub, it.partition))?;
    let (node, me) = (app.node()?, app.node()?.gateway().me());
    // A single node is not registered, and goes by its ID.
    let on = match on.filter(|on| node.is_one_of_several() || *on != me.to_string()) {
        Some(on) => find_node(&layout, &on)?.id,
        None => me,
    };
    node.restart_replica(group, on, true).await?;
    if dry_run {
        return dump(State(app), PartitionPath(hub, number)).await;
    }
    app.note_or_log(AdminOp::RestartReplica, &hub, &format!("partition {number} on node {on}")).await?;
    node.restart_replica(group, on, false).await?;
    dump(State(app), PartitionPath(hub, number)).await.map_err(Problem::after_change)
}

impl From<RestartError> for Problem {
    fn from(error: RestartError) -> Self {
        let code = match error {
            RestartError::Refused(_) => &codes::RESTART_REFUSED,
            RestartError::Unconfirmed => &codes::OUTCOME_UNKNOWN,
        };
        Self::new(code, error.to_string()).with_next(codes::RESTART_REFUSED.next)
    }
}
