//! Sticky execution: routes a turn to the worker that has the orchestration cached.
//!
//! For a long history, the worker is asked to keep the orchestration in memory. If its response is accepted
//! and it has a free slot, it gets the next turn without the history. This is only a hint: the worker checks
//! that it ran the preceding turn, and otherwise abandons the item.

use std::time::Duration;

use engine::id::PartitionId;

use super::{End, HandOutId, ItemId, Kind, LaneId, Matcher, State, StreamId};
use crate::dispatch::work_index::{WorkHash, shrink_if_sparse};

/// How long a worker's cache entry is assumed to last.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// Maximum sticky instances. Others are sent their full history.
const KEPT_MAX: usize = 10_000;

/// How a delivery uses the worker's cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Code {
    /// The worker receives the history and replays it.
    Afresh,
    /// The worker replays the history and caches the orchestration.
    Kept,
    /// The worker resumes from its cache and receives no history.
    GoesOn,
}

/// The worker that has an instance cached.
#[derive(Debug, Clone, Copy)]
pub(super) struct StickyWorker {
    pub(super) stream: StreamId,
    pub(super) partition: PartitionId,
    pub(super) until: Duration,
}

impl Matcher {
    /// Records that the worker was asked to cache the orchestration.
    pub(in crate::dispatch) fn keeps(&mut self, hand_out: HandOutId) {
        if let Some(out) = self.hand_outs.get_mut(&hand_out).filter(|out| out.code == Code::Afresh) {
            out.code = Code::Kept;
        }
    }

    /// Makes the worker of an accepted turn sticky for the next one.
    pub(super) fn remember_keeper(&mut self, id: ItemId) {
        let Some(item) = self.items.get(&id) else { return };
        if let (Some(stream), true) = (item.keeper, self.keepers.len() < KEPT_MAX) {
            let keeper = StickyWorker { stream, partition: item.partition, until: self.now + KEPT_FOR };
            self.keepers.insert(item.hash, keeper);
        }
    }

    /// Removes and returns the sticky worker for this work.
    pub(super) fn take_keeper(&mut self, work: WorkHash) -> Option<StreamId> {
        self.keepers.remove(&work).map(|keeper| keeper.stream)
    }

    /// Drops sticky entries after a disconnect, leader change or expiry.
    pub(super) fn forget_keepers(&mut self, is_gone: impl Fn(&StickyWorker) -> bool) {
        self.keepers.retain(|_, keeper| !is_gone(keeper));
        shrink_if_sparse(&mut self.keepers);
    }

    /// Whether a worker could be handed a turn of this lane now.
    pub(super) fn has_room(&self, id: StreamId, lane: LaneId) -> bool {
        let stream = self.streams.get(&id).filter(|stream| stream.has_slot(Kind::Turn));
        stream.is_some_and(|stream| self.lanes.is_for(lane, stream.class)) && !self.lanes.is_blocked(lane)
    }

    /// Redelivers an item with its history. `false` if the history had been sent already.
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
