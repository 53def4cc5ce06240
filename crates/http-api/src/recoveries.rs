//! Handlers that plan, start and follow recoveries from quorum loss, and resolve parked messages.
//!
//! A recovery can remove nodes and raise the cluster version, so it needs the recovery-admin role without a hub scope.

use api::{
    ListParkedMessages, ListRecoveries, ParkedMessageList, PlanRecovery, Recovery, RecoveryList,
    RecoveryPlan, ResolveParkedMessages, SCHEMA, ShowRecoveryReceipt, StartRecovery,
};
use operations::recovery;
use runtime::observe::codes;

use super::App;
use super::adapter::route;
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(plan), route(start), route(list), route(show), route(list_parked), route(resolve_parked)]
}

async fn plan(app: App, PlanRecovery { hub, body: request }: PlanRecovery) -> Result<RecoveryPlan, Problem> {
    Ok(Box::pin(recovery::plan(&app.backup()?.host, &request, &hub)).await?.describe())
}

async fn start(app: App, StartRecovery { hub, body: request }: StartRecovery) -> Result<Recovery, Problem> {
    let service = app.backup()?;
    let Some(hash) = &request.plan else {
        return Err(Problem::new(
            &codes::RECOVERY_REFUSED,
            "plan the recovery first, and pass its hash as `plan`",
        ));
    };
    if let Some(started) = receipts(&app).await?.into_iter().find(|it| it.hub == hub && it.plan == *hash) {
        return Ok(started);
    }
    let plan = Box::pin(recovery::plan(&service.host, &request, &hub)).await?;
    let job = Box::pin(recovery::start(service.stores.node(), &plan, app.caller()?.name())).await?;
    Ok(recovery::receipt(&job, &plan.layout))
}

async fn list(app: App, _: ListRecoveries) -> Result<RecoveryList, Problem> {
    Ok(RecoveryList { schema: SCHEMA, recoveries: receipts(&app).await? })
}

async fn show(
    app: App,
    ShowRecoveryReceipt { number: id }: ShowRecoveryReceipt,
) -> Result<Recovery, Problem> {
    let node = app.node()?;
    let found = node.catalog().recoveries().await?.into_iter().find(|it| it.id == id);
    let job = found
        .ok_or_else(|| Problem::new(&codes::RECOVERY_NOT_FOUND, format!("there is no recovery {id}")))?;
    let missed = recovery::missed(&app.backup()?.stores, &job).await?;
    let mut receipt = recovery::receipt(&job, &node.layouts().cached());
    let next = app.backup()?.freezer.remaining_freeze(&job).await.or(receipt.next.take());
    Ok(Recovery { next, missed, ..receipt })
}

async fn receipts(app: &App) -> Result<Vec<Recovery>, Problem> {
    let node = app.node()?;
    let (jobs, layout) = (node.catalog().recoveries().await?, node.layouts().cached());
    Ok(jobs.iter().map(|job| recovery::receipt(job, &layout)).collect())
}

async fn list_parked(
    app: App,
    ListParkedMessages { hub }: ListParkedMessages,
) -> Result<ParkedMessageList, Problem> {
    Ok(ParkedMessageList { schema: SCHEMA, messages: recovery::parked_messages(app.node()?, &hub).await? })
}

async fn resolve_parked(
    app: App,
    ResolveParkedMessages { hub, body: request }: ResolveParkedMessages,
) -> Result<ParkedMessageList, Problem> {
    let messages =
        Box::pin(recovery::resolve_parked(app.node()?, &hub, &request, app.caller()?.name())).await?;
    Ok(ParkedMessageList { schema: SCHEMA, messages })
}
