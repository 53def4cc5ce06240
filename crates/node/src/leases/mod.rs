//! App leases: every node tells its replicas their hub's owner, and moves leaders to the owner's site.
//!
//! The catalog leader also advances moves (`controller`) and starts a failover when an owner's site is down
//! (`liveness::sites`). Only timestamps are kept in memory, so the next leader can continue. [`steps`] makes the decisions,
//! without I/O. `engine::catalog` validates them, and `partition::owner` applies a new owner.
//! [`follow`] starts a failover when the site is up but has no workers.

pub mod claim;
pub(crate) mod controller;
pub(crate) mod failback;
pub mod follow;
pub(crate) mod follow_driver;
mod metrics;
mod pause;
pub mod preflight;
pub mod status;
pub mod steps;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{Lease, NodeView};
use engine::id::HubId;
use partition::dispatch::Owner;
use partition::messages::{Event, Unavailable};
use partition::registry::ReplicaRegistry;
use partition::runner::handle::BatchGuard;
use peers::gateway::Gateway;
use platform::Clock;
use runtime::config::Config;
use runtime::observe::metrics::Metrics;
use runtime::tasks::Task;

use self::pause::Pauses;
use self::status::AppLeases;
use self::steps::LeaseTracker;
use crate::catalog::CatalogClient;
use crate::catalog::layout::{Layout, alone};
use crate::hub::registry::HubRegistry;
use crate::leader_balance::LeaderBalancer;
use crate::liveness::FailureDetector;
use crate::liveness::reporter::StatusReporter;
use crate::time::TrustedTime;
use crate::wakeups::Wakeups;

/// The time between passes when no change is announced.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval on the node that advances a move, and on all nodes while a move is due.
const MOVE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The task that follows and advances app leases.
#[derive(Debug)]
pub(crate) struct LeaseController {
    pub(crate) config: Arc<Config>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) registry: ReplicaRegistry,
    pub(crate) wakeups: Arc<Wakeups>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) status_reporter: Arc<StatusReporter>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) balancer: Arc<LeaderBalancer>,
    pub(crate) leases: Arc<AppLeases>,
}

impl LeaseController {
    /// Runs lease passes. Never returns.
    pub(crate) async fn run(&self, task: Task) {
        let (mut watch, mut pauses) = (LeaseTracker::default(), Pauses::new());
        let mut has_changed = true;
        loop {
            let checked = self.poll_leases(&mut watch, &mut pauses, has_changed).await;
            self.catalog.report_attempt(&task, &checked);
            let pause = match &checked {
                Ok(()) if self.catalog.is_leader() && self.moves_any(watch.leases()) => MOVE_POLL_INTERVAL,
                Ok(()) if watch.is_left(self.clock.monotonic()) => MOVE_POLL_INTERVAL,
                Ok(()) | Err(_) => POLL_INTERVAL,
            };
            let notified = tokio::time::timeout(pause, self.wakeups.leases.notified()).await;
            has_changed = notified.is_ok() || checked.is_err();
        }
    }

    /// One pass. While all nodes are up and no lease is moving, it queries the catalog only if `has_changed`. The
    /// reconciler sets that at least every two seconds.
    async fn poll_leases(
        &self,
        watch: &mut LeaseTracker,
        pauses: &mut Pauses,
        has_changed: bool,
    ) -> Result<(), Unavailable> {
        let mut layout = self.catalog.cached();
        if !self.gateway.is_clustered() {
            let alone = alone(self.gateway.me(), self.gateway.site());
            layout = Arc::new(Layout { nodes: vec![alone], ..Layout::default() });
        }
        self.status_reporter.report();
        let (connected, left) = self.detector.connected_and_leaving();
        let is_reachable = |node: &NodeView| node.id == self.gateway.me() || connected.contains(&node.id);
        let is_settled = |lease: &Lease| lease.moving.is_none() && lease.unowned_since.is_none();
        let is_calm = self.gateway.is_clustered()
            && left.is_empty()
            && layout.nodes.iter().all(is_reachable)
            && watch.leases().iter().all(is_settled);
        watch.observe(&self.detector.sites(&layout), self.clock.monotonic());
        let leases = if has_changed || !is_calm {
            self.catalog.unless_older(self.catalog.leases()).await?
        } else {
            watch.leases().to_vec()
        };
        // The query may have waited for a quorum, which includes nodes that were unresponsive before.
        let (seen, now) = (self.detector.sites(&layout), self.clock.monotonic());
        watch.observe(&seen, now);
        if watch.on_leases(leases, now) {
            self.report_owners(watch.leases());
            for hub in self.hub_registry.list() {
                hub.report_unknown_writes(&self.catalog).await;
            }
        }
        let leases = watch.leases().to_vec();
        self.balancer.hand_over_misplaced(watch.leaders(), (&layout, &seen), &leases);
        if self.catalog.is_leader() && !layout.nodes.is_empty() {
            self.move_leases((&layout, &seen), watch, pauses).await;
        } else {
            pauses.clear();
        }
        Ok(())
    }

    /// Whether a move can make progress. That of a deleted hub waits until the hub is restored.
    fn moves_any(&self, leases: &[Lease]) -> bool {
        leases
            .iter()
            .any(|lease| lease.moving.is_some() && self.hub_registry.by_id(HubId(lease.hub)).is_some())
    }

    /// Passes each hub's owner to the local replicas, and its policy to dispatch.
    fn report_owners(&self, leases: &[Lease]) {
        let leases: BTreeMap<HubId, &Lease> = leases.iter().map(|lease| (HubId(lease.hub), lease)).collect();
        let _batch = BatchGuard::begin();
        for (replica_handle, address) in self.registry.all() {
            if let Some(lease) = leases.get(&replica_handle.hub) {
                address.send(Event::OwnedBy(Owner::from(*lease)));
            }
        }
        for hub in self.hub_registry.list() {
            if let Some(lease) = leases.get(&hub.id()) {
                hub.owned_by(lease);
            }
        }
    }
}
