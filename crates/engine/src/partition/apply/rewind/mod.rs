//! Rewinds a failed instance, at the request of a client or of its rewound parent.
//!
//! The instance continues as a new execution with the history that `unfail` retains, so all results
//! for the old execution are stale. The next turn has no new event: replay alone reschedules the
//! removed steps. Workers receive no rewind event, because some SDKs throw on it.

mod final_timers;
mod retries;
pub(super) mod unfail;

use self::unfail::{History, Passed, RewoundHistory, unfail};
use crate::event::{EventKind, ExecutionRewound, HistoryEvent, SubOrchestrationInstanceCreated};
use crate::id::InstanceId;
use crate::limits;
use crate::partition::apply::{event, lifecycle, receive_messages};
use crate::partition::command::{MessageBody, Parent, Rewind, RewindChild, StartChild};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::feed::Lifecycle;
use crate::partition::state::State;
use crate::partition::state::children::{ChildRow, ChildStatus};
use crate::partition::state::history::{Addition, Audience};
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::partition::state::keys::TaskKey;
use crate::partition::state::status::{Ending, Status};
use crate::partition::state::sweeps::SweepRow;
use crate::partition::state::values::Value;
use crate::rows::Loaded;

/// First edition in which a rewind keeps an ambiguous failure.
const CAUTIOUS_SINCE: u32 = 4;

pub(super) fn apply(state: &mut State, command: &Rewind) -> Loaded<Reply> {
    let Some(instance) = state.instance_named(&command.instance)? else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    let passed = if command.all_failures { Passed::All } else { Passed::IfTheCause };
    let rewound = rewind(state, instance, command.reason.as_deref(), passed)?;
    Ok(rewound.map_or_else(Reply::Refused, |()| Reply::Done))
}

/// Estimates the bytes written for the children: a row and a message each, both of which name the parent.
fn for_children(instance: &Instance, reason: Option<&str>) -> u64 {
    let row = &instance.row;
    let parent = instance.id.as_str().len() + row.name.len() + row.version().len();
    let each = u64::try_from(2 * parent + reason.map_or(0, str::len) + 256).unwrap_or(u64::MAX);
    each.saturating_mul(row.children.into())
}

/// Returns a refusal, and changes nothing, if the instance cannot be rewound.
fn rewind(
    state: &mut State,
    mut instance: Instance,
    reason: Option<&str>,
    passed: Passed,
) -> Loaded<Result<(), Refusal>> {
    if !matches!(instance.status(), Status::Failed(_)) {
        return Ok(Err(Refusal::NotFailed));
    }
    let history = instance.row.history.map_or(0, |history| history.bytes());
    if history > limits::REWIND_BYTES_MAX || for_children(&instance, reason) > 2 * limits::REWIND_BYTES_MAX {
        return Ok(Err(Refusal::HistoryTooLarge));
    }
    let children = state.children(&instance)?;
    let rows: Vec<ChildRow> = children.iter().map(|(_, row)| row.clone()).collect();
    let passed = if state.edition >= CAUTIOUS_SINCE { passed } else { Passed::IfSuspected };
    let RewoundHistory { mut history, awaited } =
        match unfail(state.whole_history(&instance)?, &rows, passed, state.edition) {
            Ok(kept) => kept,
            Err(refusal) => return Ok(Err(refusal)),
        };
    state.unlist_finished(&instance)?;
    begin_again(state, &mut instance)?;
    let rewound = ExecutionRewound { reason: reason.map(str::to_owned), ..ExecutionRewound::default() };
    let rewound = event(state.at, EventKind::ExecutionRewound(rewound));
    let unread = take_unread(&mut history);
    write_history(state, &mut instance, history, &rewound)?;
    for (place, (task, row)) in children.into_iter().enumerate() {
        await_child(state, &mut instance, (task, row), awaited.get(&place), reason)?;
    }
    state.push_inbox(&mut instance, Addressee::Nobody, &rewound)?;
    unread.iter().try_for_each(|raised| state.push_inbox(&mut instance, Addressee::Instance, raised))?;
    state.append_feed_event(Lifecycle::Rewound, &instance, reason.unwrap_or(""))?;
    state.store(&mut instance)?;
    state.changed(&instance);
    state.offer_turn(&instance);
    Ok(Ok(()))
}

/// Takes the events that arrived before the failure but that no worker has seen.
fn take_unread(history: &mut History) -> Vec<HistoryEvent> {
    let unread = history.extract_if(.., |(audience, event)| {
        *audience == Audience::People && matches!(event.kind, Some(EventKind::EventRaised(_)))
    });
    unread.map(|(_, event)| event).collect()
}

/// Starts a new execution and incarnation, because the old ones' rows are still being swept.
fn begin_again(state: &mut State, instance: &mut Instance) -> Loaded<()> {
    let input = state.text(instance, Value::Input)?;
    let custom_status = state.text(instance, Value::CustomStatus)?;
    let row = &instance.row;
    let sweep = SweepRow { execution: row.number, history: true, values: row.life, ..SweepRow::default() };
    state.leave_to_sweep(instance, sweep);
    let task = state.next_task();
    let execution = task.execution(&instance.row.execution);
    state.begin_execution(instance, execution);
    state.begin_incarnation(instance);
    instance.become_rewound();
    state.set_value(instance, Value::Input, input)?;
    state.set_value(instance, Value::CustomStatus, custom_status)
}

/// Makes the start event of an earlier execution name the current one. Other events are unchanged.
pub(crate) fn rebind(instance: &Instance, mut event: HistoryEvent) -> HistoryEvent {
    if let Some(EventKind::ExecutionStarted(started)) = &mut event.kind {
        started.orchestration_instance = Some(lifecycle::orchestration_instance(instance));
        started.parent_instance = instance.row.parent.as_deref().map(lifecycle::parent_info);
    }
    event
}

fn write_history(
    state: &mut State,
    instance: &mut Instance,
    history: History,
    rewound: &HistoryEvent,
) -> Loaded<()> {
    let mut addition = Addition::default();
    for (audience, event) in history {
        addition.push_for(audience, &rebind(instance, event));
    }
    addition.push_hidden(rewound);
    state.append_history(instance, addition)
}

/// Keeps the child linked to its parent, so that a purge finds it. With `created`, also awaits it again.
fn await_child(
    state: &mut State,
    instance: &mut Instance,
    (task, mut row): (TaskKey, ChildRow),
    created: Option<&SubOrchestrationInstanceCreated>,
    reason: Option<&str>,
) -> Loaded<()> {
    if row.standing() == ChildStatus::Open {
        row.standing = ChildStatus::Ended.into();
    }
    let child = InstanceId::parse(&row.child);
    if let (Some(created), Ok(child)) = (created, child) {
        let parent = Parent { execution: instance.row.execution.as_str().to_owned(), ..row.parent };
        row = ChildRow { parent: parent.clone(), standing: ChildStatus::Open.into(), ..row };
        let start = StartChild {
            execution: task.execution(&parent.execution),
            parent,
            instance: created.instance_id.clone(),
            name: created.name.clone(),
            version: created.version.clone(),
            input: created.input.clone(),
            tags: created.tags.clone(),
            trace: created.parent_trace_context.clone(),
            // A rewind must not remove an instance that has taken the id since.
            replaces_finished: false,
        };
        let message = RewindChild { start, reason: reason.map(str::to_owned) };
        state.send(&child, MessageBody::RewindChild(message))?;
    }
    state.open_child(instance, task, &row);
    Ok(())
}

/// A rewound parent waits for its child again.
pub(super) fn receive(state: &mut State, message: &RewindChild) -> Loaded<()> {
    let start = &message.start;
    let child = state.instance_named(&start.instance)?;
    // A missing child is created. If the id belongs to an unrelated instance, the parent is
    // notified.
    let Some(mut child) = child.filter(|child| is_asked_for(child, &start.parent)) else {
        return receive_messages::start_child(state, start);
    };
    child.row.parent = Some(Box::new(start.parent.clone()));
    match child.status() {
        Status::Terminated(_) => receive_messages::start_child(state, start),
        Status::Failed(_) => {
            match rewind(state, child.clone(), message.reason.as_deref(), Passed::IfTheCause)? {
                Ok(()) => Ok(()),
                // Restarting the child would repeat all of its work.
                Err(_) => {
                    let failure = state.failure(&child)?;
                    state.store(&mut child)?;
                    lifecycle::notify_parent(state, &child, Ending::Failed, None, failure)
                }
            }
        }
        Status::Completed(_) => {
            let output = state.text(&child, Value::Output)?;
            state.store(&mut child)?;
            lifecycle::send_child_ended(state, start.parent.clone(), output, None)
        }
        Status::Pending(_)
        | Status::Running(_)
        | Status::Suspended(_)
        | Status::Stuck(_)
        | Status::Terminating(_) => state.store(&mut child),
    }
}

/// Whether this step of the parent, or a retry of it, started the child. An older child merely has the same id.
fn is_asked_for(child: &Instance, step: &Parent) -> bool {
    let place = |parent: &Parent| (parent.index, parent.ordinal);
    child.row.parent.as_ref().is_some_and(|own| own.instance == step.instance && place(own) >= place(step))
}
