//! Drives [`control::Reconciler`] on a real node.
//!
//! A round starts when a node announces a catalog change, and periodically. The driver executes one action at a time
//! and waits for its result. The decisions and their order are in the `control` crate.

use std::sync::Arc;
use std::time::Duration;

use control::{Action, Event, Layout, Reconciler};
use engine::catalog::RegisterNode;
use futures_util::future::BoxFuture;
use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;
use runtime::observe::watchdog::ProgressCounter;
use runtime::tasks::Supervisor;
use tokio::sync::{RwLockReadGuard, watch};

use crate::HubError;
use crate::catalog::CatalogClient;
use crate::catalog::layout::{CachedPlacements, LayoutReader};
use crate::cluster::fence::Fences;
use crate::cluster::local_state::LocalView;
use crate::cluster::upgrade::ClusterUpgrade;
use crate::health::HealthReporter;
use crate::hub::registry::HubRegistry;
use crate::hubs::opener::HubOpener;
use crate::liveness::FailureDetector;
use crate::node_lease::NodeLease;
use crate::replicas::Replicas;
use crate::replicas::inspector::GroupInspector;
use crate::wakeups::Wakeups;

/// The time between rounds when no change is announced.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// The delay after a failed round.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long a starting node waits for the catalog before it uses the cached layout.
const CATALOG_WAIT: Duration = Duration::from_secs(5);

/// The parts of a node on which the reconciler's actions operate.
#[derive(Debug)]
pub(crate) struct ActionExecutor {
    pub(crate) config: Arc<Config>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) tasks: Supervisor,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) ready: watch::Sender<bool>,
    pub(crate) reconciler_progress: Arc<ProgressCounter>,
    pub(crate) wakeups: Arc<Wakeups>,
    pub(crate) node_lease: Arc<NodeLease>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) layouts: Arc<LayoutReader>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) inspector: Arc<GroupInspector>,
    pub(crate) hub_opener: Arc<HubOpener>,
    pub(crate) health: Arc<HealthReporter>,
    pub(crate) fences: Arc<Fences>,
    pub(crate) local_state: Arc<LocalView>,
    pub(crate) upgrade: Arc<ClusterUpgrade>,
}

/// Reconciles under the watchdog, because a round can block on the disk.
pub(crate) fn run(executor: Arc<ActionExecutor>, about: Option<RegisterNode>) -> BoxFuture<'static, ()> {
    let (progress, mut task) =
        (Arc::clone(&executor.reconciler_progress), Box::pin(reconcile(executor, about)));
    Box::pin(std::future::poll_fn(move |context| progress.step(|| task.as_mut().poll(context))))
}

async fn reconcile(executor: Arc<ActionExecutor>, about: Option<RegisterNode>) {
    let rounds = async {
        let (mut driver, task) = (Driver::new(&executor, about), executor.tasks.reporter("reconciler"));
        loop {
            let outcome = driver.round().await;
            executor.catalog.report_attempt(&task, &outcome);
            let pause = if outcome.is_ok() { ROUND_INTERVAL } else { RETRY_DELAY };
            drop(tokio::time::timeout(pause, executor.wakeups.reconciler.notified()).await);
        }
    };
    // With its own driver, because the other one is waiting for the catalog.
    let fallback = async {
        tokio::time::sleep(CATALOG_WAIT).await;
        if !*executor.ready.borrow()
            && let Some(cached) = executor.catalog.fallback_layout()
            && let Err(why) = Driver::new(&executor, None).drive(Event::CatalogUnreachable(cached)).await
        {
            tracing::debug!(%why, "cannot apply the cached catalog");
        }
    };
    // One task, because these open the same replicas or wait for the same cache file.
    tokio::join!(biased; Box::pin(rounds), executor.fences.report_seed_sets(), executor.replicas.resync_corrupt_replicas(), Box::pin(fallback));
}

/// Executes the reconciler's actions.
pub(crate) struct Driver<'a> {
    executor: &'a ActionExecutor,
    reconciler: Reconciler,
    last_read: Option<CachedPlacements>,
    /// Held from before the catalog is read until the hubs are synced, so that a round cannot undo a newer change.
    hubs_guard: Option<RwLockReadGuard<'a, ()>>,
}

impl<'a> Driver<'a> {
    pub(crate) fn new(executor: &'a ActionExecutor, about: Option<RegisterNode>) -> Self {
        let reconciler = Reconciler::new(about, executor.config.placement.discard_forked);
        Self { executor, reconciler, last_read: None, hubs_guard: None }
    }

    /// Reads the catalog once and acts on it.
    pub(crate) async fn round(&mut self) -> Result<(), HubError> {
        self.hubs_guard = Some(self.executor.hub_opener.sync_lock.read().await);
        let result = self.drive(Event::Start(self.executor.catalog.last_accepted_layout())).await;
        self.hubs_guard = None;
        result
    }

    async fn drive(&mut self, event: Event) -> Result<(), HubError> {
        let mut stack = vec![Action::Step(event)];
        while let Some(action) = stack.pop() {
            stack.extend(self.execute(action).await?.into_iter().rev());
        }
        Ok(())
    }

    /// Returns the actions to execute next. An error ends the round.
    async fn execute(&mut self, action: Action) -> Result<Vec<Action>, HubError> {
        let (executor, mut events) = (self.executor, Vec::new());
        match action {
            Action::Step(event) => return Ok(self.reconciler.step(event, &*executor.local_state)),
            Action::ReadCatalog => events
                .push(Event::CatalogRead(Arc::new(executor.layouts.read_after(&mut self.last_read).await?))),
            Action::ReadAuditEvent(number) => {
                events.push(Event::AuditRead(executor.catalog.audit_events(number - 1, 1).await?))
            }
            Action::ReportRollback(leader) => executor.report_rollback(leader),
            Action::CloseContestedHub(hub) => executor.close_contested(&hub).await,
            Action::Accept(layout) => {
                executor.metrics.partitions.catalog_older.set(0);
                executor.catalog.cache_layout(&layout);
            }
            Action::Configure(layout) => {
                executor.node_lease.load_layout(&layout);
                executor.gateway.cluster_version().raise_to(layout.cluster_settings.cluster_version());
                executor.upgrade.report_old_cluster_version(&layout);
                Box::pin(executor.replicas.quarantine_old_lineages(&layout)).await;
            }
            Action::Register(about) => {
                let (id, refusal) = (about.id, executor.catalog.register(about).await?.err());
                events.extend(refusal.map(|why| Event::RegistrationRefused(id, why)));
            }
            Action::ReportRefusal(why) => {
                tracing::error!(code = codes::NODE_REFUSED.id, %why, "the catalog rejected this node's registration");
            }
            Action::AnnounceChange => executor.catalog.announce_change(),
            Action::DropHub(hub) => executor.hub_opener.drop_hub(hub).await,
            Action::SyncHub { hub, is_required } => match executor.hub_opener.sync_hub(&hub).await {
                Err(why) if !is_required => tracing::debug!(hub = hub.name, %why, "cannot open task hub"),
                result => result?,
            },
            Action::OpenReplica(group, spec, hub) => {
                executor.replicas.open_replica(group, &spec, hub.as_ref());
                // Opening takes several syncs, and the watchdog times each poll of this task.
                tokio::task::yield_now().await;
            }
            Action::HubsSynced => self.hubs_guard = None,
            Action::SetMembers(placement, reachable) => executor.replicas.set_members(&placement, &reachable),
            Action::QueryMembers(queries) => events = executor.inspector.query_members(queries).await,
            Action::CompareWithLeader(key, position) => {
                events.extend(
                    executor.replicas.is_redundant(key, position).await.then_some(Event::Redundant(key)),
                );
            }
            Action::RemoveReplica(key) => executor.replicas.remove_replica(key).await,
            Action::Evict(key, placement) => events.extend(executor.evict(key, placement).await),
            Action::MarkEvicted(key) => executor.replicas.mark_evicted(key),
            Action::Quarantine(key) => executor.replicas.quarantine(key),
            Action::ReportShortage(step) => events.extend(executor.report_shortage(step).await),
            Action::Publish(layout) => executor.publish(&layout, self.last_read.as_ref()),
            Action::PlanMoves(request) => {
                events.extend(tokio::task::spawn_blocking(|| request.run()).await.ok())
            }
            Action::ProposeMoves(moves) => executor.propose_moves(&moves).await,
            Action::RaiseClusterVersion(raise) => executor.upgrade.propose_cluster_version(raise).await,
        }
        Ok(events.into_iter().map(Action::Step).collect())
    }
}

impl ActionExecutor {
    fn publish(&self, layout: &Arc<Layout>, read: Option<&CachedPlacements>) {
        if !layout.is_kept {
            self.catalog.publish(layout, read);
            self.ready.send_replace(true);
            // Newly opened replicas need to learn their hub's owner.
            self.wakeups.leases.notify_one();
        } else if !*self.ready.borrow() {
            // Otherwise the catalog has responded meanwhile, and its layout is newer than the cache.
            self.ready.send_replace(true);
            self.catalog.publish(layout, read);
            self.detector.connectivity_changed.notify_one();
        }
    }
}
