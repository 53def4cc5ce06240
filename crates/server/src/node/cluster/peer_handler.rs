//! Hears what other nodes say to the replicas of this one, that the catalog has changed, and who is there.
//!
//! Nodes tell each other whom they hear, so that one is silent only where nobody hears it: a link that is
//! broken is no lost node. One that says that its log has failed or stalled counts as silent too. Not here: calls, work
//! and waits (`peers::gateway`, which hands on what is for here), and what follows from silence
//! (`engine::catalog::placement`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::catalog::placement::{Absent, NodeLiveness};
use engine::catalog::{EDITION, NodeView};
use engine::id::{HubId, NodeId, PartitionId};
use storage::GroupKey;
use tokio::sync::Notify;

use super::catalog_cache::OnDisk;
use super::corrupt_replicas::CorruptReplicas;
use super::duplicates::DuplicateNodes;
use super::node_lease::Leasing;
use super::{ReplicaRegistry, SpaceShortages};
use crate::node::Node;
use crate::observe::codes;
use crate::observe::pulse::Pulse;
use crate::partition::jobs::SnapshotJob;
use crate::partition::mailbox::Mailbox;
use crate::transport::frame::{self, Frame, Kind};
use crate::transport::links::{FrameHandler, Peer};

/// See the file's header.
#[derive(Debug)]
pub(crate) struct PeerHandler {
    pub(crate) seats: ReplicaRegistry,
    pub(crate) copies: Mailbox<SnapshotJob>,
    /// Which copies did not fit.
    pub(crate) room: SpaceShortages,
    /// Who lets this node serve, and whom it lets.
    pub(crate) leasing: Leasing,
    /// The catalog has changed, or may have.
    pub(crate) moved: Arc<Notify>,
    /// A lease has changed, or may have.
    pub(crate) leases_moved: Notify,
    /// Whom this node hears has changed, or whom others do, or which nodes there are.
    pub(super) heard_moved: Notify,
    /// Of the task that acts on all of this.
    pub(super) following: Pulse,
    heard: Mutex<Heard>,
    /// Held while others are told of that: what they hear last is the newest.
    telling: Mutex<()>,
    /// What is on disk of what the catalog says.
    pub(super) on_disk: Mutex<OnDisk>,
    /// Partitions whose replica here is closed.
    broken: Mutex<BTreeMap<(HubId, PartitionId), Broken>>,
    /// What some of them still know.
    pub(crate) suspects: CorruptReplicas,
}

/// Why a partition's replica here is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Broken {
    /// It would not open another time either.
    Damaged(GroupKey),
    /// It did not open, and may at the next start.
    Failed(GroupKey),
    /// The partition's history is over.
    Over,
    /// A catalog that was put back has given the number of its hub to another.
    Contested,
}

/// Who is there.
#[derive(Debug, Default)]
struct Heard {
    /// Nodes with which there is a session, and whom each of them hears.
    connected: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// Which process of each.
    twins: DuplicateNodes,
    /// Which edition each of them knows, once it has said so.
    editions: BTreeMap<NodeId, u32>,
    /// Writes that nodes have queued, as each has said last: they are there also when it is not heard any more.
    queued: BTreeMap<NodeId, u32>,
    /// Nodes that have said that they leave, and have not come back.
    left: BTreeSet<NodeId>,
    /// Nodes that have said last in this session that their log has failed or stalled; this one too.
    failed: BTreeSet<NodeId>,
    /// The same of those whose disk is slow.
    slow: BTreeSet<NodeId>,
    /// And of those whose links are.
    slow_links: BTreeSet<NodeId>,
    silence: NodeLiveness,
    /// Where a person wants partitions to be led: until when, as soon as that was looked up.
    held: BTreeMap<(HubId, PartitionId), (frame::Hold, Option<Duration>)>,
    /// Sessions have begun or ended since the others were told.
    is_news: bool,
    /// How many queued writes they were told of.
    told_queued: u32,
}

/// Notes whether a node is among these; `true`: that is news.
fn note(nodes: &mut BTreeSet<NodeId>, node: NodeId, is_among: bool) -> bool {
    if is_among { nodes.insert(node) } else { nodes.remove(&node) }
}

impl PeerHandler {
    pub(crate) fn new(seats: ReplicaRegistry, copies: Mailbox<SnapshotJob>, leasing: Leasing) -> Self {
        Self {
            seats,
            copies,
            room: SpaceShortages::default(),
            leasing,
            moved: Arc::default(),
            leases_moved: Notify::default(),
            heard_moved: Notify::default(),
            following: Pulse::default(),
            heard: Mutex::default(),
            telling: Mutex::default(),
            on_disk: Mutex::default(),
            broken: Mutex::default(),
            suspects: CorruptReplicas::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Heard> {
        // Each step leaves it whole.
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A partition's replica here is closed, and stays so.
    pub(crate) fn broke(&self, place: (HubId, PartitionId), why: Broken) {
        self.broken.lock().unwrap_or_else(PoisonError::into_inner).insert(place, why);
    }

    /// See [`Broken::Contested`].
    pub(super) fn is_contested(&self, hub: HubId) -> bool {
        let broken = self.broken.lock().unwrap_or_else(PoisonError::into_inner);
        broken.get(&(hub, PartitionId(0))) == Some(&Broken::Contested)
    }

    /// Replicas that did not open.
    pub(crate) fn unopened(&self) -> Vec<(GroupKey, Broken)> {
        let broken = self.broken.lock().unwrap_or_else(PoisonError::into_inner);
        let unopened = broken.values().filter_map(|why| match why {
            Broken::Damaged(key) | Broken::Failed(key) => Some((*key, *why)),
            Broken::Over | Broken::Contested => None,
        });
        unopened.collect()
    }

    /// The partition can have a replica here again.
    pub(crate) fn mended(&self, place: (HubId, PartitionId)) {
        self.broken.lock().unwrap_or_else(PoisonError::into_inner).remove(&place);
    }

    /// Whether that is so.
    pub(crate) fn is_broken(&self, hub: HubId, partition: PartitionId) -> bool {
        self.broken.lock().unwrap_or_else(PoisonError::into_inner).contains_key(&(hub, partition))
    }

    /// Nodes with which there is a session now.
    pub(crate) fn connected(&self) -> BTreeSet<NodeId> {
        self.lock().connected.keys().copied().collect()
    }

    /// Which editions the nodes know with which there is a session, of those that have said so.
    pub(super) fn editions(&self) -> BTreeMap<NodeId, u32> {
        self.lock().editions.clone()
    }

    /// Writes that other nodes have queued, as far as this one was told.
    pub(crate) fn queued(&self) -> BTreeMap<NodeId, u32> {
        self.lock().queued.clone()
    }

    /// Nodes with which there is a session, and those that have said that they leave.
    pub(crate) fn there(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let heard = self.lock();
        (heard.connected.keys().copied().collect(), heard.left.clone())
    }

    /// Who of these nodes is silent, to this one (`me`) and to all that it hears.
    fn absent(&self, nodes: &[NodeView], me: NodeId, (now, replace_after): (Duration, Duration)) -> Absent {
        let mut heard = self.lock();
        let others = heard.connected.iter().flat_map(|(node, hears)| hears.iter().chain([node]));
        let all = others.copied().chain([me]).filter(|node| !heard.failed.contains(node)).collect();
        heard.silence.look(nodes, &all, now);
        Absent {
            failed: heard.failed.clone(),
            slow: heard.slow.clone(),
            slow_links: heard.slow_links.clone(),
            ..heard.silence.absent(replace_after)
        }
    }

    /// How many nodes count as silent, whether somebody asked or not.
    #[cfg(test)]
    pub(super) fn silent(&self) -> usize {
        self.lock().silence.absent(Duration::ZERO).nodes.len()
    }

    /// A person wants a partition to be led somewhere; for no time at all: not any more.
    pub(crate) fn hold(&self, hold: frame::Hold) {
        self.lock().held.insert((HubId(hold.hub), PartitionId(hold.partition)), (hold, None));
        self.leases_moved.notify_one();
    }

    /// Where partitions are to be led by a person's wish.
    pub(super) fn held(&self, now: Duration) -> BTreeMap<(HubId, PartitionId), NodeId> {
        let mut heard = self.lock();
        heard.held.retain(|_, (hold, until)| {
            now < *until.get_or_insert(now + Duration::from_secs(hold.seconds.into()))
        });
        heard.held.iter().map(|(group, (hold, _))| (*group, NodeId(hold.node))).collect()
    }

    /// The catalog has changed, or may have.
    pub(crate) fn catalog_moved(&self) {
        self.moved.notify_one();
        self.leases_moved.notify_one();
    }
}

impl Node {
    /// Which nodes nobody hears, as far as this one is told, and when others take their place.
    pub fn absent(&self, nodes: &[NodeView]) -> Absent {
        let now = self.platform.clock.monotonic();
        self.hearing.absent(nodes, self.gateway().me(), (now, self.config.placement.replace_after))
    }

    /// Notices who falls silent when it happens. Without a catalog nobody else looks until a person asks, and
    /// silence would begin only then.
    pub(super) async fn keep_listening(&self) {
        loop {
            let moved = self.hearing.heard_moved.notified();
            if self.hearing.lock().twins.is_in_doubt() {
                // Either way it is looked again.
                drop(tokio::time::timeout(self.config.peers.silence_max, moved).await);
            } else {
                moved.await;
            }
            self.tell_heard();
            self.refuse_twins();
            let known = Arc::clone(&self.known.borrow());
            self.absent(&known.nodes);
        }
    }

    fn refuse_twins(&self) {
        let (me, now) = (self.gateway().me(), self.platform.clock.monotonic());
        let twins = self.hearing.lock().twins.look(me, now, 2 * self.config.peers.silence_max);
        let Some(twins) = twins else { return };
        for peer in &twins {
            let (code, node) = (codes::PEER_TWICE.id, peer.node.0);
            tracing::error!(code, node, "others hear another process of this node; the one here is refused");
        }
        self.gateway().links().refuse(twins);
    }

    /// Tells the others whom this node hears, how many writes it has queued and what is wrong with it, if that is news.
    pub(super) fn tell_heard(&self) {
        let _in_order = self.hearing.telling.lock().unwrap_or_else(PoisonError::into_inner);
        let (queued, log) = (self.queued.waiting(), &self.metrics.log);
        let has_failed = self.is_one_of_several() && (log.poisoned.get() != 0 || log.stalled.get() != 0);
        let (me, is_slow) = (self.gateway().me(), log.disk_slow.get() != 0);
        let has_slow_links = self.metrics.partitions.links_slow.get() != 0;
        let connected = {
            let mut heard = self.hearing.lock();
            heard.is_news |= note(&mut heard.failed, me, has_failed);
            heard.is_news |= note(&mut heard.slow, me, is_slow);
            heard.is_news |= note(&mut heard.slow_links, me, has_slow_links);
            let is_more = std::mem::replace(&mut heard.told_queued, queued) != queued;
            if !std::mem::take(&mut heard.is_news) && !is_more {
                return;
            }
            heard.twins.own.clone()
        };
        let (nodes, incarnations) =
            connected.iter().map(|(node, incarnation)| (node.0, *incarnation)).unzip();
        let hears = frame::Hears {
            nodes,
            edition: EDITION,
            queued,
            incarnations,
            has_failed,
            is_slow,
            has_slow_links,
        };
        for node in connected.into_keys() {
            self.gateway().send(node, Kind::Hears(hears.clone()));
        }
    }
}

impl FrameHandler for PeerHandler {
    fn connected(&self, peer: Peer) {
        {
            let mut heard = self.lock();
            heard.connected.insert(peer.node, BTreeSet::new());
            heard.twins.own.insert(peer.node, peer.incarnation);
            heard.left.remove(&peer.node);
            heard.failed.remove(&peer.node);
            heard.silence.ends(peer.node);
            heard.is_news = true;
        }
        self.seats.all().iter().for_each(|(seat, _)| seat.meet(peer.node));
        self.seats.stir(peer.node);
        self.leasing.connected(peer.node);
        self.heard_moved.notify_one();
        self.catalog_moved();
    }

    fn heard(&self, from: NodeId, frame: Frame) {
        let Some(rest) = self.seats.heard(from, frame, &self.copies) else { return };
        match rest.kind {
            Some(Kind::CatalogMoved(_)) => self.catalog_moved(),
            Some(Kind::Raft(message)) => self.suspects.heard(&message),
            Some(Kind::Hold(hold)) => self.hold(hold),
            Some(Kind::AsksLease(asks)) => self.leasing.asked(from, asks),
            Some(Kind::GrantsLease(grants)) => self.leasing.heard(from, grants),
            Some(Kind::Begins(begun)) => self.leasing.begins(from, begun),
            Some(Kind::Began(begun)) => self.leasing.began(from, begun),
            Some(Kind::Leaving(_)) => {
                self.lock().left.insert(from);
                self.leases_moved.notify_one();
            }
            Some(Kind::Hears(said)) => {
                let frame::Hears { nodes, edition, queued, incarnations, .. } = said;
                let mut heard = self.lock();
                heard.twins.said.insert(from, nodes.iter().copied().map(NodeId).zip(incarnations).collect());
                heard.queued.insert(from, queued);
                heard.editions.insert(from, edition);
                let hears: BTreeSet<NodeId> = nodes.into_iter().map(NodeId).collect();
                let is_news = note(&mut heard.failed, from, said.has_failed);
                note(&mut heard.slow, from, said.is_slow);
                note(&mut heard.slow_links, from, said.has_slow_links);
                for node in &hears {
                    if !heard.failed.contains(node) {
                        heard.silence.ends(*node);
                    }
                }
                if let Some(known) = heard.connected.get_mut(&from) {
                    *known = hears;
                }
                drop(heard);
                if is_news {
                    // What it led may doze, and its runner cannot say a word.
                    self.seats.stir(from);
                }
                self.heard_moved.notify_one();
            }
            _ => {}
        }
    }

    fn lost(&self, peer: Peer) {
        let mut heard = self.lock();
        heard.connected.remove(&peer.node);
        heard.twins.own.remove(&peer.node);
        heard.twins.said.remove(&peer.node);
        heard.editions.remove(&peer.node);
        // It may be started again where only others hear it.
        heard.failed.remove(&peer.node);
        heard.slow.remove(&peer.node);
        heard.slow_links.remove(&peer.node);
        heard.is_news = true;
        drop(heard);
        self.heard_moved.notify_one();
        self.seats.stir(peer.node);
    }
}
