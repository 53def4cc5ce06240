//! Checks the histories sent to workers.
//!
//! - TimersNeverEarly: no timer fires before its due time, in log time.
//! - DeliveredOnce: an execution sees no task result or external event twice, and no more identical
//!   events than were sent.
//! - HistoryAppendOnly: under one leader, each turn's history extends that of the previous turn.

use std::collections::BTreeMap;

use engine::event::{EventKind, HistoryEvent};
use engine::time::Timestamp;

use crate::violation::{Violation, require};

/// An execution's history as last sent to a worker.
#[derive(Debug)]
struct Past {
    term: u64,
    turn: u64,
    bytes: Vec<u8>,
    started_at: Timestamp,
}

/// A turn dispatched to a worker.
#[derive(Debug)]
pub struct DispatchedTurn<'a> {
    /// The instance's id.
    pub instance: &'a str,
    /// The execution's id.
    pub execution: &'a str,
    /// The turn's number.
    pub turn: u64,
    /// The term of the dispatching leader.
    pub term: u64,
    /// The time of its `OrchestratorStarted`.
    pub started_at: Timestamp,
    /// The past events in their stored encoding.
    pub past: &'a [u8],
    /// Past and new events.
    pub events: &'a [HistoryEvent],
}

/// The histories dispatched so far.
#[derive(Debug, Default)]
pub struct Histories {
    pasts: BTreeMap<String, Past>,
    /// How often each payload was sent without a request id.
    unnamed: BTreeMap<String, u64>,
}

impl Histories {
    /// Checks a dispatched turn.
    pub fn on_turn(&mut self, given: &DispatchedTurn<'_>) -> Result<(), Violation> {
        self.once(given)?;
        given.events.iter().try_for_each(|event| not_early(given, event))?;
        self.appended(given)
    }

    /// The terms of a resized hub start again.
    pub fn on_resized(&mut self) {
        self.pasts.clear();
    }

    /// Records `times` deliveries of an event without a request id, which cannot be deduplicated.
    pub fn on_raised(&mut self, payload: &str, times: u64) {
        *self.unnamed.entry(payload.to_owned()).or_default() += times;
    }

    fn once(&self, given: &DispatchedTurn<'_>) -> Result<(), Violation> {
        let mut seen: BTreeMap<String, u64> = BTreeMap::new();
        for identity in given.events.iter().filter_map(identity) {
            let sent = identity.strip_prefix("event ").and_then(|payload| self.unnamed.get(payload));
            let sent = sent.copied().unwrap_or(1);
            let times = seen.entry(identity.clone()).or_default();
            *times += 1;
            require(*times <= sent, "DeliveredOnce", || {
                format!("{identity} {times} times in {} of {}", given.execution, given.instance)
            })?;
        }
        Ok(())
    }

    fn appended(&mut self, given: &DispatchedTurn<'_>) -> Result<(), Violation> {
        if let Some(before) = self.pasts.get(given.execution)
            && before.term == given.term
        {
            require(given.past.starts_with(&before.bytes), "HistoryAppendOnly", || {
                format!("turn {} of {} does not begin with turn {}", given.turn, given.instance, before.turn)
            })?;
            let later = given.turn == before.turn || given.started_at > before.started_at;
            require(later, "TimeGoesForward", || {
                format!("turn {} of {} begins at {:?}", given.turn, given.instance, given.started_at)
            })?;
        }
        let past = Past {
            term: given.term,
            turn: given.turn,
            bytes: given.past.to_vec(),
            started_at: given.started_at,
        };
        self.pasts.insert(given.execution.to_owned(), past);
        Ok(())
    }
}

/// A key for the event that must be unique within its execution.
fn identity(event: &HistoryEvent) -> Option<String> {
    Some(match event.kind.as_ref()? {
        EventKind::ExecutionStarted(_) => "start".to_owned(),
        EventKind::TaskScheduled(_)
        | EventKind::TimerCreated(_)
        | EventKind::SubOrchestrationInstanceCreated(_)
        | EventKind::EventSent(_) => format!("asked {}", event.event_id),
        EventKind::TaskCompleted(done) => format!("outcome {}", done.task_scheduled_id),
        EventKind::TaskFailed(failed) => format!("outcome {}", failed.task_scheduled_id),
        EventKind::SubOrchestrationInstanceCompleted(done) => format!("outcome {}", done.task_scheduled_id),
        EventKind::SubOrchestrationInstanceFailed(failed) => format!("outcome {}", failed.task_scheduled_id),
        EventKind::TimerFired(fired) => format!("outcome {}", fired.timer_id),
        // Payloads of the simulation are unique.
        EventKind::EventRaised(raised) => format!("event {}", raised.input.as_deref().unwrap_or_default()),
        _ => return None,
    })
}

fn not_early(given: &DispatchedTurn<'_>, event: &HistoryEvent) -> Result<(), Violation> {
    let Some(EventKind::TimerFired(fired)) = &event.kind else { return Ok(()) };
    let due = fired.fire_at.map_or(Timestamp::ZERO, Timestamp::from);
    let at = event.timestamp.map_or(Timestamp::ZERO, Timestamp::from);
    require(at >= due, "TimersNeverEarly", || {
        format!("timer {} of {} fired at {at:?}, due at {due:?}", fired.timer_id, given.instance)
    })
}
