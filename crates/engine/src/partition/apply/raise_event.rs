//! Appends an external event to the inbox of an unfinished instance. A failed instance keeps it for a rewind, and
//! other ended ones drop it.
//!
//! The worker matches event names.

use crate::event::{EventKind, EventRaised, HistoryEvent};
use crate::limits;
use crate::partition::StatusName;
use crate::partition::apply::{event, start_orchestration};
use crate::partition::command::{BufferedEvent, RESET_SINCE, RaiseEvent};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::state::State;
use crate::partition::state::history::Addition;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::partition::state::values::Value;
use crate::rows::Loaded;
use crate::wire;

/// Replies [`Reply::Started`] if the command created the instance.
pub(super) fn apply(state: &mut State, command: &RaiseEvent) -> Loaded<Reply> {
    let start = command.or_start.as_deref().map(|it| start_orchestration::apply(state, it)).transpose()?;
    let reply = raise(state, command)?;
    Ok(start.filter(|it| matches!(it, Reply::Started { .. })).unwrap_or(reply))
}

fn raise(state: &mut State, command: &RaiseEvent) -> Loaded<Reply> {
    let Some(mut instance) = state.instance_named(&command.instance)? else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    if instance.row.inbox.is_some_and(|inbox| inbox.length() >= limits::INBOX_EVENTS_MAX) {
        return Ok(Reply::Refused(Refusal::InboxFull));
    }
    let raised = EventRaised { name: command.name.clone(), input: command.input.clone() };
    let raised = event(state.at, EventKind::EventRaised(raised));
    deliver(state, &mut instance, &raised, Sender::Client)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    Client,
    Orchestration,
}

/// Queues the event behind those that a reset withholds. `None` if it need not wait.
fn withhold(
    state: &mut State,
    instance: &mut Instance,
    raised: &HistoryEvent,
    sender: Sender,
) -> Loaded<Option<Reply>> {
    let is_dropped = matches!(instance.status().shown(), StatusName::Completed | StatusName::Terminated);
    if is_dropped || !instance.row.has_value(Value::Redelivery) {
        return Ok(None);
    }
    let (mut record, Some(event)) = (state.redelivery(instance)?, BufferedEvent::of(raised)) else {
        return Ok(None);
    };
    // A repeated child may need a response to its event before it can finish.
    if !record.events.iter().any(|it| sender == Sender::Client || it.name == event.name) {
        return Ok(None);
    }
    record.events.push(event);
    if prost::Message::encoded_len(&record) as u64 > limits::REWIND_BYTES_MAX {
        return Ok((sender == Sender::Client).then_some(Reply::Refused(Refusal::InboxFull)));
    }
    state.set_redelivery(instance, record)?;
    state.store(instance)?;
    Ok(Some(Reply::Done))
}

pub(super) fn deliver(
    state: &mut State,
    instance: &mut Instance,
    raised: &HistoryEvent,
    sender: Sender,
) -> Loaded<Reply> {
    if let Some(reply) = withhold(state, instance, raised, sender)? {
        return Ok(reply);
    }
    let history = instance.row.history.unwrap_or_default().bytes();
    if !instance.is_ended() {
        state.push_inbox(instance, Addressee::Instance, raised)?;
    } else if instance.status().shown() != StatusName::Failed
        || state.cluster_version < RESET_SINCE
        || history > limits::REWIND_BYTES_MAX
    {
        return Ok(Reply::Unchanged);
    } else if history + wire::delimited_len(prost::Message::encoded_len(raised)) as u64
        > limits::REWIND_BYTES_MAX
    {
        return Ok(Reply::Refused(Refusal::InboxFull));
    } else {
        let mut addition = Addition::default();
        addition.push_hidden(raised);
        state.append_history(instance, addition)?;
    }
    state.store(instance)?;
    state.offer_turn(instance);
    Ok(Reply::Done)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message as _;

    use super::*;
    use crate::id::{InstanceId, LogId};
    use crate::partition::state::instances::InstanceRow;
    use crate::partition::state::keys;
    use crate::partition::state::queue::{QueueChunk, QueueHead};
    use crate::partition::state::status::{Running, Status};
    use crate::rows::WorkingSet;
    use crate::time::Timestamp;

    /// The reply to an event when `waiting` events are already queued. Only the last chunk is read.
    fn raised(waiting: u32) -> Reply {
        let head = QueueHead::of_length(waiting);
        let mut instance = Instance::from_row(InstanceId::trusted("a"), InstanceRow::default().into());
        instance.row.inbox = Some(head);
        instance.row.status = Some(Status::Running(Running {}));
        let mut rows = WorkingSet::new();
        let tail = keys::inbox(instance.row.life, head.chunks().end - 1);
        rows.load(tail, Some(Bytes::from(QueueChunk::default().encode_to_vec()))).expect("a chunk");
        let row = Bytes::from(instance.row.encode_to_vec());
        rows.load(keys::instance(&instance.id), Some(row)).expect("a row");
        let command = RaiseEvent { instance: "a".to_owned(), name: "go".to_owned(), ..RaiseEvent::default() };
        loop {
            let id = LogId { term: 1, index: 1 };
            let result =
                State::begin(&rows, id, Timestamp::ZERO).and_then(|mut state| apply(&mut state, &command));
            match result {
                Ok(reply) => return reply,
                Err(needs) => needs.keys.into_iter().for_each(|key| rows.load(key, None).expect("absent")),
            }
        }
    }

    #[test]
    fn an_inbox_accepts_events_up_to_its_limit() {
        assert_eq!(raised(limits::INBOX_EVENTS_MAX - 1), Reply::Done);
        assert_eq!(raised(limits::INBOX_EVENTS_MAX), Reply::Refused(Refusal::InboxFull));
    }
}
