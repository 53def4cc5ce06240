//! Forwards lock requests along a chain of entities, and releases locks.
//!
//! ```text
//! orchestration --LockEntities--> first --LockEntities--> … --> last --LocksGranted--> orchestration
//!               --CancelLocks---> first --CancelLocks---> … where the request still waits: it ends
//!               --UnlockEntity--> each, once all are held
//! ```
//!
//! Between two entities, requests and cancellations pass through the orchestration's partition, so
//! they stay ordered behind its earlier messages. A cancellation follows the request's route and
//! cannot overtake it: at each entity the request either holds the lock or is queued.

use crate::id::{EntityId, InstanceId};
use crate::partition::command::{CancelLocks, LockEntities, MessageBody, Section, UnlockEntity};
use crate::partition::state::State;
use crate::rows::Loaded;

/// Handles a lock request at its next entity, or relays it there.
pub(in crate::partition::apply) fn receive_request(state: &mut State, request: &LockEntities) -> Loaded<()> {
    if let Some(request) = request.relayed() {
        return state.send_lock_request(request);
    }
    let Some(id) = target(request) else { return Ok(()) };
    let mut entity = state.entity_or_new(&id)?;
    state.push_lock_request(&mut entity, request.clone())?;
    state.settle(entity)
}

fn target(request: &LockEntities) -> Option<EntityId> {
    let entity = request.entities.get(usize::try_from(request.position).ok()?)?;
    EntityId::parse(entity).ok()
}

/// Handles a cancellation at its next entity, or relays it there.
pub(in crate::partition::apply) fn receive_cancellation(
    state: &mut State,
    message: &CancelLocks,
) -> Loaded<()> {
    let request = &message.request;
    if let Some(request) = request.relayed() {
        return cancel(state, request);
    }
    let Some(id) = target(request) else { return Ok(()) };
    if let Some(mut entity) = state.entity(&id)? {
        if state.end_lock_request(&entity, &request.section)? {
            entity.row.sifting |= entity.row.stuck.is_some() && entity.row.lock.is_none();
            return state.settle(entity);
        }
        state.release_lock(&mut entity, &request.section)?;
        state.settle(entity)?;
    }
    cancel(state, request.clone().onward())
}

/// Sends a cancellation to its next entity, if there is one.
pub(super) fn cancel(state: &mut State, request: LockEntities) -> Loaded<()> {
    match target(&request).and_then(|next| request.addressee(&next)) {
        Some(to) => state.send(&to, MessageBody::CancelLocks(CancelLocks { request })),
        None => Ok(()),
    }
}

/// Handles an unlock by a critical section.
pub(in crate::partition::apply) fn receive_unlock(state: &mut State, message: &UnlockEntity) -> Loaded<()> {
    let Some(mut entity) = state.entity_named(&message.entity)? else { return Ok(()) };
    if state.release_lock(&mut entity, &message.section)? {
        state.settle(entity)?;
    }
    Ok(())
}

/// Sends an unlock message.
pub(super) fn unlock(state: &mut State, entity: &str, section: &Section) -> Loaded<()> {
    let Ok(id) = InstanceId::parse(entity) else { return Ok(()) };
    let message = UnlockEntity { entity: entity.to_owned(), section: section.clone() };
    state.send(&id, MessageBody::UnlockEntity(message))
}
