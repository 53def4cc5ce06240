//! Access to a hub's lifecycle event feeds, for webhook senders and the API.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::feed::{DeadLetter, FeedStatus, LifecycleEvent};
use futures_util::future::join_all;
use partition::messages::Unavailable;
use partition::query;
use runtime::webhook::envelope::Origin;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::hub::Hub;

/// Why the last post failed, for each webhook sender on this node that is retrying.
#[derive(Debug, Default)]
pub(crate) struct WebhookFailures(Mutex<BTreeMap<(String, PartitionId), String>>);

impl WebhookFailures {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<(String, PartitionId), String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a sender's failure, or its end.
    pub(crate) fn set(&self, subscription: &str, partition: PartitionId, failure: Option<&str>) {
        let key = (subscription.to_owned(), partition);
        match failure {
            Some(why) => self.lock().insert(key, why.to_owned()),
            None => self.lock().remove(&key),
        };
    }

    /// One failure of each subscription that has any.
    pub(crate) fn by_subscription(&self) -> BTreeMap<String, String> {
        self.lock().iter().map(|((subscription, _), why)| (subscription.clone(), why.clone())).collect()
    }
}

impl Hub {
    /// The number of dead letters of each subscription that has any, in the partitions that answer in time.
    pub(crate) async fn count_dead_letters(&self, within: Duration) -> BTreeMap<String, u64> {
        let asked = self.partitions_shown().into_iter().map(|it| timeout(within, self.feed(it)));
        let feeds = join_all(asked).await.into_iter().flatten().flatten();
        let mut counts = BTreeMap::new();
        for subscription in feeds.flat_map(|it| it.subscriptions).filter(|it| it.letters > 0) {
            *counts.entry(subscription.name).or_default() += subscription.letters;
        }
        counts
    }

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
