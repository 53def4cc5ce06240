//! Turns each task of a recovery into the step that reports its result.

use std::collections::BTreeMap;

use archive::Error;
use engine::catalog::HubView;
use engine::catalog::backup::RestoreJob;
use engine::catalog::recovery::{
    CursorReport, Divergence, RecoveryJob, RecoveryStep, SealReport, Selections, Task,
};
use engine::id::{Lineage, NodeId, PartitionId};
use engine::partition::maintenance::{FROZEN_MANUALLY, FROZEN_SUPERSEDED, Operation};
use engine::serving::Group;
use futures_util::future::try_join_all;
use partition::messages::Unavailable;

use super::{Check, RecoveryHost, blocked, report, select, staging};
use crate::{OperationError, Progress};

/// One round of one job.
pub(super) struct Executor<'a, H> {
    pub(super) host: &'a H,
    pub(super) job: &'a RecoveryJob,
    pub(super) jobs: &'a [RecoveryJob],
    pub(super) view: HubView,
}

impl<H: RecoveryHost> Executor<'_, H> {
    pub(super) async fn execute(&self, task: Task<'_>) -> Result<Progress, OperationError> {
        let Self { host, job, .. } = *self;
        let step = match task {
            Task::Seal => RecoveryStep::Sealed(self.seal().await?),
            Task::Select => RecoveryStep::Selected(self.select().await?),
            Task::Fence => self.fence().await.map(RecoveryStep::Fenced)?,
            Task::Stage(part) => match staging::stage(host, (job, &self.hub_before()), part).await {
                Err(OperationError::Archive(Error::Diverged { from, why, .. })) => {
                    return self
                        .report_divergence(Divergence { partition: part.partition, from }, &why)
                        .await;
                }
                staged => RecoveryStep::Cursors(staged?),
            },
            Task::Announce(partition) => {
                let failed =
                    |why| blocked(format!("partition {partition} did not report its message cursors: {why}"));
                RecoveryStep::Cursors(self.announce(partition).await.map_err(failed)?)
            }
            Task::Adopt(part) => {
                RecoveryStep::Adopted(staging::adopt(host, (job, &self.hub_before()), part).await?)
            }
            Task::AwaitReplicas if self.is_replicated().await? => RecoveryStep::Replicated(()),
            Task::AwaitReplicas => return Ok(Progress::Waiting),
            Task::Thaw => self.thaw().await.map(RecoveryStep::Thawed)?,
        };
        report(host, job, step).await
    }

    /// Makes the catalog leader select again. Before cluster version 6, the catalog refuses that.
    async fn report_divergence(&self, found: Divergence, why: &str) -> Result<Progress, OperationError> {
        match report(self.host, self.job, RecoveryStep::Diverged(found)).await {
            Err(OperationError::Coded(..)) => Err(blocked(format!(
                "the backup of partition {} replays to a wrong state ({why}); to continue from the replicas, run \
                 `outlast backup disable {}` and plan again",
                found.partition, self.job.name
            ))),
            reported => reported,
        }
    }

    /// The hub with the backup that it had when the job began.
    fn hub_before(&self) -> HubView {
        HubView { backup: self.job.backup.clone(), ..self.view.clone() }
    }

    fn groups(&self) -> Vec<Group> {
        self.job.partitions.iter().map(|it| (self.view.id, PartitionId(it.partition))).collect()
    }

    async fn seal(&self) -> Result<SealReport, OperationError> {
        let mut replicas = BTreeMap::new();
        for group in self.groups() {
            let failed = |why| blocked(format!("cannot seal the replica of partition {}: {why}", group.1));
            let sealed = self.host.seal(group, Lineage(self.job.lineage)).await.map_err(failed)?;
            replicas.extend(sealed.map(|evidence| (group.1.0, evidence)));
        }
        Ok(SealReport { node: self.host.id().0, replicas })
    }

    async fn select(&self) -> Result<Selections, OperationError> {
        let (job, hub) = (self.job, self.hub_before());
        let (partitions, _) = Box::pin(select(self.host, &hub, (job, self.jobs), Check::Objects)).await?;
        Ok(Selections { partitions })
    }

    async fn fence(&self) -> Result<(), OperationError> {
        let job = self.job;
        let lineages = self.groups().into_iter().map(|group| (group, Lineage(job.lineage))).collect();
        let lost = job.lost.iter().filter(|node| !job.sealed.contains(node)).copied().map(NodeId).collect();
        let attested = job.dead.iter().copied().map(NodeId).collect();
        self.host.fence(&lineages, &lost, &attested).await.map_err(blocked)
    }

    async fn announce(&self, partition: u32) -> Result<CursorReport, Unavailable> {
        let group = (self.view.id, PartitionId(partition));
        self.host.propose(group, self.job.announcement()).await?;
        let mut cursors = self.host.cursors(group).await?;
        cursors.retain(|it| self.job.partition(it.peer).is_some());
        Ok(CursorReport { partition, cursors, complete_until: None })
    }

    async fn is_replicated(&self) -> Result<bool, Unavailable> {
        let needed = if self.job.accept_single_copy { 1 } else { self.view.replicas_min as usize };
        let asked: Vec<_> = self.groups().into_iter().map(|it| self.host.voters(it)).collect();
        Ok(try_join_all(asked).await?.iter().all(|voters| *voters >= needed))
    }

    async fn thaw(&self) -> Result<(), OperationError> {
        // Before the first message of the new lineage, which no cut of the old archive could contain.
        Box::pin(self.host.resume_backup(&self.view)).await?;
        // A replacement fences a partition without a quorum instead of freezing it.
        let replacement = self.host.replacement(&self.view).await?;
        let mut of_hub = Vec::from_iter(replacement.clone());
        // A lagging survivor may have missed a freeze of the whole hub, or the thaw of an earlier recovery.
        if let Some(healthy) = (0..self.view.partitions).find(|it| self.job.partition(*it).is_none()) {
            of_hub = self.host.freezes((self.view.id, PartitionId(healthy))).await?;
            of_hub.retain(|reason| {
                [FROZEN_MANUALLY, FROZEN_SUPERSEDED].contains(&reason.as_str())
                    || Some(reason) == replacement.as_ref()
            });
        }
        for group in self.groups() {
            for reason in &of_hub {
                self.host.propose(group, Operation::Freeze(reason.clone())).await?;
            }
            for reason in self.host.freezes(group).await? {
                // The kept log may end in the freeze of a restore that was aborted, or lost with the catalog.
                let is_stale = RestoreJob::frozen_by(&reason).is_some()
                    && self.host.replacement(&self.view).await?.is_none();
                if is_stale
                    || reason == self.job.freeze_reason()
                    || RecoveryJob::has_released(self.jobs, &reason)
                {
                    self.host.propose(group, Operation::Thaw(reason)).await?;
                }
            }
        }
        tracing::info!(hub = self.job.name, recovery = self.job.id, "recovered partitions are thawed");
        Ok(())
    }
}
