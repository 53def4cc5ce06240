//! Tests when and where a witness is placed.

#![expect(clippy::indexing_slicing, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use super::tests::{TestRng, hub, ids, node, placement};
use super::*;
use crate::id::WITNESSES_FROM;

const WISH: Requirements = Requirements {
    survive: Survive::Host,
    target: 3,
    min: 2,
    one_domain_is_fine: false,
    policy: PlacementPolicy::ANYWHERE,
};

/// Nodes at these sites, numbered from 1; `*`: a witness.
fn nodes(sites: &str) -> Vec<NodeView> {
    let nodes = (1..).zip(sites.split(' ')).map(|(id, site)| {
        let place = site.trim_end_matches('*');
        NodeView { witness: site.ends_with('*'), ..node(id, &format!("/{place}"), "", place) }
    });
    nodes.collect()
}

fn placed(sites: &str, requirements: Requirements) -> Vec<NodeId> {
    place(&nodes(sites), &Loads::new(), requirements, &[]).expect("there are enough").nodes
}

#[test]
fn two_sites_with_rows_get_a_witness_at_a_third() {
    assert_eq!(placed("west west east east third*", WISH), ids(&[1, 3, 5]));
    assert_eq!(placed("west east third*", WISH), ids(&[1, 2, 3]));
    let five = Requirements { target: 5, ..WISH };
    assert_eq!(placed("west west east east third* third*", five), ids(&[1, 2, 3, 4, 5]));
}

#[test]
fn no_witness_is_placed_unless_it_adds_fault_tolerance() {
    assert_eq!(placed("west east north third*", WISH), ids(&[1, 2, 3]), "three sites have rows");
    assert_eq!(placed("west west west third*", WISH), ids(&[1, 2, 3]), "west is lost with all rows anyway");
    assert_eq!(placed("west east third*", Requirements { target: 1, min: 1, ..WISH }), ids(&[1]));
}

#[test]
fn a_witness_is_never_one_of_only_two_replicas() {
    let alone = place(&nodes("west third*"), &Loads::new(), WISH, &[]);
    assert!(matches!(alone, Err(NotPlaced::TooFew { needed: 2, left: 1, .. })), "{alone:?}");
}

#[test]
fn an_even_split_over_two_sites_warns_about_both() {
    let requirements = Requirements { target: 4, one_domain_is_fine: true, ..WISH };
    let warnings = place(&nodes("a a b b"), &Loads::new(), requirements, &[]).unwrap().warnings;
    let of_sites =
        warnings.iter().filter(|it| matches!(it, Warning::DomainIsFatal { level: Level::Site, .. }));
    assert_eq!(of_sites.count(), 2, "{warnings:?}");
}

#[test]
fn a_group_has_at_most_one_witness_and_only_if_no_site_holds_a_quorum() {
    let mut with = 0;
    for seed in 0..2_000 {
        let mut rng = TestRng(seed);
        let sites: Vec<&str> = (0..2 + rng.below(7)).map(|_| ["a", "b", "c", "w*"][rng.below(4)]).collect();
        let nodes = nodes(&sites.join(" "));
        let requirements =
            Requirements { target: 1 + rng.below(5), min: 1, one_domain_is_fine: true, ..WISH };
        let Ok(placed) = place(&nodes, &Loads::new(), requirements, &[]) else { continue };
        let chosen: Vec<&NodeView> = nodes.iter().filter(|node| placed.nodes.contains(&node.id)).collect();
        let witnesses = chosen.iter().filter(|node| node.witness).count();
        assert!(witnesses <= 1 && chosen.len() > 2 * witnesses, "seed {seed}: {placed:?} of {sites:?}");
        let rows = nodes.iter().filter(|node| !node.witness).count();
        let is_needed = rows < requirements.target
            || !placed
                .warnings
                .iter()
                .any(|it| matches!(it, Warning::DomainIsFatal { replicas, of, .. } if replicas * 2 > *of));
        assert!(witnesses == 0 || is_needed, "seed {seed}: {placed:?} of {sites:?}");
        with += witnesses;
    }
    assert!(with > 100, "{with}");
}

#[test]
fn a_witness_node_can_be_an_ordinary_catalog_voter() {
    assert_eq!(seed_tests::settled(&nodes("west west east east third*"), &ids(&[1])).len(), 5);
}

#[test]
fn a_joining_witness_replaces_a_sites_second_replica_and_never_leads() {
    let nodes = nodes("west west east third*");
    let (hubs, absent) = (vec![hub(1, Survive::Host, 3)], UnresponsiveNodes::default());
    let mut now = placement(1, 0, &ids(&[1, 2, 3]));
    let changing = BTreeSet::new();
    let placements = [now.clone()];
    let cluster =
        Cluster { nodes: &nodes, hubs: &hubs, placements: &placements, changing: &changing, absent: &absent };
    let moves = next_moves(cluster, 9).moves;
    assert!(moves.iter().any(|step| step.hub == HubId(1) && step.nodes.contains(&NodeId(4))), "{moves:?}");
    if let Some(last) = now.replicas.last_mut() {
        (last.replica, last.node) = (WITNESSES_FROM + 3, NodeId(4));
    }
    let group = (HubId(1), PartitionId(0));
    let leadership = Leadership {
        leaders: [(group, NodeId(4))].into(),
        fit: ids(&[1, 2, 4]).into_iter().collect(),
        is_calm: true,
        ..Leadership::default()
    };
    assert_eq!(leadership.hand_overs(&[now]), [HandOver { group, from: NodeId(4), to: NodeId(1) }]);
}
