//! The calls with which the node and its peers apply and coordinate a hub's limits.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use engine::catalog::HubLimits;
use engine::id::NodeId;
use runtime::transport::frame::Quotas;

use super::Dispatch;
use crate::dispatch::matcher::{DeliveryId, Matcher, TenantBacklog};
use crate::dispatch::quota::Coordinator;
use crate::dispatch::tenancy::OrderingTags;

impl Dispatch {
    /// Applies the limits from the catalog. An outdated copy is ignored.
    pub fn set_limits(&self, limits: &HubLimits) {
        self.change_now(|matcher| {
            matcher.set_limits(limits);
            self.0.has_timeouts.store(matcher.has_timeouts(), Ordering::Relaxed);
            self.0.has_ordering_tags.store(matcher.ordering_tags().is_some(), Ordering::Relaxed);
        });
    }

    /// The tags whose values an offer must carry.
    pub(crate) fn ordering_tags(&self) -> Option<Arc<OrderingTags>> {
        self.0.has_ordering_tags.load(Ordering::Relaxed).then(|| self.lock().matcher.ordering_tags())?
    }

    /// The work of the partitions that this node leads, by tenant and priority.
    pub fn tenant_backlogs(&self) -> Vec<TenantBacklog> {
        self.change_now(|matcher| matcher.tenant_backlogs())
    }

    /// Whether any activity can time out.
    pub fn has_timeouts(&self) -> bool {
        self.0.has_timeouts.load(Ordering::Relaxed)
    }

    /// A worker has completed another node's activity, which it received before this delivery.
    pub fn queue_advanced(&self, hand_out: DeliveryId) {
        self.change_now(|matcher| matcher.queue_advanced(hand_out));
    }

    /// `is_shared`: other nodes lead partitions of the hub.
    pub fn set_coordinator(&self, coordinator: Coordinator, is_shared: bool) {
        self.change_now(|matcher| matcher.set_coordinator(coordinator, is_shared));
    }

    /// The next request for a remote coordinator, if one is due.
    pub fn quota_request(&self) -> Option<(NodeId, Quotas)> {
        let (node, usage) = self.change_now(Matcher::quota_request)?;
        Some((node, Quotas { hub: self.0.hub.0, ..usage }))
    }

    /// Answers another node's request, if this node is the coordinator.
    pub fn grant_quotas(&self, node: NodeId, usage: &Quotas) -> Option<Quotas> {
        self.change_now(|matcher| matcher.grant_quotas(node, usage))
    }

    /// Applies the coordinator's reply.
    pub fn quotas_granted(&self, reply: &Quotas) {
        self.change_now(|matcher| matcher.quotas_granted(reply));
    }

    pub(super) fn change_now<T>(&self, step: impl FnOnce(&mut Matcher) -> T) -> T {
        let now = self.0.measure.clock.monotonic();
        self.change(|matcher| {
            matcher.it_is(now);
            step(matcher)
        })
    }
}
