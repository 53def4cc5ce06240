//! The node's state as the controllers see it.

use std::collections::{BTreeMap, BTreeSet};

use control::LocalState;
use control::repair::ReplicaFault;
use engine::id::{HubId, NodeId};
use engine::serving::Group;
use partition::replica::ReplicaHandle;
use storage::GroupKey;

use super::Broken;
use crate::Node;

impl LocalState for Node {
    fn node_id(&self) -> NodeId {
        self.gateway().me()
    }

    fn stored_hubs(&self) -> BTreeSet<HubId> {
        self.hubs_here()
    }

    fn is_contested(&self, hub: HubId) -> bool {
        self.peer_handler.is_contested(hub)
    }

    fn stored_replicas(&self, group: Group) -> Vec<u64> {
        self.recovered_of(|it| it == group).iter().map(|key| key.replica).collect()
    }

    fn may_open(&self, (hub, partition): Group) -> bool {
        self.registry.get(hub, partition).is_none()
            && !self.peer_handler.is_broken(hub, partition)
            && self.peer_handler.ended.key_of((hub, partition)).is_none()
    }

    fn hosted_replicas(&self) -> Vec<GroupKey> {
        self.registry.all().iter().map(|(replica, _)| replica.key).collect()
    }

    fn faulty_replicas(&self) -> Vec<(GroupKey, ReplicaFault)> {
        let open = self.registry.all().into_iter().filter_map(|(it, _)| Some((it.key, fault_of(&it)?)));
        let unopened = self.peer_handler.unopened().into_iter().map(|(key, why)| {
            (key, if why == Broken::Damaged(key) { ReplicaFault::Unopened } else { ReplicaFault::Failed })
        });
        open.chain(unopened).collect()
    }

    fn oversized_replicas(&self) -> Vec<GroupKey> {
        self.groups_out_of_space()
    }

    fn known_leader(&self, group: Group) -> Option<NodeId> {
        self.leader_of(group)
    }

    fn leads_catalog(&self) -> bool {
        self.catalog.is_leader()
    }

    fn connected_nodes(&self) -> BTreeSet<NodeId> {
        self.peer_handler.connected()
    }

    fn peer_cluster_versions(&self) -> BTreeMap<NodeId, u32> {
        self.peer_handler.editions()
    }

    fn agreed_cluster_version(&self) -> u32 {
        self.gateway().agreed().cluster_version()
    }
}

fn fault_of(replica: &ReplicaHandle) -> Option<ReplicaFault> {
    match (replica.is_damaged(), replica.has_halted()) {
        (true, true) => Some(ReplicaFault::Halted),
        (true, false) => Some(ReplicaFault::Damaged),
        (false, _) => replica.has_corruption().then_some(ReplicaFault::Corruption),
    }
}
