//! What the tasks of a recovery run share: the catalog, and the condition of each node.

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use archive::objects::LogEntry;
use engine::catalog::recovery::{RecoveryJob, recoveries};
use engine::catalog::{
    self, CATALOG, Command, CreateHub, PlaceReplicas, Placed, PlacementView, RaiseClusterVersion,
    RegisterNode,
};
use engine::id::{NodeId, PartitionId};
use engine::recovery::{Evidence, Position};
use engine::serving::Group;
use platform::fault::Restart;

use super::leases::LeaseRoles;
use crate::backup::backup_config;
use crate::backup::catalog::{Catalog, SOURCE, definition, registration};
use crate::backup::tasks::Run;
use crate::cluster::process::{HUB, node_id};
use crate::cluster::queue::{Micros, ProcessId, SimEvent};
use crate::violation::Violation;

/// The nodes that hold replicas. On some seeds the last is a witness.
pub(super) const NODES: usize = 5;
/// Nodes without a process, which become the seed nodes and are never lost.
pub(super) const SEEDS: [usize; 3] = [5, 6, 7];
pub(super) const CATALOG_GROUP: Group = (CATALOG, PartitionId(0));

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeCondition {
    Connected,
    /// Runs, and reaches only other isolated nodes.
    Isolated,
    /// Off, but may return.
    Down,
    /// Attested never to run again.
    Dead,
}

pub(super) struct Member {
    pub(super) condition: NodeCondition,
    pub(super) leasing: LeaseRoles,
    /// Set while every replica of this process is either open or sealed.
    pub(super) settled: Option<ProcessId>,
    pub(super) sealed: BTreeMap<PartitionId, Evidence>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) members: Vec<Member>,
    /// The placements that nodes act on. A new lineage appears once the checkers have moved to it.
    pub(super) placements: BTreeMap<PartitionId, PlacementView>,
    /// The entries that were replayed onto the selected rows, by partition and last entry.
    pub(super) replayed: BTreeMap<(u32, Position), Vec<(u64, LogEntry)>>,
    /// The last archived index of each partition when its recovery was planned.
    pub(super) archived: BTreeMap<u32, u64>,
    /// Archivers stop with the first fence, because segments are checked against the current lineage.
    pub(super) is_fencing: bool,
    /// Nodes crash and return until then.
    pub(super) faults_until: Micros,
}

pub(super) struct Cluster<'a> {
    pub(super) run: &'a Run,
    pub(super) catalog: Catalog<'a>,
    pub(super) is_archived: bool,
    state: RefCell<State>,
}

pub(super) fn index_of(node: u64) -> usize {
    usize::try_from(node - 1).expect("node ids are small")
}

pub(super) fn nodes_of(placement: &PlacementView) -> Vec<usize> {
    placement.replicas.iter().map(|it| index_of(it.node.0)).collect()
}

fn ids(nodes: &[usize]) -> Vec<u64> {
    nodes.iter().map(|node| node_id(*node).0).collect()
}

impl<'a> Cluster<'a> {
    /// Registers the nodes and creates a hub whose partitions have two to five replicas.
    pub(super) fn new(run: &'a Run) -> Result<Self, Violation> {
        let cluster = Self {
            run,
            catalog: Catalog::empty(run),
            is_archived: run.random.chance(400),
            state: RefCell::default(),
        };
        for node in (0..NODES).chain(SEEDS) {
            let about = RegisterNode { witness: cluster.is_witness(node), ..registration(node_id(node).0) };
            cluster.catalog.must_apply(Command::RegisterNode(about))?;
            if node == 0 {
                let raise =
                    RaiseClusterVersion { to: engine::cluster_version::CLUSTER_VERSION, nodes: ids(&[node]) };
                cluster.catalog.must_apply(Command::RaiseClusterVersion(raise))?;
            }
            let leasing = LeaseRoles::new(cluster.placement(CATALOG_GROUP));
            cluster.state().members.push(Member {
                condition: NodeCondition::Connected,
                leasing,
                settled: None,
                sealed: BTreeMap::new(),
            });
        }
        let placed = |_| {
            let count = cluster.pick([2, 3, 3, 3, 3, 4, 5, 5], 1)[0];
            let eligible = (0..NODES).filter(|node| count > 2 || !cluster.is_witness(*node));
            Placed { nodes: ids(&cluster.pick(eligible, count)) }
        };
        let placements = run.partitions().map(placed).collect();
        cluster.catalog.must_apply(Command::CreateHub(CreateHub {
            placements,
            ..definition(SOURCE, run.archive.partitions)
        }))?;
        run.partitions().for_each(|partition| cluster.publish(partition));
        Ok(cluster)
    }

    pub(super) fn state(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    /// Up to `count` of these numbers, in random order.
    pub(super) fn pick(&self, from: impl IntoIterator<Item = usize>, count: usize) -> Vec<usize> {
        let shuffled: BTreeSet<_> =
            from.into_iter().map(|it| (self.run.random.below(u64::MAX), it)).collect();
        shuffled.into_iter().map(|(_, it)| it).take(count).collect()
    }

    pub(super) async fn sleep(&self, duration: Micros) {
        self.run.sleep(Duration::from_micros(duration)).await;
    }

    pub(super) fn has_faults(&self) -> bool {
        self.run.now() < self.state().faults_until
    }

    pub(super) fn is_witness(&self, node: usize) -> bool {
        self.run.world().setup.witness && node + 1 == NODES
    }

    /// The run configures backup in the partitions only, so the jobs get the configuration here.
    pub(super) fn jobs(&self) -> Vec<RecoveryJob> {
        let mut jobs = self.catalog.view(recoveries);
        if self.is_archived {
            jobs.iter_mut().for_each(|job| job.backup = backup_config(self.run));
        }
        jobs
    }

    pub(super) fn placement(&self, (hub, partition): Group) -> PlacementView {
        self.catalog.view(|rows| catalog::placement(rows, hub, partition))
    }

    pub(super) fn place(&self, (hub, partition): Group, nodes: &[usize]) -> Result<(), Violation> {
        let version = self.placement((hub, partition)).version;
        let place = PlaceReplicas { hub: hub.0, partition: partition.0, version, nodes: ids(nodes) };
        self.catalog.must_apply(Command::PlaceReplicas(place))?;
        if hub == HUB {
            self.publish(partition);
        }
        Ok(())
    }

    /// Gives a partition's placement to the nodes.
    pub(super) fn publish(&self, partition: PartitionId) {
        let (placement, world) = (self.placement((HUB, partition)), &mut *self.run.world());
        world.wanted.insert(partition, placement.replicas.iter().map(|it| it.replica).collect());
        for process in world.nodes.iter().filter_map(|node| node.process.as_ref()) {
            world.queue.push(world.now, SimEvent::SendDesiredMembers(process.process_id, partition));
        }
        self.state().placements.insert(partition, placement);
    }

    pub(super) fn condition(&self, node: usize) -> NodeCondition {
        self.state().members[node].condition
    }

    /// The nodes with replicas that have one of these fates.
    pub(super) fn nodes(&self, conditions: &[NodeCondition]) -> Vec<usize> {
        (0..NODES).filter(|node| conditions.contains(&self.condition(*node))).collect()
    }

    /// The nodes on the catalog's side, including the seed nodes.
    pub(super) fn connected(&self) -> BTreeSet<NodeId> {
        self.nodes(&[NodeCondition::Connected]).into_iter().chain(SEEDS).map(node_id).collect()
    }

    /// A node's process. The world restarts every process, but that of a node that is off does nothing.
    pub(super) fn process(&self, node: usize) -> Option<ProcessId> {
        self.run
            .world()
            .process_id(node)
            .filter(|_| matches!(self.condition(node), NodeCondition::Connected | NodeCondition::Isolated))
    }

    /// Changes a node's fate, and cuts exactly the links between connected and isolated nodes.
    pub(super) fn set_condition(&self, node: usize, condition: NodeCondition) {
        self.run.trace(format_args!("node {node} is {condition:?}"));
        self.state().members[node].condition = condition;
        let world = &mut *self.run.world();
        if matches!(condition, NodeCondition::Down | NodeCondition::Dead) {
            world.kill(node, Restart::PowerCut);
        }
        world.network.heal_links();
        for isolated in self.nodes(&[NodeCondition::Isolated]) {
            self.nodes(&[NodeCondition::Connected])
                .into_iter()
                .for_each(|other| world.network.cut(isolated, other));
        }
    }
}
