//! Queries a hub's schedules and singletons, for tickers and the API. Changes use
//! `Hub::submit_to_partition`.

use engine::id::{InstanceId, PartitionId};
use engine::partition::schedules::ScheduleView;
use engine::partition::singletons::Singleton;
use partition::ScheduleMoves;
use partition::messages::Unavailable;
use partition::query;

use crate::hub::Hub;

impl Hub {
    /// One schedule of a partition.
    pub async fn schedule(
        &self,
        partition: PartitionId,
        name: String,
    ) -> Result<Option<ScheduleView>, Unavailable> {
        Ok(self.query(partition, query::Schedule { name }).await?.map(|found| *found))
    }

    /// The holder of a singleton.
    pub async fn singleton(&self, id: &InstanceId) -> Result<Option<Singleton>, Unavailable> {
        let query = query::Singleton { name: id.as_str().to_owned() };
        self.query(id.partition(self.partitions()), query).await
    }

    /// Tracks schedule changes in a locally led partition.
    pub(crate) fn schedule_moves(&self, partition: PartitionId) -> Option<&ScheduleMoves> {
        self.links.schedule_moves(partition)
    }
}
