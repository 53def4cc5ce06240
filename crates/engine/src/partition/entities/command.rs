//! Entity commands, and messages between entities and orchestrations.
//!
//! Part of the log format (version 1): field numbers are never reused.

use std::collections::BTreeMap;

use crate::event::{FailureDetails, HistoryEvent, TraceContext};
use crate::id::{EntityId, InstanceId};
use crate::partition::command::{RequestId, TokenEpoch};
use crate::time::StoredTimestamp;

/// Queues a client's entity operation.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SignalEntity {
    /// The entity id, already validated.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// If set, deduplicates retries.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// The operation. If it has a scheduled time, it enters the mailbox then.
    #[prost(message, required, boxed, tag = "3")]
    pub event: Box<HistoryEvent>,
    /// Keeps the result under `request`, whose counter must be 0, for [`super::view::call_result`]. From cluster version 7 on.
    #[prost(bool, tag = "4")]
    pub is_call: bool,
    /// See [`crate::partition::callers`].
    #[prost(string, tag = "15")]
    pub caller: String,
}

/// The first cluster version with [`SignalEntity::is_call`] and [`crate::partition::command::RaiseEvent::or_start`].
pub const REPLIES_SINCE: u32 = 7;

/// Deletes an entity's state. Queued operations then find no state, or are discarded if the entity is stopped.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteEntity {
    /// The entity id.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// See [`SignalEntity::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// The caller. Unless it is empty, entries from cluster version 5 on record it ([`crate::partition::purges`]).
    #[prost(string, tag = "3")]
    pub caller: String,
}

/// Discards the signals that an entity sends to itself, until [`ResumeEntity`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StopEntity {
    /// The entity id. The entity need not exist.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// See [`SignalEntity::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// Scheduled signals to cancel: the keys from one [`super::signals::SignalsPage`].
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub cancel: Vec<bytes::Bytes>,
}

/// Releases a lock whose holder's execution has ended.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReleaseLock {
    /// The entity id.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// See [`SignalEntity::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// The expected holder. Another holder's lock is not released.
    #[prost(message, required, tag = "3")]
    pub section: Section,
}

/// Resumes a stuck entity.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResumeEntity {
    /// The entity id.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// See [`SignalEntity::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
}

/// A worker's result for an entity batch. `epoch`, `turn` and `delivered` come from the signed token.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompleteEntityBatch {
    /// The entity id.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// The entity incarnation that the batch belongs to.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// The epoch in which the batch was dispatched.
    #[prost(message, required, tag = "3")]
    pub epoch: TokenEpoch,
    /// The batch's number in this incarnation, from 1.
    #[prost(uint64, tag = "4")]
    pub turn: u64,
    /// How many operations the batch had.
    #[prost(uint32, tag = "5")]
    pub delivered: u32,
    /// Results for a prefix of the operations, in order. The rest are dispatched again.
    #[prost(message, repeated, tag = "6")]
    pub results: Vec<OperationResult>,
    /// The new state; absent if the entity has none.
    #[prost(string, optional, tag = "7")]
    pub state: Option<String>,
    /// Ignores `state` and keeps the current one.
    #[prost(bool, tag = "8")]
    pub keeps_state: bool,
    /// The operations' actions, in order.
    #[prost(message, repeated, tag = "9")]
    pub actions: Vec<OperationAction>,
    /// The batch's `built_at`. The leader consumes it before proposing, so it is never logged.
    #[prost(uint64, tag = "160")]
    pub built_at: u64,
}

/// The result of one operation.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OperationResult {
    /// JSON text, on success.
    #[prost(string, optional, tag = "1")]
    pub output: Option<String>,
    /// Set on failure: the operation changed nothing.
    #[prost(message, optional, tag = "2")]
    pub failure: Option<FailureDetails>,
}

/// An action requested by an operation.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OperationAction {
    /// The variant and its data.
    #[prost(oneof = "OperationActionKind", tags = "1, 2")]
    pub kind: Option<OperationActionKind>,
}

/// The kinds of [`OperationAction`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum OperationActionKind {
    /// Signal an entity, perhaps itself.
    #[prost(message, tag = "1")]
    Signal(EntityOperation),
    /// Start an orchestration.
    #[prost(message, boxed, tag = "2")]
    Start(Box<StartDetached>),
}

/// Handles a batch that no worker can run or that failed too often. Its calls fail, its signals stay queued, and the
/// entity is marked stuck, with the reason, until it is resumed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MarkEntityStuck {
    /// The entity id.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// The affected incarnation.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// The affected batch.
    #[prost(uint64, tag = "3")]
    pub turn: u64,
    /// How many operations the batch had.
    #[prost(uint32, tag = "4")]
    pub delivered: u32,
    /// The cause and remedy, for display.
    #[prost(string, tag = "5")]
    pub reason: String,
}

/// Skips the next page of cancelled lock requests at the head of a mailbox.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AdvanceEntity {
    /// The entity id.
    #[prost(string, tag = "1")]
    pub entity: String,
}

/// A critical section that holds or requests locks.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Section {
    /// The orchestration.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// Its execution: locks end with it.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// The orchestration's own name for the section.
    #[prost(string, tag = "3")]
    pub id: String,
}

/// An operation for an entity.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityOperation {
    /// The entity id.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// An `EntityOperationSignaled`, or an `EntityOperationCalled` that names its caller.
    #[prost(message, required, boxed, tag = "2")]
    pub event: Box<HistoryEvent>,
}

/// The result of an entity call.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityReplied {
    /// The calling instance.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// The calling execution. No other receives the reply.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// The call's request id.
    #[prost(string, tag = "3")]
    pub request: String,
    /// The output or failure.
    #[prost(message, required, tag = "4")]
    pub result: OperationResult,
}

/// A lock request, forwarded from entity to entity.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LockEntities {
    /// The requesting critical section.
    #[prost(message, required, tag = "1")]
    pub section: Section,
    /// The entities, sorted and deduplicated. This global order prevents deadlock.
    #[prost(string, repeated, tag = "2")]
    pub entities: Vec<String>,
    /// The index of the next entity. Those before it are locked.
    #[prost(uint32, tag = "3")]
    pub position: u32,
    /// A [`LockRoute`].
    #[prost(enumeration = "LockRoute", tag = "4")]
    pub way: i32,
}

/// How a lock request, or its cancellation, gets to its next entity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub enum LockRoute {
    /// Directly from the previous entity, as through cluster version 3. It may overtake the orchestration's earlier messages.
    Straight = 0,
    /// From the orchestration's partition, and so ordered behind those messages.
    FromOrchestration = 1,
    /// It is returning to the orchestration's partition.
    ToOrchestration = 2,
}

impl LockEntities {
    /// The request as forwarded by an entity.
    pub(crate) fn onward(self) -> Self {
        let way =
            if self.way() == LockRoute::Straight { LockRoute::Straight } else { LockRoute::ToOrchestration };
        Self { position: self.position.saturating_add(1), way: way.into(), ..self }
    }

    /// The request as relayed by the orchestration's partition; `None` if it is addressed to an entity.
    pub(crate) fn relayed(&self) -> Option<Self> {
        let way = LockRoute::FromOrchestration.into();
        (self.way() == LockRoute::ToOrchestration).then(|| Self { way, ..self.clone() })
    }

    /// The instance whose partition is the next hop towards `next`.
    pub(crate) fn addressee(&self, next: &EntityId) -> Option<InstanceId> {
        match self.way() {
            LockRoute::Straight | LockRoute::FromOrchestration => Some(next.as_instance().clone()),
            LockRoute::ToOrchestration => InstanceId::parse(&self.section.instance).ok(),
        }
    }
}

/// All locks of a section are held.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LocksGranted {
    /// The critical section that requested the lock.
    #[prost(message, required, tag = "1")]
    pub section: Section,
}

/// Releases one lock of a critical section.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UnlockEntity {
    /// The entity id.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// The lock holder.
    #[prost(message, required, tag = "2")]
    pub section: Section,
}

/// Follows a lock request that was not granted yet, releases what it has locked and ends it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CancelLocks {
    /// The original request. `position` is the next entity to visit.
    #[prost(message, required, tag = "1")]
    pub request: LockEntities,
}

/// Starts an orchestration for an entity, which does not wait for it. Dropped where the id is in use.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StartDetached {
    /// The instance id. If an action leaves it empty, the engine generates one.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// Its execution; empty in an action.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// The orchestration's name.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The requested version.
    #[prost(string, optional, tag = "4")]
    pub version: Option<String>,
    /// JSON text.
    #[prost(string, optional, tag = "5")]
    pub input: Option<String>,
    /// The earliest time to run.
    #[prost(message, optional, tag = "6")]
    pub scheduled_start: Option<StoredTimestamp>,
    /// W3C trace context.
    #[prost(message, optional, tag = "7")]
    pub trace: Option<TraceContext>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "8")]
    pub tags: BTreeMap<String, String>,
    /// Whether it replaces a finished instance with this id. From cluster version 4 on.
    #[prost(bool, tag = "9")]
    pub replaces_finished: bool,
}
