//! The orchestration side of entity signals, calls, locks and unlocks.
//!
//! An execution has at most one critical section. The engine releases it whenever the execution
//! ends, because no worker is guaranteed to be available.

use std::collections::BTreeSet;

use crate::event::{
    Action, ActionKind, EntityLockGranted, EntityLockRequested, EntityMessage, EntityOperationCalled,
    EntityOperationCompleted, EntityOperationFailed, EntityOperationSignaled, EntityUnlockSent, EventKind,
    FailureDetails, HistoryEvent,
};
use crate::id::EntityId;
use crate::limits;
use crate::mutants;
use crate::partition::apply::entities::locking;
use crate::partition::apply::event;
use crate::partition::command::{
    EntityOperation, EntityReplied, LockEntities, LockRoute, LocksGranted, MessageBody, Section,
};
use crate::partition::state::State;
use crate::partition::state::activities::Listener;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::{Instance, OpenSection};
use crate::rows::Loaded;

const INVALID_ENTITY: &str = "InvalidEntity";
const INVALID_SECTION: &str = "InvalidCriticalSection";

/// Why a turn's entity actions are invalid, if they are.
pub(in crate::partition::apply) fn refusal(
    cluster_version: u32,
    instance: &Instance,
    actions: &[Action],
) -> Option<FailureDetails> {
    let mut open = instance.row.section.as_ref().map(|section| {
        let left: BTreeSet<String> = section.entities.iter().cloned().collect();
        (section.id.clone(), left)
    });
    for action in actions {
        let Some(ActionKind::SendEntityMessage(message)) = &action.kind else { continue };
        match &message.kind {
            None => return Some(refused(INVALID_ENTITY, "an entity message of no kind".to_owned())),
            Some(EntityMessage::EntityOperationSignaled(signal)) => {
                if let Err(failure) = target(cluster_version, signal.target_instance_id.as_ref()) {
                    return Some(failure);
                }
            }
            Some(EntityMessage::EntityOperationCalled(_)) => {}
            Some(EntityMessage::EntityUnlockSent(unlock)) => {
                let unlocked = canonical(cluster_version, unlock.target_instance_id.as_ref());
                if let Some((id, left)) = &mut open
                    && *id == unlock.critical_section_id
                {
                    left.remove(&unlocked);
                }
                open = open.filter(|(_, left)| !left.is_empty());
            }
            Some(EntityMessage::EntityLockRequested(request)) => {
                if let Some((inside, _)) = &open {
                    let message = format!(
                        "the critical section {} is requested inside of {inside}: whoever holds locks and \
                         waits for more may wait in a circle",
                        request.critical_section_id
                    );
                    return Some(refused(INVALID_SECTION, message));
                }
                match lock_set(cluster_version, request) {
                    Ok(entities) => open = Some((request.critical_section_id.clone(), entities)),
                    Err(failure) => return Some(failure),
                }
            }
        }
    }
    None
}

fn refused(kind: &str, message: String) -> FailureDetails {
    FailureDetails::new(kind, message)
}

fn target(cluster_version: u32, text: Option<&String>) -> Result<EntityId, FailureDetails> {
    let text = text.map_or("", String::as_str);
    EntityId::parse_in(cluster_version, text).map_err(|problem| {
        let message = format!("the entity {} cannot be asked: {problem}", text.escape_debug());
        refused(INVALID_ENTITY, message)
    })
}

fn canonical(cluster_version: u32, text: Option<&String>) -> String {
    target(cluster_version, text).map_or_else(|_| String::new(), |id| id.as_str().to_owned())
}

/// The entities to lock, deduplicated and in the global lock order.
fn lock_set(cluster_version: u32, request: &EntityLockRequested) -> Result<BTreeSet<String>, FailureDetails> {
    let parsed =
        request.lock_set.iter().map(|id| target(cluster_version, Some(id)).map(|id| id.as_str().to_owned()));
    let entities: BTreeSet<String> = parsed.collect::<Result<_, _>>()?;
    if entities.len() > limits::LOCK_SET_MAX {
        let message = format!(
            "the critical section {} locks {} entities, more than {}",
            request.critical_section_id,
            entities.len(),
            limits::LOCK_SET_MAX
        );
        return Err(refused(INVALID_SECTION, message));
    }
    Ok(entities)
}

/// Removes the scheduled signals that the history already has. It is read whatever its size, as a repeat would run twice.
pub(in crate::partition::apply) fn drop_recorded_signals(
    state: &State,
    instance: &Instance,
    actions: &mut Vec<&Action>,
) -> Loaded<()> {
    let mut recorded = BTreeSet::new();
    for (_, event) in state.whole_history(instance)? {
        if let Some(EventKind::EntityOperationSignaled(signal)) = event.kind {
            recorded.insert(signal.request_id);
        }
    }
    actions.retain(|it| it.scheduled_signal().is_none_or(|signal| !recorded.contains(&signal.request_id)));
    Ok(())
}

/// Executes an entity action and returns its confirmation event.
pub(in crate::partition::apply) fn perform(
    state: &mut State,
    instance: &mut Instance,
    (listener, way): (Listener, LockRoute),
    message: &EntityMessage,
) -> Loaded<EventKind> {
    match message {
        EntityMessage::EntityOperationSignaled(signal) => {
            send_signal(state, signal)?;
            Ok(EventKind::EntityOperationSignaled(signal.clone()))
        }
        EntityMessage::EntityOperationCalled(call) => {
            let called = send_call(state, instance, listener, call)?;
            Ok(EventKind::EntityOperationCalled(called))
        }
        EntityMessage::EntityLockRequested(request) => {
            if listener == Listener::Execution {
                open_section(state, instance, request, way)?;
            }
            Ok(EventKind::EntityLockRequested(request.clone()))
        }
        EntityMessage::EntityUnlockSent(unlock) => {
            release_one(state, instance, unlock)?;
            Ok(EventKind::EntityUnlockSent(unlock.clone()))
        }
    }
}

fn operation(state: &State, id: &EntityId, kind: EventKind) -> MessageBody {
    let event = Box::new(event(state.at, kind));
    MessageBody::EntityOperation(EntityOperation { entity: id.as_str().to_owned(), event })
}

fn send_signal(state: &mut State, signal: &EntityOperationSignaled) -> Loaded<()> {
    let Ok(id) = target(state.cluster_version, signal.target_instance_id.as_ref()) else { return Ok(()) };
    let message = operation(state, &id, EventKind::EntityOperationSignaled(signal.clone()));
    state.send(id.as_instance(), message)
}

/// Sends a call and returns its recorded form. That names the execution to reply to, which some SDKs omit.
fn send_call(
    state: &mut State,
    instance: &mut Instance,
    listener: Listener,
    call: &EntityOperationCalled,
) -> Loaded<EntityOperationCalled> {
    let called = EntityOperationCalled {
        parent_instance_id: Some(instance.id.as_str().to_owned()),
        parent_execution_id: Some(instance.row.execution.as_str().to_owned()),
        ..call.clone()
    };
    instance.row.open_calls += u32::from(listener == Listener::Execution);
    match target(state.cluster_version, call.target_instance_id.as_ref()) {
        Ok(id) => {
            let message = operation(state, &id, EventKind::EntityOperationCalled(called.clone()));
            state.send(id.as_instance(), message)?;
        }
        Err(failure) => {
            let failed = outcome(&call.request_id, None, Some(failure));
            record_reply(state, instance, failed)?;
        }
    }
    Ok(called)
}

fn outcome(request: &str, output: Option<String>, failure: Option<FailureDetails>) -> EventKind {
    let request_id = request.to_owned();
    match failure {
        Some(failure) => EventKind::EntityOperationFailed(EntityOperationFailed {
            request_id,
            failure_details: Some(failure),
        }),
        None => EventKind::EntityOperationCompleted(EntityOperationCompleted { request_id, output }),
    }
}

fn record_reply(state: &mut State, instance: &mut Instance, outcome: EventKind) -> Loaded<()> {
    instance.row.open_calls = instance.row.open_calls.saturating_sub(1);
    let outcome = event(state.at, outcome);
    state.push_inbox(instance, Addressee::Execution, &outcome)
}

/// Receives an entity's reply. A reply to an ended execution is dropped.
pub(in crate::partition::apply) fn receive_reply(state: &mut State, message: &EntityReplied) -> Loaded<()> {
    let instance = state.instance_named(&message.instance)?.filter(|instance| !instance.is_ended());
    let any = mutants::active(mutants::REPLY_TO_OLD_EXECUTION);
    let Some(mut instance) = instance.filter(|found| any || found.row.execution == message.execution) else {
        return Ok(());
    };
    let result = message.result.clone();
    record_reply(state, &mut instance, outcome(&message.request, result.output, result.failure))?;
    state.store(&mut instance)?;
    state.offer_turn(&instance);
    Ok(())
}

fn section_of(instance: &Instance, id: &str) -> Section {
    Section {
        instance: instance.id.as_str().to_owned(),
        execution: instance.row.execution.as_str().to_owned(),
        id: id.to_owned(),
    }
}

fn open_section(
    state: &mut State,
    instance: &mut Instance,
    request: &EntityLockRequested,
    way: LockRoute,
) -> Loaded<()> {
    let Ok(entities) = lock_set(state.cluster_version, request) else { return Ok(()) };
    let entities: Vec<String> = entities.into_iter().collect();
    let id = request.critical_section_id.clone();
    let section = section_of(instance, &id);
    if entities.is_empty() {
        let granted = granted(state, id);
        return state.push_inbox(instance, Addressee::Execution, &granted);
    }
    instance.row.section = Some(Box::new(OpenSection {
        id,
        entities: entities.clone(),
        granted: false,
        is_relocking: false,
        way: way.into(),
    }));
    state.send_lock_request(LockEntities { section, entities, position: 0, way: way.into() })
}

/// Requests the locks of a rewound instance again. `is_entered`: its history already has their grant.
pub(in crate::partition::apply) fn reopen_section(
    state: &mut State,
    instance: &mut Instance,
    request: &EntityLockRequested,
    is_entered: bool,
) -> Loaded<()> {
    open_section(state, instance, request, LockRoute::FromOrchestration)?;
    if let Some(section) = &mut instance.row.section {
        section.is_relocking = is_entered;
    }
    Ok(())
}

fn granted(state: &State, critical_section_id: String) -> HistoryEvent {
    event(state.at, EventKind::EntityLockGranted(EntityLockGranted { critical_section_id }))
}

/// Handles the grant of all of a section's locks. If the section is gone, they were cancelled.
pub(in crate::partition::apply) fn receive_grant(state: &mut State, message: &LocksGranted) -> Loaded<()> {
    let wanted = &message.section;
    let instance = state.instance_named(&wanted.instance)?.filter(|instance| !instance.is_ended());
    let Some(mut instance) = instance.filter(|found| found.row.execution == wanted.execution) else {
        return Ok(());
    };
    let waiting = instance.row.section.as_mut().filter(|open| open.id == wanted.id && !open.granted);
    let Some(section) = waiting else { return Ok(()) };
    section.granted = true;
    if !std::mem::take(&mut section.is_relocking) {
        let granted = granted(state, wanted.id.clone());
        state.push_inbox(&mut instance, Addressee::Execution, &granted)?;
    }
    state.store(&mut instance)?;
    state.offer_turn(&instance);
    Ok(())
}

fn release_one(state: &mut State, instance: &mut Instance, unlock: &EntityUnlockSent) -> Loaded<()> {
    let open = instance.row.section.as_mut().filter(|open| open.id == unlock.critical_section_id);
    let Some(section) = open else { return Ok(()) };
    if !section.granted {
        return release_section(state, instance);
    }
    let entity = canonical(state.cluster_version, unlock.target_instance_id.as_ref());
    let Some(position) = section.entities.iter().position(|held| *held == entity) else { return Ok(()) };
    section.entities.remove(position);
    if section.entities.is_empty() {
        instance.row.section = None;
    }
    let section = section_of(instance, &unlock.critical_section_id);
    locking::unlock(state, &entity, &section)
}

/// Ends the execution's critical section, releasing its held and requested locks.
pub(in crate::partition::apply) fn release_section(state: &mut State, instance: &mut Instance) -> Loaded<()> {
    let Some(open) = instance.row.section.take() else { return Ok(()) };
    if mutants::active(mutants::LOCK_KEPT_AFTER_THE_END) {
        return Ok(());
    }
    let section = section_of(instance, &open.id);
    if open.granted {
        return open.entities.iter().try_for_each(|entity| locking::unlock(state, entity, &section));
    }
    locking::cancel(state, LockEntities { section, entities: open.entities, position: 0, way: open.way })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_set_succeeds_at_the_limit_and_fails_above_it() {
        let locked = |count: usize| {
            let ids = (0..count).map(|number| format!("@counter@{number}"));
            lock_set(
                crate::cluster_version::CLUSTER_VERSION,
                &EntityLockRequested { lock_set: ids.collect(), ..EntityLockRequested::default() },
            )
        };
        assert_eq!(locked(limits::LOCK_SET_MAX).map(|set| set.len()), Ok(limits::LOCK_SET_MAX));
        let refused = locked(limits::LOCK_SET_MAX + 1).expect_err("one too many");
        assert_eq!(refused.error_type, INVALID_SECTION);
    }
}
