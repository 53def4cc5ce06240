//! Handlers for the decision after data loss, broken relations and recovery policies.

use api::{
    BrokenRelations, DecideRecovery, ListBrokenRelations, Recovery, RecoveryPolicy, SetRecoveryPolicy,
    ShowRecoveryPolicy,
};
use operations::recovery;

use super::App;
use super::adapter::route;
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(decide), route(relations), route(show_policy), route(set_policy)]
}

async fn decide(
    app: App,
    DecideRecovery { number: id, body: request }: DecideRecovery,
) -> Result<Recovery, Problem> {
    let node = app.node()?;
    let job = Box::pin(recovery::decide(node, id.into(), request, app.caller()?.name())).await?;
    Ok(recovery::receipt(&job, &node.layouts().cached()))
}

async fn relations(
    app: App,
    ListBrokenRelations { hub }: ListBrokenRelations,
) -> Result<BrokenRelations, Problem> {
    Ok(Box::pin(recovery::broken_relations(app.node()?, &hub)).await?)
}

async fn show_policy(
    app: App,
    ShowRecoveryPolicy { hub }: ShowRecoveryPolicy,
) -> Result<RecoveryPolicy, Problem> {
    Ok(recovery::describe_policy(&app.node()?.hubs().current(&hub).await?.0))
}

async fn set_policy(
    app: App,
    SetRecoveryPolicy { hub, body: change }: SetRecoveryPolicy,
) -> Result<RecoveryPolicy, Problem> {
    Ok(Box::pin(recovery::set_policy(app.node()?, &hub, &change, app.caller()?.name())).await?)
}
