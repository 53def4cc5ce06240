//! Hosted services: processes that the cluster places, starts and restarts.

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::args;
use crate::json::{whole_number, wire_names};
use crate::operation::operations;
use crate::{HealthState, Warning};

operations! {
    tag = "services";

    /// Lists hosted services, including deleted ones.
    ///
    /// Without a catalog quorum, the node lists the services that it last read.
    ListServices = GET "/api/v1/services" {
        fn list_services() -> ServiceList;
        need: Need::Node(Action::Read),
    }

    /// Creates a service.
    ///
    /// Its instances start in the background.
    CreateService = POST "/api/v1/services" {
        fn create_service() -> Service, body: NewService;
        need: Need::Node(Action::Deploy),
        policy: Policy::Always(AdminOp::CreateService),
        statuses: &[(201, "")],
    }

    /// Returns a service and its instances.
    ShowService = GET "/api/v1/services/{service}" {
        fn show_service(service: String) -> Service;
        need: Need::Node(Action::Read),
    }

    /// Stops and deletes a service.
    ///
    /// It can be undeleted unless `purge` is set.
    DeleteService = DELETE "/api/v1/services/{service}" {
        fn delete_service(service: String) -> Service, query: DeleteServiceQuery;
        need: Need::Node(Action::Deploy),
        policy: Policy::PerRequest,
    }

    /// Starts a deleted service again.
    UndeleteService = POST "/api/v1/services/{service}/undelete" {
        fn undelete_service(service: String) -> Service;
        need: Need::Node(Action::Deploy),
        policy: Policy::Always(AdminOp::UndeleteService),
    }

    /// Changes the instance count or the eligible nodes.
    ScaleService = POST "/api/v1/services/{service}/scale" {
        fn scale_service(service: String) -> Service, body: ServiceScale;
        need: Need::Node(Action::Deploy),
        policy: Policy::Always(AdminOp::UpdateService),
    }

    /// Restarts the instance on one node.
    ///
    /// It needs no catalog quorum.
    RestartService = POST "/api/v1/services/{service}/restart" {
        fn restart_service(service: String) -> (), query: RestartServiceQuery;
        need: Need::Node(Action::Deploy),
        policy: Policy::Always(AdminOp::RestartService),
        statuses: &[(204, "The restart has begun")],
    }

    /// Returns the recent output of a service's instances.
    ShowServiceLogs = GET "/api/v1/services/{service}/logs" {
        fn service_logs(service: String) -> ServiceLogs, query: ServiceLogQuery;
        need: Need::Node(Action::Deploy),
        id: Some("serviceLogs"),
    }

    /// Returns the ready instances and their addresses.
    ///
    /// A credential for the service's task hub is enough, so services of one hub can find each other.
    ResolveService = GET "/api/v1/services/{service}/endpoints" {
        fn resolve_service(service: String) -> ServiceEndpoints;
        need: Need::Somewhere(Action::Read),
    }
}

/// What a service runs. Omitted fields keep their value, or have their default in a new service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
pub struct ServiceDefinition {
    /// The program and its arguments. No shell interprets them.
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Option<Vec<String>>,
    /// Environment variables to set. Their values are never returned.
    #[arg(skip)]
    pub env: BTreeMap<String, String>,
    /// Environment variables that each node reads from a file, as paths within its `hosting.secrets_dir`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[arg(skip)]
    pub secrets: BTreeMap<String, String>,
    /// Environment variables to remove, including secret ones.
    #[arg(long, value_name = "NAME")]
    pub unset_env: Vec<String>,
    /// The task hub that the instances get a credential for. The default is `default`.
    #[arg(skip)]
    pub hub: Option<String>,
    /// The app that the service's workers belong to. The default is the service's name.
    #[arg(long)]
    pub app: Option<String>,
    /// Working directory on the nodes. The default is the artifact's directory.
    #[arg(long, value_name = "DIR")]
    pub working_dir: Option<String>,
    /// The port that the process listens on, passed in `OUTLAST_SERVICE_PORT`. With 0, the default, each node picks a
    /// free one.
    #[serde(deserialize_with = "whole_number")]
    #[schema(maximum = 65_535)]
    #[arg(long, value_parser = clap::value_parser!(u32).range(..=65_535))]
    pub port: Option<u32>,
    /// Readiness and liveness check: `none`, which is the default, `tcp`, `http:/PATH` or `exec:PROGRAM`.
    #[arg(long)]
    pub probe: Option<String>,
    /// Program or tar archive that each node installs: a URL, or an absolute path within its
    /// `hosting.artifact_sources`. Empty removes it.
    #[arg(long, value_name = "URL", value_parser = args::url_or_path)]
    pub artifact: Option<String>,
    /// SHA-256 of the artifact, in hex.
    #[arg(long, value_name = "HEX")]
    pub sha256: Option<String>,
    /// Deadline for the first successful probe. The default is `60s`.
    #[arg(long, value_name = "DURATION")]
    pub start_timeout: Option<String>,
    /// Time between SIGTERM and SIGKILL. The default is `10s`.
    #[arg(long, value_name = "DURATION")]
    pub stop_timeout: Option<String>,
    /// Memory limit and reservation of each instance, such as `512MiB`. The default is `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "SIZE")]
    pub memory: Option<String>,
}

/// Request to create a service.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct NewService {
    /// Service name, unique in the cluster. That of a deleted service can be reused.
    #[schema(min_length = 1, max_length = 48, pattern = "^[A-Za-z][A-Za-z0-9_-]*$")]
    pub name: String,
    /// Number of instances, at most one per node, or -1 for every eligible node. Not 0.
    #[schema(minimum = -1, maximum = 1000)]
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true, requires = "command")]
    pub instances: i32,
    /// Labels that a node must have to be eligible.
    #[serde(default)]
    #[arg(skip)]
    pub labels: BTreeMap<String, String>,
    /// What the instances run.
    #[command(flatten)]
    pub run: ServiceDefinition,
}

/// Where a service runs. Omitted fields are unchanged.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
pub struct ServiceScale {
    /// Number of instances, or -1 for every eligible node.
    #[schema(minimum = -1, maximum = 1000)]
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    pub instances: Option<i32>,
    /// Replaces the labels that a node must have.
    #[arg(skip)]
    pub labels: Option<BTreeMap<String, String>>,
}

/// The desired state of a service. An existing service keeps the values that are omitted.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ServiceSpec {
    /// Stop and soft-delete the service.
    pub deleted: bool,
    /// Number of instances, or -1 for every eligible node.
    #[schema(minimum = -1, maximum = 1000)]
    pub instances: Option<i32>,
    /// Replaces the labels that a node must have.
    pub labels: Option<BTreeMap<String, String>>,
    /// What the instances run. A change starts a rolling upgrade.
    pub run: ServiceDefinition,
    /// The health policy of that upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<crate::UpgradePolicy>,
}

/// Options for deleting a service.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct DeleteServiceQuery {
    /// Also remove its versions, so that it cannot be undeleted.
    #[serde(default)]
    #[arg(long)]
    pub purge: bool,
}

/// Selects the instance to restart.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RestartServiceQuery {
    /// Node ID or name.
    pub node: String,
}

/// Selects output lines.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ServiceLogQuery {
    /// Only this node, by ID or name.
    #[arg(long)]
    pub node: Option<String>,
    /// The number of last lines per node. The default is 100.
    #[param(maximum = 65_535)]
    #[arg(long, value_name = "LINES")]
    pub tail: Option<u16>,
    /// The `next` of an earlier response, to get only newer lines.
    #[arg(skip)]
    pub cursor: Option<String>,
}

/// The hosted services of the cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ServiceList {
    /// Version of the response format.
    pub schema: u32,
    /// Ordered by name.
    pub services: Vec<Service>,
}

/// A hosted service.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Service {
    /// Version of the response format.
    pub schema: u32,
    /// Its name.
    pub name: String,
    /// `error` if no instance is ready or starting for the first time; `warning` if some fail or are missing.
    pub health: HealthState,
    /// The configured count; -1 means every eligible node.
    pub instance_count: i32,
    /// How many instances should run now.
    pub desired: usize,
    /// How many of them are ready.
    pub ready: usize,
    /// Nodes to which a failing instance can move.
    #[serde(default)]
    pub spare_nodes: usize,
    /// Labels that a node must have to be eligible.
    pub labels: BTreeMap<String, String>,
    /// The version that new instances run.
    pub version: u32,
    /// Recent versions, oldest first.
    pub versions: Vec<ServiceVersion>,
    /// Assigned instances, followed by those that are still stopping.
    pub instances: Vec<ServiceInstance>,
    /// Conditions that need attention.
    pub warnings: Vec<Warning>,
    /// When it was deleted. Absent if it is active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted_at: Option<String>,
}

impl Service {
    /// The version that new instances run.
    pub fn current(&self) -> Option<&ServiceVersion> {
        self.versions.iter().find(|it| it.version == self.version)
    }
}

/// An immutable version of a service.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ServiceVersion {
    /// Counted from 1.
    pub version: u32,
    /// When it was added.
    pub created_at: String,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Names of its environment variables.
    pub env: Vec<String>,
    /// The file of each secret variable.
    #[serde(default)]
    pub secrets: BTreeMap<String, String>,
    /// Memory limit and reservation of each instance, such as `512MiB`.
    pub memory: Option<String>,
    /// The task hub of its credential.
    pub hub: String,
    /// `none`, `tcp`, `http:/PATH` or `exec:PROGRAM`.
    pub probe: String,
    /// The artifact's URL without its query, which may be secret.
    pub artifact: Option<String>,
    /// SHA-256 of the artifact.
    pub sha256: Option<String>,
}

impl ServiceVersion {
    /// The command as it would be typed in a shell.
    pub fn command_line(&self) -> String {
        self.command.iter().map(|word| crate::shell_word(word)).collect::<Vec<_>>().join(" ")
    }
}

/// A service's process on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceInstance {
    /// Node name.
    pub node: String,
    /// Node ID.
    pub node_id: u64,
    /// What the process is doing.
    pub state: ServiceInstanceState,
    /// The version that the node runs; 0 if it reports none.
    pub version: u32,
    /// The version that it should run; 0 if the instance is being removed.
    pub desired_version: u32,
    /// Failures since the node started this version. Requested restarts do not count.
    pub restarts: u32,
    /// Process ID on the node.
    pub pid: Option<u32>,
    /// The node's host and the instance's port.
    pub address: Option<String>,
    /// When the process started.
    pub started_at: Option<String>,
    /// Why the instance last failed. Deployers also get its last output.
    pub last_failure: Option<String>,
    /// Whether it has failed and not stayed ready for 10 seconds since.
    pub failing: bool,
}

/// The state of a service instance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ServiceInstanceState {
    /// The node has not started it yet, or is installing the artifact.
    #[default]
    Pending,
    /// The process runs but is not ready yet.
    Starting,
    /// The process runs and passes its probe.
    Ready,
    /// The last probe failed.
    Unhealthy,
    /// It failed, and the node waits before the next attempt.
    Backoff,
    /// The process is being stopped.
    Stopping,
    /// The node did not respond.
    #[serde(other)]
    Unknown,
}

wire_names!(ServiceInstanceState {
    Pending: "pending",
    Starting: "starting",
    Ready: "ready",
    Unhealthy: "unhealthy",
    Backoff: "backoff",
    Stopping: "stopping",
    Unknown: "unknown"
});

/// The instances of a service that can take requests.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ServiceEndpoints {
    /// Version of the response format.
    pub schema: u32,
    /// Ready instances.
    pub endpoints: Vec<ServiceInstance>,
}

/// Recent standard output and standard error of a service.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ServiceLogs {
    /// Version of the response format.
    pub schema: u32,
    /// Grouped by node, oldest first.
    pub lines: Vec<ServiceLogLine>,
    /// Assigned nodes that did not respond.
    pub unreachable: Vec<String>,
    /// Cursor for the lines that follow.
    pub next: String,
}

/// One line of output.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ServiceLogLine {
    /// Node name.
    pub node: String,
    /// The line, with invalid UTF-8 replaced. The node's own notes begin with `outlast:`.
    pub text: String,
}
