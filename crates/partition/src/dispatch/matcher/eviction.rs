//! Eviction when the matcher is full: the longest lane loses its newest item.
//!
//! A large backlog of unclaimed or slow work therefore blocks nothing else. The affected partition is asked
//! to offer its work again once half of that lane has been delivered. Until then the lane accepts no new
//! items, which would keep it long forever. Unclaimed work is not rescanned repeatedly.

use engine::id::PartitionId;

use super::{Action, LaneId, Matcher};

impl Matcher {
    /// Whether the lane can take another item, evicting from a longer lane if necessary.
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
            // Nearly all items are with workers, or every item has its own lane.
            None => {
                self.overflowed.insert(partition);
                false
            }
        }
    }

    /// Once the matcher is half empty, requests the offers that were dropped without an eviction.
    pub(super) fn refill(&mut self) {
        if self.items.len() <= self.options.items_max / 2
            && let Some(partition) = self.overflowed.pop_first()
        {
            self.actions.push(Action::Refill(partition));
        }
    }
}
