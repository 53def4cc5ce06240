//! Takes work away from workers that are connected but do not respond.
//!
//! A proxy answers keepalives for a frozen worker, and an activity may take any time, so only a turn can reveal one.
//! The fault may also be the turn's. Each delivery therefore counts against its worker once, a turn is recalled only a
//! few times, and the worker gets occasional probes. Any response clears it.

use std::time::Duration;

use super::{DeliveryAttempt, Kind, LaneId, Matcher, PerKind, StreamId, Timer};
use crate::dispatch::lanes::Probe;

const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(30);
pub(super) const PROBE_EVERY: Duration = Duration::from_secs(30);
/// How long a turn that serves as a probe waits for its worker.
const PROBE_WAIT: Duration = Duration::from_secs(1);
/// A turn that hangs costs each of its workers a thread.
const RECALLS_MAX: u8 = 3;
/// Added to a batch's time limit for each operation after the first.
const PER_OPERATION: Duration = Duration::from_secs(60);

impl Matcher {
    /// Each unresponsive worker, and how long it has owed a response.
    pub(in crate::dispatch) fn unresponsive(&self) -> Vec<(StreamId, Duration)> {
        let since = self.streams.iter().filter_map(|(id, stream)| Some((id, stream.probe.as_ref()?.since)));
        since.map(|(id, since)| (id, self.now.saturating_sub(since))).collect()
    }

    pub(super) fn check_responsiveness(&mut self) {
        for out in
            self.hand_outs.values_mut().filter(|out| out.kind == Kind::Turn && out.timer == Timer::Queued)
        {
            let (Some((_, sent)), Some(stream)) = (out.out, self.streams.get_mut(&out.stream)) else {
                continue;
            };
            let since = sent.max(stream.responded_at);
            if since + UNRESPONSIVE_AFTER <= self.now {
                out.timer = Timer::Running { since };
                stream.probe.get_or_insert(Probe { since, ..Probe::default() });
            }
        }
        let unresponsive = self.streams.ids_where(|stream| stream.probe.is_some());
        if unresponsive.is_empty() {
            return;
        }
        // Closed first, so that a recalled turn does not become the next probe.
        unresponsive.iter().for_each(|id| self.allow_probe(*id, PerKind::default()));
        self.recall_turns();
        for id in unresponsive {
            let Some(class) = self.streams.get(&id).map(|stream| stream.class) else { continue };
            // Other kinds cannot be recalled without repeating them, so they are risked only as a last resort.
            let is_needed =
                |kind| self.lanes.ready_for(class, kind).any(|lane| !self.has_responsive_worker(lane));
            let kinds = PerKind {
                turns: true,
                activities: is_needed(Kind::Activity),
                batches: is_needed(Kind::Batch),
            };
            self.allow_probe(id, kinds);
        }
    }

    fn allow_probe(&mut self, id: StreamId, kinds: PerKind<bool>) {
        let probe = self.streams.get_mut(&id).and_then(|stream| stream.probe.as_mut());
        if let Some(probe) = probe.filter(|probe| probe.not_before <= self.now) {
            probe.kinds = kinds;
            self.mark(id);
            Kind::ALL.into_iter().for_each(|kind| self.fill(id, kind));
        }
    }

    fn is_unresponsive(&self, id: StreamId) -> bool {
        self.streams.get(&id).is_some_and(|stream| stream.probe.is_some())
    }

    fn has_responsive_worker(&self, lane: LaneId) -> bool {
        self.streams.values().any(|stream| stream.probe.is_none() && self.lanes.is_for(lane, stream.class))
    }

    fn recall_turns(&mut self) {
        let is_due = |out: &DeliveryAttempt| {
            out.kind == Kind::Turn
                && self.is_unresponsive(out.stream)
                && out.out.is_some_and(|(_, sent)| sent + PROBE_WAIT <= self.now)
        };
        for hand_out in self.hand_outs.ids_where(is_due) {
            let Some(id) = self.held(hand_out) else { continue };
            let has_hung = self.hand_outs.get(&hand_out).is_some_and(|out| out.timer != Timer::Queued);
            let can_move = self.items.get(&id).is_some_and(|item| self.has_responsive_worker(item.lane));
            if let Some(item) = self.items.get_mut(&id).filter(|item| can_move && item.timeouts < RECALLS_MAX)
            {
                item.timeouts += u8::from(has_hung);
                item.attempts = item.attempts.saturating_sub(1);
                self.again(id, None);
            }
        }
    }

    /// Reassigns turns and batches that exceed their time limit.
    pub(super) fn recall_slow_work(&mut self) {
        let Some(max) = self.options.turn_max else { return };
        let is_slow = |out: &DeliveryAttempt| {
            let Some((_, sent)) = out.out.filter(|_| out.kind != Kind::Activity) else { return false };
            let further = if self.is_unresponsive(out.stream) { 0 } else { out.operations.saturating_sub(1) };
            sent + max + PER_OPERATION * further <= self.now
        };
        for hand_out in self.hand_outs.ids_where(is_slow) {
            // The slot stays occupied, because the worker may still be running the item.
            let stream = self.hand_outs.get(&hand_out).map(|out| out.stream);
            if let Some(id) = self.held(hand_out) {
                self.measure_batch(hand_out);
                self.again(id, stream);
            }
        }
    }
}
