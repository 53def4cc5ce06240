//! The fault-tolerance report of `outlast cluster plan`.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    ClusterPlan, DomainImpact, DomainLoss, HubOutcome, HubTolerance, LevelTolerance, PlannedMove, SCHEMA,
    StuckReplica,
};
use engine::catalog::placement::{
    Blocked, FaultTolerance, GroupTolerance, Move, MoveCause, Requirements, next_moves, warnings,
};
use engine::catalog::{CATALOG, PlacementView, hubs_by_id};
use engine::id::{HubId, NodeId};
use node::catalog::layout::Layout;

use super::{Facts, Predictor};
use crate::admin::convert::survive;
use crate::admin::lookup::{describe_hub, hub_name};
use crate::admin::quorum::{fault_tolerance, stopped_by, unsure, voting};

/// Maximum number of moves, and of blocked replicas, in the report.
const NAMED_MAX: usize = 100;

/// Reports which failures the cluster tolerates and which replicas move next. `what_if` is one more loss to assess.
pub fn plan(layout: &Layout, facts: &Facts, what_if: Option<&BTreeSet<NodeId>>) -> ClusterPlan {
    let (predictor, voters) = (Predictor::new(layout, facts), voting(layout));
    let impact = |lost: &BTreeSet<NodeId>| impact(layout, &voters, &predictor, lost);
    let seen = fault_tolerance(layout);
    let next = next_moves(layout.cluster(&BTreeSet::new()), NAMED_MAX);
    let unsure = unsure(layout);
    ClusterPlan {
        schema: SCHEMA,
        cached_at: None,
        nodes: layout.nodes.len(),
        levels: seen.levels.iter().map(|seen| level(layout, seen, &impact)).collect(),
        what_if: what_if.map(impact),
        hubs: hub_tolerances(layout, &seen, &unsure),
        warnings: unsure
            .iter()
            .map(|hub| uncertainty_warning(layout, *hub))
            .chain(unmet_goals(layout))
            .chain(crate::admin::site_names::case_conflicts(
                layout.nodes.iter().map(|node| node.site.as_str()),
            ))
            .collect(),
        moves: next.moves.iter().map(|step| planned(layout, step)).collect(),
        blocked: next.blocked.iter().take(NAMED_MAX).map(|blocked| stuck(layout, blocked)).collect(),
    }
}

fn uncertainty_warning(layout: &Layout, hub: HubId) -> String {
    let who = describe_hub(hub_name(layout, hub));
    format!("{who}: voters are changing or unknown, so fault tolerance may be lower than shown")
}

fn impact(
    layout: &Layout,
    voters: &[PlacementView],
    predictor: &Predictor<'_>,
    nodes: &BTreeSet<NodeId>,
) -> DomainImpact {
    let (stopped, mut hubs) = (stopped_by(layout, nodes), predictor.predict(nodes));
    hubs.retain(|it| it.outcome != HubOutcome::KeepsRunning);
    let is_destroyed = |placement: &&PlacementView| {
        let copies = || placement.replicas.iter().filter(|it| !it.is_witness()).map(|it| it.node);
        copies().any(|node| nodes.contains(&node))
            && copies().all(|node| nodes.contains(&node) || layout.absent.is_silent(node))
    };
    let by_id = hubs_by_id(&layout.hubs);
    let names =
        |hubs: &BTreeSet<HubId>| hubs.iter().filter_map(|hub| Some(by_id.get(hub)?.name.clone())).collect();
    DomainImpact {
        nodes: nodes.iter().map(|node| node.0).collect(),
        stops_cluster: stopped.contains(&CATALOG),
        stopped_hubs: names(&stopped),
        hubs,
        destroyed_hubs: names(&voters.iter().filter(is_destroyed).map(|it| it.hub).collect()),
    }
}

fn level(
    layout: &Layout,
    seen: &engine::catalog::placement::LevelTolerance,
    impact: &dyn Fn(&BTreeSet<NodeId>) -> DomainImpact,
) -> LevelTolerance {
    let nodes = |domain: &str| -> BTreeSet<NodeId> {
        layout.nodes.iter().filter(|node| seen.level.domain(node) == domain).map(|node| node.id).collect()
    };
    let domains = seen.domains.iter().map(|loss| DomainLoss {
        domain: loss.domain.clone(),
        nodes: loss.nodes,
        replicas: loss.replicas,
        stops: loss.stops.len(),
        fits_elsewhere: loss.fits_elsewhere,
        impact: Some(impact(&nodes(&loss.domain))),
    });
    LevelTolerance {
        level: seen.level.to_string(),
        survived: seen.domains.iter().filter(|loss| loss.stops.is_empty()).count(),
        pairs: seen.pairs,
        pairs_survived: seen.pairs_survived,
        fatal_pairs: seen.fatal_pairs.iter().map(|(one, other)| [one.clone(), other.clone()]).collect(),
        domains: domains.collect(),
    }
}

/// The tolerance of each hub's weakest partition.
fn hub_tolerances(layout: &Layout, seen: &FaultTolerance, unsure: &BTreeSet<HubId>) -> Vec<HubTolerance> {
    let mut nearest: BTreeMap<HubId, (usize, usize)> = BTreeMap::new();
    for GroupTolerance { hub, replicas, losses, .. } in &seen.groups {
        let losses = if unsure.contains(hub) { (*losses).min(1) } else { *losses };
        let entry = nearest.entry(*hub).or_insert((*replicas, losses));
        *entry = (entry.0.min(*replicas), entry.1.min(losses));
    }
    // No node serves without a quorum of seed nodes.
    let seeds = nearest.get(&HubId(0)).map_or(usize::MAX, |(_, losses)| *losses);
    let hubs = hubs_by_id(&layout.hubs);
    let mut hub_tolerances: Vec<HubTolerance> = nearest
        .into_iter()
        .map(|(id, (replicas, losses))| {
            let hub = hubs.get(&id);
            let (name, losses) = (hub.map(|hub| hub.name.clone()), losses.min(seeds));
            HubTolerance {
                hub: name,
                survive: hub.map(|hub| survive(hub.survive)),
                replicas,
                losses,
                uncertain: unsure.contains(&id),
            }
        })
        .collect();
    hub_tolerances.sort_by(|a, b| (a.losses, &a.hub).cmp(&(b.losses, &b.hub)));
    hub_tolerances
}

/// Unmet placement goals, deduplicated across partitions.
fn unmet_goals(layout: &Layout) -> Vec<String> {
    if layout.nodes.is_empty() {
        return vec!["single-node deployment: all work stops while this node is down".to_owned()];
    }
    let mut reported: BTreeMap<String, usize> = BTreeMap::new();
    let hubs = hubs_by_id(&layout.hubs);
    for placement in &layout.placements {
        let Some(hub) = hubs.get(&placement.hub) else { continue };
        let on: Vec<NodeId> = placement.replicas.iter().map(|replica| replica.node).collect();
        for warning in warnings(&layout.nodes, &on, Requirements::of(hub)) {
            *reported.entry(format!("hub {}: {warning}", hub.name)).or_default() += 1;
        }
    }
    let times = |(text, count): (String, usize)| match count {
        1 => text,
        more => format!("{text} ({more} partitions)"),
    };
    reported.into_iter().map(times).collect()
}

fn planned(layout: &Layout, step: &Move) -> PlannedMove {
    PlannedMove {
        hub: hub_name(layout, step.hub),
        partition: step.partition.0,
        nodes: step.nodes.iter().map(|node| node.0).collect(),
        why: match step.why {
            MoveCause::Leaves => "leaves",
            MoveCause::Missing => "missing",
            MoveCause::TooMany => "too_many",
            MoveCause::Spread => "spread",
            MoveCause::Balance => "balance",
        }
        .to_owned(),
    }
}

fn stuck(layout: &Layout, blocked: &Blocked) -> StuckReplica {
    StuckReplica {
        hub: hub_name(layout, blocked.hub),
        partition: blocked.partition.0,
        node: blocked.node.0,
        why: blocked.why.to_string(),
    }
}
