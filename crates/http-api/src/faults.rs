//! Handlers for faults and drills. A fault that can stop a partition needs the recovery-admin role as well.

use api::{
    BeginDrill, Drill, DrillList, Fault, FaultList, ListDrills, ListFaults, ShowDrill, StartFault, StopFault,
    UpdateDrill,
};
use operations::faults::{self, drills};
use runtime::auth::{Action, Resource};

use super::App;
use super::adapter::route;
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route(list_faults),
        route(start_fault),
        route(stop_fault),
        route(list_drills),
        route(begin_drill),
        route(show_drill),
        route(update_drill),
    ]
}

async fn list_faults(app: App, _: ListFaults) -> Result<FaultList, Problem> {
    Ok(Box::pin(faults::list(app.node()?)).await)
}

async fn start_fault(app: App, StartFault { body: request }: StartFault) -> Result<Fault, Problem> {
    if request.force || request.kind.breaks_quorum() {
        app.allow(Action::Recover, Resource::Node)?;
    }
    Ok(Box::pin(faults::start(&app.backup()?.stores, &request, app.caller()?.name())).await?)
}

async fn stop_fault(app: App, StopFault { number: id }: StopFault) -> Result<(), Problem> {
    Box::pin(faults::stop(app.node()?, id, app.caller()?.name())).await?;
    Ok(())
}

async fn list_drills(app: App, _: ListDrills) -> Result<DrillList, Problem> {
    Ok(drills::list(app.node()?).await?)
}

async fn begin_drill(app: App, BeginDrill { body: request }: BeginDrill) -> Result<Drill, Problem> {
    Ok(Box::pin(drills::begin(app.node()?, request, app.caller()?.name())).await?)
}

async fn show_drill(app: App, ShowDrill { number: id }: ShowDrill) -> Result<Drill, Problem> {
    Ok(drills::show(app.node()?, id).await?)
}

async fn update_drill(
    app: App,
    UpdateDrill { number: id, body: request }: UpdateDrill,
) -> Result<(), Problem> {
    Box::pin(drills::update(app.node()?, id, request, app.caller()?.name())).await?;
    Ok(())
}
