//! Handlers that diagnose quorum loss and troubleshoot replicas. None needs a quorum.

use api::{DumpPartition, PartitionDiagnosis, RecoveryStatus, RestartReplicaQuery, ShowRecovery};
use node::replicas::inspector::VotersOf;
use node::replicas::restart::RestartError;
use operations::admin::diagnosis::{self, find_partition};
use operations::admin::lookup::find_node;
use runtime::observe::codes;

use crate::App;
use crate::adapter::{Call, route};
use crate::problem::Problem;
use crate::route_table::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![route(status), route(dump), route(restart)]
}

async fn status(app: App, _: ShowRecovery) -> Result<RecoveryStatus, Problem> {
    Ok(diagnosis::status(app.node()?).await)
}

async fn dump(
    app: App,
    DumpPartition { hub, partition: number }: DumpPartition,
) -> Result<PartitionDiagnosis, Problem> {
    let (layout, _) = app.api.layout_or_cached(VotersOf::Catalog).await?;
    let placement = find_partition(&layout, &hub, number)?;
    Ok(diagnosis::dump(app.node()?, &layout, placement).await)
}

async fn restart(
    app: App,
    api::RestartReplica { hub, partition: number, query: RestartReplicaQuery { on, dry_run } }: api::RestartReplica,
    call: Call,
) -> Result<PartitionDiagnosis, Problem> {
    let (layout, _) = app.api.layout_or_cached(VotersOf::Catalog).await?;
    let group = find_partition(&layout, &hub, number).map(|it| (it.hub, it.partition))?;
    let (node, me) = (app.node()?, app.node()?.gateway().me());
    // A single node is not registered, and goes by its ID.
    let on = match on.filter(|on| node.gateway().is_clustered() || *on != me.to_string()) {
        Some(on) => find_node(&layout, &on)?.id,
        None => me,
    };
    node.restarts().restart_replica(group, on, true).await?;
    if dry_run {
        return dump(app, DumpPartition { hub, partition: number }).await;
    }
    call.audit_or_log(&hub, &format!("partition {number} on node {on}")).await?;
    node.restarts().restart_replica(group, on, false).await?;
    dump(app, DumpPartition { hub, partition: number }).await.map_err(Problem::after_change)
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
