//! Limits on a task hub's work.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::client::operations;
use crate::json::whole_number;
use crate::keyword::keywords;

operations! {
    /// Returns a task hub's limits.
    fn show_limits(hub: &str) -> HubLimits = GET "/api/v1/hubs/{hub}/limits";
    /// Changes a task hub's limits.
    fn set_limits(hub: &str) -> HubLimits = POST "/api/v1/hubs/{hub}/limits", body: LimitChange;
}

/// The limits of a task hub.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct HubLimits {
    /// Schema version.
    pub schema: u32,
    /// Task hub name.
    pub hub: String,
    /// Activities with limits, ordered by name.
    pub activities: Vec<ActivityLimit>,
    /// Largest work item for workers whose own limit is unknown. If null, `work.item_bytes_max` applies.
    pub max_work_item: Option<String>,
    /// Policy for a start with the ID of a finished instance.
    pub id_reuse_policy: IdReusePolicy,
    /// What happens to an instance whose code does not match its history.
    #[serde(default)]
    pub on_nondeterminism: OnNondeterminism,
}

/// What happens when a gRPC client, an entity or a parent starts an orchestration with a finished instance's ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum IdReusePolicy {
    /// The setting `hubs.id_reuse_policy` applies.
    Inherit,
    /// The start is rejected.
    Reject,
    /// The finished instance and its history are replaced.
    ReplaceFinished,
}

keywords!(IdReusePolicy { Inherit: "inherit", Reject: "reject", ReplaceFinished: "replace_finished" });

/// What happens to an instance whose code does not match its history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnNondeterminism {
    /// The turn is discarded and retried until a worker has matching code.
    Hold,
    /// The instance fails.
    #[default]
    Fail,
}

keywords!(OnNondeterminism { Hold: "hold", Fail: "fail" });

impl OnNondeterminism {
    /// The policy of a hub that holds instances, or does not.
    pub fn of(holds: bool) -> Self {
        if holds { Self::Hold } else { Self::Fail }
    }

    /// Whether this is [`Self::Hold`].
    pub fn holds(self) -> bool {
        self == Self::Hold
    }
}

/// Cluster-wide limits on all versions of an activity.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ActivityLimit {
    /// Activity name.
    pub name: String,
    /// Maximum number running at once.
    pub max_concurrent: Option<u32>,
    /// Maximum rate of starts, such as `10/s`.
    pub rate: Option<String>,
    /// Timeout of one delivery. If null, `work.activity_timeout` applies.
    pub timeout: Option<String>,
}

/// A change to a task hub's limits. Omitted limits keep their values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LimitChange {
    /// Exact activity name. Required with `max_concurrent`, `rate` and `timeout`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 1024)]
    pub activity: Option<String>,
    /// Maximum number running at once.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1000000)]
    pub max_concurrent: Option<u32>,
    /// Maximum starts per `s`, `m`, `h` or `d`, such as `10/s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<String>,
    /// Timeout of one delivery, such as `5m`. At most 7 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    /// Largest work item for workers whose own limit is unknown, from `1MiB` to `256MiB`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_work_item: Option<String>,
    /// Policy for a start with the ID of a finished instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_reuse_policy: Option<IdReusePolicy>,
    /// What happens to an instance whose code does not match its history. `fail` also fails held instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_nondeterminism: Option<OnNondeterminism>,
    /// First remove the activity's limits or, without an activity, the work item limit.
    #[serde(default)]
    pub clear: bool,
}
