//! Gives the recovery procedure access to this node's replicas and to the hub's partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use archive::stage::recovery::SealedLog;
use engine::catalog::HubView;
use engine::catalog::backup::{RestoreJob, RestoreStage};
use engine::catalog::drills::is_scratch_name;
use engine::id::{HubId, Lineage, NodeId};
use engine::partition::maintenance::{Cursors, Operation};
use engine::recovery::Evidence;
use engine::serving::{Group, Lineages};
use node::Hub;
use node::replicas::seal_files::SealFiles;
use partition::messages::Unavailable;
use procedures::OperationError;
use procedures::recovery::RecoveryHost;

use super::sealed_logs;
use crate::backup::{DescriptorUpload, JobHost, awaits_takeover};

impl JobHost {
    /// Soft-deleted hubs are recovered too.
    fn hub(&self, id: HubId) -> Result<Arc<Hub>, Unavailable> {
        self.node.hub_registry().open_or_closed(id).ok_or(Unavailable::NotLeading)
    }

    /// The nodes whose replicas of these groups a drill has destroyed. They are fenced like lost machines, so that the
    /// drill measures that wait.
    async fn lost_in_drill(&self, groups: &Lineages) -> Result<BTreeSet<NodeId>, Unavailable> {
        let layout = self.node.catalog().cached();
        let hub = layout.hubs.iter().find(|hub| groups.iter().any(|(group, _)| group.0 == hub.id));
        let Some(hub) = hub.filter(|it| is_scratch_name(&it.name)) else { return Ok(BTreeSet::new()) };
        let faults = self.node.catalog().drills(None).await?.faults;
        let losses = faults.into_iter().filter(|it| it.loses_data && it.hub == hub.name);
        Ok(losses.flat_map(|it| it.impaired).map(NodeId).collect())
    }
}

impl RecoveryHost for JobHost {
    fn leads_catalog(&self) -> bool {
        self.node.catalog().is_leader()
    }

    async fn seal(&self, group: Group, next: Lineage) -> Result<Option<Evidence>, String> {
        self.node.replicas().seal_replica(group, next).await.map_err(|why| why.to_string())
    }

    fn seal_files(&self, group: Group, lineage: Lineage) -> SealFiles {
        self.node.replicas().seal_files(group, lineage)
    }

    async fn sealed_log(
        &self,
        from: NodeId,
        group: Group,
        lineage: Lineage,
        first: u64,
    ) -> Option<SealedLog> {
        sealed_logs::fetch(&self.node, from, group, lineage, first).await
    }

    async fn fence(
        &self,
        next: &Lineages,
        lost: &BTreeSet<NodeId>,
        dead: &BTreeSet<NodeId>,
    ) -> Result<(), String> {
        let lost = lost | &self.lost_in_drill(next).await.map_err(|why| why.to_string())?;
        self.node.fences().fence(next, &lost, dead).await.map_err(|why| why.to_string())
    }

    async fn propose(&self, (hub, partition): Group, operation: Operation) -> Result<(), Unavailable> {
        self.hub(hub)?.submit_to_partition(partition, operation.into()).await.map(drop)
    }

    async fn cursors(&self, (hub, partition): Group) -> Result<Vec<Cursors>, Unavailable> {
        self.hub(hub)?.cursors(partition).await
    }

    async fn freezes(&self, (hub, partition): Group) -> Result<Vec<String>, Unavailable> {
        Ok(self.hub(hub)?.maintenance(partition).await?.state.freezes)
    }

    async fn replacement(&self, hub: &HubView) -> Result<Option<String>, Unavailable> {
        let restores = self.node.catalog().backups().await?.restores;
        let known = restores.iter().find(|it| it.replaces == hub.id.0 && it.stage() != RestoreStage::Failed);
        // The hub's name outlasts the receipt.
        let named = hub.name.rsplit_once("-replaced-").and_then(|it| it.1.parse::<u32>().ok());
        let oldest = restores.iter().map(|it| it.id).min().unwrap_or(0);
        let id = known.map(|it| it.id).or(named.filter(|id| hub.id.0 < *id && *id < oldest));
        Ok(id.map(|id| RestoreJob { id, ..RestoreJob::default() }.freeze_reason()))
    }

    async fn voters(&self, group: Group) -> Result<usize, Unavailable> {
        Ok(self.node.inspector().members_following(group).await?.0.voters.len())
    }

    async fn resume_backup(&self, view: &HubView) -> Result<(), OperationError> {
        let hub = self.hub(view.id)?;
        if view.backup.is_enabled() && !awaits_takeover(view, &hub).await? {
            self.publisher.start_backup(view, &hub, DescriptorUpload::Attempted).await?;
        }
        Ok(())
    }
}
