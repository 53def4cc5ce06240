//! A hub's retention and webhook subscriptions.
//!
//! Both can be set on the hub and on the node. The hub's setting wins: its retention over any rule of the node, and
//! its subscription over the node's of the same name.

use std::sync::PoisonError;
use std::time::Duration;

use engine::catalog::{HubSubscriptions, RetentionPeriod};
use runtime::config::{Config, Subscription};

use crate::hub::Hub;

impl Hub {
    /// The retention that is set on the hub itself.
    pub(crate) fn own_retention(&self) -> Option<RetentionPeriod> {
        self.limits.lock().unwrap_or_else(PoisonError::into_inner).retention
    }

    /// How long this node retains the hub's finished instances, or `None` for forever.
    pub fn retention(&self, config: &Config) -> Option<Duration> {
        self.own_retention().map_or_else(|| config.hubs.retention.of(&self.name), RetentionPeriod::duration)
    }

    /// The subscriptions that are set on the hub itself. A rehearsal has ended them all.
    pub fn own_subscriptions(&self) -> HubSubscriptions {
        let own = self.limits.lock().unwrap_or_else(PoisonError::into_inner).subscriptions_of(&self.name);
        if self.is_rehearsal() { own.ended() } else { own }
    }

    /// The subscriptions of either kind that read the hub's feed.
    pub(crate) fn feed_subscriptions(&self, config: &Config) -> Vec<Subscription> {
        let own = self.own_subscriptions().webhooks;
        let of_node = config.events.subscriptions.iter();
        let of_node = of_node.filter(|it| it.hub == self.name && !own.contains_key(&it.name));
        // One that this release cannot parse counts as unknown, so its events are retained.
        let of_hub = own.iter().flat_map(|(name, it)| Subscription::of_hub(&self.name, name, it));
        of_hub.chain(of_node.cloned()).filter(|it| it.reads_feed() && !self.is_rehearsal()).collect()
    }

    /// Whether the hub stores lifecycle events.
    pub fn has_feed(&self, config: &Config) -> bool {
        config.events.feed_of(&self.name).is_some() || !self.feed_subscriptions(config).is_empty()
    }

    /// Runs `task` until it ends, and starts it afresh whenever `setting` has another value.
    pub(crate) async fn follow_setting<V: PartialEq, T: Future<Output = ()>>(
        &self,
        setting: impl Fn(&Self) -> V,
        task: impl Fn() -> T,
    ) {
        let mut changes = self.limit_changes.subscribe();
        loop {
            let value = setting(self);
            let changed = async { while changes.changed().await.is_ok() && setting(self) == value {} };
            tokio::select! {
                biased;
                () = changed => {}
                () = Box::pin(task()) => return,
            }
        }
    }
}
