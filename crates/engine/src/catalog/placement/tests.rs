//! Tests on random topologies that the placement rules hold where feasible and that rebalancing
//! terminates.
//!
//! Feasibility is computed independently or by exhaustive search.

#![expect(clippy::indexing_slicing, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};

use super::domains::prefix;
use super::*;
use crate::catalog::{Mode, ReplicaView};
use crate::id::fmix64;
use crate::time::Timestamp;

/// Small and deterministic: the same seed gives the same run.
pub(super) struct TestRng(pub(super) u64);

impl TestRng {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        usize::try_from(fmix64(self.0) >> 8).unwrap() % bound
    }
}

pub(in crate::catalog) fn node(id: u64, domain: &str, upgrade: &str, site: &str) -> NodeView {
    NodeView {
        id: NodeId(id),
        name: format!("n{id}"),
        address: format!("n{id}:4003"),
        incarnation: 1,
        fault_domain: domain.to_owned(),
        upgrade_domain: upgrade.to_owned(),
        site: site.to_owned(),
        labels: BTreeMap::new(),
        state: NodeState::Active,
        joined: Timestamp::ZERO,
        witness: false,
        capacity: None,
        reserve: 0,
    }
}

fn requirements(survive: Survive, target: usize) -> Requirements<'static> {
    Requirements { survive, target, min: 1, one_domain_is_fine: true, policy: PlacementPolicy::ANYWHERE }
}

pub(super) fn ids(numbers: &[u64]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

/// Up to `nodes_max` nodes in up to three regions of up to three zones of up to two racks.
pub(super) fn topology(rng: &mut TestRng, nodes_max: usize, sites: bool) -> Vec<NodeView> {
    let (regions, zones, racks) = (1 + rng.below(3), 1 + rng.below(3), 1 + rng.below(2));
    let count = 1 + rng.below(nodes_max);
    let ids = 1..=u64::try_from(count).unwrap();
    ids.map(|id| {
        let region = rng.below(regions);
        let domain = format!("/r{region}/z{}/k{}", rng.below(zones), rng.below(racks));
        let site = if sites { format!("s{}", rng.below(3)) } else { String::new() };
        let mut node = node(id, &domain, &format!("u{}", rng.below(3)), &site);
        node.state = if rng.below(8) == 0 { NodeState::Draining } else { NodeState::Active };
        node
    })
    .collect()
}

fn survive(rng: &mut TestRng) -> Survive {
    [Survive::Host, Survive::Zone, Survive::Region][rng.below(3)]
}

/// How many of these nodes are in each domain of a level.
pub(super) fn counts(
    nodes: &[NodeView],
    of: impl Fn(&NodeView) -> bool,
    level: Level,
) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for node in nodes.iter().filter(|node| of(node)) {
        *counts.entry(level.domain(node).to_owned()).or_default() += 1;
    }
    counts
}

pub(super) fn is_active(node: &NodeView) -> bool {
    node.state == NodeState::Active
}

/// Whether the chosen nodes keep a quorum after losing any one domain of a level, and whether some choice of the same
/// size would.
fn majority_stays(nodes: &[NodeView], chosen: &[NodeId], level: Level) -> (bool, bool) {
    let per_domain = (chosen.len() - 1) / 2;
    let capacity: usize =
        counts(nodes, is_active, level).into_values().map(|free| free.min(per_domain)).sum();
    let mut lost = counts(nodes, |node| chosen.contains(&node.id), level).into_values();
    (lost.all(|lost| lost <= per_domain), capacity >= chosen.len())
}

#[test]
fn any_domain_loss_leaves_a_quorum_if_feasible() {
    let mut allowed = 0;
    for seed in 0..3_000 {
        let mut rng = TestRng(seed);
        let nodes = topology(&mut rng, 14, seed % 3 == 0);
        let wish = requirements(survive(&mut rng), 1 + rng.below(9));
        let Ok(placed) = place(&nodes, &Loads::new(), wish, &[]) else { continue };
        let chosen = |node: &NodeView| placed.nodes.contains(&node.id);
        let count = wish.target.min(nodes.iter().filter(|node| is_active(node)).count());
        assert_eq!(nodes.iter().filter(|node| chosen(node) && is_active(node)).count(), count, "seed {seed}");
        let level = Level::of(wish.survive);
        let (survives, may) = majority_stays(&nodes, &placed.nodes, level);
        assert_eq!(survives, may, "seed {seed}: {placed:?} of {nodes:?} for {wish:?}");
        let is_warned =
            |warning: &Warning| matches!(warning, Warning::DomainIsFatal { level: of, .. } if *of == level);
        assert_eq!(survives, !placed.warnings.iter().any(is_warned), "seed {seed}");
        allowed += usize::from(survives);
    }
    assert!(allowed > 500, "{allowed}");
}

#[test]
fn placement_among_300_nodes_tolerates_region_loss() {
    let at = |id: u64| format!("/r{}/z{}", id % 3, id / 3 % 3);
    let nodes: Vec<NodeView> = (1..=300).map(|id| node(id, &at(id), &format!("u{}", id % 5), "")).collect();
    let replicas = place(&nodes, &Loads::new(), requirements(Survive::Region, 5), &[]).unwrap().nodes;
    for (chosen, count) in [(replicas, 5), (seed_tests::settled(&nodes, &ids(&[1])), 9)] {
        assert_eq!(chosen.len(), count);
        assert_eq!(majority_stays(&nodes, &chosen, Level::of(Survive::Region)), (true, true), "{chosen:?}");
    }
}

#[test]
fn replicas_are_spread_evenly_at_each_level() {
    for seed in 0..3_000 {
        let mut rng = TestRng(seed);
        let nodes = topology(&mut rng, 14, false);
        let wish = requirements(Survive::Host, 1 + rng.below(9));
        let Ok(placed) = place(&nodes, &Loads::new(), wish, &[]) else { continue };
        let chosen = |node: &NodeView| placed.nodes.contains(&node.id);
        for depth in 1..=3 {
            let free = counts(&nodes, is_active, Level::Domain(depth));
            let held = counts(&nodes, chosen, Level::Domain(depth));
            let held = |domain: &str| held.get(domain).copied().unwrap_or(0);
            for (one, capacity) in &free {
                for other in free.keys().filter(|other| prefix(other, depth - 1) == prefix(one, depth - 1)) {
                    let is_full = held(one) == *capacity;
                    assert!(is_full || held(other) <= held(one) + 1, "seed {seed}: {placed:?} of {nodes:?}");
                }
            }
        }
    }
}

#[test]
fn no_site_holds_a_quorum_if_feasible() {
    for seed in 0..400 {
        let mut rng = TestRng(seed);
        let nodes = topology(&mut rng, 9, true);
        let wish = requirements(survive(&mut rng), 1 + rng.below(5));
        let field = Field::new(&nodes, &Loads::new(), SearchGoal::of(wish), &[]);
        let found = field.cost(&field.choose()).hard;
        let all = 0..1_u32 << field.len();
        let sets = all.filter(|set| usize::try_from(set.count_ones()) == Ok(field.count()));
        let members =
            |set: u32| (0..field.len()).filter(move |at| set >> at & 1 == 1).collect::<Vec<usize>>();
        let best = sets.map(|set| field.cost(&members(set)).hard).min().unwrap();
        assert_eq!(
            (found.majority, found.site),
            (best.majority, best.site),
            "seed {seed}: {nodes:?} {wish:?}"
        );
    }
}

#[test]
fn a_good_placement_is_kept() {
    for seed in 0..1_000 {
        let mut rng = TestRng(seed);
        let nodes = topology(&mut rng, 14, seed % 2 == 0);
        let wish = requirements(survive(&mut rng), 1 + rng.below(9));
        let Ok(placed) = place(&nodes, &Loads::new(), wish, &[]) else { continue };
        let busy: Loads = placed.nodes.iter().map(|node| (*node, 100)).collect();
        assert_eq!(place(&nodes, &busy, wish, &placed.nodes).unwrap(), placed, "seed {seed}");
    }
}

#[test]
fn ties_prefer_low_load_and_distinct_upgrade_domains() {
    let nodes: Vec<NodeView> = (1..=6).map(|id| node(id, "", if id < 4 { "u1" } else { "u2" }, "")).collect();
    let loads: Loads = [(NodeId(1), 5), (NodeId(2), 1), (NodeId(4), 9), (NodeId(5), 3)].into();
    let placed = place(&nodes, &loads, requirements(Survive::Host, 3), &[]).unwrap();
    assert_eq!(placed.nodes, ids(&[2, 3, 6]));
    assert_eq!(
        place(&nodes, &loads, requirements(Survive::Host, 3), &ids(&[4])).unwrap().nodes,
        ids(&[3, 4, 6])
    );
}

#[test]
fn a_failed_placement_explains_why_nodes_were_excluded() {
    let mut nodes: Vec<NodeView> = (1..=3).map(|id| node(id, "/eu/1", "", "")).collect();
    nodes[2].state = NodeState::Draining;
    let describe = |wish| place(&nodes, &Loads::new(), wish, &[]).map_err(|why| why.to_string());
    let few = describe(Requirements { min: 3, ..requirements(Survive::Host, 3) });
    assert_eq!(
        few.unwrap_err(),
        "3 replicas need one node each, but only 2 of 3 nodes are eligible: \"n3\" is draining"
    );
    let one = describe(Requirements { one_domain_is_fine: false, ..requirements(Survive::Zone, 2) });
    assert_eq!(
        one.unwrap_err(),
        "2 of 3 nodes are in one zone, /eu/1, including \"n1\": losing it would lose every replica: \"n3\" is draining"
    );
    let placed = describe(requirements(Survive::Zone, 3)).unwrap();
    let warnings: Vec<String> = placed.warnings.iter().map(ToString::to_string).collect();
    assert_eq!(
        warnings,
        [
            "2 replicas, below the target of 3",
            "losing the zone /eu/1 would lose 2 of 2 replicas, leaving no quorum"
        ]
    );
}

pub(super) fn hub(id: u32, survive: Survive, target: u32) -> HubView {
    HubView {
        id: HubId(id),
        name: format!("h{id}"),
        partitions: 4,
        key: bytes::Bytes::new(),
        created: Timestamp::ZERO,
        deleted: None,
        mode: Mode::Conservative,
        survive,
        replicas_target: target,
        replicas_min: 1,
        placement: Default::default(),
        limits: Default::default(),
        recovery: None,
        volatile: false,
        drill: 0,
        backup: Default::default(),
        former_locations: Vec::new(),
        origin: None,
        key_partitions: 0,
    }
}

pub(super) fn placement(hub: u32, partition: u32, nodes: &[NodeId]) -> PlacementView {
    let replicas = (1..).zip(nodes).map(|(replica, node)| ReplicaView { replica, node: *node }).collect();
    let (hub, partition) = (HubId(hub), PartitionId(partition));
    PlacementView {
        hub,
        partition,
        first: vec![1],
        replicas,
        version: 0,
        fencing: None,
        left: Vec::new(),
        founded: None,
    }
}

/// Applies moves until none remain, and returns their count.
pub(super) fn settle(
    seed: u64,
    nodes: &[NodeView],
    hubs: &[HubView],
    placements: &mut [PlacementView],
) -> Plan {
    let changing = BTreeSet::new();
    for _ in 0..2_000 {
        let cluster =
            Cluster { nodes, hubs, placements, changing: &changing, absent: &UnresponsiveNodes::default() };
        let plan = next_moves(cluster, 3);
        assert!(plan.moves.len() <= 3);
        if plan.moves.is_empty() {
            return plan;
        }
        for step in plan.moves {
            let is_match =
                |other: &&mut PlacementView| (other.hub, other.partition) == (step.hub, step.partition);
            let target = placements.iter_mut().find(is_match).unwrap();
            let before: BTreeSet<NodeId> = target.replicas.iter().map(|replica| replica.node).collect();
            let after: BTreeSet<NodeId> = step.nodes.iter().copied().collect();
            assert_eq!(after.len(), step.nodes.len(), "seed {seed}: {step:?}");
            assert!(!after.is_empty(), "seed {seed}: {step:?}");
            let (gone, new) = (before.difference(&after).count(), after.difference(&before).count());
            let is_pair = matches!((gone, new), (0, 2) | (2, 0)) && !after.len().is_multiple_of(2);
            let is_step = is_pair || gone.max(new) == 1;
            let stays_odd = before.len().is_multiple_of(2) || !after.len().is_multiple_of(2);
            assert!(stays_odd || step.hub.0 != 0, "seed {seed}: {step:?} from {before:?}");
            assert!(is_step, "seed {seed}: {step:?} from {before:?}");
            // Only a surplus replica is removed without a replacement.
            assert!(
                gone <= new || step.why == MoveCause::TooMany || step.why == MoveCause::Leaves,
                "seed {seed}"
            );
            assert_eq!(step.version, target.version);
            let moved = placement(step.hub.0, step.partition.0, &step.nodes);
            *target = PlacementView { version: target.version + 1, ..moved };
        }
    }
    panic!("seed {seed}: moves do not terminate");
}

#[test]
fn rebalancing_terminates_and_empties_a_draining_node_or_reports_why_not() {
    for seed in 0..150 {
        let mut rng = TestRng(seed);
        let mut nodes = topology(&mut rng, 9, seed % 2 == 0);
        nodes.iter_mut().for_each(|node| node.state = NodeState::Active);
        let hubs: Vec<HubView> =
            [1, 2].map(|id| hub(id, survive(&mut rng), u32::try_from(1 + rng.below(5)).unwrap())).to_vec();
        let mut placements = vec![placement(0, 0, &ids(&[1]))];
        for partition in 0..4 {
            placements.push(placement(1, partition, &ids(&[1])));
            placements.push(placement(2, partition, &ids(&[1])));
        }
        settle(seed, &nodes, &hubs, &mut placements);
        let counts = |placements: &[PlacementView]| -> Vec<usize> {
            placements.iter().map(|placement| placement.replicas.len()).collect()
        };
        // Two replicas tolerate no failure, so there are one or three unless two are requested.
        let full = |hub: &HubView| match usize::try_from(hub.replicas_target).unwrap() {
            3.. if nodes.len() == 2 => 1,
            target => target.min(nodes.len()),
        };
        let expected: Vec<usize> = (0..4).flat_map(|_| hubs.iter().map(full)).collect();
        assert_eq!(counts(&placements[1..]), expected, "seed {seed}");
        assert_eq!(placements[0].replicas.len(), seed_tests::best(&nodes).1, "seed {seed}");
        let leaves = rng.below(nodes.len());
        let leaver = nodes[leaves].id;
        let changing = BTreeSet::new();
        let cluster = Cluster {
            nodes: &nodes,
            hubs: &hubs,
            placements: &placements,
            changing: &changing,
            absent: &UnresponsiveNodes::default(),
        };
        let foreseen = blocked_by(cluster, leaver);
        nodes[leaves].state = NodeState::Draining;
        let plan = settle(seed, &nodes, &hubs, &mut placements);
        let held = loads(&placements).get(&leaver).copied().unwrap_or(0);
        assert_eq!(usize::try_from(held).unwrap(), plan.blocked.len(), "seed {seed}: {:?}", plan.blocked);
        assert_eq!(foreseen.is_empty(), plan.blocked.is_empty(), "seed {seed}");
    }
}

#[test]
fn rebalancing_terminates_and_avoids_forbidden_and_full_nodes() {
    let mut moved = 0;
    for seed in 0..300 {
        let mut rng = TestRng(seed);
        let mut nodes = topology(&mut rng, 9, seed % 2 == 0);
        let mut hubs = [hub(1, survive(&mut rng), 3)];
        let mut placements: Vec<_> = (0..6).map(|partition| placement(1, partition, &ids(&[1]))).collect();
        settle(seed, &nodes, &hubs, &mut placements);
        let before = loads(&placements);
        for node in &mut nodes {
            node.capacity = u32::try_from(rng.below(12)).ok().filter(|capacity| *capacity < 6);
        }
        let mut zone = || format!("/r{}/z{}", rng.below(3), rng.below(3));
        let required = if seed % 3 == 0 { vec!["/r0".to_owned(), zone()] } else { Vec::new() };
        hubs[0].placement =
            PlacementPolicy { required, invalid: vec![zone()], preferred_leader: Some(zone()) };
        let plan = settle(seed, &nodes, &hubs, &mut placements);
        let after = loads(&placements);
        moved += usize::from(before != after);
        for node in &nodes {
            let [had, has] = [&before, &after].map(|loads| loads.get(&node.id).copied().unwrap_or(0));
            let is_barred = hubs[0].placement.bars(&node.fault_domain).is_some();
            assert!(has <= had || !(is_barred || node.is_over_capacity(has)), "seed {seed}: {node:?}");
            let blocked_count = u32::try_from(plan.blocked.len()).unwrap();
            assert!(
                !is_barred || has <= blocked_count,
                "seed {seed}: {node:?} keeps replicas without a warning"
            );
        }
    }
    assert!(moved > 100, "{moved} layouts changed");
}

#[test]
fn a_two_node_cluster_can_lose_one_node_and_drain_either() {
    let mut nodes: Vec<NodeView> = (1..=2).map(|id| node(id, "", "", "")).collect();
    let (hubs, on) = ([hub(1, Survive::Host, 3)], |nodes: &[u64]| placement(1, 0, &ids(nodes)));
    // A partition that an older version placed on both nodes shrinks to the catalog's node, regardless of load.
    let mut placements = [placement(0, 0, &ids(&[1])), on(&[1, 2]), placement(1, 1, &ids(&[1]))];
    assert_eq!(place_beside_catalog(&nodes, &placements, Requirements::of(&hubs[0])), Some(NodeId(1)));
    assert_eq!(
        place_beside_catalog(&nodes, &placements, requirements(Survive::Host, 2)),
        None,
        "two were requested"
    );
    settle(0, &nodes, &hubs, &mut placements);
    assert!(placements.iter().all(|it| it.replicas.len() == 1 && it.replicas[0].node == NodeId(1)));
    for (leaves, stays) in [(0, 2), (1, 1)] {
        nodes.iter_mut().for_each(|node| node.state = NodeState::Active);
        nodes[leaves].state = NodeState::Draining;
        let mut placements = [placement(0, 0, &ids(&[1])), on(&[1, 2]), on(&[1])];
        placements[2].partition = PartitionId(1);
        assert_eq!(settle(0, &nodes, &hubs, &mut placements), Plan::default());
        assert!(placements.iter().all(|it| it.replicas.len() == 1 && it.replicas[0].node == NodeId(stays)));
    }
}

#[test]
fn one_replica_grows_to_three_and_two_stay_while_the_third_node_is_unresponsive() {
    let nodes: Vec<NodeView> = (1..=3).map(|id| node(id, "", "", "")).collect();
    let (hubs, changing) = ([hub(1, Survive::Host, 3)], BTreeSet::new());
    let unresponsive = UnresponsiveNode { since: std::time::Duration::ZERO, replaced_at: None };
    let silent =
        UnresponsiveNodes { nodes: [(NodeId(3), unresponsive)].into(), ..UnresponsiveNodes::default() };
    let next = |now: &[u64], absent: &UnresponsiveNodes| -> Vec<Vec<NodeId>> {
        let placements = [placement(1, 0, &ids(now))];
        let cluster =
            Cluster { nodes: &nodes, hubs: &hubs, placements: &placements, changing: &changing, absent };
        next_moves(cluster, 9).moves.into_iter().map(|step| step.nodes).collect()
    };
    assert!(next(&[1], &silent).is_empty() && next(&[1, 2], &silent).is_empty());
    assert_eq!(next(&[1], &UnresponsiveNodes::default()), [ids(&[1, 2, 3])]);
    assert_eq!(next(&[1, 2], &UnresponsiveNodes::default()), [ids(&[1, 2, 3])]);

    let hubs = &[HubView { replicas_min: 2, origin: Some(Default::default()), ..hub(1, Survive::Host, 3) }];
    let placements = &[placement(1, 0, &ids(&[1]))];
    let restored = Cluster { nodes: &nodes, hubs, placements, changing: &changing, absent: &silent };
    assert_eq!(next_moves(restored, 9).moves[0].nodes, ids(&[1, 2]), "a restored hub needs its minimum");
}

#[test]
fn a_replica_lost_during_a_move_does_not_evict_its_predecessor_in_a_pair() {
    let nodes: Vec<NodeView> = (1..=4).map(|id| node(id, "", "", "")).collect();
    let (hubs, changing) = (&[hub(1, Survive::Host, 3)], &BTreeSet::new());
    let mut absent = UnresponsiveNodes::default();
    absent.nodes.insert(NodeId(3), UnresponsiveNode { since: absent.at, replaced_at: Some(absent.at) });
    let next = |now: &[u64], nodes: &[NodeView]| {
        let placements = &[PlacementView { left: ids(&[2]), ..placement(1, 0, &ids(now)) }];
        let mut plan = next_moves(Cluster { nodes, hubs, placements, changing, absent: &absent }, 9);
        plan.moves.pop().map(|step| step.nodes)
    };
    assert_eq!(next(&[1, 3], &nodes), Some(ids(&[1, 4])));
    assert_eq!(next(&[1, 3], &nodes[..3]), Some(ids(&[1, 3, 2])));
    assert_eq!(next(&[1, 2, 3], &nodes[..3]), None, "both copies stay until there is a third node");
    assert_eq!(next(&[1, 2, 3], &nodes), Some(ids(&[1, 2, 4])));
}

#[test]
fn load_is_balanced_across_nodes() {
    let nodes: Vec<NodeView> = (1..=6).map(|id| node(id, &format!("/eu/{}", id % 3), "", "")).collect();
    let hubs = [hub(1, Survive::Zone, 3)];
    let mut placements: Vec<PlacementView> = (0..12).map(|at| placement(1, at, &ids(&[1, 2, 3]))).collect();
    settle(0, &nodes, &hubs, &mut placements);
    assert_eq!(loads(&placements).into_values().collect::<Vec<u32>>(), [6; 6]);
}

#[test]
fn load_balancing_skips_a_partition_with_an_unresponsive_replica() {
    let nodes: &Vec<NodeView> = &(1..=4).map(|id| node(id, "", "", "")).collect();
    let (hubs, changing) = (&[hub(1, Survive::Host, 3)], &BTreeSet::new());
    let placements: &Vec<PlacementView> = &(0..8).map(|at| placement(1, at, &ids(&[1, 2, 3]))).collect();
    let moves = |absent: &UnresponsiveNodes| {
        next_moves(Cluster { nodes, hubs, placements, changing, absent }, 9).moves.len()
    };
    let mut absent = UnresponsiveNodes::default();
    assert_eq!(moves(&absent), 6);
    absent.nodes.insert(NodeId(3), UnresponsiveNode { since: absent.at, replaced_at: None });
    assert_eq!(moves(&absent), 0);
}

#[test]
fn a_single_node_keeps_all_replicas_whether_or_not_it_is_registered() {
    let (hubs, changing) = ([hub(1, Survive::Host, 3)], BTreeSet::new());
    let placements = [placement(0, 0, &ids(&[1])), placement(1, 0, &ids(&[1]))];
    let plan = |nodes: &[NodeView]| {
        next_moves(
            Cluster {
                nodes,
                hubs: &hubs,
                placements: &placements,
                changing: &changing,
                absent: &UnresponsiveNodes::default(),
            },
            10,
        )
    };
    assert_eq!(plan(&[]), Plan::default());
    let mut alone = node(1, "", "", "");
    assert_eq!(plan(std::slice::from_ref(&alone)), Plan::default());
    alone.state = NodeState::Draining;
    let drained = plan(&[alone]);
    assert_eq!((drained.moves.len(), drained.blocked.len()), (0, 2), "{drained:?}");
}

#[test]
fn a_group_that_is_changing_is_left_alone() {
    let nodes: Vec<NodeView> = (1..=3).map(|id| node(id, "", "", "")).collect();
    let (hubs, placements) = ([hub(1, Survive::Host, 3)], [placement(1, 0, &ids(&[1]))]);
    let changing = BTreeSet::from([(HubId(1), PartitionId(0))]);
    let cluster = Cluster {
        nodes: &nodes,
        hubs: &hubs,
        placements: &placements,
        changing: &changing,
        absent: &UnresponsiveNodes::default(),
    };
    assert_eq!(next_moves(cluster, 10), Plan::default());
}

#[test]
fn fault_tolerance_analysis_matches_losing_each_domain_and_each_pair() {
    for seed in 0..300 {
        let mut rng = TestRng(seed);
        let nodes = topology(&mut rng, 9, seed % 2 == 0);
        let random = |rng: &mut TestRng| -> Vec<NodeId> {
            let some: BTreeSet<usize> = (0..=rng.below(5)).map(|_| rng.below(nodes.len())).collect();
            some.into_iter().map(|at| nodes[at].id).collect()
        };
        let placements: Vec<PlacementView> = (0..3).map(|at| placement(1, at, &random(&mut rng))).collect();
        let down: BTreeSet<NodeId> = random(&mut rng).into_iter().take(rng.below(2)).collect();
        let found = assess_tolerance(&nodes, &[], &placements, &down);
        let stopped = |lost: &dyn Fn(NodeId) -> bool| -> BTreeSet<u32> {
            let ends = |placement: &&PlacementView| {
                let living = placement.replicas.iter().filter(|replica| !lost(replica.node)).count();
                living < placement.replicas.len() / 2 + 1
            };
            placements.iter().filter(ends).map(|placement| placement.partition.0).collect()
        };
        let before = stopped(&|node| down.contains(&node));
        for level in &found.levels {
            let inside = |node: NodeId, domain: &str| {
                nodes.iter().any(|other| other.id == node && level.level.domain(other) == domain)
            };
            let names: Vec<&str> = level.domains.iter().map(|loss| loss.domain.as_str()).collect();
            for loss in &level.domains {
                let all = stopped(&|node| down.contains(&node) || inside(node, &loss.domain));
                let reported: BTreeSet<u32> = loss.stops.iter().map(|(_, partition)| partition.0).collect();
                assert_eq!(reported, all.difference(&before).copied().collect(), "seed {seed}: {loss:?}");
            }
            let pairs =
                names.iter().flat_map(|a| names.iter().filter(move |b| a < *b).map(move |b| (*a, *b)));
            let survived = pairs.filter(|(a, b)| {
                stopped(&|node| down.contains(&node) || inside(node, a) || inside(node, b)) == before
            });
            assert_eq!(level.pairs_survived, survived.count(), "seed {seed}: {level:?}");
        }
        for group in &found.groups {
            let living = placements[usize::try_from(group.partition.0).unwrap()].replicas.iter();
            let living = living.filter(|replica| !down.contains(&replica.node)).count();
            assert_eq!(group.losses, (living + 1).saturating_sub(group.replicas / 2 + 1), "seed {seed}");
        }
    }
}

#[test]
fn lost_replicas_fit_elsewhere_only_with_enough_capacity_on_allowed_nodes() {
    let placements = [0, 1].map(|partition| placement(1, partition, &ids(&[1, 2, 3])));
    for (capacity, invalid, stay) in [(2, "/none", 0), (1, "/none", 1), (2, "/z4", 2)] {
        let mut nodes: Vec<NodeView> = (1..=4).map(|id| node(id, &format!("/z{id}"), "", "")).collect();
        let mut hubs = [hub(1, Survive::Host, 3)];
        (nodes[3].capacity, hubs[0].placement.invalid) = (Some(capacity), vec![invalid.to_owned()]);
        let found = assess_tolerance(&nodes, &hubs, &placements, &BTreeSet::new());
        assert_eq!(found.levels[0].domains[0].fits_elsewhere, stay == 0);
        let (changing, absent) = (&BTreeSet::new(), &UnresponsiveNodes::default());
        let cluster = Cluster { nodes: &nodes, hubs: &hubs, placements: &placements, changing, absent };
        assert_eq!(blocked_by(cluster, NodeId(1)).len(), stay);
    }
}

#[test]
fn a_policy_that_packs_one_zone_or_needs_an_unresponsive_node_is_blocked() {
    let zones = ["/eu/a", "/eu/b", "/eu/c", "/eu/a", "/eu/a"];
    // The loss of their one site is fatal before and after.
    let nodes: Vec<NodeView> = (1..).zip(zones).map(|(id, zone)| node(id, zone, "", "west")).collect();
    let (hubs, placements) = (&[hub(1, Survive::Zone, 3)], &[placement(1, 0, &ids(&[1, 2, 3]))]);
    let policy = PlacementPolicy { required: vec!["/eu/a".to_owned()], ..PlacementPolicy::default() };
    let findings = |absent: &UnresponsiveNodes| {
        let cluster = Cluster { nodes: &nodes, hubs, placements, changing: &BTreeSet::new(), absent };
        obstacle_to(cluster, &hubs[0], &HubView { placement: policy.clone(), ..hubs[0].clone() })
            .unwrap_or_default()
    };
    let mut absent = UnresponsiveNodes::default();
    assert!(findings(&absent).contains("losing the zone /eu/a would lose 3 of 3"));
    absent.nodes.insert(NodeId(5), UnresponsiveNode { since: absent.at, replaced_at: None });
    assert!(findings(&absent).contains("3 replicas need one node each"));
}

#[test]
fn a_node_with_a_full_disk_keeps_its_replicas_but_gets_no_new_ones() {
    let nodes: &Vec<NodeView> = &(1..=4).map(|id| node(id, "", "", "")).collect();
    let (hubs, changing) = (&[hub(1, Survive::Host, 3)], &BTreeSet::new());
    let absent = &UnresponsiveNodes { full: [NodeId(3)].into(), ..UnresponsiveNodes::default() };
    let placements = &[placement(1, 0, &ids(&[1, 2, 3])), placement(1, 1, &ids(&[1, 2, 4]))];
    let cluster = Cluster { nodes, hubs, placements, changing, absent };
    assert_eq!(next_moves(cluster, 9), Plan::default());
    let blocked = blocked_by(cluster, NodeId(4));
    assert!(blocked.len() == 1 && blocked[0].why.to_string().contains("is out of disk space"), "{blocked:?}");
    let plan = next_moves(Cluster { placements: &[placement(1, 0, &ids(&[1, 2]))], ..cluster }, 9);
    assert_eq!(plan.moves[0].nodes, ids(&[1, 2, 4]));
}

#[test]
fn an_evicted_replica_returns_to_its_node_even_if_the_node_is_full() {
    let nodes: Vec<NodeView> =
        (1..=3).map(|id| NodeView { capacity: Some(1), ..node(id, "", "", "") }).collect();
    let evicted = PlacementView { left: ids(&[3]), ..placement(1, 0, &ids(&[1, 2])) };
    let mut placements = [evicted, placement(1, 1, &ids(&[1, 2, 3]))];
    settle(0, &nodes, &[hub(1, Survive::Host, 3)], &mut placements);
    assert_eq!(placements[0].replicas.len(), 3);
}

#[test]
fn no_second_witness_is_added_before_the_first_has_left() {
    let at =
        |(id, site): (u64, &str)| NodeView { witness: id > 3, ..node(id, &format!("/{site}"), "", site) };
    let nodes: &Vec<NodeView> = &(1..).zip(["a", "b", "b", "v", "w"]).map(at).collect();
    let (mut hubs, mut placements) = ([hub(1, Survive::Host, 3)], [placement(1, 0, &ids(&[1, 2, 4]))]);
    hubs[0].placement.invalid = vec!["/a".to_owned(), "/v".to_owned()];
    placements[0].replicas[2].replica += crate::id::WITNESSES_FROM;
    let (changing, absent) = (&BTreeSet::new(), &UnresponsiveNodes::default());
    let plan = next_moves(Cluster { nodes, hubs: &hubs, placements: &placements, changing, absent }, 1);
    assert_eq!(plan.moves[0].nodes, ids(&[2, 4, 3]));
}

#[test]
fn a_reserve_is_used_for_failover_and_freed_afterwards() {
    let mut nodes: Vec<NodeView> = (1..=4).map(|id| node(id, "", "", "")).collect();
    (nodes[3].capacity, nodes[3].reserve) = (Some(8), 7);
    let mut placements: Vec<_> = (0..8).map(|partition| placement(1, partition, &ids(&[1, 2, 3]))).collect();
    for (state, held) in [(NodeState::Active, 1), (NodeState::Draining, 8), (NodeState::Active, 1)] {
        nodes[0].state = state;
        settle(0, &nodes, &[hub(1, Survive::Host, 3)], &mut placements);
        assert_eq!(loads(&placements)[&NodeId(4)], held);
    }
}
