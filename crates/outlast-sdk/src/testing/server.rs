//! State and scheduler of the in-memory task hub.
//!
//! It runs one turn, activity or entity operation at a time, in FIFO or seeded random order.

use std::collections::{BTreeMap, VecDeque};

use outlast_proto::durable_task as pb;
use pb::history_event::EventType as Event;
use prost_types::Timestamp;

use super::entities::Entities;
use crate::activity::{ActivityContext, Guarded};
use crate::client::instance::Instance as Seen;
use crate::failure::Failure;
use crate::registry::Registry;

/// The first of January 2026.
const BEGINNING: Timestamp = Timestamp { seconds: 1_767_225_600, nanos: 0 };

#[derive(Debug)]
pub(super) struct Server {
    pub(super) registry: Registry,
    pub(super) now: Timestamp,
    pub(super) instances: BTreeMap<String, Instance>,
    pub(super) entities: Entities,
    pub(super) activities: VecDeque<Task>,
    /// Sorted by due time, then insertion order.
    due: BTreeMap<(i64, i32, u64), Due>,
    /// The activities that were run, with their inputs.
    pub(super) ran: Vec<(String, Option<String>)>,
    /// Random generator state, if the hub is seeded.
    pub(super) lots: Option<u64>,
    /// For FIFO order: how often each candidate was skipped. Activities share one queue.
    passed_over: BTreeMap<Next, u64>,
    counter: u64,
}

/// An instance, with the history of its current execution.
#[derive(Debug, Default)]
pub(super) struct Instance {
    pub(super) execution: String,
    pub(super) started: pb::ExecutionStartedEvent,
    pub(super) past: Vec<pb::HistoryEvent>,
    pub(super) inbox: Vec<pb::HistoryEvent>,
    pub(super) custom_status: Option<String>,
    pub(super) end: Option<pb::CompleteOrchestrationAction>,
}

impl Instance {
    pub(super) fn parent(&self) -> Option<&str> {
        Some(&self.started.parent_instance.as_ref()?.orchestration_instance.as_ref()?.instance_id)
    }
}

/// An activity that has not been run.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) instance: String,
    pub(super) execution: String,
    pub(super) id: i32,
    pub(super) action: pb::ScheduleTaskAction,
}

/// Work scheduled for a later time.
#[derive(Debug)]
pub(super) enum Due {
    Event { instance: String, execution: String, event: pb::HistoryEvent },
    Operation { entity: String, event: Event },
}

/// A runnable work item.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Next {
    Turn(String),
    Activity(usize),
    Operation(String),
}

impl Server {
    pub(super) fn new() -> Self {
        Self {
            registry: Registry::default(),
            now: BEGINNING,
            instances: BTreeMap::new(),
            entities: Entities::default(),
            activities: VecDeque::new(),
            due: BTreeMap::new(),
            ran: Vec::new(),
            lots: None,
            passed_over: BTreeMap::new(),
            counter: 0,
        }
    }

    pub(super) fn count(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    pub(super) fn start(&mut self, name: &str, input: Option<String>) -> String {
        let id = format!("{name}-{}", self.count());
        let started = pb::ExecutionStartedEvent { name: name.to_owned(), input, ..Default::default() };
        self.begin(&id, started);
        id
    }

    /// Starts an instance's first or next execution.
    pub(super) fn begin(&mut self, id: &str, mut started: pb::ExecutionStartedEvent) {
        let execution = format!("{:032x}", self.count());
        started.orchestration_instance = Some(pb::OrchestrationInstance {
            instance_id: id.to_owned(),
            execution_id: Some(execution.clone()),
        });
        let first = self.event(Event::ExecutionStarted(started.clone().into()));
        let instance = Instance { execution, started, inbox: vec![first], ..Instance::default() };
        self.instances.insert(id.to_owned(), instance);
    }

    pub(super) fn event(&self, event_type: Event) -> pb::HistoryEvent {
        pb::HistoryEvent { event_id: -1, timestamp: Some(self.now), event_type: Some(event_type) }
    }

    /// Delivers an event, unless the instance has finished or started another execution.
    pub(super) fn deliver_event(&mut self, id: &str, execution: Option<&str>, event: Event) {
        let event = self.event(event);
        if let Some(instance) = self.instances.get_mut(id)
            && instance.end.is_none()
            && execution.is_none_or(|execution| execution == instance.execution)
        {
            instance.inbox.push(event);
        }
    }

    pub(super) fn raise(&mut self, id: &str, name: &str, data: String) {
        let raised = pb::EventRaisedEvent { name: name.to_owned(), input: Some(data) };
        self.deliver_event(id, None, Event::EventRaised(raised));
    }

    pub(super) fn at(&mut self, time: Timestamp, due: Due) {
        let order = self.count();
        self.due.insert((time.seconds, time.nanos, order), due);
    }

    /// Runs one work item and returns whether there was one.
    pub(super) async fn step(&mut self) -> bool {
        let now = self.now;
        while self.jump(Some(&now)) {}
        let mut next: Vec<Next> = Vec::new();
        let ready = self.instances.iter().filter(|(_, instance)| !instance.inbox.is_empty());
        next.extend(ready.map(|(id, _)| Next::Turn(id.clone())));
        next.extend(self.entities.ready().map(Next::Operation));
        let activities = self.activities.len();
        next.extend(
            (0..if self.lots.is_some() { activities } else { activities.min(1) }).map(Next::Activity),
        );
        if next.is_empty() {
            return false;
        }
        let chosen = self.draw(next.len()).unwrap_or_else(|| self.longest_waiting(&next));
        match next.swap_remove(chosen) {
            Next::Turn(id) => self.turn(&id),
            Next::Activity(place) => self.run_activity(place).await,
            Next::Operation(entity) => self.operate(&entity).await,
        }
        true
    }

    /// The index of the first candidate among those skipped most often.
    fn longest_waiting(&mut self, next: &[Next]) -> usize {
        let passed = |it: &Next| self.passed_over.get(it).copied().unwrap_or(0);
        let chosen = (0..next.len()).rev().max_by_key(|place| passed(&next[*place])).unwrap_or(0);
        let others = next.iter().filter(|it| **it != next[chosen]);
        self.passed_over = others.map(|it| (it.clone(), passed(it) + 1)).collect();
        chosen
    }

    /// Returns `None` if the hub is not seeded.
    fn draw(&mut self, count: usize) -> Option<usize> {
        let state = self.lots.as_mut()?;
        *state ^= *state << 13;
        *state ^= *state >> 7;
        *state ^= *state << 17;
        usize::try_from(*state % u64::try_from(count).unwrap_or(1)).ok()
    }

    async fn run_activity(&mut self, place: usize) {
        let Some(task) = self.activities.remove(place) else { return };
        let instance = pb::OrchestrationInstance {
            instance_id: task.instance.clone(),
            execution_id: Some(task.execution.clone()),
        };
        let request = pb::ActivityRequest {
            name: task.action.name.clone(),
            orchestration_instance: Some(instance),
            task_id: task.id,
            tags: task.action.tags.clone(),
            ..Default::default()
        };
        self.ran.push((task.action.name.clone(), task.action.input.clone()));
        let result = match self.registry.activities.get(&task.action.name) {
            Some(function) => {
                Guarded(function(ActivityContext::new(&request), task.action.input.clone())).await
            }
            None => {
                let message =
                    format!("the test hub has no activity '{}' and no mock of it", task.action.name);
                Err(Failure::new("ActivityTaskNotFound", message).non_retriable())
            }
        };
        let task_scheduled_id = task.id;
        let event = match result {
            Ok(result) => {
                Event::TaskCompleted(pb::TaskCompletedEvent { task_scheduled_id, result: Some(result) })
            }
            Err(failure) => {
                let failure_details = Some(failure.into_wire());
                Event::TaskFailed(pb::TaskFailedEvent { task_scheduled_id, failure_details })
            }
        };
        self.deliver_event(&task.instance, Some(&task.execution), event);
    }

    /// Advances to the next due time, unless that is after `end`.
    pub(super) fn jump(&mut self, end: Option<&Timestamp>) -> bool {
        let Some(entry) = self.due.first_entry() else { return false };
        let (seconds, nanos, _) = *entry.key();
        if end.is_some_and(|end| (seconds, nanos) > (end.seconds, end.nanos)) {
            return false;
        }
        let due = entry.remove();
        self.reach(Timestamp { seconds, nanos });
        match due {
            Due::Event { instance, execution, event } => {
                if let Some(event) = event.event_type {
                    self.deliver_event(&instance, Some(&execution), event);
                }
            }
            Due::Operation { entity, event } => self.entities.send(&entity, event),
        }
        true
    }

    /// Advances the clock to at least this time.
    pub(super) fn reach(&mut self, time: Timestamp) {
        if (time.seconds, time.nanos) > (self.now.seconds, self.now.nanos) {
            self.now = time;
        }
    }

    /// An instance as a client would see it.
    pub(super) fn as_seen(&self, id: &str) -> Option<Seen> {
        let instance = self.instances.get(id)?;
        let mut state = pb::OrchestrationState {
            instance_id: id.to_owned(),
            name: instance.started.name.clone(),
            custom_status: instance.custom_status.clone(),
            orchestration_status: pb::OrchestrationStatus::Running.into(),
            ..Default::default()
        };
        if let Some(end) = &instance.end {
            state.orchestration_status = end.orchestration_status;
            state.output = end.result.clone();
            state.failure_details = end.failure_details.clone();
        }
        Some(Seen::from_wire(state))
    }
}
