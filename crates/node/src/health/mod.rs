//! Reports this node's health conditions to the catalog, so that every node can show them.
//!
//! A healthy node sends nothing. Reports expire, so no state has to survive a restart. `runtime::health` defines the
//! conditions and `engine::catalog::health` evaluates the reports.

pub mod clock;

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::Command;
use engine::catalog::health::{Finding, Health, Kind, Report, ReportKey};
use partition::messages::Unavailable;
use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::health::{self, Condition};
use runtime::observe::codes::{self, Weight};
use runtime::observe::metrics::Metrics;
use runtime::tasks::Supervisor;

use self::clock::ClockMonitor;
use crate::catalog::CatalogClient;
use crate::node_storage::NodeStorage;
use crate::queued::{QueueError, Queued};
use crate::replicas::Replicas;
use crate::time::TrustedTime;

/// The time between self-checks.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// Long enough to tolerate one lost report.
const TTL: Duration = Duration::from_secs(25);

/// Collects the conditions of a node's parts.
#[derive(Debug)]
pub struct HealthReporter {
    pub(crate) config: Arc<Config>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) tasks: Supervisor,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) queued: Arc<Queued>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) storage: Arc<NodeStorage>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) clock_monitor: Arc<ClockMonitor>,
}

impl HealthReporter {
    /// This node's current conditions, by error code.
    pub fn findings(&self) -> Vec<Finding> {
        let ending = health::ending(&self.metrics, self.time.clock().wall());
        let finding = |Condition { code, detail }| {
            let health = if code.weight == Weight::Error { Health::Error } else { Health::Warning };
            Finding::own(code.id, health, detail)
        };
        let broken =
            |condition: QueueError| Condition { code: &codes::QUEUE_BROKEN, detail: condition.to_string() };
        let conditions = health::standing(&self.config, &self.metrics)
            .into_iter()
            .chain(self.storage.shortage_condition());
        let conditions = conditions.chain(self.replicas.unreplaced_volatile()).chain(self.tasks.conditions());
        let conditions = conditions.chain(self.clock_monitor.conditions(crate::time::FAR));
        conditions.chain(ending).chain(self.queued.fault().map(broken)).map(finding).collect()
    }

    /// Sends reports periodically. Never returns.
    pub(crate) async fn keep_reporting(&self) {
        let mut ticker = tokio::time::interval(REPORT_EVERY);
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticker.tick().await;
            if let Err(why) = self.report().await {
                tracing::debug!(%why, "cannot send the health report to the catalog");
            }
        }
    }

    pub(crate) async fn report(&self) -> Result<(), Unavailable> {
        for Finding { source, property, health, description, expires: _ } in self.findings() {
            let report = Report {
                key: ReportKey { subject: Kind::Node(self.gateway.me()).into(), source, property },
                health: health.into(),
                description,
                ttl_seconds: TTL.as_secs(),
                remove_when_expired: true,
                ..Report::default()
            };
            self.catalog.propose(Command::ReportHealth(report)).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use engine::id::NodeId;

    use crate::testing::cluster::{Net, TIMEOUT, start};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn full_disk_is_reported_to_replica_placement() {
        let net = Net::new();
        let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        let (mut watch, mut last) = (member.node.catalog().watch(), None);
        let ready = watch.wait_for(|layout| !layout.nodes.is_empty());
        drop(tokio::time::timeout(TIMEOUT, ready).await.expect("the node registers"));
        assert!(member.node.layouts.read_after(&mut last).await.expect("an answer").absent.full.is_empty());
        member.node.metrics().log.disk_full.set(1);
        member.node.health.report().await.expect("the catalog takes it");
        member.node.metrics().log.disk_full.set(0);
        let layout = member.node.layouts.read_after(&mut last).await.expect("an answer");
        assert!(layout.absent.full.contains(&NodeId(1)));
        member.end(&net).await;
        net.cable.unplug();
    }
}
