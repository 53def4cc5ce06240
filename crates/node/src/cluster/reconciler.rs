//! Drives [`control::Reconciler`] on a real node.
//!
//! A round starts when a node announces a catalog change, and periodically. The driver executes one action at a time
//! and waits for its result. The decisions and their order are in the `control` crate.

use std::sync::Arc;
use std::time::Duration;

use control::{Action, Event, Layout, Reconciler};
use engine::catalog::{self, CATALOG, HubView, RegisterNode};
use engine::id::PartitionId;
use futures_util::future::BoxFuture;
use partition::messages::Unavailable;
use runtime::observe::codes;
use tokio::sync::RwLockReadGuard;

use crate::catalog::layout::LastAsked;
use crate::{HubError, Node, StartError};

/// The time between rounds when no change is announced.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// The delay after a failed round.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long a starting node waits for the catalog before it uses the cached layout.
const CATALOG_WAIT: Duration = Duration::from_secs(5);

/// Reconciles under the watchdog, because a round can block on the disk.
pub(crate) fn run(node: Arc<Node>, about: Option<RegisterNode>) -> BoxFuture<'static, ()> {
    let (peer_handler, mut task) = (Arc::clone(&node.peer_handler), Box::pin(reconcile(node, about)));
    Box::pin(std::future::poll_fn(move |context| peer_handler.following.step(|| task.as_mut().poll(context))))
}

async fn reconcile(node: Arc<Node>, about: Option<RegisterNode>) {
    let rounds = async {
        let (mut driver, task) = (Driver::new(&node, about), node.tasks.reporter("reconciler"));
        loop {
            let outcome = driver.round().await;
            node.catalog.report_attempt(&task, &outcome);
            let pause = if outcome.is_ok() { ROUND_INTERVAL } else { RETRY_DELAY };
            drop(tokio::time::timeout(pause, node.peer_handler.moved.notified()).await);
        }
    };
    // With its own driver, because the other one is waiting for the catalog.
    let fallback = async {
        tokio::time::sleep(CATALOG_WAIT).await;
        if let Some(cached) = node.fallback_layout()
            && let Err(why) = Driver::new(&node, None).drive(Event::CatalogUnreachable(cached)).await
        {
            tracing::debug!(%why, "cannot apply the cached catalog");
        }
    };
    // One task, because these open the same replicas or wait for the same cache file.
    tokio::join!(biased; Box::pin(rounds), node.report_seed_sets(), node.resync_corrupt_replicas(), Box::pin(fallback));
}

/// Executes the reconciler's actions.
pub(crate) struct Driver<'a> {
    node: &'a Arc<Node>,
    reconciler: Reconciler,
    last_read: Option<LastAsked>,
    /// Held from before the catalog is read until the hubs are synced, so that a round cannot undo a newer change.
    hubs_guard: Option<RwLockReadGuard<'a, ()>>,
}

impl<'a> Driver<'a> {
    pub(crate) fn new(node: &'a Arc<Node>, about: Option<RegisterNode>) -> Self {
        let reconciler = Reconciler::new(about, node.config.placement.discard_forked);
        Self { node, reconciler, last_read: None, hubs_guard: None }
    }

    /// Reads the catalog once and acts on it.
    pub(crate) async fn round(&mut self) -> Result<(), HubError> {
        self.hubs_guard = Some(self.node.hub_sync.read().await);
        let result = self.drive(Event::Start(self.node.catalog().last_accepted_layout())).await;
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
        let (node, mut events) = (self.node, Vec::new());
        match action {
            Action::Step(event) => return Ok(self.reconciler.step(event, &**node)),
            Action::ReadCatalog => {
                events.push(Event::CatalogRead(Arc::new(node.layout_after(&mut self.last_read).await?)))
            }
            Action::ReadAuditEvent(number) => {
                events.push(Event::AuditRead(node.catalog().audit_events(number - 1, 1).await?))
            }
            Action::ReportRollback(leader) => node.report_rollback(leader),
            Action::CloseContestedHub(hub) => node.close_contested(&hub).await,
            Action::Accept(layout) => {
                node.metrics.partitions.catalog_older.set(0);
                node.cache_layout(&layout);
            }
            Action::Configure(layout) => {
                node.peer_handler.leasing.know(&layout);
                node.gateway().agreed().raise_to(layout.cluster_settings.cluster_version());
                Box::pin(node.quarantine_old_lineages(&layout)).await;
            }
            Action::Register(about) => {
                let (id, refusal) = (about.id, node.register(about).await?.err());
                events.extend(refusal.map(|why| Event::RegistrationRefused(id, why)));
            }
            Action::ReportRefusal(why) => {
                tracing::error!(code = codes::NODE_REFUSED.id, %why, "the catalog rejected this node's registration");
            }
            Action::AnnounceChange => node.catalog().announce_change(),
            Action::DropHub(hub) => node.drop_hub(hub).await,
            Action::SyncHub { hub, is_required } => match node.sync_hub(&hub).await {
                Err(why) if !is_required => tracing::debug!(hub = hub.name, %why, "cannot open task hub"),
                result => result?,
            },
            Action::OpenReplica(group, spec, hub) => {
                node.open_replica(group, &spec, hub.as_ref());
                // Opening takes several syncs, and the watchdog times each poll of this task.
                tokio::task::yield_now().await;
            }
            Action::HubsSynced => self.hubs_guard = None,
            Action::SetMembers(placement, reachable) => node.set_members(&placement, &reachable),
            Action::QueryMembers(queries) => events = node.query_members(queries).await,
            Action::CompareWithLeader(key, position) => {
                events.extend(node.is_redundant(key, position).await.then_some(Event::Redundant(key)));
            }
            Action::RemoveReplica(key) => node.remove_replica(key).await,
            Action::Evict(key, placement) => events.extend(node.evict(key, placement).await),
            Action::MarkEvicted(key) => node.mark_evicted(key),
            Action::Quarantine(key) => node.quarantine(key),
            Action::ReportShortage(step) => events.extend(node.report_shortage(step).await),
            Action::Publish(layout) => node.publish(&layout, self.last_read.as_ref()),
            Action::PlanMoves(request) => {
                events.extend(tokio::task::spawn_blocking(|| request.run()).await.ok())
            }
            Action::ProposeMoves(moves) => node.propose_moves(&moves).await,
            Action::RaiseClusterVersion(raise) => node.propose_cluster_version(raise).await,
        }
        Ok(events.into_iter().map(Action::Step).collect())
    }
}

impl Node {
    /// If this node has a catalog replica, waits until the catalog has a leader. A new catalog is durable from then
    /// on.
    pub async fn has_founded(&self) -> Result<(), StartError> {
        if self.registry.get(CATALOG, PartitionId(0)).is_some() {
            self.catalog.member.route.leads().await.map_err(StartError::Catalog)?;
        }
        Ok(())
    }

    /// Adds a node to the catalog, or updates its description.
    pub async fn register(
        &self,
        node: RegisterNode,
    ) -> Result<Result<catalog::NodeView, catalog::Refusal>, Unavailable> {
        match self.catalog.propose(catalog::Command::RegisterNode(node)).await? {
            catalog::Reply::Node(node) => Ok(Ok(node)),
            catalog::Reply::Refused(why) => Ok(Err(why)),
            _ => Err(Unavailable::unexpected_reply()),
        }
    }

    async fn sync_hub(&self, hub: &HubView) -> Result<(), HubError> {
        if hub.deleted.is_none() {
            return self.open_hub(hub).await.map(drop);
        }
        if self.open_hub_of(hub.id).is_some() {
            self.close_hub(hub.id).await;
        }
        self.keep_closed(hub).await;
        Ok(())
    }

    fn publish(&self, layout: &Arc<Layout>, read: Option<&LastAsked>) {
        if !layout.is_kept {
            self.catalog.publish(layout, read);
            self.ready.send_replace(true);
            // Newly opened replicas need to learn their hub's owner.
            self.peer_handler.leases_moved.notify_one();
        } else if !self.is_ready() {
            // Otherwise the catalog has responded meanwhile, and its layout is newer than the cache.
            self.ready.send_replace(true);
            self.catalog.publish(layout, read);
            self.peer_handler.connectivity_changed.notify_one();
        }
    }
}
