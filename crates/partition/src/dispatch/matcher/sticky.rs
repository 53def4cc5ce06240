//! Sticky execution: routes a turn to the worker that has the orchestration cached.
//!
//! `Past::choose` decides if a worker keeps the orchestration in memory. If its response is accepted
//! and it has a free slot, it gets the next turn without the history. This is only a hint: the worker checks
//! that it ran the preceding turn, and otherwise abandons the item.

use std::time::Duration;

use engine::id::PartitionId;

use super::{DeliveryId, End, ItemId, Kind, LaneId, Matcher, State, StreamId};
use crate::dispatch::work_index::{HashedMap, WorkHash, shrink_if_sparse};
use crate::dispatch::work_item::Past;

/// How long a worker's cache entry for a long history is assumed to last.
const RETENTION: Duration = Duration::from_secs(60);
/// Maximum sticky instances with long histories. Others are sent their full history.
const KEPT_MAX: usize = 10_000;

/// Two generations must fit into a worker's cache of short histories, in size and in age.
const GENERATION_MAX: usize = 2_048;
const GENERATION_AGE: Duration = Duration::from_secs(3);

/// Sticky workers of instances with short histories.
///
/// Entries of finished and waiting instances are never looked up, so the older of two generations is dropped
/// whenever the younger is full or old. The size is therefore independent of the number of instances.
#[derive(Debug, Default)]
pub(super) struct RecentStickyWorkers {
    young: HashedMap<StreamId>,
    old: HashedMap<StreamId>,
    rotate_at: Duration,
}

impl RecentStickyWorkers {
    pub(super) fn is_empty(&self) -> bool {
        self.young.is_empty() && self.old.is_empty()
    }

    pub(super) fn get(&self, work: WorkHash) -> Option<StreamId> {
        self.young.get(&work).or_else(|| self.old.get(&work)).copied()
    }

    pub(super) fn take(&mut self, work: WorkHash) -> Option<StreamId> {
        self.young.remove(&work).or_else(|| self.old.remove(&work))
    }

    pub(super) fn insert(&mut self, work: WorkHash, stream: StreamId, now: Duration) {
        self.expire(now);
        self.young.insert(work, stream);
    }

    pub(super) fn expire(&mut self, now: Duration) {
        if self.young.len() >= GENERATION_MAX || now >= self.rotate_at {
            self.old = std::mem::take(&mut self.young);
            self.rotate_at = now + GENERATION_AGE;
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

/// The worker that has an instance cached.
#[derive(Debug, Clone, Copy)]
pub(super) struct StickyWorker {
    pub(super) stream: StreamId,
    pub(super) partition: PartitionId,
    pub(super) until: Duration,
}

impl Matcher {
    /// Records whether the worker was asked to cache the orchestration.
    pub(in crate::dispatch) fn keeps(&mut self, hand_out: DeliveryId, past: Past) {
        if let Some(out) = self.hand_outs.get_mut(&hand_out) {
            out.past = past;
        }
    }

    /// Makes the worker of an accepted turn sticky for the next one.
    pub(super) fn set_sticky_worker(&mut self, id: ItemId) {
        let Some(item) = self.items.get(&id) else { return };
        if let (Some(stream), true) = (item.sticky_worker, self.sticky_workers.len() < KEPT_MAX) {
            let sticky_worker =
                StickyWorker { stream, partition: item.partition, until: self.now + RETENTION };
            self.sticky_workers.insert(item.hash, sticky_worker);
        }
    }

    /// Removes and returns the sticky worker for this work.
    pub(super) fn take_sticky_worker(&mut self, work: WorkHash) -> Option<StreamId> {
        self.sticky_workers.remove(&work).map(|sticky_worker| sticky_worker.stream)
    }

    /// Drops sticky entries after a disconnect, leader change or expiry.
    pub(super) fn evict_sticky_workers(&mut self, is_gone: impl Fn(&StickyWorker) -> bool) {
        self.sticky_workers.retain(|_, sticky_worker| !is_gone(sticky_worker));
        shrink_if_sparse(&mut self.sticky_workers);
    }

    /// Whether a worker could be handed a turn of this lane now.
    pub(super) fn has_capacity(&self, id: StreamId, lane: LaneId) -> bool {
        let stream = self.streams.get(&id).filter(|stream| stream.has_slot(Kind::Turn));
        stream.is_some_and(|stream| self.lanes.is_for(lane, stream.class)) && !self.lanes.is_blocked(lane)
    }

    /// Redelivers an item with its history. `false` if the history had been sent already.
    pub(super) fn redeliver_with_history(&mut self, hand_out: DeliveryId) -> bool {
        let past = self.hand_outs.get(&hand_out).map_or(Past::Inline, |out| out.past);
        if !past.is_omitted() {
            return false;
        }
        if past == Past::KnownShort {
            // The worker has probably evicted others too, and a miss costs more than a replay.
            self.recent_sticky_workers.clear();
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
