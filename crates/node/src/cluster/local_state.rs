//! The node's state as the controllers see it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use control::LocalState;
use control::repair::ReplicaFault;
use engine::id::{HubId, NodeId};
use engine::serving::Group;
use partition::registry::ReplicaRegistry;
use partition::replica::ReplicaHandle;
use peers::gateway::Gateway;
use storage::GroupKey;

use crate::catalog::CatalogClient;
use crate::liveness::FailureDetector;
use crate::node_storage::NodeStorage;
use crate::replicas::Replicas;
use crate::replicas::closed::ClosedReason;

/// Answers the controllers' questions about this node.
#[derive(Debug)]
pub(crate) struct LocalView {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) registry: ReplicaRegistry,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) storage: Arc<NodeStorage>,
    pub(crate) replicas: Arc<Replicas>,
}

impl LocalState for LocalView {
    fn node_id(&self) -> NodeId {
        self.gateway.me()
    }

    fn stored_hubs(&self) -> BTreeSet<HubId> {
        self.replicas.stored_hubs()
    }

    fn is_contested(&self, hub: HubId) -> bool {
        self.replicas.closed.is_contested(hub)
    }

    fn stored_replicas(&self, group: Group) -> Vec<u64> {
        self.storage.recovered_of(|it| it == group).iter().map(|key| key.replica).collect()
    }

    fn may_open(&self, (hub, partition): Group) -> bool {
        self.registry.get(hub, partition).is_none()
            && !self.replicas.closed.must_stay_closed(hub, partition)
            && self.replicas.ended.key_of((hub, partition)).is_none()
    }

    fn hosted_replicas(&self) -> Vec<GroupKey> {
        self.registry.all().iter().map(|(replica, _)| replica.key).collect()
    }

    fn faulty_replicas(&self) -> Vec<(GroupKey, ReplicaFault)> {
        let open = self.registry.all().into_iter().filter_map(|(it, _)| Some((it.key, fault_of(&it)?)));
        let unopened = self.replicas.closed.unopened().into_iter().map(|(key, why)| {
            (
                key,
                if why == ClosedReason::Damaged(key) { ReplicaFault::Unopened } else { ReplicaFault::Failed },
            )
        });
        open.chain(unopened).collect()
    }

    fn oversized_replicas(&self) -> Vec<GroupKey> {
        self.storage.groups_out_of_space()
    }

    fn known_leader(&self, group: Group) -> Option<NodeId> {
        self.gateway.leader_of(group)
    }

    fn leads_catalog(&self) -> bool {
        self.catalog.is_leader()
    }

    fn connected_nodes(&self) -> BTreeSet<NodeId> {
        self.detector.connected()
    }

    fn peer_cluster_versions(&self) -> BTreeMap<NodeId, u32> {
        self.detector.cluster_versions()
    }

    fn known_cluster_version(&self) -> u32 {
        self.gateway.cluster_version().get()
    }
}

fn fault_of(replica: &ReplicaHandle) -> Option<ReplicaFault> {
    match (replica.is_damaged(), replica.has_halted()) {
        (true, true) => Some(ReplicaFault::Halted),
        (true, false) => Some(ReplicaFault::Damaged),
        (false, _) => replica.has_corruption().then_some(ReplicaFault::Corruption),
    }
}
