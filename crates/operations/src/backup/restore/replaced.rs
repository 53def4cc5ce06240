//! Stops the hub that a restore replaces.
//!
//! Deleting it is no fence, because other nodes learn of that late. A partition with a quorum commits a freeze. One
//! without has its lineage ended, which cannot be undone and therefore waits until the new tables are staged.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::{RestoreJob, RestoreStep};
use engine::catalog::{HubView, Lease};
use engine::id::{HubId, NodeId, PartitionId};
use engine::partition::maintenance::{Barrier, FROZEN_RESTORED, Operation};
use engine::recovery::Survivors;
use futures_util::future::join_all;
use node::catalog::layout::Layout;
use partition::messages::Unavailable;
use platform::Disk;
use procedures::OperationError;
use procedures::restore::RestoreHost;
use runtime::observe::codes;

use crate::backup::{JobHost, awaits_takeover, flush, status};

/// How long a replacement waits for the old hub's last entries to be archived. That hub keeps them in any case.
const LAST_UPLOAD_WAIT: Duration = Duration::from_secs(30);
/// How long every node has to report its replicas.
const EVIDENCE_WAIT: Duration = Duration::from_secs(6);

/// The partitions of a hub that cannot commit, and the unreachable nodes that may hold their replicas.
#[derive(Default)]
struct Outage {
    partitions: BTreeSet<PartitionId>,
    lost: BTreeSet<NodeId>,
}

impl JobHost {
    async fn outage(&self, view: &HubView, layout: &Layout) -> Result<Outage, OperationError> {
        let statuses = (0..).map(PartitionId).zip(status(&self.node, &view.name).await?.partitions);
        let mut groups = Vec::from_iter(statuses.filter(|(_, it)| it.is_none()).map(|(it, _)| (view.id, it)));
        if groups.is_empty() {
            return Ok(Outage::default());
        }
        let collected = self.node.inspector().collect_evidence(&groups, EVIDENCE_WAIT).await;
        // A replica that was not reported may complete a quorum.
        groups.retain(|group| {
            collected.unanswered.is_empty()
                && !Survivors::new(layout.lineage(view, group.1), collected.of(*group), None).has_quorum()
        });
        let lost = &layout.possible_holders(groups.iter().copied()) - &collected.reported;
        Ok(Outage { partitions: groups.into_iter().map(|group| group.1).collect(), lost })
    }

    /// Checks that the hub can be stopped. Warns of a fence, and of writes that no replay can bring back.
    pub(super) async fn check_replaceable(
        &self,
        view: &HubView,
        layout: &Layout,
    ) -> Result<Vec<String>, OperationError> {
        let (Outage { partitions, lost }, name) = (self.outage(view, layout).await?, &view.name);
        let numbers = Vec::from_iter(partitions.iter().map(ToString::to_string)).join(" ");
        let mut warnings = Vec::from_iter(self.unarchived_writes(view).await?);
        if partitions.is_empty() || !self.node.gateway().is_clustered() {
            return Ok(warnings);
        }
        if !self.node.fences().unfenceable(layout, &lost).is_empty() {
            return Err(OperationError::RestoreRefused(format!(
                "cannot replace {name:?}: unreachable nodes may still serve its partitions without a quorum; \
                 run `outlast partition recover {name} {numbers}` first, or restore under another name with --as"
            )));
        }
        warnings.push(format!(
            "Partitions without a quorum ({numbers}) are fenced. To use the replaced hub again, you must recover them."
        ));
        Ok(warnings)
    }

    async fn unarchived_writes(&self, view: &HubView) -> Result<Option<String>, OperationError> {
        let status = status(&self.node, &view.name).await?;
        let cause = match status.problem {
            _ if status.freezes.contains(FROZEN_RESTORED) => return Ok(None),
            _ if !view.backup.is_enabled() => "its backup is disabled".to_owned(),
            Some((_, cause)) if status.rpo != Some(Duration::ZERO) => cause,
            _ if status.rpo.is_none_or(|rpo| rpo > self.node.config().backup.interval * 2) => {
                "its uploads are behind".to_owned()
            }
            _ => return Ok(None),
        };
        Ok(Some(format!(
            "An unknown number of its latest writes are not in the backup ({cause}). Unless they are uploaded, a replay \
             cannot bring them back, and they remain only in the replaced hub."
        )))
    }

    /// Waits until the archive of a frozen hub ends with the freeze.
    async fn upload_last_writes(&self, view: &HubView, outage: &Outage) -> Result<(), OperationError> {
        let lagging = |why| OperationError::Coded(&codes::BACKUP_LAGGING, why);
        if let Some(partition) = outage.partitions.first() {
            return Err(lagging(format!("partition {partition} had no quorum")));
        }
        let (_, hub) = self.node.hubs().current(&view.name).await?;
        if awaits_takeover(view, &hub).await? {
            return Ok(());
        }
        if !view.backup.is_enabled() {
            // A hub that was never thawed has no writes of its own.
            let is_unused = status(&self.node, &view.name).await?.freezes.contains(FROZEN_RESTORED);
            return if is_unused { Ok(()) } else { Err(OperationError::Disabled(view.name.clone())) };
        }
        let upload = Box::pin(flush::archive_barrier(view, &hub, Barrier::default()));
        let late = |_| lagging(format!("the last upload did not finish within {LAST_UPLOAD_WAIT:?}"));
        tokio::time::timeout(LAST_UPLOAD_WAIT, upload).await.map_err(late)?.map(drop)
    }

    /// Commits an operation in every partition that has a quorum, and returns the others.
    async fn maintain_available(
        &self,
        job: &RestoreJob,
        operation: &Operation,
    ) -> Result<(HubView, Outage), OperationError> {
        let (view, hub) = self.node.hubs().current(&job.hub.name).await?;
        if view.id.0 != job.replaces {
            return Err(OperationError::RestoreRefused(format!(
                "another task hub has taken the name {:?}",
                view.name
            )));
        }
        let outage = self.outage(&view, &self.node.layouts().read().await?).await?;
        let available = hub.partition_ids().filter(|it| !outage.partitions.contains(it));
        let requests: Vec<_> =
            available.map(|it| hub.submit_to_partition(it, operation.clone().into())).collect();
        join_all(requests).await.into_iter().try_for_each(|reply| reply.map(drop))?;
        Ok((view, outage))
    }
}

impl RestoreHost for JobHost {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.node.platform().disk)
    }

    async fn lease(&self, hub: HubId) -> Result<Option<Lease>, Unavailable> {
        Ok(self.node.catalog().leases().await?.into_iter().find(|lease| lease.hub == hub.0))
    }

    async fn freeze_replaced(&self, job: &RestoreJob) -> Result<bool, OperationError> {
        let (view, outage) = self.maintain_available(job, &Operation::Freeze(job.freeze_reason())).await?;
        let failure = Box::pin(self.upload_last_writes(&view, &outage)).await.err();
        if let Some(error) = &failure {
            let code = codes::BACKUP_LAGGING.id;
            tracing::warn!(code, hub = view.name, %error, "the last writes of a replaced hub are not archived");
        }
        let why = failure.map(|it| it.record()).unwrap_or_default();
        let (has_changed, update) = (why != job.unarchived, job.update(RestoreStep::Unarchived(why)));
        if has_changed {
            self.node.catalog().commit_step(update.into(), None).await?;
        }
        Ok(outage.partitions.is_empty())
    }

    async fn fence_replaced(&self, job: &RestoreJob) -> Result<(), OperationError> {
        let (view, outage) = self.maintain_available(job, &Operation::Freeze(job.freeze_reason())).await?;
        if outage.partitions.is_empty() || !self.node.gateway().is_clustered() {
            return Ok(());
        }
        let (recoveries, layout) =
            (self.node.catalog().recoveries().await?, self.node.layouts().read().await?);
        let next = layout.next_lineage(&view, &recoveries);
        let lineages = outage.partitions.iter().map(|it| ((view.id, *it), next)).collect();
        // The survivors are not sealed, so the fence must outlast their node leases too.
        let holders = layout.possible_holders(outage.partitions.iter().map(|it| (view.id, *it)));
        let fenced = self.node.fences().fence(&lineages, &holders, &BTreeSet::new()).await;
        fenced.map_err(|why| OperationError::RestoreRefused(why.to_string()))
    }

    async fn thaw_replaced(&self, job: &RestoreJob) -> Result<(), OperationError> {
        self.maintain_available(job, &Operation::Thaw(job.freeze_reason())).await.map(drop)
    }
}
