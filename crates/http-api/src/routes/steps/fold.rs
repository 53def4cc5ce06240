//! Folds history events into steps with attempts, and steps into groups. It keeps no payloads.
//!
//! SDKs implement retries in the orchestrator, so the history does not mark them. A call counts as a retry if
//! an earlier call with the same name and input has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use api::{HistoryEvent, StepKind, StepState};
use engine::time::Timestamp;
use operations::admin::convert::parse_time;

const NAME_CHARS_MAX: usize = 200;
const FAN_OUT_MIN: usize = 10;

#[derive(Clone, Copy)]
pub(super) struct Attempt {
    pub(super) start: Timestamp,
    pub(super) end: Option<Timestamp>,
    pub(super) state: StepState,
    pub(super) result_event: Option<u64>,
}

pub(super) struct Call {
    /// Number of its first history event.
    pub(super) number: u64,
    pub(super) target: Option<String>,
    pub(super) earlier: Vec<Attempt>,
    pub(super) last: Attempt,
    /// Index into [`Fold::groups`].
    pub(super) group: usize,
    /// Equal for calls with the same name and input.
    signature: u64,
}

impl Call {
    pub(super) fn start(&self) -> Timestamp {
        self.earlier.first().unwrap_or(&self.last).start
    }
}

/// Calls with one name. Each began while another was open, or in the same turn as another.
pub(super) struct Group {
    pub(super) kind: StepKind,
    pub(super) name: String,
    /// Indexes into [`Fold::calls`]. Never empty.
    pub(super) calls: Vec<usize>,
    open: usize,
    turn_start: Option<Timestamp>,
    /// The group of the timers that followed its failures.
    delays: Option<usize>,
    /// From this many calls on, it is shown as one row.
    collapses_at: usize,
}

impl Group {
    fn new(kind: StepKind, name: String, turn_start: Option<Timestamp>) -> Self {
        Self { kind, name, calls: Vec::new(), open: 0, turn_start, delays: None, collapses_at: FAN_OUT_MIN }
    }

    pub(super) fn is_collapsed(&self) -> bool {
        self.calls.len() >= self.collapses_at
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
pub(super) struct Fold {
    pub(super) calls: Vec<Call>,
    pub(super) groups: Vec<Group>,
    /// The orchestrator's current time, from which it computes due times.
    turn_start: Option<Timestamp>,
    open: BTreeMap<CallId, usize>,
    /// Signature, task id and index of the calls that a retry can continue.
    failed: BTreeSet<(u64, Option<i32>, usize)>,
    /// The fan-out of each failure in this turn that no timer has followed yet.
    awaiting_delay: Vec<usize>,
    latest_groups: BTreeMap<(StepKind, String), usize>,
}

impl Fold {
    pub(super) fn add(&mut self, event: &HistoryEvent) {
        let Some(at) = parse_time("at", &event.at).ok().or(self.turn_start) else { return };
        let name = event.name.as_deref().unwrap_or_default();
        match event.kind.as_str() {
            "OrchestratorStarted" => {
                self.turn_start = Some(at);
                self.awaiting_delay.clear();
            }
            "TaskScheduled" => self.begin(event, at, StepKind::Activity, name),
            "SubOrchestrationInstanceCreated" => self.begin(event, at, StepKind::Child, name),
            "EntityOperationCalled" => self.begin(event, at, StepKind::Entity, name),
            "EntityLockRequested" => {
                self.begin(event, at, StepKind::Entity, &format!("lock {}", event.entities.join(", ")));
            }
            "TimerCreated" => {
                let due = event.fire_at.as_deref().and_then(|it| parse_time("fire_at", it).ok());
                let start = self.turn_start.unwrap_or(at);
                let name = due.map_or_else(|| "no limit".to_owned(), |due| timer_name(due.since(start)));
                self.begin(event, start, StepKind::Timer, &name);
            }
            "EventRaised" | "EventUnread" => self.begin(event, at, StepKind::Event, name),
            "EventSent" | "EntityOperationSignaled" => self.begin(event, at, StepKind::Signal, name),
            "ExecutionSuspended" => self.begin(event, at, StepKind::Request, "suspend"),
            "ExecutionResumed" => self.begin(event, at, StepKind::Request, "resume"),
            "ExecutionRewound" => self.begin(event, at, StepKind::Request, "rewind"),
            "ExecutionTerminated" => self.begin(event, at, StepKind::Request, "terminate"),
            "TaskCompleted"
            | "SubOrchestrationInstanceCompleted"
            | "TimerFired"
            | "EntityOperationCompleted"
            | "EntityLockGranted" => self.end(event, at, StepState::Completed),
            "TaskFailed" | "SubOrchestrationInstanceFailed" | "EntityOperationFailed" => {
                self.end(event, at, StepState::Failed);
            }
            _ => {}
        }
    }

    fn begin(&mut self, event: &HistoryEvent, start: Timestamp, kind: StepKind, name: &str) {
        let mut hasher = DefaultHasher::new();
        // A retried child may get a new ID, but another entity is another call.
        let entity = event.instance.as_ref().filter(|_| kind == StepKind::Entity);
        (kind, name, entity, event.value.as_ref().map(|it| it.get())).hash(&mut hasher);
        let (signature, target) = (hasher.finish(), event.instance.clone());
        let state = if kind.is_instant() { StepState::Completed } else { StepState::Open };
        let last = Attempt { start, end: kind.is_instant().then_some(start), state, result_event: None };
        let index = if let Some(index) = self.take_failed(signature, event.task) {
            let call = &mut self.calls[index];
            call.earlier.push(call.last);
            (call.last, call.target) = (last, target);
            index
        } else {
            let (index, group) = (self.calls.len(), self.group_for(kind, name));
            self.groups[group].calls.push(index);
            self.calls.push(Call {
                number: event.number,
                target,
                earlier: Vec::new(),
                last,
                group,
                signature,
            });
            index
        };
        if state == StepState::Open {
            self.groups[self.calls[index].group].open += 1;
            self.open.insert(event.into(), index);
        }
    }

    /// Prefers the call with the same task id, which some SDKs keep for a retry.
    fn take_failed(&mut self, signature: u64, task: Option<i32>) -> Option<usize> {
        let last = |from: Option<i32>, to: Option<i32>| {
            self.failed.range((signature, from, 0)..(signature, to, usize::MAX)).next_back().copied()
        };
        let found = last(task, task).or_else(|| last(None, Some(i32::MAX)))?;
        self.failed.remove(&found);
        Some(found.2)
    }

    fn group_for(&mut self, kind: StepKind, name: &str) -> usize {
        if kind == StepKind::Timer
            && let Some(fan_out) = self.awaiting_delay.pop()
        {
            let unused = self.groups.len();
            let delays = *self.groups[fan_out].delays.get_or_insert(unused);
            if delays == unused {
                self.groups.push(Group { collapses_at: 2, ..Group::new(kind, name.to_owned(), None) });
            } else {
                self.groups[delays].name = format!("retry delays of {}", self.groups[fan_out].name);
            }
            return delays;
        }
        let (name, turn_start) = (name.chars().take(NAME_CHARS_MAX).collect::<String>(), self.turn_start);
        let latest = self.latest_groups.entry((kind, name.clone())).or_insert(usize::MAX);
        if self.groups.get(*latest).is_none_or(|it| it.open == 0 && it.turn_start != turn_start) {
            *latest = self.groups.len();
            self.groups.push(Group::new(kind, name, turn_start));
        }
        *latest
    }

    fn end(&mut self, event: &HistoryEvent, at: Timestamp, state: StepState) {
        let Some(index) = self.open.remove(&CallId::from(event)) else { return };
        let call = &mut self.calls[index];
        let start = call.last.start;
        call.last = Attempt { start, end: Some(at.max(start)), state, result_event: Some(event.number) };
        self.groups[call.group].open -= 1;
        if state == StepState::Failed {
            self.failed.insert((call.signature, event.task, index));
            self.awaiting_delay.extend(self.groups[call.group].is_collapsed().then_some(call.group));
        }
    }
}

/// Rounds up to milliseconds, because SDKs truncate the time from which they count.
fn timer_name(length: Duration) -> String {
    let mut rest = length.as_micros().div_ceil(1_000);
    let mut parts = Vec::new();
    for (unit, millis) in [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)] {
        if rest >= millis || (millis == 1 && parts.is_empty()) {
            parts.push(format!("{}{unit}", rest / millis));
        }
        rest %= millis;
    }
    parts.truncate(2);
    parts.join(" ")
}
