//! A simulated node's state as the controllers see it.

use std::collections::{BTreeMap, BTreeSet};

use control::LocalState;
use control::repair::ReplicaFault;
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::{HubId, NodeId, PartitionId};
use engine::serving::Group;
use storage::GroupKey;

use super::partition_of;
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB, Process, key_of, node_id};

pub(super) struct SimulatedNode<'a> {
    pub(super) world: &'a World,
    pub(super) process: &'a Process,
}

impl LocalState for SimulatedNode<'_> {
    fn node_id(&self) -> NodeId {
        node_id(self.process.process_id.node)
    }

    fn stored_hubs(&self) -> BTreeSet<HubId> {
        let partitions = (0..self.world.setup.partitions).map(PartitionId);
        partitions
            .filter(|id| !self.may_open((HUB, *id)) || self.process.held(*id).is_some())
            .map(|_| HUB)
            .collect()
    }

    /// A contested hub ends the run.
    fn is_contested(&self, _: HubId) -> bool {
        false
    }

    fn stored_replicas(&self, group: Group) -> Vec<u64> {
        Vec::from_iter(self.process.held(partition_of(group)))
    }

    fn may_open(&self, group: Group) -> bool {
        let partition = partition_of(group);
        !self.process.replicas.contains_key(&partition) && !self.process.closed.contains_key(&partition)
    }

    fn hosted_replicas(&self) -> Vec<GroupKey> {
        self.process.replicas.iter().map(|(partition, it)| key_of(*partition, it.replica)).collect()
    }

    fn faulty_replicas(&self) -> Vec<(GroupKey, ReplicaFault)> {
        self.world
            .groups()
            .into_iter()
            .filter_map(|partition| self.process.faulty_replica(partition))
            .collect()
    }

    /// Space reservations for snapshots are not simulated.
    fn oversized_replicas(&self) -> Vec<GroupKey> {
        Vec::new()
    }

    fn known_leader(&self, group: Group) -> Option<NodeId> {
        self.world.leader(partition_of(group)).map(node_id)
    }

    fn leads_catalog(&self) -> bool {
        self.process.replicas.get(&CATALOG).is_some_and(|it| it.core.leads().is_some())
    }

    fn connected_nodes(&self) -> BTreeSet<NodeId> {
        let absent = &self.process.control.layout.absent;
        (0..self.world.nodes.len()).map(node_id).filter(|node| !absent.is_silent(*node)).collect()
    }

    fn peer_cluster_versions(&self) -> BTreeMap<NodeId, u32> {
        self.connected_nodes().into_iter().map(|node| (node, CLUSTER_VERSION)).collect()
    }

    fn known_cluster_version(&self) -> u32 {
        self.process.cluster_version.get()
    }
}
