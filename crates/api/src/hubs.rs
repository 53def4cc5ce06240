//! Task hubs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::client::operations;
use crate::json::{lenient, whole_number, wire_names};
use crate::keyword::keywords;
use crate::limits::OnNondeterminism;
use crate::{AsOf, HubOwnership, LockSummary, Status};

operations! {
    /// Lists task hubs.
    fn list_hubs() -> HubList = GET "/api/v1/hubs";
    /// Creates a task hub.
    fn create_hub() -> Hub = POST "/api/v1/hubs", body: NewHub;
    /// Returns a task hub.
    fn show_hub(hub: &str) -> Hub = GET "/api/v1/hubs/{hub}";
    /// Soft-deletes a task hub. With `final=true`, permanently removes a deleted hub.
    fn delete_hub(hub: &str) -> Option<Hub> = DELETE "/api/v1/hubs/{hub}", query: DeleteHubQuery;
    /// Undeletes a soft-deleted task hub.
    fn undelete_hub(hub: &str) -> Hub = POST "/api/v1/hubs/{hub}/undelete";
    /// Sets a task hub's placement constraints.
    fn place_hub(hub: &str) -> Hub =
        PUT "/api/v1/hubs/{hub}/placement", query: PlacementQuery, body: HubPlacement;
    /// Sets a task hub's replica count and failure level.
    fn replicate_hub(hub: &str) -> Hub =
        PUT "/api/v1/hubs/{hub}/replication", query: PlacementQuery, body: HubReplication;
}

/// A task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Hub {
    /// Task hub name.
    pub name: String,
    /// Whether the hub is active or deleted.
    pub state: HubState,
    /// Why the hub is frozen: `manual`, `restored`, `restore-ID`, `forked-ARCHIVE` or `superseded`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub freezes: Vec<String>,
    /// Only after its creation or deletion: another cluster has taken over this name, or its backup may lack writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<crate::Warning>,
    /// URL of its backup location. Absent if backup is disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// Number of partitions, fixed at creation.
    pub partitions: u32,
    /// Execution mode, fixed at creation.
    pub mode: HubMode,
    /// Whether its state is kept only in memory. Fixed at creation.
    #[serde(default)]
    pub volatile: bool,
    /// The failure level its partitions should survive.
    pub survive: HubSurvive,
    /// Target number of replicas per partition.
    pub replicas: u32,
    /// Minimum number of replicas. With fewer reachable, a partition's health is `error`; with fewer nodes,
    /// none of its replicas moves.
    pub replicas_min: u32,
    /// Placement constraints. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub placement: Option<HubPlacement>,
    /// Creation time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_at: Option<String>,
    /// Deletion time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted_at: Option<String>,
    /// A deleted hub can be undeleted at least until this time, except an earlier retired copy of a linked hub.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_until: Option<String>,
    /// Holder of the app lease. Absent if the catalog does not respond in time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<HubOwner>,
    /// Workers that are connected or were rejected in the last ten minutes, on all reachable nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<HubWorkers>,
    /// Instance counts by status. Absent if the hub is not open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instances: Option<BTreeMap<Status, u64>>,
    /// What happens to an instance whose code does not match its history.
    #[serde(default)]
    pub on_nondeterminism: OnNondeterminism,
    /// Number of instances that are held until a worker has matching code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<u64>,
    /// Number of stuck instances, whose next turn no worker can run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck: Option<u64>,
    /// Number of stuck entities. Calls to them fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck_entities: Option<u64>,
    /// Not serialized: the server derives warnings, findings and metrics from it.
    #[serde(skip)]
    pub locks: LockSummary,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// The workers of one site and app.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HubWorkers {
    /// Site they are connected to. Empty if nodes have no site.
    pub site: String,
    /// Their app, if any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// Number of connected workers.
    pub connected: usize,
    /// Whether they receive work.
    #[serde(rename = "standing")]
    pub state: WorkerState,
}

/// Whether workers receive a task hub's work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = WorkersStanding)]
pub enum WorkerState {
    /// They receive all work.
    #[default]
    Works,
    /// They receive only the activities that the lease policy allows.
    RunsActivities,
    /// They are on standby, because another site or app owns the hub.
    StandsBy,
    /// They are rejected, because another app owns the hub.
    Refused,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}

wire_names!(WorkerState {
    Works: "works",
    RunsActivities: "runs_activities",
    StandsBy: "stands_by",
    Refused: "refused",
    Unknown: "unknown"
});

/// Summary of a task hub's app lease.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HubOwner {
    /// Owner site. Empty if nodes have no site.
    pub site: String,
    /// Owner app. Absent if workers of any app receive work.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// Lease epoch.
    pub epoch: u64,
    /// Start of this ownership.
    pub since: String,
    /// Target site of a move in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving_to: Option<String>,
    /// Which workers receive work.
    pub ownership: HubOwnership,
    /// Time since which the owner site has been down with no failover possible or allowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unowned_since: Option<String>,
}

/// The lifecycle state of a task hub.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HubState {
    /// In use.
    #[default]
    Active,
    /// Soft-deleted; its data is retained for now.
    Deleted,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}

wire_names!(HubState { Active: "active", Deleted: "deleted", Unknown: "unknown" });

/// When activities may start. Responses, messages and reads always wait until the state they depend on is
/// durable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HubMode {
    /// After the turn that scheduled them is durable.
    #[default]
    Conservative,
    /// Before the turn is durable. After a failure, an activity may have run that is not in the history.
    Speculative,
}

keywords!(HubMode { Conservative: "conservative", Speculative: "speculative" });

/// The failure level that partitions should survive, given enough nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HubSurvive {
    /// Any one node.
    #[default]
    Host,
    /// Any one zone, the second level of the fault domain path.
    Zone,
    /// Any one region, the first level of the fault domain path.
    Region,
}

keywords!(HubSurvive { Host: "host" | "node", Zone: "zone", Region: "region" | "site" });

/// All task hubs.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HubList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by name, including deleted hubs.
    pub hubs: Vec<Hub>,
}

/// Request to create a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewHub {
    /// 1 to 64 letters, digits, `-` or `_`, starting with a letter.
    #[schema(min_length = 1, max_length = 64, pattern = "^[A-Za-z][A-Za-z0-9_-]*$")]
    pub name: String,
    /// Number of partitions. Defaults to the node's `hubs.partitions`.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1024)]
    pub partitions: Option<u32>,
    /// Execution mode. Defaults to the node's `hubs.mode`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<HubMode>,
    /// Keep the state only in memory, without backups. It may be lost when most of its nodes restart together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volatile: Option<bool>,
    /// The failure level to survive. Defaults to `host`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub survive: Option<HubSurvive>,
    /// Target number of replicas per partition. Defaults to 3.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 9)]
    pub replicas: Option<u32>,
    /// Minimum number of replicas, at most `replicas`. Defaults to 2, or 1 with a single replica.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 9)]
    pub replicas_min: Option<u32>,
    /// Create the hub even if all nodes share one fault domain, or one domain of the level to survive.
    /// Also accepted as `accept_one_domain`.
    #[serde(default, alias = "accept_one_domain")]
    pub one_domain_is_fine: bool,
    /// Placement constraints. None by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placement: Option<HubPlacement>,
    /// The only app whose workers receive work. By default, or if empty, workers of any app do.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 64, pattern = "^[A-Za-z0-9._-]*$")]
    pub app: Option<String>,
    /// Whether the hub fails over when the owner site has no workers. Defaults to true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follow_workers: Option<bool>,
    /// What happens to an instance whose code does not match its history. Defaults to `hold` from cluster version 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_nondeterminism: Option<OnNondeterminism>,
}

/// Placement constraints of a task hub. A domain is a path such as `/region/zone` and includes its
/// subdomains.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HubPlacement {
    /// Place replicas only in these domains. Empty means anywhere.
    pub required_domains: Vec<String>,
    /// Never place replicas in these domains.
    pub invalid_domains: Vec<String>,
    /// Preferred domain for leaders, within the owner site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preferred_leader_domain: Option<String>,
}

/// Changes the replication of a task hub. Omitted fields are unchanged.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HubReplication {
    /// The failure level to survive.
    pub survive: Option<HubSurvive>,
    /// Target number of replicas per partition.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(minimum = 1, maximum = 9)]
    pub replicas: Option<u32>,
    /// Minimum number of replicas, at most `replicas`. If omitted, it is lowered as far as necessary.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(minimum = 1, maximum = 9)]
    pub replicas_min: Option<u32>,
}

/// Options for changing placement or replication.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
pub struct PlacementQuery {
    /// Apply the change even if a domain has no node, fault tolerance drops, or a replica has no destination.
    #[serde(default)]
    #[param(required = false)]
    pub force: bool,
    /// Check the request without changing anything.
    #[serde(default)]
    #[param(required = false)]
    pub dry_run: bool,
}

/// Options for deleting a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
pub struct DeleteHubQuery {
    /// Permanently remove a hub that is already deleted.
    #[serde(default, rename = "final")]
    #[param(required = false)]
    pub permanent: bool,
    /// The hub's name, repeated. Required with `final=true`.
    pub confirm: Option<String>,
    /// Delete the hub even if its last writes cannot be uploaded to its backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[param(required = false)]
    pub allow_incomplete_backup: bool,
}
