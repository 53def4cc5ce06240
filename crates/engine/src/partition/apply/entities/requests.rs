//! Client requests to signal or call an entity, or to repair it manually.

use crate::event::{EntityOperationCalled, EventKind, HistoryEvent};
use crate::limits;
use crate::partition::apply::entities::{Arrival, arrive, receive};
use crate::partition::command::{EntityOperation, ReleaseLock, ResumeEntity, SignalEntity, StopEntity};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::state::State;
use crate::partition::state::entities::mailbox::CLIENT;
use crate::rows::Loaded;

pub(in crate::partition::apply) fn signal(state: &mut State, command: &SignalEntity) -> Loaded<Reply> {
    let operation = EntityOperation { entity: command.entity.clone(), event: command.event.clone() };
    Ok(match arrive(state, &operation, limits::MAILBOX_LENGTH_MAX)? {
        Arrival::Waits => Reply::Done,
        Arrival::Full => Reply::Refused(Refusal::MailboxFull),
    })
}

/// Queues the operation as a call from [`CLIENT`], so that it fails wherever an orchestration's call would.
pub(in crate::partition::apply) fn call(
    state: &mut State,
    command: &SignalEntity,
    fingerprint: Option<u64>,
) -> Loaded<Reply> {
    let request = command.request.as_ref().filter(|it| !it.is_from_gateway());
    let (Some(request), Some(EventKind::EntityOperationSignaled(sent))) = (request, &command.event.kind)
    else {
        return signal(state, command);
    };
    if state.entity_named(&command.entity)?.is_some_and(|it| it.backlog() >= limits::MAILBOX_LENGTH_MAX) {
        return Ok(Reply::Refused(Refusal::MailboxFull));
    }
    let called = EntityOperationCalled {
        request_id: sent.request_id.clone(),
        operation: sent.operation.clone(),
        scheduled_time: None,
        input: sent.input.clone(),
        parent_instance_id: Some(CLIENT.to_owned()),
        parent_execution_id: Some(request.source.clone()),
        target_instance_id: sent.target_instance_id.clone(),
    };
    let kind = Some(EventKind::EntityOperationCalled(called));
    let event = Box::new(HistoryEvent { event_id: -1, timestamp: None, kind });
    state.await_result(request, fingerprint)?;
    receive(state, &EntityOperation { entity: command.entity.clone(), event })?;
    Ok(Reply::Done)
}

pub(in crate::partition::apply) fn release_lock(state: &mut State, command: &ReleaseLock) -> Loaded<Reply> {
    let Some(mut entity) = state.entity_named(&command.entity)? else { return Ok(Reply::Unchanged) };
    if !state.release_lock(&mut entity, &command.section)? {
        return Ok(Reply::Unchanged);
    }
    state.settle(entity)?;
    Ok(Reply::Done)
}

pub(in crate::partition::apply) fn stop(state: &mut State, command: &StopEntity) -> Loaded<Reply> {
    let cancelled = state.cancel_operations(&command.entity, &command.cancel)?;
    Ok(if state.set_stopped(&command.entity, true)? || cancelled { Reply::Done } else { Reply::Unchanged })
}

pub(in crate::partition::apply) fn resume(state: &mut State, command: &ResumeEntity) -> Loaded<Reply> {
    let was_stopped = state.set_stopped(&command.entity, false)?;
    let Some(mut entity) = state.entity_named(&command.entity)? else {
        return Ok(if was_stopped { Reply::Done } else { Reply::Refused(Refusal::InstanceNotFound) });
    };
    if entity.row.stuck.take().is_none() {
        return Ok(if was_stopped { Reply::Done } else { Reply::Unchanged });
    }
    state.meta.stuck_entities = state.meta.stuck_entities.saturating_sub(1);
    entity.row.sifting = false;
    state.settle(entity)?;
    Ok(Reply::Done)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message as _;

    use super::*;
    use crate::event::EntityOperationSignaled;
    use crate::id::{EntityId, LogId};
    use crate::partition::command::MessageBody;
    use crate::partition::state::entities::EntityRow;
    use crate::partition::state::keys;
    use crate::partition::state::queue::{QueueChunk, QueueHead};
    use crate::rows::{Needs, WorkingSet};
    use crate::time::Timestamp;

    const ENTITY: &str = "@counter@a";

    /// An entity with `length` queued items. Only the last chunk is read.
    fn waiting(length: u32) -> WorkingSet {
        let mut rows = WorkingSet::new();
        let id = EntityId::trusted(ENTITY);
        let head = QueueHead::of_length(length);
        let tail = keys::of(keys::MAILBOX, 1).small(head.chunks().end - 1).key();
        let row =
            EntityRow { number: 1, ahead_number: 2, turn: 1, waiting: Some(head), ..Default::default() };
        rows.load(keys::entity(&id), Some(Bytes::from(row.encode_to_vec()))).expect("a row");
        rows.load(tail, Some(Bytes::from(QueueChunk::default().encode_to_vec()))).expect("a chunk");
        rows
    }

    fn submit<T>(
        rows: &mut WorkingSet,
        act: impl Fn(&mut State) -> Result<T, Needs>,
    ) -> (T, Vec<MessageBody>) {
        loop {
            let id = LogId { term: 1, index: 1 };
            let result = State::begin(rows, id, Timestamp::ZERO).and_then(|mut state| {
                let answer = act(&mut state)?;
                Ok((answer, state.sent_messages()))
            });
            match result {
                Ok(answer) => return answer,
                Err(needs) => needs.keys.into_iter().for_each(|key| rows.load(key, None).expect("absent")),
            }
        }
    }

    fn operation(kind: EventKind) -> EntityOperation {
        let event = Box::new(HistoryEvent { event_id: -1, timestamp: None, kind: Some(kind) });
        EntityOperation { entity: ENTITY.to_owned(), event }
    }

    #[test]
    fn a_mailbox_accepts_signals_up_to_its_limit() {
        let EntityOperation { entity, event } =
            operation(EventKind::EntityOperationSignaled(EntityOperationSignaled::default()));
        let command = SignalEntity { entity, request: None, event, is_call: false, caller: String::new() };
        let of = |length| submit(&mut waiting(length), |state| signal(state, &command)).0;
        assert_eq!(of(limits::MAILBOX_LENGTH_MAX - 1), Reply::Done);
        assert_eq!(of(limits::MAILBOX_LENGTH_MAX), Reply::Refused(Refusal::MailboxFull));
    }

    #[test]
    fn a_full_mailbox_fails_calls_but_accepts_internal_signals() {
        let call = operation(EventKind::EntityOperationCalled(EntityOperationCalled {
            parent_instance_id: Some("a".to_owned()),
            parent_execution_id: Some("e".to_owned()),
            ..Default::default()
        }));
        let inside = operation(EventKind::EntityOperationSignaled(EntityOperationSignaled::default()));
        let of = |operation: &EntityOperation, length| {
            submit(&mut waiting(length), |state| receive(state, operation)).1
        };
        assert_eq!(of(&call, limits::MAILBOX_LENGTH_MAX - 1), []);
        let refused = of(&call, limits::MAILBOX_LENGTH_MAX);
        let Some(MessageBody::EntityReplied(replied)) = refused.first() else { panic!("{refused:?}") };
        let failure = replied.result.failure.as_ref().expect("a failure");
        assert_eq!(failure.error_type, "EntityMailboxFull");
        assert_eq!(of(&inside, limits::MAILBOX_LENGTH_MAX), []);
    }
}
