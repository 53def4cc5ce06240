//! Tests the number and choice of catalog voters after rebalancing.

#![expect(clippy::indexing_slicing, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::time::Duration;

use super::tests::{TestRng, counts, hub, ids, is_active, node, placement, settle, topology};
use super::*;
use crate::catalog::health::{Kind, observed};
use crate::time::Timestamp;

/// The seed nodes after rebalancing has finished.
pub(super) fn settled(nodes: &[NodeView], now: &[NodeId]) -> Vec<NodeId> {
    let mut placements = [placement(0, 0, now)];
    settle(0, nodes, &[], &mut placements);
    placements[0].replicas.iter().map(|replica| replica.node).collect()
}

/// The seeds after these nodes have joined one by one.
fn joined(nodes: &[NodeView]) -> Vec<NodeId> {
    (1..=nodes.len()).fold(ids(&[1]), |seeds, count| settled(&nodes[..count], &seeds))
}

/// Builds domains of the given sizes. `at` creates a node from its id and its domain's name.
fn lopsided(sizes: &[usize], at: impl Fn(u64, &str) -> NodeView) -> Vec<NodeView> {
    let places = ["a", "b", "c"].into_iter().zip(sizes);
    let names = places.flat_map(|(name, size)| std::iter::repeat_n(name, *size));
    (1..).zip(names).map(|(id, name)| at(id, name)).collect()
}

fn in_region(id: u64, name: &str) -> NodeView {
    node(id, &format!("/{name}"), "", "")
}

/// The non-zero seed node counts per domain, in ascending order.
fn held(nodes: &[NodeView], seeds: &[NodeId], level: Level) -> Vec<usize> {
    let mut held: Vec<usize> = counts(nodes, |node| seeds.contains(&node.id), level).into_values().collect();
    held.sort_unstable();
    held
}

/// The outermost level at which some odd number of seed nodes tolerates the loss of any domain, and the largest such
/// number, preferring one that also tolerates site loss.
pub(super) fn best(nodes: &[NodeView]) -> (Level, usize) {
    let surviving = |level: Level| -> Vec<usize> {
        let sizes = counts(nodes, is_active, level);
        let fits = |seeds: &usize| sizes.values().map(|size| (seeds / 2).min(*size)).sum::<usize>() >= *seeds;
        [9, 7, 5, 3].into_iter().filter(fits).collect()
    };
    let sites = surviving(Level::Site);
    let most = |level| surviving(level).into_iter().find(|seeds| sites.is_empty() || sites.contains(seeds));
    let mut levels = (1..=3).map(Level::Domain).chain([Level::Host]);
    levels.find_map(|level| Some((level, most(level)?))).unwrap_or((Level::Host, 1))
}

#[test]
fn the_seed_node_count_is_odd_and_at_most_nine() {
    let nodes = lopsided(&[11], in_region);
    let counts: Vec<usize> = (1..=11).map(|count| joined(&nodes[..count]).len()).collect();
    assert_eq!(counts, [1, 1, 3, 3, 5, 5, 7, 7, 9, 9, 9]);
}

#[test]
fn a_large_region_zone_rack_or_site_holds_no_quorum_of_seed_nodes() {
    let layouts: [(&[usize], &[usize]); 6] = [
        (&[3, 1, 1], &[1, 1, 1]),
        (&[4, 1, 1], &[1, 1, 1]),
        (&[4, 2, 1], &[1, 2, 2]),
        (&[5, 2, 2], &[2, 2, 3]),
        (&[9, 1, 1], &[1, 1, 1]),
        (&[3, 3, 3], &[3, 3, 3]),
    ];
    for (sizes, expected) in layouts {
        for (depth, above) in (1..).zip(["", "/eu", "/eu/1"]) {
            let nodes = lopsided(sizes, |id, name| node(id, &format!("{above}/{name}"), "", ""));
            assert_eq!(held(&nodes, &joined(&nodes), Level::Domain(depth)), expected, "{sizes:?} in {above}");
        }
        let nodes = lopsided(sizes, |id, name| node(id, "", "", name));
        assert_eq!(held(&nodes, &joined(&nodes), Level::Site), expected, "{sizes:?}");
    }
}

#[test]
fn the_catalog_tolerates_any_domain_loss_if_some_seed_node_count_can() {
    let mut fewer = 0;
    for seed in 0..500 {
        let mut rng = TestRng(seed);
        let (mut nodes, mut seeds) = (Vec::new(), ids(&[1]));
        for joins in topology(&mut rng, 14, false) {
            nodes.push(NodeView { state: NodeState::Active, ..joins });
            // Occasionally drain or resume a node.
            let other = rng.below(3 * nodes.len());
            if let Some(other) = nodes.get_mut(other) {
                other.state = if is_active(other) { NodeState::Draining } else { NodeState::Active };
            }
            seeds = settled(&nodes, &seeds);
            let (level, count) = best(&nodes);
            if count >= SEEDS_MIN {
                assert_eq!(seeds.len(), count, "seed {seed}: {seeds:?} of {nodes:?}");
                let survives = held(&nodes, &seeds, level).iter().all(|lost| *lost <= count / 2);
                assert!(survives, "seed {seed}: {seeds:?} of {nodes:?}");
                let active = nodes.iter().filter(|node| is_active(node)).count();
                fewer += usize::from(count + 2 <= active.min(SEEDS_MAX));
            }
        }
    }
    assert!(fewer > 100, "{fewer}");
}

#[test]
fn unresponsive_nodes_or_regions_do_not_change_the_seed_set() {
    let unresponsive = UnresponsiveNode { since: Duration::ZERO, replaced_at: Some(Duration::from_secs(60)) };
    for seed in 0..300 {
        let mut rng = TestRng(seed);
        let mut nodes = topology(&mut rng, 14, seed % 2 == 0);
        nodes.iter_mut().for_each(|node| node.state = NodeState::Active);
        let (placements, changing) = (&[placement(0, 0, &joined(&nodes))], &BTreeSet::new());
        for region in ["/r0", "/r1", "/r2", "none"] {
            let silent = nodes.iter().filter(|it| it.fault_domain.starts_with(region) || rng.below(6) == 0);
            let absent = &UnresponsiveNodes {
                nodes: silent.map(|it| (it.id, unresponsive)).collect(),
                ..UnresponsiveNodes::default()
            };
            let plan = next_moves(Cluster { nodes: &nodes, hubs: &[], placements, changing, absent }, 9);
            assert_eq!(plan, Plan::default(), "seed {seed}: {absent:?}");
        }
    }
}

#[test]
fn seed_nodes_are_not_added_if_region_tolerance_would_need_unresponsive_nodes() {
    let (nodes, changing) = (&lopsided(&[3, 2, 2], in_region), &BTreeSet::new());
    let (placements, unresponsive) =
        (&[placement(0, 0, &ids(&[1, 4, 6]))], UnresponsiveNode { since: Duration::ZERO, replaced_at: None });
    let absent = &UnresponsiveNodes {
        nodes: [5, 7].map(|id| (NodeId(id), unresponsive)).into(),
        ..UnresponsiveNodes::default()
    };
    assert_eq!(next_moves(Cluster { nodes, hubs: &[], placements, changing, absent }, 9), Plan::default());
}

#[test]
fn surplus_seed_nodes_leave_the_large_region_unresponsive_ones_first() {
    let nodes = &lopsided(&[3, 1, 1], in_region);
    let (placements, changing) = (&[placement(0, 0, &ids(&[1, 2, 3, 4, 5]))], &BTreeSet::new());
    assert_eq!(settled(nodes, &ids(&[1, 2, 3, 4, 5])), ids(&[3, 4, 5]));
    let unresponsive = UnresponsiveNode { since: Duration::ZERO, replaced_at: None };
    let absent =
        &UnresponsiveNodes { nodes: [(NodeId(3), unresponsive)].into(), ..UnresponsiveNodes::default() };
    let plan = next_moves(Cluster { nodes, hubs: &[], placements, changing, absent }, 9);
    assert_eq!(plan.moves[0].nodes, ids(&[2, 4, 5]));
}

#[test]
fn two_seed_nodes_wait_for_a_third_even_during_a_drain() {
    let mut nodes = lopsided(&[1, 1, 1], in_region);
    nodes[0].state = NodeState::Draining;
    assert_eq!(settled(&nodes, &ids(&[2, 3])), ids(&[2, 3]));
    assert_eq!(settled(&nodes[1..], &ids(&[2, 3])).len(), 1, "once it is removed");
}

#[test]
fn a_node_in_another_upgrade_domain_replaces_a_seed_node() {
    let nodes: Vec<NodeView> = (1..=4).map(|id| node(id, "", if id < 4 { "u1" } else { "u2" }, "")).collect();
    assert!(joined(&nodes).contains(&NodeId(4)));
}

#[test]
fn seed_nodes_spread_over_fault_and_upgrade_domains_in_any_join_order() {
    let matrices = [(1, 1, 3), (2, 2, 1), (3, 3, 1), (5, 5, 1), (3, 5, 2), (4, 2, 3), (2, 7, 1), (1, 2, 9)];
    for (seed, (rows, columns, each)) in (0..80).zip(matrices.into_iter().cycle()) {
        let mut rng = TestRng(seed);
        let mut cells: Vec<_> =
            (0..rows * columns * each).map(|at| (at / each / columns, at / each % columns)).collect();
        // Each matrix is filled row by row at first.
        if seed >= 8 {
            (1..cells.len()).for_each(|at| cells.swap(at, rng.below(at + 1)));
        }
        let at = |(id, (row, column))| node(id, &format!("/f{row}"), &format!("u{column}"), "");
        let nodes: Vec<NodeView> = (1..).zip(cells.iter().copied()).map(at).collect();
        let (seeds, mut lines) = (joined(&nodes), [vec![0; rows], vec![0; columns]]);
        for (_, (row, column)) in nodes.iter().zip(cells).filter(|(node, _)| seeds.contains(&node.id)) {
            lines[0][row] += 1;
            lines[1][column] += 1;
        }
        for line in &lines {
            assert!(line.iter().max().unwrap() - line.iter().min().unwrap() <= 1, "seed {seed}: {lines:?}");
        }
    }
}

#[test]
fn health_warns_if_seed_nodes_tolerate_less_than_a_hub_requires() {
    let (nodes, led) = (&lopsided(&[3, 1, 1], in_region), BTreeSet::from([(CATALOG, PartitionId(0))]));
    let findings = |seeds: &[u64], hubs: &[HubView]| -> Vec<String> {
        let (placements, absent) = (&[placement(0, 0, &ids(seeds))], &UnresponsiveNodes::default());
        let found = observed(Cluster { nodes, hubs, placements, changing: &BTreeSet::new(), absent }, &led);
        found[&Kind::Catalog.into()].iter().map(|finding| finding.description.clone()).collect()
    };
    let (all, mut hubs) = ([1, 2, 3, 4, 5], [hub(1, Survive::Host, 3), hub(2, Survive::Region, 3)]);
    assert_eq!(findings(&all, &hubs), ["losing the region /a would lose 3 of 5 replicas, leaving no quorum"]);
    assert!(findings(&[1, 4, 5], &hubs).is_empty());
    hubs[1].deleted = Some(Timestamp::ZERO);
    assert!(findings(&all, &hubs).is_empty());
}

#[test]
fn a_drain_weakens_the_catalog_only_if_no_seed_node_count_is_as_tolerant() {
    let weakened = |sizes: &[usize], survive, drained| {
        let nodes = &lopsided(sizes, in_region);
        let (hubs, placements) = (&[hub(1, survive, 3)], &[placement(0, 0, &joined(nodes))]);
        let (changing, absent) = (&BTreeSet::new(), &UnresponsiveNodes::default());
        !weakened_by(Cluster { nodes, hubs, placements, changing, absent }, NodeId(drained)).is_empty()
    };
    assert!(weakened(&[3, 1, 1], Survive::Region, 5));
    assert!(!weakened(&[3, 1, 1], Survive::Host, 5), "no hub is to survive a region");
    assert!(!weakened(&[2, 2, 1], Survive::Region, 1), "five seeds become three");
}

#[test]
fn drain_and_shrink_checks_do_not_count_on_unresponsive_nodes() {
    let judged = |zones: [&str; 5], on: &[u64], is_silent: bool| {
        let nodes: &Vec<NodeView> = &(1..).zip(zones).map(|(id, zone)| node(id, zone, "", "")).collect();
        let hubs = &[hub(1, Survive::Zone, on.len().try_into().unwrap())];
        let (placements, changing, mut absent) =
            (&[placement(1, 0, &ids(on))], &BTreeSet::new(), UnresponsiveNodes::default());
        absent.nodes.extend(
            is_silent.then_some((NodeId(5), UnresponsiveNode { since: absent.at, replaced_at: None })),
        );
        let cluster = Cluster { nodes, hubs, placements, changing, absent: &absent };
        let three = HubView { replicas_target: 3, ..hubs[0].clone() };
        (weakened_by(cluster, NodeId(4)).is_empty(), obstacle_to(cluster, &hubs[0], &three).is_none())
    };
    for is_silent in [false, true] {
        let (may_drain, _) = judged(["/eu/a", "/eu/a", "/eu/b", "/eu/c", "/eu/c"], &[1, 3, 4], is_silent);
        let (_, may_shrink) =
            judged(["/eu/a", "/eu/a", "/eu/b", "/eu/b", "/eu/c"], &[1, 2, 3, 4, 5], is_silent);
        assert_eq!((may_drain, may_shrink), (!is_silent, !is_silent));
    }
}

#[test]
fn a_label_excludes_seed_nodes_while_three_others_remain() {
    let mut nodes = lopsided(&[5], in_region);
    for node in &mut nodes[..2] {
        node.labels.insert("seed_eligible".to_owned(), "false".to_owned());
    }
    assert_eq!(joined(&nodes[..3]), ids(&[1, 2, 3]));
    let mut seeds = joined(&nodes);
    seeds.sort_unstable();
    assert_eq!(seeds, ids(&[3, 4, 5]));
}

#[test]
fn health_warns_about_a_site_only_if_there_is_another() {
    let findings = |last_site: &str| {
        let mut nodes = lopsided(&[1, 1, 1], in_region);
        for (node, site) in nodes.iter_mut().zip(["west", "west", last_site]) {
            node.site = site.to_owned();
        }
        let (hubs, placements) = (&[hub(1, Survive::Region, 3)], &[placement(0, 0, &ids(&[1, 2, 3]))]);
        let (changing, absent) = (&BTreeSet::new(), &UnresponsiveNodes::default());
        let cluster = Cluster { nodes: &nodes, hubs, placements, changing, absent };
        observed(cluster, &BTreeSet::from([(CATALOG, PartitionId(0))]))[&Kind::Catalog.into()].len()
    };
    assert_eq!((findings("west"), findings("east")), (0, 1));
}
