//! The drills that destroy data, and then follow the runbook: `partition recover` or `hub restore`.

use std::cell::Cell;
use std::time::{Duration, Instant};

use api::{DeleteHubQuery, FaultKind, NewFault, RecoverRequest, Recovery, RecoveryStage, RestoreState};
use runtime::observe::codes;

use super::cluster::{Endpoint, POLL_EVERY};
use super::refused;
use super::report::seconds;
use super::run::{Run, done_despite};
use crate::failed::Failed;
use crate::output::cell;

const OVERSHOOT: Duration = Duration::from_secs(1);
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

impl Run<'_> {
    /// Runs some orders and waits until they are safe, then runs more. Returns the time between the two groups.
    async fn protect(&mut self) -> Result<Instant, Failed> {
        if !self.plan.others.is_empty() {
            self.until_replicated().await?;
        }
        self.workload.probe().await;
        if self.plan.store.is_some() {
            self.back_up().await?;
        } else {
            self.timeline.add("waiting until every replica has these orders");
            self.until_replicated().await?;
        }
        let safe = Instant::now();
        self.warm_up().await;
        if self.plan.store.is_some() {
            self.measured.backup_lag = Some(self.measure_backup_lag().await?);
        }
        Ok(safe)
    }

    /// The most that a disaster could lose at any moment of an upload cycle. Stops early if that exceeds the pass mark.
    async fn measure_backup_lag(&self) -> Result<Duration, Failed> {
        self.timeline.add("measuring the backup lag over a full upload cycle");
        // The first upload only marks the start of the cycle.
        let mut longest = Duration::ZERO;
        for _ in 0..2 {
            let written = Cell::new(None);
            let write = async {
                self.workload.probe().await;
                written.set(Some(Instant::now()));
                Ok(())
            };
            longest = longest.max(tokio::try_join!(write, self.lag_until_uploaded(&written))?.1);
            if longest > self.plan.options.marks.rpo {
                self.timeline.add(&format!(
                    "the backup is {} behind, and may fall further; see backup.interval",
                    seconds(longest)
                ));
                break;
            }
        }
        Ok(longest)
    }

    /// The longest lag until the backup has everything from before `written`, or until it exceeds the pass mark.
    async fn lag_until_uploaded(&self, written: &Cell<Option<Instant>>) -> Result<Duration, Failed> {
        let (mut longest, mut shown) = (Duration::ZERO, Instant::now());
        loop {
            let (written, asked) = (written.get(), Instant::now());
            let status = self.cluster.send(api::hub_backup_status(self.hub)).await?;
            if let Some(lag) = status.hubs.first().and_then(|it| it.rpo_ms).map(Duration::from_millis) {
                // The peak lies between two samples.
                longest = longest.max(lag + POLL_EVERY);
                // Going a little past the mark lets the disaster show the loss too.
                if lag > OVERSHOOT + self.plan.options.marks.rpo
                    || written.is_some_and(|it| lag <= asked - it)
                {
                    return Ok(longest);
                }
                if written.is_some() && shown.elapsed() >= PROGRESS_EVERY {
                    self.timeline
                        .show(&format!("waiting for an upload; the backup is {} behind", seconds(lag)));
                    self.timeline.allow(Duration::ZERO);
                    shown = asked;
                }
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    pub(super) async fn back_up(&self) -> Result<(), Failed> {
        self.timeline.add("taking the first backup");
        self.cluster.task(api::create_backup(self.hub, &api::CreateBackupQuery::default())).await.map(drop)
    }

    pub(super) async fn lose_replicas(&mut self, kind: FaultKind) -> Result<(), Failed> {
        let (cluster, hub) = (self.cluster, self.hub);
        self.skip("The time that an operator takes to notice, decide and get approval.");
        self.skip("The loss of most seed nodes, which needs `outlast cluster recover`.");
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
        let mut staged =
            cluster.until(api::show_recovery_receipt(id), |it| it.stage != RecoveryStage::Sealing).await?;
        if staged.stage == RecoveryStage::Fencing {
            self.timeline.add("fencing the lost replicas, which takes serving.lease");
        }
        let is_staged = |it: &Recovery| {
            !matches!(it.stage, RecoveryStage::Sealing | RecoveryStage::Fencing | RecoveryStage::Staging)
        };
        staged = cluster.until(api::show_recovery_receipt(id), is_staged).await?;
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
        let done =
            cluster.until(api::show_recovery_receipt(id), |it| it.stage == RecoveryStage::Done).await?;
        self.end_outage().await;
        if done.partitions.iter().any(|it| !it.messages.is_empty()) {
            self.measured.has_broken_messages = true;
            self.repair_relations().await?;
        }
        Ok(())
    }

    /// Follows the runbook for messages that a recovery has parked or lost.
    async fn repair_relations(&self) -> Result<(), Failed> {
        let (cluster, hub) = (self.cluster, self.hub);
        self.timeline.add("resending parked messages, and terminating orders that wait for a lost one");
        let parked = cluster.send(api::list_parked_messages(hub)).await?.messages;
        if !parked.is_empty() {
            let ids = parked.into_iter().map(|it| it.id).collect();
            let resend = api::ResolveParkedRequest { ids, action: api::ParkedAction::Resend, dry_run: false };
            cluster.send(api::resolve_parked_messages(hub, &resend)).await?;
        }
        // A child that has lost its parent finishes by itself.
        let broken = cluster.send(api::list_broken_relations(hub)).await?.relations;
        for parent in broken.iter().filter(|it| it.kind == "lost_child") {
            // It may have ended meanwhile. Otherwise the audit reports it.
            drop(
                cluster
                    .send(api::terminate_instance(hub, &parent.instance, &api::Termination::default()))
                    .await,
            );
        }
        Ok(())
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
            let request =
                RecoverRequest { partitions: (0..self.partitions).collect(), ..RecoverRequest::default() };
            let plan = self.cluster.send_despite(&retried, api::plan_recovery(self.hub, &request)).await?;
            let request = RecoverRequest { plan: Some(plan.plan), ..request };
            match self.cluster.send_despite(&retried, api::start_recovery(self.hub, &request)).await {
                Err(failed) if failed.is(&codes::RECOVERY_PLAN_STALE) => tokio::time::sleep(POLL_EVERY).await,
                started => {
                    let from_backup = plan.partitions.iter().any(|it| it.from_backup);
                    let source = if from_backup { "the backup" } else { "the surviving replicas" };
                    self.timeline.add(&format!("recovering from {source}"));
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
        let removal = DeleteHubQuery { permanent: true, confirm: Some(hub.to_owned()), ..Default::default() };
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
        let start = api::StartRestores { plan, discard_later_writes: None };
        for started in cluster.send(api::start_restores(&start)).await?.restores {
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
        self.end_outage().await;
        Ok(())
    }
}
