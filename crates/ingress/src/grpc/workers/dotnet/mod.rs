//! Translates the .NET SDK's legacy entity protocol, which uses events with JSON data.
//!
//! The package for Azure's scheduler converts these events to entity messages itself; the plain package does
//! not. They are converted here, so the log and the engine see one form.
//!
//! Both packages read entity responses. Only one reads entity requests in a history, so both are given the
//! events that they sent; replay compares only their ids. An execution may therefore use either form, and
//! switch between them.
//!
//! Replay does compare the name of a scheduled signal, which holds its due time capped by a setting of the worker. The
//! server cannot know that name, so it omits distant signals from the history. The worker then requests them in every
//! turn, and the partition sends each once.

use std::time::Duration;

use bytes::Bytes;
use engine::event::{
    ActionKind, EntityLockRequested, EntityMessage, EntityOperationCalled, EntityOperationSignaled,
    EntityUnlockSent, EventKind, EventSent, HistoryEvent, SendEntityMessage, SendEvent, kind_in,
};
use engine::id::EntityId;
use engine::partition::command::QUIRKS_SINCE;
use engine::time::Timestamp;
use prost::Message;
use runtime::observe::rfc3339;
use serde::Deserialize;

use super::rewrite::{with_fields, with_past_events};

/// Event names. A scheduled request appends its due time, which its data also contains.
const REQUEST: &str = "op";
const REQUEST_LATER: &str = "op@";
const RELEASE: &str = "release";

/// Well below the default cap of three days, which counts from the start of the turn.
const DISTANT: Duration = Duration::from_secs(2 * 24 * 3_600);

/// `HistoryEvent.entityOperationSignaled`.
const SIGNALED: u32 = 23;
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
pub(in crate::grpc) fn work_item(item: Bytes, cluster_version: u32) -> Bytes {
    with_past_events(&item, |event| adapt(event, cluster_version)).map_or(item, Bytes::from)
}

/// Adapts an encoded `HistoryChunk` for .NET workers.
pub(in crate::grpc) fn chunk(chunk: Bytes, cluster_version: u32) -> Bytes {
    with_fields(&chunk, CHUNK_EVENTS, |event| adapt(event, cluster_version)).map_or(chunk, Bytes::from)
}

fn adapt(event: &[u8], cluster_version: u32) -> Option<Vec<u8>> {
    if cluster_version >= QUIRKS_SINCE && signal_delay(event).is_some_and(|delay| delay > DISTANT) {
        return Some(Vec::new());
    }
    as_sent(event)
}

/// The time from a recorded signal to its due time.
fn signal_delay(event: &[u8]) -> Option<Duration> {
    kind_in(event).filter(|(kind, _)| *kind == SIGNALED)?;
    let HistoryEvent { timestamp, kind, .. } = HistoryEvent::decode(event).ok()?;
    let Some(EventKind::EntityOperationSignaled(signal)) = kind else { return None };
    let due = signal.scheduled_time.filter(|_| !signal.request_id.is_empty())?;
    Some(Timestamp::from(due).since(timestamp?.into()))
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

#[cfg(test)]
mod tests;
