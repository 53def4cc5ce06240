//! Purges finished instances that are older than their hub's retention period (`hubs.retention`).
//!
//! One task per locally led partition scans finished instances, oldest first, and reads only those that are
//! due. The local clock only selects candidates. The partition rechecks their age by log time, so a clock
//! jump or a rerun instance cannot cause an early purge.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use engine::event::HistoryEvent;
use engine::id::{InstanceId, PartitionId};
use engine::partition::command::{Command, Purge, PurgeFilter};
use engine::partition::effect::Reply;
use engine::time::Timestamp;
use futures_util::future::join_all;
use prost::Message as _;

use crate::node::{Hub, Node, for_each_led_partition, for_each_open_hub};
use crate::observe::codes;
use crate::partition::PURGE_FILTER_SINCE;
use crate::partition::clock::timestamp;
use crate::partition::messages::Unavailable;

/// The edition from which on a partition says which children an instance has.
const CHILDREN_SINCE: u32 = 4;
/// Instances that are purged together, and children that are read together.
const PAGE: usize = 64;
/// From one page to the next at least: years of instances may be due at once, and other work goes on.
const PAUSE: Duration = Duration::from_millis(200);
/// Between two looks at a partition.
const REST: Duration = Duration::from_secs(10 * 60);

/// Purges until `stop`.
pub async fn run(node: Arc<Node>, stop: impl Future<Output = ()>) {
    for_each_open_hub(&node, stop, |hub| purge_hub(Arc::clone(&node), hub)).await;
}

async fn purge_hub(node: Arc<Node>, hub: Arc<Hub>) {
    // A task that ends is begun again.
    let Some(keep) = node.config().hubs.retention.of(hub.name()) else { return std::future::pending().await };
    for_each_led_partition(&hub, |partition| {
        let purger = Purger { node: Arc::clone(&node), hub: Arc::clone(&hub), partition, keep };
        Some(move || purger.clone().go())
    })
    .await;
}

#[derive(Debug, Clone)]
struct Purger {
    node: Arc<Node>,
    hub: Arc<Hub>,
    partition: PartitionId,
    keep: Duration,
}

impl Purger {
    async fn go(self) {
        loop {
            if let Err(why) = self.look().await {
                let (hub, partition) = (self.hub.name(), self.partition.0);
                tracing::debug!(hub, partition, %why, "retention purge postponed");
            }
            tokio::time::sleep(REST).await;
        }
    }

    /// Whether the hub goes by `*` only for a slip in another name. What is purged does not come back when that is mended.
    async fn may_not_be_meant(&self) -> Result<bool, Unavailable> {
        let (retention, hub) = (&self.node.config().hubs.retention, self.hub.name());
        // Where every name might be a slip and none would matter, the catalog need not be there.
        if retention.slip(hub, |_| false).is_none() {
            return Ok(false);
        }
        let hubs = self.node.hubs().await?;
        let Some(named) = retention.slip(hub, |name| hubs.iter().any(|it| it.name == name)) else {
            return Ok(false);
        };
        let (code, partition) = (codes::SETTING_NAMES_NO_HUB.id, self.partition.0);
        tracing::warn!(
            code,
            hub,
            partition,
            named,
            "the `*` retention rule is suspended while `hubs.retention` names a task hub that does not exist"
        );
        Ok(true)
    }

    /// Purges what is due now.
    async fn look(&self) -> Result<(), Unavailable> {
        // An older node would pass over the age. And a clock that nobody has confirmed may be wrong since the start.
        if self.node.gateway().agreed().edition() < PURGE_FILTER_SINCE || !self.node.knows_time() {
            return Ok(());
        }
        if self.may_not_be_meant().await? {
            return Ok(());
        }
        let due = timestamp(self.node.clock().wall()).minus(self.keep);
        let mut after = None;
        loop {
            let pause = tokio::time::sleep(PAUSE);
            let page = self.hub.finished(self.partition, Timestamp::ZERO..due, after, PAGE).await?;
            let goes_on = join_all(page.iter().map(|ended| self.purge(&ended.instance, due))).await;
            let goes_on: Vec<bool> = goes_on.into_iter().collect::<Result<_, _>>()?;
            if page.len() < PAGE || goes_on.contains(&false) {
                return Ok(());
            }
            after = page.last().map(|last| (last.at, last.instance.clone()));
            pause.await;
        }
    }

    /// `false`: the partition has kept it, so it is likely to keep the younger ones too.
    async fn purge(&self, instance: &InstanceId, due: Timestamp) -> Result<bool, Unavailable> {
        // A parent that cannot be seen holds up its own children only.
        if self.is_needed(instance, due).await.unwrap_or(true) {
            return Ok(true);
        }
        let only = PurgeFilter { ended_for_seconds: self.keep.as_secs(), ..PurgeFilter::default() };
        // Not recursive: a child may have ended later than its parent.
        let purge = Purge { instance: instance.as_str().to_owned(), only: Some(only), ..Purge::default() };
        let is_gone = self.hub.ask_now(instance, Command::Purge(purge)).await? == Reply::Purged { count: 1 };
        if is_gone {
            self.hub.metrics().expired.inc();
        }
        Ok(is_gone)
    }

    /// Whether a rewind of its parent may ask for it: one that is gone would be run again from its beginning. Or a
    /// recursive termination may have to pass through it.
    ///
    /// Of a parent that goes on as new for years, the children of earlier histories are not asked for. Another execution
    /// does not say that: a rewind begins one too, and its message to the child may still be under way.
    async fn is_needed(&self, instance: &InstanceId, due: Timestamp) -> Result<bool, Unavailable> {
        let Some(child) = self.hub.instance(instance, false).await? else { return Ok(false) };
        let Some(step) = child.parent else { return Ok(false) };
        let Some(ended) = child.completed else { return Ok(true) };
        let Ok(parent) = InstanceId::parse(&step.instance) else { return Ok(false) };
        let Some(history) = self.hub.history(&parent, 0, 1).await? else { return Ok(false) };
        // A rewind keeps the first event.
        let Some(first) = history.events.into_iter().next() else {
            // It has gone on as new, and has had no turn since.
            return Ok(!self.is_due_below(instance, due).await?);
        };
        let begun = HistoryEvent::decode(first.event).ok().and_then(|event| event.timestamp);
        // The times are of two logs, which are never as far apart as instances are kept.
        let is_earlier = begun.is_some_and(|begun| ended.plus(self.keep) < Timestamp::from(begun));
        Ok(history.execution == step.execution || !is_earlier || !self.is_due_below(instance, due).await?)
    }

    /// Whether all descendants finished before `due`. A more recent one may still be rewound or have child
    /// starts in flight.
    async fn is_due_below(&self, instance: &InstanceId, due: Timestamp) -> Result<bool, Unavailable> {
        if self.node.gateway().agreed().edition() < CHILDREN_SINCE {
            return Ok(false);
        }
        let mut unread = vec![(instance.clone(), None)];
        while let Some((parent, after)) = unread.pop() {
            let page = self.hub.children(&parent, after, PAGE).await?;
            if let Some(last) = page.get(PAGE - 1) {
                unread.push((parent, Some(last.step.clone())));
            }
            for child in page {
                let Ok(id) = InstanceId::parse(&child.instance) else { continue };
                // For a missing child, either its start or the notice of its removal is in flight.
                let found = self.hub.instance(&id, false).await?.filter(|it| it.parent == Some(child.step));
                if found.and_then(|it| it.completed).is_none_or(|ended| ended >= due) {
                    return Ok(false);
                }
                unread.push((id, None));
            }
        }
        Ok(true)
    }
}
