//! Worker responses, decoded directly into engine types to avoid converting large turns.
//!
//! Field numbers match `orchestrator_service.proto`, which a test verifies.

use engine::event::{Action, CodeVersion, FailureDetails, OrchestrationTraceContext};
use outlast_proto::durable_task::{EntityBatchResult, GetWorkItemsRequest};

/// `OrchestratorResponse`.
#[expect(clippy::struct_excessive_bools, reason = "the wire's fields")]
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::grpc) struct TurnAnswer {
    #[prost(string, tag = "1")]
    pub(in crate::grpc) instance: String,
    #[prost(message, repeated, tag = "2")]
    pub(in crate::grpc) actions: Vec<Action>,
    #[prost(message, optional, tag = "3")]
    pub(in crate::grpc) custom_status: Option<String>,
    #[prost(string, tag = "4")]
    pub(in crate::grpc) completion_token: String,
    #[prost(message, optional, tag = "5")]
    pub(in crate::grpc) events_processed: Option<i32>,
    #[prost(message, optional, tag = "6")]
    pub(in crate::grpc) trace: Option<OrchestrationTraceContext>,
    #[prost(bool, tag = "7")]
    pub(in crate::grpc) requires_history: bool,
    #[prost(bool, tag = "8")]
    pub(in crate::grpc) is_partial: bool,
    #[prost(message, optional, tag = "9")]
    pub(in crate::grpc) chunk_index: Option<i32>,
    /// Not in the protocol: `dapr` moves a Dapr worker's version here.
    #[prost(message, optional, boxed, tag = "200")]
    pub(in crate::grpc) version: Option<Box<CodeVersion>>,
    /// Not in the protocol: a Dapr worker does not have the version that the history names.
    #[prost(bool, tag = "201")]
    pub(in crate::grpc) lacks_version: bool,
}

/// `ActivityResponse`.
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::grpc) struct ActivityAnswer {
    #[prost(string, tag = "1")]
    pub(in crate::grpc) instance: String,
    #[prost(message, optional, tag = "3")]
    pub(in crate::grpc) result: Option<String>,
    #[prost(message, optional, tag = "4")]
    pub(in crate::grpc) failure: Option<FailureDetails>,
    #[prost(string, tag = "5")]
    pub(in crate::grpc) completion_token: String,
}

/// `outlast.v1.FromWorker`.
#[expect(clippy::struct_excessive_bools, reason = "the wire's fields")]
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::grpc) struct FromWorker {
    #[prost(message, optional, tag = "1")]
    pub(in crate::grpc) opening: Option<GetWorkItemsRequest>,
    #[prost(message, repeated, tag = "2")]
    pub(in crate::grpc) turns: Vec<TurnAnswer>,
    #[prost(message, repeated, tag = "3")]
    pub(in crate::grpc) activities: Vec<ActivityAnswer>,
    #[prost(string, repeated, tag = "4")]
    pub(in crate::grpc) returned: Vec<String>,
    #[prost(uint64, tag = "5")]
    pub(in crate::grpc) number: u64,
    #[prost(message, repeated, tag = "6")]
    pub(in crate::grpc) batches: Vec<EntityBatchResult>,
    #[prost(bool, tag = "7")]
    pub(in crate::grpc) keeps: bool,
    #[prost(bool, tag = "8")]
    pub(in crate::grpc) ends: bool,
}

#[cfg(test)]
mod tests;
