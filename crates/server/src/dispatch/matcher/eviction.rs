//! What happens when the board is full: where most waits, the newest item gives way.
//!
//! So whatever waits in great numbers, because nobody takes it or because its workers are slow, holds up nothing else.
//! A partition whose work found no room is asked to offer it again once half of that lane has been handed out. Until
//! then the lane takes nothing new, which would keep it long for ever. Work that nobody takes is not gone through again
//! and again. Not here: the lanes' lengths (`lanes`).

use engine::id::PartitionId;

use super::{Action, LaneId, Matcher};

impl Matcher {
    /// Whether there is room for one more item of a lane, and makes some if another lane is longer.
    pub(super) fn make_room(&mut self, own: LaneId, partition: PartitionId) -> bool {
        if self.lanes.miss_too(own, partition) {
            return false;
        }
        if self.items.len() < self.options.items_max {
            return true;
        }
        let waiting = self.lanes.length(own);
        match self.lanes.longest().filter(|(length, ..)| *length > waiting.max(1)) {
            Some((length, lane, last)) => {
                if let Some(item) = self.items.get(&last) {
                    self.lanes.miss(lane, item.partition, length - 1);
                }
                self.remove(last);
                true
            }
            None if waiting > 0 => {
                self.lanes.miss(own, partition, waiting);
                false
            }
            // Workers have nearly all of it, or there are as many names as places.
            None => {
                self.overflowed.insert(partition);
                false
            }
        }
    }

    /// Asks for what found no room although nothing gave way, when half of the board is free.
    pub(super) fn refill(&mut self) {
        if self.items.len() <= self.options.items_max / 2
            && let Some(partition) = self.overflowed.pop_first()
        {
            self.actions.push(Action::Refill(partition));
        }
    }
}
