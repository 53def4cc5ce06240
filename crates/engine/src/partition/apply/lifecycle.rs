//! Instance creation, completion and removal, shared by several commands.

use crate::event::{
    EventKind, ExecutionCompleted, ExecutionStarted, FailureDetails, OrchestrationInstance,
    ParentInstanceInfo,
};
use crate::id::InstanceId;
use crate::partition::apply::entities::calls;
use crate::partition::apply::event;
use crate::partition::apply::rewind::in_flight;
use crate::partition::command::{ChildEnded, ForgetChild, MessageBody, Parent, RESET_SINCE};
use crate::partition::effect::Effect;
use crate::partition::feed::Lifecycle;
use crate::partition::recheck;
use crate::partition::state::State;
use crate::partition::state::history::Addition;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::{Instance, NewInstance};
use crate::partition::state::status::{Ending, Status};
use crate::partition::state::sweeps::{ChildrenAction, SweepRow};
use crate::partition::state::values::Value;
use crate::payload;
use crate::rows::Loaded;
use crate::time::StoredTimestamp;

/// The error type of a child that was terminated: it has no failure of its own.
const TERMINATED: &str = "OrchestrationTerminated";
/// The first cluster version in which a failed instance keeps the events that it has not read, for a
/// rewind.
const UNREAD_KEPT_SINCE: u32 = 4;
/// The first cluster version in which a recursive termination passes its reason to descendants.
const REASON_PASSED_SINCE: u32 = 5;

/// Creates an instance with an unused id.
pub(super) fn create(
    state: &mut State,
    id: &InstanceId,
    mut birth: NewInstance,
    input: Option<String>,
) -> Loaded<()> {
    birth.scheduled_start = birth.scheduled_start.filter(|start| *start > state.at);
    let mut instance = state.new_instance(id, birth);
    state.set_value(&mut instance, Value::Input, input.clone())?;
    let started = execution_started(state, &instance, input);
    state.push_inbox(&mut instance, Addressee::Execution, &started)?;
    if let Some(start) = instance.row.scheduled_start {
        instance.row.start_timer = true;
        state.arm_timer(&mut instance, start, None);
    }
    state.store(&mut instance)?;
    if !instance.row.start_timer {
        state.append_feed_event(Lifecycle::Started, &instance, "")?;
    }
    state.offer_turn(&instance);
    state.changed(&instance);
    Ok(())
}

/// The event that begins each execution.
pub(super) fn execution_started(
    state: &State,
    instance: &Instance,
    input: Option<String>,
) -> crate::event::HistoryEvent {
    let row = &instance.row;
    let started = ExecutionStarted {
        name: row.name.as_str().to_owned(),
        version: row.version.as_deref().map(str::to_owned),
        input,
        orchestration_instance: Some(orchestration_instance(instance)),
        parent_instance: row.parent.as_deref().map(parent_info),
        scheduled_start_timestamp: row.scheduled_start,
        parent_trace_context: row.trace.as_deref().cloned(),
        orchestration_span_id: None,
        tags: row.tags.clone(),
    };
    event(state.at, EventKind::ExecutionStarted(started))
}

/// An instance and its execution, as workers see them.
pub(super) fn orchestration_instance(instance: &Instance) -> OrchestrationInstance {
    OrchestrationInstance {
        instance_id: instance.id.as_str().to_owned(),
        execution_id: Some(instance.row.execution.as_str().to_owned()),
    }
}

/// A parent as workers see it.
pub(super) fn parent_info(parent: &Parent) -> ParentInstanceInfo {
    ParentInstanceInfo {
        task_scheduled_id: parent.task,
        name: Some(parent.name.clone()),
        version: parent.version.clone(),
        orchestration_instance: Some(OrchestrationInstance {
            instance_id: parent.instance.clone(),
            execution_id: Some(parent.execution.clone()),
        }),
    }
}

/// An instance's final status and result.
#[derive(Debug)]
pub(super) struct End {
    pub(super) ending: Ending,
    pub(super) output: Option<String>,
    pub(super) failure: Option<FailureDetails>,
    /// Its descendants are terminated too.
    pub(super) recursive: bool,
}

/// Ends an open instance and stores it. `addition` holds the events of its last turn, if any.
pub(super) fn end(
    state: &mut State,
    instance: &mut Instance,
    mut addition: Addition,
    end: End,
) -> Loaded<()> {
    let End { ending, output, mut failure, recursive } = end;
    if let Some(failure) = &mut failure {
        failure.truncate();
    }
    let was_terminating = matches!(instance.status(), Status::Terminating(_));
    let reason = match (recursive, was_terminating) {
        // The instance may have finished with an output of its own before it saw the termination.
        (true, true) => state.text(instance, Value::Output)?,
        (true, false) => output.clone(),
        (false, _) => None,
    };
    instance.become_ended(ending, state.at);
    recheck::remove(state, instance)?;
    if was_terminating {
        state.end_termination(instance)?;
    }
    let completed = ExecutionCompleted {
        orchestration_status: instance.status().shown().wire(),
        result: output.clone(),
        failure_details: failure.clone(),
    };
    let can_be_reset = state.cluster_version >= RESET_SINCE
        && (instance.row.started_at.is_some() || instance.row.parent.is_some());
    if can_be_reset || (ending == Ending::Failed && state.cluster_version >= UNREAD_KEPT_SINCE) {
        state.unread_events(instance)?.iter().for_each(|raised| addition.push_hidden(raised));
    }
    addition.push_hidden(&event(state.at, EventKind::ExecutionCompleted(completed)));
    state.append_history(instance, addition)?;
    in_flight::on_end(state, instance)?;
    state.set_value(instance, Value::Output, output.clone())?;
    state.set_failure(instance, failure.clone())?;
    state.list_finished(&instance.id, state.at, instance.status().shown());
    state.report_end(instance, ending, (output.as_deref(), failure.as_ref()))?;
    notify_parent(state, instance, ending, output, failure)?;
    calls::release_section(state, instance)?;
    leave_open_work(state, instance, recursive, reason);
    state.store(instance)?;
    state.changed(instance);
    Ok(())
}

pub(super) fn notify_parent(
    state: &mut State,
    instance: &Instance,
    ending: Ending,
    output: Option<String>,
    failure: Option<FailureDetails>,
) -> Loaded<()> {
    let Some(parent) = instance.row.parent.as_deref().cloned() else { return Ok(()) };
    let id = &instance.id;
    let (result, failure) = match ending {
        Ending::Completed => (output, None),
        Ending::Failed => {
            let failure = failure.unwrap_or_else(|| {
                FailureDetails::new(
                    "OrchestrationFailed",
                    format!("sub-orchestration {id} failed without details"),
                )
            });
            (None, Some(failure))
        }
        Ending::Terminated => {
            let output = output.as_deref().map(payload::shown).unwrap_or_default();
            let message = format!("sub-orchestration {id} was terminated: {output}");
            (None, Some(FailureDetails::new(TERMINATED, message)))
        }
    };
    send_child_ended(state, parent, result, failure)
}

/// Notifies a parent that its child has ended, even if the child was never created.
pub(super) fn send_child_ended(
    state: &mut State,
    parent: Parent,
    result: Option<String>,
    failure: Option<FailureDetails>,
) -> Loaded<()> {
    let Ok(target) = InstanceId::parse(&parent.instance) else { return Ok(()) };
    state.send(&target, MessageBody::ChildEnded(ChildEnded { parent, result, failure }))
}

/// Schedules a sweep of the execution's open work, if it has any.
fn leave_open_work(state: &mut State, instance: &mut Instance, recursive: bool, reason: Option<String>) {
    let row = &mut *instance.row;
    let waiting = row.inbox.take().is_some_and(|inbox| inbox.length() > 0);
    let open = row.open_activities > 0 || row.open_timers > 0;
    row.open_activities = 0;
    row.open_timers = 0;
    row.open_children = 0;
    row.open_calls = 0;
    row.start_timer = false;
    let (execution, inbox) = (row.number, if waiting { row.life } else { 0 });
    let of_children = if recursive { sweep_of_children(state, instance, reason) } else { None };
    if open || waiting || of_children.is_some() {
        state.leave_to_sweep(instance, SweepRow { execution, inbox, ..of_children.unwrap_or_default() });
    }
}

/// Propagates a recursive termination through an instance that has already ended.
pub(super) fn terminate_children(
    state: &mut State,
    instance: &mut Instance,
    reason: Option<String>,
) -> Loaded<()> {
    let Some(sweep) = sweep_of_children(state, instance, reason).filter(|_| !instance.row.passed_on) else {
        return Ok(());
    };
    state.leave_to_sweep(instance, sweep);
    instance.row.passed_on = true;
    state.store(instance)
}

/// The sweep that terminates an instance's children; `None` if it has none.
fn sweep_of_children(state: &State, instance: &Instance, reason: Option<String>) -> Option<SweepRow> {
    let row = &instance.row;
    let mut sweep = SweepRow { execution: row.number, family: row.family, ..SweepRow::default() };
    sweep.set_children(ChildrenAction::Terminated);
    sweep.reason = reason.filter(|_| state.cluster_version >= REASON_PASSED_SINCE);
    instance.has_children().then_some(sweep)
}

/// Whether a removal reaches the children.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Instance,
    Children,
    /// The children move to the instance's family, for the next attempt to inherit.
    Inherited,
}

/// Removes an ended instance and notifies its parent, which stops tracking it.
pub(super) fn remove(state: &mut State, instance: &Instance, reach: Reach) -> Loaded<()> {
    if let Some(parent) = instance.row.parent.as_deref().cloned() {
        send_forget_child(state, parent)?;
    }
    remove_for_parent(state, instance, reach)
}

/// Notifies a parent that this step has no child instance.
pub(super) fn send_forget_child(state: &mut State, parent: Parent) -> Loaded<()> {
    let Ok(to) = InstanceId::parse(&parent.instance) else { return Ok(()) };
    state.send(&to, MessageBody::ForgetChild(ForgetChild { parent }))
}

/// Removes an ended instance and leaves its other rows to a sweep.
pub(super) fn remove_for_parent(state: &mut State, instance: &Instance, reach: Reach) -> Loaded<()> {
    state.unlist_finished(instance)?;
    state.append_feed_event(Lifecycle::Purged, instance, "")?;
    state.forget(instance)?;
    let row = &instance.row;
    let (execution, values, family) = (row.number, row.life, row.family);
    let mut sweep = SweepRow { execution, history: true, values, family, ..SweepRow::default() };
    match reach {
        Reach::Children if instance.has_children() => sweep.set_children(ChildrenAction::Purged),
        Reach::Inherited => sweep.set_children(ChildrenAction::Kept),
        Reach::Instance | Reach::Children => {}
    }
    state.leave_to_sweep(instance, sweep);
    state.effect(Effect::InstanceChanged { instance: instance.id.clone(), status: None });
    Ok(())
}

/// The time of a scheduled start, if one was given.
pub(super) fn start_time(stored: Option<StoredTimestamp>) -> Option<crate::time::Timestamp> {
    stored.map(crate::time::Timestamp::from)
}
