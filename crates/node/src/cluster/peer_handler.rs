//! Passes peer messages for replicas and the control plane to the parts that handle them.
//!
//! `peers::gateway` handles calls, work items and watches, and forwards the rest here.

use std::sync::Arc;

use engine::id::NodeId;
use partition::jobs::SnapshotJob;
use partition::mailbox::Mailbox;
use partition::registry::ReplicaRegistry;
use runtime::transport::frame::{Frame, Kind};
use runtime::transport::links::{FrameHandler, Peer};

use crate::leader_balance::LeaderPins;
use crate::liveness::FailureDetector;
use crate::node_lease::NodeLease;
use crate::replicas::corrupt_replicas::CorruptReplicas;
use crate::wakeups::Wakeups;

/// The gateway owns it, so none of its parts may hold the gateway.
#[derive(Debug)]
pub(crate) struct PeerHandler {
    pub(crate) registry: ReplicaRegistry,
    pub(crate) snapshots: Mailbox<SnapshotJob>,
    pub(crate) corrupt_replicas: Arc<CorruptReplicas>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) node_lease: Arc<NodeLease>,
    pub(crate) pins: Arc<LeaderPins>,
    pub(crate) wakeups: Arc<Wakeups>,
}

impl FrameHandler for PeerHandler {
    fn connected(&self, peer: Peer) {
        self.detector.on_connected(&peer);
        self.registry.all().iter().for_each(|(replica_handle, _)| replica_handle.meet(peer.node));
        self.registry.wake_groups(peer.node);
        self.node_lease.connected(peer.node);
        self.detector.connectivity_changed.notify_one();
        self.wakeups.catalog_moved();
    }

    fn on_frame(&self, from: NodeId, frame: Frame) {
        let Some(rest) = self.registry.on_frame(from, frame, &self.snapshots) else { return };
        match rest.kind {
            Some(Kind::CatalogMoved(_)) => self.wakeups.catalog_moved(),
            Some(Kind::Raft(message)) => self.corrupt_replicas.on_message(&message),
            Some(Kind::Hold(hold)) => self.pins.insert(hold),
            Some(Kind::NodeLeaseRequest(request)) => self.node_lease.on_request(from, request),
            Some(Kind::NodeLeaseGrant(grants)) => self.node_lease.on_grant(from, grants),
            Some(Kind::Begins(fence)) => self.node_lease.on_fence_request(from, fence),
            Some(Kind::Began(fence)) => self.node_lease.on_fence_confirmed(from, fence),
            Some(Kind::Leaving(_)) => {
                self.detector.on_leaving(from);
                self.pins.remove_to(from);
            }
            Some(Kind::PeerStatus(reported)) => {
                if self.detector.on_status(from, reported) {
                    // The groups it led may be idle, and its runner cannot notify them.
                    self.registry.wake_groups(from);
                }
                self.detector.connectivity_changed.notify_one();
            }
            _ => {}
        }
    }

    fn lost(&self, peer: Peer) {
        self.detector.on_lost(&peer);
        self.detector.connectivity_changed.notify_one();
        self.registry.wake_groups(peer.node);
    }
}
