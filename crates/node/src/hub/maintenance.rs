//! Reads and changes the maintenance state of partitions.

use engine::catalog::backup::Origin;
use engine::id::{Lineage, PartitionId};
use engine::partition::maintenance::{BackupConfig, Cursors, Operation, ParkedId, ParkedMessage};
use engine::partition::relations::Fact;
use futures_util::future::{join_all, try_join_all};
use partition::core::Partition;
use partition::maintenance::{MaintenanceStatus, Signals};
use partition::messages::Unavailable;
use partition::query;
use tokio::sync::watch;

use crate::Hub;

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
        Ok(*self.query(partition, query::Maintenance).await?)
    }

    /// [`Self::maintenance`] of every partition, in order.
    pub async fn maintenance_of_all(&self) -> Result<Vec<MaintenanceStatus>, Unavailable> {
        try_join_all(self.partition_ids().map(|partition| self.maintenance(partition))).await
    }

    /// Sends a newer configuration to the partitions if they upload to its archive. It never starts an archive.
    pub(crate) async fn update_backup(&self, config: &BackupConfig) -> Result<(), Unavailable> {
        let is_outdated =
            |it: &BackupConfig| it.archive == config.archive && it.generation < config.generation;
        if self.maintenance_of_all().await?.iter().any(|it| is_outdated(&it.state.config)) {
            self.maintain_all(&Operation::Configure(config.clone())).await?;
        }
        Ok(())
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
