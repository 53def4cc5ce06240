//! The catalog leader's steps of an erasure: record it in the store, remove the rows, and renew the backup.

use std::time::Duration;

use archive::erasure::{Deadline, ErasureRecord};
use archive::link::Heartbeat;
use archive::mutants;
use engine::catalog::backup::{BackedUp, ERASURE_STANDBY, Erasure, ErasureStage, ErasureStep};
use engine::catalog::{HubView, NodeState};
use engine::id::PartitionId;
use engine::partition::effect::Reply;
use engine::partition::erasure::Erase;
use engine::partition::maintenance::{Barrier, Operation};
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, try_join_all};
use node::Hub;
use node::jobs::{Job, JobError, Next};

use super::{Eraser, record_of};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a standby may take to report the removal before it counts as down: three of its heartbeats.
const STANDBY_WAIT: Duration = Heartbeat::IDLE_EVERY.saturating_mul(3);
const STANDBY_POLL: Duration = Duration::from_millis(500);

pub(super) struct Coordinator(pub(super) Eraser);

impl Job for Coordinator {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (eraser, mut outcome) = (&self.0, Ok(Next::Idle));
            for job in eraser.node.catalog().backups().await?.erasures {
                if job.nodes.contains(&ERASURE_STANDBY) {
                    outcome = outcome.and(Ok(Next::Poll(Heartbeat::IDLE_EVERY)));
                }
                if let Some(attempt) = Box::pin(eraser.advance(&job)).await.transpose() {
                    outcome = eraser.record(&job, attempt).await.and(outcome);
                }
            }
            outcome
        })
    }
}

/// The latest log time of a hub's partitions.
async fn log_time(hub: &Hub) -> Result<Timestamp, JobError> {
    Ok(hub.maintenance_of_all().await?.iter().map(|it| it.now.into()).max().unwrap_or(Timestamp::ZERO))
}

async fn remove_rows(hub: &Hub, partition: PartitionId, job: &Erasure) -> Result<(), JobError> {
    let mut ids = Some(job.ids.clone());
    loop {
        let step = Operation::Erase(Erase { id: job.id, ids: ids.take() });
        match hub.submit_to_partition(partition, step.into()).await? {
            Reply::Done => {}
            Reply::Purged { .. } => return Ok(()),
            _ => return Err(JobError(format!("partition {partition} was interrupted, and starts again"))),
        }
    }
}

impl Eraser {
    /// Does the work of a stage, and returns the step that ends it.
    async fn advance(&self, job: &Erasure) -> Result<Option<ErasureStep>, JobError> {
        let now = self.node.time().time_of_day();
        Ok(match job.stage() {
            ErasureStage::Removing => {
                let Some(view) = self.check_copies(&job.ids.hub).await? else {
                    return Ok(Some(ErasureStep::Removed(now.into())));
                };
                // First, because a filter cannot find the ids again once their rows are gone.
                self.save(&view, job, &record_of(job, now)).await?;
                let (_, hub) = self.node.hubs().current(&view.name).await?;
                let removals: Vec<_> = hub.partition_ids().map(|it| remove_rows(&hub, it, job)).collect();
                try_join_all(removals).await?;
                Some(ErasureStep::Removed(log_time(&hub).await?.into()))
            }
            ErasureStage::BackingUp => {
                let mut backed_up = BackedUp::default();
                if let Some(view) = self.check_copies(&job.ids.hub).await?.filter(|it| it.backup.is_enabled())
                {
                    backed_up.until = Some(Box::pin(self.renew_backup(&view, job)).await?.into());
                    backed_up.url = view.backup.url;
                }
                let deadline = self.node.platform().clock.monotonic() + STANDBY_WAIT;
                loop {
                    backed_up.nodes = Box::pin(self.members(&job.ids.hub)).await?;
                    if !backed_up.nodes.contains(&ERASURE_STANDBY)
                        || self.node.platform().clock.monotonic() >= deadline
                    {
                        break Some(ErasureStep::BackedUp(backed_up));
                    }
                    tokio::time::sleep(STANDBY_POLL).await;
                }
            }
            ErasureStage::Cleaning => {
                let members = Box::pin(self.members(&job.ids.hub)).await?;
                job.nodes.iter().find(|it| !members.contains(it)).map(|it| ErasureStep::Cleaned(*it))
            }
            ErasureStage::Done => None,
        })
    }

    /// Makes the restore points from now on independent of the objects with the data. Returns when those will be gone.
    async fn renew_backup(&self, view: &HubView, job: &Erasure) -> Result<Timestamp, JobError> {
        let (config, record) = (self.node.config(), record_of(job, self.node.time().time_of_day()));
        self.save(view, job, &record).await?;
        // Retention keeps the segment that contains a snapshot's index, so the erased entries need an earlier one.
        for snapshot in [false, !mutants::active("erasure-without-a-snapshot")] {
            self.flusher.flush(&view.name, Barrier { snapshot }).await?;
        }
        let clean_from = log_time(&self.node.hubs().current(&view.name).await?.1).await?;
        let keep = config.faults.retention_time(DAY * view.backup.keep_days);
        let due = clean_from.plus(keep).max(self.earlier_archives_expire(view).await?);
        let deadline = Some(Deadline { clean_from: clean_from.into(), due: due.into() });
        let deadline = deadline.filter(|_| !mutants::active("erasure-without-a-deadline"));
        self.save(view, job, &ErasureRecord { deadline, ..record }).await?;
        // Retention follows each verification, which itself takes time.
        Ok(due.plus(2 * config.backup.verify_interval))
    }

    async fn save(&self, view: &HubView, job: &Erasure, record: &ErasureRecord) -> Result<(), JobError> {
        if view.backup.is_enabled() && !mutants::active("erasure-not-recorded") {
            record.save(&self.stores.bucket(&view.backup.url)?, job.id).await?;
        }
        Ok(())
    }

    /// The cluster's nodes, and the hub's standby while a failover to it would bring the data back.
    async fn members(&self, hub: &str) -> Result<Vec<u64>, JobError> {
        // The catalog of a single server lists no nodes.
        let (layout, me) = (self.node.layouts().read().await?, self.node.gateway().me());
        let others = layout.nodes.iter().filter(|it| it.state != NodeState::Removed && it.id != me);
        let mut members = Vec::from_iter(others.map(|it| it.id.0).chain([me.0]));
        if let Some(view) = layout.hubs.iter().find(|it| it.name == hub && it.backup.link.is_some()) {
            let partitions = self.node.hubs().current(hub).await?.1.maintenance_of_all().await?;
            let erased = Vec::from_iter(partitions.iter().map(|it| it.state.erased));
            members.extend(self.links.standby_lacks(view, &erased).await?.then_some(ERASURE_STANDBY));
        }
        Ok(members)
    }
}
