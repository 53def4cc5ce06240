//! The bodies of entity calls, and of events that start their instance.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::json::present;
use crate::{Failure, NewInstance};

/// The state of an entity call.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct EntityCall {
    /// Version of the response format.
    pub schema: u32,
    /// Entity ID.
    pub id: String,
    /// Whether the operation has returned or failed.
    pub done: bool,
    /// What the operation returned: any JSON value. Absent if it has failed or not run yet.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub result: Option<Box<RawValue>>,
    /// Why the operation failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// The request's `Idempotency-Key`, or a generated one.
    pub idempotency_key: String,
}

/// An event, and the instance to start for it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EventWithStart {
    /// The event's data: any JSON value.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub data: Option<Box<RawValue>>,
    /// The instance to start. Its `id` is that of the path, and may be omitted.
    pub start: NewInstance,
}

/// Confirms that an event is durable.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RaisedOrStarted {
    /// Version of the response format.
    pub schema: u32,
    /// Instance ID.
    pub id: String,
    /// Whether this request, or an earlier attempt of it, started the instance.
    pub started: bool,
}
