//! Handlers for links to other clusters.
//!
//! Creating a link names a location, and a failover can lose data, so both need the recovery-admin role without a hub
//! scope. So does deleting one. A switchover loses nothing, and is open to the hub's operators.

use api::{
    AttestLinkReceipt, CreateLink, DeleteLink, FailOver, FailoverPlan, HubLink, LinkList, LinkReceipt,
    ListLinks, PlanFailover, ShowLink, ShowLinkReceipt, SwitchOver,
};
use runtime::auth::{Action, Resource};

use super::App;
use super::adapter::route;
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route(list),
        route(show),
        route(create),
        route(remove),
        route(switch_over),
        route(plan_failover),
        route(fail_over),
        route(receipt),
        route(attest_receipt),
    ]
}

async fn list(app: App, _: ListLinks) -> Result<LinkList, Problem> {
    Ok(app.backup()?.links.reporter.list_links().await?)
}

async fn show(app: App, ShowLink { hub }: ShowLink) -> Result<HubLink, Problem> {
    Ok(Box::pin(app.backup()?.links.reporter.show_link(&hub)).await?)
}

async fn create(app: App, CreateLink { hub, body: request }: CreateLink) -> Result<HubLink, Problem> {
    let (service, archive) = (app.backup()?, request.archive.as_deref());
    Ok(Box::pin(service.links.creator.create_link(&hub, &request.from, archive, app.caller()?.name()))
        .await?)
}

async fn remove(app: App, DeleteLink { hub, query }: DeleteLink) -> Result<(), Problem> {
    app.backup()?.links.remover.delete_link(&hub, &query, app.caller()?.name()).await?;
    Ok(())
}

async fn switch_over(app: App, SwitchOver { hub, body: request }: SwitchOver) -> Result<HubLink, Problem> {
    if request.ignore_unreachable {
        app.allow(Action::Recover, Resource::Hub(&hub))?;
    }
    Ok(Box::pin(app.backup()?.links.transfers.switch_over(&hub, &request, app.caller()?.name())).await?)
}

async fn plan_failover(app: App, PlanFailover { hub, query }: PlanFailover) -> Result<FailoverPlan, Problem> {
    Ok(Box::pin(app.backup()?.links.transfers.plan_failover(&hub, query.without_store)).await?)
}

async fn fail_over(app: App, FailOver { hub, body: request }: FailOver) -> Result<HubLink, Problem> {
    Ok(Box::pin(app.backup()?.links.transfers.fail_over(&hub, &request, app.caller()?.name())).await?)
}

async fn receipt(
    app: App,
    ShowLinkReceipt { hub, number: id }: ShowLinkReceipt,
) -> Result<LinkReceipt, Problem> {
    Ok(Box::pin(app.backup()?.links.reporter.link_receipt(&hub, id)).await?)
}

async fn attest_receipt(
    app: App,
    AttestLinkReceipt { hub, number: id }: AttestLinkReceipt,
) -> Result<LinkReceipt, Problem> {
    Ok(app.backup()?.links.transfers.attest_link_receipt(&hub, id, app.caller()?.name()).await?)
}
