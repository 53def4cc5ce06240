//! Transcript tests: each passes events to the machines and compares the resulting actions as text.

mod placer;
mod reconciler;
mod repair;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use engine::catalog::{HubView, Mode, PlacementPolicy, PlacementView, ReplicaView, Survive};
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::{HubId, NodeId, PartitionId};
use engine::serving::Group;
use engine::time::Timestamp;
use replication::{Membership, ReplicaId};
use storage::GroupKey;

use crate::layout::tests::node;
use crate::protocol::MembersQuery;
use crate::repair::ReplicaFault;
use crate::replicas::{ReplicationProgress, place_of};
use crate::{Action, Event, Layout, LocalState, Reconciler};

/// Replica 1 of the only partition of hub 1.
const KEY: GroupKey = GroupKey { partition: 1 << 32, lineage: 1, replica: 1 };

/// Four nodes, with the catalog on nodes 2 to 4 and hub 1 on `holders`. Replica ids equal node ids.
fn layout(holders: &[u64]) -> Layout {
    let placement = |hub, nodes: &[u64]| PlacementView {
        hub: HubId(hub),
        partition: PartitionId(0),
        first: vec![1],
        replicas: nodes.iter().map(|id| ReplicaView { replica: *id, node: NodeId(*id) }).collect(),
        version: 1,
        fencing: None,
        left: Vec::new(),
        founded: None,
    };
    let hub = HubView {
        id: HubId(1),
        name: "orders".to_owned(),
        partitions: 1,
        key: "key".into(),
        created: Timestamp::ZERO,
        deleted: None,
        mode: Mode::Conservative,
        survive: Survive::Host,
        replicas_target: 3,
        replicas_min: 2,
        placement: PlacementPolicy::default(),
        limits: Default::default(),
        recovery: None,
        volatile: false,
        drill: 0,
        backup: Default::default(),
        former_locations: Vec::new(),
        origin: None,
        key_partitions: 0,
    };
    let placements = vec![placement(0, &[2, 3, 4]), placement(1, holders)];
    Layout { nodes: (1..=4).map(node).collect(), hubs: vec![hub], placements, ..Layout::default() }
}

/// Node 1, with a driver that records actions.
#[derive(Default)]
struct TestNode {
    reconciler: Reconciler,
    hubs: BTreeSet<HubId>,
    contested: Option<HubId>,
    stored: Vec<GroupKey>,
    open: Vec<GroupKey>,
    faulty: Vec<(GroupKey, ReplicaFault)>,
    oversized: Vec<GroupKey>,
    cluster_versions: BTreeMap<NodeId, u32>,
    leads_catalog: bool,
    queries: Vec<MembersQuery>,
}

impl TestNode {
    fn step(&mut self, event: Event) -> String {
        let mut reconciler = std::mem::take(&mut self.reconciler);
        let actions = reconciler.step(event, self);
        self.reconciler = reconciler;
        let lines = actions.into_iter().map(|action| self.execute(action));
        lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join(", ")
    }

    fn execute(&mut self, action: Action) -> String {
        let name: String = format!("{action:?}").chars().take_while(char::is_ascii_alphabetic).collect();
        match action {
            Action::Step(event) => self.step(event),
            Action::PlanMoves(request) => format!("{name} [{}]", self.step(request.run())),
            Action::QueryMembers(queries) => {
                self.queries.extend(queries);
                name
            }
            Action::DropHub(hub) => format!("{name} {}", hub.0),
            Action::Register(node) => format!("{name} {}", node.id),
            Action::OpenReplica(_, spec, _) => format!("{name} {}", spec.replica.0),
            Action::Evict(_, placement) => format!("{name} leaving {:?}", placement.nodes),
            _ => name,
        }
    }

    /// Runs a round, and returns the actions after the hubs are open.
    fn round(&mut self, layout: Layout) -> String {
        self.read(Layout::default(), layout).split_once("HubsSynced, ").unwrap().1.to_owned()
    }

    fn read(&mut self, previous: Layout, now: Layout) -> String {
        self.queries.clear();
        assert_eq!(self.step(Event::Start(Arc::new(previous))), "ReadCatalog");
        self.step(Event::CatalogRead(Arc::new(now)))
    }

    /// Responds to the last members query.
    fn voters_are(&mut self, voters: &[u64]) -> String {
        let members = Membership::of_voters(voters.iter().copied().map(ReplicaId));
        let event = self.queries.last().unwrap().response(Some((members, ReplicationProgress::default())));
        self.step(event.unwrap())
    }
}

impl LocalState for TestNode {
    fn node_id(&self) -> NodeId {
        NodeId(1)
    }
    fn stored_hubs(&self) -> BTreeSet<HubId> {
        self.hubs.clone()
    }
    fn is_contested(&self, hub: HubId) -> bool {
        self.contested == Some(hub)
    }
    fn stored_replicas(&self, group: Group) -> Vec<u64> {
        self.stored.iter().filter(|key| place_of(**key) == group).map(|key| key.replica).collect()
    }
    fn may_open(&self, group: Group) -> bool {
        self.open.iter().all(|key| place_of(*key) != group)
    }
    fn hosted_replicas(&self) -> Vec<GroupKey> {
        self.open.clone()
    }
    fn faulty_replicas(&self) -> Vec<(GroupKey, ReplicaFault)> {
        self.faulty.clone()
    }
    fn oversized_replicas(&self) -> Vec<GroupKey> {
        self.oversized.clone()
    }
    fn known_leader(&self, _: Group) -> Option<NodeId> {
        Some(NodeId(2))
    }
    fn leads_catalog(&self) -> bool {
        self.leads_catalog
    }
    fn connected_nodes(&self) -> BTreeSet<NodeId> {
        self.cluster_versions.keys().copied().collect()
    }
    fn peer_cluster_versions(&self) -> BTreeMap<NodeId, u32> {
        self.cluster_versions.clone()
    }
    fn known_cluster_version(&self) -> u32 {
        CLUSTER_VERSION
    }
}
