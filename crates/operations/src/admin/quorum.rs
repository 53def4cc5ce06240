//! Quorum analysis, including joint configurations.
//!
//! During a membership change a partition needs a quorum of both the old and the new voters. The catalog does
//! not record the node of a voter that is no longer placed, and that voter is often the one that failed, so
//! the analysis does not count on it.

use std::collections::{BTreeMap, BTreeSet};

use engine::catalog::placement::{FaultTolerance, assess_tolerance};
use engine::catalog::{CATALOG, PlacementView, ReplicaView};
use engine::id::{HubId, NodeId, PartitionId};
use node::catalog::layout::Layout;

type Group = (HubId, PartitionId);

/// Placeholder node for a voter that is no longer placed. No real node has this ID.
const UNKNOWN_NODE: NodeId = NodeId(0);

/// How certain it is that a Raft group has lost quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumLoss {
    /// It has quorum only if voters that are no longer placed are alive.
    Possible,
    /// It has no quorum even with those voters.
    Certain,
}

/// The voter sets that each need a quorum. If the voters are unknown, assumes all placed replicas.
fn voter_sets(layout: &Layout, placement: &PlacementView) -> Vec<PlacementView> {
    let group = (placement.hub, placement.partition);
    let located = |voter: &u64| {
        let placed = placement.replicas.iter().find(|it| it.replica == *voter);
        placed.copied().unwrap_or(ReplicaView { replica: *voter, node: UNKNOWN_NODE })
    };
    let of = |voters: &[u64]| PlacementView {
        replicas: voters.iter().map(located).collect(),
        ..placement.clone()
    };
    let mut voter_sets = match (layout.joint.get(&group), layout.voters.get(&group)) {
        (Some(halves), _) => halves.iter().map(|half| of(half.as_slice())).collect(),
        (None, Some(voters)) => vec![of(voters.as_slice())],
        (None, None) => vec![placement.clone()],
    };
    // Node leases need a quorum of seed nodes, and a node is a seed node as soon as the catalog is placed on
    // it.
    let is_placed = |set: &PlacementView| {
        set.replicas.len() == placement.replicas.len()
            && set.replicas.iter().all(|it| it.node != UNKNOWN_NODE)
    };
    if placement.hub == CATALOG && !voter_sets.iter().any(is_placed) {
        voter_sets.push(placement.clone());
    }
    voter_sets
}

/// The voting replicas, including an outgoing one whose replacement is not yet a voter.
pub fn with_leaving(layout: &Layout) -> Vec<PlacementView> {
    let mut placements = voting(layout);
    for (now, placed) in placements.iter_mut().zip(&layout.placements) {
        if now.replicas.len() < placed.replicas.len() {
            now.replicas.extend(leaving(layout, placed));
        }
    }
    placements
}

/// An outgoing voter, assumed to be on the node that the partition left last. `None` if any node it might be
/// on is unresponsive.
fn leaving(layout: &Layout, placement: &PlacementView) -> Option<ReplicaView> {
    let mut nodes = placement.replicas.iter().map(|it| it.node).chain(placement.left.iter().copied());
    if nodes.any(|node| layout.absent.is_silent(node)) {
        return None;
    }
    let voters = layout.voters.get(&(placement.hub, placement.partition))?;
    let replica = voters.iter().find(|voter| placement.replicas.iter().all(|it| it.replica != **voter))?;
    Some(ReplicaView { replica: *replica, node: *placement.left.first()? })
}

/// Finds groups that lack quorum during a membership change.
pub fn quorum_losses(layout: &Layout) -> BTreeMap<Group, QuorumLoss> {
    let mut changing: Vec<PlacementView> = Vec::new();
    for placement in &layout.placements {
        let needed = voter_sets(layout, placement);
        if needed.len() > 1 || needed.iter().flat_map(|set| &set.replicas).any(|it| it.node == UNKNOWN_NODE) {
            changing.extend(needed);
        }
    }
    let silent: BTreeSet<NodeId> = layout.absent.nodes.keys().copied().collect();
    let mut found = BTreeMap::new();
    for (down, lack) in [(unavailable_nodes(layout), QuorumLoss::Possible), (silent, QuorumLoss::Certain)] {
        for group in assess_tolerance(&[], &[], &changing, &down).groups {
            if group.losses == 0 {
                found.insert((group.hub, group.partition), lack);
            }
        }
    }
    found
}

fn unavailable_nodes(layout: &Layout) -> BTreeSet<NodeId> {
    layout.absent.nodes.keys().copied().chain([UNKNOWN_NODE]).collect()
}

/// Hubs whose tolerance may be overstated, because their voters are unknown or changing.
pub(crate) fn unsure(layout: &Layout) -> BTreeSet<HubId> {
    let is_sure = |placement: &PlacementView| {
        let group = (placement.hub, placement.partition);
        let is_placed = |voter: &u64| placement.replicas.iter().any(|replica| replica.replica == *voter);
        let are_placed = layout.voters.get(&group).is_some_and(|voters| voters.iter().all(is_placed));
        layout.nodes.is_empty() || (are_placed && !layout.joint.contains_key(&group))
    };
    layout.placements.iter().filter(|placement| !is_sure(placement)).map(|placement| placement.hub).collect()
}

/// The hubs with a partition that has no quorum without these nodes, and the catalog if it has none.
pub(crate) fn stopped_by(layout: &Layout, lost: &BTreeSet<NodeId>) -> BTreeSet<HubId> {
    let down = &(&unavailable_nodes(layout) | &layout.absent.full) | lost;
    let needed: Vec<PlacementView> = layout.placements.iter().flat_map(|it| voter_sets(layout, it)).collect();
    let groups = assess_tolerance(&[], &[], &needed, &down).groups;
    groups.into_iter().filter(|group| group.losses == 0).map(|group| group.hub).collect()
}

/// Computes fault tolerance. A loss is tolerated only if every voter set keeps a quorum of placed replicas.
pub fn fault_tolerance(layout: &Layout) -> FaultTolerance {
    let (mut down, mut lacks) = (unavailable_nodes(layout), quorum_losses(layout));
    // A replica on a full disk acknowledges nothing.
    down.extend(&layout.absent.full);
    let needed: Vec<PlacementView> = layout.placements.iter().flat_map(|it| voter_sets(layout, it)).collect();
    let of_sets = assess_tolerance(&layout.nodes, &layout.hubs, &needed, &down);
    // Count replicas and capacity separately, so that none is counted in two sets.
    let mut seen = assess_tolerance(&layout.nodes, &layout.hubs, &voting(layout), &down);
    for group in &mut seen.groups {
        if lacks.get(&(group.hub, group.partition)) == Some(&QuorumLoss::Certain) {
            group.losses = 0;
        }
    }
    // Without the catalog's quorum every node stops serving, so no failure counts as tolerated.
    let lost = seen.groups.iter().find(|group| group.hub == CATALOG && group.losses == 0);
    lacks.extend(lost.map(|group| ((group.hub, group.partition), QuorumLoss::Certain)));
    for (level, judged) in seen.levels.iter_mut().zip(of_sets.levels) {
        // An indispensable voter on an unknown node could be in any domain.
        for (loss, fatal) in level.domains.iter_mut().zip(judged.domains) {
            let stops: BTreeSet<Group> = fatal.stops.into_iter().chain(lacks.keys().copied()).collect();
            loss.stops = stops.into_iter().collect();
        }
        level.pairs_survived = if lacks.is_empty() { judged.pairs_survived } else { 0 };
        level.fatal_pairs = if lacks.is_empty() { judged.fatal_pairs } else { Vec::new() };
    }
    seen
}
/// Placements without known learners, which add no fault tolerance.
pub fn voting(layout: &Layout) -> Vec<PlacementView> {
    let mut placements = layout.placements.clone();
    for placement in &mut placements {
        if let Some(voters) = layout.voters.get(&(placement.hub, placement.partition)) {
            placement.replicas.retain(|replica| voters.contains(&replica.replica));
        }
    }
    placements
}
