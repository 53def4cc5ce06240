//! Assembles `WorkItem` messages from stored bytes.
//!
//! History is stored in its wire format (`pastEvents`, field 3), so it is copied and never re-encoded.

mod packed;
mod past;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{BufMut, Bytes};
use engine::event::{EventKind, FailureDetails, HistoryEvent, kind_in};
use engine::id::{EntityId, Epoch, HubId, LogId};
use engine::partition::command::{
    Command, CompleteEntityBatch, MarkEntityStuck, MarkStuck, OperationResult, TokenEpoch,
};
use engine::partition::view;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use runtime::hex;

pub use self::packed::expanded;
pub use self::past::Past;
use super::matcher::Assignment;
use super::size::{HEADROOM_BYTES, ItemSize};
use super::token::{TEXT_BYTES_MAX, Task, TokenRef};
use crate::messages::Unavailable;

// Field numbers of `orchestrator_service.proto`.
const WORK_ITEM_ORCHESTRATOR: u32 = 1;
const WORK_ITEM_ACTIVITY: u32 = 2;
const WORK_ITEM_BATCH: u32 = 5;
const WORK_ITEM_TOKEN: u32 = 10;
const ORCHESTRATOR_INSTANCE: u32 = 1;
const ORCHESTRATOR_EXECUTION: u32 = 2;
const ORCHESTRATOR_NEW_EVENTS: u32 = 4;
const ORCHESTRATOR_STREAMING: u32 = 6;
const ORCHESTRATOR_TRACE: u32 = 8;
const BATCH_INSTANCE: u32 = 1;
const BATCH_EXECUTION: u32 = 2;
const BATCH_STATE: u32 = 3;
const BATCH_OPERATIONS: u32 = 4;
const ACTIVITY_NAME: u32 = 1;
const ACTIVITY_VERSION: u32 = 2;
const ACTIVITY_INPUT: u32 = 3;
const ACTIVITY_INSTANCE: u32 = 4;
const ACTIVITY_TASK: u32 = 5;
const ACTIVITY_TRACE: u32 = 6;
const ACTIVITY_TAGS: u32 = 7;
const EVENT_ENTITY_CALL: u32 = 24;

/// `entityParameters` (field 5) with a reorder window (field 1) of zero.
const ENTITY_PARAMETERS: [u8; 4] = [0x2a, 2, 0x0a, 0];
/// Bytes of the fields around an echoed token.
const ECHO_BYTES_MAX: usize = 32;

/// Work that has been built for a worker, and the epoch it was built in.
#[derive(Debug, Clone)]
pub enum Item {
    /// An orchestrator turn.
    Turn(view::Turn, Epoch),
    Activity(view::ActivityTask, Epoch),
    /// An entity's batch.
    Batch(view::Batch, Epoch),
}

/// A shorter history is sent inline even to workers that can stream it, because one message is cheaper than a call.
pub(super) const STREAMED_PAST_BYTES_MIN: usize = 1 << 20;

/// Counters of encoded and spliced data since process start.
#[derive(Debug, Default)]
pub struct Counts {
    turns: AtomicU64,
    activities: AtomicU64,
    batches: AtomicU64,
    operations: AtomicU64,
    bytes: AtomicU64,
    bytes_spliced: AtomicU64,
    events_new: AtomicU64,
}

/// A reading of [`Counts`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CountsView {
    /// Turns handed out.
    pub turns: u64,
    /// Activities handed out.
    pub activities: u64,
    /// Entity batches handed out.
    pub batches: u64,
    /// Operations in these batches.
    pub operations: u64,
    /// Total bytes of work items and streamed histories.
    pub bytes: u64,
    /// Of these, bytes of history copied as they are stored.
    pub bytes_spliced: u64,
    /// New events. Each is encoded only once, on arrival.
    pub events_new: u64,
}

impl Counts {
    /// Counts history bytes that a worker streamed.
    pub fn past_read(&self, bytes: usize) {
        add(&self.bytes, bytes);
        add(&self.bytes_spliced, bytes);
    }

    /// The current counter values.
    pub fn view(&self) -> CountsView {
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        CountsView {
            turns: of(&self.turns),
            activities: of(&self.activities),
            batches: of(&self.batches),
            operations: of(&self.operations),
            bytes: of(&self.bytes),
            bytes_spliced: of(&self.bytes_spliced),
            events_new: of(&self.events_new),
        }
    }
}

fn add(counter: &AtomicU64, count: usize) {
    counter.fetch_add(u64::try_from(count).unwrap_or(0), Ordering::Relaxed);
}

/// An encoded work item, or the reason that it cannot be sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Encoded {
    /// The item, and its size once it is [`expanded`].
    Bytes(Bytes, usize),
    TooLarge {
        bytes: usize,
    },
}

impl Item {
    /// An entity's batch, with an id on every operation: a missing id breaks a .NET worker's stream. Mailboxes may hold
    /// such operations from earlier versions.
    pub fn batch(mut batch: view::Batch, epoch: Epoch) -> Self {
        for operation in &mut batch.operations {
            if let Some(named) = named(&batch.entity, operation) {
                *operation = named;
            }
        }
        Self::Batch(batch, epoch)
    }

    fn epoch(&self) -> Epoch {
        match self {
            Self::Turn(_, epoch) | Self::Activity(_, epoch) | Self::Batch(_, epoch) => *epoch,
        }
    }

    /// The completion token that the worker will return.
    pub(super) fn token(&self, hub: HubId, assignment: &Assignment) -> TokenRef<'_> {
        let (instance, execution, task) = match self {
            Self::Turn(turn, _) => (turn.instance.as_str(), turn.execution.as_str(), turn_task(turn)),
            Self::Activity(activity, _) => {
                (activity.key.instance.as_str(), activity.execution.as_str(), activity_task(activity))
            }
            Self::Batch(batch, _) => (batch.entity.as_str(), batch.execution.as_str(), batch_task(batch)),
        };
        TokenRef {
            hub,
            partition: assignment.partition,
            epoch: self.epoch(),
            instance,
            execution,
            task,
            attempt: assignment.attempt,
            hand_out: assignment.hand_out,
        }
    }

    /// The command that records why this item is undeliverable.
    pub(super) fn mark_stuck(&self, reason: String) -> Command {
        let (instance, execution, activity) = match self {
            Self::Turn(turn, _) => (turn.instance.as_str(), &turn.execution, None),
            Self::Activity(task, _) => (task.key.instance.as_str(), &task.execution, Some(task.key.clone())),
            Self::Batch(batch, _) => {
                return Command::MarkEntityStuck(MarkEntityStuck {
                    entity: batch.entity.as_str().to_owned(),
                    execution: batch.execution.clone(),
                    turn: batch.turn,
                    delivered: u32::try_from(batch.operations.len()).unwrap_or(u32::MAX),
                    reason,
                });
            }
        };
        let (instance, execution) = (instance.to_owned(), execution.as_str().to_owned());
        Command::MarkStuck(MarkStuck { instance, execution, activity, reason })
    }

    /// The command that fails an entity call which does not fit beside the state, if smaller operations would.
    pub(super) fn fail_large_call(&self, bytes: usize, bytes_max: usize) -> Option<Command> {
        let Self::Batch(batch, epoch) = self else { return None };
        let (kind, _) = kind_in(batch.operations.first()?)?;
        if kind != EVENT_ENTITY_CALL
            || batch.state.as_ref().map_or(0, String::len) + HEADROOM_BYTES > bytes_max
        {
            return None;
        }
        let message = Unavailable::Undeliverable { bytes, bytes_max }.to_string();
        let failure = Some(FailureDetails::new("PayloadTooLarge", message));
        Some(Command::CompleteEntityBatch(CompleteEntityBatch {
            entity: batch.entity.as_str().to_owned(),
            execution: batch.execution.clone(),
            epoch: TokenEpoch { lineage: epoch.lineage.0, lease: epoch.lease.0, term: epoch.term },
            turn: batch.turn,
            delivered: 1,
            results: vec![OperationResult { output: None, failure }],
            keeps_state: true,
            ..CompleteEntityBatch::default()
        }))
    }

    /// Splits the size that [`Self::encode`] found too large.
    pub(super) fn size(&self, bytes: usize, past: Past) -> ItemSize {
        let history = match self {
            Self::Turn(turn, _) => turn.past_bytes,
            Self::Activity(..) | Self::Batch(..) => 0,
        };
        ItemSize { history, rest: if past == Past::Inline { bytes - history } else { bytes } }
    }

    /// The encoded `WorkItem`, unless it has more than `bytes_max` bytes, which workers would not accept.
    pub(super) fn encode(&self, token: &str, (past, bytes_max): (Past, usize), counts: &Counts) -> Encoded {
        // Workers that do not return the token get a second copy, in an event or as an id.
        let echo = token.len() + ECHO_BYTES_MAX;
        let measure = |streamed_min| {
            let (field, length) = match self {
                Self::Turn(turn, _) => (WORK_ITEM_ORCHESTRATOR, turn_len(turn, past, streamed_min)),
                Self::Activity(activity, _) => (WORK_ITEM_ACTIVITY, activity_len(activity)),
                Self::Batch(batch, _) => (WORK_ITEM_BATCH, batch_len(batch)),
            };
            (streamed_min, field, length, message_len(field, length) + string_len(WORK_ITEM_TOKEN, token))
        };
        // A short history is streamed too, if the worker supports that and it does not fit beside the new events.
        let usual = Some(measure(STREAMED_PAST_BYTES_MIN)).filter(|(.., bytes)| bytes + echo <= bytes_max);
        let (streamed_min, field, length, bytes) = usual.unwrap_or_else(|| measure(0));
        if bytes + echo > bytes_max {
            return Encoded::TooLarge { bytes: bytes + echo };
        }
        let packed = if let Self::Turn(turn, _) = self { packed_len(turn, past, streamed_min) } else { 0 };
        let mut out = Vec::with_capacity(bytes - packed + if packed > 0 { packed::MARK.len() } else { 0 });
        if packed > 0 {
            out.put_slice(&packed::MARK);
        }
        put_header(&mut out, field, length - packed);
        match self {
            Self::Turn(turn, _) => {
                put_turn(&mut out, turn, past, streamed_min);
                add(&counts.turns, 1);
                add(&counts.bytes_spliced, past.len_inline(turn, streamed_min).unwrap_or(0));
                add(&counts.events_new, turn.new_events.len());
            }
            Self::Activity(activity, _) => {
                put_activity(&mut out, activity);
                add(&counts.activities, 1);
            }
            Self::Batch(batch, _) => {
                put_batch(&mut out, batch);
                add(&counts.batches, 1);
                add(&counts.operations, batch.operations.len());
            }
        }
        put_string(&mut out, WORK_ITEM_TOKEN, token);
        debug_assert!(packed > 0 || out.len() == bytes, "a work item has its predicted length");
        add(&counts.bytes, bytes);
        Encoded::Bytes(out.into(), bytes)
    }
}

/// Defers to the next batch the operations that do not fit beside the entity's state and any token. Always keeps the
/// first.
pub(super) fn shorten(batch: &mut view::Batch, bytes_max: usize) {
    while batch.operations.len() > 1 && batch_len(batch) + TEXT_BYTES_MAX > bytes_max {
        batch.operations.pop();
    }
}

/// Adds a deterministic id to an operation. `None` if it already has one.
fn named(entity: &EntityId, operation: &Bytes) -> Option<Bytes> {
    /// `requestId`, which both kinds of operation begin with.
    const ID: u8 = 0x0a;
    let (_, payload) = kind_in(operation)?;
    if payload.first() == Some(&ID) {
        return None;
    }
    let id = hex::id_of(&[entity.as_str().as_bytes(), &operation[..]].concat());
    let mut event = HistoryEvent::decode(operation.clone()).ok()?;
    if let Some(EventKind::EntityOperationSignaled(signal)) = &mut event.kind {
        signal.request_id = id;
    } else if let Some(EventKind::EntityOperationCalled(call)) = &mut event.kind {
        call.request_id = id;
    }
    Some(event.encode_to_vec().into())
}

/// Why an item that was tried `attempts` times is not tried again.
pub(super) fn failed_too_often(attempts: u32) -> String {
    format!(
        "delivered {attempts} times; each time the worker disconnected, timed out or sent an invalid \
         response"
    )
}

/// Why an activity failed at its second timeout.
pub(super) fn timed_out(timeout: Duration) -> String {
    format!(
        "the activity timed out: no result within twice its timeout of {timeout:?}; it may still be running; \
         if it needs longer, raise `outlast hub limit HUB --activity NAME --timeout`"
    )
}

/// Why an activity without heartbeats fails.
pub(super) fn silent(timeout: Duration) -> String {
    format!(
        "the activity timed out: it twice sent no heartbeat for {timeout:?}; it may still be running; send \
         heartbeats more often, or raise `outlast hub limit HUB --activity NAME --heartbeat-timeout`"
    )
}

/// Why an item of `bytes` bytes is not sent.
pub(super) fn too_large(bytes: usize, bytes_max: usize) -> String {
    let mib = |bytes: usize| bytes.div_ceil(1 << 20);
    format!(
        "a work item of {} MiB, with its history and large values, exceeds what connected workers can \
         accept ({} MiB); raise the workers' gRPC receive limit and declare it with `outlast hub limit HUB \
         --max-work-item SIZE` (default: work.item_bytes_max), then resume the instance or entity, or rewind a \
         failed instance; continue-as-new keeps a history small",
        mib(bytes),
        mib(bytes_max)
    )
}

fn turn_task(turn: &view::Turn) -> Task {
    Task::Turn { turn: turn.turn, delivered: turn.delivered, started_at: turn.started_at }
}

fn activity_task(activity: &view::ActivityTask) -> Task {
    let scheduled_by = LogId { term: activity.key.term, index: activity.key.index };
    Task::Activity { scheduled_by, ordinal: activity.key.ordinal, task: activity.task }
}

fn batch_task(batch: &view::Batch) -> Task {
    let delivered = u32::try_from(batch.operations.len()).unwrap_or(u32::MAX);
    Task::Batch { turn: batch.turn, delivered, built_at: batch.built_at }
}

fn turn_len(turn: &view::Turn, past: Past, streamed_min: usize) -> usize {
    let new = |event: &Bytes| message_len(ORCHESTRATOR_NEW_EVENTS, event.len());
    string_len(ORCHESTRATOR_INSTANCE, turn.instance.as_str())
        + value_len(ORCHESTRATOR_EXECUTION, &turn.execution)
        + past
            .len_inline(turn, streamed_min)
            .unwrap_or(prost::encoding::bool::encoded_len(ORCHESTRATOR_STREAMING, &true))
        + turn.new_events.iter().map(new).sum::<usize>()
        + turn.packed.1
        + ENTITY_PARAMETERS.len()
        + past.keep_len(turn)
        + turn.trace.as_ref().map_or(0, |trace| message_len(ORCHESTRATOR_TRACE, trace.encoded_len()))
}

/// How much shorter than [`turn_len`] the turn is before it is [`expanded`].
fn packed_len(turn: &view::Turn, past: Past, streamed_min: usize) -> usize {
    let has_past = past.len_inline(turn, streamed_min).is_some() && !past.is_omitted();
    turn.packed.1 + if has_past { turn.packed.0 } else { 0 }
}

fn put_turn(out: &mut Vec<u8>, turn: &view::Turn, past: Past, streamed_min: usize) {
    let inline = past.len_inline(turn, streamed_min).is_some();
    put_string(out, ORCHESTRATOR_INSTANCE, turn.instance.as_str());
    put_value(out, ORCHESTRATOR_EXECUTION, &turn.execution);
    if inline && !past.is_omitted() {
        turn.past.iter().for_each(|chunk| out.put_slice(chunk));
    }
    for event in &turn.new_events {
        put_header(out, ORCHESTRATOR_NEW_EVENTS, event.len());
        out.put_slice(event);
    }
    out.put_slice(&ENTITY_PARAMETERS);
    if !inline {
        prost::encoding::bool::encode(ORCHESTRATOR_STREAMING, &true, out);
    }
    past.put_keep(turn, out);
    if let Some(trace) = &turn.trace {
        put_message(out, ORCHESTRATOR_TRACE, trace);
    }
}

/// Uses the message's second form, whose operations are history events in their stored encoding. Every current worker
/// accepts it, and with the first form .NET drops the token.
fn batch_len(batch: &view::Batch) -> usize {
    let operation = |event: &Bytes| message_len(BATCH_OPERATIONS, event.len());
    string_len(BATCH_INSTANCE, batch.entity.as_str())
        + string_len(BATCH_EXECUTION, &batch.execution)
        + batch.state.as_ref().map_or(0, |state| value_len(BATCH_STATE, state))
        + batch.operations.iter().map(operation).sum::<usize>()
}

fn put_batch(out: &mut Vec<u8>, batch: &view::Batch) {
    put_string(out, BATCH_INSTANCE, batch.entity.as_str());
    put_string(out, BATCH_EXECUTION, &batch.execution);
    if let Some(state) = &batch.state {
        put_value(out, BATCH_STATE, state);
    }
    for event in &batch.operations {
        put_header(out, BATCH_OPERATIONS, event.len());
        out.put_slice(event);
    }
}

fn activity_instance_len(activity: &view::ActivityTask) -> usize {
    string_len(1, &activity.key.instance) + value_len(2, &activity.execution)
}

fn activity_len(activity: &view::ActivityTask) -> usize {
    string_len(ACTIVITY_NAME, &activity.name)
        + activity.version.as_ref().map_or(0, |version| value_len(ACTIVITY_VERSION, version))
        + activity.input.as_ref().map_or(0, |input| value_len(ACTIVITY_INPUT, input))
        + message_len(ACTIVITY_INSTANCE, activity_instance_len(activity))
        + prost::encoding::int32::encoded_len(ACTIVITY_TASK, &activity.task)
        + activity.trace.as_ref().map_or(0, |trace| message_len(ACTIVITY_TRACE, trace.encoded_len()))
        + activity
            .tags
            .iter()
            .map(|(key, value)| message_len(ACTIVITY_TAGS, tag_len(key, value)))
            .sum::<usize>()
}

fn put_activity(out: &mut Vec<u8>, activity: &view::ActivityTask) {
    put_string(out, ACTIVITY_NAME, &activity.name);
    if let Some(version) = &activity.version {
        put_value(out, ACTIVITY_VERSION, version);
    }
    if let Some(input) = &activity.input {
        put_value(out, ACTIVITY_INPUT, input);
    }
    put_header(out, ACTIVITY_INSTANCE, activity_instance_len(activity));
    put_string(out, 1, &activity.key.instance);
    put_value(out, 2, &activity.execution);
    prost::encoding::int32::encode(ACTIVITY_TASK, &activity.task, out);
    if let Some(trace) = &activity.trace {
        put_message(out, ACTIVITY_TRACE, trace);
    }
    for (key, value) in &activity.tags {
        put_header(out, ACTIVITY_TAGS, tag_len(key, value));
        put_string(out, 1, key);
        put_string(out, 2, value);
    }
}

fn tag_len(key: &str, value: &str) -> usize {
    string_len(1, key) + string_len(2, value)
}

fn varint(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

fn message_len(field: u32, length: usize) -> usize {
    key_len(field) + encoded_len_varint(varint(length)) + length
}

/// An empty string is not sent: that is its default.
fn string_len(field: u32, text: &str) -> usize {
    if text.is_empty() { 0 } else { message_len(field, text.len()) }
}

/// A `google.protobuf.StringValue`: present even where it is empty.
fn value_len(field: u32, text: &str) -> usize {
    message_len(field, string_len(1, text))
}

fn put_header(out: &mut Vec<u8>, field: u32, length: usize) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(varint(length), out);
}

fn put_string(out: &mut Vec<u8>, field: u32, text: &str) {
    if !text.is_empty() {
        put_header(out, field, text.len());
        out.put_slice(text.as_bytes());
    }
}

fn put_value(out: &mut Vec<u8>, field: u32, text: &str) {
    put_header(out, field, string_len(1, text));
    put_string(out, 1, text);
}

fn put_message(out: &mut Vec<u8>, field: u32, message: &impl Message) {
    put_header(out, field, message.encoded_len());
    message.encode_raw(out);
}

#[cfg(test)]
mod tests;
