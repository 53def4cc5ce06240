//! Opens, closes and drops this node's task hubs, following the catalog.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{CATALOG, HubView};
use engine::id::{HubId, PartitionId};
use partition::dispatch::{self, Dispatch, OtherAppWorkers, TokenKey};
use partition::executor::HubLinks;
use partition::link_gate::LinkGate;
use partition::mailbox::Admission;
use partition::messages::Unavailable;
use partition::watch::Watchers;
use peers::bulk::Bulk;
use peers::gateway::Gateway;
use peers::route::Route;
use peers::served_hub::{ClaimRoutes, ServedHub};
use peers::waits::RemoteWaiters;
use platform::Clock;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;
use runtime::observe::traces::Tracer;
use tokio::sync::watch;

use crate::catalog::CatalogClient;
use crate::group::uploads::UploadBudget;
use crate::group::{ADMITTED_MAX, GroupHandle};
use crate::hub::feeds::WebhookFailures;
use crate::hub::registry::HubRegistry;
use crate::hub::tick_problems::TickProblems;
use crate::hub::unknown_writes::UnknownWrites;
use crate::hub::{FILTERS_BYTES_MAX, Hub};
use crate::node_storage::NodeStorage;
use crate::replicas::Replicas;
use crate::time::TrustedTime;
use crate::{HubError, StartError};

/// The number of a hub's first signing key.
const FIRST_KEY: u32 = 1;
/// The delay before hubs that did not open are tried again.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Brings the local hubs in line with the catalog's.
#[derive(Debug)]
pub struct HubOpener {
    pub(crate) config: Arc<Config>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) tracer: Option<Arc<Tracer>>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) storage: Arc<NodeStorage>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) replicas: Arc<Replicas>,
    /// The memory budget for payload uploads in flight.
    pub(crate) uploads: UploadBudget,
    /// Read-locked from before the catalog's hub list is read until the hubs have been synced to it.
    pub(crate) sync_lock: tokio::sync::RwLock<()>,
}

impl HubOpener {
    pub(crate) async fn open_hubs(&self) -> Result<(), StartError> {
        let views = self.catalog.hubs().await.map_err(StartError::Catalog)?;
        // The node may have stopped after a hub was removed but before its data was deleted.
        let known: BTreeSet<HubId> = views.iter().map(|view| view.id).chain([CATALOG]).collect();
        self.replicas.stored_hubs().difference(&known).for_each(|gone| self.replicas.forget_replicas(*gone));
        for view in views.iter().filter(|view| view.deleted.is_none()) {
            match self.open_hub(view).await {
                // This hub opens once purging in the others has freed space.
                Err(error) if error.is_out_of_space() => {
                    tracing::error!(code = codes::DISK_FULL.id, hub = view.name, %error, "not enough resources to open a task hub; waiting");
                    self.catalog.hub_sync_needed.notify_one();
                }
                opened => drop(opened?),
            }
        }
        Ok(())
    }

    pub(crate) async fn open_hub(&self, view: &HubView) -> Result<Arc<Hub>, HubError> {
        if !self.catalog.has_cluster_version(engine::cluster_version::CLUSTER_VERSION_MIN).await? {
            return Err(Unavailable::NotLeading.into());
        }
        let _changing = self.hub_registry.changing.lock().await;
        self.hub_registry.apply_limits(view);
        if let Some(hub) = self.hub_registry.open_or_closed(view.id) {
            hub.gate().configure(&view.backup);
        }
        // A restore or a resize has given the name to this hub. Hub ids only rise.
        if view.origin.is_some()
            && let Some(replaced) = self.hub_registry.by_name(&view.name).filter(|open| open.id < view.id)
        {
            self.hub_registry.close_now(replaced.id);
        }
        if let Some(hub) = self.hub_registry.by_name(&view.name) {
            // If the ids differ, one of the hubs was removed, and only the catalog knows which.
            return if hub.id == view.id { Ok(hub) } else { Err(Unavailable::NotLeading.into()) };
        }
        // It may still be open under the name that it had before it was replaced.
        self.hub_registry.close_now(view.id);
        let closed = self.hub_registry.closed().remove(&view.id);
        let hub = match closed {
            Some(hub) => {
                self.gateway.reopen_hub(hub.served());
                self.rename(hub, view)
            }
            None => self.build(view),
        };
        // A closed hub's replicas are already open, unless disk space ran out while they were opening.
        let opened = tokio::task::block_in_place(|| self.replicas.open_replicas(view, &hub));
        // The caller may leave before the partitions have leaders; the next one reuses what is
        // open.
        self.hub_registry.closed().insert(hub.id, Arc::clone(&hub));
        if let Err(error) = opened {
            hub.links.dispatch.close();
            return Err(error);
        }
        // In a cluster, each request waits for its own partition.
        if !self.gateway.is_clustered() {
            let open = hub.partitions.iter().filter(|member| member.check().is_ok());
            let leads = open.map(|member| member.route.leads());
            // A halted partition has already reported its error, and does not block the others.
            drop(futures_util::future::join_all(leads).await);
        }
        self.hub_registry.insert_open(&hub);
        Ok(hub)
    }

    /// Closes a deleted hub to clients. Its replicas are still moved and replaced as usual, so that it can be
    /// undeleted.
    pub(crate) async fn keep_closed(&self, view: &HubView) {
        let _changing = self.hub_registry.changing.lock().await;
        if self.hub_registry.open_or_closed(view.id).is_none() {
            let hub = self.build(view);
            hub.links.dispatch.close();
            self.hub_registry.closed().insert(hub.id, hub);
        }
    }

    /// Deletes all local state of a removed hub.
    pub(crate) async fn drop_hub(&self, id: HubId) {
        let _changing = self.hub_registry.changing.lock().await;
        let hubs = self.hub_registry.take(id);
        for hub in &hubs {
            hub.links.dispatch.close();
            hub.links.watchers.changed_all();
            for member in &hub.partitions {
                member.release().await;
            }
        }
        // Another hub may have the name by now.
        for hub in hubs.iter().filter(|hub| self.hub_registry.by_name(&hub.name).is_none()) {
            self.metrics.forget_hub(&hub.name);
        }
        self.gateway.forget_hub(id);
        self.replicas.forget_replicas(id);
        self.hub_registry.notify_change();
    }

    /// An incoming hub gets its name, or a replaced one comes back under another. The metrics of that one keep the old
    /// label until the node restarts.
    fn rename(&self, hub: Arc<Hub>, view: &HubView) -> Arc<Hub> {
        if hub.name == view.name {
            return hub;
        }
        self.serve(view, hub.key, Arc::clone(&hub.links), hub.partitions.clone())
    }

    fn build(&self, view: &HubView) -> Arc<Hub> {
        let mut key = [0; 32];
        for (to, from) in key.iter_mut().zip(&view.key) {
            *to = *from;
        }
        let keys = (0..view.partitions).map(|partition| (view.id, PartitionId(partition)));
        let routes: Arc<[Route]> = keys.map(|key| self.gateway.route(key)).collect();
        let signing = TokenKey { id: FIRST_KEY, secret: key };
        let options = dispatch::Options {
            activity_max: Some(self.config.work.activity_timeout).filter(|time| !time.is_zero()),
            attempts_max: self.config.work.redeliveries_max,
            item_bytes_max: self.config.work.item_bytes_max,
            ..Default::default()
        };
        let claims = Box::new(ClaimRoutes(Arc::clone(&routes)));
        let metrics = self.metrics.hub(view.final_name());
        let (clock, alarm) = (Arc::clone(&self.clock), self.gateway.alarm());
        let tracer = self.tracer.as_ref().map(|tracer| dispatch::HubTracer::new(tracer, view.final_name()));
        let measure = dispatch::Measure { clock, metrics: metrics.clone(), alarm, tracer };
        let elsewhere = RemoteWaiters::new(view.id, Arc::clone(&routes), Arc::clone(&self.gateway));
        let links = Arc::new(HubLinks {
            dispatch: Dispatch::new(view.id, signing, options, claims, measure),
            routes: routes.iter().map(|route| Box::new(route.clone()) as _).collect(),
            watchers: Watchers::new(elsewhere),
            metrics,
            feed: self.config.events.feed_of(view.final_name()),
            feeds: one_for_each(view.partitions),
            schedules: one_for_each(view.partitions),
            lease: watch::Sender::default(),
            origin: view.origin.clone(),
            gate: Arc::new(LinkGate::new(&view.backup, view.lineage().0, Arc::clone(&self.clock))),
            signals: one_for_each(view.partitions),
            other_app_workers: OtherAppWorkers::default(),
            transitions: partition::transitions::Transitions::default(),
            presence: dispatch::Presence::new(Arc::clone(&self.clock)),
        });
        links.dispatch.set_limits(&view.limits);
        let member = |route: &Route| GroupHandle::new(route.clone(), self.uploads.clone());
        self.serve(view, key, links, routes.iter().map(member).collect())
    }

    /// Assembles a hub and registers it with the gateway.
    fn serve(
        &self,
        view: &HubView,
        key: [u8; 32],
        links: Arc<HubLinks>,
        partitions: Vec<GroupHandle>,
    ) -> Arc<Hub> {
        let routes: Arc<[Route]> = partitions.iter().map(|member| member.route.clone()).collect();
        let served = Arc::new(ServedHub {
            id: view.id,
            name: view.name.clone(),
            links: Arc::clone(&links),
            routes: Arc::clone(&routes),
            admission: Admission::new(ADMITTED_MAX),
        });
        let hub = Arc::new(Hub {
            id: view.id,
            name: view.name.clone(),
            key,
            partitions,
            key_partitions: view.partitions_for_keys(),
            transferred_as: view.origin.as_ref().filter(|it| it.archive.is_empty()).map(|_| view.id.0),
            bulk: Bulk::new(Arc::clone(&routes)),
            links,
            admission: served.admission.clone(),
            served: Arc::clone(&served),
            unsettled: UnknownWrites::new(self.gateway.me(), self.time.clock()),
            gateway: Arc::clone(&self.gateway),
            disk_budget: Arc::clone(&self.storage.disk_budget),
            memory: self.storage.volatile.register(view),
            limits: view.limits.clone().into(),
            limit_changes: watch::Sender::default(),
            trend: tokio::sync::Mutex::default(),
            tick_problems: TickProblems::default(),
            failback_gate: None.into(),
            webhook_failures: WebhookFailures::default(),
            filter_budget: Arc::new(tokio::sync::Semaphore::new(FILTERS_BYTES_MAX)),
        });
        // Register before any partition leads, because peers react to a new leader immediately.
        self.gateway.serve_hub(served);
        hub
    }

    pub(crate) async fn sync_hub(&self, hub: &HubView) -> Result<(), HubError> {
        if hub.deleted.is_none() {
            return self.open_hub(hub).await.map(drop);
        }
        if self.hub_registry.by_id(hub.id).is_some() {
            self.hub_registry.close(hub.id).await;
        }
        self.keep_closed(hub).await;
        Ok(())
    }

    /// Drops, closes, opens and updates hubs to match the catalog. A hub that fails to open does not block the others.
    pub(crate) async fn follow_hubs(&self) -> Result<(), HubError> {
        let _guard = self.sync_lock.read().await;
        let (here, known) =
            (self.replicas.stored_hubs(), self.catalog.unless_older(self.catalog.hubs()).await?);
        for removed in control::reconciler::removed_hubs(here, &known) {
            self.drop_hub(removed).await;
        }
        let mut opened = Ok(());
        for hub in &known {
            match (hub.deleted, self.hub_registry.by_id(hub.id)) {
                (Some(_), Some(_)) => self.hub_registry.close(hub.id).await,
                (None, None) => opened = opened.and(self.open_hub(hub).await.map(drop)),
                (None, Some(open)) if open.name != hub.name => {
                    opened = opened.and(self.open_hub(hub).await.map(drop))
                }
                (None, Some(_)) => self.hub_registry.apply_limits(hub),
                (Some(_), None) => {}
            }
        }
        opened
    }

    /// Waits for hub syncs that have already read the catalog. They would undo a later opening or closing of a hub.
    pub(crate) async fn wait_for_hub_syncs(&self) {
        drop(self.sync_lock.write().await);
    }

    /// Closes hubs, given by id and name, that have lost that name to a restore. The next lookup reads the catalog.
    pub async fn close_replaced(&self, hubs: Vec<(u32, String)>) {
        self.wait_for_hub_syncs().await;
        for (id, name) in hubs {
            if let Some(hub) = self.hub_registry.by_name(&name).filter(|it| it.id().0 == id) {
                self.hub_registry.close(hub.id()).await;
            }
        }
    }

    /// Makes every node open and close its hubs as the catalog now lists them.
    pub fn refresh_hubs(&self) {
        self.catalog.announce_change();
        self.catalog.hub_sync_needed.notify_one();
    }

    /// On a single node, follows catalog changes that commit once a full disk has space again, long
    /// after their caller got an unknown outcome. Also opens hubs whose files did not fit.
    pub(crate) async fn follow_late_changes(&self) {
        let until_space = async || {
            tokio::time::sleep(RETRY_DELAY).await;
            while !self.storage.disk_budget.check_space() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        let mut lacks_room = false;
        loop {
            tokio::select! {
                biased;
                () = self.catalog.hub_sync_needed.notified() => {}
                () = until_space(), if lacks_room => {}
            }
            lacks_room = loop {
                match self.follow_hubs().await {
                    Err(HubError::Unavailable(_)) => tokio::time::sleep(RETRY_DELAY).await,
                    followed => break followed.is_err_and(|error| error.is_out_of_space()),
                }
            };
        }
    }
}

fn one_for_each<T: Default>(partitions: u32) -> Vec<T> {
    (0..partitions).map(|_| T::default()).collect()
}
