//! Reports this node's health conditions to the catalog, so that every node can show them.
//!
//! A healthy node sends nothing. Reports expire, so no state has to survive a restart. `health` defines the
//! conditions and `engine::catalog::health` evaluates the reports.

use std::time::Duration;

use engine::catalog::Command;
use engine::catalog::health::{About, Finding, Health, Kind, Report, SOURCE_OWN};
use engine::id::NodeId;
use engine::time::Timestamp;
use partition::messages::Unavailable;
use runtime::health::{self, Condition};
use runtime::observe::codes::{self, Weight};

use crate::Node;
use crate::queued::QueueError;

/// The time between self-checks.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// Long enough to tolerate one lost report.
const TTL: Duration = Duration::from_secs(25);

impl Node {
    /// Nodes whose disk is full or too full for a snapshot, each with its report's expiry time.
    pub(crate) async fn full_disks(&self) -> Result<Vec<(NodeId, Timestamp)>, Unavailable> {
        let full = |report: &Report| {
            let About { subject, source, property } = &report.about;
            let Kind::Node(node) = subject.kind() else { return None };
            let is_about_space = property == codes::DISK_FULL.id || property == codes::ROWS_TOO_LARGE.id;
            (source == SOURCE_OWN && is_about_space).then(|| (node, report.expires()))
        };
        Ok(self.catalog.reports().await?.iter().filter_map(full).collect())
    }

    /// This node's current conditions, by error code.
    pub fn findings(&self) -> Vec<Finding> {
        let ending = health::ending(&self.metrics, self.clock().wall());
        let finding = |Condition { code, detail }| {
            let health = if code.weight == Weight::Error { Health::Error } else { Health::Warning };
            Finding::own(code.id, health, detail)
        };
        let broken =
            |condition: QueueError| Condition { code: &codes::QUEUE_BROKEN, detail: condition.to_string() };
        let conditions =
            health::standing(&self.config, &self.metrics).into_iter().chain(self.shortage_condition());
        let conditions = conditions.chain(self.unreplaced_volatile()).chain(self.tasks.conditions());
        let conditions = conditions.chain(self.clock_conditions(crate::time::FAR));
        conditions.chain(ending).chain(self.queued().fault().map(broken)).map(finding).collect()
    }

    /// Sends reports periodically. Never returns.
    pub(crate) async fn keep_reporting(&self) {
        let mut ticker = tokio::time::interval(REPORT_EVERY);
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticker.tick().await;
            if self.catalog.keeps_reports()
                && let Err(why) = self.report().await
            {
                tracing::debug!(%why, "cannot send the health report to the catalog");
            }
        }
    }

    pub(crate) async fn report(&self) -> Result<(), Unavailable> {
        for Finding { source, property, health, description, expires: _ } in self.findings() {
            let report = Report {
                about: About { subject: Kind::Node(self.gateway().me()).into(), source, property },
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
    use super::*;
    use crate::testing::cluster::{Net, TIMEOUT, start};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn full_disk_is_reported_to_replica_placement() {
        let net = Net::new();
        let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        let (mut watch, mut last) = (member.node.catalog().watch(), None);
        let raised = watch.wait_for(|_| member.node.catalog.keeps_reports());
        drop(tokio::time::timeout(TIMEOUT, raised).await.expect("the catalog keeps reports"));
        assert!(member.node.layout_after(&mut last).await.expect("an answer").absent.full.is_empty());
        member.node.metrics().log.disk_full.set(1);
        member.node.report().await.expect("the catalog takes it");
        member.node.metrics().log.disk_full.set(0);
        let layout = member.node.layout_after(&mut last).await.expect("an answer");
        assert!(layout.absent.full.contains(&NodeId(1)));
        member.end(&net).await;
        net.cable.unplug();
    }
}
