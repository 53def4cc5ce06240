//! Deletes an entity's state and, if the entity is stopped or erased, its queued operations.

use crate::event::{FailureDetails, HistoryEvent};
use crate::limits;
use crate::partition::apply::entities::reply;
use crate::partition::command::{DeleteEntity, OperationResult};
use crate::partition::effect::{Effect, Reply};
use crate::partition::state::State;
use crate::partition::state::entities::Entity;
use crate::partition::state::entities::mailbox::{MailKind, caller_of, read_operation};
use crate::partition::state::queue::ScanControl;
use crate::rows::Loaded;

/// The first cluster version in which deleting a stopped entity discards its operations.
const DISCARDING_SINCE: u32 = 7;
/// The error type of a discarded call.
const DELETED: &str = "EntityDeleted";

/// Operations that stay find no state. A batch in flight becomes stale, or it would restore the old state.
pub(in crate::partition::apply) fn apply(state: &mut State, command: &DeleteEntity) -> Loaded<Reply> {
    let Some(mut entity) = state.entity_named(&command.entity)? else {
        return Ok(Reply::Purged { count: 0 });
    };
    let discarded = state.cluster_version >= DISCARDING_SINCE && state.is_stopped(entity.id.as_str())? && {
        entity.row.discarding = entity.backlog();
        discard(state, &mut entity)? > 0
    };
    if entity.row.state_bytes.is_none() && !discarded {
        return Ok(Reply::Purged { count: 0 });
    }
    if discarded {
        state.effect(Effect::WithdrawBatch { entity: entity.id.clone() });
    }
    state.record_purge(entity.id.as_str(), &command.caller, false)?;
    state.set_state(&mut entity, None)?;
    entity.row.turn += 1;
    state.settle(entity)?;
    Ok(Reply::Purged { count: 1 })
}

/// Discards a page of operations and fails the calls among them. Returns how many. A lock request cannot fail, so it
/// ends the discarding.
pub(super) fn discard(state: &mut State, entity: &mut Entity) -> Loaded<u32> {
    let page = entity.row.discarding.min(u32::try_from(limits::CASCADE_ROWS_MAX).unwrap_or(u32::MAX));
    if page == 0 {
        return Ok(0);
    }
    let mut count = 0;
    entity.scan_operations(&state.tx, |_| {
        count += 1;
        if count < page { ScanControl::Further } else { ScanControl::Enough }
    })?;
    let failure = FailureDetails::new(DELETED, format!("{} was stopped and deleted", entity.id));
    for event in state.take_operations(entity, count)? {
        fail(state, &read_operation(event), &failure)?;
    }
    entity.row.discarding = if count < page { 0 } else { entity.row.discarding - count };
    Ok(count)
}

/// Removes all that users have given an entity. Its lock and the requests for it stay, because other instances wait.
pub(in crate::partition::apply) fn erase(
    state: &mut State,
    id: &str,
    failure: &FailureDetails,
) -> Loaded<()> {
    let Some(mut entity) = state.entity_named(id)? else { return Ok(()) };
    for mail in state.take_mail(&mut entity)? {
        match mail {
            MailKind::Operation(event) => fail(state, &read_operation(event), failure)?,
            MailKind::Lock(_) => state.push_waiting(&mut entity, &mail)?,
        }
    }
    if entity.row.stuck.take().is_some() {
        state.meta.stuck_entities = state.meta.stuck_entities.saturating_sub(1);
    }
    (entity.row.sifting, entity.row.discarding, entity.row.requests) = (false, 0, Vec::new());
    entity.row.turn += 1;
    state.set_state(&mut entity, None)?;
    state.effect(Effect::WithdrawBatch { entity: entity.id.clone() });
    state.settle(entity)
}

/// Fails an operation, if it is a call.
pub(in crate::partition::apply) fn fail(
    state: &mut State,
    operation: &HistoryEvent,
    failure: &FailureDetails,
) -> Loaded<()> {
    let result = OperationResult { output: None, failure: Some(failure.clone()) };
    caller_of(operation).map_or(Ok(()), |caller| reply(state, &caller, result))
}
