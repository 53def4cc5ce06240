//! Durable entities and their locks.

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use crate::json::{present, wire_names};
use crate::operation::operations;
use crate::{AsOf, Done, EntityCall, Purged, Scan, WaitQuery};

operations! {
    tag = "entities";

    /// Lists entities.
    ListEntities = GET "/api/v1/hubs/{hub}/entities" {
        fn list_entities(hub: String) -> EntityList, query: EntityQuery;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Returns an entity with its state.
    ShowEntity = GET "/api/v1/hubs/{hub}/entities/{id}" {
        fn show_entity(hub: String, id: String) -> Entity;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Sends a one-way operation to an entity.
    SignalEntity = POST "/api/v1/hubs/{hub}/entities/{id}/signals/{name}" {
        fn signal_entity(hub: String, id: String, name: String) -> Done,
            query: SignalQuery, payload: RawValue;
        need: Need::Hub(Action::Write),
        input: Input::OptionalPayload("The operation's input: any JSON"),
        headers: &[Header::IdempotencyKey, Header::WhenUnreachable],
    }

    /// Calls an entity operation and waits for its result.
    ///
    /// A failed operation is a successful request, with `failure` set. A request with the same idempotency key queues
    /// nothing and gets the same result, while the operation waits and for 10 minutes after it has run.
    CallEntity = POST "/api/v1/hubs/{hub}/entities/{id}/calls/{name}" {
        fn call_entity(hub: String, id: String, name: String) -> EntityCall,
            query: WaitQuery, payload: RawValue;
        need: Need::Hub(Action::Write),
        input: Input::OptionalPayload("The operation's input: any JSON"),
        headers: &[Header::IdempotencyKey],
        statuses: &[(200, ""), (202, "Queued but not run yet; repeat the request with its `idempotency_key`")],
    }

    /// Lists the signals that are scheduled for an entity, which need not exist yet.
    ListEntitySignals = GET "/api/v1/hubs/{hub}/entities/{id}/signals" {
        fn list_entity_signals(hub: String, id: String) -> ScheduledSignals, query: SignalsQuery;
        need: Need::Hub(Action::Read),
    }

    /// Stops an entity that signals itself.
    ///
    /// Cancels all of its scheduled signals, and discards the signals that it sends to itself until it is resumed. Its state
    /// is kept, and other operations still run.
    StopEntity = POST "/api/v1/hubs/{hub}/entities/{id}/stop" {
        fn stop_entity(hub: String, id: String) -> Done;
        need: Need::Hub(Action::Purge),
    }

    /// Resumes a stuck or stopped entity.
    ResumeEntity = POST "/api/v1/hubs/{hub}/entities/{id}/resume" {
        fn resume_entity(hub: String, id: String) -> Done;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey],
    }

    /// Releases the lock that an instance holds on an entity.
    ///
    /// This repairs a lock that data loss has orphaned. The holder is not notified.
    UnlockEntity = POST "/api/v1/hubs/{hub}/entities/{id}/unlock" {
        fn unlock_entity(hub: String, id: String) -> Done, query: UnlockQuery;
        need: Need::Hub(Action::Purge),
        policy: Policy::Always(AdminOp::UnlockEntity),
        headers: &[Header::IdempotencyKey],
    }

    /// Deletes an entity's state.
    ///
    /// Pending operations then run on an entity without state. If the entity is stopped, they are discarded instead, and
    /// calls fail. An entity that has only pending operations must be stopped first.
    DeleteEntity = DELETE "/api/v1/hubs/{hub}/entities/{id}" {
        fn delete_entity(hub: String, id: String) -> Purged;
        need: Need::Hub(Action::Purge),
        headers: &[Header::IdempotencyKey],
        statuses: &[(200, "`purged` is 0 if the entity had no state")],
    }
}

/// Selects a page of scheduled signals.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct SignalsQuery {
    /// The `next` value of the previous page.
    pub cursor: Option<String>,
}

/// A page of the signals that are scheduled for an entity.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ScheduledSignals {
    /// Version of the response format.
    pub schema: u32,
    /// Whether the signals that the entity sends to itself are discarded.
    pub stopped: bool,
    /// By due time. May be empty although more follow.
    pub signals: Vec<ScheduledSignal>,
    /// Pass as `cursor` to get the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A signal that is not due yet.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ScheduledSignal {
    /// Operation name.
    pub operation: String,
    /// When it enters the mailbox.
    pub due_at: String,
}

/// Query parameters of an unlock.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct UnlockQuery {
    /// The instance that holds the lock. If another one holds it, nothing changes.
    #[arg(long, value_name = "INSTANCE")]
    pub holder: String,
}

/// A page of entities.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct EntityList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by partition and ID.
    pub entities: Vec<Entity>,
    /// Pass as `cursor` to get the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
    /// Set if the request had `where`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scan: Option<Scan>,
}

/// A durable entity.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Entity {
    /// Entity ID: `@name@key`.
    pub id: String,
    /// The name that workers register.
    pub name: String,
    /// Distinguishes entities of the same name.
    pub key: String,
    /// Partition number.
    pub partition: u32,
    /// Time of the last change.
    pub modified_at: String,
    /// Number of pending operations and lock requests.
    pub backlog: u32,
    /// The lock, if one is held.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locked_by: Option<EntityLock>,
    /// Why no worker can run the entity. Calls fail until it is resumed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck: Option<String>,
    /// Its signals to itself are discarded until it is resumed.
    #[serde(default)]
    pub stopped: bool,
    /// Size of the state. Absent if it has no state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_bytes: Option<u32>,
    /// The state, if requested.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub state: Option<Box<RawValue>>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
    /// The last 8 signals and calls from clients with a credential, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub requests: Vec<EntityRequest>,
}

/// A signal or a call that an entity has received.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct EntityRequest {
    /// When it was accepted.
    pub at: String,
    /// The credential or user that sent it.
    pub caller: String,
    /// What it did, such as `signal add`.
    pub name: String,
}

/// A lock on an entity.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct EntityLock {
    /// ID of the instance that holds the lock.
    pub instance: String,
    /// Its execution ID. The lock is released when the execution ends.
    pub execution: String,
    /// Time the lock was acquired.
    pub since: String,
    /// Instances waiting for the lock. Only in lists with `locked=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub waiting: Vec<String>,
    /// Why the lock will never be released. Only in lists with `locked=true`.
    #[serde(default, rename = "troubles", skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub issues: Vec<LockIssue>,
    /// The error code of each issue, for `outlast explain`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub codes: Vec<String>,
}

/// Why a lock will never be released. This arises only after data loss or a restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = LockTrouble)]
pub enum LockIssue {
    /// The holder has ended. This is briefly true of every lock; `CleanEntityStorage` releases one that
    /// persists.
    #[default]
    Orphaned,
    /// The holder waits, directly or indirectly, on a cycle of orchestrations. Terminate one of them.
    Deadlock,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}

wire_names!(LockIssue { Orphaned: "orphaned", Deadlock: "deadlock", Unknown: "unknown" });

/// The result of checking a task hub's entity locks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LockSummary {
    /// The hub did not respond.
    #[default]
    Unknown,
    /// Locks are held but have not been checked.
    Held,
    /// Counts of locks that will never be released. A lock can be in both.
    Checked {
        /// Locks whose holder has ended.
        orphaned: usize,
        /// Locks whose holder is in, or waits for, a cycle.
        deadlocked: usize,
    },
}

/// Filters and pages a list of entities.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct EntityQuery {
    /// Entity ID prefix.
    #[param(example = "@counter@")]
    #[arg(long)]
    pub prefix: Option<String>,
    /// Only entities for which this CEL expression is true, such as `state.balance < 0`.
    #[serde(rename = "where")]
    #[param(max_length = 2048, example = "state.balance < 0")]
    #[arg(long = "where", value_name = "EXPRESSION", value_parser = crate::args::not_empty())]
    pub expression: Option<String>,
    /// Only entities modified at or after this time, such as 2027-01-05 or "10m ago".
    #[param(format = DateTime)]
    #[arg(long = "updated-from", value_name = "TIME")]
    pub modified_from: Option<String>,
    /// Only entities modified before this time, such as 2027-01-05 or "10m ago".
    #[param(format = DateTime)]
    #[arg(long = "updated-before", value_name = "TIME")]
    pub modified_before: Option<String>,
    /// Only entities that no worker can run.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub stuck: bool,
    /// Only locked entities, with waiters and lock issues. Of the filters, only the prefix applies.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long, conflicts_with_all = ["stuck", "values", "expression", "modified_from", "modified_before"])]
    pub locked: bool,
    /// Include entity states.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub values: bool,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    #[arg(skip)]
    pub limit: Option<usize>,
    /// The `next` value of the previous page, requested with the same filters.
    #[arg(skip)]
    pub cursor: Option<String>,
}

/// Options for signalling an entity.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SignalQuery {
    /// Earliest delivery time, such as 2027-01-05T09:00Z or "in 2h". Defaults to now.
    #[param(format = DateTime)]
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
}
