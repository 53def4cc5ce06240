//! The records of a transfer: its log format, and the lines of an export file.
//!
//! Field numbers are never reused. `export.proto` describes the fields, and must list each one that a file can hold.

#![expect(missing_docs, reason = "`export.proto` describes the fields")]

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::event::{FailureDetails, HistoryEvent, OrchestrationTraceContext, TraceContext};
use crate::partition::callers::Request;
use crate::partition::collections::{Item, Kind};
use crate::partition::command::{EntityOperation, LockEntities, Message, Parent, Redelivery, Section};
use crate::partition::feed::rows::{DeadLetterRow, EventRow};
use crate::partition::import::{ExportedEvent, ExportedTimer};
use crate::partition::recheck::Unconfirmed;
use crate::partition::schedules::rows::ScheduleRow;
use crate::partition::singletons::Singleton;
use crate::partition::state::instances::OpenSection;
use crate::partition::state::requests::{RequestAgeRow, RequestRow};
use crate::time::StoredTimestamp;

/// One thing that a hub holds, without the numbers that tie it to a partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Record {
    #[prost(oneof = "Body", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 21, 22, 23, 24")]
    pub body: Option<Body>,
    /// It has been removed since the previous pass of a resize. The body only names it.
    #[prost(bool, tag = "20")]
    pub is_removed: bool,
}

impl From<Body> for Record {
    fn from(body: Body) -> Self {
        Self { body: Some(body), is_removed: false }
    }
}

impl Record {
    /// Decodes consecutive records, each preceded by its length.
    pub fn decode_all(mut bytes: &[u8]) -> Result<Vec<Self>, prost::DecodeError> {
        std::iter::from_fn(|| {
            (!bytes.is_empty()).then(|| prost::Message::decode_length_delimited(&mut bytes))
        })
        .collect()
    }
}

/// The kinds of [`Record`]. The first two occur only in files, and the last four only in a resize.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Body {
    #[prost(message, tag = "1")]
    Header(Header),
    #[prost(message, tag = "2")]
    End(End),
    #[prost(message, boxed, tag = "3")]
    Instance(Box<InstanceRecord>),
    #[prost(message, boxed, tag = "4")]
    Entity(Box<EntityRecord>),
    #[prost(message, tag = "5")]
    ScheduledOperation(ScheduledOperation),
    #[prost(string, tag = "6")]
    StoppedEntity(String),
    #[prost(message, boxed, tag = "7")]
    Schedule(Box<ScheduleRecord>),
    #[prost(message, tag = "8")]
    CollectionItem(CollectionItem),
    #[prost(message, tag = "9")]
    Singleton(SingletonRecord),
    #[prost(message, boxed, tag = "10")]
    DetachedActivity(Box<DetachedActivity>),
    #[prost(message, boxed, tag = "11")]
    Message(Box<Message>),
    #[prost(message, tag = "21")]
    Request(RequestRecord),
    #[prost(message, boxed, tag = "22")]
    Letter(Box<LetterRecord>),
    #[prost(message, boxed, tag = "23")]
    Event(Box<EventRecord>),
    #[prost(message, tag = "24")]
    Feed(FeedRecord),
}

/// The first line of a file.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Header {
    #[prost(uint32, tag = "1")]
    pub version: u32,
    #[prost(string, tag = "2")]
    pub hub: String,
    #[prost(uint32, tag = "3")]
    pub partitions: u32,
    #[prost(message, optional, tag = "4")]
    pub at: Option<StoredTimestamp>,
    #[prost(uint32, tag = "5")]
    pub lineage: u32,
    #[prost(uint32, tag = "6")]
    pub key_partitions: u32,
}

/// The last line of a file.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct End {
    #[prost(uint64, tag = "1")]
    pub lines: u64,
    #[prost(uint64, tag = "2")]
    pub instances: u64,
    #[prost(uint64, tag = "3")]
    pub entities: u64,
}

/// The current execution of an orchestration, or a further part of it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct InstanceRecord {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(uint32, tag = "2")]
    pub part: u32,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(string, optional, tag = "4")]
    pub version: Option<String>,
    #[prost(string, tag = "5")]
    pub execution: String,
    #[prost(string, tag = "6")]
    pub status: String,
    #[prost(string, tag = "7")]
    pub reason: String,
    #[prost(btree_map = "string, string", tag = "8")]
    pub tags: BTreeMap<String, String>,
    #[prost(message, optional, tag = "9")]
    pub parent: Option<Parent>,
    #[prost(message, optional, tag = "10")]
    pub created: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "11")]
    pub updated: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "12")]
    pub scheduled_start: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "13")]
    pub last_turn: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "14")]
    pub ended: Option<StoredTimestamp>,
    #[prost(string, optional, tag = "15")]
    pub input: Option<String>,
    #[prost(string, optional, tag = "16")]
    pub output: Option<String>,
    #[prost(string, optional, tag = "17")]
    pub custom_status: Option<String>,
    #[prost(message, optional, tag = "18")]
    pub failure: Option<FailureDetails>,
    #[prost(message, optional, tag = "19")]
    pub trace: Option<TraceContext>,
    #[prost(message, optional, tag = "20")]
    pub span: Option<OrchestrationTraceContext>,
    #[prost(message, repeated, tag = "21")]
    pub history: Vec<ExportedEvent>,
    #[prost(message, repeated, tag = "22")]
    pub inbox: Vec<ExportedEvent>,
    #[prost(message, repeated, tag = "23")]
    pub activities: Vec<ActivityRecord>,
    #[prost(message, repeated, tag = "24")]
    pub timers: Vec<ExportedTimer>,
    #[prost(message, repeated, tag = "25")]
    pub children: Vec<ChildRecord>,
    #[prost(uint32, tag = "26")]
    pub open_calls: u32,
    #[prost(message, optional, tag = "27")]
    pub(super) section: Option<OpenSection>,
    #[prost(message, optional, tag = "28")]
    pub notes: Option<Notes>,
}

/// What only Outlast knows about an instance.
#[derive(Clone, PartialEq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "fields of a stored format")]
pub struct Notes {
    #[prost(uint64, tag = "1")]
    pub turn: u64,
    #[prost(string, optional, tag = "2")]
    pub first_execution: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub stuck: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub hold: Option<String>,
    #[prost(bool, optional, tag = "5")]
    pub terminating: Option<bool>,
    #[prost(bool, tag = "6")]
    pub passed_on: bool,
    #[prost(int32, repeated, tag = "7")]
    pub deferred_activities: Vec<i32>,
    #[prost(int32, repeated, tag = "8")]
    pub in_flight: Vec<i32>,
    #[prost(bool, tag = "9")]
    pub is_patched: bool,
    #[prost(bool, tag = "10")]
    pub carries_events: bool,
    #[prost(message, optional, tag = "11")]
    pub(super) unconfirmed: Option<Unconfirmed>,
    #[prost(message, optional, tag = "12")]
    pub redelivery: Option<Redelivery>,
    #[prost(message, optional, tag = "13")]
    pub status_changed: Option<StoredTimestamp>,
}

/// An activity without a result.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ActivityRecord {
    #[prost(int32, tag = "1")]
    pub task_id: i32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, optional, tag = "3")]
    pub version: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub input: Option<String>,
    #[prost(btree_map = "string, string", tag = "5")]
    pub tags: BTreeMap<String, String>,
    #[prost(message, optional, tag = "6")]
    pub trace: Option<TraceContext>,
    /// The reason, if a client has cancelled it.
    #[prost(string, optional, tag = "7")]
    pub cancellation: Option<String>,
}

/// An activity whose result is discarded.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DetachedActivity {
    #[prost(string, tag = "1")]
    pub instance: String,
    #[prost(string, tag = "2")]
    pub execution: String,
    #[prost(string, optional, tag = "3")]
    pub version: Option<String>,
    #[prost(message, required, tag = "4")]
    pub activity: ActivityRecord,
}

/// A parent's link to a sub-orchestration.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChildRecord {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(message, required, tag = "2")]
    pub parent: Parent,
    #[prost(int32, tag = "3")]
    pub status: i32,
    #[prost(bool, tag = "4")]
    pub earlier: bool,
}

/// An entity, or a further part of its queue.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityRecord {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(uint32, tag = "2")]
    pub part: u32,
    #[prost(string, optional, tag = "3")]
    pub state: Option<String>,
    #[prost(message, optional, tag = "4")]
    pub modified: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "5")]
    pub locked_by: Option<Section>,
    #[prost(message, optional, tag = "6")]
    pub locked_since: Option<StoredTimestamp>,
    #[prost(message, repeated, tag = "7")]
    pub queue: Vec<Queued>,
    #[prost(string, optional, tag = "8")]
    pub stuck: Option<String>,
    #[prost(bool, tag = "9")]
    pub failing_calls: bool,
    #[prost(uint32, tag = "10")]
    pub discarding: u32,
    #[prost(message, repeated, tag = "11")]
    pub requests: Vec<Request>,
}

/// An item of a mailbox. Exactly one of the first two fields is set.
#[derive(Clone, PartialEq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "fields of a stored format")]
pub struct Queued {
    #[prost(message, optional, tag = "1")]
    pub operation: Option<HistoryEvent>,
    #[prost(message, optional, tag = "2")]
    pub lock: Option<LockEntities>,
    #[prost(bool, tag = "3")]
    pub ahead: bool,
    #[prost(bool, tag = "4")]
    pub cancelled: bool,
}

/// An entity operation that is not due yet.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ScheduledOperation {
    #[prost(message, required, tag = "1")]
    pub due: StoredTimestamp,
    #[prost(message, required, tag = "2")]
    pub operation: EntityOperation,
    /// In a resize: its partition and key in the source, by which a later pass removes it.
    #[prost(bytes = "bytes", tag = "3")]
    pub source: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ScheduleRecord {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, required, tag = "2")]
    pub(super) state: ScheduleRow,
}

impl ScheduleRecord {
    /// When and what it starts.
    pub fn spec(&self) -> &crate::partition::schedules::command::Spec {
        &self.state.spec
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CollectionItem {
    /// It stays in this partition, because the key that chose the partition is not stored.
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    #[prost(enumeration = "Kind", tag = "2")]
    pub kind: i32,
    #[prost(string, tag = "3")]
    pub collection: String,
    #[prost(message, required, tag = "4")]
    pub item: Item,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SingletonRecord {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, required, tag = "2")]
    pub holder: Singleton,
}

/// The reply to a request with an idempotency key. Every partition gets it, because the key names no instance.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RequestRecord {
    #[prost(message, required, tag = "1")]
    pub(super) age: RequestAgeRow,
    #[prost(message, required, tag = "2")]
    pub(super) reply: RequestRow,
}

/// The settings of a feed. Every partition gets them before any event.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FeedRecord {
    #[prost(uint64, tag = "1")]
    pub(super) keep: u64,
    /// The new feeds count on from here, so that the events of an instance keep their order.
    #[prost(uint64, tag = "2")]
    pub(super) last: u64,
    #[prost(string, repeated, tag = "3")]
    pub(super) subscriptions: Vec<String>,
}

/// A lifecycle event that a subscription has yet to receive.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EventRecord {
    #[prost(message, required, tag = "1")]
    pub(super) event: EventRow,
}

/// A lifecycle event that a subscription has rejected.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LetterRecord {
    #[prost(string, tag = "1")]
    pub subscription: String,
    #[prost(message, required, tag = "2")]
    pub(super) letter: DeadLetterRow,
}
