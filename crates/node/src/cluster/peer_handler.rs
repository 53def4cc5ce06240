//! Handles peer messages for replicas and the control plane, and detects failed nodes.
//!
//! Nodes report which peers they can reach. A node is unresponsive only if no node reaches it, so a broken link is
//! not a failure. A node that reports a failed or stalled WAL also counts as unresponsive. `peers::gateway` handles
//! calls, work items and watches, and forwards the rest here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::catalog::placement::{Absent, NodeLiveness};
use engine::catalog::{CLUSTER_VERSION, NodeView};
use engine::id::{HubId, NodeId, PartitionId};
use partition::disk_space::SpaceShortages;
use partition::jobs::SnapshotJob;
use partition::mailbox::Mailbox;
use partition::registry::ReplicaRegistry;
use runtime::observe::codes;
use runtime::observe::pulse::Pulse;
use runtime::transport::frame::{self, Frame, Kind};
use runtime::transport::links::{FrameHandler, Peer};
use storage::GroupKey;
use tokio::sync::{Notify, watch};

use super::duplicates::DuplicateNodes;
use super::node_lease::Leasing;
use crate::Node;
use crate::catalog::catalog_cache::OnDisk;
use crate::replicas::corrupt_replicas::CorruptReplicas;
use crate::replicas::sealing::EndedReplicas;

/// The state shared between peer sessions and the node's cluster tasks.
#[derive(Debug)]
pub struct PeerHandler {
    pub(crate) registry: ReplicaRegistry,
    pub snapshots: Mailbox<SnapshotJob>,
    /// Snapshots that did not fit on the disk.
    pub(crate) shortages: SpaceShortages,
    /// The node lease.
    pub(crate) leasing: Leasing,
    /// The catalog has changed, or may have.
    pub moved: Arc<Notify>,
    /// A lease has changed, or may have.
    pub(crate) leases_moved: Notify,
    /// Connectivity or the set of nodes has changed.
    pub(crate) connectivity_changed: Notify,
    /// Lets the watchdog detect a stalled reconciler task.
    pub(crate) following: Pulse,
    detector: Mutex<FailureDetector>,
    /// Serialises connectivity reports, so that peers receive the newest last.
    report_lock: Mutex<()>,
    /// The state of the layout cache.
    pub(crate) on_disk: Mutex<OnDisk>,
    /// Partitions whose replica here is closed.
    broken: Mutex<BTreeMap<(HubId, PartitionId), Broken>>,
    /// Partitions whose replica here is opening. Its log is then neither among the recovered ones nor in the registry.
    pub(crate) opening: watch::Sender<BTreeSet<(HubId, PartitionId)>>,
    /// The salvaged state of closed replicas with a corrupt log.
    pub(crate) corrupt_replicas: CorruptReplicas,
    /// The replicas of ended lineages that are not quarantined yet.
    pub(crate) ended: EndedReplicas,
}

/// Why a partition's replica here is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Broken {
    /// It is corrupt, so a retry would fail too.
    Damaged(GroupKey),
    /// It failed to open, and may open after a restart.
    Failed(GroupKey),
    /// A rolled-back catalog has given its hub's id to another hub.
    Contested,
    /// An operator is restarting it.
    Restarting,
    /// An injected fault keeps it closed. If `is_lost`, a recovery treats it as destroyed.
    Paused { is_lost: bool },
}

/// The failure detector's state.
#[derive(Debug, Default)]
struct FailureDetector {
    /// Connected nodes, and the peers that each reports.
    connected: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// The incarnation of each.
    incarnations: DuplicateNodes,
    /// The highest cluster version that each has reported.
    editions: BTreeMap<NodeId, u32>,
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
    /// Leader pins. The expiry time is set at the first lookup.
    held: BTreeMap<(HubId, PartitionId), (frame::Hold, Option<Duration>)>,
    /// Whether sessions have changed since the last report to the peers.
    has_changed: bool,
    /// The number of queued writes in that report.
    reported_queued: u32,
}

/// Adds or removes a node, and returns whether the set changed.
fn note(nodes: &mut BTreeSet<NodeId>, node: NodeId, is_among: bool) -> bool {
    if is_among { nodes.insert(node) } else { nodes.remove(&node) }
}

impl PeerHandler {
    pub fn new(registry: ReplicaRegistry, snapshots: Mailbox<SnapshotJob>, leasing: Leasing) -> Self {
        Self {
            registry,
            snapshots,
            shortages: SpaceShortages::default(),
            leasing,
            moved: Arc::default(),
            leases_moved: Notify::default(),
            connectivity_changed: Notify::default(),
            following: Pulse::default(),
            detector: Mutex::default(),
            report_lock: Mutex::default(),
            on_disk: Mutex::default(),
            broken: Mutex::default(),
            opening: watch::Sender::default(),
            corrupt_replicas: CorruptReplicas::default(),
            ended: EndedReplicas::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, FailureDetector> {
        // Every update leaves the state consistent, so poisoning is harmless.
        self.detector.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the local replica of a partition from opening.
    pub(crate) fn broke(&self, place: (HubId, PartitionId), why: Broken) {
        self.broken.lock().unwrap_or_else(PoisonError::into_inner).insert(place, why);
    }

    /// See [`Broken::Contested`].
    pub(crate) fn is_contested(&self, hub: HubId) -> bool {
        let broken = self.broken.lock().unwrap_or_else(PoisonError::into_inner);
        broken.get(&(hub, PartitionId(0))) == Some(&Broken::Contested)
    }

    /// Replicas that did not open.
    pub(crate) fn unopened(&self) -> Vec<(GroupKey, Broken)> {
        let broken = self.broken.lock().unwrap_or_else(PoisonError::into_inner);
        let unopened = broken.values().filter_map(|why| match why {
            Broken::Damaged(key) | Broken::Failed(key) => Some((*key, *why)),
            Broken::Contested | Broken::Restarting | Broken::Paused { .. } => None,
        });
        unopened.collect()
    }

    /// Allows the partition to have a local replica again.
    pub(crate) fn mark_repaired(&self, place: (HubId, PartitionId)) {
        self.broken.lock().unwrap_or_else(PoisonError::into_inner).remove(&place);
    }

    /// See [`Broken::Restarting`].
    pub(crate) fn is_restarting(&self, place: (HubId, PartitionId)) -> bool {
        self.broken.lock().unwrap_or_else(PoisonError::into_inner).get(&place) == Some(&Broken::Restarting)
    }

    /// If the replica is [`Broken::Paused`], whether it counts as lost.
    pub fn paused(&self, place: (HubId, PartitionId)) -> Option<bool> {
        let why = self.broken.lock().unwrap_or_else(PoisonError::into_inner).get(&place).copied();
        if let Some(Broken::Paused { is_lost }) = why { Some(is_lost) } else { None }
    }

    /// Whether the local replica must stay closed.
    pub(crate) fn is_broken(&self, hub: HubId, partition: PartitionId) -> bool {
        self.broken.lock().unwrap_or_else(PoisonError::into_inner).contains_key(&(hub, partition))
    }

    /// Nodes with which there is a session now.
    pub fn connected(&self) -> BTreeSet<NodeId> {
        self.lock().connected.keys().copied().collect()
    }

    /// The highest cluster version of each connected node that has reported one.
    pub(crate) fn editions(&self) -> BTreeMap<NodeId, u32> {
        self.lock().editions.clone()
    }

    /// Whether a connected node has reported that it does not support `cluster_version`.
    pub(crate) fn is_older(&self, node: NodeId, cluster_version: u32) -> bool {
        self.lock().editions.get(&node).is_some_and(|supported| *supported < cluster_version)
    }

    /// The number of queued writes that each other node last reported.
    pub fn queued(&self) -> BTreeMap<NodeId, u32> {
        self.lock().queued.clone()
    }

    /// The connected nodes, and the nodes that announced a shutdown.
    pub fn there(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let state = self.lock();
        (state.connected.keys().copied().collect(), state.left.clone())
    }

    /// The nodes that neither this node nor any of its peers can reach.
    fn absent(&self, nodes: &[NodeView], me: NodeId, (now, replace_after): (Duration, Duration)) -> Absent {
        let mut state = self.lock();
        let others = state.connected.iter().flat_map(|(node, reachable)| reachable.iter().chain([node]));
        let all = others.copied().chain([me]).filter(|node| !state.failed.contains(node)).collect();
        state.silence.observe(nodes, &all, now);
        Absent {
            failed: state.failed.clone(),
            slow: state.slow.clone(),
            slow_links: state.slow_links.clone(),
            ..state.silence.absent(replace_after)
        }
    }

    /// The number of unresponsive nodes.
    #[cfg(test)]
    pub(crate) fn silent(&self) -> usize {
        self.lock().silence.absent(Duration::ZERO).nodes.len()
    }

    /// Pins a leader. A duration of zero removes the pin.
    pub fn hold(&self, hold: frame::Hold) {
        self.lock().held.insert((HubId(hold.hub), PartitionId(hold.partition)), (hold, None));
        self.leases_moved.notify_one();
    }

    /// The leader pins in effect.
    pub(crate) fn held(&self, now: Duration) -> BTreeMap<(HubId, PartitionId), NodeId> {
        let mut state = self.lock();
        state.held.retain(|_, (hold, until)| {
            now < *until.get_or_insert(now + Duration::from_secs(hold.seconds.into()))
        });
        state.held.iter().map(|(group, (hold, _))| (*group, NodeId(hold.node))).collect()
    }

    /// The catalog has changed, or may have.
    pub fn catalog_moved(&self) {
        self.moved.notify_one();
        self.leases_moved.notify_one();
    }
}

impl Node {
    /// The unresponsive nodes, and when their replicas will be replaced.
    pub fn absent(&self, nodes: &[NodeView]) -> Absent {
        let now = self.platform.clock.monotonic();
        self.peer_handler.absent(nodes, self.gateway().me(), (now, self.config.placement.replace_after))
    }

    /// Records failures as they happen. Otherwise, while the catalog is down, a failure timeout would start only when
    /// an operator asks for the status.
    pub(crate) async fn run_failure_detector(&self) {
        loop {
            let moved = self.peer_handler.connectivity_changed.notified();
            if self.peer_handler.lock().incarnations.has_pending_conflict() {
                // Check again when woken or on timeout.
                drop(tokio::time::timeout(self.config.peers.silence_max, moved).await);
            } else {
                moved.await;
            }
            self.report_connectivity();
            self.reject_duplicates();
            let known = self.catalog.cached();
            self.absent(&known.nodes);
        }
    }

    fn reject_duplicates(&self) {
        let (me, now) = (self.gateway().me(), self.platform.clock.monotonic());
        let duplicates =
            self.peer_handler.lock().incarnations.observe(me, now, 2 * self.config.peers.silence_max);
        let Some(duplicates) = duplicates else { return };
        for peer in &duplicates {
            let (code, node) = (codes::PEER_TWICE.id, peer.node.0);
            tracing::error!(code, node, "rejecting a peer: another process uses the same node identity");
        }
        self.gateway().links().refuse(duplicates);
    }

    /// Reports this node's sessions, queued writes and faults to its peers, if they have changed.
    pub(crate) fn report_connectivity(&self) {
        let _in_order = self.peer_handler.report_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let (queued, log) = (self.queued.waiting(), &self.metrics.log);
        let has_failed = self.is_one_of_several() && (log.poisoned.get() != 0 || log.stalled.get() != 0);
        let (me, is_slow) = (self.gateway().me(), log.disk_slow.get() != 0);
        let has_slow_links = self.metrics.partitions.links_slow.get() != 0;
        let connected = {
            let mut state = self.peer_handler.lock();
            state.has_changed |= note(&mut state.failed, me, has_failed);
            state.has_changed |= note(&mut state.slow, me, is_slow);
            state.has_changed |= note(&mut state.slow_links, me, has_slow_links);
            let is_more = std::mem::replace(&mut state.reported_queued, queued) != queued;
            if !std::mem::take(&mut state.has_changed) && !is_more {
                return;
            }
            state.incarnations.own.clone()
        };
        let (nodes, incarnations) =
            connected.iter().map(|(node, incarnation)| (node.0, *incarnation)).unzip();
        let report = frame::PeerStatus {
            nodes,
            cluster_version: CLUSTER_VERSION,
            queued,
            incarnations,
            has_failed,
            is_slow,
            has_slow_links,
        };
        for node in connected.into_keys() {
            self.gateway().send(node, Kind::PeerStatus(report.clone()));
        }
    }
}

impl FrameHandler for PeerHandler {
    fn connected(&self, peer: Peer) {
        {
            let mut state = self.lock();
            state.connected.insert(peer.node, BTreeSet::new());
            state.incarnations.own.insert(peer.node, peer.incarnation);
            state.left.remove(&peer.node);
            state.failed.remove(&peer.node);
            state.silence.ends(peer.node);
            state.has_changed = true;
        }
        self.registry.all().iter().for_each(|(replica_handle, _)| replica_handle.meet(peer.node));
        self.registry.wake_groups(peer.node);
        self.leasing.connected(peer.node);
        self.connectivity_changed.notify_one();
        self.catalog_moved();
    }

    fn on_frame(&self, from: NodeId, frame: Frame) {
        let Some(rest) = self.registry.on_frame(from, frame, &self.snapshots) else { return };
        match rest.kind {
            Some(Kind::CatalogMoved(_)) => self.catalog_moved(),
            Some(Kind::Raft(message)) => self.corrupt_replicas.on_message(&message),
            Some(Kind::Hold(hold)) => self.hold(hold),
            Some(Kind::NodeLeaseRequest(request)) => self.leasing.asked(from, request),
            Some(Kind::NodeLeaseGrant(grants)) => self.leasing.on_grant(from, grants),
            Some(Kind::Begins(begun)) => self.leasing.begins(from, begun),
            Some(Kind::Began(begun)) => self.leasing.began(from, begun),
            Some(Kind::Leaving(_)) => {
                let mut state = self.lock();
                state.left.insert(from);
                // The node will forget its pins, and would hand back every leadership that they send to it.
                state.held.retain(|_, (pin, _)| pin.node != from.0);
                drop(state);
                self.leases_moved.notify_one();
            }
            Some(Kind::PeerStatus(reported)) => {
                let frame::PeerStatus { nodes, cluster_version, queued, incarnations, .. } = reported;
                let mut state = self.lock();
                state
                    .incarnations
                    .reported
                    .insert(from, nodes.iter().copied().map(NodeId).zip(incarnations).collect());
                state.queued.insert(from, queued);
                state.editions.insert(from, cluster_version);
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
                drop(state);
                if has_changed {
                    // The groups it led may be idle, and its runner cannot notify them.
                    self.registry.wake_groups(from);
                }
                self.connectivity_changed.notify_one();
            }
            _ => {}
        }
    }

    fn lost(&self, peer: Peer) {
        let mut state = self.lock();
        state.connected.remove(&peer.node);
        state.incarnations.own.remove(&peer.node);
        state.incarnations.reported.remove(&peer.node);
        state.editions.remove(&peer.node);
        // It may restart and connect only to other nodes.
        state.failed.remove(&peer.node);
        state.slow.remove(&peer.node);
        state.slow_links.remove(&peer.node);
        state.has_changed = true;
        drop(state);
        self.connectivity_changed.notify_one();
        self.registry.wake_groups(peer.node);
    }
}
