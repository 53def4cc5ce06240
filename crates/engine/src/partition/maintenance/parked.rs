//! Messages that a recovery took out of the outbox, because it is unknown whether their receiver has them.

use super::Sequences;
use crate::id::PartitionId;
use crate::partition::command::{Message, MessageBody};
use crate::partition::effect::Reply;
use crate::partition::state::{State, keys};
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Row, Transaction, WorkingSet, decode};

pub(crate) const PARKED: u8 = 0x64;

/// Identifies a parked message within its sender. Sequence numbers continue across lineages.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ParkedId {
    /// The receiving partition.
    #[prost(uint32, tag = "1")]
    pub to: u32,
    /// The sequence number that the message had.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ParkedRow {
    #[prost(message, required, tag = "1")]
    pub(crate) id: ParkedId,
    #[prost(message, required, tag = "2")]
    pub(crate) message: Message,
}

impl Row for ParkedRow {}

/// A parked message without its payload.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ParkedMessage {
    /// Its id.
    #[prost(message, required, tag = "1")]
    pub id: ParkedId,
    /// What it does, such as `start-child`.
    #[prost(string, tag = "2")]
    pub kind: String,
    /// The instance or entity that it concerns.
    #[prost(string, tag = "3")]
    pub target: String,
}

/// Removes a parked message.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ResolveParked {
    /// The message.
    #[prost(message, required, tag = "1")]
    pub id: ParkedId,
    /// Send it under a new sequence number instead of dropping it.
    #[prost(bool, tag = "2")]
    pub resend: bool,
}

fn key(id: ParkedId) -> Key {
    KeyBuilder::table(PARKED).small(id.to).number(id.sequence).key()
}

pub(super) fn park(state: &mut State, to: PartitionId, sequences: Sequences) -> Loaded<()> {
    state.each(sequences.first..=sequences.last, |state, sequence| {
        let Some(message) = state.tx.get(&keys::outbox(to, sequence))? else { return Ok(()) };
        let id = ParkedId { to: to.0, sequence };
        state.tx.put(key(id), &ParkedRow { id, message })
    })
}

pub(super) fn resolve(state: &mut State, command: ResolveParked) -> Loaded<Reply> {
    let Some(row) = state.tx.get::<ParkedRow>(&key(command.id))? else { return Ok(Reply::Unchanged) };
    state.tx.remove(key(command.id))?;
    if let Some(body) = row.message.body.filter(|_| command.resend) {
        state.send_to(PartitionId(command.id.to), body)?;
    }
    Ok(Reply::Done)
}

/// A page of the parked messages after `after`, ordered by receiver and sequence number.
pub fn parked_messages(rows: &WorkingSet, after: ParkedId) -> Result<Vec<ParkedMessage>, Needs> {
    const PAGE: usize = 128;
    let range = Range { from: key(after).next(), ..Range::all(KeyBuilder::table(PARKED), PAGE) };
    let summary = |(_, bytes)| {
        let ParkedRow { id, message } = decode(&bytes);
        let (kind, target) = message.body.map_or(("unknown", String::new()), describe);
        ParkedMessage { id, kind: kind.to_owned(), target }
    };
    Ok(Transaction::new(rows).range(&range)?.into_iter().map(summary).collect())
}

fn describe(body: MessageBody) -> (&'static str, String) {
    match body {
        MessageBody::StartChild(it) => ("start-child", it.instance),
        MessageBody::ChildEnded(it) => ("child-result", it.parent.instance),
        MessageBody::SendEvent(it) => ("event", it.instance),
        MessageBody::TerminateInstance(it) => ("terminate", it.instance),
        MessageBody::PurgeInstance(it) => ("purge", it.instance),
        MessageBody::ForgetChild(it) => ("child-removed", it.parent.instance),
        MessageBody::ForwardEvents(it) => ("forward-events", it.instance),
        MessageBody::RewindChild(it) => ("rewind-child", it.start.instance),
        MessageBody::EntityOperation(it) => ("entity-operation", it.entity),
        MessageBody::EntityReplied(it) => ("entity-result", it.instance),
        MessageBody::LockEntities(it) => ("lock", it.section.instance),
        MessageBody::LocksGranted(it) => ("locks-granted", it.section.instance),
        MessageBody::UnlockEntity(it) => ("unlock", it.entity),
        MessageBody::CancelLocks(it) => ("cancel-locks", it.request.section.instance),
        MessageBody::StartDetached(it) => ("start", it.instance),
    }
}
