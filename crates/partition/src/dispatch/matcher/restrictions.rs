//! Moves items into lanes that only some workers serve, and back when such a lane makes no progress.

use std::time::Duration;

use engine::id::PartitionId;

use super::{DeliveryId, End, ItemId, Kind, LaneKey, Matcher, Restriction, State};
use crate::dispatch::size::{ItemSize, SizeCheck};

/// How long a large item waits for a suitable worker to reconnect.
const RECONNECT_WITHIN: Duration = Duration::from_secs(30);

impl Matcher {
    /// Changes the lane of an item that is not queued.
    pub(super) fn restrict(&mut self, id: ItemId, restriction: Option<Restriction>) {
        let Some(item) = self.items.get_mut(&id) else { return };
        let Some((key, _)) = self.lanes.key(item.lane) else { return };
        let key = LaneKey { restriction, ..key.clone() };
        let lane = self.lanes.join_lane(key);
        self.lanes.leave_lane(std::mem::replace(&mut item.lane, lane));
        match restriction {
            Some(Restriction::Isolated | Restriction::Responsive | Restriction::Large { .. }) => {
                self.restricted.insert(id, self.now)
            }
            Some(Restriction::Backup) | None => self.restricted.remove(&id),
        };
    }

    /// Lifts restrictions that have blocked their items for too long.
    pub(super) fn lift_restrictions(&mut self) {
        let mut lifted = Vec::new();
        for (id, since) in &mut self.restricted {
            let Some(item) = self.items.get(id) else { continue };
            let Some((key, is_served)) = self.lanes.key(item.lane) else { continue };
            let timeout = match key.restriction.filter(|_| item.state == State::Waiting) {
                Some(Restriction::Isolated) => is_served.then(|| item.isolation_bound()),
                Some(Restriction::Responsive) => (!is_served).then_some(Duration::ZERO),
                Some(Restriction::Large { .. }) => (!is_served).then_some(RECONNECT_WITHIN),
                Some(Restriction::Backup) | None => None,
            };
            match timeout {
                Some(timeout) if *since + timeout <= self.now => lifted.push((*id, item.lane, item.place)),
                Some(_) => {}
                None => *since = self.now,
            }
        }
        for (id, lane, place) in lifted.into_iter().rev() {
            self.lanes.withdraw(lane, place);
            self.restrict(id, None);
            self.place(id, End::Front);
        }
    }

    /// Passes an item that is too large for its worker to one that accepts it. `false` if none is connected.
    pub(in crate::dispatch) fn reroute_large(&mut self, hand_out: DeliveryId, size: ItemSize) -> bool {
        if let Some((id, item)) = self.held(hand_out).and_then(|id| Some((id, self.items.get(&id)?))) {
            let restriction = Restriction::Large { size, hub_limit: self.item_bytes_max() };
            if !self.lanes.is_served_with(item.lane, restriction) {
                return false;
            }
            self.restrict(id, Some(restriction));
        }
        self.pass(hand_out);
        true
    }

    /// Fills in the limits of the partition's workers or, while it has none, of the last one that left.
    pub(super) fn report_size_limits(&self, partition: PartitionId, check: &mut SizeCheck) {
        check.declared_limit = self.sizes.declared_limit as u64;
        let connected = self.lanes.size_limits(&self.worker_filter(partition, Kind::Turn, ""));
        let last = self.last_size_limit.filter(|_| connected.is_empty());
        for limit in connected.into_iter().chain(last) {
            let bytes = limit.bytes(self.item_bytes_max()) as u64;
            check.limit = check.limit.max(bytes);
            if limit.streams_history {
                check.streaming_limit = check.streaming_limit.max(bytes);
            }
        }
    }
}
