//! The drills that destroy data, and then follow the runbook: `partition recover` or `hub restore`.

use std::time::Instant;

use api::{DeleteHubQuery, FaultKind, NewFault, RecoverRequest, Recovery, RecoveryStage, RestoreState};
use runtime::observe::codes;

use super::cluster::{Endpoint, POLL_EVERY};
use super::refused;
use super::run::{Run, done_despite};
use crate::failed::Failed;
use crate::output::cell;

impl Run<'_> {
    /// Runs some orders and waits until they are safe, then runs more. Returns the time between the two groups.
    async fn protect(&mut self) -> Result<Instant, Failed> {
        self.warm_up().await;
        self.workload.stop().await;
        if self.plan.store.is_some() {
            self.back_up().await?;
        } else {
            self.timeline.add("waiting until every replica has these orders");
            self.until_replicated().await?;
        }
        let safe = Instant::now();
        self.warm_up().await;
        Ok(safe)
    }

    pub(super) async fn back_up(&self) -> Result<(), Failed> {
        self.timeline.add("waiting until the backup is current");
        self.cluster.task(api::create_backup(self.hub, &api::CreateBackupQuery::default())).await.map(drop)
    }

    pub(super) async fn lose_replicas(&mut self, kind: FaultKind) -> Result<(), Failed> {
        let (cluster, hub) = (self.cluster, self.hub);
        self.skip("The time that an operator takes to notice, decide and get approval.");
        self.skip("Lost machines: fencing them adds one node lease, and losing most seed nodes needs `outlast cluster recover`.");
        self.skip("Messages between partitions: the scratch hub has one partition.");
        let safe = self.protect().await?;
        let since = self
            .inject(
                NewFault { kind, hub: Some(hub.to_owned()), ..NewFault::default() },
                "destroyed the replicas of",
            )
            .await?;
        self.measured.exposure = Some(safe..since);
        self.until_quorum_loss_is_declared().await?;
        if self.workload.entries().iter().any(|it| it.sent > since && !it.acknowledged.is_empty()) {
            return Err(refused("a write was acknowledged without a quorum"));
        }
        let id = self.start_recovery().await?.id;
        let is_staged = |it: &Recovery| {
            !matches!(it.stage, RecoveryStage::Sealing | RecoveryStage::Fencing | RecoveryStage::Staging)
        };
        let staged = cluster.until(api::show_recovery_receipt(id), is_staged).await?;
        if staged.stage == RecoveryStage::AwaitingDecision {
            self.timeline.add(&format!(
                "recovery {id}: data loss is {}; keeping what survived",
                cell::plain(&staged.data_loss)
            ));
            let keep =
                api::DecideRequest { decision: api::DataLossDecision::Keep, accept_single_copy: false };
            cluster.send(api::decide_recovery(id, &keep)).await?;
        } else if matches!(staged.stage, RecoveryStage::AwaitingApproval | RecoveryStage::Superseded) {
            return Err(refused(format!("recovery {id} stopped; see `outlast recovery show {id}`")));
        } else {
            // The receipt says that loss is impossible, so any loss fails the drill.
            self.measured.exposure = None;
        }
        cluster.until(api::show_recovery_receipt(id), |it| it.stage == RecoveryStage::Done).await?;
        self.end_outage(cluster, since).await
    }

    async fn until_quorum_loss_is_declared(&self) -> Result<(), Failed> {
        let subject = format!("hub/{}/0", self.hub);
        let is_declared = |health: &api::ClusterHealth| {
            let mut findings =
                health.subjects.iter().filter(|it| it.subject == subject).flat_map(|it| &it.findings);
            findings.any(|it| it.property == codes::QUORUM_LOST.id)
        };
        self.cluster.until(api::show_health(&api::HealthQuery::default()), is_declared).await?;
        self.timeline.add("health reports the quorum loss");
        Ok(())
    }

    async fn start_recovery(&self) -> Result<Recovery, Failed> {
        // A node that is slow to report makes the plan fail, and a last upload makes it stale.
        let retried = [&codes::RECOVERY_REFUSED];
        loop {
            let request = RecoverRequest { partitions: vec![0], ..RecoverRequest::default() };
            let plan = self.cluster.send_despite(&retried, api::plan_recovery(self.hub, &request)).await?;
            let request = RecoverRequest { plan: Some(plan.plan), ..request };
            match self.cluster.send_despite(&retried, api::start_recovery(self.hub, &request)).await {
                Err(failed) if failed.is(&codes::RECOVERY_PLAN_STALE) => tokio::time::sleep(POLL_EVERY).await,
                started => {
                    let survivor = plan.partitions.first().filter(|it| !it.from_backup);
                    self.timeline.add(&format!(
                        "recovering from {}",
                        survivor.map_or("the backup", |it| it.node.as_str())
                    ));
                    return started;
                }
            }
        }
    }

    pub(super) async fn lose_hub(&mut self, home: &Endpoint) -> Result<(), Failed> {
        let (cluster, hub) = (self.cluster, self.hub);
        self.skip("The time that an operator takes to notice and decide.");
        self.skip("The backups of your own hubs: check those with `outlast backup verify HUB`.");
        let safe = self.protect().await?;
        // The worker starts again afterwards, so that its reconnect backoff does not count as recovery time.
        self.workload.stop().await;
        self.workload.kill_worker(home);
        let since = Instant::now();
        self.measured.exposure = Some(safe..since);
        self.begin_outage(since, "permanently removing the scratch hub");
        cluster.send(api::delete_hub(hub, &DeleteHubQuery::default())).await?;
        let removal = DeleteHubQuery { permanent: true, confirm: Some(hub.to_owned()) };
        done_despite(&codes::HUB_NOT_FOUND, cluster.send(api::delete_hub(hub, &removal)).await)?;
        self.timeline.add("restoring it from the backup");
        let request = api::RestoreRequest {
            hubs: vec![api::RestoreTarget {
                hub: hub.to_owned(),
                new_name: Some(hub.to_owned()),
                replace: false,
            }],
            source: api::BackupSource { from: self.plan.store.clone(), ..api::BackupSource::default() },
            no_preview: true,
            rehearsal: false,
        };
        let plan = cluster.task(api::plan_restore(&request)).await?.id;
        for started in cluster.send(api::start_restores(&api::StartRestores { plan })).await?.restores {
            let ended =
                cluster.until(api::show_restore(started.id), |it| it.state != RestoreState::Staging).await?;
            if ended.state != RestoreState::Done {
                return Err(refused(format!(
                    "restore {} failed: {}",
                    ended.id,
                    ended.error.unwrap_or_default().detail
                )));
            }
        }
        self.timeline.add("thawing it once it has its replicas");
        let thaw =
            api::ThawQuery { accept_single_copy: self.plan.others.is_empty(), ..api::ThawQuery::default() };
        cluster.send_despite(&[&codes::RESTORE_REFUSED], api::thaw_hub(hub, &thaw)).await?;
        self.workload.add_worker(home)?;
        self.workload.start();
        self.end_outage(cluster, since).await
    }
}
