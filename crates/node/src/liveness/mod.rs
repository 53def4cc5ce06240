//! Detects failed nodes, and keeps what each peer last reported.
//!
//! Nodes report which peers they can reach. A node is unresponsive only if no node reaches it, so a broken link is
//! not a failure. A node that reports a failed or stalled WAL also counts as unresponsive.
//!
//! `reporter` sends this node's report, [`sites`] judges whole sites, and `duplicates` finds two processes with one
//! node identity.

mod duplicates;
pub(crate) mod reporter;
pub mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use control::Layout;
use engine::catalog::NodeView;
use engine::catalog::placement::{NodeLiveness, UnresponsiveNodes};
use engine::id::NodeId;
use platform::Clock;
use runtime::transport::frame;
use runtime::transport::links::Peer;
use tokio::sync::Notify;

use self::duplicates::DuplicateNodes;
use self::sites::SiteView;

/// This node's view of which nodes are alive.
///
/// The gateway owns it through its frame handler, so it must not hold the gateway.
#[derive(Debug)]
pub struct FailureDetector {
    me: NodeId,
    clock: Arc<dyn Clock>,
    /// How long a node is unresponsive before its replicas are replaced.
    replace_after: Duration,
    state: Mutex<State>,
    /// Connectivity or the set of nodes has changed.
    pub(crate) connectivity_changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Connected nodes, and the peers that each reports.
    connected: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// The incarnation of each.
    incarnations: DuplicateNodes,
    /// The highest cluster version that each has reported.
    cluster_versions: BTreeMap<NodeId, u32>,
    /// Each node's last reported number of queued writes. Kept after it disconnects, because the writes remain.
    queued: BTreeMap<NodeId, u32>,
    /// Nodes that announced a shutdown and have not returned.
    left: BTreeSet<NodeId>,
    /// Nodes, including this one, that currently report a failed or stalled WAL.
    failed: BTreeSet<NodeId>,
    /// Nodes that report a slow disk.
    slow: BTreeSet<NodeId>,
    /// Nodes that report slow links.
    slow_links: BTreeSet<NodeId>,
    silence: NodeLiveness,
    /// Whether sessions have changed since the last report to the peers.
    has_changed: bool,
    /// The number of queued writes in that report.
    reported_queued: u32,
}

/// Adds or removes a node, and returns whether the set changed.
fn note(nodes: &mut BTreeSet<NodeId>, node: NodeId, is_among: bool) -> bool {
    if is_among { nodes.insert(node) } else { nodes.remove(&node) }
}

impl FailureDetector {
    pub(crate) fn new(me: NodeId, clock: Arc<dyn Clock>, replace_after: Duration) -> Self {
        Self { me, clock, replace_after, state: Mutex::default(), connectivity_changed: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Every update leaves the state consistent, so poisoning is harmless.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Nodes with which there is a session now.
    pub fn connected(&self) -> BTreeSet<NodeId> {
        self.lock().connected.keys().copied().collect()
    }

    /// The highest cluster version of each connected node that has reported one.
    pub(crate) fn cluster_versions(&self) -> BTreeMap<NodeId, u32> {
        self.lock().cluster_versions.clone()
    }

    /// The number of queued writes that each other node last reported.
    pub fn queued(&self) -> BTreeMap<NodeId, u32> {
        self.lock().queued.clone()
    }

    /// The connected nodes, and the nodes that announced a shutdown.
    pub fn connected_and_leaving(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let state = self.lock();
        (state.connected.keys().copied().collect(), state.left.clone())
    }

    /// The nodes that neither this node nor any of its peers can reach, and when their replicas will be replaced.
    pub fn absent(&self, nodes: &[NodeView]) -> UnresponsiveNodes {
        let now = self.clock.monotonic();
        let mut state = self.lock();
        let others = state.connected.iter().flat_map(|(node, reachable)| reachable.iter().chain([node]));
        let all = others.copied().chain([self.me]).filter(|node| !state.failed.contains(node)).collect();
        state.silence.observe(nodes, &all, now);
        UnresponsiveNodes {
            failed: state.failed.clone(),
            slow: state.slow.clone(),
            slow_links: state.slow_links.clone(),
            ..state.silence.absent(self.replace_after)
        }
    }

    /// This node's current view of the sites.
    pub(crate) fn sites<'a>(&self, layout: &'a Layout) -> SiteView<'a> {
        let (connected, left) = self.connected_and_leaving();
        SiteView::new(&layout.nodes, connected.into_iter().chain([self.me]), &left)
    }

    /// Records a new session.
    pub(crate) fn on_connected(&self, peer: &Peer) {
        let mut state = self.lock();
        state.connected.insert(peer.node, BTreeSet::new());
        state.incarnations.own.insert(peer.node, peer.incarnation);
        state.left.remove(&peer.node);
        state.failed.remove(&peer.node);
        state.silence.ends(peer.node);
        state.has_changed = true;
    }

    /// Records the end of a session.
    pub(crate) fn on_lost(&self, peer: &Peer) {
        let mut state = self.lock();
        state.connected.remove(&peer.node);
        state.incarnations.own.remove(&peer.node);
        state.incarnations.reported.remove(&peer.node);
        state.cluster_versions.remove(&peer.node);
        // It may restart and connect only to other nodes.
        state.failed.remove(&peer.node);
        state.slow.remove(&peer.node);
        state.slow_links.remove(&peer.node);
        state.has_changed = true;
    }

    /// Records that a node has announced its shutdown.
    pub(crate) fn on_leaving(&self, node: NodeId) {
        self.lock().left.insert(node);
    }

    /// Records a peer's report, and returns whether its WAL has failed or recovered since the last one.
    pub(crate) fn on_status(&self, from: NodeId, reported: frame::PeerStatus) -> bool {
        let frame::PeerStatus { nodes, cluster_version, queued, incarnations, .. } = reported;
        let mut state = self.lock();
        state
            .incarnations
            .reported
            .insert(from, nodes.iter().copied().map(NodeId).zip(incarnations).collect());
        state.queued.insert(from, queued);
        state.cluster_versions.insert(from, cluster_version);
        let reachable: BTreeSet<NodeId> = nodes.into_iter().map(NodeId).collect();
        let has_changed = note(&mut state.failed, from, reported.has_failed);
        note(&mut state.slow, from, reported.is_slow);
        note(&mut state.slow_links, from, reported.has_slow_links);
        for node in &reachable {
            if !state.failed.contains(node) {
                state.silence.ends(*node);
            }
        }
        if let Some(known) = state.connected.get_mut(&from) {
            *known = reachable;
        }
        has_changed
    }

    /// The number of unresponsive nodes.
    #[cfg(test)]
    pub(crate) fn silent(&self) -> usize {
        self.lock().silence.absent(Duration::ZERO).nodes.len()
    }
}
