//! Immediate reassignment of work whose worker has not registered it or is shutting down.
//!
//! Abandoned items are normally delayed, to protect workers from a bad item and to avoid a tight loop.
//! Neither applies here, and no attempt is counted.
//!
//! Published SDKs send no filter by default, so a worker may receive another program's task. Once it reports
//! that, it gets no more of that name and version on this connection; SDKs register nothing while connected.
//! If no worker remains, the work waits.
//!
//! A worker on the batched stream announces its shutdown. For others it is known only when they disconnect.

use std::collections::BTreeSet;

use engine::id::Epoch;

use super::{DeliveryId, End, ItemId, Matcher, PerKind, State, StreamId, Work};
use crate::dispatch::lanes::LaneKey;

/// Unregistered names remembered per worker and kind. Further names may be delivered again.
const UNREGISTERED_MAX: usize = 1_000;
/// Maximum delayed items examined when a worker disconnects.
const PAUSED_MAX: usize = 10_000;

/// Stands for the delivered task's name when the SDK's error omits it.
pub const NAME_OMITTED: &str = "*";

impl Matcher {
    /// A worker's occupied slots.
    pub(in crate::dispatch) fn used_slots(&self, id: StreamId) -> PerKind<u32> {
        self.streams.get(&id).map(|stream| stream.used).unwrap_or_default()
    }

    /// Reassigns an item that the worker has not registered, without counting an attempt. The response is
    /// invalid if `name` is not the item's.
    pub(in crate::dispatch) fn reassign_unregistered(
        &mut self,
        (hand_out, epoch): (DeliveryId, Epoch),
        work: &Work,
        name: &str,
    ) {
        let held = self.held(hand_out).filter(|_| self.is(hand_out, work, epoch));
        let lane = held.and_then(|id| self.items.get(&id)).and_then(|item| self.lanes.key(item.lane));
        let stream = self.hand_outs.get(&hand_out).map(|out| out.stream);
        let (Some((key, _)), Some(stream)) = (lane, stream) else {
            return self.on_invalid_response(hand_out, work, epoch);
        };
        if key.name != name && name != NAME_OMITTED {
            return self.on_invalid_response(hand_out, work, epoch);
        }
        let key = key.clone();
        if !self.forgoes(stream, &key) {
            return self.abandoned(hand_out, work, epoch);
        }
        self.pass(hand_out);
    }

    /// Requeues the item without delay.
    pub(super) fn pass(&mut self, hand_out: DeliveryId) {
        if let Some((id, item)) = self.held(hand_out).and_then(|id| Some((id, self.items.get_mut(&id)?))) {
            item.attempts = item.attempts.saturating_sub(1);
            item.state = State::Waiting;
            self.place(id, End::Front);
        }
        self.free(hand_out);
    }

    /// Excludes a worker from a lane. `false` if it already has too many exclusions.
    fn forgoes(&mut self, id: StreamId, key: &LaneKey) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return true };
        let Some(mut profile) = self.lanes.taker(stream.class).cloned() else { return true };
        let names = profile.lacks.of_mut(key.kind);
        if names.values().map(BTreeSet::len).sum::<usize>() >= UNREGISTERED_MAX {
            return false;
        }
        names.entry(key.name.clone()).or_default().insert(key.version.clone());
        let class = self.lanes.join_class(profile);
        self.lanes.leave_class(std::mem::replace(&mut stream.class, class), id);
        self.mark(id);
        true
    }

    /// Redelivers at once if the item's worker is shutting down; otherwise returns `false`.
    pub(super) fn pass_on(&mut self, hand_out: DeliveryId) -> bool {
        let stream = self.hand_outs.get(&hand_out).and_then(|out| self.streams.get(&out.stream));
        if stream.is_none_or(|stream| stream.limits != PerKind::default()) {
            return false;
        }
        self.pass(hand_out);
        true
    }

    /// Ends the delay of items abandoned by a worker that has disconnected.
    pub(super) fn end_pauses(&mut self, stream: StreamId) {
        let is_of = |id: &ItemId| {
            self.items.get(id).is_some_and(|item| item.avoid == Some(stream) && item.given_back > 0)
        };
        let paused = self.delayed.iter().take(PAUSED_MAX).filter(|(_, id)| is_of(id));
        for (due, id) in paused.copied().collect::<Vec<_>>() {
            self.delayed.remove(&(due, id));
            if let Some(item) = self.items.get_mut(&id) {
                (item.state, item.avoid) = (State::Waiting, None);
                self.place(id, End::Front);
            }
        }
    }
}
