//! Task hubs.

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::args;
use crate::json::{lenient, whole_number, wire_names};
use crate::keyword::keywords;
use crate::limits::OnNondeterminism;
use crate::operation::operations;
use crate::{AsOf, HubOwnership, LockSummary, Status};

operations! {
    tag = "hubs";

    /// Lists task hubs.
    ListHubs = GET "/api/v1/hubs" {
        fn list_hubs() -> HubList;
        need: Need::Node(Action::Read),
    }

    /// Creates a task hub.
    CreateHub = POST "/api/v1/hubs" {
        fn create_hub() -> Hub, body: NewHub;
        need: Need::Somewhere(Action::Administer),
        policy: Policy::Always(AdminOp::CreateHub),
        statuses: &[(201, "")],
    }

    /// Returns a task hub.
    ShowHub = GET "/api/v1/hubs/{hub}" {
        fn show_hub(hub: String) -> Hub;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Soft-deletes a task hub.
    ///
    /// With `final=true`, permanently removes a deleted hub.
    DeleteHub = DELETE "/api/v1/hubs/{hub}" {
        fn delete_hub(hub: String) -> Option<Hub>, query: DeleteHubQuery;
        need: Need::HubOr(Action::Administer, Action::Recover, "with `final`"),
        policy: Policy::PerRequest,
        statuses: &[(200, ""), (204, "Permanently removed")],
        wait: TRANSFER_WAIT,
    }

    /// Undeletes a soft-deleted task hub.
    UndeleteHub = POST "/api/v1/hubs/{hub}/undelete" {
        fn undelete_hub(hub: String) -> Hub;
        need: Need::Hub(Action::Repair),
        policy: Policy::Always(AdminOp::UndeleteHub),
        wait: TRANSFER_WAIT,
    }

    /// Sets a task hub's placement constraints.
    ///
    /// Replicas that violate them move.
    PlaceHub = PUT "/api/v1/hubs/{hub}/placement" {
        fn place_hub(hub: String) -> Hub,
            query: PlacementQuery, body: HubPlacement, dry_run: |it| it.query.dry_run;
        need: Need::Hub(Action::Administer),
        policy: Policy::Always(AdminOp::SetPlacement),
        tag: "cluster",
    }

    /// Sets a task hub's replica count and failure level.
    ///
    /// The hub stays online.
    ReplicateHub = PUT "/api/v1/hubs/{hub}/replication" {
        fn replicate_hub(hub: String) -> Hub,
            query: PlacementQuery, body: HubReplication, dry_run: |it| it.query.dry_run;
        need: Need::Hub(Action::Administer),
        policy: Policy::Always(AdminOp::SetReplication),
        tag: "cluster",
    }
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
    /// Number of partitions.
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
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct NewHub {
    /// Task hub name: 1 to 64 letters, digits, `-` or `_`, starting with a letter.
    #[schema(min_length = 1, max_length = 64, pattern = "^[A-Za-z][A-Za-z0-9_-]*$")]
    #[arg(value_name = "HUB")]
    pub name: String,
    /// Number of partitions. Defaults to the node's `hubs.partitions`.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1024)]
    #[arg(long, value_name = "COUNT")]
    pub partitions: Option<u32>,
    /// Whether activities wait until their scheduling is committed (conservative) or may start earlier. Fixed at
    /// creation. Defaults to the node's `hubs.mode`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_parser = args::choice::<HubMode>(&["conservative", "speculative"]))]
    pub mode: Option<HubMode>,
    /// Keep the state only in memory, without backups. It may be lost when most of its nodes restart together.
    #[serde(skip_serializing_if = "args::is_unset")]
    #[arg(long, action = clap::ArgAction::SetTrue)]
    pub volatile: Option<bool>,
    /// The largest failure that the hub must tolerate. Defaults to `host`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_parser = args::choice::<HubSurvive>(&["host", "zone", "region"]))]
    pub survive: Option<HubSurvive>,
    /// Target number of replicas per partition. Defaults to 3.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 9)]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
    pub replicas: Option<u32>,
    /// Minimum number of replicas, at most the target. Below it, the hub is not placed and its health is an error.
    /// Defaults to 2, or 1 with a single replica.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 9)]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
    pub replicas_min: Option<u32>,
    /// Create the hub even if all nodes share one fault domain, or one domain of the level to survive.
    #[serde(default)]
    #[arg(
        long = "accept-one-domain",
        help = "Create the hub even if all nodes share one fault domain, or one domain at the level of --survive"
    )]
    pub one_domain_is_fine: bool,
    /// Placement constraints. None by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[command(flatten)]
    pub placement: Option<HubPlacement>,
    /// The only app whose workers receive work. By default, or if empty, workers of any app do.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 64, pattern = "^[A-Za-z0-9._-]*$")]
    #[arg(long)]
    pub app: Option<String>,
    /// Whether the workers of one site receive its work, or those of every site. Defaults to `one-site`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "MODE", value_parser = args::choice::<HubOwnership>(&["one-site", "every-site"]))]
    pub ownership: Option<HubOwnership>,
    /// Whether the hub fails over when the owner site has no workers. Defaults to true.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(
        long,
        value_name = "MODE",
        value_parser = args::switch(),
        help = "Fail over when the owner site has no workers. Turn it off for workers that scale to zero [default: on]",
    )]
    pub follow_workers: Option<bool>,
    /// What happens to an instance whose code does not match its history. Defaults to `hold`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "POLICY", value_parser = args::choice::<OnNondeterminism>(&["hold", "fail"]))]
    pub on_nondeterminism: Option<OnNondeterminism>,
}

/// Placement constraints of a task hub. A domain is a path such as `/region/zone` and includes its
/// subdomains.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
pub struct HubPlacement {
    /// Place replicas only in these fault domains, such as `/eu`. By default, anywhere.
    #[arg(long = "required-domain", value_name = "PATH")]
    pub required_domains: Vec<String>,
    /// Never place replicas in these domains.
    #[arg(long = "invalid-domain", value_name = "PATH")]
    pub invalid_domains: Vec<String>,
    /// Preferred domain for leaders, within the owner site.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "PATH")]
    pub preferred_leader_domain: Option<String>,
}

/// Changes the replication of a task hub. Omitted fields are unchanged.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct HubReplication {
    /// The largest failure that the hub must tolerate.
    #[arg(long, value_parser = args::choice::<HubSurvive>(&["host", "zone", "region"]))]
    pub survive: Option<HubSurvive>,
    /// Target number of replicas per partition.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(minimum = 1, maximum = 9)]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
    pub replicas: Option<u32>,
    /// Minimum number of replicas, at most the target. Below it, the hub's health is an error. If omitted, it is
    /// lowered as far as necessary.
    #[serde(default, deserialize_with = "whole_number")]
    #[schema(minimum = 1, maximum = 9)]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
    pub replicas_min: Option<u32>,
}

/// Options for changing placement or replication.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
pub struct PlacementQuery {
    /// Apply the change even if a domain has no node, fault tolerance drops, or a replica has no destination.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub force: bool,
    /// Check the request without changing anything.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub dry_run: bool,
}

/// Options for deleting a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
pub struct DeleteHubQuery {
    /// Permanently remove a hub that is already deleted.
    #[serde(default, rename = "final")]
    #[param(required = false)]
    #[arg(skip)]
    pub permanent: bool,
    /// The hub's name, repeated. Required with `final=true`.
    #[arg(skip)]
    pub confirm: Option<String>,
    /// Delete the hub even if its last writes cannot be uploaded to its backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[param(required = false)]
    #[arg(long)]
    pub allow_incomplete_backup: bool,
}
