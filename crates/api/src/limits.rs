//! Limits on a task hub's work.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::args;
use crate::json::whole_number;
use crate::keyword::keywords;
use crate::operation::operations;

operations! {
    tag = "hubs";

    /// Returns a task hub's limits.
    ShowLimits = GET "/api/v1/hubs/{hub}/limits" {
        fn show_limits(hub: String) -> HubLimits;
        need: Need::Hub(Action::Read),
    }

    /// Changes a task hub's limits.
    ///
    /// Activity limits hold across all nodes and workers. Running activities are not interrupted.
    SetLimits = POST "/api/v1/hubs/{hub}/limits" {
        fn set_limits(hub: String) -> HubLimits, body: LimitChange;
        need: Need::Hub(Action::Administer),
        policy: Policy::PerRequest,
    }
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
    /// The tag whose values share the workers equally.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fair_by_tag: Option<String>,
    /// The tag whose value is the priority.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority_by_tag: Option<String>,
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
    /// Longest time without a heartbeat.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat_timeout: Option<String>,
    /// Whether it starts only once the step that scheduled it is restorable from the backup.
    #[serde(default)]
    pub after_backup: bool,
}

/// A change to a task hub's limits. Omitted limits keep their values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
#[command(group = clap::ArgGroup::new("change").multiple(true).args(
    ["max_concurrent", "rate", "timeout", "heartbeat_timeout", "after_backup", "clear"],
))]
pub struct LimitChange {
    /// Exact name of the activity to limit, in all its versions. Required with any limit of an activity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 1024)]
    #[arg(long, value_name = "NAME", requires = "change")]
    pub activity: Option<String>,
    /// Maximum number running at once, across all workers.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1000000)]
    #[arg(
        long,
        value_name = "COUNT",
        requires = "activity",
        value_parser = clap::value_parser!(u32).range(1..=1_000_000),
    )]
    pub max_concurrent: Option<u32>,
    /// Maximum starts per `s`, `m`, `h` or `d`, such as `10/s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, requires = "activity")]
    pub rate: Option<String>,
    /// Timeout of one delivery, such as `5m`. At most 7 days. The activity is retried once, and fails at the second
    /// timeout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "DURATION", requires = "activity")]
    pub timeout: Option<String>,
    /// Longest time without a heartbeat, such as `30s`. At most 7 days. Exceeding it counts as a timeout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "DURATION", requires = "activity")]
    pub heartbeat_timeout: Option<String>,
    /// Start it only once the step that scheduled it is restorable from the hub's backup. `false` turns that off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(
        long,
        value_name = "BOOL",
        requires = "activity",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = args::boolean(),
    )]
    pub after_backup: Option<bool>,
    /// Largest work item for workers whose own limit is unknown, from `1MiB` to `256MiB`. Raise their gRPC limit first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "SIZE", conflicts_with = "activity")]
    pub max_work_item: Option<String>,
    /// Policy for a start with the ID of a finished instance. `inherit` uses the node setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(
        long,
        value_name = "POLICY",
        conflicts_with = "activity",
        value_parser = args::choice::<IdReusePolicy>(&["reject", "replace_finished", "inherit"]),
    )]
    pub id_reuse_policy: Option<IdReusePolicy>,
    /// What happens to an instance whose code does not match its history. `fail` also fails held instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(
        long,
        value_name = "POLICY",
        value_parser = args::choice::<OnNondeterminism>(&["hold", "fail"]),
        conflicts_with = "activity",
    )]
    pub on_nondeterminism: Option<OnNondeterminism>,
    /// Share the workers equally between the values of this tag. Empty turns that off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024)]
    #[arg(long, value_name = "NAME", conflicts_with = "activity")]
    pub fair_by_tag: Option<String>,
    /// Serve work in the order of this tag: 1 (first) to 5, and 3 if absent or invalid. Empty turns that off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024)]
    #[arg(long, value_name = "NAME", conflicts_with = "activity")]
    pub priority_by_tag: Option<String>,
    /// First remove the activity's limits or, without an activity, the work item limit.
    #[serde(default)]
    #[arg(long)]
    pub clear: bool,
}
