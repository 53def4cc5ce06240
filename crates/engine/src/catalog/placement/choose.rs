//! Placement search: picks nodes greedily by cost, then swaps nodes while that lowers the cost.
//!
//! On the fault-domain tree alone, a choice that no single swap improves is optimal. If sites cut
//! across the tree, the search also tries double swaps.

use std::collections::{BTreeMap, BTreeSet};

use crate::catalog::placement::domains::{self, LEVELS_MAX, Level, prefix};
use crate::catalog::placement::refused::{RejectedCandidate, barred};
use crate::catalog::placement::{Loads, Requirements, UnresponsiveNodes};
use crate::catalog::{NodeState, NodeView, PlacementPolicy};
use crate::id::NodeId;
use crate::mutants;

/// The requirements of a search.
#[derive(Debug, Clone, Copy)]
pub(super) struct SearchGoal<'a> {
    /// The level at which the loss of one domain must be tolerated.
    pub(super) level: Level,
    pub(super) target: usize,
    /// With fewer nodes than this nothing is moved.
    pub(super) min: usize,
    /// `None` for the catalog, which is small and ignores capacity limits.
    pub(super) policy: Option<&'a PlacementPolicy>,
}

impl<'a> SearchGoal<'a> {
    pub(super) fn of(requirements: Requirements<'a>) -> Self {
        Self {
            level: Level::of(requirements.survive),
            target: requirements.target,
            min: requirements.min,
            policy: Some(requirements.policy),
        }
    }
}

/// The cost of a choice, compared lexicographically.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cost {
    pub(super) hard: HardViolations,
    soft: [usize; 2],
    load: usize,
}

/// A choice's violations of the hard rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HardViolations {
    /// Witnesses that add no fault tolerance: one of the next two rules fails anyway, or there are only two replicas.
    idle_witnesses: usize,
    /// Excess replicas in domains whose loss must leave a quorum.
    pub(super) majority: usize,
    /// Excess replicas in sites, none of which should hold a quorum.
    pub(super) site: usize,
    /// A witness costs one copy of the rows.
    witnesses: usize,
    /// Pairs of replicas that share a domain, per level, outermost first. An even spread minimises it.
    spread: [usize; LEVELS_MAX],
    /// No replica is in the preferred leader domain. This justifies a move, but ranks below the fields above.
    lacks_preferred: bool,
    /// Pairs of seed nodes that share an upgrade domain. For a hub's replicas, this justifies no move.
    seed_upgrades: usize,
}

#[derive(Debug)]
struct Candidate<'a> {
    node: &'a NodeView,
    place: Place,
    is_kept: bool,
    load: u32,
}

/// The node attributes that the rules use. Nodes with the same place differ only in the replicas that they hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    levels: [usize; LEVELS_MAX],
    /// `None` if only node loss must be tolerated, since a node has at most one replica.
    survive: Option<usize>,
    site: Option<usize>,
    upgrade: Option<usize>,
    /// Stores only the log of hub partitions, but the full catalog, which is small.
    is_witness: bool,
}

/// The nodes to choose from, and how many to choose.
#[derive(Debug)]
pub(super) struct Field<'a> {
    /// Invariant: nodes with the same place are adjacent, best first.
    candidates: Vec<Candidate<'a>>,
    level: Level,
    /// Segments in the longest path.
    depth: usize,
    target: usize,
    /// The target, capped by the available nodes.
    count: usize,
    min: usize,
    kept: usize,
    is_catalog: bool,
    silent: BTreeSet<NodeId>,
    /// Active nodes that are ineligible, and why.
    barred: BTreeMap<NodeId, &'static str>,
    /// Nodes in the preferred leader domain.
    preferred: BTreeSet<NodeId>,
}

impl<'a> Field<'a> {
    pub(super) fn new(nodes: &'a [NodeView], loads: &Loads, sought: SearchGoal, now: &[NodeId]) -> Self {
        let SearchGoal { level, target, min, policy } = sought;
        let (mut others, mut preferred) = (BTreeMap::new(), BTreeSet::new());
        let mut names: BTreeMap<(usize, &str), usize> = BTreeMap::new();
        let mut candidates: Vec<Candidate<'a>> = Vec::new();
        for node in nodes.iter().filter(|node| node.state == NodeState::Active) {
            let load = loads.get(&node.id).copied().unwrap_or(0);
            let is_kept = now.contains(&node.id);
            if let Some(why) = policy.and_then(|policy| barred(node, policy, loads, now)) {
                others.insert(node.id, why);
                continue;
            }
            preferred.extend(policy.filter(|policy| policy.prefers(node)).map(|_| node.id));
            // The kind keeps equal names of different kinds distinct.
            let mut number = |kind: usize, name: &'a str| {
                let next = names.len();
                *names.entry((kind, name)).or_insert(next)
            };
            let path = if mutants::active(mutants::DOMAINS_IGNORED) { "" } else { &node.fault_domain };
            let mut named = |kind: usize, name: &'a str| (!name.is_empty()).then(|| number(kind, name));
            let place = Place {
                site: named(LEVELS_MAX, &node.site),
                upgrade: named(LEVELS_MAX + 1, &node.upgrade_domain),
                survive: (level != Level::Host).then(|| number(LEVELS_MAX + 2, level.domain(node))),
                levels: std::array::from_fn(|depth| number(depth, prefix(path, depth + 1))),
                is_witness: node.witness && policy.is_some(),
            };
            candidates.push(Candidate { node, place, is_kept, load });
        }
        candidates.sort_by_key(|it| (it.place, !it.is_kept, it.load, it.node.id));
        let kept = candidates.iter().filter(|candidate| candidate.is_kept).count();
        let count = target.min(usable(&candidates));
        let depth = domains::depth(nodes);
        Self {
            candidates,
            level,
            depth,
            target,
            count,
            min,
            kept,
            is_catalog: policy.is_none(),
            silent: BTreeSet::new(),
            barred: others,
            preferred,
        }
    }

    /// Excludes unresponsive and full nodes, except where they may keep a replica.
    pub(super) fn without_silent(mut self, absent: &UnresponsiveNodes) -> Self {
        let others = self.candidates.iter().filter(|it| !it.is_kept);
        self.barred.extend(others.filter_map(|it| Some((it.node.id, absent.bars(it.node.id)?))));
        self.candidates.retain(|it| absent.may_host(it.node.id, it.is_kept));
        self.silent = absent.nodes.keys().copied().collect();
        self.count = self.target.min(usable(&self.candidates));
        self.kept = self.candidates.iter().filter(|candidate| candidate.is_kept).count();
        self
    }

    /// Excludes nodes that may not be seed nodes, even current ones. Call it before [`Self::without_silent`].
    pub(super) fn only_seeds(mut self, is_eligible: impl Fn(&NodeView) -> bool) -> Self {
        let others = self.candidates.iter().filter(|it| !is_eligible(it.node));
        self.barred.extend(others.map(|it| (it.node.id, "not eligible as a seed node")));
        self.candidates.retain(|it| is_eligible(it.node));
        self
    }

    /// Excludes these nodes, unless they are already chosen.
    pub(super) fn without(mut self, nodes: &[NodeId]) -> Self {
        self.candidates.retain(|it| it.is_kept || !nodes.contains(&it.node.id));
        self
    }

    /// The nodes that may not be chosen.
    pub(super) fn rejected(&self, nodes: &[NodeView], absent: &UnresponsiveNodes) -> Vec<RejectedCandidate> {
        let others = nodes.iter().filter_map(|node| {
            let is = match node.state {
                NodeState::Active if absent.is_silent(node.id) => "silent",
                NodeState::Active => self.barred.get(&node.id)?,
                NodeState::Draining => "draining",
                NodeState::Removed => "removed",
            };
            Some(RejectedCandidate { node: node.name.clone(), is })
        });
        others.collect()
    }

    /// How many nodes there are to choose from.
    pub(super) fn len(&self) -> usize {
        self.candidates.len()
    }

    /// How many candidates can be chosen together.
    pub(super) fn usable(&self) -> usize {
        usable(&self.candidates)
    }

    /// How many nodes to choose.
    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Whether there are enough nodes for the minimum replica count.
    pub(super) fn is_enough(&self) -> bool {
        self.usable() >= self.min
    }

    /// The replica count, given enough nodes.
    pub(super) fn target(&self) -> usize {
        self.target
    }

    /// If all nodes share one domain at the tolerated level, returns its name and one of its nodes.
    pub(super) fn only_domain(&self) -> Option<(&str, &str)> {
        let first = self.candidates.first()?;
        let is_alone = match first.place.survive {
            None => self.len() == 1,
            domain => self.candidates.iter().all(|other| other.place.survive == domain),
        };
        is_alone.then(|| (self.level.domain(first.node), first.node.name.as_str()))
    }

    /// Maps node ids to candidate indexes.
    pub(super) fn places(&self, nodes: &[NodeId]) -> Vec<usize> {
        let is_selected = |candidate: &Candidate<'_>| nodes.contains(&candidate.node.id);
        (0..self.len()).filter(|at| self.candidates.get(*at).is_some_and(is_selected)).collect()
    }

    /// Maps candidate indexes to sorted node ids.
    pub(super) fn nodes(&self, chosen: &[usize]) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.of(chosen).map(|candidate| candidate.node.id).collect();
        nodes.sort_unstable();
        nodes
    }

    /// The cheapest choice.
    pub(super) fn choose(&self) -> Vec<usize> {
        let mut chosen = Vec::new();
        while chosen.len() < self.count
            && let Some(next) = self.added(&chosen)
        {
            chosen = next;
        }
        while let Some(next) = self.exchanged(&chosen).or_else(|| self.exchanged_twice(&chosen)) {
            chosen = next;
        }
        chosen
    }

    /// Adds the cheapest candidate.
    pub(super) fn added(&self, chosen: &[usize]) -> Option<Vec<usize>> {
        let with = |at| chosen.iter().copied().chain([at]).collect::<Vec<usize>>();
        self.open(chosen).map(with).min_by_key(|next| self.cost(next))
    }

    /// Drops the least useful node, preferring an unresponsive one.
    pub(super) fn dropped(&self, chosen: &[usize]) -> Option<Vec<usize>> {
        let silent = |next: &[usize]| self.of(next).filter(|it| self.silent.contains(&it.node.id)).count();
        chosen.iter().map(|out| without(chosen, *out)).min_by_key(|next| (silent(next), self.cost(next)))
    }

    /// Applies the best single swap, if it lowers the cost.
    pub(super) fn exchanged(&self, chosen: &[usize]) -> Option<Vec<usize>> {
        let best = chosen.iter().filter_map(|out| {
            let rest = without(chosen, *out);
            // This may add the removed candidate back, at the same cost.
            self.added(&rest)
        });
        let best = best.min_by_key(|next| self.cost(next))?;
        (self.cost(&best) < self.cost(chosen)).then_some(best)
    }

    /// Tries a double swap to fix a site with too many replicas.
    fn exchanged_twice(&self, chosen: &[usize]) -> Option<Vec<usize>> {
        let cost = self.cost(chosen);
        if cost.hard.site == 0 {
            return None;
        }
        let pairs = chosen.iter().flat_map(|a| chosen.iter().filter(move |b| a < *b).map(move |b| (a, b)));
        let rests = pairs.map(|(a, b)| without(&without(chosen, *a), *b));
        let firsts = rests.flat_map(|rest| {
            let with = |at| rest.iter().copied().chain([at]).collect::<Vec<usize>>();
            self.open(&rest).map(with).collect::<Vec<Vec<usize>>>()
        });
        let best = firsts.filter_map(|first| self.added(&first)).min_by_key(|next| self.cost(next))?;
        (self.cost(&best) < cost).then_some(best)
    }

    pub(super) fn cost(&self, chosen: &[usize]) -> Cost {
        let spread = |depth: usize| {
            let level = |place: &Place| place.levels.get(depth).copied();
            if depth < self.depth { pairs(&self.runs(chosen, level)) } else { 0 }
        };
        let moves = self.kept - self.of(chosen).filter(|candidate| candidate.is_kept).count();
        let upgrades = self.upgrades(chosen);
        let majority = above(&self.runs(chosen, |place| place.survive), self.count.saturating_sub(1) / 2);
        let site = above(&self.runs(chosen, |place| place.site), self.count / 2);
        let witnesses = usize::from(self.has_witness(chosen));
        let is_idle = majority + site > 0 || self.count <= 2;
        Cost {
            hard: HardViolations {
                idle_witnesses: if is_idle { witnesses } else { 0 },
                majority,
                site,
                witnesses,
                spread: std::array::from_fn(spread),
                lacks_preferred: !self.of(chosen).any(|it| self.preferred.contains(&it.node.id)),
                seed_upgrades: if self.is_catalog { upgrades } else { 0 },
            },
            soft: [moves, upgrades],
            load: self.of(chosen).filter_map(|candidate| usize::try_from(candidate.load).ok()).sum(),
        }
    }

    /// Pairs of replicas in one upgrade domain.
    pub(super) fn upgrades(&self, chosen: &[usize]) -> usize {
        pairs(&self.runs(chosen, |place| place.upgrade))
    }

    /// Counts the chosen nodes per domain, ignoring those without one.
    fn runs(&self, chosen: &[usize], domain: impl Fn(&Place) -> Option<usize>) -> Vec<usize> {
        let mut names: Vec<usize> =
            self.of(chosen).filter_map(|candidate| domain(&candidate.place)).collect();
        names.sort_unstable();
        names.chunk_by(|a, b| a == b).map(<[usize]>::len).collect()
    }

    fn has_witness(&self, chosen: &[usize]) -> bool {
        self.of(chosen).any(|candidate| candidate.place.is_witness)
    }

    /// The best unchosen candidate of each place, excluding a second witness.
    pub(super) fn open(&self, chosen: &[usize]) -> impl Iterator<Item = usize> {
        let place = |at: usize| self.candidates.get(at).map(|candidate| candidate.place);
        let has_witness = self.has_witness(chosen);
        let may = move |at: &usize| !(has_witness && place(*at).is_some_and(|place| place.is_witness));
        (0..self.len()).filter(may).filter(move |at| {
            let before = at.checked_sub(1).filter(|before| !chosen.contains(before));
            !chosen.contains(at) && before.is_none_or(|before| place(before) != place(*at))
        })
    }

    fn of(&self, chosen: &[usize]) -> impl Iterator<Item = &Candidate<'a>> {
        chosen.iter().filter_map(|at| self.candidates.get(*at))
    }

    /// The load benefit of moving one replica. Leaving a node that exceeds its unreserved capacity always helps, and
    /// moving into a reserve never does.
    pub(super) fn relief(&self, out: usize, into: usize) -> u32 {
        let load = |at: usize| self.candidates.get(at).map_or(0, |candidate| candidate.load);
        let limit = |at: usize| self.candidates.get(at).and_then(|it| it.node.unreserved_capacity());
        if limit(into).is_some_and(|limit| load(into) >= limit) {
            return 0;
        }
        let is_over = limit(out).is_some_and(|limit| load(out) > limit);
        let from = if is_over { u32::MAX } else { load(out) };
        from.saturating_sub(load(into) + 1)
    }
}

/// How many candidates can be chosen together. At most one witness counts, and only if the others form a quorum.
fn usable(candidates: &[Candidate<'_>]) -> usize {
    let with_rows = candidates.iter().filter(|candidate| !candidate.place.is_witness).count();
    with_rows + usize::from(with_rows > 1 && with_rows < candidates.len())
}

pub(super) fn without(chosen: &[usize], out: usize) -> Vec<usize> {
    chosen.iter().copied().filter(|at| *at != out).collect()
}

fn above(runs: &[usize], max: usize) -> usize {
    runs.iter().map(|run| run.saturating_sub(max)).sum()
}

fn pairs(runs: &[usize]) -> usize {
    runs.iter().map(|run| run * run.saturating_sub(1) / 2).sum()
}
