//! Restarts one replica: closes it, reads its log back from the WAL, and opens it as a starting node would.
//! A pause is a restart that waits before the last step.
//!
//! Nothing is deleted, so a crash at any point equals a restart of the node. Corrupt and forked replicas are refused,
//! because reopening would clear the flags that keep them from serving.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use control::replicas::{ReplicaSpec, place_of, replica_to_open};
use engine::catalog::HubView;
use engine::id::NodeId;
use engine::serving::Group;
use partition::address::Address;
use partition::registry::ReplicaRegistry;
use partition::replica::ReplicaHandle;
use peers::gateway::Gateway;
use peers::node_calls::{Codec, NodeCall, Service};
use prost::Message;
use runtime::observe::metrics::Metrics;
use storage::{GroupKey, Tables};
use tokio::sync::MutexGuard;
use tokio::time::timeout;

use crate::catalog::CatalogClient;
use crate::catalog::layout::LayoutReader;
use crate::hub::registry::HubRegistry;
use crate::liveness::FailureDetector;
use crate::node_storage::NodeStorage;
use crate::replicas::Replicas;
use crate::replicas::closed::ClosedReason;
use crate::replicas::evidence::GroupId;
use crate::tasks::run_detached;
use crate::time::TrustedTime;
use crate::wakeups::Wakeups;

const CALL: NodeCall<Request, String> =
    NodeCall { service: Service::RestartReplica, request: Codec::PROTOBUF, response: Codec::TEXT };
/// How long the caller waits. The restart continues regardless.
const WAIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(10);

/// Why a restart did not complete.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RestartError {
    /// The reason, with its remedy.
    #[error("cannot restart the replica: {0}")]
    Refused(String),
    /// The node did not reply in time.
    #[error(
        "the restart is not confirmed yet; it waits for any snapshot or backup that is reading the replica"
    )]
    Unconfirmed,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Request {
    #[prost(message, required, tag = "1")]
    group: GroupId,
    #[prost(bool, tag = "2")]
    dry_run: bool,
}

/// What it takes to open a closed replica again.
#[derive(Debug)]
pub struct ClosedReplica {
    key: GroupKey,
    spec: ReplicaSpec,
    hub: HubView,
}

/// Restarts, pauses and resumes replicas.
#[derive(Debug)]
pub struct ReplicaRestarts {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) registry: ReplicaRegistry,
    pub(crate) wakeups: Arc<Wakeups>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) layouts: Arc<LayoutReader>,
    pub(crate) storage: Arc<NodeStorage>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) replicas: Arc<Replicas>,
}

impl ReplicaRestarts {
    /// Restarts the replica of a hub's partition on any reachable node.
    pub async fn restart_replica(
        self: &Arc<Self>,
        group: Group,
        on: NodeId,
        dry_run: bool,
    ) -> Result<(), RestartError> {
        let request = Request { group: GroupId::of(group), dry_run };
        let refused = |why: &str| Err(RestartError::Refused(why.to_owned()));
        let reply = if on == self.gateway.me() {
            timeout(WAIT, self.handle_restart(request)).await.ok()
        } else if !self.detector.connected().contains(&on) {
            return refused("its node is unreachable");
        } else {
            CALL.call(&self.gateway, on, &request, WAIT).await
        };
        match reply {
            Some(error) if error.is_empty() => Ok(()),
            Some(error) => refused(&error),
            None if dry_run => refused("its node does not respond; restart the whole node"),
            None => Err(RestartError::Unconfirmed),
        }
    }

    /// Answers [`Self::restart_replica`] of other nodes. Never returns.
    pub(crate) async fn serve_restarts(self: &Arc<Self>) {
        CALL.serve(&self.gateway, |request| self.handle_restart(request)).await;
    }

    /// The reply is the error text, and empty on success.
    async fn handle_restart(self: &Arc<Self>, request: Request) -> String {
        let this = Arc::clone(self);
        run_detached(async move { this.restart(request).await }).await.err().unwrap_or_default()
    }

    async fn restart(&self, Request { group, dry_run }: Request) -> Result<(), String> {
        let group = group.key();
        let Some(closed) = self.close_for_restart(group, dry_run).await? else { return Ok(()) };
        let _changing = self.reload_log(closed.key).await?;
        if self.replicas.closed.is_restarting(group) {
            self.reopen(&closed);
        }
        self.registry
            .find(closed.key)
            .map(drop)
            .ok_or_else(|| "it did not open again; its node's log has the cause".to_owned())
    }

    /// Closes the local replica until [`Self::resume_replica`] or a restart of the node.
    pub async fn pause_replica(&self, group: Group, is_lost: bool) -> Result<ClosedReplica, String> {
        let closed = Box::pin(self.close_for_restart(group, false)).await?.ok_or("it was not closed")?;
        let _changing = self.reload_log(closed.key).await?;
        if self.replicas.closed.is_restarting(group) {
            self.replicas.closed.keep_closed(group, ClosedReason::Paused { is_lost });
        }
        Ok(closed)
    }

    /// Does nothing if a recovery has sealed the replica, or its hub was removed.
    pub async fn resume_replica(&self, closed: &ClosedReplica) {
        let _changing = self.hub_registry.changing.lock().await;
        let _closing = self.replicas.ended.closing.lock().await;
        let group = place_of(closed.key);
        // A later fault may have paused its successor.
        if self.replicas.closed.paused(group).is_some()
            && self.storage.recovered_of(|it| it == group).contains(&closed.key)
        {
            self.reopen(closed);
        }
    }

    /// `None` after a dry run.
    async fn close_for_restart(&self, group: Group, dry_run: bool) -> Result<Option<ClosedReplica>, String> {
        let layout = if self.gateway.is_clustered() {
            self.catalog.last_accepted_layout()
        } else {
            Arc::new(self.layouts.read().await.map_err(|why| why.to_string())?)
        };
        let changing = self.hub_registry.changing.lock().await;
        let closing = self.replicas.ended.closing.lock().await;
        let (replica, address) = self.restartable(group)?;
        let spec = replica_to_open(&layout, group, self.gateway.me(), &[replica.key.replica]);
        let hub = layout.hubs.iter().find(|hub| hub.id == group.0);
        let (spec, hub) = spec.zip(hub).ok_or("its node does not know the partition yet; try again")?;
        if dry_run {
            return Ok(None);
        }
        if !replica.block_snapshots() {
            return Err("it is receiving a snapshot; try again afterwards".to_owned());
        }
        tracing::info!(hub = hub.name, partition = group.1.0, "closing a replica to reopen it");
        // Ends its leadership in order, which recalls its work items and wakes its waiters.
        let clock = self.time.clock();
        drop(address.visit(move |partition| partition.stop_serving(clock)));
        let tables = address.inspect(|partition| partition.tables()).await;
        self.replicas.close_replica(group, ClosedReason::Restarting).await;
        self.metrics.partitions.halted.dec_by(replica.has_halted().into());
        drop((closing, changing));
        close(tables.map_err(|_| "it was closed meanwhile; restart the whole node")?).await;
        // The layout may predate a membership change.
        let spec = ReplicaSpec { may_have_company: self.gateway.is_clustered(), ..spec };
        Ok(Some(ClosedReplica { key: replica.key, spec, hub: hub.clone() }))
    }

    fn restartable(&self, (hub, partition): Group) -> Result<(Arc<ReplicaHandle>, Address), &'static str> {
        if self.replicas.closed.is_restarting((hub, partition)) {
            return Err("it is already restarting");
        }
        if self.replicas.closed.paused((hub, partition)).is_some() {
            return Err("an injected fault has paused it; see `outlast fault list`");
        }
        let open = self
            .registry
            .get(hub, partition)
            .filter(|_| !self.replicas.closed.must_stay_closed(hub, partition));
        let (replica, address) = open.ok_or("the node has no open replica of the partition")?;
        let log = &self.metrics.log;
        if log.poisoned.get() != 0 || log.stalled.get() != 0 || log.disk_full.get() != 0 {
            Err("its node's disk has failed, has stalled or is full; `outlast status` there has the remedy")
        } else if replica.is_damaged() || replica.has_corruption() || replica.is_forked() {
            Err(
                "its data is corrupt or has diverged, which a restart does not repair; see `outlast health show`",
            )
        } else if replica.has_halted() && !self.gateway.is_clustered() {
            Err("a halted partition of a single node resumes only when the node restarts")
        } else {
            Ok((replica, address))
        }
    }

    /// Makes the replica's log available for opening, and returns the lock on changes of hubs.
    async fn reload_log(&self, key: GroupKey) -> Result<MutexGuard<'_, ()>, String> {
        let (group, read) = (place_of(key), self.storage.log_of(place_of(key).0).read(key).await);
        let changing = self.hub_registry.changing.lock().await;
        // Opening without the log would forget votes and acknowledged entries.
        let log =
            read.map_err(|why| why.to_string()).and_then(|log| log.ok_or_else(|| "it is missing".to_owned()));
        let log = log.map_err(|why| {
            self.replicas.closed.keep_closed(group, ClosedReason::Failed(key));
            self.metrics.partitions.halted.inc();
            format!("it stays closed because its log cannot be read ({why}); restart the whole node")
        })?;
        self.storage.recovered.lock().unwrap_or_else(PoisonError::into_inner).insert(key, log);
        Ok(changing)
    }

    fn reopen(&self, ClosedReplica { key, spec, hub }: &ClosedReplica) {
        self.replicas.closed.mark_repaired(place_of(*key));
        self.replicas.open_replica(place_of(*key), spec, Some(hub));
        // The replica needs to learn its members and its hub's owner again.
        self.wakeups.catalog_moved();
    }
}

/// Closes a table file once its last checkpoint and all its readers have finished.
async fn close(mut tables: Arc<Tables>) {
    while let Err(shared) = tokio::task::block_in_place(|| Arc::try_unwrap(tables).map(drop)) {
        tables = shared;
        tokio::time::sleep(POLL).await;
    }
}
