//! The open activities of an instance: their status, heartbeats and cancellation.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::json::{present, wire_names};
use crate::operation::operations;
use crate::{Done, Reason};

operations! {
    tag = "instances";

    /// Reports that an activity is alive, and returns whether it should stop.
    ///
    /// If the SDK does not tell an activity its task ID, give the activity's name in its place. Heartbeats are kept in
    /// memory only, so a new leader knows no progress until the next one.
    SendHeartbeat = POST "/api/v1/hubs/{hub}/instances/{id}/activities/{task_id}/heartbeat" {
        fn send_heartbeat(hub: String, id: String, task_id: String) -> HeartbeatReply, body: Heartbeat;
        need: Need::Hub(Action::Work),
        input: Input::OptionalObject,
    }

    /// Cancels an activity, given by its task ID or its name.
    ///
    /// A running activity learns of this from its next heartbeat. Once it has stopped or timed out, the orchestration
    /// sees it fail with `ActivityCancelled`, whatever it returned.
    CancelActivity = POST "/api/v1/hubs/{hub}/instances/{id}/activities/{task_id}/cancel" {
        fn cancel_activity(hub: String, id: String, task_id: String) -> Done, body: Reason;
        need: Need::Hub(Action::Write),
        input: Input::OptionalObject,
        headers: &[Header::IdempotencyKey],
    }
}

/// An activity's report that it is alive.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Heartbeat {
    /// Any JSON value of at most 4 KiB, for display. If it is absent or null, the earlier progress stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub progress: Option<Box<RawValue>>,
}

/// The response to a heartbeat.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HeartbeatReply {
    /// The result is no longer wanted: the activity was cancelled or has a result already, or its instance has ended,
    /// continued as new or been reset.
    pub cancelled: bool,
}

/// An activity whose result its instance awaits.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct OpenActivity {
    /// Task ID within the orchestration.
    pub task: i32,
    /// Activity name.
    pub name: String,
    /// Whether a worker has it.
    pub state: ActivityState,
    /// It was cancelled, and fails once it has stopped or timed out.
    pub cancelled: bool,
    /// When it was queued or delivered, or when a new leader took it over. Absent far back in a long queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Network address and user agent of its worker. Absent if an earlier leader delivered it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// The node that its worker is connected to. Absent in a single-node deployment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Time of its latest heartbeat.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat_at: Option<String>,
    /// Its latest progress: any JSON value.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub progress: Option<Box<RawValue>>,
}

/// Whether a worker has an activity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ActivityState {
    /// No connected worker has it.
    Queued,
    /// It was delivered to a worker.
    Running,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}

wire_names!(ActivityState { Queued: "queued", Running: "running", Unknown: "unknown" });

/// The open activities of an instance.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct OpenActivities {
    /// The oldest 100.
    pub items: Vec<OpenActivity>,
    /// More are open.
    pub truncated: bool,
}
