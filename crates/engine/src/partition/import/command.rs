//! Log format of an import. Field numbers are never reused.

use std::collections::BTreeMap;

use crate::event::{FailureDetails, HistoryEvent, OrchestrationTraceContext, TraceContext};
use crate::partition::command::{Parent, Redelivery, RequestId};
use crate::partition::state::history::Audience;
use crate::partition::state::inbox::Addressee;
use crate::time::StoredTimestamp;

/// Recreates an instance, or sets the state of an entity, from an export.
///
/// Large values appear as references. The caller stores them in the partition first.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ImportInstance {
    /// Instance or entity id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// Deduplicates retries.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// Appears in the feed, and as the reason of the suspension.
    #[prost(string, tag = "3")]
    pub reason: String,
    /// Allows overwriting the state of an entity. An instance is never overwritten.
    #[prost(bool, tag = "4")]
    pub replace: bool,
    /// Absent if a later version wrote the entry.
    #[prost(oneof = "Exported", tags = "5, 6")]
    pub exported: Option<Exported>,
}

/// The content of an import.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Exported {
    /// The current execution of an orchestration.
    #[prost(message, tag = "5")]
    Instance(Box<ExportedInstance>),
    /// The state of an entity, as JSON text.
    #[prost(string, tag = "6")]
    Entity(String),
}

/// An instance without the row numbers that tie it to a partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExportedInstance {
    /// Name of the orchestration.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, optional, tag = "2")]
    pub(super) version: Option<String>,
    #[prost(string, tag = "3")]
    pub(super) execution: String,
    #[prost(btree_map = "string, string", tag = "4")]
    pub(super) tags: BTreeMap<String, String>,
    /// Set for a sub-orchestration.
    #[prost(message, optional, tag = "5")]
    pub parent: Option<Parent>,
    #[prost(message, optional, tag = "6")]
    pub(super) trace: Option<TraceContext>,
    #[prost(message, optional, tag = "7")]
    pub(super) span: Option<OrchestrationTraceContext>,
    #[prost(message, optional, tag = "8")]
    pub(super) created: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "9")]
    pub(super) scheduled_start: Option<StoredTimestamp>,
    /// Absent before the first turn.
    #[prost(message, optional, tag = "10")]
    pub(super) last_turn_at: Option<StoredTimestamp>,
    /// Wire number of the status at the time of the export.
    #[prost(int32, tag = "11")]
    pub status: i32,
    /// Completion time, from which retention counts. Without it, an ended instance gets the time of the import.
    #[prost(message, optional, tag = "12")]
    pub ended_at: Option<StoredTimestamp>,
    #[prost(string, optional, tag = "13")]
    pub(super) input: Option<String>,
    #[prost(string, optional, tag = "14")]
    pub(super) output: Option<String>,
    #[prost(string, optional, tag = "15")]
    pub(super) custom_status: Option<String>,
    #[prost(message, optional, tag = "16")]
    pub(super) failure: Option<FailureDetails>,
    /// All events of the execution, in order.
    #[prost(message, repeated, tag = "17")]
    pub history: Vec<ExportedEvent>,
    /// Events that no turn has consumed yet.
    #[prost(message, repeated, tag = "18")]
    pub(super) inbox: Vec<ExportedEvent>,
    /// Task ids of the activities that have no result.
    #[prost(int32, repeated, tag = "19")]
    pub activities: Vec<i32>,
    /// Timers that have not fired.
    #[prost(message, repeated, tag = "20")]
    pub timers: Vec<ExportedTimer>,
    /// Sub-orchestrations, in order of creation. Rewind and recursive purge need them.
    #[prost(message, repeated, tag = "21")]
    pub children: Vec<ExportedChild>,
    /// Events that a reset has yet to deliver again. From cluster version 6.
    #[prost(message, optional, tag = "22")]
    pub(super) redelivery: Option<Redelivery>,
}

/// An event of the history or the inbox.
#[derive(Clone, PartialEq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of a stored format")]
pub struct ExportedEvent {
    /// The event.
    #[prost(message, required, tag = "1")]
    pub event: HistoryEvent,
    /// Workers do not receive it.
    #[prost(bool, tag = "2")]
    pub is_hidden: bool,
    /// It stays in the inbox across continue-as-new.
    #[prost(bool, tag = "3")]
    pub outlives_execution: bool,
}

impl ExportedEvent {
    /// Who sees it in the history.
    pub(crate) fn audience(&self) -> Audience {
        if self.is_hidden { Audience::People } else { Audience::All }
    }

    /// Whom it waits for in the inbox.
    pub(crate) fn addressee(&self) -> Addressee {
        match (self.is_hidden, self.outlives_execution) {
            (true, _) => Addressee::Nobody,
            (false, true) => Addressee::Instance,
            (false, false) => Addressee::Execution,
        }
    }
}

/// A durable timer.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ExportedTimer {
    /// The creating action's id.
    #[prost(int32, tag = "1")]
    pub id: i32,
    /// When it fires.
    #[prost(message, required, tag = "2")]
    pub due: StoredTimestamp,
}

/// The link from a parent to a sub-orchestration.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExportedChild {
    /// Id of the sub-orchestration.
    #[prost(string, tag = "1")]
    pub instance: String,
    #[prost(message, required, tag = "2")]
    pub(super) parent: Parent,
    #[prost(int32, tag = "3")]
    pub(super) status: i32,
}
