//! Declarative cluster configuration and the change lock.

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::json::whole_number;
use crate::keyword::keywords;
use crate::operation::operations;
use crate::{
    BackupSpec, HubFailBack, HubMode, HubOtherApps, HubOwnership, HubPlacement, HubSurvive, HubWorkerGrant,
    IdReusePolicy, NodeCapacity, OnNondeterminism, ServiceSpec,
};

operations! {
    tag = "cluster";

    /// Plans the changes needed to reach a specification.
    ///
    /// Given a plan ID, applies exactly that plan or nothing.
    ApplySpecification = POST "/api/v1/cluster/apply" {
        fn apply_specification() -> ChangePlan, body: ApplyRequest, dry_run: |it| it.body.plan.is_none();
        need: Need::Node(Action::Administer),
        policy: Policy::Always(AdminOp::ApplyPlan),
    }

    /// Breaks the change lock in an emergency.
    ///
    /// Status shows a warning until a plan locks or unlocks the cluster.
    BreakLock = POST "/api/v1/cluster/break-lock" {
        fn break_lock() -> LockBroken, body: BreakLockRequest;
        need: Need::Node(Action::Recover),
        policy: Policy::Always(AdminOp::BreakLock),
    }
}

/// The desired state of the cluster. Anything omitted is unchanged.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Specification {
    /// Whether task hubs and nodes can be changed only by applying a plan.
    pub locked: Option<bool>,
    /// Whether the most dangerous operations require two-person approval.
    #[serde(rename = "second_person")]
    pub two_person_approval: Option<bool>,
    /// Task hubs by name.
    pub hubs: BTreeMap<String, HubSpec>,
    /// Nodes by name.
    pub nodes: BTreeMap<String, NodeSpec>,
    /// Hosted services by name. They also require the deployer role.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, ServiceSpec>,
    /// Backup location of new task hubs, and of those that were never configured.
    /// Changing it also requires the recovery-admin role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSpec>,
}

/// The desired state of a task hub. An existing hub keeps the values that are omitted.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[expect(clippy::struct_excessive_bools, reason = "independent keys of a file")]
#[schema(as = WantedHub)]
pub struct HubSpec {
    /// Soft-delete the hub.
    pub deleted: bool,
    /// Number of partitions. Only a resize changes it.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(minimum = 1, maximum = 1024)]
    pub partitions: Option<u32>,
    /// Execution mode, fixed at creation.
    pub mode: Option<HubMode>,
    /// Keep the state only in memory. Fixed at creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volatile: Option<bool>,
    /// The failure level to survive.
    pub survive: Option<HubSurvive>,
    /// Target number of replicas per partition.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(minimum = 1, maximum = 9)]
    pub replicas: Option<u32>,
    /// Minimum number of replicas.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(minimum = 1, maximum = 9)]
    pub replicas_min: Option<u32>,
    /// Create the hub even if all nodes share one fault domain, or one domain of the level to survive.
    pub one_domain_is_fine: bool,
    /// The only app whose workers receive work, or empty for any app. After creation, only a handover changes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<String>,
    /// Largest work item for workers whose own limit is unknown, from `1MiB` to `256MiB`. Empty removes the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_work_item: Option<String>,
    /// The tag whose values share the workers equally. Empty turns that off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fair_by_tag: Option<String>,
    /// The tag whose value is the priority, from 1 (first) to 5. Empty turns that off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority_by_tag: Option<String>,
    /// Limits by activity name. Omitted activities are unchanged.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub activities: BTreeMap<String, ActivitySpec>,
    /// Replaces all placement constraints.
    pub placement: Option<HubPlacement>,
    /// Lease policy.
    pub lease: Option<LeaseSpec>,
    /// Backup location.
    /// Changing it also requires the recovery-admin role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSpec>,
    /// Recovery policy.
    /// Changing it also requires the recovery-admin role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoverySpec>,
    /// What a start with the ID of a finished instance does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id_reuse_policy: Option<IdReusePolicy>,
    /// What happens to an instance whose code does not match its history. A new hub defaults to `hold`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_nondeterminism: Option<OnNondeterminism>,
    /// How long finished instances are retained: hours or days, `forever`, or `inherit` to use the node setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
    /// Webhook subscriptions by name. Each is replaced as a whole, an empty one is removed, and omitted ones are
    /// unchanged.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub subscriptions: BTreeMap<String, crate::SubscriptionSpec>,
}

/// Replaces all limits of an activity.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ActivitySpec {
    /// Maximum number running at once.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(minimum = 1, maximum = 1000000)]
    pub max_concurrent: Option<u32>,
    /// Maximum starts per `s`, `m`, `h` or `d`, such as `10/s`.
    pub rate: Option<String>,
    /// Timeout of one delivery, such as `5m`. At most 7 days.
    pub timeout: Option<String>,
    /// Longest time without a heartbeat, such as `30s`. At most 7 days.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat_timeout: Option<String>,
    /// Start it only once the step that scheduled it is restorable from the hub's backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub after_backup: bool,
}

/// The desired recovery policy. Omitted fields are unchanged.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RecoverySpec {
    /// A duration such as `30m`, or `infinite`.
    pub quorum_loss_wait: Option<String>,
    /// Required with a finite wait.
    pub accept_data_loss: bool,
    /// An orchestration in another task hub, as `HUB/ORCHESTRATION`, or `none`.
    pub handler: Option<String>,
}

/// The desired lease policy. Omitted fields are unchanged.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[schema(as = WantedLease)]
pub struct LeaseSpec {
    /// The preferred site. Empty clears it.
    pub preferred: Option<String>,
    /// Which workers receive work.
    pub ownership: Option<HubOwnership>,
    /// How workers of other apps are treated.
    pub other_apps: Option<HubOtherApps>,
    /// Placement by activity name: `owner`, `prefer-owner`, `every-site` or `site=NAME`. `*` matches all
    /// other names.
    pub activities: BTreeMap<String, String>,
    /// Automatic failback policy.
    pub fail_back: Option<HubFailBack>,
    /// Replaces the list of sites that cannot own the hub.
    pub drained: Option<Vec<String>>,
    /// Pause automatic failover until this time (RFC 3339, at most 30 days ahead). Empty ends the pause.
    pub failover_paused_until: Option<String>,
    /// Time after which an unresponsive owner site counts as down, from `1s` to `10m`. `0` uses the nodes'
    /// setting.
    #[serde(rename = "silence_max")]
    pub failure_timeout: Option<String>,
    /// Replaces the list of workers allowed to run activities outside the owner site.
    pub grants: Option<Vec<HubWorkerGrant>>,
    /// Whether the hub fails over when the owner site has no workers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follow_workers: Option<bool>,
}

/// The desired state of a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = WantedNode)]
pub struct NodeSpec {
    /// Whether the node accepts replicas.
    pub state: Option<NodeSpecState>,
    /// Replica limit.
    pub capacity: Option<NodeCapacity>,
}

/// Whether a node should accept replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = WantedNodeState)]
pub enum NodeSpecState {
    /// Accept replicas.
    #[default]
    Active,
    /// Move all replicas away.
    Draining,
}

keywords!(NodeSpecState { Active: "active", Draining: "draining" });

/// Request to plan or apply a specification.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewPlan)]
pub struct ApplyRequest {
    /// The desired state.
    pub specification: Specification,
    /// ID of the plan to apply, from an earlier response. If absent, nothing changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 64)]
    pub plan: Option<String>,
}

/// The changes needed to reach a specification.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Planned)]
pub struct ChangePlan {
    /// Version of the response format.
    pub schema: u32,
    /// Plan ID. It is valid only for these changes and this cluster state.
    pub plan: String,
    /// Whether the plan has been applied, by this request or an earlier one.
    pub applied: bool,
    /// Changes in execution order. Empty if the cluster matches the specification.
    pub changes: Vec<PlannedChange>,
    /// Task hubs that the specification omits. They are unchanged.
    pub unnamed: Vec<String>,
    /// The rolling upgrades that must complete before the services match the specification, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upgrades: Vec<u32>,
    /// What those upgrades cannot verify, and the stores that have missed a backup move. Not part of the plan ID.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One step of a plan.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PlannedChange {
    /// `create-hub`, `delete-hub`, `undelete-hub`, `set-lease-policy`, `set-placement`, `set-replication`,
    /// `drain-node`, `resume-node`, `set-capacity`, `enable-backup`, `disable-backup` or `set-charter`
    /// (cluster settings); or `create-service`, `update-service`, `delete-service` or `undelete-service`.
    pub verb: String,
    /// Name of the task hub, node or service, or `cluster`.
    pub on: String,
    /// The new values.
    pub detail: String,
    /// The risk of the step, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub danger: Option<String>,
}

/// Request to break the change lock.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
#[schema(as = Emergency)]
pub struct BreakLockRequest {
    /// The reason, which the audit log records.
    #[schema(min_length = 1, max_length = 1000)]
    #[arg(long, value_name = "TEXT")]
    pub reason: String,
}

/// The result of breaking the change lock.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LockBroken {
    /// Version of the response format.
    pub schema: u32,
    /// False if the cluster was not locked or the lock was already broken.
    pub changed: bool,
}
