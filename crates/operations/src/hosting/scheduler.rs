//! Keeps each service assigned to the right nodes. Active on the catalog leader while there are services.
//!
//! The leader polls the nodes, and `engine::catalog::services::placement` decides. A new leader restarts all failure
//! timeouts, so an instance is replaced late rather than needlessly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::Command;
use engine::catalog::services::placement::{Host, HostState, choose};
use engine::catalog::services::{AssignService, Service};
use engine::id::NodeId;
use futures_util::future::BoxFuture;
use node::Node;
use node::jobs::{Job, JobError, Next};

use super::calls::{SurveyedHost, survey};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Scheduling {
    node: Arc<Node>,
    scheduler: Scheduler,
}

impl Scheduling {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self { node, scheduler: Scheduler::default() }
    }
}

impl Job for Scheduling {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let (node, catalog) = (&self.node, self.node.catalog());
            let services = catalog.unless_older(catalog.services()).await?;
            if services.iter().all(|it| it.deleted.is_some()) {
                self.scheduler = Scheduler::default();
                return Ok(Next::Idle);
            }
            let hosts = survey(node).await;
            self.scheduler.observe(&hosts, node.platform().clock.monotonic());
            for command in self.scheduler.plan(&services, &hosts, node.config().hosting.replace_after) {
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
        replace_after: Duration,
    ) -> Vec<AssignService> {
        let (mut hosts, mut commands) = (Vec::new(), Vec::new());
        for host in surveyed {
            let load = services.iter().filter(|it| it.version_on(host.view.id).is_some()).count();
            hosts.push(Host { node: &host.view, state: self.state(host, replace_after), load });
        }
        for service in services {
            let nodes = choose(service, &hosts);
            if nodes.iter().eq(service.assignments.iter().map(|it| &it.node)) {
                continue;
            }
            for host in hosts.iter_mut().filter(|host| nodes.contains(&host.node.id.0)) {
                host.load += usize::from(service.version_on(host.node.id).is_none());
            }
            commands.push(AssignService { name: service.name.clone(), revision: service.revision, nodes });
        }
        commands
    }
}
