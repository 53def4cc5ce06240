//! Row keys of a partition's tables (format version 1). Tags are never reused.
//!
//! Most keys hold an execution or incarnation number instead of the instance id. These numbers are
//! never reused, so an old execution's rows cannot be mistaken for a new one's and can be swept
//! later.

use crate::id::{EntityId, InstanceId, LogId, PartitionId, fmix64, fnv1a64};
use crate::partition::collections::rows::{COLLECTION, ITEM};
use crate::partition::command::{RequestId, Section};
use crate::partition::erasure::{ERASE_CURSOR, ERASING};
use crate::partition::feed::rows::{EVENT, LETTER};
use crate::partition::maintenance::MAINTENANCE;
use crate::partition::purges::PURGE;
use crate::payload::PayloadHash;
use crate::rows::{Key, KeyBuilder};
use crate::time::Timestamp;

pub(crate) const META: u8 = crate::rows::DIGEST_TABLE;
pub(crate) const INSTANCE: u8 = 0x02;
pub(crate) const VALUE: u8 = 0x03;
pub(crate) const HISTORY: u8 = 0x04;
pub(crate) const INBOX: u8 = 0x05;
pub(crate) const ACTIVITY: u8 = 0x06;
pub(crate) const ACTIVITY_INPUT: u8 = 0x07;
pub(crate) const CHILD: u8 = 0x08;
pub(crate) const TIMER_DUE: u8 = 0x09;
pub(crate) const TIMER: u8 = 0x0a;
pub(crate) const OUTBOX: u8 = 0x0b;
pub(crate) const OUTBOX_CURSOR: u8 = 0x0c;
pub(crate) const RECEIVED: u8 = 0x0d;
pub(crate) const ORPHAN: u8 = 0x0e;
pub(crate) const REQUEST: u8 = 0x0f;
pub(crate) const REQUEST_AGE: u8 = 0x10;
pub(crate) const SWEEP: u8 = 0x11;
pub(crate) const TERMINATION: u8 = 0x12;
pub(crate) const FINISHED: u8 = 0x13;
pub(crate) const EARLIER_CHILD: u8 = 0x14;
pub(crate) const LISTED: u8 = 0x18;
pub(crate) const BY_STATE: u8 = 0x19;
pub(crate) const BY_NAME: u8 = 0x1a;
pub(crate) const BY_TAG: u8 = 0x1b;
pub(crate) const UNCONFIRMED: u8 = 0x1c;
pub(crate) const ENTITY: u8 = 0x20;
pub(crate) const ENTITY_STATE: u8 = 0x21;
pub(crate) const MAILBOX: u8 = 0x22;
pub(crate) const SCHEDULED: u8 = 0x23;
pub(crate) const LOCK_REQUEST: u8 = 0x24;
pub(crate) const LOCKED: u8 = 0x25;
pub(crate) const STOPPED: u8 = 0x2a;
pub(crate) const PAYLOAD: u8 = 0x50;
pub(crate) const PAYLOAD_PART: u8 = 0x51;
pub(crate) const PAYLOAD_IDLE: u8 = 0x52;

/// Identifies a task by the entry that created it and its ordinal among that entry's tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskKey {
    pub(crate) by: LogId,
    pub(crate) ordinal: u32,
}

impl TaskKey {
    fn on(self, builder: KeyBuilder) -> KeyBuilder {
        builder.number(self.by.term).number(self.by.index).small(self.ordinal)
    }

    /// A deterministic execution id: 32 hex digits derived from `from` and the creating entry.
    pub(crate) fn execution(self, from: &str) -> String {
        let origin = fnv1a64(from.as_bytes());
        let seed = [self.by.term, self.by.index, u64::from(self.ordinal)];
        let half = |start: u64| {
            seed.iter().fold(fmix64(origin ^ start), |hash, part| fmix64(hash ^ part).rotate_left(17))
        };
        format!("{:016x}{:016x}", half(0x9e37_79b9_7f4a_7c15), half(0xd1b5_4a32_d192_ed03))
    }
}

pub(crate) fn meta() -> Key {
    KeyBuilder::table(META).key()
}

pub(crate) fn instance(id: &InstanceId) -> Key {
    KeyBuilder::table(INSTANCE).text(id.as_str()).key()
}

/// An instance's payload. `which` is the number of a [`super::values::Value`].
pub(crate) fn value(generation: u64, which: u8) -> Key {
    KeyBuilder::table(VALUE).number(generation).byte(which).key()
}

pub(crate) fn history(execution: u64, chunk: u32) -> Key {
    KeyBuilder::table(HISTORY).number(execution).small(chunk).key()
}

pub(crate) fn inbox(generation: u64, chunk: u32) -> Key {
    KeyBuilder::table(INBOX).number(generation).small(chunk).key()
}

pub(crate) fn activity(execution: u64, task: TaskKey) -> Key {
    task.on(KeyBuilder::table(ACTIVITY).number(execution)).key()
}

pub(crate) fn activity_input(execution: u64, task: TaskKey) -> Key {
    task.on(KeyBuilder::table(ACTIVITY_INPUT).number(execution)).key()
}

/// The task in the key of an activity or a child.
pub(crate) fn task_of(key: &Key) -> Option<TaskKey> {
    let parts = key.as_bytes().get(9..)?;
    let term = u64::from_be_bytes(*parts.first_chunk()?);
    let index = u64::from_be_bytes(*parts.get(8..)?.first_chunk()?);
    let ordinal = u32::from_be_bytes(*parts.get(16..)?.first_chunk()?);
    Some(TaskKey { by: LogId { term, index }, ordinal })
}

pub(crate) fn child(execution: u64, task: TaskKey) -> Key {
    task.on(KeyBuilder::table(CHILD).number(execution)).key()
}

/// A child of an execution that continued as new. `family` is from [`super::instances::InstanceRow`].
pub(crate) fn earlier_child(family: u64, task: TaskKey) -> Key {
    task.on(KeyBuilder::table(EARLIER_CHILD).number(family)).key()
}

pub(crate) fn timer_due(due: Timestamp, execution: u64, task: TaskKey) -> Key {
    task.on(KeyBuilder::table(TIMER_DUE).time(due).number(execution)).key()
}

pub(crate) fn timer(execution: u64, task: TaskKey) -> Key {
    task.on(KeyBuilder::table(TIMER).number(execution)).key()
}

/// The key prefix of an execution's or incarnation's rows in one table.
pub(crate) fn of(table: u8, number: u64) -> KeyBuilder {
    KeyBuilder::table(table).number(number)
}

pub(crate) fn outbox(to: PartitionId, sequence: u64) -> Key {
    KeyBuilder::table(OUTBOX).small(to.0).number(sequence).key()
}

pub(crate) fn outbox_cursor(to: PartitionId) -> Key {
    KeyBuilder::table(OUTBOX_CURSOR).small(to.0).key()
}

pub(crate) fn received(from: PartitionId) -> Key {
    KeyBuilder::table(RECEIVED).small(from.0).key()
}

pub(crate) fn orphan(from: PartitionId, lineage: u64, sequence: u64) -> Key {
    KeyBuilder::table(ORPHAN).small(from.0).number(lineage).number(sequence).key()
}

pub(crate) fn request(id: &RequestId) -> Key {
    KeyBuilder::table(REQUEST).bounded_text(&id.source).number(id.counter).key()
}

pub(crate) fn request_age(at: Timestamp, id: &RequestId) -> Key {
    KeyBuilder::table(REQUEST_AGE).time(at).bounded_text(&id.source).number(id.counter).key()
}

pub(crate) fn sweep(id: &InstanceId, number: u64) -> Key {
    KeyBuilder::table(SWEEP).bounded_text(id.as_str()).number(number).key()
}

pub(crate) fn termination(id: &InstanceId) -> Key {
    KeyBuilder::table(TERMINATION).text(id.as_str()).key()
}

pub(crate) fn finished(at: Timestamp, id: &InstanceId) -> Key {
    KeyBuilder::table(FINISHED).time(at).text(id.as_str()).key()
}

/// A status index entry. `list` is the number of a [`super::listed::Listed`].
pub(crate) fn listed(list: u8, id: &InstanceId) -> Key {
    KeyBuilder::table(LISTED).byte(list).text(id.as_str()).key()
}

/// A place in the queue of [`crate::partition::recheck`].
pub(crate) fn unconfirmed(place: u64) -> Key {
    KeyBuilder::table(UNCONFIRMED).number(place).key()
}

pub(crate) fn entity(id: &EntityId) -> Key {
    KeyBuilder::table(ENTITY).text(id.as_str()).key()
}

pub(crate) fn entity_state(number: u64) -> Key {
    KeyBuilder::table(ENTITY_STATE).number(number).key()
}

/// A scheduled entity operation.
pub(crate) fn scheduled(due: Timestamp, task: TaskKey) -> Key {
    task.on(KeyBuilder::table(SCHEDULED).time(due)).key()
}

/// A critical section's pending lock request. `number` is the entity's incarnation.
pub(crate) fn lock_request(number: u64, section: &Section) -> Key {
    let key = KeyBuilder::table(LOCK_REQUEST).number(number).bounded_text(&section.instance);
    key.bounded_text(&section.execution).text(&section.id).key()
}

pub(crate) fn locked(id: &EntityId) -> Key {
    KeyBuilder::table(LOCKED).text(id.as_str()).key()
}

pub(crate) fn stopped(entity: &str) -> Key {
    KeyBuilder::table(STOPPED).text(entity).key()
}

/// A large payload, by content hash.
pub(crate) fn payload(hash: PayloadHash) -> Key {
    KeyBuilder::table(PAYLOAD).bytes(&hash.0).key()
}

pub(crate) fn payload_part(hash: PayloadHash, part: u32) -> Key {
    KeyBuilder::table(PAYLOAD_PART).bytes(&hash.0).small(part).key()
}

pub(crate) fn payload_idle(until: Timestamp, hash: PayloadHash) -> Key {
    KeyBuilder::table(PAYLOAD_IDLE).time(until).bytes(&hash.0).key()
}

/// Whether this row may hold payload references. Excludes payloads themselves, the meta row, and feed rows, where the
/// end of a name plus the next tag could look like one.
pub(crate) fn holds_references(key: &Key) -> bool {
    !matches!(
        key.table(),
        META | PAYLOAD
            | PAYLOAD_PART
            | PAYLOAD_IDLE
            | EVENT
            | LETTER
            | MAINTENANCE
            | ERASING
            | ERASE_CURSOR
            | PURGE
            | COLLECTION
            | ITEM
    )
}
