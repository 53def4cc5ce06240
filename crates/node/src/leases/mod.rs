//! App leases: every node tells its replicas their hub's owner, and moves leaders to the owner's site.
//!
//! The catalog leader also advances moves (`controller`) and starts a failover when an owner's site is down
//! ([`sites`]). Only timestamps are kept in memory, so the next leader can continue. [`steps`] makes the decisions,
//! without I/O. `engine::catalog` validates them, and `partition::owner` applies a new owner.
//! [`follow`] starts a failover when the site is up but has no workers.

mod backlog;
pub mod claim;
mod controller;
pub(crate) mod failback;
pub mod follow;
pub(crate) mod follow_driver;
mod metrics;
mod pause;
pub mod preflight;
pub mod sites;
pub mod status;
pub mod steps;
pub mod unknown_writes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{Lease, NodeState, NodeView};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;
use partition::dispatch::Owner;
use partition::messages::{Event, Unavailable};
use partition::runner::handle::BatchGuard;
use runtime::tasks::Task;

use self::pause::Pauses;
use self::sites::SiteView;
use self::steps::Watch;
use crate::Node;
use crate::catalog::layout::Layout;

/// The time between passes when no change is announced.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval on the node that advances a move, and on all nodes while a move is due.
const MOVE_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Runs lease passes. Never returns.
pub(crate) async fn run(node: Arc<Node>, task: Task) {
    let (mut watch, mut pauses) = (Watch::default(), Pauses::new());
    let mut has_changed = true;
    loop {
        let checked = node.poll_leases(&mut watch, &mut pauses, has_changed).await;
        node.catalog.report_attempt(&task, &checked);
        let pause = match &checked {
            Ok(()) if node.catalog().is_leader() && node.moves_any(watch.leases()) => MOVE_POLL_INTERVAL,
            Ok(()) if watch.is_left(node.platform.clock.monotonic()) => MOVE_POLL_INTERVAL,
            Ok(()) | Err(_) => POLL_INTERVAL,
        };
        let notified = tokio::time::timeout(pause, node.peer_handler.leases_moved.notified()).await;
        has_changed = notified.is_ok() || checked.is_err();
    }
}

/// The catalog entry that a single-node deployment would have.
pub(crate) fn alone(id: NodeId, site: &str) -> NodeView {
    NodeView {
        id,
        name: String::new(),
        address: String::new(),
        incarnation: 1,
        fault_domain: String::new(),
        upgrade_domain: String::new(),
        site: site.to_owned(),
        labels: BTreeMap::new(),
        state: NodeState::Active,
        joined: Timestamp::ZERO,
        witness: false,
        capacity: None,
        reserve: 0,
    }
}

impl Node {
    /// One pass. While all nodes are up and no lease is moving, it queries the catalog only if `has_changed`. The
    /// reconciler sets that at least every two seconds.
    async fn poll_leases(
        &self,
        watch: &mut Watch,
        pauses: &mut Pauses,
        has_changed: bool,
    ) -> Result<(), Unavailable> {
        let mut layout = self.catalog.cached();
        if !self.is_one_of_several() {
            let alone = alone(self.gateway().me(), self.gateway().site());
            layout = Arc::new(Layout { nodes: vec![alone], ..Layout::default() });
        }
        self.report_connectivity();
        let (connected, left) = self.peer_handler.there();
        let is_reachable = |node: &NodeView| node.id == self.gateway().me() || connected.contains(&node.id);
        let is_settled = |lease: &Lease| lease.moving.is_none() && lease.unowned_since.is_none();
        let is_calm = self.is_one_of_several()
            && left.is_empty()
            && layout.nodes.iter().all(is_reachable)
            && watch.leases().iter().all(is_settled);
        watch.observe(&self.seen(&layout), self.platform.clock.monotonic());
        let leases = if has_changed || !is_calm {
            self.catalog.unless_older(self.catalog.leases()).await?
        } else {
            watch.leases().to_vec()
        };
        // The query may have waited for a quorum, which includes nodes that were unresponsive before.
        let (seen, now) = (self.seen(&layout), self.platform.clock.monotonic());
        watch.observe(&seen, now);
        if watch.on_leases(leases, now) {
            self.report_owners(watch.leases());
            self.report_unknown_writes().await;
        }
        let leases = watch.leases().to_vec();
        self.hand_over_misplaced(watch.leaders(), (&layout, &seen), &leases);
        if self.catalog.is_leader() && !layout.nodes.is_empty() {
            self.move_leases((&layout, &seen), watch, pauses).await;
        } else {
            pauses.clear();
        }
        Ok(())
    }

    /// This node's current view of the sites.
    pub(crate) fn seen<'a>(&self, layout: &'a Layout) -> SiteView<'a> {
        let (connected, left) = self.peer_handler.there();
        SiteView::new(&layout.nodes, connected.into_iter().chain([self.gateway().me()]), &left)
    }

    /// Whether a move can make progress. That of a deleted hub waits until the hub is restored.
    fn moves_any(&self, leases: &[Lease]) -> bool {
        leases.iter().any(|lease| lease.moving.is_some() && self.open_hub_of(HubId(lease.hub)).is_some())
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
        for hub in self.open_hub_list() {
            if let Some(lease) = leases.get(&hub.id()) {
                hub.owned_by(lease);
            }
        }
    }

    /// The node that leads a partition, as far as this node knows.
    pub(crate) fn leader_of(&self, group: (HubId, PartitionId)) -> Option<NodeId> {
        let route = self.gateway().route(group);
        route.at_home(|_| self.gateway().me()).or_else(|| route.is_at())
    }
}
