//! What a gateway asks the partition to verify before it accepts a turn.

/// First cluster version that holds an instance whose code does not match its history.
pub const HOLDING_SINCE: u32 = 6;

/// Evidence that a turn may come from incompatible code. The gateway knows the SDKs and the hub's policy, and the
/// partition knows the history.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReplayCheck {
    /// The worker, for display.
    #[prost(string, tag = "1")]
    pub worker: String,
    /// The turn's failure, if any, for display.
    #[prost(string, tag = "2")]
    pub failure: String,
    /// The start of the SDK's message, if it reports non-determinism. If a task failed with this text, the code only
    /// passes that failure on.
    #[prost(string, optional, tag = "3")]
    pub reported: Option<String>,
    /// The id of the action that ends the execution, if the SDK numbers it after all steps.
    #[prost(int32, optional, tag = "4")]
    pub end: Option<i32>,
    /// The SDK never requests a recorded step's id again, unless its code has changed. From cluster version 7.
    #[prost(bool, tag = "5")]
    pub has_unique_ids: bool,
}
