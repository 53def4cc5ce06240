//! Which worker has kept the code of an orchestration since its last turn.
//!
//! Where the past is long, a worker is told to keep the code after its answer. When that counts, the next turn goes
//! to the same worker if it has a free slot, and without the past. This is a guess: the worker looks whether it saw
//! the very turn last that is named to it, and gives the item back where it did not. Not here: what it is told
//! (`work_item`).

use std::sync::Arc;
use std::time::Duration;

use engine::id::PartitionId;

use super::{End, HandOutId, ItemId, Kind, LaneId, Matcher, State, StreamId};
use crate::dispatch::offer::Work;

/// How long a worker is counted on.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// So many instances are remembered; others get their past again.
const KEPT_MAX: usize = 10_000;

/// What the worker of a hand-out has of the code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Code {
    /// It is sent the past, and runs the code from its beginning.
    Afresh,
    /// The same, and it keeps the code.
    Kept,
    /// It has kept the code, and is sent no past.
    GoesOn,
}

/// Who has an instance's code.
#[derive(Debug, Clone, Copy)]
pub(super) struct StickyWorker {
    pub(super) stream: StreamId,
    pub(super) partition: PartitionId,
    pub(super) until: Duration,
}

impl Matcher {
    /// The worker of a hand-out is told to keep the code.
    pub(in crate::dispatch) fn keeps(&mut self, hand_out: HandOutId) {
        if let Some(out) = self.hand_outs.get_mut(&hand_out).filter(|out| out.code == Code::Afresh) {
            out.code = Code::Kept;
        }
    }

    /// A turn has counted: its worker has the code for the next one.
    pub(super) fn remember_keeper(&mut self, id: ItemId) {
        let Some(item) = self.items.get(&id) else { return };
        if let (Some(stream), true) = (item.keeper, self.keepers.len() < KEPT_MAX) {
            let keeper = StickyWorker { stream, partition: item.partition, until: self.now + KEPT_FOR };
            self.keepers.insert(Arc::clone(&item.work), keeper);
        }
    }

    /// Who has the code for this work, if anybody.
    pub(super) fn take_keeper(&mut self, work: &Work) -> Option<StreamId> {
        self.keepers.remove(work).map(|keeper| keeper.stream)
    }

    /// A worker has gone, a partition is led elsewhere, or time has passed.
    pub(super) fn forget_keepers(&mut self, is_gone: impl Fn(&StickyWorker) -> bool) {
        self.keepers.retain(|_, keeper| !is_gone(keeper));
    }

    /// Whether a worker could be handed a turn of this lane now.
    pub(super) fn has_room(&self, id: StreamId, lane: LaneId) -> bool {
        let stream = self.streams.get(&id).filter(|stream| stream.has_slot(Kind::Turn));
        stream.is_some_and(|stream| self.lanes.is_for(lane, stream.class))
    }

    /// Hands an item out again with its past, if that was left out. `false`: it was not.
    pub(super) fn give_past(&mut self, hand_out: HandOutId) -> bool {
        if self.hand_outs.get(&hand_out).is_none_or(|out| out.code != Code::GoesOn) {
            return false;
        }
        if let Some((id, item)) = self.held(hand_out).and_then(|id| Some((id, self.items.get_mut(&id)?))) {
            item.attempts = item.attempts.saturating_sub(1);
            item.state = State::Waiting;
            self.place(id, End::Front);
        }
        self.free(hand_out);
        true
    }
}
