//! Cleanup after this node loses a partition's leadership.
//!
//! Offers are dropped at once, because the next leader has them too. Worker slots are released only once
//! another node leads, since responses then go there. If this node is re-elected, they still arrive here.

use engine::id::{Epoch, PartitionId};

use super::{HandOutId, ItemId, Matcher, StreamId, Work};

impl Matcher {
    /// Drops all state of a partition except occupied worker slots.
    pub(in crate::dispatch) fn reset(&mut self, partition: PartitionId) {
        self.overflowed.remove(&partition);
        self.forget_keepers(|keeper| keeper.partition == partition);
        let of = self.items.iter().filter(|(_, item)| item.partition == partition);
        let gone: Vec<ItemId> = of.map(|(id, _)| *id).collect();
        gone.into_iter().for_each(|id| self.remove(id));
    }

    /// Releases the slots of a partition that another node leads. Workers may exceed their concurrency limit
    /// until they finish those items.
    pub(in crate::dispatch) fn led_elsewhere(&mut self, partition: PartitionId) {
        let of = self.hand_outs.iter().filter(|(_, out)| out.partition == partition);
        let over: Vec<HandOutId> = of.map(|(id, _)| *id).filter(|id| self.current(*id).is_none()).collect();
        over.into_iter().for_each(|id| self.free(id));
    }

    /// The worker that still holds this delivery.
    pub(in crate::dispatch) fn holder(
        &self,
        hand_out: HandOutId,
        work: &Work,
        epoch: Epoch,
    ) -> Option<StreamId> {
        self.hand_outs.get(&hand_out).filter(|_| self.is(hand_out, work, epoch)).map(|out| out.stream)
    }
}
