//! Collects all entity locks of a hub, because deadlock detection needs the complete set.

use engine::id::{InstanceId, PartitionId};
use engine::partition::command::Section;
use engine::partition::view::LockedEntity;
use partition::messages::Unavailable;
use partition::query;

use crate::Hub;

/// Locks per query. The partition is blocked while it reads them.
const LOCKS_PER_QUERY: usize = 1_000;

impl Hub {
    /// The locked entities, by partition and id: each partition's first thousand, plus those read before `late`
    /// completes.
    pub async fn locks_until<Late: Future<Output = ()>>(
        &self,
        late: fn() -> Late,
    ) -> Result<Vec<LockedEntity>, Unavailable> {
        let mut requests = Vec::new();
        for partition in self.partitions_shown() {
            requests.push(self.locks_of(partition, late()));
        }
        Ok(futures_util::future::try_join_all(requests).await?.into_iter().flatten().collect())
    }

    async fn locks_of(
        &self,
        partition: PartitionId,
        late: impl Future<Output = ()>,
    ) -> Result<Vec<LockedEntity>, Unavailable> {
        let mut late = std::pin::pin!(late);
        let mut locks = self.query(partition, query::Locks { after: None, limit: LOCKS_PER_QUERY }).await?;
        let mut read = locks.len();
        while read >= LOCKS_PER_QUERY {
            let after = locks.last().map(|last| last.entity.clone());
            let page = tokio::select! {
                biased;
                () = &mut late => break,
                page = self.query(partition, query::Locks { after, limit: LOCKS_PER_QUERY }) => page?,
            };
            read = page.len();
            locks.extend(page);
        }
        Ok(locks)
    }

    /// Whether a critical section's execution has ended. This is permanent, since executions are never reused.
    pub async fn is_orphaned(&self, section: &Section) -> Result<bool, Unavailable> {
        let Ok(holder) = InstanceId::parse(&section.instance) else { return Ok(false) };
        let found = self.instance(&holder, false).await?;
        Ok(found.is_none_or(|view| view.execution != section.execution || view.status.is_terminal()))
    }
}
