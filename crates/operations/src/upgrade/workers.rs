//! Collects the work of a service's instances for [`control::upgrade::evidence`].

use std::collections::BTreeSet;

use control::upgrade::evidence::{self, InstanceWork};
use engine::catalog::services::Service;
use engine::catalog::upgrade::{Member, Tally, Upgrade, WorkerBaseline};
use engine::id::NodeId;
use futures_util::future::join_all;
use node::Node;
use node::worker_connections::NAMES_MAX;

use crate::hosting::{self, WorkQuery, WorkReport};

/// One report for each member. `None` if its node did not respond.
async fn reports(
    node: &Node,
    upgrade: &Upgrade,
    service: &Service,
    attempt: String,
) -> Vec<Option<WorkReport>> {
    let hub = service.definition().map(|it| it.hub.clone()).unwrap_or_default();
    let query = WorkQuery { service: service.name.clone(), hub, attempt };
    let calls: Vec<_> = upgrade
        .progress
        .members
        .iter()
        .map(|it| hosting::work(node, NodeId(it.node), query.clone()))
        .collect();
    join_all(calls).await
}

fn work(member: &Member, report: &WorkReport) -> InstanceWork {
    let results = report.counts.map(|[delivered, declined, succeeded, failed]| Tally {
        received: delivered.saturating_sub(declined),
        succeeded,
        failed,
    });
    InstanceWork {
        node: member.name.clone(),
        version: report.version,
        is_connected: !report.workers.is_empty(),
        results,
    }
}

/// The workers of the ready instances.
pub(super) async fn baseline(node: &Node, upgrade: &Upgrade, service: &Service) -> WorkerBaseline {
    let reports = reports(node, upgrade, service, String::new()).await;
    let ready = upgrade
        .progress
        .members
        .iter()
        .zip(&reports)
        .filter(|(it, _)| !upgrade.baseline.unready.contains(&it.node));
    let instances: Vec<_> =
        ready.filter_map(|(member, report)| Some(work(member, report.as_ref()?))).collect();
    let filters: Vec<&BTreeSet<String>> = reports.iter().flatten().flat_map(|it| &it.workers).collect();
    let mut names: BTreeSet<String> = filters.iter().copied().flatten().cloned().collect();
    if names.len() > NAMES_MAX || filters.iter().any(|it| it.is_empty()) {
        names.clear();
    }
    WorkerBaseline { names: names.into_iter().collect(), ..evidence::baseline(&instances) }
}

/// The work in the current attempt. Fails if an upgraded member does not report.
pub(super) async fn observe(
    node: &Node,
    upgrade: &Upgrade,
    service: &Service,
) -> Result<Vec<InstanceWork>, String> {
    let reports = reports(node, upgrade, service, super::agent::attempt(upgrade)).await;
    let mut instances = Vec::new();
    for (member, report) in upgrade.progress.members.iter().zip(reports) {
        match report {
            None if member.upgraded => return Err(format!("{} has not reported its workers", member.name)),
            // Version 0 has no process yet.
            report => instances.extend(report.filter(|it| it.version != 0).map(|it| work(member, &it))),
        }
    }
    Ok(instances)
}
