//! Shapes of the API made from the catalog's views.
//!
//! Not here: asking the catalog (`server::node`), and the arithmetic (`engine::catalog::placement`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::placement::{
    Blocked, FaultTolerance, GroupTolerance, LevelTolerance, Loads, Move, Requirements, Why, next_moves,
    warnings,
};
use engine::catalog::{NodeState, NodeView, PlacementView, Refusal, Reply};
use engine::id::{HubId, NodeId};
use server::node::access::barred;
use server::node::layout::Layout;
use server::observe::{codes, rfc3339};

use super::super::model::SCHEMA;
use super::super::problem::Problem;
use super::super::shapes::{survive, time};
use super::majorities::survived;
use super::{
    ClusterNode, ClusterNodeState, ClusterPlan, DomainPlan, HubDistance, LevelPlan, Partition, PlannedMove,
    Replica, StuckReplica,
};

/// Moves, and replicas that cannot move, that are named.
const NAMED_MAX: usize = 100;

pub(super) fn node(view: &NodeView, layout: &Layout, loads: &Loads) -> ClusterNode {
    let Layout { absent, heard_at, .. } = layout;
    let absence = absent.nodes.get(&view.id);
    let wall = |at: Duration| rfc3339::since_1970((*heard_at + at).saturating_sub(absent.at));
    let said = |text: &String| (!text.is_empty()).then(|| text.clone());
    ClusterNode {
        id: view.id.0,
        name: view.name.clone(),
        state: match view.state {
            NodeState::Active => ClusterNodeState::Active,
            NodeState::Draining => ClusterNodeState::Draining,
            NodeState::Removed => ClusterNodeState::Removed,
        },
        witness: view.witness,
        address: view.address.clone(),
        fault_domain: said(&view.fault_domain),
        upgrade_domain: said(&view.upgrade_domain),
        site: said(&view.site),
        labels: view.labels.clone(),
        replicas: loads.get(&view.id).copied().unwrap_or(0),
        capacity: view.capacity,
        queued: layout.queued.get(&view.id).copied().filter(|queued| *queued > 0),
        incarnation: view.incarnation,
        joined_at: time(view.joined),
        silent_since: absence.map(|absence| wall(absence.since)),
        replaced_at: absence.and_then(|absence| absence.replaced_at).map(wall),
    }
}

pub(super) fn partition(view: &PlacementView, layout: &Layout) -> Partition {
    let name = |id: NodeId| layout.nodes.iter().find(|node| node.id == id).map(|node| node.name.clone());
    let replicas = view.replicas.iter().map(|replica| Replica {
        replica: replica.replica,
        node: replica.node.0,
        node_name: name(replica.node),
        witness: replica.is_witness(),
        lag: layout.lag((view.hub, view.partition), replica.replica),
    });
    Partition {
        partition: view.partition.0,
        version: view.version,
        first: view.first.clone(),
        replicas: replicas.collect(),
        voters: layout.voters.get(&(view.hub, view.partition)).cloned(),
        leader: layout.leaders.get(&(view.hub, view.partition)).map(|node| node.0),
    }
}

/// What came of a change of a node.
pub(super) fn changed(reply: Reply) -> Result<NodeView, Problem> {
    let refusal = match reply {
        Reply::Node(node) => return Ok(node),
        Reply::Refused(refusal) => refusal,
        Reply::Done(_)
        | Reply::Unchanged(_)
        | Reply::Removed(_)
        | Reply::Placement(_)
        | Reply::Lease(_)
        | Reply::Noted => {
            return Err(Problem::new(&codes::OUTCOME_UNKNOWN, "the catalog answered something else"));
        }
    };
    let code = match refusal {
        Refusal::NodeNotFound | Refusal::NodeRemoved => &codes::NODE_NOT_FOUND,
        Refusal::NodeInUse => &codes::NODE_IN_USE,
        Refusal::NotFound
        | Refusal::Exists
        | Refusal::Deleted
        | Refusal::NotDeleted
        | Refusal::Invalid
        | Refusal::NodeExists
        | Refusal::NodesFull
        | Refusal::ReportInvalid
        | Refusal::ReportOutdated
        | Refusal::ReportsFull
        | Refusal::NodeInvalid
        | Refusal::WitnessInvalid
        | Refusal::DomainInvalid
        | Refusal::PlacementMoved
        | Refusal::PlacementInvalid
        | Refusal::LeaseChanged
        | Refusal::LeaseMoving
        | Refusal::LeaseThere
        | Refusal::LeaseInvalid
        | Refusal::SiteUnknown
        | Refusal::SiteDrained
        | Refusal::ReturnNotProposed => &codes::BODY_INVALID,
        Refusal::NodesOlder
        | Refusal::Locked
        | Refusal::PlanOutdated
        | Refusal::NeedsApproval
        | Refusal::ApprovedBySelf => barred(refusal),
    };
    Err(Problem::new(code, refusal.to_string()))
}

/// A hub's name; none for the catalog.
pub(super) fn hub_name(layout: &Layout, id: HubId) -> Option<String> {
    layout.hubs.iter().find(|hub| hub.id == id).map(|hub| hub.name.clone())
}

/// What a sentence calls the hub of such a name.
pub(super) fn called(hub: Option<String>) -> String {
    hub.map_or_else(|| "the catalog".to_owned(), |name| format!("hub {name}"))
}

pub(super) fn plan(layout: &Layout) -> ClusterPlan {
    let seen = survived(layout);
    let next = next_moves(layout.cluster(&BTreeSet::new()), NAMED_MAX);
    let unsure = unsure(layout);
    ClusterPlan {
        schema: SCHEMA,
        nodes: layout.nodes.len(),
        levels: seen.levels.iter().map(level).collect(),
        hubs: distances(layout, &seen, &unsure),
        warnings: unsure.iter().map(|hub| doubt(layout, *hub)).chain(complaints(layout)).collect(),
        moves: next.moves.iter().map(|step| planned(layout, step)).collect(),
        blocked: next.blocked.iter().take(NAMED_MAX).map(|blocked| stuck(layout, blocked)).collect(),
    }
}

/// Placements without the replicas that do not vote yet, as far as that is known: they save nothing.
pub(super) fn voting(layout: &Layout) -> Vec<PlacementView> {
    let mut placements = layout.placements.clone();
    for placement in &mut placements {
        if let Some(voters) = layout.voters.get(&(placement.hub, placement.partition)) {
            placement.replicas.retain(|replica| voters.contains(&replica.replica));
        }
    }
    placements
}

/// Hubs that may survive less than [`voting`] says: the leader of a partition does not tell who votes, or it counts
/// on other majorities than those of replicas that are placed.
fn unsure(layout: &Layout) -> BTreeSet<HubId> {
    let is_sure = |placement: &PlacementView| {
        let group = (placement.hub, placement.partition);
        let is_placed = |voter: &u64| placement.replicas.iter().any(|replica| replica.replica == *voter);
        let are_placed = layout.voters.get(&group).is_some_and(|voters| voters.iter().all(is_placed));
        layout.nodes.is_empty() || (are_placed && !layout.joint.contains_key(&group))
    };
    layout.placements.iter().filter(|placement| !is_sure(placement)).map(|placement| placement.hub).collect()
}

fn doubt(layout: &Layout, hub: HubId) -> String {
    let who = called(hub_name(layout, hub));
    format!("{who}: who votes is changing or not known, so a loss that counts as survived may stop it")
}

fn level(seen: &LevelTolerance) -> LevelPlan {
    let domains = seen.domains.iter().map(|loss| DomainPlan {
        domain: loss.domain.clone(),
        nodes: loss.nodes,
        replicas: loss.replicas,
        stops: loss.stops.len(),
        fits_elsewhere: loss.fits_elsewhere,
    });
    LevelPlan {
        level: seen.level.to_string(),
        survived: seen.domains.iter().filter(|loss| loss.stops.is_empty()).count(),
        pairs: seen.pairs,
        pairs_survived: seen.pairs_survived,
        fatal_pairs: seen.fatal_pairs.iter().map(|(one, other)| [one.clone(), other.clone()]).collect(),
        domains: domains.collect(),
    }
}

/// For each hub the partition that is nearest to its end.
fn distances(layout: &Layout, seen: &FaultTolerance, unsure: &BTreeSet<HubId>) -> Vec<HubDistance> {
    let mut nearest: BTreeMap<HubId, (usize, usize)> = BTreeMap::new();
    for GroupTolerance { hub, replicas, losses, .. } in &seen.groups {
        let losses = if unsure.contains(hub) { (*losses).min(1) } else { *losses };
        let entry = nearest.entry(*hub).or_insert((*replicas, losses));
        *entry = (entry.0.min(*replicas), entry.1.min(losses));
    }
    // Without most of the nodes that hold the catalog no node serves.
    let seeds = nearest.get(&HubId(0)).map_or(usize::MAX, |(_, losses)| *losses);
    let mut distances: Vec<HubDistance> = nearest
        .into_iter()
        .map(|(id, (replicas, losses))| {
            let hub = layout.hubs.iter().find(|hub| hub.id == id);
            let (name, losses) = (hub.map(|hub| hub.name.clone()), losses.min(seeds));
            HubDistance { hub: name, survive: hub.map(|hub| survive(hub.survive)), replicas, losses }
        })
        .collect();
    distances.sort_by(|a, b| (a.losses, &a.hub).cmp(&(b.losses, &b.hub)));
    distances
}

/// What hubs want and do not have, each said once.
fn complaints(layout: &Layout) -> Vec<String> {
    if layout.nodes.is_empty() {
        return vec!["this node is in no cluster: while it is down, nothing goes on".to_owned()];
    }
    let mut told: BTreeMap<String, usize> = BTreeMap::new();
    for placement in &layout.placements {
        let Some(hub) = layout.hubs.iter().find(|hub| hub.id == placement.hub) else { continue };
        let on: Vec<NodeId> = placement.replicas.iter().map(|replica| replica.node).collect();
        for warning in warnings(&layout.nodes, &on, Requirements::of(hub)) {
            *told.entry(format!("hub {}: {warning}", hub.name)).or_default() += 1;
        }
    }
    let times = |(text, count): (String, usize)| match count {
        1 => text,
        more => format!("{text} ({more} partitions)"),
    };
    told.into_iter().map(times).collect()
}

fn planned(layout: &Layout, step: &Move) -> PlannedMove {
    PlannedMove {
        hub: hub_name(layout, step.hub),
        partition: step.partition.0,
        nodes: step.nodes.iter().map(|node| node.0).collect(),
        why: match step.why {
            Why::Leaves => "leaves",
            Why::Missing => "missing",
            Why::TooMany => "too_many",
            Why::Spread => "spread",
            Why::Balance => "balance",
        },
    }
}

pub(super) fn stuck(layout: &Layout, blocked: &Blocked) -> StuckReplica {
    StuckReplica {
        hub: hub_name(layout, blocked.hub),
        partition: blocked.partition.0,
        node: blocked.node.0,
        why: blocked.why.to_string(),
    }
}
