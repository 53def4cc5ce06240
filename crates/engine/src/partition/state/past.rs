//! A history as workers receive it: without display-only events and, if it is long, without the inputs of its tasks.
//!
//! A full chunk never changes, so it is filtered and measured once while it stays in the working set.

use std::sync::OnceLock;

use bytes::Bytes;
use prost::Message as _;

use crate::event::{EventKind, HistoryEvent, INPUT_OMITTED, kind_in};
use crate::limits::CHUNK_BYTES;
use crate::partition::state::history::{
    Audience, HistoryHead, VISIBLE_TAG, chunk_in_full, put_event, want_named,
};
use crate::partition::state::instances::InstanceRow;
use crate::partition::state::keys;
use crate::payload::{has_reference, names_payload, whole_bytes};
use crate::rows::{Loaded, Transaction, Value};
use crate::wire;

/// A shorter history is sent unchanged, because copying it is cheaper than filtering it.
const TRIMMED_HISTORY_BYTES_MIN: usize = 64 << 10;
/// A shorter event is not worth decoding.
const TRIMMED_EVENT_BYTES_MIN: usize = 256;
/// `HistoryEvent` field numbers of scheduled activities and sub-orchestrations, and of entity signals and calls.
const REQUEST_KINDS: [u32; 4] = [6, 9, 23, 24];

/// Whether a long history includes the inputs of the tasks that it started. No published SDK reads them in replay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TaskInputs {
    Included,
    Omitted,
}

/// The first chunks of a history are cheap to prepare again, and most histories have no more.
const PLAIN_CHUNKS: u32 = 8;

/// Events for a worker. Their texts may be packed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Past<T = Vec<Bytes>> {
    pub(crate) events: T,
    /// Their size with all values.
    pub(crate) bytes: usize,
    /// Whether they refer to large payloads.
    names_payloads: bool,
}

/// A chunk with and without the inputs of its tasks.
type Notes = [OnceLock<Past<Bytes>>; 2];

/// The row of a chunk that a turn needs again.
pub(crate) fn loaded_chunk(chunk: Bytes) -> Value {
    if chunk.len() < CHUNK_BYTES { chunk.into() } else { Value::annotated::<Notes>(chunk) }
}

/// The row of the last of so many chunks.
pub(super) fn appended_chunk(chunk: Bytes, chunks: u32) -> Value {
    if chunks <= PLAIN_CHUNKS { chunk.into() } else { loaded_chunk(chunk) }
}

/// Its large payloads are not loaded yet: see [`Past::resolve`].
pub(crate) fn past(tx: &Transaction, row: &InstanceRow, inputs: TaskInputs) -> Loaded<Past> {
    let head = row.history.unwrap_or_default();
    let chunks = (0..head.chunks()).map(|chunk| keys::history(row.number, chunk));
    if head.chunks() > 1 {
        tx.want(chunks.clone())?;
    }
    let collect = |inputs| {
        let mut past = Past { events: Vec::with_capacity(chunks.len()), ..Past::default() };
        for key in chunks.clone() {
            let Some((chunk, notes)) = tx.annotated::<Notes>(&key)? else { continue };
            let prepare = || prepare(chunk, head, inputs);
            let note =
                notes.map(|[with, without]| if inputs == TaskInputs::Included { with } else { without });
            let chunk = note.map_or_else(prepare, |note| note.get_or_init(prepare).clone());
            past.events.push(chunk.events);
            past.bytes = past.bytes.saturating_add(chunk.bytes);
            past.names_payloads |= chunk.names_payloads;
        }
        Ok(past)
    };
    let whole: Past = collect(TaskInputs::Included)?;
    if inputs == TaskInputs::Omitted && whole.bytes >= TRIMMED_HISTORY_BYTES_MIN {
        collect(inputs)
    } else {
        Ok(whole)
    }
}

impl Past {
    pub(crate) fn names_payloads(&self) -> bool {
        self.names_payloads
    }

    /// Loads its large payloads and unpacks its texts.
    pub(crate) fn resolve(&mut self, tx: &Transaction) -> Loaded<()> {
        want_named(tx, &self.events)?;
        for chunk in self.events.iter_mut().filter(|chunk| has_reference(chunk)) {
            *chunk = chunk_in_full(tx, chunk)?;
        }
        self.bytes = self.events.iter().map(Bytes::len).sum();
        Ok(())
    }
}

fn prepare(chunk: &Bytes, head: HistoryHead, inputs: TaskInputs) -> Past<Bytes> {
    let has_references = head.naming > 0;
    let is_filtered = head.hidden || inputs == TaskInputs::Omitted;
    let events = if is_filtered { filtered(chunk, inputs, has_references) } else { chunk.clone() };
    let bytes = if has_references { whole_bytes(&events) } else { events.len() };
    Past { names_payloads: bytes > events.len() && names_payload(&events), bytes, events }
}

fn filtered(chunk: &Bytes, inputs: TaskInputs, has_references: bool) -> Bytes {
    let (mut rest, mut kept) = (&chunk[..], Vec::with_capacity(chunk.len()));
    while let Some(tag) = rest.split_off_first() {
        let event = wire::take_delimited(&mut rest).expect("a history chunk is read once when it is loaded");
        let may_be_large = has_references || event.len() >= TRIMMED_EVENT_BYTES_MIN;
        let shorter = if inputs == TaskInputs::Omitted && may_be_large { without_input(event) } else { None };
        if *tag == VISIBLE_TAG {
            put_event(&mut kept, Audience::All, shorter.as_deref().unwrap_or(event));
        }
    }
    if kept == *chunk { chunk.clone() } else { kept.into() }
}

/// An encoded event as a long history sends it to workers. `None` unless the event started a task with an input.
pub fn without_input(event: &[u8]) -> Option<Vec<u8>> {
    kind_in(event).filter(|(kind, _)| REQUEST_KINDS.contains(kind))?;
    let mut event = HistoryEvent::decode(event).ok()?;
    let input = match &mut event.kind {
        Some(EventKind::TaskScheduled(it)) => &mut it.input,
        Some(EventKind::SubOrchestrationInstanceCreated(it)) => &mut it.input,
        Some(EventKind::EntityOperationSignaled(it)) => &mut it.input,
        Some(EventKind::EntityOperationCalled(it)) => &mut it.input,
        Some(_) | None => return None,
    };
    input.take()?;
    let mut shorter = event.encode_to_vec();
    shorter.extend(INPUT_OMITTED);
    Some(shorter)
}
