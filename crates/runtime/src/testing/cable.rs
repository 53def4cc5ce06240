//! In-memory peer sessions between nodes of one process, which tests can cut and reconnect.
//!
//! One task per node handles its incoming frames in order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::id::NodeId;
use tokio::sync::{mpsc, watch};

use crate::transport::frame::{Frame, Kind};
use crate::transport::links::{FrameHandler, Lane, Links, Peer, Transport};

/// Maximum frames in flight to one node.
const CAPACITY: usize = 10_000;

/// The network between the nodes. Clones share their state.
#[derive(Debug, Clone)]
pub struct Cable(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    inside: Mutex<Inner>,
    swallowed: watch::Sender<usize>,
}

#[derive(Debug, Default)]
struct Inner {
    inboxes: BTreeMap<NodeId, mpsc::Sender<PeerEvent>>,
    /// The session id of each connected pair, with the lower node id first.
    up: BTreeMap<(NodeId, NodeId), u64>,
    sessions: u64,
    /// Each rejection, as the rejecting node and the rejected peer.
    refused: watch::Sender<Vec<(NodeId, Peer)>>,
    /// Whether replies to commands are dropped.
    swallows_outcomes: bool,
    /// The calls made in that mode, excluding queries.
    requests: BTreeSet<u64>,
    /// The part that is dropped once in each snapshot transfer.
    loses_part: Option<u32>,
    /// The transfers that have lost that part, by sender.
    torn: BTreeSet<(NodeId, u64)>,
}

#[derive(Debug)]
enum PeerEvent {
    Connected(Peer),
    Frame { from: NodeId, session: u64, frame: Frame },
    Lost(Peer),
}

fn pair(a: NodeId, b: NodeId) -> (NodeId, NodeId) {
    (a.min(b), a.max(b))
}

fn peer(node: NodeId) -> Peer {
    Peer { node, incarnation: node.0 }
}

impl Default for Cable {
    fn default() -> Self {
        Self::new()
    }
}

impl Cable {
    pub fn new() -> Self {
        Self(Arc::new(Shared { inside: Mutex::default(), swallowed: watch::channel(0).0 }))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The links through which `node` sends.
    pub fn links(&self, node: NodeId) -> Links {
        Links::new(Arc::new(Plug { node, cable: self.clone() }))
    }

    /// Delivers the frames for `node` to `handler` from now on.
    pub fn plug_in(&self, node: NodeId, handler: Arc<dyn FrameHandler>) {
        let (sender, mut incoming) = mpsc::channel(CAPACITY);
        self.lock().inboxes.insert(node, sender);
        let cable = self.clone();
        tokio::spawn(async move {
            while let Some(incoming) = incoming.recv().await {
                match incoming {
                    PeerEvent::Connected(peer) => handler.connected(peer),
                    PeerEvent::Lost(peer) => handler.lost(peer),
                    PeerEvent::Frame { from, session, frame } => {
                        if cable.delivers(pair(node, from), session, &frame) {
                            handler.on_frame(from, frame);
                        }
                    }
                }
            }
        });
    }

    fn delivers(&self, pair: (NodeId, NodeId), session: u64, frame: &Frame) -> bool {
        let mut inner = self.lock();
        let swallows = match frame.kind.as_ref().filter(|_| inner.swallows_outcomes) {
            Some(Kind::Call(call)) if !call.request.is_empty() => {
                inner.requests.insert(call.call);
                false
            }
            Some(Kind::CallReply(outcome)) => inner.requests.contains(&outcome.call),
            Some(_) | None => false,
        };
        let is_up = inner.up.get(&pair) == Some(&session);
        drop(inner);
        if swallows {
            self.0.swallowed.send_modify(|count| *count += 1);
        }
        is_up && !swallows
    }

    /// Opens a session between two nodes.
    pub fn connect(&self, a: NodeId, b: NodeId) {
        let mut inner = self.lock();
        inner.sessions += 1;
        let session = inner.sessions;
        inner.up.insert(pair(a, b), session);
        inner.deliver(a, PeerEvent::Connected(peer(b)));
        inner.deliver(b, PeerEvent::Connected(peer(a)));
    }

    /// Makes `a` see a different process of node `b`, and waits until it rejects that process.
    pub async fn until_duplicate_is_rejected(&self, a: NodeId, b: NodeId) -> Vec<(NodeId, Peer)> {
        let mut refused = {
            let inner = self.lock();
            inner.deliver(a, PeerEvent::Lost(peer(b)));
            inner.deliver(a, PeerEvent::Connected(Peer { incarnation: 0, ..peer(b) }));
            inner.refused.subscribe()
        };
        refused.wait_for(|refused| !refused.is_empty()).await.expect("the cable is there").clone()
    }

    /// Ends a session and drops its frames in flight.
    pub fn cut(&self, a: NodeId, b: NodeId) {
        let mut inner = self.lock();
        inner.up.remove(&pair(a, b));
        inner.deliver(a, PeerEvent::Lost(peer(b)));
        inner.deliver(b, PeerEvent::Lost(peer(a)));
    }

    /// Sets whether replies to commands are dropped. Query results are still delivered.
    pub fn swallow_outcomes(&self, swallows: bool) {
        self.lock().swallows_outcomes = swallows;
    }

    /// Drops this part once in each snapshot transfer from now on.
    pub fn lose_part(&self, part: u32) {
        self.lock().loses_part = Some(part);
    }

    /// The number of snapshot transfers that have lost a part.
    pub fn snapshots_torn(&self) -> usize {
        self.lock().torn.len()
    }

    /// Waits until `count` replies have been dropped.
    pub async fn swallowed(&self, count: usize) {
        let mut swallowed = self.0.swallowed.subscribe();
        swallowed.wait_for(|lost| *lost >= count).await.expect("the cable is there");
    }

    /// Stops all delivery.
    pub fn unplug(&self) {
        let mut inner = self.lock();
        let up: BTreeSet<(NodeId, NodeId)> = inner.up.keys().copied().collect();
        for (a, b) in up {
            inner.deliver(a, PeerEvent::Lost(peer(b)));
            inner.deliver(b, PeerEvent::Lost(peer(a)));
        }
        inner.up.clear();
        inner.inboxes.clear();
    }
}

impl Inner {
    fn deliver(&self, to: NodeId, event: PeerEvent) -> bool {
        self.inboxes.get(&to).is_some_and(|sender| sender.try_send(event).is_ok())
    }
}

/// One node's endpoint.
#[derive(Debug)]
struct Plug {
    node: NodeId,
    cable: Cable,
}

impl Transport for Plug {
    fn refuse(&self, peers: BTreeSet<Peer>) {
        let peers = peers.into_iter().map(|peer| (self.node, peer));
        self.cable.lock().refused.send_modify(|refused| refused.extend(peers));
    }

    fn send(&self, to: NodeId, _lane: Lane, frame: Frame) -> bool {
        let mut inner = self.cable.lock();
        if let Some(Kind::Rows(rows)) = &frame.kind
            && inner.loses_part == Some(rows.part)
            && inner.torn.insert((self.node, rows.copy))
        {
            return true;
        }
        let Some(session) = inner.up.get(&pair(self.node, to)).copied() else { return false };
        inner.deliver(to, PeerEvent::Frame { from: self.node, session, frame })
    }
}
