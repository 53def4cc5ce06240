//! Validates changes to services and proposes them. Direct operations and `cluster apply` share the rules.

use api::{NewService, PlannedChange, ServiceScale, ServiceSpec, Specification};
use engine::catalog::services::placement::exclusion;
use engine::catalog::services::{ChangeService, SERVICES_MAX, Service, ServiceAction};
use engine::catalog::{Command, Refusal, Reply};
use node::catalog::access::{audited, barred};
use node::{HUB_DEFAULT, Node};
use partition::messages::Unavailable;
use procedures::OperationError;
use runtime::observe::codes;

use super::calls::survey;
use super::{Hosts, definition, error};
use crate::admin::AdminError;

/// Creates a service. A deleted one of the same name keeps its versions and gets a new one.
pub async fn create(node: &Node, new: NewService, by: &str) -> Result<Service, OperationError> {
    let NewService { name, instances, labels, run } = new;
    if instances == 0 {
        return Err(error::invalid(
            &name,
            "the instance count must be at least 1, or -1 for every eligible node",
        ));
    }
    let definition = Some(Box::new(definition::merge(&definition::defaults(), &run)?));
    let services = node.catalog().services().await?;
    let revision = match services.iter().find(|it| it.name == name) {
        Some(old) if old.deleted.is_some() => old.revision,
        Some(_) => {
            return Err(error::conflict(&name, "already exists; change it with `outlast service upgrade`"));
        }
        None => 0,
    };
    let command =
        ChangeService { name, revision, action: ServiceAction::Create.into(), instances, labels, definition };
    check(&services, &command)?;
    check_hub(node, &command, &Specification::default()).await?;
    check_hosting_enabled(node).await?;
    propose(node, command, by).await
}

/// Changes the instance count or the required labels.
pub async fn scale(
    node: &Node,
    name: &str,
    scale: ServiceScale,
    by: &str,
) -> Result<Service, OperationError> {
    let service = read(node, name).await?;
    if service.deleted.is_some() {
        return Err(error::conflict(name, "is deleted; start it with `outlast service undelete`"));
    }
    let mut command = ChangeService::of(&service, ServiceAction::Update);
    command.instances = scale.instances.unwrap_or(command.instances);
    command.labels = scale.labels.unwrap_or(command.labels);
    check(std::slice::from_ref(&service), &command)?;
    if command.labels != service.labels && command.instances != 0 && !service.assignments.is_empty() {
        let (all, moved) =
            (node.catalog().services().await?, Service { labels: command.labels.clone(), ..service });
        if Hosts::all(node).await.eligible(&moved, &all).is_empty() {
            return Err(error::conflict(
                name,
                "would stop, because no node with these labels can run it; correct them, or add `--instances 0`",
            ));
        }
    }
    propose(node, command, by).await
}

/// Stops a service. With `purge`, also removes it from the catalog.
pub async fn delete(node: &Node, name: &str, purge: bool, by: &str) -> Result<Service, OperationError> {
    let mut service = read(node, name).await?;
    let command =
        ChangeService::of(&service, if purge { ServiceAction::Purge } else { ServiceAction::Delete });
    check(std::slice::from_ref(&service), &command)?;
    commit(node, command, by).await?;
    service.assignments.clear();
    service.deleted.get_or_insert(node.time().now().into());
    Ok(service)
}

/// Starts a deleted service again.
pub async fn undelete(node: &Node, name: &str, by: &str) -> Result<Service, OperationError> {
    let service = read(node, name).await?;
    if service.deleted.is_none() {
        return Ok(service);
    }
    propose(node, ChangeService::of(&service, ServiceAction::Undelete), by).await
}

/// The changes that bring `services` to a specification.
pub(crate) async fn plan(
    node: &Node,
    services: &[Service],
    wanted: &Specification,
) -> Result<Vec<(PlannedChange, ChangeService)>, OperationError> {
    let (mut services, mut steps) = (services.to_vec(), Vec::new());
    for (name, spec) in &wanted.services {
        let Some(command) = difference(name, services.iter().find(|it| it.name == *name), spec)? else {
            continue;
        };
        check(&services, &command)?;
        check_hub(node, &command, wanted).await?;
        if command.action() == ServiceAction::Create {
            check_hosting_enabled(node).await?;
            // Counts towards the limit.
            services.push(Service::default());
        }
        let (operation, on, _) = command.audit_text();
        let detail = super::difference::describe(services.iter().find(|it| it.name == *name), &command);
        let verb = operation.rules().verb.to_owned();
        let danger = danger(node, &command).map(str::to_owned);
        steps.push((PlannedChange { verb, on, detail, danger }, command));
    }
    Ok(steps)
}

fn difference(
    name: &str,
    known: Option<&Service>,
    spec: &ServiceSpec,
) -> Result<Option<ChangeService>, OperationError> {
    if spec.deleted {
        return Ok(known
            .filter(|it| it.deleted.is_none())
            .map(|it| ChangeService::of(it, ServiceAction::Delete)));
    }
    let unchanged = match known {
        Some(known) if known.deleted.is_some() => ChangeService::of(known, ServiceAction::Undelete),
        Some(known) => ChangeService::of(known, ServiceAction::Update),
        None if spec.instances.is_none() => {
            return Err(error::invalid(name, "a new service needs `instances`"));
        }
        None => ChangeService {
            name: name.to_owned(),
            action: ServiceAction::Create.into(),
            ..ChangeService::default()
        },
    };
    let before = known.and_then(Service::definition).cloned().unwrap_or_else(definition::defaults);
    let after =
        definition::merge(&before, &spec.run).map_err(|why| error::invalid(name, &why.to_string()))?;
    let command = ChangeService {
        instances: spec.instances.unwrap_or(unchanged.instances),
        labels: spec.labels.as_ref().unwrap_or(&unchanged.labels).clone(),
        definition: (after != before).then(|| Box::new(after)),
        ..unchanged.clone()
    };
    Ok((command.action() != ServiceAction::Update || command != unchanged).then_some(command))
}

fn matches_no_node(node: &Node, command: &ChangeService) -> bool {
    let placed = Service { labels: command.labels.clone(), ..Service::default() };
    node.layouts().service_hosts().iter().all(|it| exclusion(&placed, it).is_some())
}

fn danger(node: &Node, command: &ChangeService) -> Option<&'static str> {
    if command.action() == ServiceAction::Delete || command.instances == 0 {
        Some("all instances stop")
    } else if matches_no_node(node, command) {
        Some("no active node has these labels, so no instance will run")
    } else {
        (command.instances == 1).then_some("one instance: the service is unavailable while it restarts")
    }
}

async fn read(node: &Node, name: &str) -> Result<Service, OperationError> {
    node.catalog()
        .services()
        .await?
        .into_iter()
        .find(|it| it.name == name)
        .ok_or_else(|| error::not_found(name))
}

/// Explains what the catalog would only refuse.
fn check(services: &[Service], command: &ChangeService) -> Result<(), OperationError> {
    let name = &command.name;
    command.validate().map_err(|rule| error::invalid(name, rule))?;
    if command.revision == 0 && services.len() >= SERVICES_MAX {
        return Err(error::conflict(
            name,
            "exceeds the limit of 100; remove one with `outlast service delete --purge`",
        ));
    }
    if command.conflicts_with_upgrade() && services.iter().any(|it| it.name == *name && it.upgrading) {
        return Err(error::conflict(name, "is being upgraded; wait, or run `outlast upgrade rollback`"));
    }
    Ok(())
}

/// Catches a mistyped hub. A service that uses no hub keeps the default, which therefore need not exist.
async fn check_hub(
    node: &Node,
    command: &ChangeService,
    planned: &Specification,
) -> Result<(), OperationError> {
    let Some(hub) = command.definition.as_ref().map(|it| &it.hub) else { return Ok(()) };
    let is_expected =
        hub == HUB_DEFAULT || node.config().hubs.create_on_use || planned.hubs.contains_key(hub);
    if is_expected || node.catalog().hubs().await?.iter().any(|it| it.name == *hub && it.deleted.is_none()) {
        return Ok(());
    }
    Err(AdminError::HubNotFound(format!("there is no task hub {hub:?}")).into())
}

async fn check_hosting_enabled(node: &Node) -> Result<(), OperationError> {
    if node.config().hosting.enabled
        || survey(node).await.iter().any(|host| host.report.as_ref().is_some_and(|it| it.enabled))
    {
        return Ok(());
    }
    Err(OperationError::Coded(
        &codes::HOSTING_DISABLED,
        "no reachable node has hosting.enabled set".to_owned(),
    ))
}

fn refused(refusal: Refusal) -> OperationError {
    OperationError::Coded(barred(refusal), refusal.to_string())
}

async fn commit(node: &Node, command: ChangeService, by: &str) -> Result<(), OperationError> {
    let name = command.name.clone();
    match node.catalog().propose(audited(by, Command::ChangeService(command))).await? {
        Reply::Refused(Refusal::PlanOutdated | Refusal::Invalid) => {
            Err(error::conflict(&name, "conflicts with a concurrent change; try again"))
        }
        Reply::Refused(refusal) => Err(refused(refusal)),
        _ => {
            node.catalog().announce_change();
            Ok(())
        }
    }
}

async fn propose(node: &Node, command: ChangeService, by: &str) -> Result<Service, OperationError> {
    let name = command.name.clone();
    commit(node, command, by).await?;
    // The read's own error would claim that nothing was changed.
    read(node, &name).await.map_err(|_| Unavailable::Unknown.into())
}
