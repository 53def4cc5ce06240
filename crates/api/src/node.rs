//! The status of the responding node and its queued writes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::operation::operations;
use crate::{Hub, HubLink};

operations! {
    tag = "node";

    /// Returns the status of the responding node.
    ShowStatus = GET "/api/v1/status" {
        fn status() -> NodeStatus;
        need: Need::Node(Action::Monitor),
        id: Some("status"),
    }

    /// Shows this node's time.
    ///
    /// Unlike a machine's clock, it does not follow a jump that nobody has confirmed.
    ShowClock = GET "/api/v1/clock" {
        fn show_clock() -> NodeClock;
        need: Need::Authenticated,
    }

    /// Confirms that this node's clock is right.
    ///
    /// Log time advances to it at once and never returns: timers fire, and retention deletes what is due. The request is
    /// refused if the seed nodes contradict the clock.
    ConfirmClock = POST "/api/v1/clock/confirm" {
        fn confirm_clock() -> ();
        need: Need::Node(Action::Repair),
        policy: Policy::Always(AdminOp::ConfirmClock),
        statuses: &[(204, "Confirmed")],
    }

    /// Lists this node's pending and recent queued writes.
    ///
    /// Only task hubs the caller may read are included.
    ListQueued = GET "/api/v1/queued" {
        fn list_queued() -> QueuedWriteList;
        need: Need::Somewhere(Action::Read),
    }

    /// Resends a queued write whose outcome is unknown.
    ///
    /// Check first that it was not applied.
    SendQueued = POST "/api/v1/queued/{number}/send" {
        fn send_queued(number: u64) -> QueuedWrite;
        need: Need::Somewhere(Action::Repair),
        policy: Policy::Always(AdminOp::SendQueued),
    }

    /// Drops a queued write.
    DropQueued = DELETE "/api/v1/queued/{number}" {
        fn drop_queued(number: u64) -> QueuedWrite;
        need: Need::Somewhere(Action::Repair),
        policy: Policy::Always(AdminOp::DropQueued),
    }
}

/// The time of a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct NodeClock {
    /// Version of the response format.
    pub schema: u32,
    /// The time that a log entry would get. Relative times count from it.
    pub now: String,
}

/// The status of a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct NodeStatus {
    /// Version of the response format.
    pub schema: u32,
    /// Name of the responding node, or its ID if it has no name.
    pub node: String,
    /// Server version.
    pub version: String,
    /// Start time of the node.
    pub started_at: String,
    /// Time of this status.
    pub as_of: String,
    /// Whether the node can serve requests.
    pub ready: bool,
    /// Path of the data directory.
    pub data_dir: String,
    /// gRPC listen addresses.
    pub grpc: Vec<String>,
    /// HTTP listen addresses.
    pub http: Vec<String>,
    /// The listen addresses that require TLS and authentication.
    pub guarded: Vec<String>,
    /// Conditions that need attention.
    pub warnings: Vec<Warning>,
    /// Advice that does not affect health.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Warning>,
    /// The impact of those conditions. Empty while everything works.
    pub degraded: Vec<Degraded>,
    /// All task hubs.
    pub hubs: Vec<Hub>,
    /// The cluster's links. A standby has no entry in `hubs`. Absent if the catalog does not respond in time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<HubLink>,
}

/// The impact of a warning.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Degraded {
    /// Code of the warning.
    pub because: String,
    /// What is unavailable.
    pub stops: String,
    /// What still works.
    pub goes_on: String,
}

/// A condition that needs attention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Warning {
    /// Error code, for `outlast explain`.
    pub code: String,
    /// What is affected.
    pub detail: String,
    /// Recommended action.
    pub next: String,
}

/// Confirms that a write was queued. It has not been applied yet.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct WriteQueued {
    /// Version of the response format.
    pub schema: u32,
    /// Instance or entity ID.
    pub id: String,
    /// Number of the write in the responding node's queue.
    pub queued: u64,
}

/// The write queue of a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct QueuedWriteList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by number. Includes the last 1,000 finished writes.
    pub queued: Vec<QueuedWrite>,
}

/// A pending or finished queued write.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct QueuedWrite {
    /// Number of the write on this node.
    pub number: u64,
    /// Task hub name.
    pub hub: String,
    /// Instance or entity ID.
    pub id: String,
    /// `start`, `raise`, `suspend`, `resume`, `terminate`, `purge` or `signal`.
    pub verb: String,
    /// `waiting`, `undecided` (outcome unknown; an operator must check), `done`, `refused` or `dropped`.
    pub state: String,
    /// Why the write was rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// Time it was queued.
    pub queued_at: String,
    /// Size of the request.
    pub bytes: u64,
}
