//! Builds the parts of a node, each from the ones before it.

use std::sync::{Arc, Mutex, RwLock};

use partition::budget::Budget;
use partition::disk_space::SpaceShortages;
use partition::log_writer::{self, SharedLog};
use partition::mailbox::Mailbox;
use partition::registry::ReplicaRegistry;
use partition::replica::backpressure::Backpressure;
use runtime::config::Config;
use runtime::observe::metrics::Metrics;
use runtime::tasks::Supervisor;
use tokio::sync::watch;

use crate::catalog::CatalogClient;
use crate::catalog::credentials::CredentialSource;
use crate::catalog::layout::LayoutReader;
use crate::cluster::Place;
use crate::cluster::fence::Fences;
use crate::cluster::local_state::LocalView;
use crate::cluster::outages::OutageDetector;
use crate::cluster::peer_handler::PeerHandler;
use crate::cluster::reconciler::ActionExecutor;
use crate::cluster::upgrade::ClusterUpgrade;
use crate::faults::InjectedFaults;
use crate::group::uploads::UploadBudget;
use crate::health::HealthReporter;
use crate::health::clock::ClockMonitor;
use crate::hub::registry::HubRegistry;
use crate::hubs::Hubs;
use crate::hubs::admin::HubAdmin;
use crate::hubs::last_uploads::LastUploads;
use crate::hubs::opener::HubOpener;
use crate::jobs::Jobs;
use crate::leader_balance::{LeaderBalancer, LeaderPins};
use crate::leases::status::AppLeases;
use crate::liveness::FailureDetector;
use crate::liveness::reporter::StatusReporter;
use crate::node_lease::{NodeLease, lineages};
use crate::node_storage::budget::DiskBudget;
use crate::node_storage::volatile::VolatileStorage;
use crate::node_storage::{NodeStorage, PAGES_PART, wal};
use crate::queued::Queued;
use crate::replicas::Replicas;
use crate::replicas::closed::ClosedReasons;
use crate::replicas::inspector::GroupInspector;
use crate::replicas::restart::ReplicaRestarts;
use crate::replicas::sealing::EndedReplicas;
use crate::reports::HubReports;
use crate::runners::Runners;
use crate::survey::Surveyor;
use crate::wakeups::Wakeups;
use crate::worker_connections::WorkerConnections;
use crate::{Node, Platform, StartError, time};

impl Node {
    /// Opens the data directory, starts the threads and opens the catalog's local replica. It blocks.
    #[expect(clippy::too_many_lines, reason = "it lists every part with its dependencies")]
    pub(super) fn open(
        config: Arc<Config>,
        platform: Platform,
        metrics: Arc<Metrics>,
        place: &Place,
    ) -> Result<Self, StartError> {
        let (directory, gateway) = (&config.node.data_dir, Arc::clone(&place.gateway));
        let system = |what| move |error| StartError::System { what, error };
        let options = log_writer::options(config.storage.segment_bytes, &*platform.entropy);
        // The log locks its directory: a second process stops here, before it touches anything else.
        let (mut log, mut recovered) =
            wal::open_log(&platform, directory, options, gateway.cluster_version())?;
        wal::close_to_others(&*platform.disk, directory);
        wal::salvage_wal(&mut log, &mut recovered, gateway.is_clustered())?;
        let ended = wal::take_replaced(&mut recovered);
        let lineages = lineages::read(&*platform.disk, directory).map_err(system("read the lineage file"))?;

        // Time, liveness and the catalog.
        let (clock, time) = (Arc::clone(&platform.clock), time::open(&config, &platform));
        let (tasks, tracer) = (Supervisor::new(Arc::clone(&clock)), config.tracing.tracer(&clock));
        let (registry, wakeups) = (ReplicaRegistry::default(), Arc::new(Wakeups::default()));
        let (me, links) = (gateway.me(), gateway.links().clone());
        let node_lease = Arc::new(NodeLease::new(
            config.serving,
            (me, links),
            Arc::clone(&clock),
            Arc::clone(&time),
            lineages,
        ));
        gateway.serves_while(node_lease.serving.clone(), metrics.log.disk_full.clone());
        let queued = Arc::new(Queued::open(Arc::clone(&platform.disk), directory, time.clock()));
        let detector = Arc::new(FailureDetector::new(me, Arc::clone(&clock), config.placement.replace_after));
        let status_reporter = Arc::new(StatusReporter {
            config: Arc::clone(&config),
            clock: Arc::clone(&clock),
            metrics: Arc::clone(&metrics),
            gateway: Arc::clone(&gateway),
            queued: Arc::clone(&queued),
            detector: Arc::clone(&detector),
            report_lock: Mutex::default(),
        });
        let catalog = Arc::new(CatalogClient::new(
            &gateway,
            (&detector, &wakeups),
            &metrics,
            &platform,
            directory.clone(),
        ));
        let layouts = Arc::new(LayoutReader {
            config: Arc::clone(&config),
            clock: Arc::clone(&clock),
            gateway: Arc::clone(&gateway),
            time: Arc::clone(&time),
            queued: Arc::clone(&queued),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
        });
        let credentials =
            Arc::new(CredentialSource { time: Arc::clone(&time), catalog: Arc::clone(&catalog) });
        let jobs = Arc::new(Jobs {
            clock: Arc::clone(&clock),
            time: Arc::clone(&time),
            catalog: Arc::clone(&catalog),
        });

        // Storage and replicas.
        let (disk, is_short) =
            ((Arc::clone(&platform.disk), directory.clone()), metrics.log.disk_full.clone());
        let disk_budget = DiskBudget::new(disk, &config.storage, Arc::clone(&gateway), is_short);
        let volatile = VolatileStorage::open(&config, &platform, gateway.is_clustered())
            .map_err(system("read the markers of volatile replicas"))?;
        let runners = Arc::new(Runners::start(&config, &platform, &time).map_err(system("start a thread"))?);
        let cache_bytes = config.storage.cache_bytes;
        let storage = Arc::new(NodeStorage {
            config: Arc::clone(&config),
            platform: platform.clone(),
            metrics: Arc::clone(&metrics),
            gateway: Arc::clone(&gateway),
            registry: registry.clone(),
            runners: Arc::clone(&runners),
            log: SharedLog::default(),
            recovered: Mutex::new(recovered.groups),
            stores: Mailbox::default(),
            snapshots: Mailbox::default(),
            shortages: SpaceShortages::default(),
            working_set: Budget::new(cache_bytes - cache_bytes / PAGES_PART),
            changes: Budget::new(config.storage.checkpoint_bytes),
            unarchived: Budget::new(config.backup.retained_bytes_max),
            backpressure: Backpressure::default(),
            disk_budget: Arc::new(disk_budget),
            volatile: Arc::new(volatile),
            threads: Mutex::default(),
        });
        let hub_registry = Arc::new(HubRegistry {
            gateway: Arc::clone(&gateway),
            open: RwLock::default(),
            closed: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            changes: watch::Sender::default(),
        });
        let replicas = Arc::new(Replicas {
            config: Arc::clone(&config),
            platform: platform.clone(),
            metrics: Arc::clone(&metrics),
            gateway: Arc::clone(&gateway),
            time: Arc::clone(&time),
            registry: registry.clone(),
            wakeups: Arc::clone(&wakeups),
            node_lease: Arc::clone(&node_lease),
            catalog: Arc::clone(&catalog),
            runners: Arc::clone(&runners),
            storage: Arc::clone(&storage),
            hub_registry: Arc::clone(&hub_registry),
            closed: ClosedReasons::default(),
            opening: watch::Sender::default(),
            corrupt_replicas: Arc::default(),
            ended: EndedReplicas::default(),
        });
        let inspector = Arc::new(GroupInspector {
            gateway: Arc::clone(&gateway),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
            layouts: Arc::clone(&layouts),
            replicas: Arc::clone(&replicas),
        });
        let restarts = Arc::new(ReplicaRestarts {
            metrics: Arc::clone(&metrics),
            gateway: Arc::clone(&gateway),
            time: Arc::clone(&time),
            registry: registry.clone(),
            wakeups: Arc::clone(&wakeups),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
            layouts: Arc::clone(&layouts),
            storage: Arc::clone(&storage),
            hub_registry: Arc::clone(&hub_registry),
            replicas: Arc::clone(&replicas),
        });

        // Leaders, app leases and hubs.
        let pins = Arc::new(LeaderPins::new(Arc::clone(&wakeups)));
        let balancer = Arc::new(LeaderBalancer {
            clock: Arc::clone(&clock),
            gateway: Arc::clone(&gateway),
            registry: registry.clone(),
            detector: Arc::clone(&detector),
            pins: Arc::clone(&pins),
        });
        let leases = Arc::new(AppLeases {
            config: Arc::clone(&config),
            metrics: Arc::clone(&metrics),
            gateway: Arc::clone(&gateway),
            time: Arc::clone(&time),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
            layouts: Arc::clone(&layouts),
            hub_registry: Arc::clone(&hub_registry),
        });
        let hub_opener = Arc::new(HubOpener {
            config: Arc::clone(&config),
            clock: Arc::clone(&clock),
            metrics: Arc::clone(&metrics),
            tracer: tracer.clone(),
            gateway: Arc::clone(&gateway),
            time: Arc::clone(&time),
            catalog: Arc::clone(&catalog),
            storage: Arc::clone(&storage),
            hub_registry: Arc::clone(&hub_registry),
            replicas: Arc::clone(&replicas),
            uploads: UploadBudget::default(),
            sync_lock: tokio::sync::RwLock::default(),
        });
        let hub_admin = Arc::new(HubAdmin {
            config: Arc::clone(&config),
            platform: platform.clone(),
            gateway: Arc::clone(&gateway),
            catalog: Arc::clone(&catalog),
            layouts: Arc::clone(&layouts),
            storage: Arc::clone(&storage),
            hub_registry: Arc::clone(&hub_registry),
            replicas: Arc::clone(&replicas),
            leases: Arc::clone(&leases),
            hub_opener: Arc::clone(&hub_opener),
        });
        let hubs = Arc::new(Hubs {
            config: Arc::clone(&config),
            gateway: Arc::clone(&gateway),
            catalog: Arc::clone(&catalog),
            hub_registry: Arc::clone(&hub_registry),
            hub_opener: Arc::clone(&hub_opener),
            hub_admin: Arc::clone(&hub_admin),
        });
        let last_uploads = Arc::new(LastUploads {
            catalog: Arc::clone(&catalog),
            hub_admin: Arc::clone(&hub_admin),
            hubs: Arc::clone(&hubs),
        });
        let surveyor = Arc::new(Surveyor {
            clock: Arc::clone(&clock),
            gateway: Arc::clone(&gateway),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
            hub_registry: Arc::clone(&hub_registry),
        });
        let reports = Arc::new(HubReports {
            config: Arc::clone(&config),
            gateway: Arc::clone(&gateway),
            time: Arc::clone(&time),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
            hub_registry: Arc::clone(&hub_registry),
            surveyor: Arc::clone(&surveyor),
        });

        // Health and the cluster's controllers.
        let (ready, reconciler_progress) = (watch::Sender::new(false), Arc::default());
        let clock_monitor = Arc::new(ClockMonitor {
            config: Arc::clone(&config),
            platform: platform.clone(),
            time: Arc::clone(&time),
            registry: registry.clone(),
            hub_registry: Arc::clone(&hub_registry),
        });
        let health = Arc::new(HealthReporter {
            config: Arc::clone(&config),
            metrics: Arc::clone(&metrics),
            tasks: tasks.clone(),
            gateway: Arc::clone(&gateway),
            time: Arc::clone(&time),
            queued: Arc::clone(&queued),
            catalog: Arc::clone(&catalog),
            storage: Arc::clone(&storage),
            replicas: Arc::clone(&replicas),
            clock_monitor: Arc::clone(&clock_monitor),
        });
        let outage_detector = Arc::new(OutageDetector {
            clock: Arc::clone(&clock),
            metrics: Arc::clone(&metrics),
            gateway: Arc::clone(&gateway),
            time: Arc::clone(&time),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
            inspector: Arc::clone(&inspector),
            declared: watch::Sender::default(),
        });
        let fences = Arc::new(Fences {
            gateway: Arc::clone(&gateway),
            node_lease: Arc::clone(&node_lease),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
        });
        let local_state = Arc::new(LocalView {
            gateway: Arc::clone(&gateway),
            registry: registry.clone(),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
            storage: Arc::clone(&storage),
            replicas: Arc::clone(&replicas),
        });
        let upgrade = Arc::new(ClusterUpgrade {
            config: Arc::clone(&config),
            gateway: Arc::clone(&gateway),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
            layouts: Arc::clone(&layouts),
            local_state: Arc::clone(&local_state),
            hold_cursor: tokio::sync::Mutex::default(),
        });
        let executor = Arc::new(ActionExecutor {
            config: Arc::clone(&config),
            metrics: Arc::clone(&metrics),
            tasks: tasks.clone(),
            gateway: Arc::clone(&gateway),
            ready: ready.clone(),
            reconciler_progress: Arc::clone(&reconciler_progress),
            wakeups: Arc::clone(&wakeups),
            node_lease: Arc::clone(&node_lease),
            detector: Arc::clone(&detector),
            catalog: Arc::clone(&catalog),
            layouts: Arc::clone(&layouts),
            hub_registry: Arc::clone(&hub_registry),
            replicas: Arc::clone(&replicas),
            inspector: Arc::clone(&inspector),
            hub_opener: Arc::clone(&hub_opener),
            health: Arc::clone(&health),
            fences: Arc::clone(&fences),
            local_state: Arc::clone(&local_state),
            upgrade: Arc::clone(&upgrade),
        });

        gateway.set_replicas(Arc::new(PeerHandler {
            registry: registry.clone(),
            snapshots: storage.snapshots.clone(),
            corrupt_replicas: Arc::clone(&replicas.corrupt_replicas),
            detector: Arc::clone(&detector),
            node_lease: Arc::clone(&node_lease),
            pins,
            wakeups: Arc::clone(&wakeups),
        }));
        replicas.leave_closed(&recovered.quarantined);
        replicas.mark_lost_replicas();
        replicas.corrupt_replicas.found(&recovered.remains);
        storage.start_threads(log).map_err(system("start a thread"))?;
        storage.note_destroyed(ended);
        replicas.open_catalog(place.founds)?;
        gateway.serve_catalog(catalog.member.route.clone(), catalog.admission.clone());
        Ok(Self {
            config,
            platform,
            metrics,
            tracer,
            tasks,
            gateway,
            time,
            registry,
            queued,
            ready,
            reconciler_progress,
            wakeups,
            node_lease,
            detector,
            status_reporter,
            catalog,
            layouts,
            credentials,
            jobs,
            runners,
            storage,
            hub_registry,
            replicas,
            inspector,
            restarts,
            balancer,
            leases,
            hub_opener,
            hub_admin,
            hubs,
            last_uploads,
            surveyor,
            reports,
            clock_monitor,
            health,
            outage_detector,
            fences,
            upgrade,
            executor,
            known_services: watch::Sender::default(),
            instance_stops: tokio::sync::Mutex::default(),
            worker_connections: WorkerConnections::default(),
            faults: InjectedFaults::default(),
        })
    }
}
