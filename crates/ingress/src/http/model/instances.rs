//! The JSON of instances: what one is, its history, and what is asked of one.
//!
//! Not here: the shapes of Durable Functions (`functions`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::super::stale_reads::AsOf;
use super::Status;

/// Starts an instance.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewInstance {
    /// The orchestration's name: at most 1,024 bytes.
    #[schema(min_length = 1, max_length = 1024, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$")]
    pub name: String,
    /// 1 to 100 characters, and not `@name@key`, which is an entity's; minted where absent.
    #[schema(
        min_length = 1,
        max_length = 100,
        pattern = "^([^@\\x00-\\x1f\\x7f-\\x9f][^\\x00-\\x1f\\x7f-\\x9f]*|@[^@\\x00-\\x1f\\x7f-\\x9f]*)$"
    )]
    pub id: Option<String>,
    /// The orchestration's version: at most 1,024 bytes.
    #[schema(max_length = 1024, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub version: Option<String>,
    /// Any JSON.
    #[schema(value_type = Option<serde_json::Value>)]
    pub input: Option<Box<RawValue>>,
    /// Labels, returned as given.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
    /// Start then, not now: RFC 3339.
    #[schema(format = DateTime)]
    pub start_at: Option<String>,
    /// An existing instance of this id in one of these statuses is replaced.
    #[serde(default)]
    pub replace: Vec<Status>,
}

/// An instance was started, or had been by the same request before.
#[derive(Debug, Serialize, ToSchema)]
pub struct StartedInstance {
    /// Version of this shape.
    pub schema: u32,
    /// Its id.
    pub id: String,
    /// Always true: a repeat with the same key gets the answer of the first.
    pub created: bool,
}

/// Why, for people.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Reason {
    /// Kept in the history.
    pub reason: Option<String>,
}

/// How to end an instance.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Termination {
    /// Becomes the instance's output: any JSON.
    #[schema(value_type = Option<serde_json::Value>)]
    pub output: Option<Box<RawValue>>,
    /// Sub-orchestrations too; they are where this is absent.
    pub recursive: Option<bool>,
}

/// An action on an instance is done, durably.
#[derive(Debug, Serialize, ToSchema)]
pub struct Done {
    /// Version of this shape.
    pub schema: u32,
    /// The instance.
    pub id: String,
    /// False where nothing had to change: already so, finished, or a repeat.
    pub changed: bool,
}

/// Instances removed.
#[derive(Debug, Serialize, ToSchema)]
pub struct Purged {
    /// Version of this shape.
    pub schema: u32,
    /// How many.
    pub purged: u32,
}

/// An instance.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Instance {
    /// Its id.
    pub id: String,
    /// The orchestration's name.
    pub name: String,
    /// The orchestration's version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Its status.
    pub status: Status,
    /// Why it makes no progress, or what it waits for; absent where it is at work or finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<WaitingFor>,
    /// Which execution: another one after continue-as-new or a replacement.
    pub execution: String,
    /// Its partition.
    pub partition: u32,
    /// When it was accepted.
    pub created_at: String,
    /// When something last happened to it.
    pub updated_at: String,
    /// When it finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<String>,
    /// When it is to start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<String>,
    /// What it was given: any JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub input: Option<Box<RawValue>>,
    /// What it returned: any JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub output: Option<Box<RawValue>>,
    /// What it says of itself: any JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub custom_status: Option<Box<RawValue>>,
    /// Why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// Labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// The instance it is a sub-orchestration of.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Events in its history.
    pub history_events: u64,
    /// How old this is, where it was read from this node and not from who leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// Why an instance makes no progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct WaitingFor {
    /// Which kind of reason.
    pub kind: WaitingKind,
    /// One sentence.
    pub detail: String,
    /// A code of the register, where there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<&'static str>,
}

/// Kinds of reasons why an instance makes no progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum WaitingKind {
    /// Its start time.
    Schedule,
    /// Somebody who resumes it.
    Resume,
    /// Somebody who removes what holds it, and resumes it.
    Stuck,
    /// A worker that takes its next turn.
    Worker,
    /// Activities, timers, events or sub-orchestrations that its code awaits.
    Tasks,
}

/// Why an instance or task failed.
#[derive(Debug, Clone, Default, Serialize, ToSchema)]
pub struct Failure {
    /// The kind of error, as the worker names it.
    #[serde(rename = "type")]
    pub kind: String,
    /// What it says.
    pub message: String,
    /// Where it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stack_trace: Option<String>,
    /// What caused it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(no_recursion)]
    pub cause: Option<Box<Failure>>,
    /// Another attempt cannot cure it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub non_retriable: bool,
    /// The error's own fields.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, serde_json::Value>,
}

/// A page of instances.
#[derive(Debug, Serialize, ToSchema)]
pub struct InstanceList {
    /// Version of this shape.
    pub schema: u32,
    /// In the order of their ids within each partition.
    pub instances: Vec<Instance>,
    /// How old this is, where it was read from this node and not from who leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
    /// Give it back as `cursor` for the next page; absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A page of an instance's history.
#[derive(Debug, Serialize, ToSchema)]
pub struct History {
    /// Version of this shape.
    pub schema: u32,
    /// The execution it belongs to.
    pub execution: String,
    /// In order.
    pub events: Vec<HistoryEvent>,
    /// How old this is, where it was read from this node and not from who leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
    /// Give it back as `cursor` for the next page; absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// One event of a history.
#[derive(Debug, Clone, Default, Serialize, ToSchema)]
pub struct HistoryEvent {
    /// Its place in the history, from 1.
    pub number: u64,
    /// When; a turn's beginning to the nanosecond, as its code saw it.
    pub at: String,
    /// What happened, such as `TaskCompleted`.
    pub kind: &'static str,
    /// The task's number within the orchestration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task: Option<i32>,
    /// The name of an activity, event, sub-orchestration, orchestration or entity's operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// An input, result or event data: any JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub value: Option<Box<RawValue>>,
    /// How an execution has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    /// Why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// When a timer is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fire_at: Option<String>,
    /// The version that an orchestration was started with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The instance that is started, that of a sub-orchestration, the target of an event, or an entity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    /// The execution that is started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub execution: Option<String>,
    /// The instance whose sub-orchestration is started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// The tags that an orchestration was started with.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// The id of a request to an entity, or of a critical section: the same in what asks and what answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The entities whose locks are asked for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entities: Vec<String>,
    /// Where an activity ran, if not at the site that owned the task hub.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}
