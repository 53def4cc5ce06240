//! Activity timeouts.
//!
//! The protocol cannot cancel an activity, so each delivery that hangs costs a thread until its worker restarts.
//! An activity is therefore retried once, never on the last usable slot, and fails at its second timeout.
//!
//! Workers do not report when an activity starts, and many announce more slots than they have threads. They
//! start activities in delivery order, so a timer runs only once the delivery is the worker's oldest or a later
//! one has completed. A delivery whose queue does not advance can move to another worker, but cannot fail.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Action, DeliveryId, ItemId, Kind, LaneId, Matcher, Restriction, StreamId, Verdict};

/// Stands for the worker of a hand-out that only records a failure. Real ids start at 1.
const NO_WORKER: StreamId = StreamId(0);

/// The timeout state of a delivered activity. A turn is `Running` once it has made its worker unresponsive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Timer {
    /// It may still wait for a thread.
    Queued,
    Running {
        since: Duration,
    },
    /// It holds a slot, but no quota.
    Expired,
}

impl Matcher {
    /// Records that a worker has completed an activity.
    pub(super) fn note_completion(&mut self, id: StreamId, sequence: u64) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        (stream.completed, stream.advanced_at) = (stream.completed.max(sequence), self.now);
        if self.lanes.taker(stream.class).is_some_and(|profile| profile.is_stalled) {
            self.reclassify(id, |profile| profile.is_stalled = false);
        }
    }

    /// The worker has completed another node's activity, which it received before this delivery.
    pub(in crate::dispatch) fn queue_advanced(&mut self, hand_out: DeliveryId) {
        let Some(out) = self.hand_outs.get(&hand_out) else { return };
        let id = out.stream;
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.queued_from = Some(stream.queued_from.unwrap_or(u64::MAX).min(out.sequence));
        }
        self.note_completion(id, 0);
    }

    pub(super) fn check_activity_timeouts(&mut self) {
        if !self.has_timeouts() {
            return;
        }
        let delivered = self.hand_outs.iter().filter(|(_, out)| {
            out.kind == Kind::Activity && out.out.is_some() && out.timer != Timer::Expired
        });
        let delivered: BTreeSet<_> = delivered.map(|(id, out)| (out.stream, out.sequence, id)).collect();
        let mut previous = NO_WORKER;
        let mut late = Vec::new();
        for (stream, _, hand_out) in delivered {
            let is_oldest = std::mem::replace(&mut previous, stream) != stream;
            late.extend(self.run_timer(hand_out, is_oldest).map(|verdict| (hand_out, stream, verdict)));
        }
        self.streams.values_mut().for_each(|stream| stream.queued_from = None);
        for id in late.iter().map(|(_, stream, _)| *stream).collect::<BTreeSet<_>>() {
            self.reclassify(id, |profile| profile.is_stalled = true);
        }
        late.into_iter().for_each(|(hand_out, stream, verdict)| self.time_out(hand_out, stream, verdict));
    }

    /// Updates a delivery's timer, and returns the timeout that it has exceeded while running or blocked.
    fn run_timer(&mut self, hand_out: DeliveryId, is_oldest: bool) -> Option<Verdict> {
        let out = self.hand_outs.get_mut(&hand_out)?;
        let stream = self.streams.get(&out.stream)?;
        let is_behind = stream.queued_from.is_some_and(|first| out.sequence >= first);
        let since = match out.timer {
            Timer::Running { since } if !is_behind => since,
            Timer::Running { .. } | Timer::Queued | Timer::Expired => out.out?.1.max(stream.advanced_at),
        };
        if is_oldest || out.sequence < stream.completed {
            out.timer = Timer::Running { since };
        }
        let timeout = out.quota.as_deref().and_then(|name| self.limits.timeout(name));
        let timeout = timeout.or(self.options.activity_max).filter(|timeout| since + *timeout <= self.now);
        timeout.map(Verdict::TimedOut).or_else(|| self.missed_heartbeat(hand_out, since))
    }

    fn time_out(&mut self, hand_out: DeliveryId, stream: StreamId, verdict: Verdict) {
        let is_running = self.hand_outs.get(&hand_out).is_some_and(|out| out.timer != Timer::Queued);
        let Some((id, item)) = self.held(hand_out).and_then(|id| Some((id, self.items.get(&id)?))) else {
            if is_running {
                self.expire(hand_out);
            }
            return;
        };
        if item.timeouts > 0 || self.cancellations.contains_key(&id) {
            if is_running {
                self.expire(hand_out);
                self.fail(id, verdict);
            }
            return;
        }
        let has_responsive = self.lanes.is_served_with(item.lane, Restriction::Responsive);
        // This delivery and its retry may each take a slot forever.
        let can_retry = self.usable_slots(item.lane) > 2;
        if !(is_running || has_responsive && can_retry) {
            return;
        }
        if let Some(item) = self.items.get_mut(&id) {
            item.timeouts += 1;
            item.attempts = item.attempts.saturating_sub(u32::from(!is_running));
        }
        if can_retry {
            self.expire(hand_out);
            self.restrict(id, has_responsive.then_some(Restriction::Responsive));
            self.again(id, Some(stream));
        } else if let Some(out) = self.hand_outs.get_mut(&hand_out) {
            out.timer = Timer::Running { since: self.now };
        }
    }

    fn usable_slots(&self, lane: LaneId) -> u64 {
        let streams = self.streams.values().filter(|stream| self.lanes.is_for(lane, stream.class));
        streams
            .map(|it| u64::from(it.limits.activities.min(it.concurrency_max).saturating_sub(it.overdue)))
            .sum()
    }

    /// Stops waiting for a delivery. Its slot stays occupied, because the worker may still be running it.
    fn expire(&mut self, hand_out: DeliveryId) {
        let Some(out) = self.hand_outs.get_mut(&hand_out) else { return };
        let (id, quota) = (out.stream, out.quota.take());
        out.timer = Timer::Expired;
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.overdue += 1;
            // The next delivery becomes the oldest, and gets a full timeout from now.
            stream.advanced_at = self.now;
            // A node's share can be a single slot of a worker that has others free.
            stream.spare = u32::from(self.is_shared && stream.limits.activities > 0);
        }
        self.mark(id);
        self.fill(id, Kind::Activity);
        if let Some(name) = quota {
            self.release(&name);
            self.match_quota(&name);
        }
    }

    /// Has the partition fail the activity, without waiting for a free slot.
    pub(super) fn fail(&mut self, id: ItemId, verdict: Verdict) {
        if let Some(mut assignment) = self.begin_delivery(id, NO_WORKER, None) {
            assignment.verdict = Some(verdict);
            self.actions.push(Action::Assign(assignment));
        }
    }
}
