//! A small cluster layout for tests of admin operations.

use std::collections::BTreeMap;

use bytes::Bytes;
use engine::catalog::placement::UnresponsiveNodes;
use engine::catalog::{
    ClusterSettings, HubView, Mode, NodeState, NodeView, PlacementView, ReplicaView, Survive,
};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;

use crate::catalog::layout::Layout;

/// Three nodes in two zones. Partition 0 of the hub `orders` is on all three; partition 1 and the catalog are on the
/// first.
pub fn layout() -> Layout {
    let node = |id: u64, zone: &str| NodeView {
        id: NodeId(id),
        name: format!("n{id}"),
        address: format!("10.0.0.{id}:4003"),
        incarnation: 1,
        fault_domain: format!("/eu/{zone}"),
        upgrade_domain: String::new(),
        site: String::new(),
        labels: BTreeMap::new(),
        state: NodeState::Active,
        joined: Timestamp::ZERO,
        witness: false,
        capacity: None,
        reserve: 0,
    };
    let placement = |hub, partition, nodes: &[u64]| PlacementView {
        hub: HubId(hub),
        partition: PartitionId(partition),
        first: vec![1],
        replicas: (1..).zip(nodes).map(|(replica, id)| ReplicaView { replica, node: NodeId(*id) }).collect(),
        version: 0,
        fencing: None,
        left: Vec::new(),
        founded: None,
    };
    let hub = HubView {
        id: HubId(1),
        name: "orders".to_owned(),
        partitions: 2,
        key: Bytes::new(),
        created: Timestamp::ZERO,
        deleted: None,
        mode: Mode::Conservative,
        survive: Survive::Zone,
        replicas_target: 3,
        replicas_min: 2,
        placement: Default::default(),
        limits: Default::default(),
        recovery: None,
        volatile: false,
        drill: 0,
        backup: Default::default(),
        former_locations: Vec::new(),
        origin: None,
        key_partitions: 0,
    };
    Layout {
        cluster_settings: ClusterSettings::default(),
        heard_at: std::time::Duration::ZERO,
        absent: UnresponsiveNodes::default(),
        planned: Vec::new(),
        is_kept: false,
        voters: [((HubId(1), PartitionId(1)), vec![1])].into(),
        joint: BTreeMap::new(),
        lags: [((HubId(1), PartitionId(1)), [(1, 0)].into())].into(),
        queued: BTreeMap::new(),
        nodes: vec![node(1, "a"), node(2, "b"), node(3, "b")],
        hubs: vec![hub],
        placements: vec![placement(0, 0, &[1]), placement(1, 0, &[1, 2, 3]), placement(1, 1, &[1])],
        leaders: [((HubId(1), PartitionId(1)), NodeId(1))].into(),
    }
}
