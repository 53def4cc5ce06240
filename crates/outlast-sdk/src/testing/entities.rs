//! In-memory entities: states, pending operations and locks.
//!
//! A lock request visits its entities in order, and locks each when it reaches the head of that entity's queue. A
//! locked entity runs only the holder's operations.

use std::collections::{BTreeMap, VecDeque};

use outlast_proto::durable_task as pb;
use pb::history_event::EventType as Event;
use pb::operation_action::OperationActionType as Action;
use pb::operation_result::ResultType as Outcome;
use pb::send_entity_message_action::EntityMessageType as Message;

use super::server::{Due, Server};
use crate::entity::batch::Batch;
use crate::failure::Failure;

#[derive(Debug, Default)]
pub(super) struct Entities(BTreeMap<String, Line>);

/// An entity and its queue.
#[derive(Debug, Default)]
struct Line {
    state: Option<String>,
    waiting: VecDeque<Event>,
    /// The section that holds the lock, and its instance.
    lock: Option<(String, String)>,
}

impl Line {
    /// The index of the next runnable message, if any.
    fn next(&self) -> Option<usize> {
        let Some((_, holder)) = &self.lock else { return (!self.waiting.is_empty()).then_some(0) };
        self.waiting.iter().position(|event| is_call_of(event, holder))
    }

    /// Releases the lock if it matches. The holder's pending calls still run first.
    fn unlock(&mut self, is_match: impl FnOnce(&mut (String, String)) -> bool) {
        let Some((_, holder)) = self.lock.take_if(is_match) else { return };
        self.waiting.make_contiguous().sort_by_key(|event| !is_call_of(event, &holder));
    }
}

fn is_call_of(event: &Event, instance: &str) -> bool {
    matches!(event, Event::EntityOperationCalled(call) if call.parent_instance_id.as_deref() == Some(instance))
}

impl Entities {
    pub(super) fn state(&self, id: &str) -> Option<&str> {
        self.0.get(id)?.state.as_deref()
    }

    pub(super) fn send(&mut self, id: &str, event: Event) {
        self.0.entry(id.to_owned()).or_default().waiting.push_back(event);
    }

    /// The entities with a runnable message.
    pub(super) fn ready(&self) -> impl Iterator<Item = String> + '_ {
        self.0.iter().filter(|(_, line)| line.next().is_some()).map(|(id, _)| id.clone())
    }

    /// Whether an instance holds a lock or waits for one.
    fn has_section_of(&self, instance: &str) -> bool {
        self.0.values().any(|line| {
            line.lock.as_ref().is_some_and(|(_, holder)| holder == instance)
                || line.waiting.iter().any(|event| match event {
                    Event::EntityLockRequested(lock) => lock.parent_instance_id.as_deref() == Some(instance),
                    _ => false,
                })
        })
    }

    /// Drops the locks and lock requests of a finished instance.
    pub(super) fn release(&mut self, instance: &str) {
        for line in self.0.values_mut() {
            line.unlock(|(_, holder)| holder == instance);
            line.waiting.retain(|event| match event {
                Event::EntityLockRequested(lock) => lock.parent_instance_id.as_deref() != Some(instance),
                _ => true,
            });
        }
    }
}

impl Server {
    pub(super) fn send_message(&mut self, sender: &str, message: Message) {
        match message {
            Message::EntityOperationSignaled(signal) => {
                let entity = signal.target_instance_id.clone().unwrap_or_default();
                let (at, event) = (signal.scheduled_time, Event::EntityOperationSignaled(signal));
                match at {
                    Some(at) => self.at(at, Due::Operation { entity, event }),
                    None => self.entities.send(&entity, event),
                }
            }
            Message::EntityOperationCalled(call) => {
                let entity = call.target_instance_id.clone().unwrap_or_default();
                self.entities.send(&entity, Event::EntityOperationCalled(call));
            }
            Message::EntityLockRequested(lock) => {
                let nested = self.entities.has_section_of(sender);
                assert!(!nested, "a server fails {sender}: it asks for locks while it has or wants others");
                self.pass_on(lock);
            }
            Message::EntityUnlockSent(unlock) => {
                let entity = unlock.target_instance_id.unwrap_or_default();
                if let Some(line) = self.entities.0.get_mut(&entity) {
                    let section = (unlock.critical_section_id, sender.to_owned());
                    line.unlock(|lock| *lock == section);
                    line.waiting.retain(|event| match event {
                        Event::EntityLockRequested(lock) => lock.critical_section_id != section.0,
                        _ => true,
                    });
                }
            }
        }
    }

    /// Forwards a lock request to the next entity of its set, or grants it after the last.
    fn pass_on(&mut self, lock: pb::EntityLockRequestedEvent) {
        let next = usize::try_from(lock.position).ok().and_then(|position| lock.lock_set.get(position));
        match next.cloned() {
            Some(entity) => self.entities.send(&entity, Event::EntityLockRequested(lock)),
            None => {
                let granted = pb::EntityLockGrantedEvent { critical_section_id: lock.critical_section_id };
                let parent = lock.parent_instance_id.unwrap_or_default();
                self.deliver_event(&parent, None, Event::EntityLockGranted(granted));
            }
        }
    }

    /// Processes an entity's next runnable message.
    pub(super) async fn operate(&mut self, entity: &str) {
        let Some(line) = self.entities.0.get_mut(entity) else { return };
        let Some(event) = line.next().and_then(|place| line.waiting.remove(place)) else { return };
        if let Event::EntityLockRequested(mut lock) = event {
            let holder = lock.parent_instance_id.clone().unwrap_or_default();
            line.lock = Some((lock.critical_section_id.clone(), holder));
            lock.position += 1;
            self.pass_on(lock);
            return;
        }
        let request = pb::EntityRequest {
            instance_id: entity.to_owned(),
            entity_state: line.state.clone(),
            operation_requests: vec![self.event(event.clone())],
            ..Default::default()
        };
        let result = self.registry.batch(Batch::from_v2(request)).await;
        if let Some(line) = self.entities.0.get_mut(entity)
            && result.failure_details.is_none()
        {
            line.state = result.entity_state;
        }
        let outcome = result.results.into_iter().next().and_then(|result| result.result_type);
        let outcome = outcome.unwrap_or(Outcome::Failure(pb::OperationResultFailure {
            failure_details: result.failure_details,
            ..Default::default()
        }));
        self.answer_operation(event, outcome);
        for action in result.actions.into_iter().filter_map(|action| action.operation_action_type) {
            self.execute_entity_action(action);
        }
    }

    fn answer_operation(&mut self, operation: Event, outcome: Outcome) {
        let Event::EntityOperationCalled(call) = operation else { return };
        let request_id = call.request_id;
        let event = match outcome {
            Outcome::Success(success) => {
                let output = success.result;
                Event::EntityOperationCompleted(pb::EntityOperationCompletedEvent { request_id, output })
            }
            Outcome::Failure(failure) => {
                let failure_details = failure.failure_details;
                let unknown = || Failure::new("Unknown", "the entity gave no details").into_wire();
                let failure_details = Some(failure_details.unwrap_or_else(unknown));
                Event::EntityOperationFailed(pb::EntityOperationFailedEvent { request_id, failure_details })
            }
        };
        let parent = call.parent_instance_id.unwrap_or_default();
        self.deliver_event(&parent, call.parent_execution_id.as_deref(), event);
    }

    fn execute_entity_action(&mut self, action: Action) {
        match action {
            Action::SendSignal(signal) => {
                let event = Event::EntityOperationSignaled(pb::EntityOperationSignaledEvent {
                    request_id: format!("signal-{}", self.count()),
                    operation: signal.name,
                    scheduled_time: signal.scheduled_time,
                    input: signal.input,
                    target_instance_id: Some(signal.instance_id.clone()),
                });
                let entity = signal.instance_id;
                match signal.scheduled_time {
                    Some(at) => self.at(at, Due::Operation { entity, event }),
                    None => self.entities.send(&entity, event),
                }
            }
            Action::StartNewOrchestration(start) => {
                let id = match start.instance_id.as_str() {
                    "" => format!("{}-{}", start.name, self.count()),
                    _ => start.instance_id,
                };
                if !self.instances.contains_key(&id) {
                    let started = pb::ExecutionStartedEvent {
                        name: start.name,
                        input: start.input,
                        ..Default::default()
                    };
                    self.begin(&id, started);
                }
            }
        }
    }
}
