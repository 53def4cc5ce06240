//! Collects the work of a service's instances from all nodes, for [`control::upgrade::evidence`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use control::upgrade::evidence::{self, InstanceWork};
use engine::catalog::services::Service;
use engine::catalog::upgrade::{Member, Stage, Tally, Upgrade, WorkerBaseline};
use engine::id::NodeId;
use futures_util::future::join_all;
use node::Node;
use node::worker_connections::NAMES_MAX;

use crate::hosting::{self, ConnectionWork, Owner, WorkQuery, WorkReport};

/// Covers the time from a successor's readiness to SIGTERM, and one observation.
const STOP_MARGIN: Duration = Duration::from_secs(3);

/// The merged reports of the nodes that respond.
#[derive(Default)]
pub(super) struct Survey {
    nodes: Vec<NodeId>,
    /// The version that serves, by node.
    versions: BTreeMap<u64, u32>,
    pub(super) report: WorkReport,
}

/// An instance, and the connections that it is judged by.
pub(super) struct Instance<'a> {
    pub(super) node: u64,
    pub(super) site: String,
    pub(super) work: InstanceWork,
    pub(super) connections: Vec<&'a ConnectionWork>,
}

async fn survey(node: &Node, service: &Service, mut query: WorkQuery) -> Survey {
    query.service.clone_from(&service.name);
    query.hub = service.definition().map(|it| it.hub.clone()).unwrap_or_default();
    let (hosts, mut responding, mut survey) = (node.layouts().service_hosts(), Vec::new(), Survey::default());
    let calls: Vec<_> = hosts.iter().map(|it| hosting::claims(node, it.id, query.hub.clone())).collect();
    for (claims, host) in join_all(calls).await.into_iter().zip(&hosts) {
        responding.extend(claims.is_some().then_some(host.id));
        query.claims.extend(claims.unwrap_or_default());
    }
    for claim in query.claims.iter().filter(|it| it.service == service.name && it.version != 0) {
        survey.versions.insert(claim.node, claim.version);
    }
    let calls: Vec<_> = responding.iter().map(|id| hosting::work(node, *id, query.clone())).collect();
    for (report, id) in join_all(calls).await.into_iter().zip(responding) {
        let Some(report) = report else {
            survey.versions.remove(&id.0);
            continue;
        };
        survey.nodes.push(id);
        survey.report.connections.extend(report.connections);
        survey.report.inherited.extend(report.inherited);
        survey.report.waiting.extend(report.waiting);
    }
    survey
}

fn total(connections: &[&ConnectionWork]) -> [Tally; 3] {
    let mut results = [Tally::default(); 3];
    for connection in connections {
        for (sum, [delivered, declined, succeeded, failed]) in results.iter_mut().zip(connection.counts) {
            sum.received += delivered.saturating_sub(declined);
            sum.succeeded += succeeded;
            sum.failed += failed;
        }
    }
    results
}

fn hub_ids(node: &Node, connections: &[&ConnectionWork]) -> Vec<u32> {
    let is_served = |hub: &str| connections.iter().any(|it| it.filter.is_some() && it.hub == hub);
    node.hub_registry().list().iter().filter(|it| is_served(it.name())).map(|it| it.id().0).collect()
}

/// Whether the service may have workers that no instance can claim.
fn may_be_hidden(upgrade: &Upgrade) -> bool {
    upgrade.baseline.workers.as_ref().is_some_and(|it| it.connected == 0 || it.unconnected > 0)
}

/// Whether a connection was the previous version's.
pub(super) fn is_previous(upgrade: &Upgrade, connection: &ConnectionWork) -> bool {
    match &connection.owner {
        Owner::Instance { version, .. } => *version == upgrade.previous,
        Owner::Left(nodes) => !nodes.is_empty() && may_be_hidden(upgrade),
        Owner::Joined(_) | Owner::Unknown => false,
    }
}

impl Survey {
    /// `None` if the member has no process yet.
    fn instance(&self, node: &Node, upgrade: &Upgrade, member: &Member) -> Option<Instance<'_>> {
        let (version, all) = (*self.versions.get(&member.node)?, &self.report.connections);
        let owner = Owner::Instance { node: member.node, version };
        let mut connections: Vec<_> = all.iter().filter(|it| it.owner == owner).collect();
        if connections.is_empty() && version != upgrade.previous && may_be_hidden(upgrade) {
            connections.extend(
                all.iter()
                    .filter(|it| matches!(&it.owner, Owner::Joined(nodes) if nodes.contains(&member.node))),
            );
        }
        let is_connected = connections.iter().any(|it| it.filter.is_some());
        let work =
            InstanceWork { node: member.name.clone(), version, is_connected, results: total(&connections) };
        let site = node.layouts().service_hosts().into_iter().find(|it| it.id.0 == member.node)?.site;
        Some(Instance { node: member.node, site, work, connections })
    }

    /// The instances of both versions, with the work that counts for them.
    pub(super) fn instances(&self, node: &Node, upgrade: &Upgrade) -> Vec<Instance<'_>> {
        let served = upgrade.baseline.workers.as_ref().map(|it| it.hubs.clone()).unwrap_or_default();
        let mut all: Vec<_> =
            upgrade.progress.members.iter().filter_map(|it| self.instance(node, upgrade, it)).collect();
        for Instance { work, connections, .. } in
            all.iter_mut().filter(|it| it.work.version != upgrade.previous)
        {
            work.is_connected &=
                served.is_empty() || hub_ids(node, connections).iter().any(|it| served.contains(it));
            if connections.iter().all(|it| it.is_complete) {
                let [_, activities, _] = &mut work.results;
                activities.failed = connections.iter().flat_map(|it| &it.failed).map(|_| 1_u64).sum();
                // `gaps` covers those without a result.
                activities.received = 0;
            }
        }
        all
    }

    /// Whether the service's workers differ in their size limit. A lower one makes work stuck without a delivery.
    pub(super) fn changes_size_limit(&self, upgrade: &Upgrade, new: &[Owner]) -> bool {
        let own =
            self.report.connections.iter().filter(|it| is_previous(upgrade, it) || new.contains(&it.owner));
        own.map(|it| it.item_bytes_max).collect::<BTreeSet<_>>().len() > 1
    }

    /// The instances and entities among `ids` that the connections of `owners` may have worked on.
    pub(super) async fn received(&self, node: &Node, owners: &[Owner], ids: &[String]) -> BTreeSet<String> {
        let calls: Vec<_> =
            self.nodes.iter().map(|id| hosting::received(node, *id, owners.to_vec(), ids.to_vec())).collect();
        join_all(calls).await.into_iter().flat_map(|it| it.unwrap_or_else(|| ids.to_vec())).collect()
    }
}

/// The workers of the instances that are ready or already have one. Without any, the results of the hub's unclaimed workers.
pub(super) async fn baseline(node: &Node, upgrade: &Upgrade, service: &Service) -> WorkerBaseline {
    let survey = Box::pin(survey(node, service, WorkQuery::default())).await;
    let mut instances = survey.instances(node, upgrade);
    instances.retain(|it| it.work.is_connected || !upgrade.baseline.unready.contains(&it.node));
    let own: Vec<&ConnectionWork> = instances.iter().flat_map(|it| &it.connections).copied().collect();
    let filters: Vec<&BTreeSet<String>> = own.iter().filter_map(|it| it.filter.as_ref()).collect();
    let mut names: BTreeSet<String> = filters.iter().copied().flatten().cloned().collect();
    if names.len() > NAMES_MAX || filters.iter().any(|it| it.is_empty()) {
        names.clear();
    }
    let work: Vec<_> = instances.iter().map(|it| it.work.clone()).collect();
    let mut baseline = evidence::baseline(&work);
    if own.is_empty() {
        // The best of them, so that an unrelated worker's failures excuse nothing.
        for (kind, usual) in baseline.results.iter_mut().enumerate() {
            let all = survey.report.connections.iter().map(|it| total(&[it])[kind]);
            let best = all.filter(|it| it.succeeded > 0).min_by_key(|it| it.failed * 1_000 / it.succeeded);
            *usual = best.unwrap_or_default();
        }
    }
    WorkerBaseline { hubs: hub_ids(node, &own), names: names.into_iter().collect(), ..baseline }
}

/// The work in the current attempt, without tasks that failed before. Fails if an upgraded member does not report.
pub(super) async fn observe(node: &Node, upgrade: &Upgrade, service: &Service) -> Result<Survey, String> {
    let progress = &upgrade.progress;
    let upgraded: Vec<&Member> = progress.members.iter().filter(|it| it.upgraded).collect();
    let stop_timeout = Duration::from_millis(service.definition().map_or(0, |it| it.stop_timeout_ms));
    let has_stopped = progress.stage() == Stage::Observe
        && node.time().now().since(progress.since.into()) > stop_timeout + STOP_MARGIN;
    let query = WorkQuery {
        upgrade: upgrade.id,
        attempt: super::agent::attempt(upgrade),
        starting: if progress.batch.is_empty() {
            upgraded.iter().map(|it| it.node).collect()
        } else {
            progress.batch.clone()
        },
        stopping: if has_stopped { Vec::new() } else { progress.batch.clone() },
        ..WorkQuery::default()
    };
    let mut survey = Box::pin(survey(node, service, query)).await;
    if let Some(member) = upgraded.iter().find(|it| !survey.nodes.contains(&NodeId(it.node))) {
        return Err(format!("{} has not reported its workers", member.name));
    }
    let WorkReport { connections, inherited, .. } = &mut survey.report;
    inherited.extend(
        connections.iter().filter(|it| is_previous(upgrade, it)).flat_map(|it| &it.failed).map(|it| it.0),
    );
    for connection in connections {
        connection.failed.retain(|it| !inherited.contains(&it.0));
        connection.running.retain(|it| !inherited.contains(&it.0));
    }
    Ok(survey)
}
