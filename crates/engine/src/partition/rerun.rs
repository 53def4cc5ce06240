//! Commands and the message that restart or rewind a finished instance.
//!
//! For replacing an instance by a start with the same id, see
//! [`crate::partition::command::ReusePolicy`].

use crate::partition::command::{RequestId, StartChild};

/// Restarts a finished instance, keeping only its id, name, version, input and tags.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Restart {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// See [`crate::partition::command::StartOrchestration::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// 32 hex digits, minted at ingress.
    #[prost(string, tag = "3")]
    pub execution: String,
}

/// Resumes a failed instance by removing the failed steps from its history, so that they run again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Rewind {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// See [`crate::partition::command::StartOrchestration::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// A reason, for display only.
    #[prost(string, optional, tag = "3")]
    pub reason: Option<String>,
    /// Also removes earlier failures that caused no action and may have been caught. Does not apply
    /// to children. Needs edition 4.
    #[prost(bool, tag = "4")]
    pub all_failures: bool,
}

/// A rewound parent again awaits a child that had failed or been abandoned. A failed child is rewound too; a missing or
/// terminated one is recreated.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RewindChild {
    /// The child as it would be created, with the parent's new execution.
    #[prost(message, required, tag = "1")]
    pub start: StartChild,
    /// A reason, for display only.
    #[prost(string, optional, tag = "2")]
    pub reason: Option<String>,
}
