//! Work goes to workers of the site and the app that own its partition, and to no others.
//!
//! When a partition's log says that somebody else owns it, turns and batches that were handed out before
//! are void and wait again, for the new owner. Activities that are with a worker go on: they count
//! whoever owns the partition. Not here: who owns what (`partition::owner`).

use std::sync::Arc;

use engine::catalog::{LeasePolicy, Party, PlaceRule};
use engine::id::{Epoch, LeaseEpoch, PartitionId};

use super::{End, Item, ItemId, Kind, LaneKey, Matcher, Owner, State, Trusted, Whose};

impl Matcher {
    /// Whose workers may have this work of a partition.
    pub(super) fn whose(&self, partition: PartitionId, kind: Kind, name: &str) -> Whose {
        let owner = self.owners.get(&partition).map_or(Party { site: "", app: "" }, Owner::party);
        self.whose_of(owner, kind, name)
    }

    /// Whose workers may have work of a partition that this party owns.
    pub(super) fn whose_of(&self, owner: Party<'_>, kind: Kind, name: &str) -> Whose {
        if self.policy.is_every_sites() {
            return Whose::default();
        }
        let whose = Whose::from(owner);
        if kind != Kind::Activity {
            return whose;
        }
        let (first, site) = match self.policy.place_of(name) {
            (PlaceRule::Owner, _) => return whose,
            (PlaceRule::PreferOwner, _) => (whose.site, None),
            (PlaceRule::EverySite, _) => (None, None),
            (PlaceRule::OneSite, site) => (None, Some(site.to_owned())),
        };
        let trusted = Trusted { home: owner.site.to_owned(), grants: Arc::clone(&self.grants) };
        Whose { app: whose.app, first, site, trusted: Some(trusted) }
    }

    /// Whether work that was built in this epoch is of the owner that is known here. It is not for the
    /// moment in which the partition has another and has not said so yet.
    pub(super) fn is_of_owner(&self, id: ItemId, epoch: Epoch) -> bool {
        let known = self.items.get(&id).and_then(|item| self.owners.get(&item.partition));
        known.is_none_or(|owner| owner.epoch == epoch.lease)
    }

    /// A partition's log says who owns it from now on.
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

    /// The lease epoch of a partition, as its log said last.
    pub(in crate::dispatch) fn lease_epoch(&self, partition: PartitionId) -> Option<LeaseEpoch> {
        self.owners.get(&partition).map(|owner| owner.epoch)
    }

    /// What workers of other sites may take from now on. Whatever is out goes on.
    pub(in crate::dispatch) fn allow(&mut self, policy: &LeasePolicy) {
        if self.policy != *policy {
            self.policy = policy.clone();
            self.grants = policy.grants.as_slice().into();
            self.move_lanes(|_| true);
        }
    }

    /// Puts items into the lanes where they belong now; which, and how they stood.
    fn move_lanes(&mut self, moves: impl Fn(&Item) -> bool) -> Vec<(ItemId, State)> {
        let of = self.items.iter().filter(|(_, item)| moves(item));
        let of: Vec<(ItemId, State)> = of.map(|(id, item)| (*id, item.state)).collect();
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

    /// Its lane is that of the present owner.
    fn move_lane(&mut self, id: ItemId) {
        let Some((lane, partition)) = self.items.get(&id).map(|item| (item.lane, item.partition)) else {
            return;
        };
        let Some((key, _)) = self.lanes.key(lane) else { return };
        let key = LaneKey { whose: self.whose(partition, key.kind, &key.name), ..key.clone() };
        let joined = self.lanes.join_lane(key);
        self.lanes.leave_lane(lane);
        if let Some(item) = self.items.get_mut(&id) {
            item.lane = joined;
        }
    }

    /// A hand-out does not count: its item waits again. The worker keeps the slot until it answers. An
    /// activity that has reached its worker counts in any case.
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
