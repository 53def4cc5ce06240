//! Interfaces for sending frames to peers and receiving theirs.
//!
//! A *session* is a period of connectivity between two nodes. The carrier provides sockets and
//! authentication, or an in-memory link in tests.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::id::NodeId;

use super::edition::Agreed;
use super::frame::Frame;

/// A frame's send queue. Separate lanes keep snapshots from delaying heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Consensus, calls and work items, in the order they were sent while little waits. What keeps its order
    /// always: `net::fair`.
    Urgent,
    /// Rows of a replica that is far behind, in the order they were sent.
    Bulk,
}

/// Who is at the other end of a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    /// Its number in the catalog.
    pub node: NodeId,
    /// Random per process, so equal values identify the same process.
    pub incarnation: u64,
}

/// What carries frames.
pub trait Carrier: Send + Sync + std::fmt::Debug {
    /// Queues a frame and never blocks; `false`: there is no session, or its queue is full, and the
    /// frame is gone.
    fn send(&self, to: NodeId, lane: Lane, frame: Frame) -> bool;
    /// Ends the session with a node, if there is one; another may begin.
    fn cut(&self, _node: NodeId) {}
    /// Has no session with these processes from now on, in place of those that were named before.
    fn refuse(&self, _peers: BTreeSet<Peer>) {}
    /// For fault injection: has no session with these nodes, in place of those that were named before.
    fn sever(&self, _nodes: BTreeSet<NodeId>) {}
}

/// What becomes of what is heard. Called from the session's task: implementations only post.
pub trait FrameHandler: Send + Sync + std::fmt::Debug {
    /// A session begins.
    fn connected(&self, peer: Peer);
    /// A frame of a session has come.
    fn heard(&self, from: NodeId, frame: Frame);
    /// The session has ended: what was sent and not answered may have arrived or not.
    fn lost(&self, peer: Peer);
    /// Another node says that this one was removed.
    fn removed(&self) {}
}

/// A handle to what carries frames; a node without others has one that carries nothing.
#[derive(Debug, Clone)]
pub struct Links {
    carrier: Option<Arc<dyn Carrier>>,
    agreed: Agreed,
}

impl Links {
    /// Over this carrier.
    pub fn new(carrier: Arc<dyn Carrier>) -> Self {
        Self { carrier: Some(carrier), agreed: Agreed::not_yet() }
    }

    /// Links with no peers.
    pub fn none() -> Self {
        Self { carrier: None, agreed: Agreed::not_yet() }
    }

    /// What all nodes know. Each frame says it.
    pub(crate) fn agreed(&self) -> &Agreed {
        &self.agreed
    }

    /// Whether there may be anybody to speak to.
    pub fn are_some(&self) -> bool {
        self.carrier.is_some()
    }

    /// See [`Carrier::cut`].
    pub fn cut(&self, node: NodeId) {
        self.carrier.iter().for_each(|carrier| carrier.cut(node));
    }

    /// See [`Carrier::refuse`].
    pub fn refuse(&self, peers: BTreeSet<Peer>) {
        if let Some(carrier) = &self.carrier {
            carrier.refuse(peers);
        }
    }

    /// See [`Carrier::sever`].
    pub fn sever(&self, nodes: BTreeSet<NodeId>) {
        if let Some(carrier) = &self.carrier {
            carrier.sever(nodes);
        }
    }

    /// See [`Carrier::send`].
    pub fn send(&self, to: NodeId, lane: Lane, frame: impl Into<Frame>) -> bool {
        let frame = Frame { agreed: self.agreed.edition(), ..frame.into() };
        self.carrier.as_ref().is_some_and(|carrier| carrier.send(to, lane, frame))
    }
}
