//! A task hub's individual workers and recent load, gathered from the memory of all nodes.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::WorkerState;
use crate::keyword::keywords;
use crate::operation::operations;

operations! {
    tag = "hubs";

    /// Lists the connected workers of a task hub.
    ListWorkers = GET "/api/v1/hubs/{hub}/workers" {
        fn list_workers(hub: String) -> WorkerList;
        need: Need::Hub(Action::Read),
    }

    /// Returns a task hub's starts, failures and backlog over time.
    ShowTrend = GET "/api/v1/hubs/{hub}/trend" {
        fn show_trend(hub: String) -> Trend, query: TrendQuery;
        need: Need::Hub(Action::Read),
    }
}

/// The connected workers of a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct WorkerList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by node, then by connection time. At most 200 per node.
    pub workers: Vec<ConnectedWorker>,
    /// Number of workers, including those that are not listed.
    pub total: usize,
    /// Nodes that did not respond. Their workers are left out.
    pub missing_nodes: Vec<String>,
}

/// One worker's connection.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ConnectedWorker {
    /// Its network address and user agent.
    pub label: String,
    /// The node that it is connected to. Empty in a single-node deployment.
    pub node: String,
    /// Its site. Empty if nodes have no site.
    pub site: String,
    /// Its app, or empty.
    pub app: String,
    /// Whether it receives work. Absent until the responding node has read the hub's lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<WorkerState>,
    /// When it connected.
    pub connected_at: String,
    /// For how long it has owed a response, if it counts as unresponsive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unresponsive_ms: Option<u64>,
    /// Activities and entity batches that it is running.
    pub running: usize,
    /// Activities that it may run at once.
    pub activity_slots: u32,
    /// The first 20 orchestrations, activities and entities that it accepts, as `name` or `name@versions`.
    pub names: Vec<String>,
    /// Number of names that it accepts. Absent if it declared none, and so accepts all work.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name_count: Option<usize>,
}

/// How far back a trend reaches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
pub enum TrendRange {
    /// Ten minutes, in steps of ten seconds.
    #[serde(rename = "10m")]
    TenMinutes,
    /// One hour, in steps of a minute.
    #[default]
    #[serde(rename = "1h")]
    Hour,
    /// One day, in steps of 24 minutes.
    #[serde(rename = "24h")]
    Day,
}

keywords!(TrendRange { TenMinutes: "10m", Hour: "1h", Day: "24h" });

impl TrendRange {
    /// All ranges, shortest first.
    pub const ALL: [Self; 3] = [Self::TenMinutes, Self::Hour, Self::Day];

    /// The length of each of its intervals.
    pub fn step_seconds(self) -> u32 {
        match self {
            Self::TenMinutes => 10,
            Self::Hour => 60,
            Self::Day => 1_440,
        }
    }
}

/// Selects a trend.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct TrendQuery {
    /// Defaults to one hour.
    #[param(inline)]
    pub range: TrendRange,
}

/// A task hub's load over time. A node that restarts forgets its share.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Trend {
    /// Version of the response format.
    pub schema: u32,
    /// 60 intervals, oldest first. The last is still open.
    pub points: Vec<TrendPoint>,
    /// Nodes that did not respond. Their share is left out.
    pub missing_nodes: Vec<String>,
}

/// One interval of a trend.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct TrendPoint {
    /// Start of the interval.
    pub at: String,
    /// Instances that became pending, including sub-orchestrations.
    pub started: u64,
    /// Instances that failed.
    pub failed: u64,
    /// Pending and running instances at its end. Absent unless every partition was observed; the other counts
    /// are then lower bounds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog: Option<u64>,
}
