//! Fault-tolerance analysis: which failures a layout survives, and each group's margin to quorum
//! loss.
//!
//! A group survives while a quorum of its replicas is up. Pairs of domains are taken from one
//! level. A group has at most nine replicas and only their domains matter, so the cost is
//! independent of the total number of domains.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::catalog::placement::domains::Level;
use crate::catalog::placement::refused::{is_fatal, levels};
use crate::catalog::placement::{Group, Loads, barred, loads};
use crate::catalog::{HubView, NodeState, NodeView, PlacementView, hubs_by_id};
use crate::id::{HubId, NodeId, PartitionId};

/// Maximum domain pairs listed by name. All pairs are counted.
const PAIRS_NAMED_MAX: usize = 20;

/// What a layout survives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultTolerance {
    /// Every group, closest to quorum loss first.
    pub groups: Vec<GroupTolerance>,
    /// From single nodes to the outermost domains; then sites.
    pub levels: Vec<LevelTolerance>,
}

/// A group's margin to quorum loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupTolerance {
    /// The partition's hub; 0 for the catalog.
    pub hub: HubId,
    /// The partition's number within its hub.
    pub partition: PartitionId,
    /// How many replicas it has.
    pub replicas: usize,
    /// The fewest further node failures that lose the quorum; 0 if it is already lost.
    pub losses: usize,
}

/// The impact of losing domains at one level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LevelTolerance {
    /// The analysed level.
    pub level: Level,
    /// The impact of losing each domain alone.
    pub domains: Vec<DomainLoss>,
    /// How many pairs of domains there are.
    pub pairs: usize,
    /// How many pairs can be lost with every group keeping its quorum.
    pub pairs_survived: usize,
    /// Pairs that stop a group although neither does alone; the first 20.
    pub fatal_pairs: Vec<(String, String)>,
}

/// The impact of losing one domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomainLoss {
    /// Its name; empty for nodes that specify none.
    pub domain: String,
    /// Number of nodes lost.
    pub nodes: usize,
    /// Number of replicas lost.
    pub replicas: usize,
    /// The groups that lose their quorum.
    pub stops: Vec<(HubId, PartitionId)>,
    /// Whether all lost replicas fit on other nodes that their hubs' policies allow.
    pub fits_elsewhere: bool,
}

/// What the layout survives while these nodes are down.
pub fn assess_tolerance(
    nodes: &[NodeView],
    hubs: &[HubView],
    placements: &[PlacementView],
    down: &BTreeSet<NodeId>,
) -> FaultTolerance {
    let lost = |placement: &PlacementView| {
        placement.replicas.iter().filter(|replica| down.contains(&replica.node)).count()
    };
    let mut groups: Vec<GroupTolerance> = placements
        .iter()
        .map(|placement| {
            let replicas = placement.replicas.len();
            let losses = (replicas - lost(placement)).saturating_sub(replicas / 2);
            GroupTolerance { hub: placement.hub, partition: placement.partition, replicas, losses }
        })
        .collect();
    groups.sort_by_key(|group| (group.losses, group.hub, group.partition));
    let survives = |placement: &&PlacementView| !is_fatal(lost(placement), placement.replicas.len());
    let living: Vec<(&PlacementView, usize)> =
        placements.iter().filter(survives).map(|placement| (placement, lost(placement))).collect();
    let is_free = |node: &&NodeView| node.state == NodeState::Active && !down.contains(&node.id);
    let spare = Spare {
        nodes: nodes.iter().filter(is_free).collect(),
        hubs: hubs_by_id(hubs),
        loads: loads(placements),
    };
    let levels =
        levels(nodes).into_iter().map(|level| of_level(level, nodes, &living, down, &spare)).collect();
    FaultTolerance { groups, levels }
}

/// Where lost replicas could go.
struct Spare<'a> {
    nodes: Vec<&'a NodeView>,
    hubs: BTreeMap<HubId, &'a HubView>,
    loads: Loads,
}

impl Spare<'_> {
    /// Whether these groups fit outside a domain, each taking the nodes with the most spare
    /// capacity.
    fn suffices(&self, groups: &[&PlacementView], level: Level, lost: &str) -> bool {
        let mut loads = self.loads.clone();
        let left: Vec<&NodeView> =
            self.nodes.iter().copied().filter(|node| level.domain(node) != lost).collect();
        groups.iter().all(|placement| {
            let now: Vec<NodeId> = placement.replicas.iter().map(|replica| replica.node).collect();
            let hub = self.hubs.get(&placement.hub);
            let may_hold =
                |node: &&NodeView| hub.is_none_or(|hub| barred(node, &hub.placement, &loads, &now).is_none());
            let (stay, mut others): (Vec<&NodeView>, Vec<&NodeView>) =
                left.iter().copied().filter(may_hold).partition(|node| now.contains(&node.id));
            let capacity = |node: &NodeView| node.spare_capacity(loads.get(&node.id).copied().unwrap_or(0));
            others.sort_by_cached_key(|node| Reverse(capacity(node)));
            let come = others.get(..now.len() - stay.len());
            come.into_iter().flatten().for_each(|node| *loads.entry(node.id).or_default() += 1);
            come.is_some()
        })
    }
}

fn of_level(
    level: Level,
    nodes: &[NodeView],
    living: &[(&PlacementView, usize)],
    down: &BTreeSet<NodeId>,
    spare: &Spare<'_>,
) -> LevelTolerance {
    let is_named = |node: &&NodeView| level != Level::Site || !node.site.is_empty();
    let domains: BTreeMap<NodeId, &str> =
        nodes.iter().filter(is_named).map(|node| (node.id, level.domain(node))).collect();
    let mut losses: BTreeMap<&str, DomainLoss> = BTreeMap::new();
    for domain in domains.values() {
        let loss = losses.entry(*domain).or_insert_with(|| DomainLoss {
            domain: (*domain).to_owned(),
            nodes: 0,
            replicas: 0,
            stops: Vec::new(),
            fits_elsewhere: true,
        });
        loss.nodes += 1;
    }
    let mut hit: BTreeMap<&str, Vec<&PlacementView>> = BTreeMap::new();
    let mut pairs: BTreeMap<(&str, &str), BTreeSet<Group>> = BTreeMap::new();
    for (placement, lost) in living {
        let of = placement.replicas.len();
        let group = (placement.hub, placement.partition);
        let counts: Vec<(&str, usize)> = counts(placement, &domains, down).into_iter().collect();
        for (at, (domain, count)) in counts.iter().enumerate() {
            if let Some(loss) = losses.get_mut(domain) {
                loss.replicas += count;
                hit.entry(domain).or_default().push(placement);
                if is_fatal(lost + count, of) {
                    loss.stops.push(group);
                }
            }
            for (other, more) in counts.iter().skip(at + 1) {
                if is_fatal(lost + count + more, of) {
                    pairs.entry((domain, other)).or_default().insert(group);
                }
            }
        }
    }
    for (domain, loss) in &mut losses {
        loss.fits_elsewhere = hit.get(domain).is_none_or(|groups| spare.suffices(groups, level, domain));
    }
    summed(level, losses, &pairs)
}

/// How many live replicas of a group are in each domain.
fn counts<'a>(
    placement: &PlacementView,
    domains: &BTreeMap<NodeId, &'a str>,
    down: &BTreeSet<NodeId>,
) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    for replica in placement.replicas.iter().filter(|replica| !down.contains(&replica.node)) {
        if let Some(domain) = domains.get(&replica.node) {
            *counts.entry(*domain).or_default() += 1;
        }
    }
    counts
}

fn summed(
    level: Level,
    losses: BTreeMap<&str, DomainLoss>,
    pairs: &BTreeMap<(&str, &str), BTreeSet<Group>>,
) -> LevelTolerance {
    let is_alone_fatal = |domain: &str| losses.get(domain).is_some_and(|loss| !loss.stops.is_empty());
    let both = pairs.keys().filter(|(a, b)| !is_alone_fatal(a) && !is_alone_fatal(b));
    let fatal_pairs: Vec<(String, String)> = both.map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect();
    let of = |domains: usize| domains * domains.saturating_sub(1) / 2;
    let harmless = losses.values().filter(|loss| loss.stops.is_empty()).count();
    LevelTolerance {
        level,
        pairs: of(losses.len()),
        pairs_survived: of(harmless) - fatal_pairs.len(),
        fatal_pairs: fatal_pairs.into_iter().take(PAIRS_NAMED_MAX).collect(),
        domains: losses.into_values().collect(),
    }
}
