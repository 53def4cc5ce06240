//! An execution's committed events, in append-only chunks.
//!
//! A chunk encodes each `HistoryEvent` as field 3 of `OrchestratorRequest` (`pastEvents`), so it is
//! copied into a work item unchanged. Display-only events use field 15, which that message lacks;
//! the head records whether there are any.

use std::collections::BTreeSet;

use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::decode_varint;

use crate::event::{HistoryEvent, visit_event};
use crate::limits;
use crate::partition::state::instances::{Instance, InstanceRow};
use crate::partition::state::past::appended_chunk;
use crate::partition::state::payloads::{PayloadRow, put_in_place};
use crate::partition::state::{State, keys};
use crate::payload::{has_reference, whole_bytes};
use crate::rows::{Key, Loaded, Transaction};
use crate::wire;

/// Field 3, length-delimited: an event that workers are sent.
pub(crate) const VISIBLE_TAG: u8 = 0x1a;
/// Field 15, length-delimited: a display-only event.
pub(crate) const HIDDEN_TAG: u8 = 0x7a;

/// Where the history ends.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct HistoryHead {
    #[prost(uint32, tag = "1")]
    chunks: u32,
    #[prost(uint64, tag = "2")]
    events: u64,
    /// Bytes of all chunks.
    #[prost(uint64, tag = "3")]
    bytes: u64,
    /// Bytes of the last chunk.
    #[prost(uint32, tag = "4")]
    tail_bytes: u32,
    /// Some events are display-only.
    #[prost(bool, tag = "5")]
    pub(super) hidden: bool,
    /// Events that reference out-of-line payloads or hold packed texts.
    #[prost(uint32, tag = "6")]
    pub(super) naming: u32,
}

impl HistoryHead {
    pub(crate) fn chunks(self) -> u32 {
        self.chunks
    }

    pub(crate) fn events(self) -> u64 {
        self.events
    }

    pub(crate) fn bytes(self) -> u64 {
        self.bytes
    }

    /// Splits off and counts the events for the last chunk: as many as it takes to reach `remaining` bytes.
    fn fill<'a>(&mut self, events: &mut &'a [u8], remaining: usize, has_references: bool) -> &'a [u8] {
        let all = *events;
        while all.len() - events.len() < remaining
            && let Some(tag) = events.split_off_first()
        {
            let event = wire::take_delimited(events).expect("an addition holds whole events");
            self.hidden |= *tag == HIDDEN_TAG;
            self.naming = self.naming.saturating_add(u32::from(has_references && has_reference(event)));
            self.events += 1;
        }
        let (taken, _) = all.split_at(all.len() - events.len());
        self.bytes += taken.len() as u64;
        taken
    }
}

/// Who an event is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    /// Sent to workers and displayed.
    All,
    /// For display only; not sent to workers.
    People,
}

impl Audience {
    fn field(self) -> u32 {
        let tag = match self {
            Self::All => VISIBLE_TAG,
            Self::People => HIDDEN_TAG,
        };
        u32::from(tag >> 3)
    }
}

/// Events to append to the history, in order, encoded as in a chunk.
#[derive(Debug)]
pub(crate) struct Addition(Vec<u8>);

impl Default for Addition {
    /// Has room for a typical turn.
    fn default() -> Self {
        Self(Vec::with_capacity(512))
    }
}

impl Addition {
    pub(crate) fn push(&mut self, event: &HistoryEvent) {
        self.push_for(Audience::All, event);
    }

    pub(crate) fn push_hidden(&mut self, event: &HistoryEvent) {
        self.push_for(Audience::People, event);
    }

    pub(crate) fn push_for(&mut self, audience: Audience, event: &HistoryEvent) {
        wire::put_nested(&mut self.0, audience.field(), |out| event.encode_raw(out));
    }

    /// The events added so far that workers see.
    pub(crate) fn events(&self) -> impl Iterator<Item = HistoryEvent> {
        wire::repeated(&self.0, Audience::All.field()).filter_map(|event| HistoryEvent::decode(event).ok())
    }

    /// Adds the event that `encode` writes.
    pub(crate) fn push_with(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        wire::put_nested(&mut self.0, Audience::All.field(), encode);
    }

    pub(crate) fn push_bytes(&mut self, event: &[u8]) {
        put_event(&mut self.0, Audience::All, event);
    }
}

impl Instance {
    /// The key of the history's only chunk, if that chunk is not full.
    pub(crate) fn short_history(&self) -> Option<Key> {
        let head = self.row.history?;
        let is_short = head.chunks == 1 && (head.tail_bytes as usize) < limits::CHUNK_BYTES;
        is_short.then(|| keys::history(self.row.number, 0))
    }
}

impl State<'_> {
    /// All events of the execution.
    pub(crate) fn whole_history(&self, instance: &Instance) -> Loaded<Vec<(Audience, HistoryEvent)>> {
        let number = instance.row.number;
        let chunks = 0..instance.row.history.unwrap_or_default().chunks;
        self.tx.want(chunks.clone().map(|chunk| keys::history(number, chunk)))?;
        let mut events = Vec::new();
        for chunk in chunks {
            let bytes = self.tx.bytes(&keys::history(number, chunk))?.unwrap_or_default();
            let read = read_chunk(&bytes).expect("a history chunk is read once when it is loaded");
            let decoded = |(audience, event)| Some((audience, HistoryEvent::decode(event).ok()?));
            events.extend(read.into_iter().filter_map(decoded));
        }
        Ok(events)
    }

    pub(crate) fn append_history(&mut self, instance: &mut Instance, addition: Addition) -> Loaded<()> {
        let number = instance.row.number;
        let head = instance.row.history.get_or_insert_default();
        let Addition(events) = addition;
        let (mut rest, has_references) = (events.as_slice(), has_reference(&events));
        while !rest.is_empty() {
            let is_open = head.chunks > 0 && (head.tail_bytes as usize) < limits::CHUNK_BYTES;
            head.chunks += u32::from(!is_open);
            let key = keys::history(number, head.chunks - 1);
            let mut tail: &[u8] = &[];
            if is_open {
                tail = self.tx.peek_bytes(&key)?.expect("HistoryIsWhole: the last chunk exists");
            }
            let added = head.fill(&mut rest, limits::CHUNK_BYTES.saturating_sub(tail.len()), has_references);
            let chunk = Bytes::from([tail, added].concat());
            head.tail_bytes = u32::try_from(chunk.len()).unwrap_or(u32::MAX);
            let chunk = appended_chunk(chunk, head.chunks);
            if is_open {
                self.tx.put_value(key, chunk)?;
            } else {
                self.tx.insert_value(key, chunk);
            }
        }
        Ok(())
    }
}

/// The events of a chunk, in order, or an error message if it is malformed.
pub(crate) fn read_chunk(chunk: &Bytes) -> Result<Vec<(Audience, Bytes)>, String> {
    let mut rest = chunk.clone();
    let mut events = Vec::new();
    while rest.has_remaining() {
        let audience = match rest.get_u8() {
            VISIBLE_TAG => Audience::All,
            HIDDEN_TAG => Audience::People,
            tag => return Err(format!("a history chunk holds field tag {tag:#x}")),
        };
        let length = decode_varint(&mut rest).map_err(|error| error.to_string())?;
        let length = usize::try_from(length).ok().filter(|length| *length <= rest.remaining());
        let length = length.ok_or_else(|| "a history chunk ends inside an event".to_owned())?;
        events.push((audience, rest.split_to(length)));
    }
    Ok(events)
}

/// The size of the whole history, with its out-of-line payloads.
pub(crate) fn full_bytes(tx: &Transaction, row: &InstanceRow) -> Loaded<u64> {
    match row.history.unwrap_or_default() {
        HistoryHead { naming: 0, bytes, .. } => Ok(bytes),
        HistoryHead { chunks, .. } => {
            let mut chunks = (0..chunks).map(|chunk| keys::history(row.number, chunk));
            tx.want(chunks.clone())?;
            chunks.try_fold(0, |sum, key| Ok(sum + whole_bytes(&tx.bytes(&key)?.unwrap_or_default()) as u64))
        }
    }
}

/// A chunk with its payload references resolved. Other events are copied unchanged.
pub(super) fn chunk_in_full(tx: &Transaction, chunk: &Bytes) -> Loaded<Bytes> {
    let mut full = Vec::with_capacity(whole_bytes(chunk));
    for (audience, event) in read_chunk(chunk).expect("a history chunk is read once when it is loaded") {
        put_event(&mut full, audience, &event_in_full(tx, event)?);
    }
    Ok(Bytes::from(full))
}

/// Requests all referenced payloads at once, to avoid one miss each.
pub(super) fn want_named(tx: &Transaction, stored: &[Bytes]) -> Loaded<()> {
    let named: BTreeSet<_> =
        stored.iter().flat_map(|it| crate::payload::references(it)).map(|it| it.hash).collect();
    tx.want(named.iter().map(|hash| keys::payload(*hash)))?;
    let mut parts = Vec::new();
    for hash in named {
        let row: PayloadRow = tx.get(&keys::payload(hash))?.unwrap_or_default();
        parts.extend((0..row.parts).map(|part| keys::payload_part(hash, part)));
    }
    tx.want(parts)
}

/// [`event_in_full`] for each.
pub(crate) fn events_in_full(tx: &Transaction, events: Vec<Bytes>) -> Loaded<Vec<Bytes>> {
    want_named(tx, &events)?;
    events.into_iter().map(|event| event_in_full(tx, event)).collect()
}

/// An encoded event with its payload references resolved.
fn event_in_full(tx: &Transaction, event: Bytes) -> Loaded<Bytes> {
    if !has_reference(&event) {
        return Ok(event);
    }
    let Ok(mut decoded) = HistoryEvent::decode(event.clone()) else { return Ok(event) };
    visit_event(&mut decoded, &mut |text| put_in_place(tx, text))?;
    Ok(Bytes::from(decoded.encode_to_vec()))
}

pub(super) fn put_event(chunk: &mut Vec<u8>, audience: Audience, event: &[u8]) {
    wire::put_bytes(chunk, audience.field(), event);
}
