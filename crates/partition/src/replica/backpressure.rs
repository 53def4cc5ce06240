//! Throttles a replica to the speed of its checkpoints.
//!
//! Log writes are sequential and table writes random, so a disk may accept entries faster than
//! checkpoints. The backlog would inflate memory use and restart time. A replica that is too far
//! ahead therefore queues commands and its leader's entries, in order. Other nodes see delay or
//! loss, which they always tolerate. Reads, votes and heartbeats are not throttled.

use std::collections::VecDeque;
use std::time::Duration;

use engine::time::Timestamp;

use crate::budget::{Budget, Share};
use crate::core::{CheckpointState, Halt, Partition};
use crate::messages::{Event, Outputs, Request, Unavailable};
use crate::mutants;

/// Polling interval: other partitions' checkpoints free budget without notification.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum bytes that queued commands may change per round, since other partitions wait for the round to end.
const ROUND_BYTES: usize = 512 << 10;

/// Limits on how far replicas may run ahead of their checkpoints, and on the events queued meanwhile.
#[derive(Debug, Clone)]
pub struct Backpressure {
    /// The multiple of the change budget at which leaders stop taking commands.
    pub leaders_at: usize,
    /// The multiple at which they also stop timers and cascades. It is higher, so work in progress has priority.
    pub background_at: usize,
    /// The higher threshold at which followers stop taking entries, so that on similar disks
    /// leaders throttle first and no snapshot is needed.
    pub followers_at: usize,
    /// The budget for queued events. Excess events are refused.
    pub waiting: Budget,
    /// Events queued for this long are refused too. It is below the hold time of calls, so callers learn that nothing
    /// was changed.
    pub timeout: Duration,
}

impl Default for Backpressure {
    fn default() -> Self {
        Self {
            leaders_at: 16,
            background_at: 24,
            followers_at: 48,
            waiting: Budget::new(256 << 20),
            timeout: Duration::from_secs(10),
        }
    }
}

/// One replica's queued events, oldest first.
#[derive(Debug)]
pub(crate) struct Waiting {
    events: VecDeque<(Timestamp, Event)>,
    share: Share,
}

impl Waiting {
    pub(crate) fn new(limits: &Backpressure) -> Self {
        Self { events: VecDeque::new(), share: limits.waiting.share() }
    }

    /// Returns the event if it exceeds the budget.
    fn push(&mut self, now: Timestamp, event: Event) -> Option<Event> {
        let bytes = self.share.held() + bytes_of(&event);
        if self.share.is_beyond(1, bytes) {
            return Some(event);
        }
        self.events.push_back((now, event));
        self.share.hold(bytes);
        None
    }

    pub(crate) fn pop(&mut self) -> Option<Event> {
        let (_, event) = self.events.pop_front()?;
        self.share.hold(self.share.held() - bytes_of(&event));
        if self.events.is_empty() {
            self.events.shrink_to_fit();
        }
        Some(event)
    }
}

fn bytes_of(event: &Event) -> usize {
    let within = match event {
        Event::Command { request, .. } => match &**request {
            Request::Partition(command) => command.encoded_len(),
            Request::Catalog(command) => command.encoded_len(),
        },
        Event::Received { bytes, .. } => bytes.len(),
        _ => 0,
    };
    size_of::<(Event, Request)>() + within
}

impl Partition {
    /// Bytes of changes that await a checkpoint. Zero while the disk has no space for one, because only a purge helps
    /// then.
    pub fn bytes_ahead(&self) -> usize {
        if self.checkpoint_state == CheckpointState::Deferred { 0 } else { self.overlay.bytes() }
    }

    fn is_too_far_ahead(&self) -> bool {
        let limits = &self.tuning.backpressure;
        let (times, outruns) = match self.leader {
            Some(_) => (limits.leaders_at, mutants::active("leader-outruns-its-tables")),
            None => (limits.followers_at, mutants::active("follower-outruns-its-tables")),
        };
        // Otherwise unapplied entries would accumulate in memory.
        let has_more_to_apply = self.leader.is_none() && !self.commit_backlog.is_empty();
        has_more_to_apply || (self.change_share.is_beyond(times, self.bytes_ahead()) && !outruns)
    }

    /// When to recheck the queued events.
    pub(crate) fn takes_waiting_at(&self, now: Timestamp) -> Option<Timestamp> {
        let at = || if self.is_too_far_ahead() { now.plus(POLL_INTERVAL) } else { Timestamp::ZERO };
        (!self.waiting.events.is_empty()).then(at)
    }

    /// When to recheck, if timers and follow-ups are throttled.
    pub(crate) fn background_throttled_until(&self, now: Timestamp) -> Option<Timestamp> {
        let is_beyond =
            self.change_share.is_beyond(self.tuning.backpressure.background_at, self.bytes_ahead());
        (is_beyond && !mutants::active("timers-outrun-the-tables")).then(|| now.plus(POLL_INTERVAL))
    }

    /// Whether an event can be throttled: commands on a leader, entries on a follower.
    fn can_wait(&self, event: &Event) -> bool {
        event.can_wait() && matches!(event, Event::Command { .. }) == self.leader.is_some()
    }

    /// Handles, queues or refuses an event.
    pub(crate) fn in_its_turn(
        &mut self,
        event: Event,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        let is_free = self.waiting.events.is_empty() && !self.is_too_far_ahead();
        if is_free || !self.can_wait(&event) {
            return self.on_event(event, now, outputs);
        }
        if let Some(event) = self.waiting.push(now, event) {
            self.reject_event(&event, now, outputs);
        }
        Ok(())
    }

    /// Processes queued events as far as the backlog allows.
    pub(crate) fn take_waiting(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        let enough = self.overlay.bytes() + ROUND_BYTES;
        while self.overlay.bytes() < enough
            && let Some((since, event)) = self.waiting.events.front()
        {
            // The time may have been set back.
            let is_overdue = !(*since..since.plus(self.tuning.backpressure.timeout)).contains(&now);
            if !is_overdue && self.is_too_far_ahead() && self.can_wait(event) {
                break;
            }
            match self.waiting.pop() {
                Some(event) if is_overdue => self.reject_event(&event, now, outputs),
                Some(event) => self.on_event(event, now, outputs)?,
                None => {}
            }
        }
        Ok(())
    }

    /// Refuses an event. Raft resends dropped entries automatically.
    fn reject_event(&mut self, event: &Event, now: Timestamp, outputs: &mut Outputs) {
        if let Event::Command { ticket, .. } = event {
            self.defer_refused(&[*ticket], &Unavailable::Overloaded, now, outputs);
        }
    }
}
