//! Handlers for hosted services.

use api::{
    CreateService, DeleteService, ListServices, ResolveService, SCHEMA, ScaleService, Service,
    ServiceEndpoints, ServiceInstanceState, ServiceList, ServiceLogs, ShowService, ShowServiceLogs,
    UndeleteService,
};
use operations::hosting::{self, StopMode};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::App;
use super::adapter::{Call, route};
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route(list),
        route(create),
        route(show),
        route(delete),
        route(undelete),
        route(scale),
        route(restart),
        route(logs),
        route(resolve),
    ]
}

/// Cuts the process's output from failures, unless the caller is a deployer. No other role can learn a service's secrets.
fn hide_output<'a>(app: &App, failures: impl Iterator<Item = &'a mut String>) {
    if app.allow(Action::Deploy, Resource::Node).is_err() {
        for failure in failures {
            *failure = hosting::without_output(failure).to_owned();
        }
    }
}

fn failures(service: &mut Service) -> impl Iterator<Item = &mut String> {
    let of_instances = service.instances.iter_mut().filter_map(|it| it.last_failure.as_mut());
    of_instances.chain(service.warnings.iter_mut().map(|it| &mut it.detail))
}

async fn list(app: App, _: ListServices) -> Result<ServiceList, Problem> {
    let mut services = hosting::list(app.node()?).await;
    hide_output(&app, services.iter_mut().flat_map(failures));
    Ok(ServiceList { schema: SCHEMA, services })
}

async fn create(app: App, CreateService { body: new }: CreateService) -> Result<Service, Problem> {
    let node = app.node()?;
    let service = hosting::create(node, new, app.caller()?.name()).await?;
    Ok(hosting::describe(node, &service).await)
}

async fn show(app: App, ShowService { service: name }: ShowService) -> Result<Service, Problem> {
    let node = app.node()?;
    let service = hosting::find(node, &name).await?;
    let mut described = hosting::describe(node, &service).await;
    hide_output(&app, failures(&mut described));
    Ok(described)
}

async fn delete(app: App, DeleteService { service: name, query }: DeleteService) -> Result<Service, Problem> {
    let node = app.node()?;
    let service = hosting::delete(node, &name, query.purge, app.caller()?.name()).await?;
    Ok(hosting::describe(node, &service).await)
}

async fn undelete(app: App, UndeleteService { service: name }: UndeleteService) -> Result<Service, Problem> {
    let node = app.node()?;
    let service = hosting::undelete(node, &name, app.caller()?.name()).await?;
    Ok(hosting::describe(node, &service).await)
}

async fn scale(
    app: App,
    ScaleService { service: name, body: change }: ScaleService,
) -> Result<Service, Problem> {
    let node = app.node()?;
    let service = hosting::scale(node, &name, change, app.caller()?.name()).await?;
    Ok(hosting::describe(node, &service).await)
}

async fn restart(
    app: App,
    api::RestartService { service: name, query }: api::RestartService,
    call: Call,
) -> Result<(), Problem> {
    let node = app.node()?;
    let service = hosting::find(node, &name).await?;
    let host = hosting::find_host(node, &query.node)?;
    if service.version_on(host.id).is_none() {
        return Err(Problem::new(
            &codes::SERVICE_NOT_FOUND,
            format!("service {name:?} has no instance on node {}", host.name),
        ));
    }
    Box::pin(hosting::check_restart(node, &service, host.id)).await?;
    call.audit_or_log(&name, &host.name).await?;
    if !hosting::restart(node, &name, host.id, StopMode::Graceful).await {
        return Err(Problem::new(
            &codes::OUTCOME_UNKNOWN,
            format!("node {} did not confirm the restart", host.name),
        ));
    }
    Ok(())
}

async fn logs(
    app: App,
    ShowServiceLogs { service: name, query }: ShowServiceLogs,
) -> Result<ServiceLogs, Problem> {
    let node = app.node()?;
    let service = hosting::find(node, &name).await?;
    Ok(hosting::logs(node, &service, &query).await?)
}

async fn resolve(
    app: App,
    ResolveService { service: name }: ResolveService,
) -> Result<ServiceEndpoints, Problem> {
    let node = app.node()?;
    let service = hosting::find(node, &name).await?;
    app.allow(Action::Read, service.definition().map_or(Resource::Node, |it| Resource::Hub(&it.hub)))?;
    let mut endpoints = hosting::instances(node, &service).await;
    endpoints.retain(|it| it.state == ServiceInstanceState::Ready);
    // The cause of a failure needs a cluster-wide credential.
    endpoints.iter_mut().for_each(|it| it.last_failure = None);
    Ok(ServiceEndpoints { schema: SCHEMA, endpoints })
}
