//! Suspends and resumes delivery of an instance's inbox.
//!
//! Suspension is server-side: a turn in flight still completes, but no further turn is dispatched.
//! The history events are for display only, because workers that see them buffer events
//! incorrectly.

use crate::event::{EventKind, ExecutionResumed, ExecutionSuspended};
use crate::partition::apply::event;
use crate::partition::command::{Resume, Suspend};
use crate::partition::effect::{Effect, Refusal, Reply};
use crate::partition::feed::Lifecycle;
use crate::partition::import;
use crate::partition::state::State;
use crate::partition::state::history::Addition;
use crate::partition::state::instances::Instance;
use crate::rows::Loaded;

pub(super) fn apply(state: &mut State, command: &Suspend) -> Loaded<Reply> {
    let Some(mut instance) = state.instance_named(&command.instance)? else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    if !instance.become_suspended(command.reason.clone().unwrap_or_default()) {
        return Ok(Reply::Unchanged);
    }
    let suspended = EventKind::ExecutionSuspended(ExecutionSuspended { input: command.reason.clone() });
    let reason = command.reason.as_deref().unwrap_or("");
    state.append_feed_event(Lifecycle::Suspended, &instance, reason)?;
    record(state, &mut instance, suspended)?;
    Ok(Reply::Done)
}

pub(super) fn apply_resume(state: &mut State, command: &Resume) -> Loaded<Reply> {
    let Some(mut instance) = state.instance_named(&command.instance)? else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    if instance.row.hold.is_some() {
        if let Some(unconfirmed) = &mut instance.row.unconfirmed {
            unconfirmed.may_end = true;
            state.store(&mut instance)?;
        }
        // A new offer has no backoff. The hold ends only when a turn succeeds.
        state.effect(Effect::WithdrawTurn { instance: instance.id.clone() });
        state.offer_turn(&instance);
        return Ok(Reply::Done);
    }
    if !instance.become_released() {
        return Ok(Reply::Unchanged);
    }
    import::apply::schedule_deferred(state, &mut instance)?;
    let resumed = EventKind::ExecutionResumed(ExecutionResumed { input: command.reason.clone() });
    let reason = command.reason.as_deref().unwrap_or("");
    state.append_feed_event(Lifecycle::Resumed, &instance, reason)?;
    record(state, &mut instance, resumed)?;
    state.offer_turn(&instance);
    Ok(Reply::Done)
}

fn record(state: &mut State, instance: &mut Instance, kind: EventKind) -> Loaded<()> {
    let mut addition = Addition::default();
    addition.push_hidden(&event(state.at, kind));
    state.append_history(instance, addition)?;
    state.store(instance)?;
    state.changed(instance);
    Ok(())
}
