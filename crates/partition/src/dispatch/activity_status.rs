//! The status of an open activity, and how requests address one.
//!
//! The status is sent between nodes, so field numbers are never reused.

use engine::partition::command::ActivityKey;

/// Selects among an instance's open activities.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Selector {
    All,
    Task(i32),
    /// For SDKs that do not tell an activity its task id.
    Name(String),
}

impl Selector {
    pub(crate) fn parse(text: &str) -> Self {
        match text.parse() {
            Ok(task) => Self::Task(task),
            Err(_) if text.is_empty() => Self::All,
            Err(_) => Self::Name(text.to_owned()),
        }
    }

    pub(crate) fn matches(&self, task: i32, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Task(wanted) => *wanted == task,
            Self::Name(wanted) => wanted == name,
        }
    }
}

/// An open activity, as its partition's leader sees it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct ActivityStatus {
    #[prost(message, required, tag = "1")]
    pub key: ActivityKey,
    #[prost(int32, tag = "2")]
    pub task: i32,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(bool, tag = "4")]
    pub is_cancelled: bool,
    /// Set while it is delivered.
    #[prost(message, optional, tag = "5")]
    pub worker: Option<ActivityWorker>,
    /// Time since its delivery, or else since its offer. Absent if the matcher has no room for it.
    #[prost(uint64, optional, tag = "6")]
    pub age_ms: Option<u64>,
    #[prost(uint64, optional, tag = "7")]
    pub heartbeat_age_ms: Option<u64>,
    /// JSON text.
    #[prost(string, optional, tag = "8")]
    pub progress: Option<String>,
    /// An attempt other than the current one may still be running.
    #[prost(bool, tag = "9")]
    pub is_repeated: bool,
}

/// The worker that has an activity.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ActivityWorker {
    /// Empty if an earlier leader delivered the activity.
    #[prost(string, tag = "1")]
    pub label: String,
    /// The node that it is connected to, if that is not the leader's.
    #[prost(uint64, optional, tag = "2")]
    pub node: Option<u64>,
}
