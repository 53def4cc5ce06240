//! Keeps each service assigned to the right nodes. Active on the catalog leader while there are services.
//!
//! The leader polls the nodes, and [`next_assignment`] decides. A new leader restarts all failure
//! timeouts, so an instance is replaced late rather than needlessly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use control::availability::next_assignment;
use control::upgrade::restarting;
use engine::catalog::Command;
use engine::catalog::services::placement::{Host, HostState};
use engine::catalog::services::{AssignService, Assignment, Service};
use engine::id::NodeId;
use futures_util::future::BoxFuture;
use node::Node;
use node::jobs::{Job, JobError, Next};

use super::calls::{SurveyedHost, survey};
use super::status::summarize;
use super::stops::dependable_nodes;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Scheduling {
    node: Arc<Node>,
    scheduler: Scheduler,
    /// The services that have metrics.
    exported: Vec<String>,
}

impl Scheduling {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self { node, scheduler: Scheduler::default(), exported: Vec::new() }
    }

    fn export_counts(&mut self, services: &[Service], hosts: &[SurveyedHost]) {
        let (metrics, before) = (&self.node.metrics().hosting, std::mem::take(&mut self.exported));
        for service in services.iter().filter(|it| it.deleted.is_none()) {
            let summary = summarize(service, services, hosts);
            // A crash loop is ready now and then, which would keep resetting an alert.
            let is_looping =
                |id: u64| hosts.iter().any(|it| it.view.id.0 == id && it.failure(service).is_some());
            let ready = summary.instances.iter().filter(|it| it.state == api::ServiceInstanceState::Ready);
            let ready = ready.filter(|it| !is_looping(it.node_id)).count();
            metrics.set_instances(&service.name, Some((summary.desired, ready)));
            self.exported.push(summary.name);
        }
        for gone in before.iter().filter(|name| !self.exported.contains(name)) {
            metrics.set_instances(gone, None);
        }
    }
}

impl Drop for Scheduling {
    /// A former leader's counts would hide an outage.
    fn drop(&mut self) {
        self.export_counts(&[], &[]);
    }
}

impl Job for Scheduling {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let node = &Arc::clone(&self.node);
            let catalog = node.catalog();
            let _exclusive = node.instance_stops.lock().await;
            let services = catalog.unless_older(catalog.services()).await?;
            if services.iter().all(|it| it.deleted.is_some()) {
                self.scheduler = Scheduler::default();
                self.export_counts(&[], &[]);
                return Ok(Next::Idle);
            }
            let hosts = survey(node).await;
            self.export_counts(&services, &hosts);
            self.scheduler.observe(&hosts, node.platform().clock.monotonic());
            let restarting = restarting(&catalog.upgrades().await?);
            for command in
                self.scheduler.plan(&services, &hosts, &restarting, node.config().hosting.replace_after)
            {
                // A refusal means that the service has changed, which starts another round.
                catalog.propose(Command::AssignService(command)).await?;
                catalog.announce_change();
            }
            Ok(Next::Poll(ROUND_INTERVAL))
        })
    }
}

#[derive(Default)]
struct Scheduler {
    /// The first of each node's consecutive failed polls.
    unresponsive_since: BTreeMap<NodeId, Duration>,
    now: Duration,
}

impl Scheduler {
    fn observe(&mut self, hosts: &[SurveyedHost], now: Duration) {
        let failed = hosts.iter().filter(|host| host.report.is_none()).map(|host| host.view.id);
        let since = |node| (node, self.unresponsive_since.get(&node).copied().unwrap_or(now));
        *self = Self { unresponsive_since: failed.map(since).collect(), now };
    }

    fn state(&self, host: &SurveyedHost, replace_after: Duration) -> HostState {
        match self.unresponsive_since.get(&host.view.id) {
            Some(since) if self.now < *since + replace_after => HostState::Unresponsive,
            None if host.report.as_ref().is_some_and(|it| it.enabled) => HostState::Available,
            Some(_) | None => HostState::Unavailable,
        }
    }

    fn plan(
        &self,
        services: &[Service],
        surveyed: &[SurveyedHost],
        restarting: &BTreeSet<NodeId>,
        replace_after: Duration,
    ) -> Vec<AssignService> {
        // Each service sees the ports and memory that earlier ones took in this round.
        let (mut planned, mut commands) = (services.to_vec(), Vec::new());
        for (index, service) in services.iter().enumerate() {
            let hosts =
                surveyed.iter().map(|it| it.candidate(service, &planned, self.state(it, replace_after)));
            let hosts: Vec<Host<'_>> = hosts.collect();
            let nodes = next_assignment(service, &hosts, &dependable_nodes(service, surveyed), restarting);
            if nodes.iter().eq(service.assignments.iter().map(|it| &it.node)) {
                continue;
            }
            let added = nodes.iter().filter(|node| service.version_on(NodeId(**node)).is_none());
            planned[index]
                .assignments
                .extend(added.map(|node| Assignment { node: *node, version: service.current }));
            commands.push(AssignService { name: service.name.clone(), revision: service.revision, nodes });
        }
        commands
    }
}
