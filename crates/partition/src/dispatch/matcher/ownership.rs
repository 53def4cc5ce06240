//! Restricts work to the workers of the site and app that own its partition.
//!
//! When the owner changes, delivered turns and batches are invalidated and requeued for the new owner.
//! Running activities continue, because their results are accepted under any owner.

use engine::catalog::{LeaseOwner, LeasePolicy};
use engine::id::{Epoch, LeaseEpoch, PartitionId};

use super::{End, Item, ItemId, Kind, LaneKey, Matcher, Owner, State, WorkerFilter};

impl Matcher {
    /// The workers that may take this work of a partition.
    pub(super) fn worker_filter(&self, partition: PartitionId, kind: Kind, name: &str) -> WorkerFilter {
        let owner = self.owners.get(&partition).map_or(LeaseOwner { site: "", app: "" }, Owner::lease_owner);
        self.worker_filter_of(owner, kind, name)
    }

    /// The workers that may take this work of a partition that `owner` owns.
    pub(super) fn worker_filter_of(&self, owner: LeaseOwner<'_>, kind: Kind, name: &str) -> WorkerFilter {
        let mut filter = WorkerFilter::of_work((&self.policy, &self.grants), owner, kind, name);
        if self.policy.is_every_sites() && filter.site.is_none() {
            filter.first = Some(self.site.clone());
        }
        filter
    }

    /// Whether `epoch` belongs to the owner known here. Briefly false between an ownership change and the
    /// partition reporting it.
    pub(super) fn is_owner_epoch(&self, id: ItemId, epoch: Epoch) -> bool {
        let known = self.items.get(&id).and_then(|item| self.owners.get(&item.partition));
        known.is_none_or(|owner| owner.epoch == epoch.lease)
    }

    /// Records a partition's new owner.
    pub(in crate::dispatch) fn owned_by(&mut self, partition: PartitionId, owner: Owner) {
        if self.owners.insert(partition, owner.clone()) == Some(owner) {
            return;
        }
        // In the order in which they were offered.
        for (id, state) in self.move_lanes(|item| item.partition == partition) {
            match state {
                State::Waiting | State::Delayed { .. } => {}
                State::Building { .. } | State::Out { .. } | State::Answered { .. } => self.void(id),
            }
        }
    }

    /// The partition's last reported lease epoch.
    pub(in crate::dispatch) fn lease_epoch(&self, partition: PartitionId) -> Option<LeaseEpoch> {
        self.owners.get(&partition).map(|owner| owner.epoch)
    }

    /// Sets this node's site, whose workers go first if every site works.
    pub(in crate::dispatch) fn locate(&mut self, site: &str) {
        site.clone_into(&mut self.site);
    }

    /// Updates which work other sites' workers may take. Delivered items are unaffected.
    pub(in crate::dispatch) fn allow(&mut self, policy: &LeasePolicy) {
        if self.policy != *policy {
            self.policy = policy.clone();
            self.grants = policy.grants.as_slice().into();
            self.move_lanes(|_| true);
        }
    }

    /// Moves the selected items to their current lanes, and returns them with their states.
    pub(super) fn move_lanes(&mut self, moves: impl Fn(&Item) -> bool) -> Vec<(ItemId, State)> {
        self.recent_lanes.clear();
        let of = self.items.ids_where(moves).into_iter();
        let of: Vec<(ItemId, State)> = of.filter_map(|id| Some((id, self.items.get(&id)?.state))).collect();
        let waited = of.iter().filter(|(_, state)| *state == State::Waiting);
        let waited: Vec<ItemId> = waited.map(|(id, _)| *id).collect();
        for item in waited.iter().filter_map(|id| self.items.get(id)) {
            self.lanes.withdraw(item.lane, item.place);
        }
        for (id, _) in &of {
            self.move_lane(*id);
        }
        waited.into_iter().for_each(|id| self.place(id, End::Back));
        of
    }

    /// Moves an item to the current owner's lane.
    fn move_lane(&mut self, id: ItemId) {
        let Some((lane, partition)) = self.items.get(&id).map(|item| (item.lane, item.partition)) else {
            return;
        };
        let Some((key, _)) = self.lanes.key(lane) else { return };
        let key =
            LaneKey { worker_filter: self.worker_filter(partition, key.kind, &key.name), ..key.clone() };
        let joined = self.lanes.join_lane(key);
        self.lanes.leave_lane(lane);
        if let Some(item) = self.items.get_mut(&id) {
            item.lane = joined;
        }
    }

    /// Invalidates a hand-out and requeues its item, except for a delivered activity. The slot stays occupied
    /// until the worker responds.
    pub(super) fn void(&mut self, id: ItemId) {
        let Some(item) = self.items.get_mut(&id) else { return };
        let has_left = matches!(item.state, State::Out { .. } | State::Answered { .. });
        if has_left && item.work.kind() == Kind::Activity {
            return;
        }
        item.attempts = item.attempts.saturating_sub(1);
        item.state = State::Waiting;
        self.place(id, End::Back);
    }
}
