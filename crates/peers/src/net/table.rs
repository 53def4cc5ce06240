//! The session table, with at most one session per node.
//!
//! An entry exists from before the session is announced until after its loss is announced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use engine::id::NodeId;
use runtime::transport::frame::Frame;
use runtime::transport::links::{Lane, Peer};
use tokio::sync::watch;

use super::lanes::{Lanes, Phase};

#[derive(Debug)]
struct Entry {
    incarnation: u64,
    is_relayed: bool,
    lanes: Arc<Lanes>,
}

/// Current sessions by node.
#[derive(Debug)]
pub(super) struct Table {
    entries: RwLock<BTreeMap<NodeId, Entry>>,
    expelled: RwLock<BTreeSet<NodeId>>,
    /// Processes that are rejected because another process holds the same node identity.
    duplicates: RwLock<BTreeSet<Peer>>,
    /// Nodes that have rejected this process as a duplicate at the last attempt, since it last had a session.
    contested_by: RwLock<BTreeSet<NodeId>>,
    /// Nodes that an injected fault keeps out.
    severed: RwLock<BTreeSet<NodeId>>,
    /// Counts the sessions that have ended.
    ended: watch::Sender<u64>,
}

/// Why a session slot could not be claimed.
#[derive(Debug)]
pub(super) enum Occupied {
    /// There is a session with this process.
    Same(SessionEnded),
    /// A relayed session with this process exists, and the new connection is direct.
    Relayed(SessionEnded),
    /// A session exists with another process of the node, which has this incarnation.
    Other(u64),
}

/// Signals the end of any session.
#[derive(Debug)]
pub(super) struct SessionEnded(watch::Receiver<u64>);

impl SessionEnded {
    /// Returns when a session has ended since this was made.
    pub(super) async fn wait(mut self) {
        // The table outlives its callers.
        drop(self.0.changed().await);
    }
}

/// A session's slot, released on drop.
#[derive(Debug)]
pub(super) struct Place {
    pub(super) peer: Peer,
    pub(super) lanes: Arc<Lanes>,
    table: Arc<Table>,
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut entries = self.table.entries.write().unwrap_or_else(PoisonError::into_inner);
        entries.remove(&self.peer.node);
        drop(entries);
        self.table.ended.send_modify(|ended| *ended += 1);
    }
}

impl Table {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            entries: RwLock::default(),
            expelled: RwLock::default(),
            severed: RwLock::default(),
            duplicates: RwLock::default(),
            contested_by: RwLock::default(),
            ended: watch::Sender::new(0),
        })
    }

    /// Claims the session slot for this process, unless its node already has a session.
    pub(super) fn claim(self: &Arc<Self>, peer: &Peer, is_relayed: bool) -> Result<Place, Occupied> {
        let gone = SessionEnded(self.ended.subscribe());
        let mut entries = self.entries.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(entry) = entries.get(&peer.node) {
            return Err(match entry.incarnation == peer.incarnation {
                false => Occupied::Other(entry.incarnation),
                true if entry.is_relayed && !is_relayed => Occupied::Relayed(gone),
                true => Occupied::Same(gone),
            });
        }
        let lanes = Arc::new(Lanes::new());
        // The fault may have started during the handshake.
        if self.is_severed(peer.node) {
            lanes.advance(Phase::Cut);
        }
        let entry = Entry { incarnation: peer.incarnation, is_relayed, lanes: Arc::clone(&lanes) };
        entries.insert(peer.node, entry);
        self.contested_by.write().unwrap_or_else(PoisonError::into_inner).clear();
        Ok(Place { peer: peer.clone(), lanes, table: Arc::clone(self) })
    }

    /// The incarnation of the node's connected process.
    pub(super) fn incarnation(&self, node: NodeId) -> Option<u64> {
        self.read().get(&node).map(|entry| entry.incarnation)
    }

    /// Whether the session with a node is relayed; `None` if there is no session.
    pub(super) fn is_relayed(&self, node: NodeId) -> Option<bool> {
        self.read().get(&node).map(|entry| entry.is_relayed)
    }

    /// Nodes with a direct session.
    pub(super) fn straight(&self) -> Vec<NodeId> {
        self.read().iter().filter(|(_, entry)| !entry.is_relayed).map(|(node, _)| *node).collect()
    }

    /// Returns once there is no direct session with the node. A direct session ends before it is replaced, so
    /// watching for ends is enough.
    pub(super) async fn lacks_straight(&self, node: NodeId) {
        let mut ended = self.ended.subscribe();
        // The sender is a field of this very table.
        drop(ended.wait_for(|_| self.is_relayed(node) != Some(false)).await.map(drop));
    }

    /// Returns when there is no session with a node.
    pub(super) async fn vacant(&self, node: NodeId) {
        let mut ended = self.ended.subscribe();
        // The sender is a field of this very table.
        drop(ended.wait_for(|_| self.incarnation(node).is_none()).await.map(drop));
    }

    /// Queues a frame. `false` if there is no session or the lane is full.
    pub(super) fn send(&self, to: NodeId, lane: Lane, frame: Frame) -> bool {
        self.read().get(&to).is_some_and(|entry| entry.lanes.push(lane, frame))
    }

    /// Rejects a node from now on.
    pub(super) fn expel(&self, node: NodeId) {
        self.expelled.write().unwrap_or_else(PoisonError::into_inner).insert(node);
        self.cut(node);
    }

    pub(super) fn is_expelled(&self, node: NodeId) -> bool {
        self.expelled.read().unwrap_or_else(PoisonError::into_inner).contains(&node)
    }

    /// The first expelled node that matches.
    pub(super) fn find_expelled(&self, is_match: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        self.expelled
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
            .copied()
            .find(|node| is_match(*node))
    }

    /// Replaces the set of rejected processes.
    pub(super) fn refuse(&self, peers: BTreeSet<Peer>) {
        *self.duplicates.write().unwrap_or_else(PoisonError::into_inner) = peers;
        self.peers().iter().filter(|peer| self.is_refused(peer)).for_each(|peer| self.cut(peer.node));
    }

    pub(super) fn is_refused(&self, peer: &Peer) -> bool {
        self.duplicates.read().unwrap_or_else(PoisonError::into_inner).contains(peer)
    }

    /// Records whether a node has just rejected this process as a duplicate.
    pub(super) fn set_contested(&self, by: NodeId, is_contested: bool) {
        let entries = self.read();
        let mut nodes = self.contested_by.write().unwrap_or_else(PoisonError::into_inner);
        if is_contested && entries.is_empty() {
            nodes.insert(by);
        } else {
            nodes.remove(&by);
        }
    }

    /// Whether this process has no session, and a node rejects it as a duplicate.
    pub(super) fn is_contested(&self) -> bool {
        !self.contested_by.read().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Replaces the set of nodes cut off by fault injection.
    pub(super) fn sever(&self, nodes: BTreeSet<NodeId>) {
        self.severed.write().unwrap_or_else(PoisonError::into_inner).clone_from(&nodes);
        nodes.into_iter().for_each(|node| self.cut(node));
    }

    pub(super) fn is_severed(&self, node: NodeId) -> bool {
        self.severed.read().unwrap_or_else(PoisonError::into_inner).contains(&node)
    }

    /// Ends a session at once.
    pub(super) fn cut(&self, node: NodeId) {
        if let Some(entry) = self.read().get(&node) {
            entry.lanes.advance(Phase::Cut);
        }
    }

    /// Ends all sessions after their queued frames are written.
    pub(super) fn drain(&self) {
        for entry in self.read().values() {
            entry.lanes.advance(Phase::Draining);
        }
    }

    /// The connected peers.
    pub(super) fn peers(&self) -> Vec<Peer> {
        let peer = |(node, entry): (&NodeId, &Entry)| Peer { node: *node, incarnation: entry.incarnation };
        self.read().iter().map(peer).collect()
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<NodeId, Entry>> {
        self.entries.read().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_has_one_session_and_its_end_is_noticed() {
        let table = Table::new();
        let peer = |incarnation| Peer { node: NodeId(2), incarnation };
        let place = table.claim(&peer(7), false).unwrap();
        assert_eq!(table.peers(), [peer(7)]);
        assert!(matches!(table.claim(&peer(8), false), Err(Occupied::Other(7))));
        let Err(Occupied::Same(gone)) = table.claim(&peer(7), false) else {
            panic!("it is the same process")
        };
        drop(place);
        gone.wait().await;
        table.vacant(NodeId(2)).await;
        assert!(table.claim(&peer(8), false).is_ok());
    }
}
