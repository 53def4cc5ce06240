//! What is forgotten when a partition is not led here any more.
//!
//! Its offers at once: the next leader has them too. The slots of its hand-outs only when another node leads, since
//! the workers' answers go there and never come here. Where this node leads again, they do.

use engine::id::{Epoch, PartitionId};

use super::{HandOutId, ItemId, Matcher, StreamId, Work};

impl Matcher {
    /// The partition does not lead any more: everything of it is forgotten, slots excepted.
    pub(in crate::dispatch) fn reset(&mut self, partition: PartitionId) {
        self.overflowed.remove(&partition);
        self.forget_keepers(|keeper| keeper.partition == partition);
        let of = self.items.iter().filter(|(_, item)| item.partition == partition);
        let gone: Vec<ItemId> = of.map(|(id, _)| *id).collect();
        gone.into_iter().for_each(|id| self.remove(id));
    }

    /// Another node leads the partition. Workers that still do what they were handed here may have more than their
    /// slots until they answer.
    pub(in crate::dispatch) fn led_elsewhere(&mut self, partition: PartitionId) {
        let of = self.hand_outs.iter().filter(|(_, out)| out.partition == partition);
        let over: Vec<HandOutId> = of.map(|(id, _)| *id).filter(|id| self.current(*id).is_none()).collect();
        over.into_iter().for_each(|id| self.free(id));
    }

    /// The worker that has not answered this hand-out yet.
    pub(in crate::dispatch) fn holder(
        &self,
        hand_out: HandOutId,
        work: &Work,
        epoch: Epoch,
    ) -> Option<StreamId> {
        self.hand_outs.get(&hand_out).filter(|_| self.is(hand_out, work, epoch)).map(|out| out.stream)
    }
}
