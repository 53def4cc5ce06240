//! Handlers for hosted services.

use api::{
    DeleteServiceQuery, NewService, RestartServiceQuery, SCHEMA, Service, ServiceEndpoints,
    ServiceInstanceState, ServiceList, ServiceLogQuery, ServiceLogs, ServiceScale,
};
use axum::Json as JsonBody;
use axum::extract::{FromRequestParts, State};
use engine::catalog::AdminOp;
use http::StatusCode;
use http::request::Parts;
use operations::hosting::{self, StopMode};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::App;
use super::extract::{Json, Params, path_values};
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Node(Action::Read),
        create => Need::Node(Action::Deploy),
        show => Need::Node(Action::Read),
        delete => Need::Node(Action::Deploy),
        undelete => Need::Node(Action::Deploy),
        scale => Need::Node(Action::Deploy),
        restart => Need::Node(Action::Deploy),
        logs => Need::Node(Action::Deploy),
        resolve => Need::Somewhere(Action::Read),
    }
}

/// `{service}` of a path.
#[derive(Debug)]
pub(super) struct ServicePath(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for ServicePath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        Ok(Self(path_values(parts, state).await?.remove("service").unwrap_or_default()))
    }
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

/// Lists hosted services, including deleted ones.
///
/// Without a catalog quorum, the node lists the services that it last read.
#[route(
    get, path = "/api/v1/services",
    tag = "services", operation_id = "listServices",
    responses((status = 200, body = ServiceList))
)]
async fn list(State(app): State<App>) -> Result<JsonBody<ServiceList>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let mut services = hosting::list(app.node()?).await;
    hide_output(&app, services.iter_mut().flat_map(failures));
    Ok(JsonBody(ServiceList { schema: SCHEMA, services }))
}

/// Creates a service.
///
/// Its instances start in the background.
#[route(
    post, path = "/api/v1/services",
    tag = "services", operation_id = "createService",
    request_body = NewService,
    responses((status = 201, body = Service))
)]
async fn create(
    State(app): State<App>,
    Json(new): Json<NewService>,
) -> Result<(StatusCode, JsonBody<Service>), Problem> {
    app.allow(Action::Deploy, Resource::Node)?;
    let node = app.node()?;
    let service = hosting::create(node, new, app.caller()?.name()).await?;
    Ok((StatusCode::CREATED, JsonBody(hosting::describe(node, &service).await)))
}

/// Returns a service and its instances.
#[route(
    get, path = "/api/v1/services/{service}",
    tag = "services", operation_id = "showService",
    params(("service" = String, Path)),
    responses((status = 200, body = Service))
)]
async fn show(State(app): State<App>, ServicePath(name): ServicePath) -> Result<JsonBody<Service>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let node = app.node()?;
    let service = hosting::find(node, &name).await?;
    let mut described = hosting::describe(node, &service).await;
    hide_output(&app, failures(&mut described));
    Ok(JsonBody(described))
}

/// Stops and deletes a service.
///
/// It can be undeleted unless `purge` is set.
#[route(
    delete, path = "/api/v1/services/{service}",
    tag = "services", operation_id = "deleteService",
    params(("service" = String, Path), DeleteServiceQuery),
    responses((status = 200, body = Service))
)]
async fn delete(
    State(app): State<App>,
    ServicePath(name): ServicePath,
    Params(query): Params<DeleteServiceQuery>,
) -> Result<JsonBody<Service>, Problem> {
    app.allow(Action::Deploy, Resource::Node)?;
    let node = app.node()?;
    let service = hosting::delete(node, &name, query.purge, app.caller()?.name()).await?;
    Ok(JsonBody(hosting::describe(node, &service).await))
}

/// Starts a deleted service again.
#[route(
    post, path = "/api/v1/services/{service}/undelete",
    tag = "services", operation_id = "undeleteService",
    params(("service" = String, Path)),
    responses((status = 200, body = Service))
)]
async fn undelete(
    State(app): State<App>,
    ServicePath(name): ServicePath,
) -> Result<JsonBody<Service>, Problem> {
    app.allow(Action::Deploy, Resource::Node)?;
    let node = app.node()?;
    let service = hosting::undelete(node, &name, app.caller()?.name()).await?;
    Ok(JsonBody(hosting::describe(node, &service).await))
}

/// Changes the instance count or the eligible nodes.
#[route(
    post, path = "/api/v1/services/{service}/scale",
    tag = "services", operation_id = "scaleService",
    params(("service" = String, Path)),
    request_body = ServiceScale,
    responses((status = 200, body = Service))
)]
async fn scale(
    State(app): State<App>,
    ServicePath(name): ServicePath,
    Json(change): Json<ServiceScale>,
) -> Result<JsonBody<Service>, Problem> {
    app.allow(Action::Deploy, Resource::Node)?;
    let node = app.node()?;
    let service = hosting::scale(node, &name, change, app.caller()?.name()).await?;
    Ok(JsonBody(hosting::describe(node, &service).await))
}

/// Restarts the instance on one node.
///
/// It needs no catalog quorum.
#[route(
    post, path = "/api/v1/services/{service}/restart",
    tag = "services", operation_id = "restartService",
    params(("service" = String, Path), RestartServiceQuery),
    responses((status = 204, description = "The restart has begun"))
)]
async fn restart(
    State(app): State<App>,
    ServicePath(name): ServicePath,
    Params(query): Params<RestartServiceQuery>,
) -> Result<StatusCode, Problem> {
    app.allow(Action::Deploy, Resource::Node)?;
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
    app.note_or_log(AdminOp::RestartService, &name, &host.name).await?;
    if !hosting::restart(node, &name, host.id, StopMode::Graceful).await {
        return Err(Problem::new(
            &codes::OUTCOME_UNKNOWN,
            format!("node {} did not confirm the restart", host.name),
        ));
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Returns the recent output of a service's instances.
#[route(
    get, path = "/api/v1/services/{service}/logs",
    tag = "services", operation_id = "serviceLogs",
    params(("service" = String, Path), ServiceLogQuery),
    responses((status = 200, body = ServiceLogs))
)]
async fn logs(
    State(app): State<App>,
    ServicePath(name): ServicePath,
    Params(query): Params<ServiceLogQuery>,
) -> Result<JsonBody<ServiceLogs>, Problem> {
    app.allow(Action::Deploy, Resource::Node)?;
    let node = app.node()?;
    let service = hosting::find(node, &name).await?;
    Ok(JsonBody(hosting::logs(node, &service, &query).await?))
}

/// Returns the ready instances and their addresses.
///
/// A credential for the service's task hub is enough, so services of one hub can find each other.
#[route(
    get, path = "/api/v1/services/{service}/endpoints",
    tag = "services", operation_id = "resolveService",
    params(("service" = String, Path)),
    responses((status = 200, body = ServiceEndpoints))
)]
async fn resolve(
    State(app): State<App>,
    ServicePath(name): ServicePath,
) -> Result<JsonBody<ServiceEndpoints>, Problem> {
    let node = app.node()?;
    let service = hosting::find(node, &name).await?;
    app.allow(Action::Read, service.definition().map_or(Resource::Node, |it| Resource::Hub(&it.hub)))?;
    let mut endpoints = hosting::instances(node, &service).await;
    endpoints.retain(|it| it.state == ServiceInstanceState::Ready);
    // The cause of a failure needs a cluster-wide credential.
    endpoints.iter_mut().for_each(|it| it.last_failure = None);
    Ok(JsonBody(ServiceEndpoints { schema: SCHEMA, endpoints }))
}
