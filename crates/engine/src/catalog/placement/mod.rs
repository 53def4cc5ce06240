//! Replica placement, as pure functions of the catalog's views.
//!
//! [`place`] chooses one partition's nodes or explains why it cannot. [`next_moves`] rebalances all
//! groups, the catalog included, as nodes join and leave. [`assess_tolerance`] reports which failures the
//! layout survives. `PlaceReplicas` and each group's leader execute the result.
//!
//! Candidates are nodes with spare capacity that the hub's policy allows. The rules, by priority:
//!
//! 1. A quorum survives the loss of one domain at the level that the hub must tolerate.
//! 2. No site holds a quorum.
//! 3. Replicas are spread evenly at each level, outermost first.
//! 4. Tie-breakers: a replica in the preferred leader domain, few moves, distinct upgrade domains,
//!    lightly loaded nodes.
//!
//! The first two hold if the topology allows. Only to satisfy them, one replica may be a witness,
//! which stores the log but no rows.

mod choose;
mod domains;
mod fault_tolerance;
mod leaders;
mod liveness;
mod moves;
mod refused;

use std::collections::BTreeMap;

use crate::catalog::{CATALOG, HubView, NodeState, NodeView, PlacementPolicy, PlacementView, Survive};
use crate::id::{HubId, NodeId, PartitionId};
use crate::mutants;

use choose::{Field, SearchGoal};
pub use domains::{Level, all_in_one, only_named};
pub use fault_tolerance::{DomainLoss, FaultTolerance, GroupTolerance, LevelTolerance, assess_tolerance};
pub use leaders::{HandOver, Leadership};
pub use liveness::{NodeLiveness, UnresponsiveNode, UnresponsiveNodes};
pub use moves::{
    Blocked, Cluster, Move, MoveCause, Plan, blocked_by, instead_of, is_short, next_moves, obstacle_to,
    shortfall_of, weakened_by,
};
pub use refused::{NotPlaced, RejectedCandidate, Warning, barred, warnings};

/// Maximum catalog voters. More slow its commits without making the quorum safer.
const SEEDS_MAX: usize = 9;
/// With fewer nodes the catalog has one voter, because two tolerate no failure.
const SEEDS_MIN: usize = 3;

/// Minimum nodes for replication, because two replicas tolerate no failure.
const THIRD: usize = 3;

/// A partition's placement requirements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Requirements<'a> {
    /// The failure level to tolerate.
    pub survive: Survive,
    /// The replica count, if there are enough nodes.
    pub target: usize,
    /// Placement fails below this count.
    pub min: usize,
    /// The operator accepts a single domain at the level to survive.
    pub one_domain_is_fine: bool,
    /// Constraints on fault domains.
    pub policy: &'a PlacementPolicy,
}

impl<'a> Requirements<'a> {
    /// The requirements of a hub's partitions.
    pub fn of(hub: &'a HubView) -> Self {
        let count = |number| usize::try_from(number).unwrap_or(usize::MAX);
        Self {
            survive: hub.survive,
            target: count(hub.replicas_target),
            min: count(hub.replicas_min),
            one_domain_is_fine: false,
            policy: &hub.placement,
        }
    }

    /// Every hub depends on a quorum of seed nodes, so they must tolerate the largest failure that any hub must.
    pub(crate) fn of_seeds(hubs: &[HubView]) -> Option<Self> {
        let is_wanted =
            |survive: &Survive| hubs.iter().any(|hub| hub.deleted.is_none() && hub.survive == *survive);
        let survive = [Survive::Region, Survive::Zone, Survive::Host].into_iter().find(is_wanted)?;
        Some(Self {
            survive,
            target: 0,
            min: 0,
            one_domain_is_fine: false,
            policy: PlacementPolicy::ANYWHERE,
        })
    }
}

/// How many replicas each node holds already.
pub type Loads = BTreeMap<NodeId, u32>;

/// Counts the replicas of each node.
pub fn loads(placements: &[PlacementView]) -> Loads {
    let mut loads = Loads::new();
    for replica in placements.iter().flat_map(|placement| &placement.replicas) {
        *loads.entry(replica.node).or_default() += 1;
    }
    loads
}

/// Where a partition's replicas should be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    /// The chosen nodes, in id order.
    pub nodes: Vec<NodeId>,
    /// The requirements that this layout misses.
    pub warnings: Vec<Warning>,
}

/// Chooses the nodes for one partition whose replicas are on `now`, or explains why it cannot be placed. `loads` must
/// exclude this partition.
pub fn place(
    nodes: &[NodeView],
    loads: &Loads,
    requirements: Requirements,
    now: &[NodeId],
) -> Result<Placed, NotPlaced> {
    let field = Field::new(nodes, loads, SearchGoal::of(requirements), now);
    let rejected = field.rejected(nodes, &UnresponsiveNodes::default());
    if !field.is_enough() {
        return Err(NotPlaced::TooFew {
            needed: requirements.min,
            of: nodes.len(),
            left: field.usable(),
            rejected,
        });
    }
    let level = Level::of(requirements.survive);
    if !requirements.one_domain_is_fine
        && let Some((domain, like)) = field.only_domain()
    {
        let (of, domain) = (nodes.len(), domain.to_owned());
        return Err(NotPlaced::OneDomain { level, domain, like: like.to_owned(), of, rejected });
    }
    let chosen = field.choose();
    let warnings = warnings(nodes, &field.nodes(&chosen), requirements);
    Ok(Placed { nodes: field.nodes(&chosen), warnings })
}

/// With fewer than three nodes, places a new hub's partitions on the catalog's node. They depend on the catalog anyway,
/// so losing the other node stops none of them. On `None`, use [`place`].
pub fn place_beside_catalog(
    nodes: &[NodeView],
    placements: &[PlacementView],
    requirements: Requirements,
) -> Option<NodeId> {
    home(nodes, placements).filter(|_| requirements.target >= THIRD && nodes.len() < THIRD)
}

/// The node with the catalog's only replica, if it may hold others.
fn home(nodes: &[NodeView], placements: &[PlacementView]) -> Option<NodeId> {
    let catalog = placements.iter().find(|placement| placement.hub == CATALOG)?;
    let [only] = &catalog.replicas[..] else { return None };
    let may_hold = |node: &&NodeView| node.state == NodeState::Active && !node.witness;
    nodes.iter().filter(may_hold).find(|node| node.id == only.node).map(|node| node.id)
}

/// The nodes that may vote on the catalog, and how many should.
///
/// An unresponsive node counts until it is replaced, but never justifies adding seed nodes.
fn seeds_field<'a>(
    nodes: &'a [NodeView],
    loads: &Loads,
    now: &[NodeId],
    absent: &UnresponsiveNodes,
) -> Field<'a> {
    let counts = |node: &&NodeView| node.state == NodeState::Active && !absent.is_replaced(node.id);
    let mut all: Vec<&NodeView> = nodes.iter().filter(counts).collect();
    // The label never costs the catalog its fault tolerance.
    let has_enough = all.iter().filter(|node| is_seed_eligible(node)).count() >= SEEDS_MIN;
    let is_eligible = |node: &NodeView| !has_enough || is_seed_eligible(node);
    all.retain(|node| is_eligible(node));
    let mut able = all.clone();
    able.retain(|node| absent.may_host(node.id, now.contains(&node.id)));
    let kept = able.iter().filter(|node| now.contains(&node.id)).count();
    let kept = if kept.is_multiple_of(2) { kept.saturating_sub(1) } else { kept };
    let levels = refused::levels(nodes);
    let most = |of: &[&NodeView]| levels.iter().filter_map(|level| seeds_that_survive(of, *level)).min();
    let target = match most(&all).zip(most(&able)) {
        Some((wanted, possible)) => wanted.min(possible.max(kept)),
        // Voters stay if no node can take over. A single voter is only for new clusters: three do not shrink to one
        // because of a drain, nor do two whose third is being rebuilt.
        None if able.is_empty() || (now.len() > 1 && nodes.len() >= SEEDS_MIN) => now.len(),
        None => 1,
    };
    // Sites have a rule of their own.
    let is_survived = |level: &Level| *level != Level::Site && seeds_that_survive(&all, *level).is_some();
    let outermost = levels.into_iter().rfind(is_survived);
    let level = outermost.unwrap_or(Level::Host);
    let sought = SearchGoal { level, target, min: 0, policy: None };
    Field::new(nodes, loads, sought, now).only_seeds(is_eligible).without_silent(absent)
}

fn is_seed_eligible(node: &NodeView) -> bool {
    node.labels.get("seed_eligible").is_none_or(|value| value != "false")
}

/// The largest odd number of these nodes, if any, that keeps a quorum after losing any one domain of a level. Every
/// smaller odd number down to three does too.
fn seeds_that_survive(nodes: &[&NodeView], level: Level) -> Option<usize> {
    let level = if mutants::active(mutants::SEEDS_COUNTED_BY_NODES) { Level::Host } else { level };
    let mut domains: BTreeMap<&str, usize> = BTreeMap::new();
    nodes.iter().for_each(|node| *domains.entry(level.domain(node)).or_default() += 1);
    // No site failure affects nodes without a site.
    let elsewhere = if level == Level::Site { domains.remove("").unwrap_or(0) } else { 0 };
    let capacity = |seeds: usize| domains.values().map(|size| (seeds / 2).min(*size)).sum::<usize>();
    (SEEDS_MIN..=SEEDS_MAX).rev().step_by(2).find(|seeds| elsewhere + capacity(*seeds) >= *seeds)
}

/// A group, for sets and maps.
type Group = (HubId, PartitionId);

#[cfg(test)]
mod seed_tests;
#[cfg(test)]
pub(super) mod tests;
#[cfg(test)]
mod witness_tests;
