//! A running node: a data directory, a WAL, a few runner threads, the catalog and the partitions of every task hub.
//!
//! - [`hub`] serves the clients and workers of one hub; `hubs` creates, opens and deletes hubs
//! - [`catalog`] reads, changes and watches the catalog; [`jobs`] drives work whose state is kept there
//! - [`replicas`] opens, checks, repairs and seals local replicas
//! - [`cluster`] follows membership and holds the node lease; [`leases`] moves app leases
//! - [`time`] decides when the clock can be trusted
//! - [`lifecycle`] starts and stops the node. The listeners are in `ingress` and `http-api`

pub mod catalog;
pub mod cluster;
pub mod doctor;
pub mod events;
pub mod faults;
pub mod hub;
mod hubs;
pub mod jobs;
pub mod leases;
pub mod lifecycle;
pub mod lists;
pub mod otlp;
pub mod queued;
pub mod recheck;
pub mod replicas;
pub mod retention;
pub mod schedules;
mod survey;
#[doc(hidden)]
pub mod testing;
pub mod time;
pub mod worker_connections;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError, RwLock, mpsc};
use std::thread::JoinHandle;

use engine::id::HubId;
use engine::serving::clocks::AGREES;
use futures_util::future::BoxFuture;
use partition::address::Delivery;
use partition::budget::Budget;
use partition::jobs::{SnapshotJob, StoreJob};
use partition::log_writer::{self, SharedLog};
use partition::mailbox::Mailbox;
use partition::registry::ReplicaRegistry;
use partition::replica::backpressure::Backpressure;
use partition::runner::handle::RunnerHandle;
use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::observe::metrics::Metrics;
use runtime::observe::traces::Tracer;
use runtime::tasks::Supervisor;
use runtime::transport::links::FrameHandler;
use storage::{GroupKey, GroupLog};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;

use self::catalog::CatalogClient;
use self::cluster::node_lease::Leasing;
use self::cluster::{PeerHandler, Place};
pub use self::hub::Hub;
pub use self::hubs::{HUB_DEFAULT, HubError, HubOptions};
pub use crate::hub::completions::SmallResult;
pub use crate::hub::reruns::Doubt;
pub use crate::hubs::tasks::{for_each_leadership, for_each_led_partition, for_each_open_hub};
pub use crate::lifecycle::start::code_of_system;
pub use crate::lifecycle::start::{Platform, StartError, check_log_is_there, meet_damage, take_replaced};
use crate::queued::Queued;
use crate::replicas::budget::DiskBudget;
use crate::replicas::member::Member;
pub use crate::replicas::opening::tables_file;
use crate::replicas::volatile::VolatileStorage;

/// Maximum pending requests per hub, and for the catalog.
const ADMITTED_MAX: usize = 65_536;

/// A running node, with its storage, threads, catalog and open hubs.
#[derive(Debug)]
pub struct Node {
    config: Config,
    platform: Platform,
    metrics: Arc<Metrics>,
    tracer: Option<Arc<Tracer>>,
    runners: Vec<RunnerHandle>,
    log: SharedLog,
    stores: Mailbox<StoreJob>,
    snapshots: Mailbox<SnapshotJob>,
    /// This node's identity and its connection to its peers.
    place: Place,
    registry: ReplicaRegistry,
    peer_handler: Arc<PeerHandler>,
    /// The hosted services as last read from the catalog.
    pub known_services: watch::Sender<Vec<engine::catalog::services::Service>>,
    /// Held from observing a service's instances until a stop is committed, so that two stops never rely on each other.
    pub instance_stops: tokio::sync::Mutex<()>,
    /// The workers that are connected to this node.
    pub worker_connections: worker_connections::WorkerConnections,
    threads: Mutex<Vec<JoinHandle<()>>>,
    slots: AtomicU64,
    /// Memory budgets shared by all partitions: for cached rows, and for changes that await a checkpoint.
    working_set: Budget,
    changes: Budget,
    unarchived: Budget,
    backpressure: Backpressure,
    disk_budget: Arc<DiskBudget>,
    volatile: Arc<VolatileStorage>,
    /// The memory budget for payload uploads in flight.
    uploads: hub::uploads::UploadBudget,
    queued: Arc<Queued>,
    pub faults: faults::InjectedFaults,
    /// The logs recovered from the WAL for groups that are not open yet.
    recovered: Mutex<BTreeMap<GroupKey, GroupLog>>,
    catalog: Arc<CatalogClient>,
    tasks: Supervisor,
    hubs: RwLock<BTreeMap<String, Arc<Hub>>>,
    /// Hubs deleted at run time. They are closed to clients, but their partitions still run.
    closed_hubs: Mutex<BTreeMap<HubId, Arc<Hub>>>,
    /// Held while a hub is being created, opened or removed.
    changing_hubs: tokio::sync::Mutex<()>,
    /// Read-locked from before the catalog's hub list is read until the hubs have been synced to it.
    hub_sync: tokio::sync::RwLock<()>,
    hold_cursor: tokio::sync::Mutex<cluster::HoldCursor>,
    ready: watch::Sender<bool>,
    /// Counts openings and closings of hubs.
    hub_changes: watch::Sender<u64>,
    outages: watch::Sender<cluster::outages::Outages>,
}

impl Node {
    /// Opens the data directory, brings up the catalog and every hub in it. Returns once all of
    /// them lead, so that queries work.
    ///
    /// # Panics
    /// On a single-threaded runtime, because some tasks block on the disk while others must keep running.
    pub fn start(
        config: Config,
        platform: Platform,
        metrics: Arc<Metrics>,
        place: Place,
    ) -> BoxFuture<'static, Result<Arc<Self>, StartError>> {
        Box::pin(Self::start_up(config, platform, metrics, place))
    }

    async fn start_up(
        config: Config,
        platform: Platform,
        metrics: Arc<Metrics>,
        place: Place,
    ) -> Result<Arc<Self>, StartError> {
        assert_eq!(Handle::current().runtime_flavor(), RuntimeFlavor::MultiThread, "a node needs threads");
        let node = tokio::task::spawn_blocking(move || Self::open(config, platform, metrics, place))
            .await
            .map_err(|error| StartError::System {
            what: "open the node",
            error: std::io::Error::other(error),
        })??;
        let node = Arc::new(node);
        // In a cluster the catalog may be elsewhere: hubs open when it is reachable
        // (`cluster::reconciler`).
        if !node.is_one_of_several() {
            let layout = node.layout().await.map_err(StartError::Catalog)?;
            node.gateway().agreed().raise_to(layout.cluster_settings.cluster_version());
            node.raise_cluster_version(&layout).await;
            node.catalog.publish(&Arc::new(layout), None);
            node.open_hubs().await?;
            node.ready.send_replace(true);
        }
        Ok(node)
    }

    /// Whether there may be other nodes.
    pub fn is_one_of_several(&self) -> bool {
        self.gateway().links().are_some()
    }

    /// Reads, changes and watches the catalog.
    pub fn catalog(&self) -> &Arc<CatalogClient> {
        &self.catalog
    }

    /// The node's background tasks. [`Self::stop`] cancels them.
    pub fn tasks(&self) -> &Supervisor {
        &self.tasks
    }

    /// Whether queries work.
    pub fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    /// Whether any request to a partition is pending.
    pub fn busy(&self) -> bool {
        self.open_hub_list().iter().any(|hub| hub.admission.inside() > 0)
            || self.catalog.admission.inside() > 0
    }

    /// Changes whenever a hub is opened or closed.
    pub fn hub_changes(&self) -> watch::Receiver<u64> {
        self.hub_changes.subscribe()
    }

    /// The settings it runs with.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The node's disk, clock and source of randomness.
    pub fn platform(&self) -> &Platform {
        &self.platform
    }

    /// Generates an id for an instance that is started without one.
    pub fn new_instance_id(&self) -> String {
        runtime::hex::time_ordered(self.platform.fresh_id(), self.platform.clock.wall())
    }

    /// Routes calls to and from other nodes.
    pub fn gateway(&self) -> &Arc<Gateway> {
        &self.place.gateway
    }

    /// Writes that wait for a leader of their partition.
    pub fn queued(&self) -> &Arc<Queued> {
        &self.queued
    }

    /// The node's metrics.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// Records spans, if tracing is on.
    pub(crate) fn tracer(&self) -> Option<&Arc<Tracer>> {
        self.tracer.as_ref()
    }

    /// Stops everything: nothing acknowledged is lost, and the next start has nothing to replay.
    pub async fn stop(&self) -> Result<(), storage::Error> {
        self.tasks.shut_down().await;
        self.ready.send_replace(false);
        let mut hubs: Vec<Arc<Hub>> = {
            let mut open = self.hubs.write().unwrap_or_else(PoisonError::into_inner);
            std::mem::take(&mut *open).into_values().collect()
        };
        hubs.extend(
            std::mem::take(&mut *self.closed_hubs.lock().unwrap_or_else(PoisonError::into_inner))
                .into_values(),
        );
        for member in hubs.iter().flat_map(|hub| &hub.partitions) {
            member.release().await;
        }
        self.catalog.member.release().await;
        self.place.gateway.close();
        self.stores.send(StoreJob::Stop);
        self.snapshots.send(SnapshotJob::Stop);
        let (done, closed) = mpsc::sync_channel(1);
        self.log.send(log_writer::Job::Close { done });
        self.volatile.close();
        self.runners.iter().for_each(|runner| runner.post(Delivery::Stop));
        let threads = std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner));
        let joined = tokio::task::spawn_blocking(move || {
            for thread in threads {
                thread.join().expect("a thread that panics ends the process");
            }
            closed.recv().unwrap_or(Ok(()))
        });
        joined.await.unwrap_or(Ok(()))
    }

    fn open(
        config: Config,
        platform: Platform,
        metrics: Arc<Metrics>,
        place: Place,
    ) -> Result<Self, StartError> {
        let directory = config.node.data_dir.clone();
        let system = |what| move |error| StartError::System { what, error };
        let options = log_writer::options(config.storage.segment_bytes, &*platform.entropy);
        // The log locks its directory: a second process stops here, before it touches anything else.
        let (mut log, mut recovered) =
            lifecycle::start::open_log(&platform, &directory, options, place.gateway.agreed())?;
        lifecycle::start::close_to_others(&*platform.disk, &directory);
        meet_damage(&mut log, &mut recovered, place.gateway.links().are_some())?;
        let ended = take_replaced(&mut recovered);
        let cache_bytes = config.storage.cache_bytes;
        let (registry, snapshots) = (ReplicaRegistry::default(), Mailbox::default());
        let (me, links) = (place.gateway.me(), place.gateway.links().clone());
        let kept = cluster::lineages::read(&*platform.disk, &directory);
        let kept = kept.map_err(system("read the lineage file"))?;
        let time = time::open(&config, &platform);
        let leasing = Leasing::new(config.serving, (me, links), Arc::clone(&platform.clock), time, kept);
        place.gateway.serves_while(leasing.serving.clone(), metrics.log.disk_full.clone());
        let (on, short) = ((Arc::clone(&platform.disk), directory.clone()), metrics.log.disk_full.clone());
        let disk_space = DiskBudget::new(on, &config.storage, Arc::clone(&place.gateway), short);
        let queued = Queued::open(Arc::clone(&platform.disk), &directory, leasing.time.clock_within(AGREES));
        let volatile = VolatileStorage::open(&config, &platform, place.gateway.links().are_some());
        let peer_handler = Arc::new(PeerHandler::new(registry.clone(), snapshots.clone(), leasing));
        let catalog = CatalogClient::new(&place.gateway, &peer_handler, &metrics, &platform.disk, directory);
        let mut node = Self {
            tracer: config.tracing.tracer(&platform.clock),
            runners: Vec::new(),
            log: SharedLog::default(),
            stores: Mailbox::default(),
            threads: Mutex::new(Vec::new()),
            slots: AtomicU64::new(0),
            working_set: Budget::new(cache_bytes - cache_bytes / replicas::opening::PAGES_PART),
            changes: Budget::new(config.storage.checkpoint_bytes),
            unarchived: Budget::new(config.backup.retained_bytes_max),
            backpressure: Backpressure::default(),
            disk_budget: Arc::new(disk_space),
            volatile: Arc::new(volatile.map_err(system("read the markers of volatile replicas"))?),
            recovered: Mutex::new(recovered.groups),
            catalog: Arc::new(catalog),
            tasks: Supervisor::new(Arc::clone(&platform.clock)),
            uploads: hub::uploads::UploadBudget::default(),
            queued: Arc::new(queued),
            faults: faults::InjectedFaults::default(),
            hubs: RwLock::default(),
            closed_hubs: Mutex::default(),
            changing_hubs: tokio::sync::Mutex::new(()),
            hub_sync: tokio::sync::RwLock::new(()),
            hold_cursor: tokio::sync::Mutex::default(),
            ready: watch::channel(false).0,
            hub_changes: watch::channel(0).0,
            outages: watch::Sender::default(),
            peer_handler,
            registry,
            snapshots,
            known_services: watch::Sender::default(),
            instance_stops: tokio::sync::Mutex::default(),
            worker_connections: worker_connections::WorkerConnections::default(),
            place,
            config,
            platform,
            metrics,
        };
        node.gateway().set_replicas(Arc::clone(&node.peer_handler) as Arc<dyn FrameHandler>);
        node.leave_closed(&recovered.quarantined);
        node.mark_lost_replicas();
        node.peer_handler.corrupt_replicas.found(&recovered.remains);
        node.start_threads(log).map_err(system("start a thread"))?;
        node.note_destroyed(ended);
        node.open_catalog()?;
        node.gateway().serve_catalog(node.catalog.member.route.clone(), node.catalog.admission.clone());
        Ok(node)
    }
}
