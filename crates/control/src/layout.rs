//! The catalog's nodes, hubs and placements as one node has read them, and the initial placement of a new hub.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::placement::{
    self, Cluster, Level, NotPlaced, RejectedCandidate, Requirements, UnresponsiveNodes,
};
use engine::catalog::recovery::RecoveryJob;
use engine::catalog::{
    self, ClusterSettings, HubView, NodeView, Placed, PlacementPolicy, PlacementView, Survive,
};
use engine::id::{HubId, Lineage, NodeId, PartitionId};

/// The replication requirements of a new hub.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct ReplicasWanted {
    /// The kind of fault domain whose loss the hub must survive.
    pub survive: Survive,
    /// Replicas per partition; `None` for the default.
    pub target: Option<u32>,
    /// The fewest acceptable replicas; `None` for the default.
    pub min: Option<u32>,
    /// Accept a cluster with only one fault domain at that level.
    pub one_domain_is_fine: bool,
    /// Keep the replicas only in memory.
    pub volatile: bool,
    /// Placement constraints; `None` allows every node.
    pub policy: Option<PlacementPolicy>,
}

impl Default for ReplicasWanted {
    fn default() -> Self {
        Self {
            survive: Survive::Host,
            target: None,
            min: None,
            one_domain_is_fine: false,
            volatile: false,
            policy: None,
        }
    }
}

impl ReplicasWanted {
    fn requirements(&self) -> Requirements<'_> {
        let policy = self.policy.as_ref().unwrap_or(PlacementPolicy::ANYWHERE);
        let count = |number: u32| usize::try_from(number).unwrap_or(usize::MAX);
        let target = count(self.target.unwrap_or(catalog::REPLICAS_TARGET));
        let min = count(self.min.unwrap_or(catalog::REPLICAS_MIN)).min(target);
        Requirements {
            survive: self.survive,
            target,
            min,
            one_domain_is_fine: self.one_domain_is_fine,
            policy,
        }
    }
}

/// The catalog's nodes, hubs and placements. They come from separate queries, so they may differ slightly in age.
#[derive(Debug, Clone, Default)]
pub struct Layout {
    /// The cluster version and other cluster-wide settings.
    pub cluster_settings: ClusterSettings,
    /// Every registered node.
    pub nodes: Vec<NodeView>,
    /// Every hub, deleted ones too.
    pub hubs: Vec<HubView>,
    /// Sorted by hub and partition, so the catalog's own placement comes first.
    pub placements: Vec<PlacementView>,
    /// The leader of each group, as far as this node knows.
    pub leaders: BTreeMap<(HubId, PartitionId), NodeId>,
    /// The voters, including outgoing ones, of the groups whose leaders were queried.
    pub voters: BTreeMap<(HubId, PartitionId), Vec<u64>>,
    /// The new and old voters of queried groups in a joint configuration. Each set needs its own quorum.
    pub joint: BTreeMap<(HubId, PartitionId), Vec<Vec<u64>>>,
    /// The lag of each replica of the queried groups, in entries.
    pub lags: BTreeMap<(HubId, PartitionId), BTreeMap<u64, u64>>,
    /// The number of queued writes that each node last reported.
    pub queued: BTreeMap<NodeId, u32>,
    /// When the catalog was read, as Unix time.
    pub heard_at: Duration,
    /// The nodes known to be unresponsive or out of disk space.
    pub absent: UnresponsiveNodes,
    /// The placements of hubs that a plan would create.
    pub planned: Vec<Placed>,
    /// Whether this layout comes from the on-disk cache, and may be stale.
    pub is_kept: bool,
}

impl Layout {
    /// The desired replicas of a partition.
    pub fn placement(&self, hub: HubId, partition: PartitionId) -> Option<&PlacementView> {
        let at = self.placements.binary_search_by_key(&(hub, partition), |it| (it.hub, it.partition));
        self.placements.get(at.ok()?)
    }

    /// The desired replicas of a hub's partitions, in order.
    pub fn placements_of(&self, hub: HubId) -> &[PlacementView] {
        let rest = &self.placements[self.placements.partition_point(|it| it.hub < hub)..];
        &rest[..rest.partition_point(|it| it.hub == hub)]
    }

    /// A partition's current lineage.
    pub fn lineage(&self, hub: &HubView, partition: PartitionId) -> Lineage {
        self.placement(hub.id, partition).map_or(hub.lineage(), |placement| placement.lineage(hub.lineage()))
    }

    /// A lineage above those of all the hub's partitions and `recoveries`.
    pub fn next_lineage(&self, hub: &HubView, recoveries: &[RecoveryJob]) -> Lineage {
        let current = (0..hub.partitions).map(|partition| self.lineage(hub, PartitionId(partition)).0);
        let reserved = recoveries.iter().filter(|job| job.hub == hub.id.0).map(|job| job.lineage);
        Lineage(current.chain(reserved).max().unwrap_or(1) + 1)
    }

    /// Every node that may have a replica of these groups. Membership lags behind placement, so any node may.
    pub fn possible_holders(&self, groups: impl Iterator<Item = (HubId, PartitionId)>) -> BTreeSet<NodeId> {
        let placements = groups.filter_map(|(hub, partition)| self.placement(hub, partition));
        let placed =
            placements.flat_map(|it| it.replicas.iter().map(|it| it.node).chain(it.left.iter().copied()));
        self.nodes.iter().map(|node| node.id).chain(placed).collect()
    }

    /// Adds placements in any order, keeping the list sorted.
    pub fn add_placements(&mut self, placements: Vec<PlacementView>) {
        self.placements.extend(placements);
        self.placements.sort_by_key(|it| (it.hub, it.partition));
    }

    /// The input of the placement algorithm, which leaves the `changing` groups alone.
    pub fn cluster<'a>(&'a self, changing: &'a BTreeSet<(HubId, PartitionId)>) -> Cluster<'a> {
        let Self { nodes, hubs, placements, absent, .. } = self;
        Cluster { nodes, hubs, placements, changing, absent }
    }

    /// A replica's lag in entries. `None` if its leader was not queried or did not respond.
    pub fn lag(&self, group: (HubId, PartitionId), replica: u64) -> Option<u64> {
        self.lags.get(&group)?.get(&replica).copied()
    }

    /// Places the partitions of a new hub, counting the load of each for the next. Empty means all on the first node.
    pub fn first_placements(
        &self,
        partitions: u32,
        wanted: &ReplicasWanted,
    ) -> Result<Vec<Placed>, NotPlaced> {
        let unreserved = |node: &NodeView| NodeView { capacity: node.unreserved_capacity(), ..node.clone() };
        let nodes: Vec<NodeView> = self.nodes.iter().map(unreserved).collect();
        let (nodes, requirements) = (&nodes, wanted.requirements());
        if nodes.len() <= 1 && (requirements.survive == Survive::Host || requirements.one_domain_is_fine) {
            let other = nodes.iter().filter(|only| only.id != NodeId(1));
            return Ok(other
                .flat_map(|only| (0..partitions).map(|_| Placed { nodes: vec![only.id.0] }))
                .collect());
        }
        if nodes.is_empty() {
            let (level, like) = (Level::of(requirements.survive), "this node".to_owned());
            return Err(NotPlaced::OneDomain {
                level,
                domain: String::new(),
                like,
                of: 1,
                rejected: Vec::new(),
            });
        }
        if let Some((level, domain)) =
            placement::only_named(nodes).filter(|_| !requirements.one_domain_is_fine)
        {
            let like = nodes.first().map(|node| node.name.clone()).unwrap_or_default();
            let (domain, of) = (domain.to_owned(), nodes.len());
            return Err(NotPlaced::OneDomain { level, domain, like, of, rejected: Vec::new() });
        }
        let (mut loads, mut placed) = (placement::loads(&self.placements), Vec::new());
        for node in self.planned.iter().flat_map(|planned| &planned.nodes) {
            *loads.entry(NodeId(*node)).or_default() += 1;
        }
        let only = placement::place_beside_catalog(nodes, &self.placements, requirements);
        let is_able = |node: NodeId| self.absent.bars(node).is_none();
        let able: Vec<NodeView> = nodes.iter().filter(|node| is_able(node.id)).cloned().collect();
        // Only a leader can change membership, so a group created without a quorum never gains one.
        let has_majority = |on: &[NodeId]| on.iter().filter(|node| is_able(**node)).count() > on.len() / 2;
        for _ in 0..partitions {
            let of_all = placement::place(nodes, &loads, requirements, &[])?.nodes;
            let chosen = match placement::place(&able, &loads, requirements, &[]) {
                Ok(of_able) => of_able.nodes,
                Err(_) if has_majority(only.as_ref().map_or(&of_all[..], std::slice::from_ref)) => of_all,
                Err(why) => return Err(self.with_the_absent(why)),
            };
            let chosen = only.map_or(chosen, |only| vec![only]);
            chosen.iter().for_each(|node| *loads.entry(*node).or_default() += 1);
            placed.push(Placed { nodes: chosen.into_iter().map(|node| node.0).collect() });
        }
        Ok(placed)
    }

    /// Adds the unresponsive and full nodes to the explanation of a failed placement.
    fn with_the_absent(&self, mut why: NotPlaced) -> NotPlaced {
        let (NotPlaced::TooFew { of, rejected, .. } | NotPlaced::OneDomain { of, rejected, .. }) = &mut why;
        let absent = |node: &NodeView| {
            Some(RejectedCandidate { node: node.name.clone(), is: self.absent.bars(node.id)? })
        };
        rejected.extend(self.nodes.iter().filter_map(absent));
        *of = self.nodes.len();
        why
    }

    /// `None` if the node is not registered.
    pub fn node(&self, id: NodeId) -> Option<&NodeView> {
        self.nodes.iter().find(|node| node.id == id)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use engine::catalog::{CATALOG, NodeState};
    use engine::time::Timestamp;

    use super::*;

    pub(crate) fn node(id: u64) -> NodeView {
        NodeView {
            id: NodeId(id),
            name: format!("n{id}"),
            address: format!("10.0.0.{id}:4003"),
            incarnation: 1,
            fault_domain: format!("/eu/{}", id % 3),
            upgrade_domain: String::new(),
            site: String::new(),
            labels: BTreeMap::new(),
            state: NodeState::Active,
            joined: Timestamp::ZERO,
            witness: false,
            capacity: None,
            reserve: 0,
        }
    }

    #[test]
    fn the_partitions_of_a_new_hub_are_spread_over_zones_and_nodes() {
        let nodes: Vec<NodeView> = (1..=6).map(node).collect();
        let wanted = ReplicasWanted { survive: Survive::Zone, ..ReplicasWanted::default() };
        let placed = Layout { nodes, ..Layout::default() }.first_placements(4, &wanted).unwrap();
        let mut held: BTreeMap<u64, u32> = BTreeMap::new();
        for partition in &placed {
            let zones: BTreeSet<u64> = partition.nodes.iter().map(|id| id % 3).collect();
            assert_eq!((partition.nodes.len(), zones.len()), (3, 3), "{partition:?}");
            partition.nodes.iter().for_each(|id| *held.entry(*id).or_default() += 1);
        }
        assert_eq!(held.into_values().collect::<Vec<u32>>(), [2; 6]);
    }

    #[test]
    fn new_hub_uses_unresponsive_nodes_only_if_needed_and_the_others_form_a_quorum() {
        let placed = |all: u64, silent: &[u64], min: Option<u32>| {
            let unresponsive = placement::UnresponsiveNode { since: Duration::ZERO, replaced_at: None };
            let nodes = silent.iter().map(|id| (NodeId(*id), unresponsive)).collect();
            let absent = UnresponsiveNodes { nodes, ..UnresponsiveNodes::default() };
            let layout = Layout { nodes: (1..=all).map(node).collect(), absent, ..Layout::default() };
            let placed = layout.first_placements(1, &ReplicasWanted { min, ..ReplicasWanted::default() });
            placed.ok().map(|mut placed| placed.remove(0).nodes)
        };
        assert_eq!(placed(5, &[1, 2], None), Some(vec![3, 4, 5]));
        assert_eq!(placed(3, &[1], None), Some(vec![2, 3]));
        assert_eq!(placed(3, &[1], Some(3)), Some(vec![1, 2, 3]));
        assert_eq!(placed(3, &[1, 2], None), None, "no replica could lead it");
    }

    #[test]
    fn new_hub_avoids_full_disks_and_names_them_if_placement_fails() {
        let placed = |all: u64| {
            let absent =
                UnresponsiveNodes { full: [NodeId(1), NodeId(2)].into(), ..UnresponsiveNodes::default() };
            let layout = Layout { nodes: (1..=all).map(node).collect(), absent, ..Layout::default() };
            layout.first_placements(1, &ReplicasWanted::default())
        };
        assert_eq!(placed(5).unwrap()[0].nodes, [3, 4, 5]);
        let refused = placed(3).unwrap_err().to_string();
        assert!(refused.ends_with(r#""n1" is out of disk space, "n2" is out of disk space"#), "{refused}");
    }

    #[test]
    fn single_fault_domain_requires_explicit_consent() {
        let layout = Layout { nodes: [3, 6, 9].map(node).into(), ..Layout::default() };
        let refused = layout.first_placements(1, &ReplicasWanted::default()).unwrap_err().to_string();
        assert!(refused.starts_with("3 of 3 nodes are in one zone, /eu/0,"), "{refused}");
        let explicit = ReplicasWanted { one_domain_is_fine: true, ..ReplicasWanted::default() };
        assert_eq!(layout.first_placements(1, &explicit).unwrap()[0].nodes, [3, 6, 9]);
    }

    #[test]
    fn placement_lookup_is_independent_of_insertion_order() {
        let placement = |(hub, partition): (u8, u32)| PlacementView {
            hub: HubId(hub.into()),
            partition: PartitionId(partition),
            first: vec![1],
            replicas: Vec::new(),
            version: 0,
            fencing: None,
            left: Vec::new(),
            founded: None,
        };
        let (placements, mut layout) =
            ([(0, 0), (3, 0), (3, 1), (1, 0), (2, 0)].map(placement), Layout::default());
        layout.add_placements(placements.to_vec());
        for one in &placements {
            assert_eq!(layout.placement(one.hub, one.partition), Some(one));
        }
        assert_eq!(layout.placement(HubId(1), PartitionId(1)), None);
    }

    #[test]
    fn a_new_hub_leaves_the_reserve_free() {
        let nodes = (1..=3).map(|id| NodeView { capacity: Some(5), reserve: 3, ..node(id) }).collect();
        let layout = Layout { nodes, ..Layout::default() };
        assert_eq!(
            [2, 3].map(|count| layout.first_placements(count, &ReplicasWanted::default()).is_ok()),
            [true, false]
        );
    }

    #[test]
    fn only_remaining_node_takes_new_hubs_regardless_of_its_id() {
        let layout = Layout { nodes: vec![node(2)], ..Layout::default() };
        let placed = layout.first_placements(2, &ReplicasWanted::default()).unwrap();
        assert_eq!(placed.into_iter().map(|partition| partition.nodes).collect::<Vec<_>>(), [[2], [2]]);
    }

    #[test]
    fn new_hub_is_colocated_with_the_catalog_until_a_third_node_joins() {
        let nodes: Vec<NodeView> = (1..=3).map(node).collect();
        let catalog = PlacementView {
            hub: CATALOG,
            partition: PartitionId(0),
            first: vec![1],
            replicas: vec![catalog::ReplicaView { replica: 1, node: NodeId(1) }],
            version: 0,
            fencing: None,
            left: Vec::new(),
            founded: None,
        };
        let placed = |nodes: &[NodeView]| {
            let layout =
                Layout { nodes: nodes.to_vec(), placements: vec![catalog.clone()], ..Layout::default() };
            let placed = layout.first_placements(2, &ReplicasWanted::default()).unwrap();
            placed.into_iter().map(|partition| partition.nodes).collect::<Vec<_>>()
        };
        assert_eq!(placed(&nodes[..2]), [[1], [1]]);
        assert_eq!(placed(&nodes), [[1, 2, 3], [1, 2, 3]]);
    }
}
