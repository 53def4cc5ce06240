//! A running node: a data directory, a WAL, a few runner threads, the catalog and the partitions of every task hub.
//!
//! [`Node`] owns the parts and hands them out. Each part holds only the parts that it uses, and a module uses only
//! those listed before it:
//!
//! 1. [`system`], [`error`], `tasks`, `wakeups` and `group`: the operating system, and small things that many share
//! 2. [`time`] decides when the clock can be trusted, and [`queued`] stores writes that wait for a leader
//! 3. [`liveness`] detects failed nodes, and [`node_lease`] decides whether this one may serve
//! 4. [`catalog`] reads, changes and watches the catalog; [`jobs`] drives work whose state is kept there
//! 5. [`runners`] and [`node_storage`]: the threads, the WAL and the table files that all replicas share
//! 6. [`hub`] serves the clients and workers of one hub; [`lists`] pages through its contents
//! 7. [`replicas`] opens, repairs and seals local replicas; [`leader_balance`] and [`leases`] move leaders and owners
//! 8. [`hubs`] looks up, creates, opens and deletes hubs; [`reports`] and [`health`] describe them and the node
//! 9. [`cluster`] reconciles the node with the catalog
//! 10. [`events`], [`schedules`], `retention`, [`recheck`], `queue_sender` and `otlp`: background work
//! 11. [`lifecycle`] builds, starts and stops the node. The listeners are in `ingress` and `http-api`

pub mod catalog;
pub mod cluster;
pub mod doctor;
pub mod error;
pub mod events;
pub mod faults;
mod group;
pub mod health;
pub mod hub;
pub mod hubs;
pub mod jobs;
pub mod leader_balance;
pub mod leases;
pub mod lifecycle;
pub mod lists;
pub mod liveness;
pub mod node_lease;
pub mod node_storage;
mod otlp;
mod queue_sender;
pub mod queued;
pub mod recheck;
pub mod replicas;
pub mod reports;
mod retention;
pub mod runners;
pub mod schedules;
mod survey;
pub mod system;
mod tasks;
#[doc(hidden)]
pub mod testing;
pub mod time;
mod wakeups;
pub mod worker_connections;

use std::sync::Arc;

use partition::registry::ReplicaRegistry;
use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::observe::metrics::Metrics;
use runtime::observe::traces::Tracer;
use runtime::observe::watchdog::ProgressCounter;
use runtime::tasks::Supervisor;
use tokio::sync::watch;

use crate::catalog::CatalogClient;
use crate::catalog::credentials::CredentialSource;
use crate::catalog::layout::LayoutReader;
use crate::cluster::fence::Fences;
use crate::cluster::outages::OutageDetector;
use crate::cluster::reconciler::ActionExecutor;
use crate::cluster::upgrade::ClusterUpgrade;
pub use crate::error::{HubError, StartError, code_of_system};
use crate::health::HealthReporter;
use crate::health::clock::ClockMonitor;
pub use crate::hub::Hub;
pub use crate::hub::completions::SmallResult;
pub use crate::hub::limits::first_limits;
use crate::hub::registry::HubRegistry;
pub use crate::hub::reruns::Doubt;
pub use crate::hub::tasks::{for_each_leadership, for_each_led_partition, for_each_open_hub};
pub use crate::hubs::HUB_DEFAULT;
use crate::hubs::Hubs;
use crate::hubs::admin::HubAdmin;
pub use crate::hubs::admin::HubOptions;
use crate::hubs::last_uploads::LastUploads;
use crate::hubs::opener::HubOpener;
use crate::jobs::Jobs;
use crate::leader_balance::LeaderBalancer;
use crate::leases::status::AppLeases;
use crate::liveness::FailureDetector;
use crate::liveness::reporter::StatusReporter;
use crate::node_lease::NodeLease;
use crate::node_storage::NodeStorage;
pub use crate::node_storage::files::tables_file;
pub use crate::node_storage::wal::{check_log_is_there, salvage_wal, take_replaced};
use crate::queued::Queued;
use crate::replicas::Replicas;
use crate::replicas::inspector::GroupInspector;
use crate::replicas::restart::ReplicaRestarts;
use crate::reports::HubReports;
use crate::runners::Runners;
use crate::survey::Surveyor;
pub use crate::system::Platform;
use crate::time::TrustedTime;
use crate::wakeups::Wakeups;

/// A running node: the owner of its parts.
#[derive(Debug)]
pub struct Node {
    config: Arc<Config>,
    platform: Platform,
    metrics: Arc<Metrics>,
    tracer: Option<Arc<Tracer>>,
    tasks: Supervisor,
    gateway: Arc<Gateway>,
    time: Arc<TrustedTime>,
    registry: ReplicaRegistry,
    queued: Arc<Queued>,
    ready: watch::Sender<bool>,
    reconciler_progress: Arc<ProgressCounter>,
    wakeups: Arc<Wakeups>,
    node_lease: Arc<NodeLease>,
    detector: Arc<FailureDetector>,
    status_reporter: Arc<StatusReporter>,
    catalog: Arc<CatalogClient>,
    layouts: Arc<LayoutReader>,
    credentials: Arc<CredentialSource>,
    jobs: Arc<Jobs>,
    runners: Arc<Runners>,
    storage: Arc<NodeStorage>,
    hub_registry: Arc<HubRegistry>,
    replicas: Arc<Replicas>,
    inspector: Arc<GroupInspector>,
    restarts: Arc<ReplicaRestarts>,
    balancer: Arc<LeaderBalancer>,
    leases: Arc<AppLeases>,
    hub_opener: Arc<HubOpener>,
    hub_admin: Arc<HubAdmin>,
    hubs: Arc<Hubs>,
    last_uploads: Arc<LastUploads>,
    surveyor: Arc<Surveyor>,
    reports: Arc<HubReports>,
    clock_monitor: Arc<ClockMonitor>,
    health: Arc<HealthReporter>,
    outage_detector: Arc<OutageDetector>,
    fences: Arc<Fences>,
    upgrade: Arc<ClusterUpgrade>,
    executor: Arc<ActionExecutor>,
    /// The hosted services as last read from the catalog.
    pub known_services: watch::Sender<Vec<engine::catalog::services::Service>>,
    /// Held from observing a service's instances until a stop is committed, so that two stops never rely on each other.
    pub instance_stops: tokio::sync::Mutex<()>,
    /// The workers that are connected to this node.
    pub worker_connections: worker_connections::WorkerConnections,
    pub faults: faults::InjectedFaults,
}

impl Node {
    /// Reads, changes and watches the catalog.
    pub fn catalog(&self) -> &Arc<CatalogClient> {
        &self.catalog
    }

    /// The node's background tasks. [`Self::stop`] cancels them.
    pub fn tasks(&self) -> &Supervisor {
        &self.tasks
    }

    /// The settings it runs with.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The node's disk, clock and source of randomness.
    pub fn platform(&self) -> &Platform {
        &self.platform
    }

    /// Routes calls to and from other nodes.
    pub fn gateway(&self) -> &Arc<Gateway> {
        &self.gateway
    }

    /// Writes that wait for a leader of their partition.
    pub fn queued(&self) -> &Arc<Queued> {
        &self.queued
    }

    /// The node's metrics.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// The source of every time that deletes, expires or stamps replicated state.
    pub fn time(&self) -> &Arc<TrustedTime> {
        &self.time
    }

    /// Which nodes are alive.
    pub fn detector(&self) -> &FailureDetector {
        &self.detector
    }

    /// Whether this node may serve.
    pub fn node_lease(&self) -> &NodeLease {
        &self.node_lease
    }

    /// Reads the cluster's layout.
    pub fn layouts(&self) -> &LayoutReader {
        &self.layouts
    }

    /// Where callers' credentials come from.
    pub fn credentials(&self) -> &Arc<CredentialSource> {
        &self.credentials
    }

    /// Runs jobs.
    pub fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    /// The threads that run the partitions.
    pub fn runners(&self) -> &Runners {
        &self.runners
    }

    /// The WAL and the table files.
    pub fn storage(&self) -> &NodeStorage {
        &self.storage
    }

    /// The hubs that are on this node.
    pub fn hub_registry(&self) -> &Arc<HubRegistry> {
        &self.hub_registry
    }

    /// This node's replicas.
    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// Queries the replicas and leaders of any group.
    pub fn inspector(&self) -> &GroupInspector {
        &self.inspector
    }

    /// Restarts and pauses replicas.
    pub fn restarts(&self) -> &Arc<ReplicaRestarts> {
        &self.restarts
    }

    /// Moves and pins leaders.
    pub fn balancer(&self) -> &LeaderBalancer {
        &self.balancer
    }

    /// Reads app leases.
    pub fn leases(&self) -> &AppLeases {
        &self.leases
    }

    /// Opens and closes hubs as the catalog lists them.
    pub fn hub_opener(&self) -> &HubOpener {
        &self.hub_opener
    }

    /// Creates, changes and deletes hubs.
    pub fn hub_admin(&self) -> &Arc<HubAdmin> {
        &self.hub_admin
    }

    /// Looks up hubs by name.
    pub fn hubs(&self) -> &Hubs {
        &self.hubs
    }

    /// Completes a hub's backup before its uploads end.
    pub fn last_uploads(&self) -> &Arc<LastUploads> {
        &self.last_uploads
    }

    /// What all nodes know about the work of a hub.
    pub fn reports(&self) -> &HubReports {
        &self.reports
    }

    /// The findings about the clock.
    pub fn clock_monitor(&self) -> &ClockMonitor {
        &self.clock_monitor
    }

    /// This node's health findings.
    pub fn health(&self) -> &HealthReporter {
        &self.health
    }

    /// The declared outages.
    pub fn outage_detector(&self) -> &OutageDetector {
        &self.outage_detector
    }

    /// Ends lineages.
    pub fn fences(&self) -> &Fences {
        &self.fences
    }

    /// Raises and holds the cluster version.
    pub fn upgrade(&self) -> &ClusterUpgrade {
        &self.upgrade
    }

    /// Whether queries work.
    pub fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    /// Whether any request to a partition is pending.
    pub fn busy(&self) -> bool {
        self.hub_registry.list().iter().any(|hub| hub.admission.inside() > 0)
            || self.catalog.admission.inside() > 0
    }

    /// Sets the gauges of all parts.
    pub fn measure(&self) {
        self.storage.measure();
        self.queued.measure(&self.metrics.partitions);
        self.leases.measure_leases();
        self.metrics.backups.measure(self.time.time_of_day());
        self.hub_registry.measure_closed();
    }
}
