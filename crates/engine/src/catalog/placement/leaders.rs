//! Chooses each partition's preferred leader.
//!
//! In order of priority: the operator's pin, the hub's owner site, a node that is not slow, the
//! preferred domain, the partition's share of the sites, the node with the fewest leaderships. The
//! last two rules wait for calm, and the last moves a few partitions at a time. Each balancing step reduces the imbalance, so balancing
//! terminates. The current leader performs the transfer (the node). The catalog leader moves only
//! off a slow node.

use std::collections::{BTreeMap, BTreeSet};

use crate::catalog::placement::Group;
use crate::catalog::{CATALOG, PlacementView};
use crate::id::{HubId, NodeId};

/// Load balancing moves one in this many of a hub's leaders at a time.
const ONE_IN: usize = 8;

/// The current leaders and the state of the candidates.
#[derive(Debug, Clone, Default)]
pub struct Leadership {
    /// Each group's current leader.
    pub leaders: BTreeMap<Group, NodeId>,
    /// Eligible nodes: reachable and not leaving.
    pub fit: BTreeSet<NodeId>,
    /// Nodes with a slow disk or links. A leader replies only after its own disk and another node have the entry.
    pub slow: BTreeSet<NodeId>,
    /// The nodes at each hub's owner site, if that site matters.
    pub at_owner: BTreeMap<HubId, BTreeSet<NodeId>>,
    /// The nodes in the domain where a hub prefers its leaders.
    pub preferred: BTreeMap<HubId, BTreeSet<NodeId>>,
    /// For a hub that works at every site, the nodes of the site that should lead each partition.
    pub spread: BTreeMap<Group, BTreeSet<NodeId>>,
    /// Leaders pinned by an operator.
    pub held: BTreeMap<Group, NodeId>,
    /// Balancing is allowed, because no leader has moved recently.
    pub is_calm: bool,
}

/// A partition that should be led by another of its replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HandOver {
    /// The group's hub and partition.
    pub group: Group,
    /// The current leader.
    pub from: NodeId,
    /// The preferred leader.
    pub to: NodeId,
}

/// How many partitions each node leads, per hub and in total.
#[derive(Debug, Default)]
struct LeaderCounts(BTreeMap<(Option<HubId>, NodeId), usize>);

impl LeaderCounts {
    fn of(&self, hub: HubId, node: NodeId) -> (usize, usize) {
        let count = |of| self.0.get(&(of, node)).copied().unwrap_or(0);
        (count(Some(hub)), count(None))
    }

    fn add(&mut self, hub: HubId, node: NodeId) {
        for of in [Some(hub), None] {
            *self.0.entry((of, node)).or_default() += 1;
        }
    }

    fn note(&mut self, step: HandOver) {
        for of in [Some(step.group.0), None] {
            self.0.entry((of, step.from)).and_modify(|count| *count -= 1);
        }
        self.add(step.group.0, step.to);
    }

    /// The improvement in balance, or `None`. Balance within the hub outranks overall balance.
    fn gain(&self, HandOver { group: (hub, _), from, to }: HandOver) -> Option<(usize, usize)> {
        let ((from_hub, from_all), (to_hub, to_all)) = (self.of(hub, from), self.of(hub, to));
        let of_hub = from_hub.checked_sub(to_hub + 1)?;
        let of_all = from_all.saturating_sub(to_all + 1);
        (of_hub + of_all > 0).then_some((of_hub, of_all))
    }
}

impl Leadership {
    /// The partitions that should be led elsewhere now.
    pub fn hand_overs(&self, placements: &[PlacementView]) -> Vec<HandOver> {
        let mut led = LeaderCounts::default();
        self.leaders.iter().for_each(|((hub, _), node)| led.add(*hub, *node));
        let mut steps: Vec<HandOver> = Vec::new();
        let mut unstable = BTreeSet::from([CATALOG]);
        for placement in placements {
            let group = (placement.hub, placement.partition);
            let Some(from) = self.leaders.get(&group).copied() else {
                unstable.insert(placement.hub);
                continue;
            };
            if placement.hub == CATALOG && !self.slow.contains(&from) {
                continue;
            }
            let choices = self.choices(placement);
            let best = choices.iter().copied().min_by_key(|node| (led.of(placement.hub, *node), *node));
            if let Some(to) = best.filter(|_| !choices.contains(&from)) {
                unstable.insert(placement.hub);
                led.note(HandOver { group, from, to });
                steps.push(HandOver { group, from, to });
            }
        }
        let mut stable: BTreeMap<HubId, Vec<&PlacementView>> = BTreeMap::new();
        for placement in
            placements.iter().filter(|placement| self.is_calm && !unstable.contains(&placement.hub))
        {
            stable.entry(placement.hub).or_default().push(placement);
        }
        for of_hub in stable.values() {
            steps.extend(self.even_out(of_hub, &mut led));
        }
        steps
    }

    /// The next transfers that balance one hub's leaders.
    fn even_out(&self, placements: &[&PlacementView], led: &mut LeaderCounts) -> Vec<HandOver> {
        let mut ways: Vec<HandOver> = placements.iter().flat_map(|placement| self.ways(placement)).collect();
        let best = || {
            let gains = ways.iter().filter_map(|way| Some((led.gain(*way)?, *way)));
            let (_, step) = gains.max_by_key(|(gain, _)| *gain)?;
            led.note(step);
            ways.retain(|way| way.group != step.group);
            Some(step)
        };
        std::iter::from_fn(best).take(placements.len().div_ceil(ONE_IN)).collect()
    }

    /// The preferred leader candidates of a partition; empty if no replica can lead.
    fn choices(&self, placement: &PlacementView) -> BTreeSet<NodeId> {
        let replicas = placement.replicas.iter().filter(|replica| !replica.is_witness());
        let replicas = replicas.map(|replica| replica.node);
        let fit: BTreeSet<NodeId> = replicas.filter(|node| self.fit.contains(node)).collect();
        let held = self.held.get(&(placement.hub, placement.partition));
        if let Some(held) = held.filter(|held| fit.contains(held)) {
            return [*held].into();
        }
        let quick = self.quick_majority(placement);
        let spread = self.spread.get(&(placement.hub, placement.partition)).filter(|_| self.is_calm);
        let preferences =
            [self.at_owner.get(&placement.hub), quick.as_ref(), self.preferred.get(&placement.hub), spread];
        preferences
            .into_iter()
            .flatten()
            .fold(fit, |fit, wanted| if fit.is_disjoint(wanted) { fit } else { &fit & wanted })
    }

    /// The nodes that can commit for a partition without the slow ones. If they are too few, any leader would wait.
    fn quick_majority(&self, placement: &PlacementView) -> Option<BTreeSet<NodeId>> {
        let nodes = placement.replicas.iter().map(|replica| replica.node);
        let quick: BTreeSet<NodeId> = nodes.filter(|node| !self.slow.contains(node)).collect();
        (2 * quick.len() > placement.replicas.len()).then_some(quick)
    }

    /// The possible leadership transfers of a partition.
    fn ways(&self, placement: &PlacementView) -> Vec<HandOver> {
        let group = (placement.hub, placement.partition);
        let Some(from) = self.leaders.get(&group).copied() else { return Vec::new() };
        let others = self.choices(placement).into_iter().filter(|node| *node != from);
        others.map(|to| HandOver { group, from, to }).collect()
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::indexing_slicing, reason = "a test fails by panicking")]

    use super::*;
    use crate::catalog::placement::tests::{TestRng, ids, placement};
    use crate::id::PartitionId;

    /// Two hubs with random replicas and leaders.
    fn random(rng: &mut TestRng, nodes: u64, partitions: u32) -> (Vec<PlacementView>, Leadership) {
        let all: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
        let mut placements = Vec::new();
        let mut leadership = Leadership {
            fit: all.iter().copied().filter(|_| rng.below(6) > 0).collect(),
            is_calm: true,
            ..Leadership::default()
        };
        for (hub, partition) in (1..=2).flat_map(|hub| (0..partitions).map(move |at| (hub, at))) {
            let begin = rng.below(all.len());
            let on: Vec<NodeId> = (0..3.min(all.len())).map(|at| all[(begin + at) % all.len()]).collect();
            let group = (HubId(hub), PartitionId(partition));
            leadership.leaders.insert(group, on[rng.below(on.len())]);
            if rng.below(5) == 0 {
                leadership.held.insert(group, on[rng.below(on.len())]);
            }
            placements.push(placement(hub, partition, &on));
        }
        if rng.below(2) == 0 {
            let site = all.iter().copied().filter(|_| rng.below(2) == 0).collect();
            leadership.at_owner.insert(HubId(1), site);
        }
        (placements, leadership)
    }

    /// Transfers leadership until balanced, and returns the count.
    fn settle(placements: &[PlacementView], leadership: &mut Leadership) -> usize {
        for count in 0..1_000 {
            let steps = leadership.hand_overs(placements);
            if steps.is_empty() {
                return count;
            }
            for HandOver { group, from, to } in steps {
                assert!(leadership.fit.contains(&to), "{to} cannot lead");
                assert_eq!(leadership.leaders.insert(group, to), Some(from));
            }
        }
        panic!("leader transfers do not terminate: {leadership:?}");
    }

    #[test]
    fn transfers_terminate_with_leaders_on_preferred_nodes() {
        for seed in 0..2_000 {
            let mut rng = TestRng(seed);
            let (nodes, partitions) = (1 + rng.below(7), 1 + rng.below(12));
            let (placements, mut leadership) =
                random(&mut rng, nodes.try_into().unwrap(), partitions.try_into().unwrap());
            settle(&placements, &mut leadership);
            for placement in &placements {
                let leader = leadership.leaders[&(placement.hub, placement.partition)];
                let choices = leadership.choices(placement);
                assert!(choices.is_empty() || choices.contains(&leader), "seed {seed}: {leadership:?}");
            }
        }
    }

    #[test]
    fn leaders_on_one_node_are_rebalanced_one_at_a_time() {
        let placements: Vec<PlacementView> = (0..8).map(|at| placement(1, at, &ids(&[1, 2, 3]))).collect();
        let groups = placements.iter().map(|placement| (placement.hub, placement.partition));
        let mut leadership = Leadership {
            leaders: groups.map(|group| (group, NodeId(1))).collect(),
            fit: ids(&[1, 2, 3]).into_iter().collect(),
            ..Leadership::default()
        };
        assert_eq!(leadership.hand_overs(&placements), [], "not before it is stable");
        leadership.is_calm = true;
        assert_eq!(leadership.hand_overs(&placements).len(), 1);
        assert_eq!(settle(&placements, &mut leadership), 5);
        let count = |node| leadership.leaders.values().filter(|leader| **leader == NodeId(node)).count();
        let mut counts = [count(1), count(2), count(3)];
        counts.sort_unstable();
        assert_eq!(counts, [2, 3, 3]);
    }

    #[test]
    fn a_returning_node_regains_its_share_of_leaders_in_three_rounds() {
        let placements: Vec<PlacementView> = (0..300).map(|at| placement(1, at, &ids(&[1, 2, 3]))).collect();
        let groups = placements.iter().map(|placement| (placement.hub, placement.partition));
        let mut leadership = Leadership {
            leaders: groups.zip(ids(&[1, 2]).into_iter().cycle()).collect(),
            fit: ids(&[1, 2, 3]).into_iter().collect(),
            is_calm: true,
            ..Leadership::default()
        };
        assert_eq!(settle(&placements, &mut leadership), 3);
        assert_eq!(leadership.leaders.values().filter(|leader| **leader == NodeId(3)).count(), 100);
    }

    #[test]
    fn a_slow_preferred_node_leads_only_if_pinned_or_most_nodes_are_slow() {
        let placed = placement(1, 0, &ids(&[1, 2, 3]));
        let choices = |slow: &[u64], held: Option<u64>| {
            let leadership = Leadership {
                fit: ids(&[1, 2, 3]).into_iter().collect(),
                slow: ids(slow).into_iter().collect(),
                preferred: [(placed.hub, [NodeId(1)].into())].into(),
                held: held.map(|node| ((placed.hub, placed.partition), NodeId(node))).into_iter().collect(),
                ..Leadership::default()
            };
            Vec::from_iter(leadership.choices(&placed))
        };
        assert_eq!(choices(&[1], None), ids(&[2, 3]));
        assert_eq!(choices(&[2], None), ids(&[1]));
        assert_eq!(choices(&[1, 2], None), ids(&[1]));
        assert_eq!(choices(&[1], Some(1)), ids(&[1]));
    }

    #[test]
    fn the_catalog_leader_moves_only_from_a_slow_node_to_a_fast_quorum() {
        for (slow, leader) in [(&[][..], 1), (&[1], 2), (&[1, 2], 1)] {
            let group = (CATALOG, PartitionId(0));
            let mut leadership = Leadership {
                leaders: [(group, NodeId(1)), ((HubId(1), PartitionId(0)), NodeId(1))].into(),
                fit: ids(&[1, 2, 3]).into_iter().collect(),
                slow: ids(slow).into_iter().collect(),
                is_calm: true,
                ..Leadership::default()
            };
            settle(&[placement(CATALOG.0, 0, &ids(&[1, 2, 3]))], &mut leadership);
            assert_eq!(leadership.leaders[&group], NodeId(leader), "{slow:?}");
        }
    }

    #[test]
    fn hubs_of_one_partition_do_not_all_have_the_same_leader() {
        let placements: Vec<PlacementView> = (1..=6).map(|hub| placement(hub, 0, &ids(&[1, 2, 3]))).collect();
        let groups = placements.iter().map(|placement| (placement.hub, placement.partition));
        let mut leadership = Leadership {
            leaders: groups.map(|group| (group, NodeId(1))).collect(),
            fit: ids(&[1, 2, 3]).into_iter().collect(),
            is_calm: true,
            ..Leadership::default()
        };
        settle(&placements, &mut leadership);
        for node in 1..=3 {
            assert_eq!(leadership.leaders.values().filter(|leader| **leader == NodeId(node)).count(), 2);
        }
    }
}
