//! Learns which workers reject a version.
//!
//! SDKs reject a version by abandoning the item, without a reason. The worker then gets no more of that name and
//! version, and the item moves on at once. The cause may be temporary or specific to one item, so rejections
//! expire, and the last remaining worker is never excluded.

use std::time::Duration;

use super::{DeliveryId, Eligibility, Kind, Matcher, PerKind, StreamId};

/// How long a worker's rejections are remembered, from the first one.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

impl Matcher {
    /// Passes an abandoned item to a worker that has not rejected its version. `false` if there is none.
    pub(super) fn pass_rejected(&mut self, hand_out: DeliveryId) -> bool {
        let lane = self.held(hand_out).and_then(|id| self.items.get(&id)).map(|item| item.lane);
        let stream = self.hand_outs.get(&hand_out).map(|out| out.stream);
        let (Some(lane), Some(stream)) = (lane, stream) else { return false };
        let Some(key) = self.lanes.key(lane).map(|(key, _)| key.clone()) else { return false };
        if key.kind != Kind::Turn && key.version.is_empty() {
            return false;
        }
        let has_other = self.streams.iter().any(|(id, other)| {
            id != stream && *other.limits.of(key.kind) > 0 && self.lanes.is_for(lane, other.class)
        });
        if !has_other {
            // All have rejected it, so after the backoff each gets another chance.
            for id in self.rejecting.keys().copied().collect::<Vec<_>>() {
                self.reclassify(id, |profile| {
                    if let Some(versions) = profile.rejects.of_mut(key.kind).get_mut(&key.name) {
                        versions.remove(&key.version);
                    }
                });
            }
            return false;
        }
        self.rejecting.entry(stream).or_insert(self.now + REMEMBERED_FOR);
        self.reclassify(stream, |profile| {
            profile.rejects.of_mut(key.kind).entry(key.name).or_default().insert(key.version);
        });
        self.pass(hand_out);
        true
    }

    /// Forgets the rejections that expire by `time`.
    pub(super) fn forget_rejections(&mut self, time: Duration) {
        let expired = self.rejecting.iter().filter(|(_, until)| **until <= time);
        for id in expired.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.rejecting.remove(&id);
            self.reclassify(id, |profile| profile.rejects = PerKind::default());
        }
    }

    /// Changes what a worker accepts, and gives it the work that it now qualifies for.
    pub(super) fn reclassify(&mut self, id: StreamId, change: impl FnOnce(&mut Eligibility)) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(mut profile) = self.lanes.taker(stream.class).cloned() else { return };
        change(&mut profile);
        let class = self.lanes.join_class(profile);
        self.lanes.leave_class(std::mem::replace(&mut stream.class, class), id);
        self.mark(id);
        Kind::ALL.into_iter().for_each(|kind| self.fill(id, kind));
    }
}
