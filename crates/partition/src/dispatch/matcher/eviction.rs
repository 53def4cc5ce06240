//! Eviction when the matcher is full: the longest lane loses its newest item.
//!
//! A large backlog of unclaimed or slow work therefore blocks nothing else. The affected partition is asked
//! to offer its work again once half of that lane has been delivered. Until then the lane accepts no new
//! items, which would keep it long forever. Unclaimed work is not rescanned repeatedly.
//!
//! If tags order the work, the lane loses the item that it would serve last, and turns away only that tenant. It
//! therefore holds the front of the whole backlog, whatever the order of the offers.

use engine::id::PartitionId;

use super::{Action, LaneId, Matcher, Share};

impl Matcher {
    /// Whether the lane can take another item, evicting from a longer lane if necessary.
    pub(super) fn make_room(&mut self, own: LaneId, partition: PartitionId, share: Share) -> bool {
        if self.lanes.miss_too(own, partition, share) {
            return false;
        }
        if self.items.len() < self.options.items_max {
            return true;
        }
        let waiting = self.lanes.length(own);
        let longer = self.lanes.longest().filter(|(length, ..)| *length > waiting.max(1));
        match longer
            .or_else(|| Some((waiting, own, self.lanes.last_behind(own, share).filter(|_| waiting > 1)?)))
        {
            Some((length, lane, last)) => {
                if let Some(item) = self.items.get(&last) {
                    self.lanes.miss(lane, item.partition, item.share, length - 1);
                    self.tenants.count_dropped((item.partition, item.share), item.work.kind(), None);
                }
                self.remove(last);
                true
            }
            None if waiting > 0 => {
                self.lanes.miss(own, partition, share, waiting);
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
