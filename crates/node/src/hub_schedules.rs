//! Queries a hub's schedules and singletons, for tickers and the API. Changes use
//! `Hub::ask_partition`.

use engine::id::{InstanceId, PartitionId};
use engine::partition::schedules::ScheduleView;
use engine::partition::singletons::Singleton;
use engine::time::Timestamp;
use partition::ScheduleMoves;
use partition::messages::{Query, QueryResult, Unavailable};

use super::hub::{Hub, mismatch};

impl Hub {
    /// One schedule of a partition.
    pub async fn schedule(
        &self,
        partition: PartitionId,
        name: String,
    ) -> Result<Option<ScheduleView>, Unavailable> {
        match self.question(partition, Query::Schedule { name }).await? {
            QueryResult::Schedule(found) => Ok(found.map(|found| *found)),
            _ => Err(mismatch()),
        }
    }

    /// Schedules of a partition beyond the one named, in order of their names.
    pub async fn schedules(
        &self,
        partition: PartitionId,
        after: Option<String>,
        limit: usize,
    ) -> Result<Vec<ScheduleView>, Unavailable> {
        match self.question(partition, Query::Schedules { after, limit }).await? {
            QueryResult::Schedules(found) => Ok(found),
            _ => Err(mismatch()),
        }
    }

    /// Schedules of a partition beyond this tick and name, in order of their next ticks.
    pub async fn due_schedules(
        &self,
        partition: PartitionId,
        after: Option<(Timestamp, String)>,
        limit: usize,
    ) -> Result<Vec<ScheduleView>, Unavailable> {
        match self.question(partition, Query::DueSchedules { after, limit }).await? {
            QueryResult::Schedules(found) => Ok(found),
            _ => Err(mismatch()),
        }
    }

    /// The holder of a singleton.
    pub async fn singleton(&self, id: &InstanceId) -> Result<Option<Singleton>, Unavailable> {
        let question = Query::Singleton { name: id.as_str().to_owned() };
        match self.question(id.partition(self.partitions()), question).await? {
            QueryResult::Singleton(held) => Ok(held),
            _ => Err(mismatch()),
        }
    }

    /// Tracks schedule changes in a locally led partition.
    pub(crate) fn schedule_moves(&self, partition: PartitionId) -> Option<&ScheduleMoves> {
        self.links.schedule_moves(partition)
    }
}
