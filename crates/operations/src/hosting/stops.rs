//! What planned stops need to know about services, and the checks before a node is drained or removed.

use std::collections::BTreeSet;

use api::{ServiceInstance, ServiceInstanceState};
use control::availability::{Availability, InstanceSet, Waivers};
use engine::catalog::services::Service;
use engine::catalog::services::placement::{HostState, choose, exclusion};
use engine::catalog::{NodeState, NodeView};
use engine::id::NodeId;
use node::Node;
use procedures::OperationError;
use runtime::observe::codes;

use super::calls::{HostReport, SurveyedHost, survey};
use super::error;

/// The nodes whose instance is ready on its assigned version. Beside one with a worker, the others need theirs.
fn ready_nodes(service: &Service, hosts: &[SurveyedHost]) -> BTreeSet<NodeId> {
    let is_ready = |host: &&SurveyedHost| {
        let instance = host.report.as_ref().and_then(|it| it.instances.get(&service.name));
        let both = instance.zip(service.version_on(host.view.id));
        both.is_some_and(|(it, assigned)| {
            it.state == ServiceInstanceState::Ready && it.version == assigned.number
        })
    };
    let mut ready: Vec<&SurveyedHost> = hosts.iter().filter(is_ready).collect();
    if ready.iter().filter_map(|it| it.report.as_ref()).any(|it| it.connected.contains(&service.name)) {
        ready.retain(|host| host.report.iter().all(|it| !it.connecting.contains(&service.name)));
    }
    ready.iter().map(|it| it.view.id).collect()
}

/// Like [`ready_nodes`], but an instance that has just failed counts only if there is no other.
pub(super) fn dependable_nodes(service: &Service, hosts: &[SurveyedHost]) -> BTreeSet<NodeId> {
    let is_failing = |host: &&SurveyedHost| {
        host.report.as_ref().and_then(|it| it.instances.get(&service.name)).is_some_and(|it| it.failing)
    };
    let failing: BTreeSet<NodeId> = hosts.iter().filter(is_failing).map(|it| it.view.id).collect();
    let ready = ready_nodes(service, hosts);
    if ready.is_subset(&failing) { ready } else { &ready - &failing }
}

/// The reports of all nodes at one time.
#[derive(Default)]
pub(crate) struct Hosts(Vec<SurveyedHost>);

impl Hosts {
    pub(crate) async fn all(node: &Node) -> Self {
        Self(Box::pin(survey(node)).await)
    }

    /// Asks no node unless one of the services has an instance.
    pub(crate) async fn survey(node: &Node, services: &[Service]) -> Self {
        if services.iter().all(|it| it.assignments.is_empty()) {
            Self(Vec::new())
        } else {
            Self::all(node).await
        }
    }

    fn report(&self, node: u64) -> Option<&HostReport> {
        self.0.iter().find(|it| it.view.id.0 == node)?.report.as_ref()
    }

    pub(crate) fn responds(&self, node: u64) -> bool {
        self.report(node).is_some()
    }

    /// Whether a service has ready instances, and each has a worker. Otherwise some may be on standby.
    pub(super) fn are_all_workers(&self, service: &str) -> bool {
        let mut ready: Vec<_> = self.0.iter().filter_map(|it| it.report.as_ref()).collect();
        ready.retain(|report| {
            report.instances.get(service).is_some_and(|it| it.state == ServiceInstanceState::Ready)
        });
        !ready.is_empty() && ready.iter().all(|it| it.connected.contains(service))
    }

    pub(crate) fn is_connected(&self, service: &str, node: u64) -> bool {
        self.report(node).is_some_and(|it| it.connected.contains(service))
    }

    pub(crate) fn is_connecting(&self, service: &str, node: u64) -> bool {
        self.report(node).is_some_and(|it| it.connecting.contains(service))
    }

    /// The latest process of a service on a node, which may still be starting beside its predecessor.
    pub(crate) fn newest(&self, service: &str, node: u64) -> Option<ServiceInstance> {
        let report = self.report(node)?;
        Some(report.successors.get(service).or(report.instances.get(service)).cloned().unwrap_or_default())
    }

    /// Whether an earlier process may still run on the node.
    pub(crate) fn is_replacing(&self, service: &str, node: u64) -> bool {
        self.report(node).is_some_and(|report| {
            report.successors.contains_key(service)
                || report.instances.get(service).is_some_and(|it| it.state == ServiceInstanceState::Pending)
        })
    }

    pub(crate) fn instance_set(&self, service: &Service) -> InstanceSet {
        let size = usize::try_from(service.instances).unwrap_or(usize::MAX).min(service.assignments.len());
        InstanceSet { service: service.name.clone(), size, ready: ready_nodes(service, &self.0) }
    }

    /// The nodes that would receive an instance of a service after these nodes are lost.
    pub(crate) fn successors(
        &self,
        service: &Service,
        all: &[Service],
        lost: &BTreeSet<NodeId>,
    ) -> Vec<&NodeView> {
        let candidates = self.0.iter().map(|host| {
            let is_up = !lost.contains(&host.view.id) && host.report.as_ref().is_some_and(|it| it.enabled);
            host.candidate(service, all, if is_up { HostState::Available } else { HostState::Unavailable })
        });
        let chosen = choose(service, &candidates.collect::<Vec<_>>());
        let views = self.0.iter().map(|host| &host.view);
        views.filter(|it| chosen.contains(&it.id.0) && service.version_on(it.id).is_none()).collect()
    }

    /// The responding nodes that may run a service.
    pub(crate) fn eligible(&self, service: &Service, all: &[Service]) -> BTreeSet<NodeId> {
        let hosts = self.0.iter().filter(|host| host.report.as_ref().is_some_and(|it| it.enabled));
        hosts
            .filter(|it| exclusion(service, &it.view).is_none() && it.shortage(service, all).is_none())
            .map(|it| it.view.id)
            .collect()
    }
}

/// Describes a service on `drained` that no node outside `draining` could run.
pub async fn drain_blocker(
    node: &Node,
    drained: NodeId,
    draining: &BTreeSet<NodeId>,
) -> Result<Option<String>, OperationError> {
    let all = node.catalog().services().await?;
    let services: Vec<Service> = all.iter().filter(|it| it.version_on(drained).is_some()).cloned().collect();
    let hosts = Hosts::survey(node, &services).await;
    let stranded =
        services.iter().find(|it| hosts.responds(drained.0) && hosts.eligible(it, &all).is_subset(draining));
    Ok(stranded.map(|it| format!("no other node can run service {}, so its instance would stay", it.name)))
}

/// Fails if restarting the ready instance on a node would add to the outage of an upgrade.
pub async fn check_restart(node: &Node, service: &Service, on: NodeId) -> Result<(), OperationError> {
    if service.upgrading {
        let ready = Hosts::all(node).await.instance_set(service).ready;
        if ready.contains(&on) && ready.len() < service.assignments.len() {
            let why = "is being upgraded, and another instance is not ready; wait, or run `outlast upgrade rollback`";
            return Err(error::conflict(&service.name, why));
        }
    }
    Ok(())
}

/// Fails while a node has a service's last ready instance, or one that waits for its successor.
pub async fn check_removal(node: &Node, removed: &NodeView) -> Result<(), OperationError> {
    let mut services = node.catalog().services().await?;
    services.retain(|it| it.version_on(removed.id).is_some());
    let hosts = Hosts::survey(node, &services).await;
    let services: Vec<_> = services.iter().map(|it| hosts.instance_set(it)).collect();
    let in_use = |why: String| {
        OperationError::Coded(&codes::NODE_IN_USE, format!("{} is in use: {why}", removed.name))
    };
    if let Some(set) =
        services.iter().find(|it| removed.state == NodeState::Draining && it.ready.contains(&removed.id))
    {
        return Err(in_use(format!("its instance of service {} has no ready successor yet", set.service)));
    }
    let availability = Availability { services, ..Availability::default() };
    availability
        .check(&[removed.id].into(), Waivers::default())
        .map_err(|why| in_use(format!("{why}; drain the node first")))
}
