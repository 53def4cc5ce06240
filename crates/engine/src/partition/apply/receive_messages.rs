//! Applies messages from another partition, or from this one, exactly once.
//!
//! The cursor skips duplicates, processing stops at a gap, and the acknowledgement reports the
//! position reached. Messages of another lineage are ignored without an acknowledgement. Before
//! cluster version 5 they were parked and acknowledged.

use crate::event::{
    EventKind, FailureDetails, SubOrchestrationInstanceCompleted, SubOrchestrationInstanceFailed,
};
use crate::id::{InstanceId, LogId, PartitionId};
use crate::partition::apply::entities::{self, calls, locking};
use crate::partition::apply::lifecycle::{self, Reach};
use crate::partition::apply::rewind::redelivery;
use crate::partition::apply::{event, raise_event, rewind, start_orchestration, terminate};
use crate::partition::command::{
    ChildEnded, Message, MessageBody, Parent, PurgeInstance, ReceiveMessages, SendEvent, StartChild,
    TerminateInstance,
};
use crate::partition::effect::Effect;
use crate::partition::state::State;
use crate::partition::state::dedup::{OrphanRow, ReceivedRow};
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::{Instance, NewInstance};
use crate::partition::state::keys::TaskKey;
use crate::recovery::RECOVERY_SINCE;
use crate::rows::Loaded;

const EXISTS: &str = "SubOrchestrationExists";
/// The first cluster version in which a parent that purges a child, or starts it again, does not wait for a
/// worker to confirm the child's termination.
const TERMINATION_HASTENED_SINCE: u32 = 4;
/// The first cluster version in which a retried child inherits the children of its earlier attempts.
const FAMILY_INHERITED_SINCE: u32 = 4;

pub(super) fn apply(state: &mut State, command: &ReceiveMessages) -> Loaded<()> {
    let from = PartitionId(command.from);
    let known = state.received(from)?;
    let other_sender = known.is_some_and(|known| known.lineage != command.from_lineage);
    let is_other_lineage = other_sender || command.to_lineage != state.meta.lineage;
    if is_other_lineage && state.cluster_version >= RECOVERY_SINCE {
        return Ok(());
    }
    let mut cursor = known.unwrap_or(ReceivedRow { lineage: command.from_lineage, last: 0 });
    let numbered = (0..).map(|offset| command.first.saturating_add(offset)).zip(&command.messages);
    let (mut new, mut upto) = (Vec::new(), cursor.last);
    for (sequence, message) in numbered {
        if !other_sender && sequence <= cursor.last {
            continue;
        }
        if !is_other_lineage {
            if sequence > cursor.last.saturating_add(1) {
                break;
            }
            cursor.last = sequence;
        }
        upto = upto.max(sequence);
        new.push((sequence, message));
    }
    state.each(new, |state, (sequence, message)| match &message.body {
        Some(body) if !is_other_lineage => receive(state, body),
        Some(_) | None => park(state, command, sequence, message),
    })?;
    if known != Some(cursor) && !is_other_lineage {
        state.set_received(from, &cursor)?;
    }
    state.effect(Effect::Acknowledge { to: from, upto });
    Ok(())
}

fn park(state: &mut State, command: &ReceiveMessages, sequence: u64, message: &Message) -> Loaded<()> {
    let row = OrphanRow { message: message.clone(), to_lineage: command.to_lineage, at: state.at.into() };
    state.park(PartitionId(command.from), command.from_lineage, sequence, &row)
}

pub(in crate::partition) fn receive(state: &mut State, body: &MessageBody) -> Loaded<()> {
    match body {
        MessageBody::StartChild(message) => start_child(state, message),
        MessageBody::ChildEnded(message) => child_ended(state, message),
        MessageBody::SendEvent(message) => receive_event(state, message),
        MessageBody::TerminateInstance(message) => terminate_instance(state, message),
        MessageBody::PurgeInstance(message) => purge_instance(state, message),
        MessageBody::ForgetChild(message) => match state.instance_named(&message.parent.instance)? {
            Some(parent) => state.forget_child(&parent, &message.parent),
            None => Ok(()),
        },
        MessageBody::RewindChild(message) => rewind::children::receive(state, message),
        MessageBody::ForwardEvents(message) => redelivery::forward(state, message),
        MessageBody::EntityOperation(message) => entities::receive(state, message),
        MessageBody::EntityReplied(message) => calls::receive_reply(state, message),
        MessageBody::LockEntities(message) => locking::receive_request(state, message),
        MessageBody::LocksGranted(message) => calls::receive_grant(state, message),
        MessageBody::UnlockEntity(message) => locking::receive_unlock(state, message),
        MessageBody::CancelLocks(message) => locking::receive_cancellation(state, message),
        MessageBody::StartDetached(message) => entities::start_detached(state, message),
    }
}

pub(super) fn start_child(state: &mut State, message: &StartChild) -> Loaded<()> {
    let Ok(id) = InstanceId::parse(&message.instance) else { return Ok(()) };
    let record =
        message.redelivery.as_deref().map(|it| redelivery::catch_up(state, &id, it.clone())).transpose()?;
    let mut family = None;
    let mut found = state.instance(&id)?;
    if let Some(unrelated) =
        found.take_if(|it| message.replaces_finished && it.is_ended() && !is_child_of(it, &message.parent))
    {
        start_orchestration::replace(state, unrelated)?;
    }
    if let Some(mut existing) = found {
        if is_child_of(&existing, &message.parent) && state.cluster_version >= TERMINATION_HASTENED_SINCE {
            terminate::finish(state, &mut existing)?;
        }
        // Retries start the same child again after it ended.
        if !(existing.is_ended() && is_child_of(&existing, &message.parent)) {
            let text =
                format!("an instance {id} exists and is not an ended child of {}", message.parent.instance);
            let failure = FailureDetails::new(EXISTS, text);
            lifecycle::send_child_ended(state, message.parent.clone(), None, Some(failure))?;
            return lifecycle::send_forget_child(state, message.parent.clone());
        }
        // Its children may still run, and recursive termination or purge finds them only through
        // this id.
        let inherits = existing.has_children() && state.cluster_version >= FAMILY_INHERITED_SINCE;
        family = inherits.then(|| state.family(&mut existing));
        lifecycle::remove(state, &existing, if inherits { Reach::Inherited } else { Reach::Instance })?;
    }
    let birth = NewInstance {
        name: message.name.as_str().into(),
        version: message.version.as_deref().map(Into::into),
        execution: message.execution.as_str().into(),
        tags: message.tags.clone(),
        trace: message.trace.clone(),
        parent: Some(message.parent.clone()),
        scheduled_start: None,
    };
    lifecycle::create(state, &id, birth, message.input.clone())?;
    if (family.is_some() || record.is_some())
        && let Some(mut successor) = state.instance(&id)?
    {
        successor.row.family = family.unwrap_or_default();
        redelivery::begin(state, &mut successor, record.unwrap_or_default())?;
        state.store(&mut successor)?;
    }
    Ok(())
}

/// Matches a child started by any execution of the parent.
pub(super) fn is_child_of(instance: &Instance, parent: &Parent) -> bool {
    instance.row.parent.as_ref().is_some_and(|known| known.instance == parent.instance)
}

fn child_ended(state: &mut State, message: &ChildEnded) -> Loaded<()> {
    let parent = &message.parent;
    let instance = state.instance_named(&parent.instance)?;
    let current =
        instance.filter(|instance| !instance.is_ended() && instance.row.execution == parent.execution);
    let Some(mut instance) = current else { return Ok(()) };
    let by = LogId { term: parent.term, index: parent.index };
    if !state.close_child(&mut instance, TaskKey { by, ordinal: parent.ordinal })? {
        return Ok(());
    }
    let task_scheduled_id = parent.task;
    let kind = match message.failure.clone() {
        Some(failure) => EventKind::SubOrchestrationInstanceFailed(SubOrchestrationInstanceFailed {
            task_scheduled_id,
            failure_details: Some(failure),
        }),
        None => EventKind::SubOrchestrationInstanceCompleted(SubOrchestrationInstanceCompleted {
            task_scheduled_id,
            result: message.result.clone(),
        }),
    };
    let ended = event(state.at, kind);
    state.push_inbox(&mut instance, Addressee::Execution, &ended)?;
    state.store(&mut instance)?;
    state.offer_turn(&instance);
    Ok(())
}

fn receive_event(state: &mut State, message: &SendEvent) -> Loaded<()> {
    let Some(mut instance) = state.instance_named(&message.instance)? else { return Ok(()) };
    if !matches!(message.event.kind, Some(EventKind::EventRaised(_))) {
        return Ok(());
    }
    let mut raised = message.event.clone();
    raised.timestamp = Some(state.at.into());
    raise_event::deliver(state, &mut instance, &raised, raise_event::Sender::Orchestration).map(drop)
}

fn terminate_instance(state: &mut State, message: &TerminateInstance) -> Loaded<()> {
    let Some(mut instance) = state.instance_named(&message.instance)? else { return Ok(()) };
    if message.parent.is_some() && message.parent.as_ref() != instance.row.parent.as_deref() {
        return Ok(());
    }
    if instance.is_ended() && message.recursive {
        lifecycle::terminate_children(state, &mut instance, message.output.clone())?;
    }
    terminate::terminate(state, &mut instance, message.output.clone(), message.recursive)?;
    if message.parent.is_some() {
        terminate::hasten_for_descendants(state, &instance);
    }
    Ok(())
}

fn purge_instance(state: &mut State, message: &PurgeInstance) -> Loaded<()> {
    let instance = state.instance_named(&message.instance)?;
    let target = instance.filter(|found| found.row.parent.as_deref() == Some(&message.parent));
    let Some(mut instance) = target else { return Ok(()) };
    // Its parent is gone, so no other purge would find it.
    if state.cluster_version >= TERMINATION_HASTENED_SINCE {
        terminate::finish(state, &mut instance)?;
    }
    if instance.is_ended() { lifecycle::remove_for_parent(state, &instance, Reach::Children) } else { Ok(()) }
}
