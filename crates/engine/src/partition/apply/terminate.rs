//! Terminates an instance at the request of a client, its parent or the leader.
//!
//! A pending, held, stuck or suspended instance ends immediately. Otherwise a worker must confirm
//! (`complete_orchestration_turn`), and the leader forces termination after a timeout.

use crate::event::{EventKind, ExecutionTerminated};
use crate::partition::apply::event;
use crate::partition::apply::lifecycle::{self, End};
use crate::partition::command::{Command, ForceTerminate, Terminate};
use crate::partition::effect::{Effect, Refusal, Reply};
use crate::partition::state::State;
use crate::partition::state::history::Addition;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::partition::state::status::{Ending, Status, StatusName};
use crate::partition::state::values::Value;
use crate::rows::Loaded;

/// The first cluster version in which a suspended instance gets no final turn, which would process all its buffered events.
const HELD_STAYS_HELD_SINCE: u32 = 4;

pub(super) fn apply(state: &mut State, command: &Terminate) -> Loaded<Reply> {
    let Some(mut instance) = state.instance_named(&command.instance)? else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    terminate(state, &mut instance, command.output.clone(), command.recursive)
}

/// Requests termination from the worker, or terminates immediately.
pub(super) fn terminate(
    state: &mut State,
    instance: &mut Instance,
    output: Option<String>,
    recursive: bool,
) -> Loaded<Reply> {
    match instance.status() {
        Status::Terminating(requested) if recursive && !requested.recursive => {
            instance.become_terminating(recursive);
            state.store(instance)?;
            Ok(Reply::Done)
        }
        Status::Terminating(_) | Status::Completed(_) | Status::Failed(_) | Status::Terminated(_) => {
            Ok(Reply::Unchanged)
        }
        Status::Pending(_) | Status::Stuck(_) => end_now(state, instance, output, recursive),
        Status::Running(_) if instance.row.hold.is_some() => end_now(state, instance, output, recursive),
        Status::Suspended(held)
            if held.pending.is_some() || state.cluster_version >= HELD_STAYS_HELD_SINCE =>
        {
            end_now(state, instance, output, recursive)
        }
        Status::Running(_) | Status::Suspended(_) => submit(state, instance, output, recursive),
    }
}

/// Ends an open instance without asking its worker.
pub(super) fn end_now(
    state: &mut State,
    instance: &mut Instance,
    output: Option<String>,
    recursive: bool,
) -> Loaded<Reply> {
    let end = End { ending: Ending::Terminated, output, failure: None, recursive };
    lifecycle::end(state, instance, Addition::default(), end)?;
    state.effect(Effect::WithdrawTurn { instance: instance.id.clone() });
    Ok(Reply::Done)
}

fn submit(
    state: &mut State,
    instance: &mut Instance,
    output: Option<String>,
    recursive: bool,
) -> Loaded<Reply> {
    let was_suspended = instance.status().shown() == StatusName::Suspended;
    state.set_value(instance, Value::Output, output.clone())?;
    let terminated = ExecutionTerminated { input: output, recurse: recursive };
    let terminated = event(state.at, EventKind::ExecutionTerminated(terminated));
    state.push_inbox(instance, Addressee::Instance, &terminated)?;
    instance.become_terminating(recursive);
    state.await_termination(instance);
    state.store(instance)?;
    if was_suspended {
        state.changed(instance);
    }
    state.offer_turn(instance);
    Ok(Reply::Done)
}

/// A child with children ends without waiting for its worker. Termination propagates only after it
/// ends, so each generation would otherwise wait in turn while the last kept spawning more.
pub(super) fn hasten_for_descendants(state: &mut State, instance: &Instance) {
    if matches!(instance.status(), Status::Terminating(asked) if asked.recursive) && instance.has_children() {
        let (instance, execution) =
            (instance.id.as_str().to_owned(), instance.row.execution.as_str().to_owned());
        state.effect(Effect::follow_up(Command::ForceTerminate(ForceTerminate { instance, execution })));
    }
}

/// Forces termination after the leader's timeout.
pub(super) fn apply_force(state: &mut State, command: &ForceTerminate) -> Loaded<Reply> {
    let Some(mut instance) = state.instance_named(&command.instance)? else {
        return Ok(Reply::Unchanged);
    };
    if instance.row.execution != command.execution {
        return Ok(Reply::Unchanged);
    }
    finish(state, &mut instance)
}

/// Ends an instance that awaits its worker's confirmation, with the requested output.
pub(super) fn finish(state: &mut State, instance: &mut Instance) -> Loaded<Reply> {
    let Status::Terminating(terminating) = instance.status() else { return Ok(Reply::Unchanged) };
    let recursive = terminating.recursive;
    let output = state.text(instance, Value::Output)?;
    end_now(state, instance, output, recursive)
}
