//! The open replicas of this node, and the delivery of peer messages to them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use control::replicas::place_of;
use engine::id::{HubId, NodeId, PartitionId};
use runtime::transport::frame::{Frame, Kind, LeaderAnnouncement, Raft};
use storage::GroupKey;

use crate::address::Address;
use crate::jobs::SnapshotJob;
use crate::mailbox::Mailbox;
use crate::messages::Event;
use crate::replica::ReplicaHandle;

/// At most one replica per partition. Clones share one table.
#[derive(Debug, Clone, Default)]
pub struct ReplicaRegistry(Arc<Mutex<Table>>);

type Table = BTreeMap<(HubId, PartitionId), (Arc<ReplicaHandle>, Address)>;

impl ReplicaRegistry {
    /// Registers a newly opened replica.
    pub fn put(&self, replica_handle: Arc<ReplicaHandle>, address: Address) {
        let place = (replica_handle.hub, replica_handle.partition);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(place, (replica_handle, address));
    }

    /// Unregisters a replica without stopping it.
    pub fn remove(&self, hub: HubId, partition: PartitionId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&(hub, partition));
    }

    /// Unregisters and returns all replicas of a hub.
    pub fn take_hub(&self, hub: HubId) -> Vec<Arc<ReplicaHandle>> {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let places: Vec<_> = table.keys().filter(|place| place.0 == hub).copied().collect();
        places
            .iter()
            .filter_map(|place| table.remove(place))
            .map(|(replica_handle, _)| replica_handle)
            .collect()
    }

    /// Ordered by hub and partition.
    pub fn all(&self) -> Vec<(Arc<ReplicaHandle>, Address)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Includes the catalog's replica.
    pub fn count(&self) -> usize {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    /// The local replica of a partition.
    pub fn get(&self, hub: HubId, partition: PartitionId) -> Option<(Arc<ReplicaHandle>, Address)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&(hub, partition)).cloned()
    }

    /// Like [`Self::get`], but `None` if another replica of the partition has taken this one's place.
    pub fn find(&self, key: GroupKey) -> Option<(Arc<ReplicaHandle>, Address)> {
        let (hub, partition) = place_of(key);
        self.get(hub, partition).filter(|(replica, _)| replica.key == key)
    }

    /// Wakes the groups with a replica on a node that connected or disconnected: they may have lost their leader.
    pub fn wake_groups(&self, node: NodeId) {
        let with =
            self.all().into_iter().filter(|(replica_handle, _)| replica_handle.replica_on(node).is_some());
        with.for_each(|(_, address)| address.send(Event::PeerChanged));
    }

    /// Delivers a frame to a local replica, or returns it if it is for another component.
    pub fn on_frame(&self, from: NodeId, frame: Frame, copies: &Mailbox<SnapshotJob>) -> Option<Frame> {
        match frame.kind {
            Some(Kind::Raft(message)) => match self.get(HubId(message.hub), PartitionId(message.partition)) {
                Some((replica_handle, address)) => deliver((&replica_handle, &address), from, message),
                None => {
                    return Some(Frame {
                        kind: Some(Kind::Raft(message)),
                        cluster_version: frame.cluster_version,
                    });
                }
            },
            Some(Kind::Rows(part)) => copies.send(SnapshotJob::Part { from, part }),
            Some(Kind::RowsTaken(taken)) => copies.send(SnapshotJob::Taken { from, taken }),
            // The leader may have stopped without notifying its group.
            Some(Kind::LeaderAnnouncement(LeaderAnnouncement { hub, partition, ended: true, .. })) => {
                let here = self.get(HubId(hub), PartitionId(partition));
                here.inspect(|(_, address)| address.send(Event::PeerChanged));
            }
            kind => return Some(Frame { kind, cluster_version: frame.cluster_version }),
        }
        None
    }
}

fn deliver((replica_handle, address): (&ReplicaHandle, &Address), from: NodeId, message: Raft) {
    if message.lineage != replica_handle.key.lineage || message.to != replica_handle.key.replica {
        return;
    }
    match replica_handle.node_of(message.from) {
        Some(node) if node != from => return,
        Some(_) => {}
        // This node has not read the sender's placement yet.
        None => replica_handle.learn(message.from, from),
    }
    // The leader balancer does not know of the corruption, and a transfer would abort the repair's snapshot.
    if replica_handle.is_damaged() && replication::is_hand_over(&message.bytes) {
        return;
    }
    address.send_unless_flooded(Event::Received { from: message.from, bytes: message.bytes });
}
