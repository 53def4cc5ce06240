//! Durable entities and their locks.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use crate::client::operations;
use crate::json::{present, wire_names};
use crate::{AsOf, Done, Purged};

operations! {
    /// Lists entities.
    fn list_entities(hub: &str) -> EntityList = GET "/api/v1/hubs/{hub}/entities", query: EntityQuery;
    /// Returns an entity with its state.
    fn show_entity(hub: &str, id: &str) -> Entity = GET "/api/v1/hubs/{hub}/entities/{id}";
    /// Sends a one-way operation to an entity.
    fn signal_entity(hub: &str, id: &str, name: &str) -> Done =
        POST "/api/v1/hubs/{hub}/entities/{id}/signals/{name}", query: SignalQuery, payload: RawValue;
    /// Lists the signals that are scheduled for an entity.
    fn list_entity_signals(hub: &str, id: &str) -> ScheduledSignals =
        GET "/api/v1/hubs/{hub}/entities/{id}/signals", query: SignalsQuery;
    /// Cancels an entity's scheduled signals, and discards those that it sends to itself until it is resumed.
    fn stop_entity(hub: &str, id: &str) -> Done = POST "/api/v1/hubs/{hub}/entities/{id}/stop";
    /// Resumes a stuck or stopped entity.
    fn resume_entity(hub: &str, id: &str) -> Done = POST "/api/v1/hubs/{hub}/entities/{id}/resume";
    /// Releases the lock that an instance holds on an entity.
    fn unlock_entity(hub: &str, id: &str) -> Done = POST "/api/v1/hubs/{hub}/entities/{id}/unlock", query: UnlockQuery;
    /// Deletes an entity's state.
    fn delete_entity(hub: &str, id: &str) -> Purged = DELETE "/api/v1/hubs/{hub}/entities/{id}";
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
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct UnlockQuery {
    /// The instance that holds the lock. If another one holds it, nothing changes.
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
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct EntityQuery {
    /// Entity ID prefix.
    #[param(example = "@counter@")]
    pub prefix: Option<String>,
    /// Modified at or after this time (RFC 3339).
    #[param(format = DateTime)]
    pub modified_from: Option<String>,
    /// Modified before this time (RFC 3339).
    #[param(format = DateTime)]
    pub modified_before: Option<String>,
    /// Only entities that no worker can run.
    #[serde(default)]
    #[param(required = false)]
    pub stuck: bool,
    /// Only locked entities, with waiters and lock issues. All filters except `prefix` are ignored.
    #[serde(default)]
    #[param(required = false)]
    pub locked: bool,
    /// Include entity states.
    #[serde(default)]
    #[param(required = false)]
    pub values: bool,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<usize>,
    /// The `next` value of the previous page, requested with the same filters.
    pub cursor: Option<String>,
}

/// Options for signalling an entity.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SignalQuery {
    /// Earliest delivery time (RFC 3339). Defaults to now.
    #[param(format = DateTime)]
    pub at: Option<String>,
}
