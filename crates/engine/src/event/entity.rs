//! History events for entity requests and responses, with the protocol's field numbers.

use crate::event::{FailureDetails, TraceContext};
use crate::time::StoredTimestamp;

/// An entity was signalled.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityOperationSignaled {
    /// Correlates a request with its response.
    #[prost(string, tag = "1")]
    pub request_id: String,
    /// The operation's name.
    #[prost(string, tag = "2")]
    pub operation: String,
    /// The earliest time to run.
    #[prost(message, optional, tag = "3")]
    pub scheduled_time: Option<StoredTimestamp>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "4")]
    pub input: Option<String>,
    /// The entity id.
    #[prost(message, optional, tag = "5")]
    pub target_instance_id: Option<String>,
    /// W3C trace context of the signalling client or entity. An Outlast extension, like [`super::TaskCompleted::site`].
    /// From cluster version 4 on.
    #[prost(message, optional, boxed, tag = "5000")]
    pub trace: Option<Box<TraceContext>>,
}

/// An entity was called.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityOperationCalled {
    /// Correlates a request with its response.
    #[prost(string, tag = "1")]
    pub request_id: String,
    /// The operation's name.
    #[prost(string, tag = "2")]
    pub operation: String,
    /// The earliest time to run.
    #[prost(message, optional, tag = "3")]
    pub scheduled_time: Option<StoredTimestamp>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "4")]
    pub input: Option<String>,
    /// The calling orchestration.
    #[prost(message, optional, tag = "5")]
    pub parent_instance_id: Option<String>,
    /// The calling orchestration's execution.
    #[prost(message, optional, tag = "6")]
    pub parent_execution_id: Option<String>,
    /// The entity id.
    #[prost(message, optional, tag = "7")]
    pub target_instance_id: Option<String>,
}

/// An entity call succeeded.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityOperationCompleted {
    /// Correlates a request with its response.
    #[prost(string, tag = "1")]
    pub request_id: String,
    /// JSON text. An absent value differs from an empty one.
    #[prost(message, optional, tag = "2")]
    pub output: Option<String>,
}

/// An entity call failed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityOperationFailed {
    /// Correlates a request with its response.
    #[prost(string, tag = "1")]
    pub request_id: String,
    /// Details of the failure.
    #[prost(message, optional, tag = "2")]
    pub failure_details: Option<FailureDetails>,
}

/// Entity locks were requested.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityLockRequested {
    /// The critical section's id.
    #[prost(string, tag = "1")]
    pub critical_section_id: String,
    /// Entities to lock, sorted.
    #[prost(string, repeated, tag = "2")]
    pub lock_set: Vec<String>,
    /// How many of them are locked.
    #[prost(int32, tag = "3")]
    pub position: i32,
    /// The calling orchestration.
    #[prost(message, optional, tag = "4")]
    pub parent_instance_id: Option<String>,
}

/// All locks are held.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityLockGranted {
    /// The critical section's id.
    #[prost(string, tag = "1")]
    pub critical_section_id: String,
}

/// An entity lock was released.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntityUnlockSent {
    /// The critical section's id.
    #[prost(string, tag = "1")]
    pub critical_section_id: String,
    /// The calling orchestration.
    #[prost(message, optional, tag = "2")]
    pub parent_instance_id: Option<String>,
    /// The entity id.
    #[prost(message, optional, tag = "3")]
    pub target_instance_id: Option<String>,
}
