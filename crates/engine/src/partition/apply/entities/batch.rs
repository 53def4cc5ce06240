//! Applies the result of an entity batch: operation results, new state and actions.
//!
//! Epoch, incarnation and turn must match exactly. One entry atomically dequeues the operations,
//! sets the state, replies to callers and sends the requested messages. Operations missing from the
//! result are dispatched again in their original order.

use bytes::Bytes;

use crate::id::{EntityId, InstanceId};
use crate::limits;
use crate::mutants;
use crate::partition::apply::entities::{STUCK, delete, failed, reply};
use crate::partition::command::{
    AdvanceEntity, CompleteEntityBatch, MarkEntityStuck, MessageBody, OperationActionKind, RequestId,
    StartDetached,
};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::state::State;
use crate::partition::state::entities::mailbox::{MailKind, caller_of, read_operation};
use crate::partition::state::entities::{AnsweredBatch, Entity};
use crate::rows::Loaded;

/// First cluster version in which a start by an entity may replace a finished instance. Only the sender checks it: once it uses
/// the cluster version, every node that may host the receiver supports it.
const REPLACING_SINCE: u32 = 4;

pub(in crate::partition::apply) fn complete(
    state: &mut State,
    command: &CompleteEntityBatch,
) -> Loaded<Reply> {
    let found = state.entity_named(&command.entity)?;
    let Some(mut entity) = found.filter(|entity| entity.row.execution == command.execution) else {
        let repeated = state.answered(&answer_of(command), None)?;
        return Ok(repeated.unwrap_or(Reply::Refused(Refusal::StaleWorkItem)));
    };
    let again = mutants::active(mutants::BATCH_APPLIED_TWICE);
    let answered = AnsweredBatch::of(command);
    if entity.row.answered == Some(answered) && !again {
        return Ok(Reply::Unchanged);
    }
    if !is_current(state, &entity, command) && !again {
        return Ok(Reply::Refused(Refusal::StaleWorkItem));
    }
    entity.row.answered = Some(answered);
    entity.row.turn += 1;
    take(state, &mut entity, command)?;
    if command.keeps_state {
        entity.row.modified = Some(state.at.into());
    } else {
        state.set_state(&mut entity, command.state.clone())?;
    }
    for action in &command.actions {
        perform(state, &entity.id, action.kind.as_ref())?;
    }
    let id = entity.id.clone();
    state.settle(entity)?;
    if state.entity(&id)?.is_none() {
        // The row that distinguishes a duplicate from a stale result was deleted with the entity.
        state.remember(&answer_of(command), None, &Reply::Unchanged)?;
    }
    Ok(Reply::Done)
}

/// Identifies a batch result during the client request deduplication window.
fn answer_of(command: &CompleteEntityBatch) -> RequestId {
    let CompleteEntityBatch { entity, execution, epoch, turn, .. } = command;
    let source = format!("batch {entity} {execution} {}.{}", epoch.lease, epoch.term);
    RequestId { source, counter: *turn }
}

fn is_current(state: &State, entity: &Entity, command: &CompleteEntityBatch) -> bool {
    let epoch = command.epoch;
    let ours =
        epoch.lineage == state.meta.lineage && epoch.lease == state.meta.lease && epoch.term == state.id.term;
    ours && command.turn == entity.row.turn
        && command.delivered <= entity.backlog()
        && u32::try_from(command.results.len()).is_ok_and(|count| count <= command.delivered)
}

/// Dequeues the completed operations and replies to their callers.
fn take(state: &mut State, entity: &mut Entity, command: &CompleteEntityBatch) -> Loaded<()> {
    let count = u32::try_from(command.results.len()).unwrap_or(u32::MAX);
    let done = state.take_operations(entity, count)?;
    for (event, result) in done.into_iter().zip(&command.results) {
        if let Some(caller) = caller_of(&read_operation(event)) {
            reply(state, &caller, result.clone())?;
        }
    }
    if mutants::active(mutants::MAILBOX_REORDERED) {
        for event in state.take_operations(entity, command.delivered.saturating_sub(count))? {
            state.push_mail(entity, &MailKind::Operation(event))?;
        }
    }
    Ok(())
}

fn perform(state: &mut State, from: &EntityId, action: Option<&OperationActionKind>) -> Loaded<()> {
    match action {
        Some(OperationActionKind::Signal(operation)) => {
            let Ok(target) = EntityId::parse_in(state.cluster_version, &operation.entity) else {
                return Ok(());
            };
            if target == *from && state.is_stopped(from.as_str())? {
                return Ok(());
            }
            let mut operation = operation.clone();
            target.as_str().clone_into(&mut operation.entity);
            state.send(target.as_instance(), MessageBody::EntityOperation(operation))
        }
        Some(OperationActionKind::Start(start)) => {
            let execution = state.next_task().execution(from.as_str());
            let instance = if start.instance.is_empty() { &execution } else { &start.instance };
            let Ok(target) = InstanceId::parse_in(state.cluster_version, instance) else { return Ok(()) };
            let instance = instance.clone();
            let replaces_finished = start.replaces_finished && state.cluster_version >= REPLACING_SINCE;
            let start =
                StartDetached { instance, execution, replaces_finished, ..StartDetached::clone(start) };
            state.send(&target, MessageBody::StartDetached(start))
        }
        // Every replica ignores an action of a later version.
        None => Ok(()),
    }
}

/// Marks an entity as stuck. Calls fail, because their callers may hold contended locks; signals
/// stay queued.
pub(in crate::partition::apply) fn mark_stuck(state: &mut State, command: &MarkEntityStuck) -> Loaded<Reply> {
    let found = state.entity_named(&command.entity)?.filter(|entity| {
        entity.row.execution == command.execution
            && entity.row.turn == command.turn
            && entity.row.stuck.is_none()
            && command.delivered <= entity.backlog()
    });
    let Some(mut entity) = found else { return Ok(Reply::Unchanged) };
    let mut signals: Vec<Bytes> = Vec::new();
    for event in state.take_operations(&mut entity, command.delivered)? {
        match caller_of(&read_operation(event.clone())) {
            Some(caller) => reply(state, &caller, failed(STUCK, command.reason.clone()))?,
            None => signals.push(event),
        }
    }
    state.put_operations_back(&mut entity, signals)?;
    entity.row.turn += 1;
    entity.row.stuck = Some(command.reason.clone());
    state.meta.stuck_entities += 1;
    entity.row.sifting = fail_calls_ahead(state, &mut entity)? || entity.row.lock.is_none();
    state.settle(entity)?;
    Ok(Reply::Done)
}

/// Continues skipping cancelled lock requests, discarding a deleted entity's operations, or failing the pending calls of a stuck entity.
pub(in crate::partition::apply) fn advance(state: &mut State, command: &AdvanceEntity) -> Loaded<()> {
    let Some(mut entity) = state.entity_named(&command.entity)? else { return Ok(()) };
    if entity.row.discarding > 0 {
        delete::discard(state, &mut entity)?;
    } else if entity.row.sifting {
        sift(state, &mut entity)?;
    } else if !entity.row.advancing {
        return Ok(());
    }
    entity.row.advancing = false;
    state.settle(entity)
}

/// Fails a page of the calls made by a stuck entity's current or former lock holder. Returns whether more may remain.
fn fail_calls_ahead(state: &mut State, entity: &mut Entity) -> Loaded<bool> {
    let callers = state.take_calls_ahead(entity, limits::CASCADE_ROWS_MAX)?;
    let reason = entity.row.stuck.clone().unwrap_or_default();
    for caller in &callers {
        reply(state, caller, failed(STUCK, reason.clone()))?;
    }
    Ok(callers.len() >= limits::CASCADE_ROWS_MAX)
}

/// Fails a page of a stuck entity's pending calls. Signals move, in order, to the end of the
/// `ahead` queue. A lock request cannot fail, so unless cancelled it stops the scan: later items
/// wait for its holder.
fn sift(state: &mut State, entity: &mut Entity) -> Loaded<()> {
    entity.row.sifting = fail_calls_ahead(state, entity)?;
    if entity.row.sifting || entity.row.lock.is_some() {
        return Ok(());
    }
    let waiting = state.take_waiting_operations(entity, limits::CASCADE_ROWS_MAX)?;
    entity.row.sifting = waiting.len() >= limits::CASCADE_ROWS_MAX || state.drop_cancelled_request(entity)?;
    let reason = entity.row.stuck.clone().unwrap_or_default();
    for event in waiting {
        match caller_of(&read_operation(event.clone())) {
            Some(caller) => reply(state, &caller, failed(STUCK, reason.clone()))?,
            None => state.push_ahead(entity, &MailKind::Operation(event))?,
        }
    }
    Ok(())
}
