//! Applies entity operations and locks in order.
//!
//! - `requests`, `delete`: client requests
//! - `batch`: batch results, and batches that no worker can run
//! - `calls`: signals, calls, locks and unlocks from orchestrations
//! - `locking`: lock acquisition across entities
//!
//! Entities and orchestrations communicate only through the outbox, even within a partition, so
//! there is a single path for ordered, exactly-once delivery.

pub(super) mod batch;
pub(super) mod calls;
pub(super) mod delete;
pub(super) mod locking;
pub(super) mod requests;

use bytes::Bytes;
use prost::Message as _;

use crate::event::{EventKind, FailureDetails, HistoryEvent};
use crate::id::{EntityId, InstanceId};
use crate::limits;
use crate::partition::apply::{lifecycle, start_orchestration};
use crate::partition::command::{
    EntityOperation, EntityReplied, MessageBody, OperationResult, StartDetached,
};
use crate::partition::effect::Effect;
use crate::partition::state::State;
use crate::partition::state::entities::mailbox::{Caller, MailKind, caller_of};
use crate::partition::state::instances::NewInstance;
use crate::rows::Loaded;
use crate::time::Timestamp;

const MAILBOX_FULL: &str = "EntityMailboxFull";
const STUCK: &str = "EntityStuck";

/// Whether an operation was accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Arrival {
    Waits,
    Full,
}

/// Receives an operation from an orchestration or entity. On a full mailbox a call fails, but a
/// signal is kept, because its sender cannot be notified.
pub(super) fn receive(state: &mut State, operation: &EntityOperation) -> Loaded<()> {
    let caller = caller_of(&operation.event);
    let Some(caller) = caller else { return arrive(state, operation, u32::MAX).map(|_| ()) };
    if let Some(reason) = state.entity_named(&operation.entity)?.and_then(|entity| entity.row.stuck) {
        let message = format!("{} is stuck: {reason}", operation.entity);
        return reply(state, &caller, failed(STUCK, message));
    }
    match arrive(state, operation, limits::MAILBOX_LENGTH_MAX)? {
        Arrival::Waits => Ok(()),
        Arrival::Full => {
            let message = format!(
                "{} has {} operations waiting already; nothing was changed",
                operation.entity,
                limits::MAILBOX_LENGTH_MAX
            );
            reply(state, &caller, failed(MAILBOX_FULL, message))
        }
    }
}

/// Queues an operation in its entity's mailbox, or stores it until it is due.
fn arrive(state: &mut State, operation: &EntityOperation, length_max: u32) -> Loaded<Arrival> {
    let Ok(id) = EntityId::parse_in(state.cluster_version, &operation.entity) else {
        return Ok(Arrival::Waits);
    };
    if let Some(due) = due(&operation.event).filter(|due| *due > state.at) {
        state.schedule_operation(due, operation.clone());
        return Ok(Arrival::Waits);
    }
    let mut entity = state.entity_or_new(&id)?;
    if entity.backlog() >= length_max {
        return Ok(Arrival::Full);
    }
    let event = HistoryEvent { timestamp: Some(state.at.into()), ..HistoryEvent::clone(&operation.event) };
    let mail = MailKind::Operation(Bytes::from(event.encode_to_vec()));
    state.push_mail(&mut entity, &mail)?;
    state.settle(entity)?;
    Ok(Arrival::Waits)
}

fn due(event: &HistoryEvent) -> Option<Timestamp> {
    let Some(EventKind::EntityOperationSignaled(signaled)) = &event.kind else {
        let Some(EventKind::EntityOperationCalled(called)) = &event.kind else { return None };
        return called.scheduled_time.map(Timestamp::from);
    };
    signaled.scheduled_time.map(Timestamp::from)
}

/// Delivers a page of due operations. Returns whether more remain.
pub(super) fn deliver_due(state: &mut State, after_now: Timestamp) -> Loaded<bool> {
    let due = state.due_operations(after_now, limits::CASCADE_ROWS_MAX)?;
    state.each(&due, |state, (key, row)| {
        state.tx.remove(key.clone())?;
        receive(state, &row.operation)
    })?;
    Ok(due.len() >= limits::CASCADE_ROWS_MAX)
}

fn failed(kind: &str, message: String) -> OperationResult {
    OperationResult { output: None, failure: Some(FailureDetails::new(kind, message)) }
}

/// Sends the result of a call to its caller.
fn reply(state: &mut State, caller: &Caller, mut result: OperationResult) -> Loaded<()> {
    if let Some(failure) = &mut result.failure {
        failure.truncate();
    }
    if let Some(request) = caller.client_request() {
        return state.keep_result(&request, &caller.entity, result);
    }
    let Ok(target) = InstanceId::parse(&caller.instance) else { return Ok(()) };
    let replied = EntityReplied {
        instance: caller.instance.clone(),
        execution: caller.execution.clone(),
        request: caller.request.clone(),
        result,
    };
    state.send(&target, MessageBody::EntityReplied(replied))
}

/// Starts an orchestration for an entity or a schedule. A running instance with that id is unaffected.
pub(super) fn start_detached(state: &mut State, message: &StartDetached) -> Loaded<()> {
    let Ok(id) = InstanceId::parse(&message.instance) else { return Ok(()) };
    if EntityId::is_meant(id.as_str()) {
        return Ok(());
    }
    if let Some(existing) = state.instance(&id)? {
        if !(message.replaces_finished && existing.is_ended()) {
            state.effect(Effect::StartDropped(id));
            return Ok(());
        }
        start_orchestration::replace(state, existing)?;
    }
    let birth = NewInstance {
        name: message.name.as_str().into(),
        version: message.version.as_deref().map(Into::into),
        execution: message.execution.as_str().into(),
        tags: message.tags.clone(),
        trace: message.trace.clone(),
        parent: None,
        scheduled_start: lifecycle::start_time(message.scheduled_start),
    };
    lifecycle::create(state, &id, birth, message.input.clone())
}
