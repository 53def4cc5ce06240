//! Carries a rewind from a parent to its children.

use super::causes::stems_from_non_determinism;
use super::plan::Plan;
use super::{redelivery, rewind};
use crate::id::InstanceId;
use crate::partition::apply::{inherited_tags, lifecycle, receive_messages, terminate};
use crate::partition::command::{
    ChildRewind, MessageBody, Parent, Redelivery, ResetPoint, Rewind, RewindChild, StartChild,
    TerminateInstance,
};
use crate::partition::effect::Reply;
use crate::partition::state::State;
use crate::partition::state::children::{ChildRow, ChildStatus};
use crate::partition::state::instances::Instance;
use crate::partition::state::keys::TaskKey;
use crate::partition::state::status::{Ending, Status};
use crate::partition::state::values::Value;
use crate::rows::Loaded;

/// The output of a discarded child.
pub(super) const RESET_OUTPUT: &str = r#""its parent was reset""#;

/// Links the children to the new execution, so that a purge finds them, and awaits or terminates them as planned.
pub(super) fn relink(
    state: &mut State,
    instance: &mut Instance,
    children: Vec<(TaskKey, ChildRow)>,
    plan: &Plan,
    reason: Option<&str>,
) -> Loaded<()> {
    for (place, (task, mut row)) in children.into_iter().enumerate() {
        if row.standing() == ChildStatus::Open {
            row.standing = ChildStatus::Ended.into();
        }
        if plan.first_discarded_child.is_some_and(|first| place >= first) {
            discard(state, instance, task, row)?;
            continue;
        }
        if let (Some((id, created)), Ok(child)) = (plan.awaited.get(&place), InstanceId::parse(&row.child)) {
            let parent =
                Parent { execution: instance.row.execution.as_str().to_owned(), task: *id, ..row.parent };
            row = ChildRow { parent: parent.clone(), standing: ChildStatus::Open.into(), ..row };
            let start = StartChild {
                execution: task.execution(&parent.execution),
                parent,
                instance: created.instance_id.clone(),
                name: created.name.clone(),
                version: created.version.clone(),
                input: created.input.clone(),
                tags: inherited_tags::of_child(state, instance, &created.tags),
                trace: created.parent_trace_context.clone(),
                // A rewind must not remove an instance that has taken the id since.
                replaces_finished: false,
                redelivery: None,
            };

            let message =
                RewindChild { start, reason: reason.map(str::to_owned), mode: plan.child_mode.into() };
            state.send(&child, MessageBody::RewindChild(message))?;
        }
        state.open_child(instance, task, &row);
    }
    Ok(())
}

/// The termination precedes any new start of the same id on its channel, so that start replaces the child.
fn discard(state: &mut State, instance: &mut Instance, task: TaskKey, row: ChildRow) -> Loaded<()> {
    let family = state.family(instance);
    state.keep_child(family, task, &row);
    let Ok(child) = InstanceId::parse(&row.child) else { return Ok(()) };
    let output = Some(RESET_OUTPUT.to_owned());
    let message =
        TerminateInstance { instance: row.child, parent: Some(row.parent), output, recursive: true };
    state.send(&child, MessageBody::TerminateInstance(message))
}

/// A rewound parent waits for its child again.
pub(in super::super) fn receive(state: &mut State, message: &RewindChild) -> Loaded<()> {
    let start = &message.start;
    let child = state.instance_named(&start.instance)?;
    // A missing child is created. If the id belongs to an unrelated instance, the parent is
    // notified.
    let Some(mut child) = child.filter(|child| is_asked_for(child, &start.parent)) else {
        return receive_messages::start_child(state, start);
    };
    let mode = message.mode();
    if mode == ChildRewind::Resume {
        // Its outcome goes to the parent's old execution, which ignores it.
        terminate::finish(state, &mut child)?;
    }
    child.row.parent = Some(Box::new(start.parent.clone()));
    let command = Rewind { reason: message.reason.clone(), ..Rewind::default() };
    let (ending, failure) = match child.status() {
        Status::Terminated(_) if mode == ChildRewind::Retry => {
            return receive_messages::start_child(state, start);
        }
        Status::Terminated(_) if mode == ChildRewind::Resume => {
            let end =
                ResetPoint { event: child.row.history.unwrap_or_default().events(), ..ResetPoint::default() };
            if child.row.started_at.is_none() {
                let events = redelivery::all_events(state, &child)?;
                let redelivery = Some(Box::new(Redelivery { events, ..state.redelivery(&child)? }));
                return receive_messages::start_child(state, &StartChild { redelivery, ..start.clone() });
            }
            if rewind(state, &child, &Rewind { to: Some(end), ..command })? == Reply::Done {
                return Ok(());
            }
            (Ending::Terminated, None)
        }
        Status::Terminated(_) => (Ending::Terminated, None),
        Status::Failed(_) => {
            let failure = state.failure(&child)?;
            let retries = mode == ChildRewind::Retry || stems_from_non_determinism(failure.as_ref());
            if retries && rewind(state, &child, &command)? == Reply::Done {
                return Ok(());
            }
            // Restarting the child would repeat all of its work.
            (Ending::Failed, failure)
        }
        Status::Completed(_) => (Ending::Completed, None),
        Status::Pending(_)
        | Status::Running(_)
        | Status::Suspended(_)
        | Status::Stuck(_)
        | Status::Terminating(_) => return state.store(&mut child),
    };
    let output = state.text(&child, Value::Output)?;
    state.store(&mut child)?;
    lifecycle::notify_parent(state, &child, ending, output, failure)
}

/// Whether this step of the parent, or a retry of it, started the child. An older child merely has the same id.
fn is_asked_for(child: &Instance, step: &Parent) -> bool {
    let place = |parent: &Parent| (parent.index, parent.ordinal);
    child.row.parent.as_ref().is_some_and(|own| own.instance == step.instance && place(own) >= place(step))
}
