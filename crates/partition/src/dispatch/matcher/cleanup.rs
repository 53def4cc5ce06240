//! Cleanup after this node loses a partition's leadership.
//!
//! Offers are dropped at once, because the next leader has them too. Worker slots are released only once
//! another node leads, since responses then go there. If this node is re-elected, they still arrive here.

use engine::id::{Epoch, PartitionId};

use super::{DeliveryId, Matcher, StreamId, WorkName};

impl Matcher {
    /// Drops all state of a partition except occupied worker slots.
    pub(in crate::dispatch) fn reset(&mut self, partition: PartitionId) {
        self.overflowed.remove(&partition);
        self.tenants.forget_dropped(partition);
        self.evict_sticky_workers(|sticky_worker| sticky_worker.partition == partition);
        self.recent_sticky_workers.clear();
        let gone = self.items.ids_where(|item| item.partition == partition);
        gone.into_iter().for_each(|id| self.remove(id));
        self.forget_takeover(partition);
    }

    /// Releases the slots of a partition that another node leads. Workers may exceed their concurrency limit
    /// until they finish those items.
    pub(in crate::dispatch) fn led_elsewhere(&mut self, partition: PartitionId) {
        let mut over = self.hand_outs.ids_where(|out| out.partition == partition);
        over.retain(|id| self.current(*id).is_none());
        over.into_iter().for_each(|id| self.free(id));
    }

    /// The worker that still holds this delivery.
    pub(in crate::dispatch) fn holder(
        &self,
        hand_out: DeliveryId,
        work: WorkName<'_>,
        epoch: Epoch,
    ) -> Option<StreamId> {
        let own = self.delivery(hand_out, work, epoch);
        own.or_else(|| self.inherited_delivery(hand_out, work, epoch)).map(|out| out.stream)
    }
}
