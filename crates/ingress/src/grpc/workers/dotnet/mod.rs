//! Translates the .NET SDK's legacy entity protocol, which uses events with JSON data.
//!
//! The package for Azure's scheduler converts these events to entity messages itself; the plain package does
//! not. They are converted here, so the log and the engine see one form.
//!
//! Both packages read entity responses. Only one reads entity requests in a history, so both are given the
//! events that they sent; replay compares only their ids. An execution may therefore use either form, and
//! switch between them.

use bytes::Bytes;
use engine::event::{
    ActionKind, EntityLockRequested, EntityMessage, EntityOperationCalled, EntityOperationSignaled,
    EntityUnlockSent, EventKind, EventSent, HistoryEvent, SendEntityMessage, SendEvent, kind_in,
};
use engine::id::EntityId;
use engine::time::Timestamp;
use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};
use runtime::observe::rfc3339;
use serde::Deserialize;

/// Event names. A scheduled request appends its due time, which its data also contains.
const REQUEST: &str = "op";
const REQUEST_LATER: &str = "op@";
const RELEASE: &str = "release";

/// `WorkItem.orchestratorRequest`, and its `pastEvents`.
const WORK_ITEM_TURN: u32 = 1;
const TURN_PAST: u32 = 3;
/// `HistoryChunk.events`.
const CHUNK_EVENTS: u32 = 1;
/// `HistoryEvent`'s `entityOperationCalled`, `entityLockRequested` and `entityUnlockSent`.
const UNREADABLE: [u32; 3] = [24, 27, 29];

/// An event's data. A lock release has only the id.
#[derive(Deserialize)]
struct Data {
    /// `None`: a request for locks.
    op: Option<String>,
    #[serde(default)]
    signal: bool,
    input: Option<String>,
    id: String,
    due: Option<String>,
    #[serde(default)]
    lockset: Vec<Locked>,
}

#[derive(Deserialize)]
struct Locked {
    name: String,
    key: String,
}

/// The entity message that an event encodes, if any.
pub(super) fn message(event: &SendEvent) -> Option<ActionKind> {
    let target = &event.instance.as_ref()?.instance_id;
    if !EntityId::is_meant(target) {
        return None;
    }
    let data: Data = serde_json::from_str(event.data.as_deref()?).ok()?;
    let target = Some(target.clone());
    let kind = if event.name == RELEASE {
        EntityMessage::EntityUnlockSent(EntityUnlockSent {
            critical_section_id: data.id,
            parent_instance_id: None,
            target_instance_id: target,
        })
    } else if event.name == REQUEST || event.name.starts_with(REQUEST_LATER) {
        request(data, target)?
    } else {
        return None;
    };
    Some(ActionKind::SendEntityMessage(SendEntityMessage { kind: Some(kind) }))
}

fn request(data: Data, target_instance_id: Option<String>) -> Option<EntityMessage> {
    let Data { op, signal, input, id: request_id, due, lockset } = data;
    let Some(operation) = op else {
        let lock_set = lockset.into_iter().map(|entity| format!("@{}@{}", entity.name, entity.key)).collect();
        let critical_section_id = request_id;
        let request = EntityLockRequested { critical_section_id, lock_set, ..EntityLockRequested::default() };
        return Some(EntityMessage::EntityLockRequested(request));
    };
    let due = match due {
        None => None,
        Some(text) => rfc3339::parse(&text).map(|(seconds, nanos)| Some(Timestamp::new(seconds, nanos)))?,
    };
    let scheduled_time = due.map(Into::into);
    Some(if signal {
        let signal = EntityOperationSignaled {
            request_id,
            operation,
            scheduled_time,
            input,
            target_instance_id,
            trace: None,
        };
        EntityMessage::EntityOperationSignaled(signal)
    } else {
        EntityMessage::EntityOperationCalled(EntityOperationCalled {
            request_id,
            operation,
            scheduled_time,
            input,
            target_instance_id,
            ..EntityOperationCalled::default()
        })
    })
}

/// Adapts an encoded `WorkItem` for .NET workers.
pub(in crate::grpc) fn work_item(item: Bytes) -> Bytes {
    let turn = |turn: &[u8]| with_fields(turn, TURN_PAST, as_sent);
    with_fields(&item, WORK_ITEM_TURN, turn).map_or(item, Bytes::from)
}

/// Adapts an encoded `HistoryChunk` for .NET workers.
pub(in crate::grpc) fn chunk(chunk: Bytes) -> Bytes {
    with_fields(&chunk, CHUNK_EVENTS, as_sent).map_or(chunk, Bytes::from)
}

/// Converts an entity event back to the event that the worker sent. `None` if it needs no conversion.
fn as_sent(event: &[u8]) -> Option<Vec<u8>> {
    kind_in(event).filter(|(kind, _)| UNREADABLE.contains(kind))?;
    let HistoryEvent { event_id, timestamp, kind } = HistoryEvent::decode(event).ok()?;
    let (target, name) = if let Some(EventKind::EntityOperationCalled(call)) = kind {
        (call.target_instance_id, REQUEST)
    } else if let Some(EventKind::EntityLockRequested(request)) = kind {
        (request.lock_set.into_iter().next(), REQUEST)
    } else if let Some(EventKind::EntityUnlockSent(unlock)) = kind {
        (unlock.target_instance_id, RELEASE)
    } else {
        return None;
    };
    let sent = EventSent { instance_id: target.unwrap_or_default(), name: name.to_owned(), input: None };
    let kind = Some(EventKind::EventSent(sent));
    Some(HistoryEvent { event_id, timestamp, kind }.encode_to_vec())
}

/// Applies `change` to the fields with this number and copies the rest. `None` if nothing changed.
fn with_fields(message: &[u8], number: u32, change: impl Fn(&[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let (mut out, mut copied, mut rest) = (Vec::new(), 0, message);
    while !rest.is_empty() {
        let begin = message.len() - rest.len();
        let (found, wire_type) = decode_key(&mut rest).ok()?;
        if found != number || wire_type != WireType::LengthDelimited {
            skip_field(wire_type, found, &mut rest, DecodeContext::default()).ok()?;
            continue;
        }
        let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let (field, behind) = rest.split_at_checked(length)?;
        rest = behind;
        if let Some(changed) = change(field) {
            out.extend_from_slice(&message[copied..begin]);
            encode_key(number, wire_type, &mut out);
            encode_varint(u64::try_from(changed.len()).ok()?, &mut out);
            out.extend_from_slice(&changed);
            copied = message.len() - rest.len();
        }
    }
    (copied > 0).then(|| {
        out.extend_from_slice(&message[copied..]);
        out
    })
}

#[cfg(test)]
mod tests;
