//! History event types with the protocol's fields. See also `entity` and `failure`.

use std::collections::BTreeMap;

use crate::event::{FailureDetails, TraceContext};
use crate::time::StoredTimestamp;

/// An instance and one of its executions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OrchestrationInstance {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance_id: String,
    /// The execution id.
    #[prost(message, optional, tag = "2")]
    pub execution_id: Option<String>,
}

/// The parent of a sub-orchestration.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ParentInstanceInfo {
    /// The scheduling action's id.
    #[prost(int32, tag = "1")]
    pub task_scheduled_id: i32,
    /// The name, as given.
    #[prost(message, optional, tag = "2")]
    pub name: Option<String>,
    /// The version, if specified.
    #[prost(message, optional, tag = "3")]
    pub version: Option<String>,
    /// Instance and execution.
    #[prost(message, optional, tag = "4")]
    pub orchestration_instance: Option<OrchestrationInstance>,
}

/// An execution begins: delivered once.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecutionStarted {
    /// The name, as given.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The version, if specified.
    #[prost(message, optional, tag = "2")]
    pub version: Option<String>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "3")]
    pub input: Option<String>,
    /// Instance and execution.
    #[prost(message, optional, tag = "4")]
    pub orchestration_instance: Option<OrchestrationInstance>,
    /// The parent, if this is a sub-orchestration.
    #[prost(message, optional, tag = "5")]
    pub parent_instance: Option<ParentInstanceInfo>,
    /// The earliest time to run.
    #[prost(message, optional, tag = "6")]
    pub scheduled_start_timestamp: Option<StoredTimestamp>,
    /// W3C trace context of the cause.
    #[prost(message, optional, tag = "7")]
    pub parent_trace_context: Option<TraceContext>,
    /// The span of all its turns.
    #[prost(message, optional, tag = "8")]
    pub orchestration_span_id: Option<String>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "9")]
    pub tags: BTreeMap<String, String>,
}

/// An execution has ended. For display only.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecutionCompleted {
    /// The protocol's status number.
    #[prost(int32, tag = "1")]
    pub orchestration_status: i32,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "2")]
    pub result: Option<String>,
    /// Details of the failure.
    #[prost(message, optional, tag = "3")]
    pub failure_details: Option<FailureDetails>,
}

/// Termination of the instance was requested.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecutionTerminated {
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "1")]
    pub input: Option<String>,
    /// Also applies to sub-orchestrations.
    #[prost(bool, tag = "2")]
    pub recurse: bool,
}

/// An activity was scheduled.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TaskScheduled {
    /// The name, as given.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The version, if specified.
    #[prost(message, optional, tag = "2")]
    pub version: Option<String>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "3")]
    pub input: Option<String>,
    /// W3C trace context of the cause.
    #[prost(message, optional, tag = "4")]
    pub parent_trace_context: Option<TraceContext>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "5")]
    pub tags: BTreeMap<String, String>,
}

/// An activity succeeded.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TaskCompleted {
    /// The scheduling action's id.
    #[prost(int32, tag = "1")]
    pub task_scheduled_id: i32,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "2")]
    pub result: Option<String>,
    /// The site where it ran, unless that was the owner site. An Outlast extension of the protocol, which workers
    /// ignore.
    #[prost(string, tag = "5000")]
    pub site: String,
}

/// An activity failed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TaskFailed {
    /// The scheduling action's id.
    #[prost(int32, tag = "1")]
    pub task_scheduled_id: i32,
    /// Details of the failure.
    #[prost(message, optional, tag = "2")]
    pub failure_details: Option<FailureDetails>,
    /// See [`TaskCompleted::site`].
    #[prost(string, tag = "5000")]
    pub site: String,
}

/// A sub-orchestration was scheduled.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SubOrchestrationInstanceCreated {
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

/// A sub-orchestration succeeded.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SubOrchestrationInstanceCompleted {
    /// The scheduling action's id.
    #[prost(int32, tag = "1")]
    pub task_scheduled_id: i32,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "2")]
    pub result: Option<String>,
}

/// A sub-orchestration failed or was terminated.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SubOrchestrationInstanceFailed {
    /// The scheduling action's id.
    #[prost(int32, tag = "1")]
    pub task_scheduled_id: i32,
    /// Details of the failure.
    #[prost(message, optional, tag = "2")]
    pub failure_details: Option<FailureDetails>,
}

/// A timer was set.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TimerCreated {
    /// When it is due.
    #[prost(message, optional, tag = "1")]
    pub fire_at: Option<StoredTimestamp>,
}

/// A timer is due.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TimerFired {
    /// When it is due.
    #[prost(message, optional, tag = "1")]
    pub fire_at: Option<StoredTimestamp>,
    /// The creating action's id.
    #[prost(int32, tag = "2")]
    pub timer_id: i32,
}

/// A turn begins; its timestamp is the orchestration's clock.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OrchestratorStarted {
    /// Set only by Dapr workers, whose protocol has this field. Other SDKs skip it.
    #[prost(message, optional, boxed, tag = "1")]
    pub version: Option<Box<CodeVersion>>,
}

/// The code paths that a Dapr orchestration chose in a turn, which a replay must choose again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CodeVersion {
    /// Names of the applied patches, in the order of their first use.
    #[prost(string, repeated, tag = "1")]
    pub patches: Vec<String>,
    /// The named version of the orchestration.
    #[prost(string, optional, tag = "2")]
    pub name: Option<String>,
}

/// A turn ended; never stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OrchestratorCompleted {}

/// An event was sent to another instance.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EventSent {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance_id: String,
    /// The name, as given.
    #[prost(string, tag = "2")]
    pub name: String,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "3")]
    pub input: Option<String>,
}

/// An external event arrived.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EventRaised {
    /// The name, as given.
    #[prost(string, tag = "1")]
    pub name: String,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "2")]
    pub input: Option<String>,
}

/// Unused by SDKs; decoded only.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Generic {
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "1")]
    pub data: Option<String>,
}

/// Unused by SDKs; decoded only.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HistoryState {
    /// The instance's state at the time.
    #[prost(message, optional, tag = "1")]
    pub orchestration_state: Option<OrchestrationState>,
}

/// Unused by SDKs; decoded only.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ContinueAsNew {
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "1")]
    pub input: Option<String>,
}

/// The instance was suspended. For display only.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecutionSuspended {
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "1")]
    pub input: Option<String>,
}

/// The instance was resumed. For display only.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecutionResumed {
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "1")]
    pub input: Option<String>,
}

/// A failed execution was rewound.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecutionRewound {
    /// A reason, for display.
    #[prost(message, optional, tag = "1")]
    pub reason: Option<String>,
    /// The calling orchestration's execution.
    #[prost(message, optional, tag = "2")]
    pub parent_execution_id: Option<String>,
    /// The instance id.
    #[prost(message, optional, tag = "3")]
    pub instance_id: Option<String>,
    /// W3C trace context of the cause.
    #[prost(message, optional, tag = "4")]
    pub parent_trace_context: Option<TraceContext>,
    /// The name, as given.
    #[prost(message, optional, tag = "5")]
    pub name: Option<String>,
    /// The version, if specified.
    #[prost(message, optional, tag = "6")]
    pub version: Option<String>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "7")]
    pub input: Option<String>,
    /// The parent, if this is a sub-orchestration.
    #[prost(message, optional, tag = "8")]
    pub parent_instance: Option<ParentInstanceInfo>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "9")]
    pub tags: BTreeMap<String, String>,
}

/// An instance's state in the protocol's format.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OrchestrationState {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance_id: String,
    /// The name, as given.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The version, if specified.
    #[prost(message, optional, tag = "3")]
    pub version: Option<String>,
    /// The protocol's status number.
    #[prost(int32, tag = "4")]
    pub orchestration_status: i32,
    /// The earliest time to run.
    #[prost(message, optional, tag = "5")]
    pub scheduled_start_timestamp: Option<StoredTimestamp>,
    /// When it was created.
    #[prost(message, optional, tag = "6")]
    pub created_timestamp: Option<StoredTimestamp>,
    /// When it last changed.
    #[prost(message, optional, tag = "7")]
    pub last_updated_timestamp: Option<StoredTimestamp>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "8")]
    pub input: Option<String>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "9")]
    pub output: Option<String>,
    /// The status set by the orchestration.
    #[prost(message, optional, tag = "10")]
    pub custom_status: Option<String>,
    /// Details of the failure.
    #[prost(message, optional, tag = "11")]
    pub failure_details: Option<FailureDetails>,
    /// The execution id.
    #[prost(message, optional, tag = "12")]
    pub execution_id: Option<String>,
    /// When it ended.
    #[prost(message, optional, tag = "13")]
    pub completed_timestamp: Option<StoredTimestamp>,
    /// The calling orchestration.
    #[prost(message, optional, tag = "14")]
    pub parent_instance_id: Option<String>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "15")]
    pub tags: BTreeMap<String, String>,
}
