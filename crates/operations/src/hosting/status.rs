//! Combines the catalog's desired state with the nodes' reports, for the API and for health.

use std::time::Duration;

use api::{HealthState, SCHEMA, ServiceInstance, ServiceInstanceState as State, Warning};
use engine::catalog::NodeView;
use engine::catalog::health::{Finding, Health, Kind, Subject};
use engine::catalog::services::Service;
use engine::catalog::services::placement::exclusion;
use node::Node;
use node::catalog::layout::Layout;
use peers::fail_fast;
use procedures::OperationError;
use runtime::config::Config;
use runtime::observe::codes;

use super::calls::{SurveyedHost, survey};
use super::{definition, error, without_output};
use crate::admin::AdminError;
use crate::admin::convert::time;
use crate::admin::lookup::find_node;
use crate::admin::warnings::warning;

/// Longer than an election. After it, reads use this node's copy of the services.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(3);

async fn read_soon(node: &Node) -> Option<Vec<Service>> {
    let read = fail_fast::around(Duration::ZERO, node.catalog().services());
    tokio::time::timeout(CATALOG_TIMEOUT, read).await.ok()?.ok()
}

/// All services, also without the catalog.
pub async fn list(node: &Node) -> Vec<api::Service> {
    let services = read_soon(node).await.unwrap_or_else(|| node.known_services.borrow().clone());
    describe_all(node, &services).await
}

/// A service, also without the catalog. Only the catalog can tell that there is none.
pub async fn find(node: &Node, name: &str) -> Result<Service, OperationError> {
    let cached = node.known_services.borrow().iter().find(|it| it.name == name).cloned();
    let services = match cached {
        Some(cached) => read_soon(node).await.unwrap_or_else(|| vec![cached]),
        None => node.catalog().services().await?,
    };
    services.into_iter().find(|it| it.name == name).ok_or_else(|| error::not_found(name))
}

/// A node by id or name, without the catalog.
pub fn find_host(node: &Node, name: &str) -> Result<NodeView, AdminError> {
    find_node(&Layout { nodes: node.layouts().service_hosts(), ..Layout::default() }, name).cloned()
}

/// The state of each of a service's assignments. Failures omit the process's output, so they can be stored.
pub async fn instances(node: &Node, service: &Service) -> Vec<ServiceInstance> {
    let mut instances: Vec<_> =
        survey(node).await.iter().filter_map(|host| assigned_instance(service, host)).collect();
    for failure in instances.iter_mut().filter_map(|it| it.last_failure.as_mut()) {
        if without_output(failure) != failure.as_str() {
            *failure = format!("{}; see `outlast service logs {}`", without_output(failure), service.name);
        }
    }
    instances
}

/// A service with its instances and warnings.
pub async fn describe(node: &Node, service: &Service) -> api::Service {
    let hosts = survey(node).await;
    let mut described = summarize(service, &node.known_services.borrow(), &hosts);
    // Advice about the configuration, which does not affect health.
    if service.instances == 1 && service.deleted.is_none() {
        let detail = format!(
            "service {}: with one instance, it is unavailable while that restarts or moves",
            service.name
        );
        described.warnings.push(warning(&codes::SERVICE_SINGLE_INSTANCE, detail));
    }
    described
}

async fn describe_all(node: &Node, services: &[Service]) -> Vec<api::Service> {
    let hosts = if services.is_empty() { Vec::new() } else { survey(node).await };
    services.iter().map(|service| summarize(service, services, &hosts)).collect()
}

async fn describe_active(node: &Node) -> Vec<api::Service> {
    let mut services = node.known_services.borrow().clone();
    services.retain(|it| it.deleted.is_none());
    describe_all(node, &services).await
}

/// The warnings of all services, for `outlast status`. They omit output, which may quote a payload.
pub async fn warnings(node: &Node) -> Vec<Warning> {
    let all = describe_active(node).await.into_iter().flat_map(|service| service.warnings);
    all.map(|it| Warning { detail: without_output(&it.detail).to_owned(), ..it }).collect()
}

/// Findings about the cluster, with the property `service/NAME`. Drill reports store them, so they omit output.
pub async fn health(node: &Node) -> Vec<(Subject, Finding)> {
    let mut findings = Vec::new();
    for service in describe_active(node).await {
        let health = if service.health == HealthState::Error { Health::Error } else { Health::Warning };
        let mut details: Vec<_> =
            service.warnings.iter().map(|it| without_output(&it.detail).to_owned()).collect();
        if details.is_empty() && service.health != HealthState::Ok {
            details.push(format!("service {}: no instance is ready yet", service.name));
        }
        for detail in details {
            findings.push((
                Kind::Cluster.into(),
                Finding::own(&format!("service/{}", service.name), health, detail),
            ));
        }
    }
    findings
}

/// The notice for a node with `hosting.allow_same_user`.
pub fn isolation_notice(config: &Config) -> Option<Warning> {
    let detail = "hosting.allow_same_user is set, so services are not isolated from this node";
    (config.hosting.enabled && config.hosting.allow_same_user)
        .then(|| warning(&codes::HOSTING_NOT_ISOLATED, detail.to_owned()))
}

fn reported_instance(service: &Service, host: &SurveyedHost) -> Option<ServiceInstance> {
    let reported = host.report.as_ref()?.instances.get(&service.name)?;
    Some(ServiceInstance { node: host.view.name.clone(), node_id: host.view.id.0, ..reported.clone() })
}

fn assigned_instance(service: &Service, host: &SurveyedHost) -> Option<ServiceInstance> {
    let desired_version = service.version_on(host.view.id)?.number;
    let instance = reported_instance(service, host).unwrap_or_else(|| ServiceInstance {
        node: host.view.name.clone(),
        node_id: host.view.id.0,
        state: if host.report.is_some() { State::Pending } else { State::Unknown },
        ..ServiceInstance::default()
    });
    Some(ServiceInstance { desired_version, ..instance })
}

/// Why a node cannot have an instance, if it cannot.
fn obstacle(service: &Service, all: &[Service], host: &SurveyedHost) -> Option<String> {
    let why = exclusion(service, &host.view).or(match &host.report {
        Some(report) => (!report.enabled).then_some("has hosting disabled"),
        None => service.version_on(host.view.id).is_none().then_some("is unreachable"),
    });
    let why = why.map(str::to_owned).or_else(|| host.shortage(service, all))?;
    Some(format!("; {} {why}", host.view.name))
}

fn instance_warning(service: &str, instance: &ServiceInstance) -> Option<Warning> {
    let ServiceInstance { node, restarts, .. } = instance;
    if instance.state == State::Unknown {
        return Some(warning(
            &codes::SERVICE_SHORT,
            format!("service {service}: node {node} does not respond"),
        ));
    }
    let why = instance.last_failure.as_ref().filter(|_| instance.failing)?;
    Some(warning(
        &codes::SERVICE_FAILING,
        format!("service {service} on {node} (restarts: {restarts}): {why}"),
    ))
}

/// The node that an instance has left, because it kept failing there.
fn departure_warning(service: &Service, host: &SurveyedHost) -> Option<Warning> {
    let cause = host.failure(service).filter(|_| service.version_on(host.view.id).is_none())?;
    let detail = format!("service {} left {}, where it kept failing: {cause}", service.name, host.view.name);
    Some(warning(&codes::SERVICE_FAILING, detail))
}

pub(super) fn summarize(service: &Service, all: &[Service], hosts: &[SurveyedHost]) -> api::Service {
    let name = &service.name;
    let mut instances: Vec<_> = hosts.iter().filter_map(|host| assigned_instance(service, host)).collect();
    let mut warnings: Vec<_> = instances.iter().filter_map(|it| instance_warning(name, it)).collect();
    let obstacles: Vec<_> = hosts.iter().filter_map(|host| obstacle(service, all, host)).collect();
    let eligible = hosts.len() - obstacles.len();
    let desired = if service.deleted.is_some() {
        0
    } else {
        usize::try_from(service.instances).unwrap_or(eligible.max(1))
    };
    if eligible < desired {
        let detail =
            format!("service {name}: too few eligible nodes, {eligible} of {desired}{}", obstacles.concat());
        warnings.push(warning(&codes::SERVICE_SHORT, detail));
    }
    let ready = instances.iter().filter(|it| it.state == State::Ready).count();
    warnings.extend(hosts.iter().filter_map(|host| departure_warning(service, host)).filter(|_| desired > 0));
    let is_absent = ready == 0 && desired > 0;
    let is_starting = eligible > 0
        && (instances.is_empty() || instances.iter().any(|it| it.state != State::Unknown))
        && warnings.iter().all(|it| it.code != codes::SERVICE_FAILING.id);
    let health = if is_absent && !is_starting {
        warnings.push(warning(&codes::SERVICE_DOWN, format!("service {name} has no ready instance")));
        HealthState::Error
    } else if is_absent || !warnings.is_empty() {
        HealthState::Warning
    } else {
        HealthState::Ok
    };
    let unassigned = hosts.iter().filter(|host| service.version_on(host.view.id).is_none());
    let is_spare =
        |host: &&SurveyedHost| host.failure(service).is_none() && obstacle(service, all, host).is_none();
    let spare_nodes = unassigned.clone().filter(is_spare).count();
    let leaving = unassigned.filter_map(|host| reported_instance(service, host));
    instances.extend(leaving.map(|it| ServiceInstance { state: State::Stopping, ..it }));
    api::Service {
        schema: SCHEMA,
        name: name.clone(),
        health,
        instance_count: service.instances,
        desired,
        ready,
        spare_nodes,
        labels: service.labels.clone(),
        version: service.current,
        versions: service.versions.iter().map(definition::describe).collect(),
        instances,
        warnings,
        deleted_at: service.deleted.map(|at| time(at.into())),
    }
}
