//! Detects non-determinism by comparing the code's actions with the history.
//!
//! The history confirms each action with an event of the same id. The first mismatch in kind or name is
//! reported. Inputs and times are not compared, so they may change between deployments.

use outlast_proto::durable_task as pb;
use pb::history_event::EventType as Event;
use pb::orchestrator_action::OrchestratorActionType as Action;
use pb::send_entity_message_action::EntityMessageType as Message;

use super::retry::{TAG_ATTEMPT, TAG_BEGUN};
use super::turn::Turn;
use crate::failure::{Failure, NON_DETERMINISM};

/// What kind of event confirms a step, and the name of the step if it has one.
type Step<'a> = (&'static str, &'a str);

/// Removes the confirmed action from the pending actions.
///
/// Ignores events that confirm no action, and markers of deprecated patches.
pub(super) fn confirm(turn: &mut Turn, id: i32, event: &Event) -> Result<(), Failure> {
    if step_of_event(event).is_none() || turn.patches.passed_over.contains(&id) {
        return Ok(());
    }
    let action = turn.pending.remove(&id);
    if let Event::TaskScheduled(task) = event
        && task.tags.contains_key(TAG_ATTEMPT)
        && !task.tags.contains_key(TAG_BEGUN)
    {
        turn.without_begun.insert(id);
    }
    if action.as_ref().map(step_of_action) == step_of_event(event) {
        // Fast path for a matching step, which needs no source location.
        return Ok(());
    }
    let place = match &action {
        Some(_) => turn.place(id).map(|place| format!(" at {place}")),
        None => turn.last_place().map(|place| format!(", its last one is at {place}")),
    };
    compare(action.as_ref(), id, event, &place.unwrap_or_default())
}

/// Checks that the action matches the event, and reports the source location if not.
pub(crate) fn compare(actual: Option<&Action>, id: i32, event: &Event, place: &str) -> Result<(), Failure> {
    let Some(wanted) = step_of_event(event) else { return Ok(()) };
    let Some(actual) = actual.map(step_of_action) else {
        return Err(difference(id, wanted, &format!("the code asked for no such step{place}")));
    };
    if actual == wanted {
        return Ok(());
    }
    Err(difference(id, wanted, &format!("the code asked for {}{place}", asked_for(actual))))
}

/// The failure for code that finished before requesting a recorded step.
pub(super) fn ended_early(id: i32, next: &Event) -> Failure {
    let next = step_of_event(next).map_or_else(String::new, describe);
    let message =
        format!("history goes on with {next} at step {id}, the code came to its end before{ADVICE}");
    Failure::new(NON_DETERMINISM, message)
}

/// The id of the last recorded step; 0 if none.
pub(super) fn last_step(history: &[pb::HistoryEvent]) -> i32 {
    let is_step = |event: &&pb::HistoryEvent| event.event_type.as_ref().and_then(step_of_event).is_some();
    history.iter().filter(is_step).map(|event| event.event_id).max().unwrap_or(0)
}

const ADVICE: &str = "; the code of a running orchestration must not change its steps (see Context::patched)";

fn difference(id: i32, wanted: Step<'_>, actual: &str) -> Failure {
    Failure::new(NON_DETERMINISM, format!("history has {} at step {id}, {actual}{ADVICE}", describe(wanted)))
}

fn describe((kind, name): Step<'_>) -> String {
    if name.is_empty() { kind.to_owned() } else { format!("{kind} '{name}'") }
}

/// Describes an action in API terms instead of history event names.
fn asked_for((kind, name): Step<'_>) -> String {
    let what = match kind {
        "TaskScheduled" => "activity",
        "SubOrchestrationInstanceCreated" => "sub-orchestration",
        "TimerCreated" => return "a timer".to_owned(),
        "EventSent" => "event",
        "EntityOperationCalled" => "a call of the entity operation",
        "EntityOperationSignaled" => "a signal for the entity operation",
        "EntityLockRequested" => return "a lock".to_owned(),
        "EntityUnlockSent" => return "the end of a lock".to_owned(),
        other => other,
    };
    format!("{what} '{name}'")
}

fn step_of_event(event: &Event) -> Option<Step<'_>> {
    match event {
        Event::TaskScheduled(task) => Some(("TaskScheduled", &task.name)),
        Event::SubOrchestrationInstanceCreated(child) => {
            Some(("SubOrchestrationInstanceCreated", &child.name))
        }
        Event::TimerCreated(_) => Some(("TimerCreated", "")),
        Event::EventSent(sent) => Some(("EventSent", &sent.name)),
        Event::EntityOperationCalled(call) => Some(("EntityOperationCalled", &call.operation)),
        Event::EntityOperationSignaled(signal) => Some(("EntityOperationSignaled", &signal.operation)),
        Event::EntityLockRequested(_) => Some(("EntityLockRequested", "")),
        Event::EntityUnlockSent(_) => Some(("EntityUnlockSent", "")),
        _ => None,
    }
}

fn step_of_action(action: &Action) -> Step<'_> {
    match action {
        Action::ScheduleTask(task) => ("TaskScheduled", &task.name),
        Action::CreateSubOrchestration(child) => ("SubOrchestrationInstanceCreated", &child.name),
        Action::CreateTimer(_) => ("TimerCreated", ""),
        Action::SendEvent(sent) => ("EventSent", &sent.name),
        Action::CompleteOrchestration(_) => ("ExecutionCompleted", ""),
        Action::TerminateOrchestration(_) => ("ExecutionTerminated", ""),
        Action::SendEntityMessage(message) => match &message.entity_message_type {
            Some(Message::EntityOperationCalled(call)) => ("EntityOperationCalled", &call.operation),
            Some(Message::EntityOperationSignaled(signal)) => ("EntityOperationSignaled", &signal.operation),
            Some(Message::EntityLockRequested(_)) => ("EntityLockRequested", ""),
            Some(Message::EntityUnlockSent(_)) => ("EntityUnlockSent", ""),
            None => ("an entity message", ""),
        },
        Action::RewindOrchestration(_) => ("ExecutionRewound", ""),
    }
}
