//! Collects the state machine's input for an upgrade of Outlast or of a service.

use std::time::Duration;

use api::ServiceInstanceState;
use control::Layout;
use control::availability::InstanceSet;
use control::upgrade::{Observation, Process, Verdict};
use engine::catalog::services::Service;
use engine::catalog::upgrade::{Member, Phase, Upgrade};
use engine::id::NodeId;
use futures_util::future::join_all;
use node::Node;
use partition::messages::Unavailable;

use super::workload::Scope;
use super::{agent, availability, health};
use crate::hosting::{self, Hosts};

/// Includes the time that a node needs to hash its binary, once after each start.
const REPORT_WAIT: Duration = Duration::from_secs(10);

pub(super) async fn observe(node: &Node, upgrade: &Upgrade) -> Result<Observation, Unavailable> {
    let layout = Box::pin(node.layouts().read()).await?;
    let (mut seen, scope) = if upgrade.is_cluster() {
        (of_cluster(node, &layout, upgrade).await?, Scope::Cluster)
    } else {
        let service = node
            .catalog()
            .services()
            .await?
            .into_iter()
            .find(|it| it.name == upgrade.service)
            .unwrap_or_default();
        (of_service(node, &layout, upgrade, &service).await, Scope::of(&service))
    };
    if upgrade.progress.phase() == Phase::Upgrading {
        seen.verdict = Box::pin(health::evaluate(node, &layout, upgrade, &scope, &mut seen.judged)).await;
    }
    // The last domain has no successor whose quorum check would wait for it.
    let degraded = seen.availability.voters.iter().find(|set| set.healthy.len() < set.size);
    if let Some(set) =
        degraded.filter(|_| seen.verdict == Verdict::Healthy && upgrade.policy.max_unhealthy_percent == 0)
    {
        seen.verdict = Verdict::Unknown(format!("a voter of {} has not caught up", set.group));
    }
    Ok(seen)
}

/// A standalone node is not registered in its catalog.
pub(super) fn node_ids(node: &Node, layout: &Layout) -> Vec<NodeId> {
    if layout.nodes.is_empty() {
        vec![node.gateway().me()]
    } else {
        layout.nodes.iter().map(|it| it.id).collect()
    }
}

pub(super) fn member(layout: &Layout, id: NodeId) -> Member {
    let name = layout.node(id).map_or_else(|| format!("node-{id}"), |it| it.name.clone());
    let domain = layout.node(id).map(|it| it.upgrade_domain.clone()).filter(|it| !it.is_empty());
    Member { node: id.0, domain: domain.unwrap_or_else(|| name.clone()), name, ..Member::default() }
}

/// The nodes and what depends on them, without a verdict.
pub(super) async fn of_cluster(
    node: &Node,
    layout: &Layout,
    upgrade: &Upgrade,
) -> Result<Observation, Unavailable> {
    let ids = node_ids(node, layout);
    let calls: Vec<_> =
        ids.iter().map(|id| agent::submit(node, *id, agent::ReportRequest::default(), REPORT_WAIT)).collect();
    let reports = join_all(calls).await;
    let availability = availability::gather(node, layout, Some(upgrade)).await?;
    let mut seen = Observation { availability, ..Observation::default() };
    for (id, report) in ids.into_iter().zip(reports) {
        let previous = report.as_ref().map(|it| it.running.clone()).unwrap_or_default();
        seen.members.push(Member { previous, ..member(layout, id) });
        if let Some(report) = report {
            let failure =
                report.failure.filter(|it| it.attempt == agent::attempt(upgrade)).map(|it| it.reason);
            seen.processes
                .insert(id.0, Process { version: report.running, is_ready: report.is_ready, failure });
        }
    }
    Ok(seen)
}

/// The service's instances, without a verdict.
pub(super) async fn of_service(
    node: &Node,
    layout: &Layout,
    upgrade: &Upgrade,
    service: &Service,
) -> Observation {
    let (mut seen, hosts) = (Observation::default(), Hosts::all(node).await);
    seen.availability
        .services
        .push(InstanceSet { size: service.assignments.len(), ..hosts.instance_set(service) });
    seen.unresponsive =
        upgrade.progress.members.iter().map(|it| it.node).filter(|it| !hosts.responds(*it)).collect();
    for assignment in &service.assignments {
        let (previous, upgraded) = (upgrade.previous.to_string(), assignment.version != upgrade.previous);
        seen.members.push(Member { previous, upgraded, ..member(layout, NodeId(assignment.node)) });
        let Some(instance) = hosts.newest(&service.name, assignment.node) else { continue };
        let (version, restarts) = (instance.version, instance.restarts);
        let failure = (version == assignment.version && restarts > upgrade.policy.max_restarts).then(|| {
            let why = hosting::without_output(instance.last_failure.as_deref().unwrap_or_default());
            format!(
                "version {version} failed {restarts} times: {why}; see `outlast service logs {}`",
                service.name
            )
        });
        // Going forward, the health policy waits for the worker.
        let before = upgrade
            .baseline
            .workers
            .as_ref()
            .filter(|it| it.connected > 0 && upgrade.progress.phase() == Phase::RollingBack);
        let is_running = instance.state == ServiceInstanceState::Ready;
        let lacks_worker = is_running
            && match before.map(|it| it.unconnected) {
                None => false,
                Some(0) => !hosts.is_connected(&service.name, assignment.node),
                // It may be on standby.
                Some(_) => hosts.is_connecting(&service.name, assignment.node),
            };
        let failure =
            failure.or_else(|| lacks_worker.then(|| format!("version {version} has no connected worker")));
        let is_ready = is_running && !lacks_worker;
        // A rollback does not wait for this one to be ready, but the new version must be gone.
        let is_excused = !upgraded && !is_ready && upgrade.baseline.unready.contains(&assignment.node);
        let version =
            if is_excused && hosts.is_replacing(&service.name, assignment.node) { 0 } else { version };
        seen.processes.insert(assignment.node, Process { version: version.to_string(), is_ready, failure });
    }
    seen
}
