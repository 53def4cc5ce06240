//! Interfaces for sending frames to peers and receiving theirs.
//!
//! A *session* is a period of connectivity between two nodes. The transport provides sockets and
//! authentication, or an in-memory link in tests.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::id::NodeId;

use super::cluster_version::ClusterVersion;
use super::frame::Frame;

/// A frame's send queue. Separate lanes keep snapshots from delaying heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Raft messages, calls and work items, in send order while the queue is short. `net::fair` defines which frames
    /// are never reordered.
    Urgent,
    /// Snapshot chunks, in send order.
    Bulk,
}

/// The remote end of a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    /// Its number in the catalog.
    pub node: NodeId,
    /// Random per process, so equal values identify the same process.
    pub incarnation: u64,
}

/// A transport for frames.
pub trait Transport: Send + Sync + std::fmt::Debug {
    /// Queues a frame without blocking. Drops it and returns `false` if there is no session or the queue is full.
    fn send(&self, to: NodeId, lane: Lane, frame: Frame) -> bool;
    /// Ends the session with a node, if there is one; another may begin.
    fn cut(&self, _node: NodeId) {}
    /// Blocks sessions with these processes, replacing the previous set.
    fn refuse(&self, _peers: BTreeSet<Peer>) {}
    /// Whether this process has no session, and a peer rejects it in favour of another with the same identity.
    fn is_contested(&self) -> bool {
        false
    }
    /// For fault injection: blocks sessions with these nodes, replacing the previous set.
    fn sever(&self, _nodes: BTreeSet<NodeId>) {}
}

/// Handles session events and incoming frames. Called from the session's task, so it must only enqueue.
pub trait FrameHandler: Send + Sync + std::fmt::Debug {
    /// A session begins.
    fn connected(&self, peer: Peer);
    /// A frame was received.
    fn on_frame(&self, from: NodeId, frame: Frame);
    /// The session has ended. Unanswered frames may or may not have arrived.
    fn lost(&self, peer: Peer);
    /// A peer reports that this node was removed.
    fn removed(&self) {}
}

/// A handle to the transport. In a single-node deployment it sends nothing.
#[derive(Debug, Clone)]
pub struct Links {
    transport: Option<Arc<dyn Transport>>,
    cluster_version: ClusterVersion,
}

impl Links {
    /// Creates links over this transport.
    pub fn new(transport: Arc<dyn Transport>) -> Self {
        Self { transport: Some(transport), cluster_version: ClusterVersion::not_yet() }
    }

    /// Links with no peers.
    pub fn none() -> Self {
        Self { transport: None, cluster_version: ClusterVersion::not_yet() }
    }

    /// The cluster version, which each frame carries.
    pub fn cluster_version(&self) -> &ClusterVersion {
        &self.cluster_version
    }

    /// Whether this node can have peers.
    pub fn are_some(&self) -> bool {
        self.transport.is_some()
    }

    /// See [`Transport::cut`].
    pub fn cut(&self, node: NodeId) {
        self.transport.iter().for_each(|transport| transport.cut(node));
    }

    /// See [`Transport::refuse`].
    pub fn refuse(&self, peers: BTreeSet<Peer>) {
        if let Some(transport) = &self.transport {
            transport.refuse(peers);
        }
    }

    /// See [`Transport::is_contested`].
    pub fn is_contested(&self) -> bool {
        self.transport.as_ref().is_some_and(|transport| transport.is_contested())
    }

    /// See [`Transport::sever`].
    pub fn sever(&self, nodes: BTreeSet<NodeId>) {
        if let Some(transport) = &self.transport {
            transport.sever(nodes);
        }
    }

    /// See [`Transport::send`].
    pub fn send(&self, to: NodeId, lane: Lane, frame: impl Into<Frame>) -> bool {
        let frame = Frame { cluster_version: self.cluster_version.get(), ..frame.into() };
        self.transport.as_ref().is_some_and(|transport| transport.send(to, lane, frame))
    }
}
