//! Applies a turn's actions in order, each with its confirmation event.
//!
//! Completion and continue-as-new come after all other actions. Actions that accompany a completion
//! still take effect, but their results are discarded. A failure may come with actions that were
//! executed earlier; those are not repeated.

use std::collections::BTreeMap;

use crate::event::{
    Action, ActionKind, CompleteOrchestration, CreateSubOrchestration, CreateTimer, EventKind, EventRaised,
    EventSent, FailureDetails, ScheduleTask, SendEvent, SubOrchestrationInstanceCreated,
    SubOrchestrationInstanceFailed, TerminateOrchestration, TimerCreated, encode,
};
use crate::id::{EntityId, InstanceId};
use crate::limits;
use crate::partition::apply::entities::calls;
use crate::partition::apply::rewind::redelivery;
use crate::partition::apply::rewind::retained_history::{Name, Role, role};
use crate::partition::apply::{confirmation, event, inherited_tags};
use crate::partition::command::{
    self, LockRoute, MessageBody, Parent, Redelivery, StartChild, TerminateInstance,
};
use crate::partition::state::State;
use crate::partition::state::activities::Listener;
use crate::partition::state::children::{ChildRow, ChildStatus};
use crate::partition::state::history::Addition;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::partition::state::status::Ending;
use crate::rows::Loaded;
use crate::time::StoredTimestamp;

const NOT_SUPPORTED: &str = "NotSupported";
const LIMIT_EXCEEDED: &str = "LimitExceeded";
const INVALID_CHILD: &str = "InvalidSubOrchestration";

/// The outcome of a turn's actions.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The orchestration waits for its tasks.
    Waits,
    /// The orchestration continues as a new execution.
    ContinuesAsNew(Box<CompleteOrchestration>),
    /// The orchestration ends.
    Ends(Ending, Box<CompleteOrchestration>),
}

/// Executes all of the actions or none. If any is invalid, the orchestration fails with an explanation.
pub(super) fn perform_all(
    state: &mut State,
    instance: &mut Instance,
    turn: &command::CompleteOrchestrationTurn,
    addition: &mut Addition,
) -> Loaded<Outcome> {
    let (actions, lock_way, replaces_finished) = (&turn.actions, turn.lock_way(), turn.replaces_finished);
    let refusal = refusal(state.cluster_version, actions)
        .or_else(|| calls::refusal(state.cluster_version, instance, actions))
        .or_else(|| {
            Some(FailureDetails::new(LIMIT_EXCEEDED, inherited_tags::excess(state, instance, actions)?))
        });
    if let Some(failure) = refusal {
        let complete =
            CompleteOrchestration { failure_details: Some(failure), ..CompleteOrchestration::default() };
        return Ok(Outcome::Ends(Ending::Failed, Box::new(complete)));
    }
    let outcome = outcome(actions);
    let listener = match &outcome {
        Outcome::Waits => Listener::Execution,
        Outcome::ContinuesAsNew(_) | Outcome::Ends(..) => Listener::Nobody,
    };
    let mut actions: Vec<&Action> = actions.iter().collect();
    if state.cluster_version >= command::QUIRKS_SINCE && turn.quirks.is_some_and(|it| it.repeats_signals) {
        calls::drop_recorded_signals(state, instance, &mut actions)?;
    }
    if matches!(outcome, Outcome::Ends(Ending::Failed, _)) {
        actions = beside_failure(state, instance, actions)?;
    }
    let mut claimed = redelivery::claim(state, instance, &actions)?;
    for action in actions {
        let Some(kind) = &action.kind else { continue };
        let redelivery = claimed.remove(&action.id).map(Box::new);
        let mut step = Step { id: action.id, listener, lock_way, replaces_finished, redelivery, addition };
        perform(state, instance, &mut step, kind)?;
    }
    Ok(outcome)
}

/// The state of a step that the history has confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Confirmed {
    /// In progress or complete.
    Stands,
    /// Its last attempt has failed, so that a retry may use its id again.
    Failed,
}

/// The actions to execute from a list that ends in a failure. Code that throws during replay has not read the whole
/// history, so its worker resends every action whose confirmation it has not seen.
fn beside_failure<'a>(
    state: &State,
    instance: &Instance,
    mut beside: Vec<&'a Action>,
) -> Loaded<Vec<&'a Action>> {
    beside.retain(|action| !matches!(action.kind, Some(ActionKind::CompleteOrchestration(_))));
    // If the history is too long for one entry to read, execute nothing rather than risk a duplicate.
    let is_long = instance.row.history.is_some_and(|history| history.bytes() > limits::REWIND_BYTES_MAX);
    if beside.is_empty() || is_long {
        return Ok(Vec::new());
    }
    state.want_outbox_cursors()?;
    let mut confirmed: BTreeMap<i32, Confirmed> = BTreeMap::new();
    for (_, event) in state.whole_history(instance)? {
        match role(&event) {
            Role::Request(_) | Role::OneWay => {
                confirmed.insert(event.event_id, Confirmed::Stands);
            }
            Role::Fails(Name::Activity(id) | Name::Child(id), _) => {
                confirmed.insert(id, Confirmed::Failed);
            }
            Role::Fails(Name::Timer(_) | Name::Call(_), _)
            | Role::TurnBegins
            | Role::Succeeds(_)
            | Role::Ends(_)
            | Role::Other => {}
        }
    }
    if beside.iter().any(|action| confirmed.get(&action.id) == Some(&Confirmed::Stands)) {
        // The code has changed: its other actions may be old steps under new ids.
        return Ok(Vec::new());
    }
    // A retry is left out as if its timer had fired after the end.
    beside.retain(|action| !confirmed.contains_key(&action.id));
    Ok(beside)
}

/// Why the actions cannot be executed, if they cannot.
fn refusal(cluster_version: u32, actions: &[Action]) -> Option<FailureDetails> {
    let limit = limits::turn_actions_max(cluster_version);
    if actions.len() > limit {
        let message = format!("the turn asks for {} actions, more than {limit}", actions.len());
        return Some(FailureDetails::new(LIMIT_EXCEEDED, message));
    }
    let what = actions.iter().find_map(|action| match &action.kind {
        None => Some("an action of a kind this server does not know".to_owned()),
        Some(ActionKind::RewindOrchestration(_)) => {
            Some("a rewind: this server does not rewind orchestrations yet".to_owned())
        }
        Some(ActionKind::SendEvent(send)) if EntityId::is_meant(target(send)) => Some(format!(
            "an event for the entity {}: the legacy form of entity messages is not supported; use a \
                 worker that sends entity messages (for .NET the azuremanaged package)",
            target(send)
        )),
        Some(ActionKind::CompleteOrchestration(complete)) if ending(complete).is_none() => {
            Some(format!("an end with status {}", complete.orchestration_status))
        }
        Some(
            ActionKind::ScheduleTask(_)
            | ActionKind::CreateSubOrchestration(_)
            | ActionKind::CreateTimer(_)
            | ActionKind::SendEvent(_)
            | ActionKind::CompleteOrchestration(_)
            | ActionKind::SendEntityMessage(_)
            | ActionKind::TerminateOrchestration(_),
        ) => None,
    });
    what.map(|what| FailureDetails::new(NOT_SUPPORTED, format!("the orchestration asked for {what}")))
}

pub(super) const CONTINUED_AS_NEW: i32 = 2;

/// `Some(None)` for continue-as-new; `None` for a status that ends nothing.
fn ending(complete: &CompleteOrchestration) -> Option<Option<Ending>> {
    match complete.orchestration_status {
        1 => Some(Some(Ending::Completed)),
        CONTINUED_AS_NEW => Some(None),
        3 => Some(Some(Ending::Failed)),
        5 => Some(Some(Ending::Terminated)),
        _ => None,
    }
}

/// Whether the last action ends the instance, which is where workers put the completion.
pub(super) fn end_it(actions: &[Action]) -> bool {
    let last = actions.last().and_then(|action| action.kind.as_ref());
    matches!(last, Some(ActionKind::CompleteOrchestration(end)) if ending(end).flatten().is_some())
}

/// The first completion in the list wins.
fn outcome(actions: &[Action]) -> Outcome {
    for action in actions {
        if let Some(ActionKind::CompleteOrchestration(complete)) = &action.kind {
            match ending(complete) {
                Some(Some(ending)) => return Outcome::Ends(ending, Box::new(complete.clone())),
                Some(None) => return Outcome::ContinuesAsNew(Box::new(complete.clone())),
                None => {}
            }
        }
    }
    Outcome::Waits
}

/// The context for executing one action.
struct Step<'a> {
    id: i32,
    listener: Listener,
    lock_way: LockRoute,
    replaces_finished: bool,
    redelivery: Option<Box<Redelivery>>,
    addition: &'a mut Addition,
}

fn perform(state: &mut State, instance: &mut Instance, step: &mut Step, kind: &ActionKind) -> Loaded<()> {
    match kind {
        ActionKind::ScheduleTask(action) => {
            schedule_task(state, instance, step, action);
            Ok(())
        }
        ActionKind::CreateSubOrchestration(action) => create_child(state, instance, step, action),
        ActionKind::CreateTimer(action) => {
            create_timer(state, instance, step, action);
            Ok(())
        }
        ActionKind::SendEvent(action) => send_event(state, step, action),
        ActionKind::TerminateOrchestration(action) => terminate(state, action),
        ActionKind::SendEntityMessage(action) => {
            let Some(message) = &action.kind else { return Ok(()) };
            let confirmed = calls::perform(state, instance, (step.listener, step.lock_way), message)?;
            step.addition.push(&confirmation(state.at, step.id, confirmed));
            Ok(())
        }
        ActionKind::CompleteOrchestration(_) | ActionKind::RewindOrchestration(_) => Ok(()),
    }
}

fn schedule_task(state: &mut State, instance: &mut Instance, step: &mut Step, action: &ScheduleTask) {
    let (at, id) = (StoredTimestamp::from(state.at), step.id);
    step.addition.push_with(|out| encode::task_scheduled(out, at, id, action));
    state.open_activity(instance, step.listener, step.id, action);
}

fn create_timer(state: &mut State, instance: &mut Instance, step: &mut Step, action: &CreateTimer) {
    if step.listener == Listener::Nobody {
        return;
    }
    let due = action.fire_at.unwrap_or_else(|| StoredTimestamp::from(state.at));
    let created = TimerCreated { fire_at: Some(due) };
    step.addition.push(&confirmation(state.at, step.id, EventKind::TimerCreated(created)));
    state.arm_timer(instance, due, Some(step.id));
}

fn target(action: &SendEvent) -> &str {
    action.instance.as_ref().map_or("", |instance| &instance.instance_id)
}

fn send_event(state: &mut State, step: &mut Step, action: &SendEvent) -> Loaded<()> {
    let target = target(action);
    let sent =
        EventSent { instance_id: target.to_owned(), name: action.name.clone(), input: action.data.clone() };
    step.addition.push(&confirmation(state.at, step.id, EventKind::EventSent(sent)));
    let Ok(id) = InstanceId::parse_in(state.cluster_version, target) else { return Ok(()) };
    let raised = EventRaised { name: action.name.clone(), input: action.data.clone() };
    let raised = event(state.at, EventKind::EventRaised(raised));
    let message = command::SendEvent { instance: target.to_owned(), event: raised };
    state.send(&id, MessageBody::SendEvent(message))
}

fn terminate(state: &mut State, action: &TerminateOrchestration) -> Loaded<()> {
    let Ok(id) = InstanceId::parse_in(state.cluster_version, &action.instance_id) else { return Ok(()) };
    let message = TerminateInstance {
        instance: action.instance_id.clone(),
        parent: None,
        output: action.reason.clone(),
        recursive: action.recurse,
    };
    state.send(&id, MessageBody::TerminateInstance(message))
}

fn create_child(
    state: &mut State,
    instance: &mut Instance,
    step: &mut Step,
    action: &CreateSubOrchestration,
) -> Loaded<()> {
    let child = if action.instance_id.is_empty() {
        format!("{}:{:04x}", instance.row.execution, step.id)
    } else {
        action.instance_id.clone()
    };
    let created = SubOrchestrationInstanceCreated {
        instance_id: child.clone(),
        name: action.name.clone(),
        version: action.version.clone(),
        input: action.input.clone(),
        parent_trace_context: action.parent_trace_context.clone(),
        tags: action.tags.clone(),
    };
    let created = EventKind::SubOrchestrationInstanceCreated(created);
    step.addition.push(&confirmation(state.at, step.id, created));
    let problem = match InstanceId::parse_in(state.cluster_version, &child) {
        Ok(_) if EntityId::is_meant(&child) => "ids of the form @name@key belong to entities".to_owned(),
        Ok(id) => return start_child(state, instance, step, &id, action),
        Err(problem) => problem.to_string(),
    };
    let message = format!("the sub-orchestration {} cannot be created: {problem}", child.escape_debug());
    let failure_details = Some(FailureDetails::new(INVALID_CHILD, message));
    let failed = SubOrchestrationInstanceFailed { task_scheduled_id: step.id, failure_details };
    let failed = event(state.at, EventKind::SubOrchestrationInstanceFailed(failed));
    state.push_inbox(instance, Addressee::Execution, &failed)
}

fn start_child(
    state: &mut State,
    instance: &mut Instance,
    step: &mut Step,
    child: &InstanceId,
    action: &CreateSubOrchestration,
) -> Loaded<()> {
    let task = state.next_task();
    let parent = Parent {
        instance: instance.id.as_str().to_owned(),
        execution: instance.row.execution.as_str().to_owned(),
        name: instance.row.name.as_str().to_owned(),
        version: instance.row.version.as_deref().map(str::to_owned),
        task: step.id,
        term: task.by.term,
        index: task.by.index,
        ordinal: task.ordinal,
    };
    let status = ChildStatus::Open.into();
    let row = ChildRow { child: child.as_str().to_owned(), parent: parent.clone(), standing: status };
    state.open_child(instance, task, &row);
    let message = StartChild {
        execution: task.execution(&instance.row.execution),
        parent,
        instance: row.child,
        name: action.name.clone(),
        version: action.version.clone(),
        input: action.input.clone(),
        tags: inherited_tags::of_child(state, instance, &action.tags),
        trace: action.parent_trace_context.clone(),
        replaces_finished: step.replaces_finished,
        redelivery: step.redelivery.take(),
    };
    state.send(child, MessageBody::StartChild(message))
}
