//! Collects the work of a service's instances for [`control::upgrade::evidence`].

use std::collections::BTreeSet;

use control::upgrade::Verdict;
use control::upgrade::evidence::{self, InstanceWork};
use engine::catalog::services::Service;
use engine::catalog::upgrade::{Member, Tally, Upgrade, WorkerBaseline};
use engine::id::NodeId;
use futures_util::future::join_all;
use node::Node;
use node::worker_connections::NAMES_MAX;

use crate::hosting::{self, WorkQuery, WorkReport};

/// Results of the previous version after which the new one should have had some too.
const RESULTS_MIN: u64 = 10;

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

/// The workers of the instances that are ready or already have one.
pub(super) async fn baseline(node: &Node, upgrade: &Upgrade, service: &Service) -> WorkerBaseline {
    let reports = reports(node, upgrade, service, String::new()).await;
    let ready = upgrade.progress.members.iter().zip(&reports).filter(|(it, report)| {
        !upgrade.baseline.unready.contains(&it.node) || report.iter().any(|it| !it.workers.is_empty())
    });
    let instances: Vec<_> =
        ready.filter_map(|(member, report)| Some(work(member, report.as_ref()?))).collect();
    let filters: Vec<&BTreeSet<String>> = reports.iter().flatten().flat_map(|it| &it.workers).collect();
    let mut names: BTreeSet<String> = filters.iter().copied().flatten().cloned().collect();
    if names.len() > NAMES_MAX || filters.iter().any(|it| it.is_empty()) {
        names.clear();
    }
    let hubs: BTreeSet<u32> = reports.iter().flatten().flat_map(|it| hub_ids(node, it)).collect();
    WorkerBaseline {
        hubs: hubs.into_iter().collect(),
        names: names.into_iter().collect(),
        ..evidence::baseline(&instances)
    }
}

fn hub_ids(node: &Node, report: &WorkReport) -> Vec<u32> {
    node.open_hub_list().iter().filter(|it| report.hubs.contains(it.name())).map(|it| it.id().0).collect()
}

/// The work in the current attempt, and whether it is enough to judge by. Fails if an upgraded member does not report.
pub(super) async fn observe(
    node: &Node,
    upgrade: &Upgrade,
    service: &Service,
) -> Result<(Vec<InstanceWork>, Verdict), String> {
    let mut reports = reports(node, upgrade, service, super::agent::attempt(upgrade)).await;
    let mut inherited = BTreeSet::<u64>::new();
    for report in reports.iter().flatten() {
        let failed = report.failed.iter().filter(|_| report.version == upgrade.previous).map(|it| it.0);
        inherited.extend(report.inherited.iter().copied().chain(failed));
    }
    let served = upgrade.baseline.workers.as_ref().map(|it| it.hubs.clone()).unwrap_or_default();
    let (mut instances, mut new) = (Vec::new(), Vec::new());
    for (member, report) in upgrade.progress.members.iter().zip(&mut reports) {
        let mut report = match report.take() {
            None if member.upgraded => return Err(format!("{} has not reported its workers", member.name)),
            Some(report) if report.version != 0 => report,
            // It has no process yet.
            Some(_) | None => continue,
        };
        let mut instance = work(member, &report);
        if report.version != upgrade.previous {
            instance.is_connected &=
                served.is_empty() || hub_ids(node, &report).iter().any(|it| served.contains(it));
            report.failed.retain(|it| !inherited.contains(&it.0));
            report.running.retain(|it| !inherited.contains(&it.0));
            if !report.is_incomplete {
                let [_, activities, _] = &mut instance.results;
                activities.failed = report.failed.iter().map(|_| 1_u64).sum();
                // `unproven_activity` covers those without a result.
                activities.received = 0;
                new.push(report);
            }
        }
        instances.push(instance);
    }
    let gap = unproven_activity(upgrade, &new)
        .map(|name| format!("activity {name:.200} has not succeeded on the new version yet"));
    let gap = gap.or_else(|| {
        bypassed(node, upgrade, &instances)
            .map(|it| format!("the new version has had no work on {} yet", it.node))
    });
    Ok((instances, gap.map_or(Verdict::Healthy, Verdict::Unknown)))
}

/// An activity that the new version has received and never completed. The success of others would hide it.
fn unproven_activity<'a>(upgrade: &Upgrade, new: &'a [WorkReport]) -> Option<&'a String> {
    let open = new.iter().flat_map(|it| it.running.iter().chain(&it.failed)).map(|it| &it.1);
    let mut unproven = open.filter(|name| !new.iter().any(|it| it.succeeded.contains(*name)));
    unproven.nth(usize::try_from(upgrade.policy.max_failed).unwrap_or(usize::MAX))
}

/// An upgraded instance in a site where only the previous version has done work. A standby site has none at all.
fn bypassed<'a>(node: &Node, upgrade: &Upgrade, instances: &'a [InstanceWork]) -> Option<&'a InstanceWork> {
    let hosts = node.service_hosts();
    let site =
        |it: &InstanceWork| hosts.iter().find(|host| host.name == it.node).map(|host| host.site.clone());
    instances.iter().filter(|it| it.version != upgrade.previous && it.is_connected).find(|new| {
        let results = |version: u32| -> u64 {
            let peers = instances.iter().filter(|it| it.version == version && site(it) == site(new));
            peers.flat_map(|it| it.results).map(|it| it.succeeded + it.failed).sum()
        };
        results(new.version) == 0 && results(upgrade.previous) >= RESULTS_MIN
    })
}
