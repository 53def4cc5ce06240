//! Access to a hub's lifecycle event feeds, for webhook senders and the API.

use engine::id::PartitionId;
use engine::partition::feed::{DeadLetter, FeedStatus, LifecycleEvent};
use partition::messages::Unavailable;
use partition::query;
use runtime::webhook::envelope::Origin;
use tokio::sync::watch;

use crate::hub::Hub;

impl Hub {
    /// The position and subscriptions of a partition's feed.
    pub async fn feed(&self, partition: PartitionId) -> Result<FeedStatus, Unavailable> {
        self.query(partition, query::Feed).await
    }

    /// Events of a partition beyond number `after`.
    pub async fn feed_events(
        &self,
        partition: PartitionId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<LifecycleEvent>, Unavailable> {
        self.query(partition, query::FeedEvents { after, limit }).await
    }

    /// Dead letters of a subscription in a partition beyond number `after`.
    pub async fn feed_letters(
        &self,
        partition: PartitionId,
        subscription: String,
        after: u64,
        limit: usize,
    ) -> Result<Vec<DeadLetter>, Unavailable> {
        self.query(partition, query::FeedLetters { subscription, after, limit }).await
    }

    /// Notified when a partition's feed grows. The value changes if dead letters may need
    /// redelivery.
    pub fn feed_growth(&self, partition: PartitionId) -> Option<watch::Receiver<u64>> {
        let index = usize::try_from(partition.0).ok()?;
        self.links.feeds.get(index).map(watch::Sender::subscribe)
    }

    /// The source that a partition's events name.
    pub fn event_origin(&self, partition: PartitionId, lineage: u64) -> Origin {
        Origin { hub: self.name.clone(), hub_id: self.id.0, partition: partition.0, lineage }
    }
}
