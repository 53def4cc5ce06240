//! Work that goes to another worker at once: the one that has it has not registered it, or is about to go.
//!
//! What is given back pauses, to protect workers from an item that they cannot do, and the item from being given back
//! all the time. Neither is so here, and it counts as no attempt.
//!
//! The published SDKs send no filter unless they are asked to, so that a worker is handed what only another program
//! has. One that says so gets no more of that name and version for as long as it is connected: SDKs register nothing
//! meanwhile. Where no worker is left, the work waits as if none were connected. A worker of Outlast's own stream says
//! that it takes no more; of the others that is known when they have gone. Not here: how workers say it
//! (`ingress::grpc::workers`), and what a worker still held when it went (`matcher`).

use std::collections::BTreeSet;

use engine::id::Epoch;

use super::{End, HandOutId, ItemId, Matcher, PerKind, State, StreamId, Work};
use crate::dispatch::lanes::LaneKey;

/// So many names are remembered of a worker, for each kind. What is beyond them it may be handed again.
const LACKED_MAX: usize = 1_000;
/// Paused items that are looked at when a worker goes.
const PAUSED_MAX: usize = 10_000;

/// The name of what a worker lacks whose SDK does not say it: that of what it was handed.
pub const NAME_UNSAID: &str = "*";

impl Matcher {
    /// Whether a worker holds anything.
    pub(in crate::dispatch) fn has_out(&self, id: StreamId) -> bool {
        self.hand_outs.values().any(|out| out.stream == id)
    }

    /// A worker has not registered what it was handed and calls `name`. Others may have it at once, and this does not
    /// count as an attempt. An answer that names something else cannot be used.
    pub(in crate::dispatch) fn lacked(
        &mut self,
        (hand_out, epoch): (HandOutId, Epoch),
        work: &Work,
        name: &str,
    ) {
        let held = self.held(hand_out).filter(|_| self.is(hand_out, work, epoch));
        let lane = held.and_then(|id| self.items.get(&id)).and_then(|item| self.lanes.key(item.lane));
        let stream = self.hand_outs.get(&hand_out).map(|out| out.stream);
        let (Some((key, _)), Some(stream)) = (lane, stream) else {
            return self.spoilt(hand_out, work, epoch);
        };
        if key.name != name && name != NAME_UNSAID {
            return self.spoilt(hand_out, work, epoch);
        }
        let key = key.clone();
        if !self.forgoes(stream, &key) {
            return self.abandoned(hand_out, work, epoch);
        }
        self.pass(hand_out);
    }

    /// Whoever takes it next has it at once.
    fn pass(&mut self, hand_out: HandOutId) {
        if let Some((id, item)) = self.held(hand_out).and_then(|id| Some((id, self.items.get_mut(&id)?))) {
            item.attempts = item.attempts.saturating_sub(1);
            item.state = State::Waiting;
            self.place(id, End::Front);
        }
        self.free(hand_out);
    }

    /// A worker gets nothing more of a lane. `false`: it lacks too much for that to be remembered.
    fn forgoes(&mut self, id: StreamId, key: &LaneKey) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return true };
        let Some(mut taker) = self.lanes.taker(stream.class).cloned() else { return true };
        let names = taker.lacks.of_mut(key.kind);
        if names.values().map(BTreeSet::len).sum::<usize>() >= LACKED_MAX {
            return false;
        }
        names.entry(key.name.clone()).or_default().insert(key.version.clone());
        let class = self.lanes.join_class(taker);
        self.lanes.leave_class(std::mem::replace(&mut stream.class, class), id);
        self.mark(id);
        true
    }

    /// Hands an item out again at once, if its worker takes no more. `false`: it does.
    pub(super) fn pass_on(&mut self, hand_out: HandOutId) -> bool {
        let stream = self.hand_outs.get(&hand_out).and_then(|out| self.streams.get(&out.stream));
        if stream.is_none_or(|stream| stream.limits != PerKind::default()) {
            return false;
        }
        self.pass(hand_out);
        true
    }

    /// A worker has gone: what it gave back pauses no longer.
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
