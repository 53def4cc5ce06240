//! Handlers for rolling upgrades and for the hold on the cluster version.

use api::{
    ControlServiceUpgrade, ControlUpgrade, FinalizeUpgrade, HoldUpgrade, NextUpgradeStep, RollingUpgrade,
    ShowRollingUpgrade, ShowUpgrade, UpgradeCluster, UpgradeService, UpgradeStatus, UpgradeStep,
};
use operations::upgrade;

use super::App;
use super::adapter::route;
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route(show),
        route(hold),
        route(finalize),
        route(upgrade_cluster),
        route(upgrade_service),
        route(show_rolling),
        route(intervene),
        route(intervene_in_service),
        route(next_step),
    ]
}

async fn show(app: App, _: ShowUpgrade) -> Result<UpgradeStatus, Problem> {
    Ok(Box::pin(upgrade::status(app.node()?)).await?)
}

async fn hold(app: App, _: HoldUpgrade) -> Result<UpgradeStatus, Problem> {
    app.node()?.upgrade().hold(app.caller()?.name()).await?;
    show(app, ShowUpgrade {}).await.map_err(Problem::after_change)
}

async fn finalize(app: App, _: FinalizeUpgrade) -> Result<UpgradeStatus, Problem> {
    Ok(Box::pin(upgrade::finalize(app.node()?, app.caller()?.name())).await?)
}

async fn upgrade_cluster(
    app: App,
    UpgradeCluster { body: request }: UpgradeCluster,
) -> Result<RollingUpgrade, Problem> {
    Ok(Box::pin(upgrade::upgrade_cluster(app.node()?, request, app.caller()?.name())).await?)
}

async fn upgrade_service(
    app: App,
    UpgradeService { service, body: request }: UpgradeService,
) -> Result<RollingUpgrade, Problem> {
    Ok(Box::pin(upgrade::upgrade_service(app.node()?, &service, &request, app.caller()?.name())).await?)
}

async fn show_rolling(
    app: App,
    ShowRollingUpgrade { number: id }: ShowRollingUpgrade,
) -> Result<RollingUpgrade, Problem> {
    Ok(Box::pin(upgrade::show(app.node()?, id.into())).await?)
}

async fn intervene(
    app: App,
    ControlUpgrade { body: request }: ControlUpgrade,
) -> Result<RollingUpgrade, Problem> {
    Ok(Box::pin(upgrade::intervene(app.node()?, None, &request, app.caller()?.name())).await?)
}

async fn intervene_in_service(
    app: App,
    ControlServiceUpgrade { service, body: request }: ControlServiceUpgrade,
) -> Result<RollingUpgrade, Problem> {
    Ok(Box::pin(upgrade::intervene(app.node()?, Some(&service), &request, app.caller()?.name())).await?)
}

async fn next_step(app: App, NextUpgradeStep { query }: NextUpgradeStep) -> Result<UpgradeStep, Problem> {
    Ok(Box::pin(upgrade::next_step(app.node()?, &query)).await?)
}
