//! Orchestration instances and their histories.

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use crate::args;
use crate::json::{present, wire_names};
use crate::keyword::keywords;
use crate::operation::operations;
use crate::{EventWithStart, OpenActivities, RaisedOrStarted, RewindPlan, Scan};

operations! {
    tag = "instances";

    /// Starts an instance.
    ///
    /// Retries with the same idempotency key get the same ID and response.
    StartInstance = POST "/api/v1/hubs/{hub}/instances" {
        fn start_instance(hub: String) -> StartedInstance, body: NewInstance;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey, Header::WhenUnreachable],
        statuses: &[(201, "")],
    }

    /// Lists instances.
    ///
    /// Each request scans a bounded number of instances, so a page can be short or empty although `next` is set.
    ListInstances = GET "/api/v1/hubs/{hub}/instances" {
        fn list_instances(hub: String) -> InstanceList, query: InstanceQuery repeating tag;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Returns an instance with its input, output and custom status.
    ///
    /// For an ID that does not survive in a path, such as `..`, every instance route accepts `-` in its place and the
    /// ID in the query: `/instances/-?id=..`.
    ShowInstance = GET "/api/v1/hubs/{hub}/instances/{id}" {
        fn show_instance(hub: String, id: String) -> Instance;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Waits for an instance to finish.
    ///
    /// On timeout, returns 202 with its current state.
    WaitForInstance = GET "/api/v1/hubs/{hub}/instances/{id}/wait" {
        fn wait_for_instance(hub: String, id: String) -> Instance, query: WaitQuery;
        need: Need::Hub(Action::Read),
        statuses: &[(200, ""), (202, "Not finished yet; repeat the request")],
    }

    /// Returns a page of an instance's history.
    ShowHistory = GET "/api/v1/hubs/{hub}/instances/{id}/history" {
        fn show_history(hub: String, id: String) -> History, query: PageQuery;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Returns a page of an instance's history, as workers receive it.
    ///
    /// `outlast instance check-code` replays these events.
    ShowEncodedHistory = GET "/api/v1/hubs/{hub}/instances/{id}/history/encoded" {
        fn show_encoded_history(hub: String, id: String) -> EncodedHistory, query: PageQuery;
        need: Need::Hub(Action::Read),
    }

    /// Raises an external event.
    ///
    /// It is buffered until the orchestration awaits it. A failed instance keeps it for a rewind.
    RaiseEvent = POST "/api/v1/hubs/{hub}/instances/{id}/events/{name}" {
        fn raise_event(hub: String, id: String, name: String) -> Done, payload: RawValue;
        need: Need::Hub(Action::Write),
        input: Input::OptionalPayload("The event's data: any JSON"),
        headers: &[Header::IdempotencyKey, Header::WhenUnreachable],
    }

    /// Raises an external event, and first starts the instance if it does not exist.
    ///
    /// Both happen or neither does. An instance that has completed or was terminated is refused, unless `start.replace`
    /// lists its status.
    RaiseOrStart = POST "/api/v1/hubs/{hub}/instances/{id}/events/{name}/or-start" {
        fn raise_or_start(hub: String, id: String, name: String) -> RaisedOrStarted, body: EventWithStart;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey],
    }

    /// Suspends an instance.
    SuspendInstance = POST "/api/v1/hubs/{hub}/instances/{id}/suspend" {
        fn suspend_instance(hub: String, id: String) -> Done, body: Reason;
        need: Need::Hub(Action::Write),
        input: Input::OptionalObject,
        headers: &[Header::IdempotencyKey, Header::WhenUnreachable],
    }

    /// Resumes a suspended or stuck instance, or retries a held one now.
    ResumeInstance = POST "/api/v1/hubs/{hub}/instances/{id}/resume" {
        fn resume_instance(hub: String, id: String) -> Done, body: Reason;
        need: Need::Hub(Action::Write),
        input: Input::OptionalObject,
        headers: &[Header::IdempotencyKey, Header::WhenUnreachable],
    }

    /// Restarts a finished instance with the same ID, name, version, input and tags.
    ///
    /// One that has continued as new is refused without `latest_input`.
    RestartInstance = POST "/api/v1/hubs/{hub}/instances/{id}/restart" {
        fn restart_instance(hub: String, id: String) -> Done, query: RestartQuery;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey],
    }

    /// Terminates an instance and, by default, its sub-orchestrations.
    TerminateInstance = POST "/api/v1/hubs/{hub}/instances/{id}/terminate" {
        fn terminate_instance(hub: String, id: String) -> Done, body: Termination;
        need: Need::Hub(Action::Write),
        ends_instances: true,
        input: Input::OptionalObject,
        headers: &[Header::IdempotencyKey, Header::WhenUnreachable],
    }

    /// Purges a finished instance and its history.
    PurgeInstance = DELETE "/api/v1/hubs/{hub}/instances/{id}" {
        fn purge_instance(hub: String, id: String) -> Purged, query: PurgeQuery;
        need: Need::Hub(Action::Purge),
        headers: &[Header::WhenUnreachable],
    }
}

/// The runtime status of an instance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Accepted but not started, or scheduled for later.
    #[default]
    Pending,
    /// Started and not finished.
    Running,
    /// Runs no turns until it is resumed.
    Suspended,
    /// Finished with an output.
    Completed,
    /// Finished with a failure.
    Failed,
    /// Ended by a terminate request.
    Terminated,
}

keywords!(Status {
    Pending: "pending",
    Running: "running",
    Suspended: "suspended",
    Completed: "completed",
    Failed: "failed",
    Terminated: "terminated"
});

impl Status {
    /// All statuses, in lifecycle order.
    pub const ALL: [Self; 6] =
        [Self::Pending, Self::Running, Self::Suspended, Self::Completed, Self::Failed, Self::Terminated];

    /// Whether the instance has finished.
    pub fn is_final(self) -> bool {
        match self {
            Self::Completed | Self::Failed | Self::Terminated => true,
            Self::Pending | Self::Running | Self::Suspended => false,
        }
    }
}

/// Request to start an instance.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct NewInstance {
    /// Orchestration name, at most 1,024 bytes.
    #[schema(min_length = 1, max_length = 1024, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$")]
    pub name: String,
    /// Instance ID of 1 to 100 characters, generated by default. The form `@name@key` is reserved for
    /// entities.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(
        min_length = 1,
        max_length = 100,
        pattern = "^([^@\\x00-\\x1f\\x7f-\\x9f][^\\x00-\\x1f\\x7f-\\x9f]*|@[^@\\x00-\\x1f\\x7f-\\x9f]*)$"
    )]
    #[arg(long)]
    pub id: Option<String>,
    /// Orchestration version, at most 1,024 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    #[arg(long)]
    pub version: Option<String>,
    /// Input: any JSON value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    #[arg(skip)]
    pub input: Option<Box<RawValue>>,
    /// Tags, returned unchanged.
    #[serde(default)]
    #[arg(skip)]
    pub tags: BTreeMap<String, String>,
    /// Start no earlier than this time, such as 2027-01-05T09:00Z or "in 2h". Defaults to now.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    #[arg(long = "at", value_name = "TIME")]
    pub start_at: Option<String>,
    /// Replace an existing instance with this ID if it has one of these statuses.
    #[serde(default)]
    #[arg(long, value_name = "STATUS", value_delimiter = ',')]
    pub replace: Vec<Status>,
}

/// An instance started by this request or an earlier attempt of it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct StartedInstance {
    /// Version of the response format.
    pub schema: u32,
    /// Instance ID.
    pub id: String,
    /// Always true: a retry with the same idempotency key gets the original response.
    pub created: bool,
}

/// A human-readable reason for an operation.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct Reason {
    /// The reason to record.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long)]
    pub reason: Option<String>,
}

/// Options for terminating an instance.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Termination {
    /// Output of the instance: any JSON value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub output: Option<Box<RawValue>>,
    /// Also terminate sub-orchestrations. Defaults to true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recursive: Option<bool>,
}

/// Confirms that an operation is durable.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Done {
    /// Version of the response format.
    pub schema: u32,
    /// Instance or entity ID.
    pub id: String,
    /// False if there was nothing to change: the target was already in that state or finished, or the request
    /// was a retry.
    pub changed: bool,
    /// The effects of a rewind, as read just before it. May be absent for a retry, or while older nodes are running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan: Option<RewindPlan>,
}

/// The result of a purge.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Purged {
    /// Version of the response format.
    pub schema: u32,
    /// Number of instances or entity states removed.
    pub purged: u32,
}

/// An orchestration instance.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Instance {
    /// Instance ID.
    pub id: String,
    /// Orchestration name.
    pub name: String,
    /// Orchestration version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Runtime status.
    pub status: Status,
    /// What the instance is waiting for. Absent while it is executing and once it has finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<WaitingFor>,
    /// Execution ID. It changes on continue-as-new and on replacement.
    pub execution: String,
    /// Partition number.
    pub partition: u32,
    /// Creation time.
    pub created_at: String,
    /// Time of the last change.
    pub updated_at: String,
    /// Completion time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<String>,
    /// Scheduled start time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<String>,
    /// Input: any JSON value.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub input: Option<Box<RawValue>>,
    /// Output: any JSON value.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub output: Option<Box<RawValue>>,
    /// Custom status: any JSON value.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub custom_status: Option<Box<RawValue>>,
    /// Failure details.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// Tags given at the start.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// ID of the parent instance, for a sub-orchestration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Number of history events.
    pub history_events: u64,
    /// Number of raised events, results and other events that wait for its next turn. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_events: Option<u32>,
    /// Size of the history with all payloads. Absent in lists and in reads from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_bytes: Option<u64>,
    /// Size of the next turn. Set with `history_bytes`, if the instance is open and its workers cannot stream history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub work_item: Option<WorkItemSize>,
    /// The activities whose results it awaits. Absent in lists, after its end, and if its leader did not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub activities: Option<OpenActivities>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// How much of its workers' size limit an instance uses.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct WorkItemSize {
    /// History and pending events, as a worker receives them.
    pub bytes: u64,
    /// The largest work item that a worker accepts.
    pub limit_bytes: u64,
    /// Warning code, from 75% of the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
}

/// What an instance is waiting for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WaitingFor {
    /// Category of the wait.
    pub kind: WaitingKind,
    /// Human-readable explanation.
    pub detail: String,
    /// Error code, if the wait needs attention.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
}

/// The category of a wait.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum WaitingKind {
    /// The scheduled start time.
    #[default]
    Schedule,
    /// A resume request.
    Resume,
    /// An operator must fix the cause and resume the instance.
    Stuck,
    /// A worker whose code matches the history. The turn is retried automatically.
    Held,
    /// A worker to run the next turn.
    Worker,
    /// Activities, timers, events or sub-orchestrations.
    Tasks,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}

wire_names!(WaitingKind {
    Schedule: "schedule",
    Resume: "resume",
    Stuck: "stuck",
    Held: "held",
    Worker: "worker",
    Tasks: "tasks",
    Unknown: "unknown"
});

/// Why an instance or task failed.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Failure {
    /// Error type reported by the worker.
    #[serde(rename = "type")]
    pub kind: String,
    /// Error message.
    pub message: String,
    /// Stack trace reported by the worker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stack_trace: Option<String>,
    /// The inner failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(no_recursion)]
    pub cause: Option<Box<Failure>>,
    /// Whether retrying cannot succeed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub non_retriable: bool,
    /// Custom properties of the error.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, serde_json::Value>,
}

/// A page of instances.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct InstanceList {
    /// Version of the response format.
    pub schema: u32,
    /// In the order that `sort` selects.
    pub instances: Vec<Instance>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
    /// Pass as `cursor` to get the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Set if the request had `where`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scan: Option<Scan>,
}

/// A page of an instance's history.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct History {
    /// Version of the response format.
    pub schema: u32,
    /// Execution ID.
    pub execution: String,
    /// Events, oldest first.
    pub events: Vec<HistoryEvent>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
    /// Pass as `cursor` to get the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A page of an instance's history in the Durable Task protocol's encoding.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct EncodedHistory {
    /// Version of the response format.
    pub schema: u32,
    /// Execution ID. If it differs from the previous page's, the history has been replaced: start again.
    pub execution: String,
    /// Events, oldest first.
    pub events: Vec<EncodedEvent>,
    /// Pass as `cursor` to get the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// One event of an encoded history.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct EncodedEvent {
    /// The protobuf message `HistoryEvent`, in base64.
    pub event: String,
    /// Whether it is only for display, and not sent to workers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hidden: bool,
}

/// One event of an instance's history.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HistoryEvent {
    /// Position in the history, starting at 1.
    pub number: u64,
    /// Event time. The start of a turn has nanosecond precision, as seen by the orchestrator.
    pub at: String,
    /// Event type, such as `TaskCompleted`.
    pub kind: String,
    /// Task ID within the orchestration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task: Option<i32>,
    /// Name of the activity, event, orchestration or entity operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Input, result or event data: any JSON value.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub value: Option<Box<RawValue>>,
    /// Final status of the execution.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    /// Failure details.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// Due time of a timer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fire_at: Option<String>,
    /// Version of the started orchestration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// ID of the started instance, sub-orchestration, event target or entity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    /// ID of the started execution.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub execution: Option<String>,
    /// Parent of the started instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Tags of the started instance.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// Entity request ID or critical section ID, which links a request to its response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// Entities to lock.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub entities: Vec<String>,
    /// Site where the activity ran, if it was not the owner site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// For the kind `Request`: the credential or user that sent it. `name` says what it did, such as `raise approval`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
}

/// The staleness of a response that was read from a local replica.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AsOf {
    /// Upper bound on staleness in milliseconds. Absent if no leader has confirmed the replica since the node
    /// started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// The partition that was read; of several, the stalest.
    pub partition: u32,
    /// Raft term of the last entry included.
    pub term: u64,
    /// Log index of that entry.
    pub index: u64,
    /// When that entry was written, by the leader's clock.
    pub written_at: String,
    /// Partitions without a local replica. Lists and counts exclude them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<u32>,
}

/// Filters and pages a list of instances. All filters must match, and text is case-sensitive.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
// An empty flag is refused, because an unset shell variable would select everything.
#[group(id = "filter", multiple = true)]
pub struct InstanceQuery {
    /// Comma-separated statuses. `stuck` selects instances that no worker can run, and `held` those whose code
    /// does not match their history.
    #[param(example = "running,failed", pattern = "^([a-z]+(,[a-z]+)*)?$")]
    #[arg(skip)]
    pub status: Option<String>,
    /// Only IDs with this prefix.
    #[arg(long, value_parser = args::not_empty())]
    pub prefix: Option<String>,
    /// Only IDs that contain this text.
    #[arg(long, value_name = "TEXT", value_parser = args::not_empty())]
    pub id_contains: Option<String>,
    /// Only this orchestration, by its exact name.
    #[arg(long, value_parser = args::not_empty())]
    pub name: Option<String>,
    /// Exact orchestration version. Empty selects instances without a version.
    #[arg(long, value_parser = args::not_empty(), help = "Only this orchestration version")]
    pub version: Option<String>,
    /// Only instances with this tag: `key=value`, or `key` for any value. With several, all must match.
    #[serde(default)]
    #[param(required = false, max_items = 64)]
    #[arg(long, value_parser = args::not_empty())]
    pub tag: Vec<String>,
    /// Only instances for which this CEL expression is true, such as `input.eur > 500 && tags.country == "DE"`.
    #[serde(rename = "where")]
    #[param(max_length = 2048, example = "input.eur > 500")]
    #[arg(long = "where", value_name = "EXPRESSION", value_parser = args::not_empty())]
    pub expression: Option<String>,
    /// Only instances whose custom status contains this text.
    #[arg(long, value_name = "TEXT", value_parser = args::not_empty())]
    pub custom_status: Option<String>,
    /// Only instances created at or after this time, such as 2027-01-05 or "10m ago".
    #[param(format = DateTime)]
    #[arg(long, value_name = "TIME")]
    pub created_from: Option<String>,
    /// Only instances created before this time, such as 2027-01-05 or "10m ago".
    #[param(format = DateTime)]
    #[arg(long, value_name = "TIME")]
    pub created_before: Option<String>,
    /// Only instances last changed or finished at or after this time, such as 2027-01-05 or "10m ago".
    #[param(format = DateTime)]
    #[arg(long, value_name = "TIME")]
    pub updated_from: Option<String>,
    /// Only instances last changed or finished before this time, such as 2027-01-05 or "10m ago".
    #[param(format = DateTime)]
    #[arg(long, value_name = "TIME")]
    pub updated_before: Option<String>,
    /// Only instances that are not sub-orchestrations.
    #[arg(long, action = clap::ArgAction::SetTrue)]
    pub roots: Option<bool>,
    /// Only failed, held or stuck instances with this cause: an `id` from the list of causes.
    #[param(pattern = "^[0-9a-f]{16}$")]
    #[arg(
        long,
        value_name = "ID",
        value_parser = args::not_empty(),
        help = "Only failed, held or stuck instances with this cause, from `outlast instance list --by-cause`",
    )]
    pub cause: Option<String>,
    /// Order of a list. Defaults to `id`.
    #[param(inline)]
    #[arg(skip)]
    pub sort: Option<InstanceSort>,
    /// Include inputs, outputs and custom statuses.
    #[serde(default)]
    #[param(required = false)]
    #[arg(skip)]
    pub values: bool,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    #[arg(skip)]
    pub limit: Option<usize>,
    /// The `next` value of the previous page, requested with the same filters.
    #[arg(skip)]
    pub cursor: Option<String>,
}

/// The order of a list of instances.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum InstanceSort {
    /// By partition, then by ID.
    #[default]
    Id,
    /// By creation time across all partitions, newest first.
    Newest,
}

keywords!(InstanceSort { Id: "id", Newest: "newest" });

/// Options for waiting on an instance or an entity call.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct WaitQuery {
    /// Seconds, or a duration such as `500ms`. Defaults to 30 seconds and is capped at `http.wait_max`.
    #[param(example = "30", pattern = "^[0-9]{1,5}([0-9]?(ms|s)?|[.][0-9]{1,3}s?)$")]
    pub timeout: Option<String>,
}

/// Selects a page of a list.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct PageQuery {
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<usize>,
    /// The `next` value of the previous page, requested with the same filters.
    pub cursor: Option<String>,
}

/// Options for purging an instance.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct PurgeQuery {
    /// Also purge sub-orchestrations.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub recursive: bool,
}

/// Options for restarting an instance.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RestartQuery {
    /// Restart an instance that has continued as new, with the input of its last execution.
    #[arg(long, action = clap::ArgAction::SetTrue)]
    pub latest_input: Option<bool>,
}
