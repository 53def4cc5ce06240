//! Messages between partitions, delivered through the outbox exactly once and in order.
//!
//! Part of the log format (version 1): field numbers are never reused. Entity messages are in
//! `entities::command`.

use std::collections::BTreeMap;

use crate::event::{FailureDetails, HistoryEvent, TraceContext};
use crate::partition::entities::command::*;
use crate::partition::redelivery::{ForwardEvents, Redelivery};
use crate::partition::rerun::RewindChild;

/// One message between partitions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Message {
    /// The message's content.
    #[prost(oneof = "MessageBody", tags = "1, 2, 3, 4, 5, 6, 10, 11, 20, 21, 22, 23, 24, 25, 26")]
    pub body: Option<MessageBody>,
}

/// The kinds of [`Message`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum MessageBody {
    /// Create a sub-orchestration.
    #[prost(message, tag = "1")]
    StartChild(StartChild),
    /// A sub-orchestration has ended.
    #[prost(message, tag = "2")]
    ChildEnded(ChildEnded),
    /// An orchestration sends an event to another.
    #[prost(message, tag = "3")]
    SendEvent(SendEvent),
    /// Terminate a child, or any instance that an orchestration named.
    #[prost(message, tag = "4")]
    TerminateInstance(TerminateInstance),
    /// Purge a child of a purged parent.
    #[prost(message, tag = "5")]
    PurgeInstance(PurgeInstance),
    /// A child was removed.
    #[prost(message, tag = "6")]
    ForgetChild(ForgetChild),
    /// A rewound parent waits for its child again.
    #[prost(message, tag = "10")]
    RewindChild(RewindChild),
    /// A child that a reset discarded passes its last events on.
    #[prost(message, tag = "11")]
    ForwardEvents(ForwardEvents),
    /// An operation for an entity.
    #[prost(message, tag = "20")]
    EntityOperation(EntityOperation),
    /// The result of an entity call.
    #[prost(message, tag = "21")]
    EntityReplied(EntityReplied),
    /// A lock request arrives at its next entity.
    #[prost(message, tag = "22")]
    LockEntities(LockEntities),
    /// All locks of a section are held.
    #[prost(message, tag = "23")]
    LocksGranted(LocksGranted),
    /// Releases one lock of a critical section.
    #[prost(message, tag = "24")]
    UnlockEntity(UnlockEntity),
    /// Cancels a lock request.
    #[prost(message, tag = "25")]
    CancelLocks(CancelLocks),
    /// An entity or a schedule starts an orchestration.
    #[prost(message, tag = "26")]
    StartDetached(StartDetached),
}

/// The parent of a sub-orchestration, and the task that started it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Parent {
    /// The parent instance.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// The parent's execution. No other is notified of the child's end.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// The parent's name.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The parent's version.
    #[prost(string, optional, tag = "4")]
    pub version: Option<String>,
    /// The scheduling action's id in the parent.
    #[prost(int32, tag = "5")]
    pub task: i32,
    /// The entry that scheduled it (term, index, ordinal): tells two uses of one task number apart.
    #[prost(uint64, tag = "6")]
    pub term: u64,
    /// See `term`.
    #[prost(uint64, tag = "7")]
    pub index: u64,
    /// See `term`.
    #[prost(uint32, tag = "8")]
    pub ordinal: u32,
}

/// Creates a sub-orchestration.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StartChild {
    /// The requesting orchestration.
    #[prost(message, required, tag = "1")]
    pub parent: Parent,
    /// The child instance.
    #[prost(string, tag = "2")]
    pub instance: String,
    /// The child's execution, derived from the scheduling entry.
    #[prost(string, tag = "3")]
    pub execution: String,
    /// The orchestration's name.
    #[prost(string, tag = "4")]
    pub name: String,
    /// The requested version.
    #[prost(string, optional, tag = "5")]
    pub version: Option<String>,
    /// JSON text.
    #[prost(string, optional, tag = "6")]
    pub input: Option<String>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "7")]
    pub tags: BTreeMap<String, String>,
    /// W3C trace context.
    #[prost(message, optional, tag = "8")]
    pub trace: Option<TraceContext>,
    /// Replace a finished instance with this id, even if it is not a child of `parent`.
    #[prost(bool, tag = "200")]
    pub replaces_finished: bool,
    /// The events of the child that it replaces after a reset.
    #[prost(message, optional, boxed, tag = "201")]
    pub redelivery: Option<Box<Redelivery>>,
}

/// Notifies a parent that its sub-orchestration has ended.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChildEnded {
    /// As it was given in [`StartChild`].
    #[prost(message, required, tag = "1")]
    pub parent: Parent,
    /// JSON text, on success.
    #[prost(string, optional, tag = "2")]
    pub result: Option<String>,
    /// Set where the child failed or was terminated.
    #[prost(message, optional, tag = "3")]
    pub failure: Option<FailureDetails>,
}

/// An event from one orchestration to another; dropped where the target is unknown or finished.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SendEvent {
    /// The target instance.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// The event, an `EventRaised`.
    #[prost(message, required, tag = "2")]
    pub event: HistoryEvent,
}

/// Terminates an instance on behalf of another.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TerminateInstance {
    /// The target.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// If set, matches only this parent's child, not a later instance with the same id.
    #[prost(message, optional, tag = "2")]
    pub parent: Option<Parent>,
    /// JSON text.
    #[prost(string, optional, tag = "3")]
    pub output: Option<String>,
    /// Also applies to sub-orchestrations.
    #[prost(bool, tag = "4")]
    pub recursive: bool,
}

/// Purges a child on behalf of its parent, with its own children.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PurgeInstance {
    /// The target.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// The instance is purged only if it has this parent.
    #[prost(message, required, tag = "2")]
    pub parent: Parent,
}

/// Notifies a parent that its child was removed independently.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ForgetChild {
    /// As it was given in [`StartChild`].
    #[prost(message, required, tag = "1")]
    pub parent: Parent,
}
