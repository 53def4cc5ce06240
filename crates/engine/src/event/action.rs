//! The actions that an orchestration returns from a turn: the protocol's `OrchestratorAction`.
//!
//! Action ids are not unique, because retries reuse them.

use std::collections::BTreeMap;

use crate::event::{
    EntityLockRequested, EntityOperationCalled, EntityOperationSignaled, EntityUnlockSent, FailureDetails,
    HistoryEvent, OrchestrationInstance, TraceContext,
};
use crate::time::StoredTimestamp;

/// An action requested by an orchestration.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Action {
    /// Assigned by the orchestration, and not unique.
    #[prost(int32, tag = "1")]
    pub id: i32,
    /// The variant and its data.
    #[prost(oneof = "ActionKind", tags = "2, 3, 4, 5, 6, 7, 8, 9")]
    pub kind: Option<ActionKind>,
}

impl Action {
    /// The entity signal that it sends, if that has a due time and an id.
    pub fn scheduled_signal(&self) -> Option<&EntityOperationSignaled> {
        let Some(ActionKind::SendEntityMessage(message)) = &self.kind else { return None };
        let Some(EntityMessage::EntityOperationSignaled(signal)) = &message.kind else { return None };
        (signal.scheduled_time.is_some() && !signal.request_id.is_empty()).then_some(signal)
    }
}

/// The kinds of [`Action`], with the protocol's field numbers.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum ActionKind {
    /// Run an activity.
    #[prost(message, tag = "2")]
    ScheduleTask(ScheduleTask),
    /// Start a sub-orchestration.
    #[prost(message, tag = "3")]
    CreateSubOrchestration(CreateSubOrchestration),
    /// Set a timer.
    #[prost(message, tag = "4")]
    CreateTimer(CreateTimer),
    /// Send an event to another instance.
    #[prost(message, tag = "5")]
    SendEvent(SendEvent),
    /// End, or continue as new.
    #[prost(message, tag = "6")]
    CompleteOrchestration(CompleteOrchestration),
    /// Terminate another instance.
    #[prost(message, tag = "7")]
    TerminateOrchestration(TerminateOrchestration),
    /// Send a message to an entity.
    #[prost(message, tag = "8")]
    SendEntityMessage(SendEntityMessage),
    /// Continue with a replacement history.
    #[prost(message, tag = "9")]
    RewindOrchestration(RewindOrchestration),
}

/// Run an activity.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ScheduleTask {
    /// The name, as given.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The version, if specified.
    #[prost(message, optional, tag = "2")]
    pub version: Option<String>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "3")]
    pub input: Option<String>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "4")]
    pub tags: BTreeMap<String, String>,
    /// W3C trace context of the cause.
    #[prost(message, optional, tag = "5")]
    pub parent_trace_context: Option<TraceContext>,
}

/// Start a sub-orchestration.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CreateSubOrchestration {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance_id: String,
    /// The name, as given.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The version, if specified.
    #[prost(message, optional, tag = "3")]
    pub version: Option<String>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "4")]
    pub input: Option<String>,
    /// W3C trace context of the cause.
    #[prost(message, optional, tag = "5")]
    pub parent_trace_context: Option<TraceContext>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "6")]
    pub tags: BTreeMap<String, String>,
}

/// Set a timer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CreateTimer {
    /// When it is due.
    #[prost(message, optional, tag = "1")]
    pub fire_at: Option<StoredTimestamp>,
}

/// Send an event to another instance.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SendEvent {
    /// The target.
    #[prost(message, optional, tag = "1")]
    pub instance: Option<OrchestrationInstance>,
    /// The name, as given.
    #[prost(string, tag = "2")]
    pub name: String,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "3")]
    pub data: Option<String>,
}

/// End, or continue as new.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompleteOrchestration {
    /// The protocol's status number.
    #[prost(int32, tag = "1")]
    pub orchestration_status: i32,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "2")]
    pub result: Option<String>,
    /// Legacy text of a failure.
    #[prost(message, optional, tag = "3")]
    pub details: Option<String>,
    /// The next execution's version; unchanged if absent.
    #[prost(message, optional, tag = "4")]
    pub new_version: Option<String>,
    /// Events that the worker has not consumed.
    #[prost(message, repeated, tag = "5")]
    pub carryover_events: Vec<HistoryEvent>,
    /// Details of the failure.
    #[prost(message, optional, tag = "6")]
    pub failure_details: Option<FailureDetails>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "7")]
    pub tags: BTreeMap<String, String>,
}

/// Terminate another instance.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TerminateOrchestration {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance_id: String,
    /// A reason, for display.
    #[prost(message, optional, tag = "2")]
    pub reason: Option<String>,
    /// Also applies to sub-orchestrations.
    #[prost(bool, tag = "3")]
    pub recurse: bool,
}

/// Send a message to an entity.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SendEntityMessage {
    /// The variant and its data.
    #[prost(oneof = "EntityMessage", tags = "1, 2, 3, 4")]
    pub kind: Option<EntityMessage>,
}

/// The kinds of [`SendEntityMessage`], with the protocol's field numbers.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum EntityMessage {
    /// An entity was signalled.
    #[prost(message, tag = "1")]
    EntityOperationSignaled(EntityOperationSignaled),
    /// An entity was called.
    #[prost(message, tag = "2")]
    EntityOperationCalled(EntityOperationCalled),
    /// Entity locks were requested.
    #[prost(message, tag = "3")]
    EntityLockRequested(EntityLockRequested),
    /// An entity lock was released.
    #[prost(message, tag = "4")]
    EntityUnlockSent(EntityUnlockSent),
}

/// Continue with a replacement history.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RewindOrchestration {
    /// The replacement history.
    #[prost(message, repeated, tag = "1")]
    pub new_history: Vec<HistoryEvent>,
}

impl From<super::TaskScheduled> for ScheduleTask {
    fn from(task: super::TaskScheduled) -> Self {
        let super::TaskScheduled { name, version, input, parent_trace_context, tags } = task;
        Self { name, version, input, tags, parent_trace_context }
    }
}
