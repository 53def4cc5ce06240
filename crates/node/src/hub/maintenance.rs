//! Reads and changes the maintenance state of partitions.

use std::sync::Arc;

use engine::catalog::HubView;
use engine::catalog::backup::{BACKUP_SINCE, Origin};
use engine::id::{Lineage, PartitionId};
use engine::partition::maintenance::{Cursors, Operation, ParkedId, ParkedMessage};
use engine::partition::relations::Fact;
use futures_util::future::{join_all, try_join_all};
use partition::core::Partition;
use partition::maintenance::{MaintenanceStatus, Signals};
use partition::messages::Unavailable;
use partition::query;
use tokio::sync::watch;

use crate::{Hub, HubError, Node};

impl Hub {
    /// The lineage that its partitions were created with.
    pub fn lineage(&self) -> Lineage {
        Origin::lineage_of(self.links.origin.as_ref())
    }

    /// Whether it was restored for a rehearsal, and therefore sends no webhooks.
    pub fn is_rehearsal(&self) -> bool {
        self.links.origin.as_ref().is_some_and(|origin| origin.rehearsal)
    }

    /// A partition's freezes and archive progress, by a quorum read.
    pub async fn maintenance(&self, partition: PartitionId) -> Result<MaintenanceStatus, Unavailable> {
        if self.cluster_version() < BACKUP_SINCE {
            return Ok(MaintenanceStatus::default());
        }
        Ok(*self.query(partition, query::Maintenance).await?)
    }

    /// [`Self::maintenance`] of every partition, in order.
    pub async fn maintenance_of_all(&self) -> Result<Vec<MaintenanceStatus>, Unavailable> {
        try_join_all(self.partition_ids().map(|partition| self.maintenance(partition))).await
    }

    /// The cursors of a partition's message channels.
    pub async fn cursors(&self, partition: PartitionId) -> Result<Vec<Cursors>, Unavailable> {
        self.query(partition, query::Cursors).await
    }

    /// A page of a partition's parked messages; empty at the end.
    pub async fn parked(
        &self,
        partition: PartitionId,
        after: ParkedId,
    ) -> Result<Vec<ParkedMessage>, Unavailable> {
        self.query(partition, query::Parked(after)).await
    }

    /// A partition's sides of its parent, child, lock and call relations, read page by page.
    pub async fn relation_facts(&self, partition: PartitionId) -> Result<Vec<Fact>, Unavailable> {
        let (mut facts, mut next) = (Vec::new(), Some(bytes::Bytes::new()));
        while let Some(cursor) = next {
            let page = self.query(partition, query::Relations(cursor)).await?;
            facts.extend(page.facts);
            next = page.next;
        }
        Ok(facts)
    }

    /// Commits an operation in every partition. One that fails does not keep it from the others.
    pub async fn maintain_all(&self, operation: &Operation) -> Result<(), Unavailable> {
        let requests = self
            .partition_ids()
            .map(|partition| self.submit_to_partition(partition, operation.clone().into()));
        join_all(requests).await.into_iter().try_for_each(|reply| reply.map(drop))
    }

    /// The signals of this node's replica of a partition.
    pub fn signals(&self, partition: PartitionId) -> Option<watch::Receiver<Signals>> {
        self.links.signals.get(partition.0 as usize).map(watch::Sender::subscribe)
    }

    /// Runs `visit` on this node's replica of a partition, between two of its steps.
    pub async fn visit<T: Send + 'static>(
        &self,
        partition: PartitionId,
        visit: impl FnOnce(&mut Partition) -> T + Send + 'static,
    ) -> Result<T, Unavailable> {
        let address = self.member(partition)?.local().ok_or(Unavailable::NotLeading)?;
        address.visit(visit).await.map_err(|_| Unavailable::NotLeading)
    }
}

impl Node {
    /// The hub that has this name according to the catalog. After a replacement, [`Self::known_hub`] may lag behind.
    pub async fn current_hub(&self, name: &str) -> Result<(HubView, Arc<Hub>), HubError> {
        let _guard = self.hub_sync.read().await;
        match self.catalog.unless_older(self.catalog.hubs()).await?.into_iter().find(|hub| hub.name == name) {
            Some(view) if view.deleted.is_some() => Err(HubError::Deleted(name.to_owned())),
            Some(view) => self.open_hub(&view).await.map(|hub| (view, hub)),
            None => Err(Box::pin(self.missing_hub(name)).await),
        }
    }

    /// Makes every node open and close its hubs as the catalog now lists them.
    pub fn refresh_hubs(&self) {
        self.catalog.announce_change();
        self.catalog.hub_sync_needed.notify_one();
    }
}
