//! Folds history events into steps with attempts.
//!
//! SDKs implement retries in the orchestrator, so the history does not mark them. A call counts as a retry if
//! an earlier call with the same name and input has failed.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use api::HistoryEvent;

use crate::view::format::{between, clip, parse_time};

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Activity,
    Child,
    Entity,
    Timer,
    Event,
    Message,
    Control,
}

impl Kind {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Activity => "Activity",
            Self::Child => "Child",
            Self::Entity => "Entity",
            Self::Timer => "Timer",
            Self::Event => "Event",
            Self::Message => "Signal",
            Self::Control => "Request",
        }
    }

    pub(super) fn is_instant(self) -> bool {
        matches!(self, Self::Event | Self::Message | Self::Control)
    }
}

pub(super) enum Outcome {
    Open,
    Done,
    Failed(String),
}

pub(super) struct Attempt {
    pub(super) start: i64,
    pub(super) end: Option<i64>,
    pub(super) outcome: Outcome,
}

pub(super) struct Step {
    pub(super) kind: Kind,
    pub(super) name: String,
    /// The instance or entity that the last attempt called.
    pub(super) target: Option<String>,
    /// Number of its first history event.
    pub(super) event: u64,
    /// Never empty.
    pub(super) attempts: Vec<Attempt>,
    /// Equal for calls with the same name and input.
    signature: u64,
}

impl Step {
    pub(super) fn start(&self) -> i64 {
        self.attempts[0].start
    }

    pub(super) fn end(&self) -> Option<i64> {
        self.attempts.last()?.end
    }
}

/// Links a result to its call.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum CallId {
    Task(Option<i32>),
    EntityRequest(String),
}

impl From<&HistoryEvent> for CallId {
    fn from(event: &HistoryEvent) -> Self {
        event.request.clone().map_or(Self::Task(event.task), Self::EntityRequest)
    }
}

#[derive(Default)]
pub(super) struct Steps {
    pub(super) rows: Vec<Step>,
    /// The orchestrator's current time, from which it computes due times.
    turn_start: Option<i64>,
    open: BTreeMap<CallId, usize>,
    /// Rows that a retry can continue, by signature.
    failed: BTreeMap<u64, Vec<usize>>,
}

impl Steps {
    pub(super) fn add(&mut self, event: &HistoryEvent) {
        let Some(at) = parse_time(&event.at) else { return };
        let name = event.name.as_deref().unwrap_or_default();
        match event.kind.as_str() {
            "OrchestratorStarted" => self.turn_start = Some(at),
            "TaskScheduled" => self.begin(event, at, Kind::Activity, name),
            "SubOrchestrationInstanceCreated" => self.begin(event, at, Kind::Child, name),
            "EntityOperationCalled" => self.begin(event, at, Kind::Entity, name),
            "EntityLockRequested" => {
                self.begin(event, at, Kind::Entity, &format!("lock {}", event.entities.join(", ")));
            }
            "TimerCreated" => {
                let due = event.fire_at.as_deref().and_then(parse_time).unwrap_or(at);
                let start = self.turn_start.unwrap_or(at);
                self.begin(event, start, Kind::Timer, &between(start, due));
            }
            "EventRaised" | "EventUnread" => self.begin(event, at, Kind::Event, name),
            "EventSent" | "EntityOperationSignaled" => self.begin(event, at, Kind::Message, name),
            "ExecutionSuspended" => self.begin(event, at, Kind::Control, "suspend"),
            "ExecutionResumed" => self.begin(event, at, Kind::Control, "resume"),
            "ExecutionRewound" => self.begin(event, at, Kind::Control, "rewind"),
            "ExecutionTerminated" => self.begin(event, at, Kind::Control, "terminate"),
            "TaskCompleted"
            | "SubOrchestrationInstanceCompleted"
            | "TimerFired"
            | "EntityOperationCompleted"
            | "EntityLockGranted" => self.end(event, at, Outcome::Done),
            "TaskFailed" | "SubOrchestrationInstanceFailed" | "EntityOperationFailed" => {
                let message = event.failure.as_ref().map(|it| clip(&it.message, 200)).unwrap_or_default();
                self.end(event, at, Outcome::Failed(message));
            }
            _ => {}
        }
    }

    fn begin(&mut self, event: &HistoryEvent, start: i64, kind: Kind, name: &str) {
        let mut hasher = DefaultHasher::new();
        // A retried child may get a new ID, but another entity is another call.
        let entity = event.instance.as_ref().filter(|_| kind == Kind::Entity);
        (kind, name, entity, event.value.as_ref().map(|it| it.get())).hash(&mut hasher);
        let signature = hasher.finish();
        let row = self.failed.get_mut(&signature).and_then(Vec::pop).unwrap_or(self.rows.len());
        if row == self.rows.len() {
            let (name, attempts) = (clip(name, 200), Vec::with_capacity(1));
            self.rows.push(Step { kind, name, target: None, event: event.number, attempts, signature });
        }
        self.rows[row].target.clone_from(&event.instance);
        if kind.is_instant() {
            self.rows[row].attempts.push(Attempt { start, end: Some(start), outcome: Outcome::Done });
        } else {
            self.rows[row].attempts.push(Attempt { start, end: None, outcome: Outcome::Open });
            self.open.insert(event.into(), row);
        }
    }

    fn end(&mut self, event: &HistoryEvent, at: i64, outcome: Outcome) {
        let Some(row) = self.open.remove(&CallId::from(event)) else { return };
        let step = &mut self.rows[row];
        if matches!(outcome, Outcome::Failed(_)) {
            self.failed.entry(step.signature).or_default().push(row);
        }
        if let Some(attempt) = step.attempts.last_mut() {
            *attempt = Attempt { start: attempt.start, end: Some(at.max(attempt.start)), outcome };
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use super::*;

    #[test]
    fn only_a_failed_call_with_the_same_input_is_retried() {
        let mut steps = Steps::default();
        let events = [
            ("TaskScheduled", 0, "1"),
            ("TaskFailed", 0, "0"),
            ("TaskScheduled", 1, "2"),
            ("TaskScheduled", 2, "1"),
            ("TaskCompleted", 2, "0"),
            ("TaskScheduled", 3, "1"),
        ];
        for (second, (kind, task, input)) in events.into_iter().enumerate() {
            steps.add(&HistoryEvent {
                at: format!("1970-01-01T00:00:0{second}Z"),
                kind: kind.to_owned(),
                task: Some(task),
                value: RawValue::from_string(input.to_owned()).ok(),
                ..HistoryEvent::default()
            });
        }
        let rows: Vec<_> = steps.rows.iter().map(|it| (it.attempts.len(), it.start(), it.end())).collect();
        assert_eq!(rows, [(2, 0, Some(4_000)), (1, 2_000, None), (1, 5_000, None)]);
    }
}
