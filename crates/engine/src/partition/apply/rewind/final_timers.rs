//! Recognises the timer with which the Durable Task Framework ends an exhausted retry policy.
//!
//! After the last attempt, .NET and Durable Functions orchestrations wait for a timer that is due at once, and only
//! then see the failure. A rewind therefore dates the failure to the turn in which the timer fired, and keeps or
//! removes both together. These SDKs number actions consecutively, so later actions move up to close the gap.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::retained_history::{History, Name, Reading, Role, role};
use crate::event::{EventKind, HistoryEvent};
use crate::time::Timestamp;

/// The coarsest precision with which an SDK repeats the time of a turn.
const CLOCK_PRECISION: Duration = Duration::from_millis(1);

/// A timer's action id and the positions of its events.
#[derive(Debug, Clone, Copy)]
struct Timer {
    id: i32,
    created: usize,
    fired: usize,
}

/// The final timers of a history.
#[derive(Debug, Default)]
pub(super) struct FinalTimers {
    by_failure: BTreeMap<usize, Timer>,
    positions: BTreeSet<usize>,
}

impl FinalTimers {
    /// Takes a reading that treats them as ordinary timers.
    pub(super) fn find(history: &History, reading: &Reading) -> Self {
        let mut fired = BTreeMap::new();
        for (at, (_, event)) in history.iter().enumerate() {
            if let Role::Succeeds(Name::Timer(id)) = role(event) {
                fired.insert(id, at);
            }
        }
        let turns = reading.turns.iter().zip(reading.turns.iter().skip(1));
        let pairs = turns.flat_map(|(from, to)| pair_in_turn(history, reading, *from..*to));
        let timers = pairs.filter_map(|(failure, (created, id))| {
            Some((failure, Timer { id, created, fired: *fired.get(&id)? }))
        });
        let by_failure: BTreeMap<usize, Timer> = timers.collect();
        let positions = by_failure.values().flat_map(|timer| [timer.created, timer.fired]).collect();
        Self { by_failure, positions }
    }

    /// Whether the event at this position creates or fires a final timer.
    pub(super) fn contains(&self, at: usize) -> bool {
        self.positions.contains(&at)
    }

    /// The position at which the orchestration's code saw this failure.
    pub(super) fn seen_at(&self, failure: usize) -> usize {
        self.by_failure.get(&failure).map_or(failure, |timer| timer.fired)
    }

    /// Adds the timers of removed failures to `removed`, and renumbers the actions after them.
    pub(super) fn remove_with_failures(&self, history: &mut History, removed: &mut BTreeSet<usize>) {
        let mut freed = Vec::new();
        for (failure, timer) in &self.by_failure {
            if removed.contains(failure) {
                removed.extend([timer.created, timer.fired]);
                freed.push(timer.id);
            }
        }
        freed.sort_unstable();
        for id in history.iter_mut().filter_map(|(_, event)| action_id(event)) {
            let earlier = freed.partition_point(|freed| *freed < *id);
            *id = id.saturating_sub(i32::try_from(earlier).unwrap_or(i32::MAX));
        }
    }
}

/// Pairs each last attempt that failed in a turn with the position and id of its timer. Pairs none if the timers could
/// have another cause.
fn pair_in_turn(history: &History, reading: &Reading, turn: Range<usize>) -> Vec<(usize, (usize, i32))> {
    let mut events = turn.filter_map(|at| Some((at, &history.get(at)?.1)));
    let Some(now) = events.next().and_then(|(_, started)| started.timestamp) else { return Vec::new() };
    let (mut failures, mut timers, mut has_other_actions) = (Vec::new(), Vec::new(), false);
    for (at, event) in events {
        match role(event) {
            Role::Fails(Name::Activity(_) | Name::Child(_), _) if !reading.retries.retried.contains(&at) => {
                failures.push(at);
            }
            Role::Request(_) if is_due_at(event, now.into()) => timers.push((at, event.event_id)),
            Role::Request(_) | Role::OneWay => has_other_actions = true,
            Role::Fails(..) | Role::TurnBegins | Role::Succeeds(_) | Role::Ends(_) | Role::Other => {}
        }
    }
    let were_retried = failures.iter().all(|at| reading.retries.exhausted.contains(at));
    if failures.len() != timers.len() || (has_other_actions && !were_retried) {
        return Vec::new();
    }
    failures.into_iter().zip(timers).collect()
}

fn is_due_at(event: &HistoryEvent, now: Timestamp) -> bool {
    let Some(EventKind::TimerCreated(timer)) = &event.kind else { return false };
    timer.fire_at.map(Timestamp::from).is_some_and(|due| due <= now && now.since(due) < CLOCK_PRECISION)
}

/// The action id that an event confirms or answers.
fn action_id(event: &mut HistoryEvent) -> Option<&mut i32> {
    let is_action = matches!(role(event), Role::Request(_) | Role::OneWay);
    match &mut event.kind {
        Some(EventKind::TaskCompleted(done)) => Some(&mut done.task_scheduled_id),
        Some(EventKind::TaskFailed(done)) => Some(&mut done.task_scheduled_id),
        Some(EventKind::SubOrchestrationInstanceCompleted(done)) => Some(&mut done.task_scheduled_id),
        Some(EventKind::SubOrchestrationInstanceFailed(done)) => Some(&mut done.task_scheduled_id),
        Some(EventKind::TimerFired(done)) => Some(&mut done.timer_id),
        _ => is_action.then_some(&mut event.event_id),
    }
}
