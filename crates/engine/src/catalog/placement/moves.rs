//! Plans rebalancing, one step per group at a time.
//!
//! A step replaces a replica, adds one or removes a surplus one (two, if one would leave an even
//! count). No other replica is removed without a replacement. Each step improves the layout under
//! the hard rules, moves a replica off a leaving node, or evens out load without worsening the
//! layout, so rebalancing terminates. The caller must exclude groups that have not finished their
//! last step.

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::catalog::placement::choose::{Field, SearchGoal, without};
use crate::catalog::placement::refused::{NotPlaced, Warning, barred, warnings};
use crate::catalog::placement::{
    CATALOG, Group, Loads, Requirements, THIRD, UnresponsiveNode, UnresponsiveNodes, home, loads, place,
    seeds_field,
};
use crate::catalog::{HubView, NodeState, NodeView, PlacementView, Survive, hubs_by_id};
use crate::id::{HubId, NodeId, PartitionId};
use crate::mutants;

/// The whole layout.
#[derive(Debug, Clone, Copy)]
pub struct Cluster<'a> {
    /// Every node.
    pub nodes: &'a [NodeView],
    /// Every hub.
    pub hubs: &'a [HubView],
    /// Every group's placement, the catalog's too.
    pub placements: &'a [PlacementView],
    /// Groups with a change in progress, which are skipped.
    pub changing: &'a BTreeSet<(HubId, PartitionId)>,
    /// Unresponsive and full nodes.
    pub absent: &'a UnresponsiveNodes,
}

/// One change of a placement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The partition's hub; 0 for the catalog.
    pub hub: HubId,
    /// The partition's number within its hub.
    pub partition: PartitionId,
    /// The placement version that the decision was based on.
    pub version: u64,
    /// The new nodes of its replicas.
    pub nodes: Vec<NodeId>,
    /// The reason for the move.
    pub why: MoveCause,
}

/// The reason for a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveCause {
    /// A node is draining, unresponsive for too long, or forbidden by the hub's policy.
    Leaves,
    /// There are too few replicas.
    Missing,
    /// There are too many replicas.
    TooMany,
    /// Improves the spread over fault domains or sites, or that of seed nodes over upgrade domains.
    Spread,
    /// Evens out the load of nodes.
    Balance,
}

/// A replica that must leave its node but has no destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blocked {
    /// The partition's hub.
    pub hub: HubId,
    /// The partition's number within its hub.
    pub partition: PartitionId,
    /// The node that it must leave.
    pub node: NodeId,
    /// Why it stays.
    pub why: NotPlaced,
}

/// The moves to make now, and those that are blocked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most one for each group.
    pub moves: Vec<Move>,
    /// Replicas waiting for an eligible node.
    pub blocked: Vec<Blocked>,
}

/// The next moves, at most `limit`, most urgent first. Empty if no node has registered.
pub fn next_moves(cluster: Cluster<'_>, limit: usize) -> Plan {
    if cluster.nodes.is_empty() {
        return Plan::default();
    }
    let mut loads = loads(cluster.placements);
    let (mut plan, hubs) = (Plan::default(), hubs_by_id(cluster.hubs));
    // A partition's move depends on no other hub, so its steps need not search the list.
    let around = |placement: &PlacementView| match hubs.get(&placement.hub) {
        Some(hub) => Cluster { hubs: std::slice::from_ref(*hub), ..cluster },
        None => cluster,
    };
    let mut groups: Vec<(MoveCause, &PlacementView)> = Vec::new();
    for placement in settled(cluster) {
        match urgency(around(placement), &loads, placement) {
            Ok(Some(why)) => groups.push((why, placement)),
            Ok(None) => {}
            Err(blocked) => plan.blocked.push(blocked),
        }
    }
    groups.sort_by_key(|(why, placement)| (*why, placement.hub, placement.partition));
    let mut moved: BTreeSet<Group> = BTreeSet::new();
    for (_, placement) in groups {
        if plan.moves.len() < limit
            && let Some((why, nodes)) = step(around(placement), &loads, placement)
        {
            note(&mut loads, placement, &nodes);
            moved.insert((placement.hub, placement.partition));
            plan.moves.push(to(placement, nodes, why));
        }
    }
    for placement in settled(cluster) {
        // The catalog is small, so its voters are best left in place.
        let is_free = placement.hub != CATALOG && !moved.contains(&(placement.hub, placement.partition));
        if plan.moves.len() < limit
            && is_free
            && let Some(nodes) = balance(around(placement), &loads, placement)
        {
            note(&mut loads, placement, &nodes);
            plan.moves.push(to(placement, nodes, MoveCause::Balance));
        }
    }
    plan
}

/// The move that a group would make if it lost `node`; `None` if no replacement is available now.
pub fn instead_of(cluster: Cluster<'_>, placement: &PlacementView, node: NodeId) -> Option<Move> {
    let (mut absent, now) = (cluster.absent.clone(), cluster.absent.at);
    absent.nodes.insert(node, UnresponsiveNode { since: now, replaced_at: Some(now) });
    let (why, nodes) = step(Cluster { absent: &absent, ..cluster }, &loads(cluster.placements), placement)?;
    (!nodes.contains(&node)).then(|| to(placement, nodes, why))
}

/// Whether a group needs another replica and a node is available for it.
pub fn is_short(cluster: Cluster<'_>, placement: &PlacementView) -> bool {
    urgency(cluster, &loads(cluster.placements), placement) == Ok(Some(MoveCause::Missing))
}

/// The replicas that would have no destination if this node were drained.
pub fn blocked_by(cluster: Cluster<'_>, node: NodeId) -> Vec<Blocked> {
    let mut nodes = cluster.nodes.to_vec();
    nodes.iter_mut().filter(|other| other.id == node).for_each(|other| other.state = NodeState::Draining);
    let (cluster, mut loads) = (Cluster { nodes: &nodes, ..cluster }, loads(cluster.placements));
    let holds = |placement: &&PlacementView| placement.replicas.iter().any(|replica| replica.node == node);
    let on_it = cluster.placements.iter().filter(holds);
    let blocked = on_it.filter_map(|placement| {
        let blocked = urgency(cluster, &loads, placement).err();
        // Each step consumes capacity.
        if let Some((_, nodes)) = step(cluster, &loads, placement) {
            note(&mut loads, placement, &nodes);
        }
        blocked
    });
    blocked.collect()
}

/// The groups, the catalog included, that would lose their required fault tolerance if this node were drained.
pub fn weakened_by(cluster: Cluster<'_>, node: NodeId) -> Vec<(HubId, PartitionId, Warning)> {
    let mut others = cluster.nodes.to_vec();
    others.iter_mut().filter(|other| other.id == node).for_each(|other| other.state = NodeState::Draining);
    let mut loads = loads(cluster.placements);
    let weakened = |placement: &PlacementView| {
        let now = nodes_of(placement);
        if !now.contains(&node) {
            return None;
        }
        let (requirements, after) = if placement.hub == CATALOG {
            let field = seeds_field(&others, &loads, &now, cluster.absent);
            (Requirements::of_seeds(cluster.hubs)?, field.nodes(&field.choose()))
        } else {
            let hub = cluster.hubs.iter().find(|hub| hub.id == placement.hub)?;
            let requirements = Requirements { one_domain_is_fine: true, ..Requirements::of(hub) };
            (
                requirements,
                place(&counted_on(&others, &now, cluster.absent), &loads, requirements, &now).ok()?.nodes,
            )
        };
        note(&mut loads, placement, &after);
        let warning = newly_fatal(
            &warnings(cluster.nodes, &now, requirements),
            warnings(&others, &after, requirements),
        )?;
        Some((placement.hub, placement.partition, warning))
    };
    cluster.placements.iter().filter_map(weakened).collect()
}

/// Explains what blocks changing a hub to `wanted`: a partition would lack nodes, lose fault tolerance, or miss the
/// newly requested tolerance.
pub fn obstacle_to(cluster: Cluster<'_>, hub: &HubView, wanted: &HubView) -> Option<String> {
    let mut loads = loads(cluster.placements);
    for placement in cluster.placements.iter().filter(|placement| placement.hub == hub.id) {
        let (partition, now) = (placement.partition, nodes_of(placement));
        let (before, requirements) = (Requirements::of(hub), Requirements::of(wanted));
        let min = now.len().min(requirements.target).max(if requirements.min > before.min {
            requirements.min
        } else {
            0
        });
        let requirements = Requirements { min, one_domain_is_fine: true, ..requirements };
        // Drop unresponsive replicas first if there is a surplus.
        let mut stay = now.clone();
        stay.sort_by_key(|node| cluster.absent.is_silent(*node));
        while stay.len() > requirements.target
            && stay.pop_if(|node| cluster.absent.is_silent(*node)).is_some()
        {}
        let after = match place(&counted_on(cluster.nodes, &stay, cluster.absent), &loads, requirements, &now)
        {
            Ok(after) => after,
            Err(why) => return Some(format!("partition {partition}: {why}")),
        };
        // A partition that misses its required tolerance may still tolerate the loss of a node.
        let of_hosts =
            |nodes| warnings(cluster.nodes, nodes, Requirements { survive: Survive::Host, ..requirements });
        let fatal = newly_fatal(&warnings(cluster.nodes, &now, before), after.warnings);
        if let Some(warning) = fatal.or_else(|| newly_fatal(&of_hosts(&now), of_hosts(&after.nodes))) {
            let than = if requirements.survive == before.survive { "" } else { " than requested" };
            return Some(format!("partition {partition} would tolerate fewer failures{than}: {warning}"));
        }
        note(&mut loads, placement, &after.nodes);
    }
    None
}

/// The nodes that keep a replica or can get one now.
fn counted_on(nodes: &[NodeView], keep: &[NodeId], absent: &UnresponsiveNodes) -> Vec<NodeView> {
    nodes.iter().filter(|node| keep.contains(&node.id) || absent.bars(node.id).is_none()).cloned().collect()
}

/// The first partition that would miss the `wanted` replica count, and the count that it would reach.
pub fn shortfall_of(cluster: Cluster<'_>, wanted: &HubView) -> Option<(PartitionId, usize)> {
    let (mut loads, requirements) = (loads(cluster.placements), Requirements::of(wanted));
    cluster.placements.iter().filter(|placement| placement.hub == wanted.id).find_map(|placement| {
        let field = Field::new(cluster.nodes, &loads, SearchGoal::of(requirements), &nodes_of(placement));
        let after = field.nodes(&field.choose());
        note(&mut loads, placement, &after);
        (after.len() < requirements.target).then_some((placement.partition, after.len()))
    })
}

/// A failure that stops a partition, at a level where none did before.
fn newly_fatal(before: &[Warning], after: Vec<Warning>) -> Option<Warning> {
    let level =
        |it: &Warning| if let Warning::DomainIsFatal { level, .. } = it { Some(*level) } else { None };
    after.into_iter().find(|new| level(new).is_some() && before.iter().all(|old| level(old) != level(new)))
}

fn settled(cluster: Cluster<'_>) -> impl Iterator<Item = &PlacementView> {
    let is_settled =
        |placement: &&PlacementView| !cluster.changing.contains(&(placement.hub, placement.partition));
    cluster.placements.iter().filter(is_settled)
}

fn to(placement: &PlacementView, nodes: Vec<NodeId>, why: MoveCause) -> Move {
    let PlacementView { hub, partition, version, .. } = *placement;
    Move { hub, partition, version, nodes, why }
}

fn nodes_of(placement: &PlacementView) -> Vec<NodeId> {
    placement.replicas.iter().map(|replica| replica.node).collect()
}

fn note(loads: &mut Loads, placement: &PlacementView, nodes: &[NodeId]) {
    for node in nodes_of(placement) {
        loads.entry(node).and_modify(|load| *load = load.saturating_sub(1));
    }
    nodes.iter().for_each(|node| *loads.entry(*node).or_default() += 1);
}

/// A group's candidate nodes. `None` if its hub was removed, which also removes its placement.
fn field<'a>(cluster: Cluster<'a>, loads: &Loads, placement: &PlacementView) -> Option<Field<'a>> {
    let now = nodes_of(placement);
    if placement.hub == CATALOG {
        return Some(seeds_field(cluster.nodes, loads, &now, cluster.absent));
    }
    let hub = cluster.hubs.iter().find(|hub| hub.id == placement.hub)?;
    let requirements = Requirements::of(hub);
    // A restored hub starts on one node and thaws only with its minimum, so it cannot wait for a third to return.
    let needs_minimum = hub.origin.is_some() && requirements.min > 1 && cluster.nodes.len() >= THIRD;
    let requirements = if !needs_minimum && lacks_third(cluster, loads, requirements, &now) {
        Requirements { target: 1, min: 1, ..requirements }
    } else {
        requirements
    };
    let mut loads = Cow::Borrowed(loads);
    // A replica evicted for a rebuild has freed its slot, however full its node is.
    let left = cluster
        .nodes
        .iter()
        .find(|node| now.len() < requirements.target && placement.left.first() == Some(&node.id));
    if let Some(NodeView { id, capacity: Some(capacity), .. }) = left {
        loads.to_mut().entry(*id).and_modify(|load| *load = capacity.saturating_sub(1).min(*load));
    }
    Some(Field::new(cluster.nodes, &loads, SearchGoal::of(requirements), &now).without_silent(cluster.absent))
}

/// Whether a group with a target of three or more should keep one replica until there is a third node. Two replicas
/// tolerate no failure, so one grows directly to three, and two shrink to one in a two-node cluster. If the third node
/// is unresponsive or draining, both stay.
fn lacks_third(cluster: Cluster<'_>, loads: &Loads, requirements: Requirements, now: &[NodeId]) -> bool {
    let may_hold = |node: &&NodeView| {
        node.state == NodeState::Active
            && cluster.absent.may_host(node.id, now.contains(&node.id))
            && barred(node, requirements.policy, loads, now).is_none()
    };
    let nodes = match now.len() {
        0 | 1 => cluster.nodes.iter().filter(may_hold).count(),
        2 => cluster.nodes.len(),
        _ => return false,
    };
    requirements.target >= THIRD && nodes < THIRD
}

/// A group's most urgent reason to move, if any, or why the move is blocked.
fn urgency(
    cluster: Cluster<'_>,
    loads: &Loads,
    placement: &PlacementView,
) -> Result<Option<MoveCause>, Blocked> {
    let Some(field) = field(cluster, loads, placement) else { return Ok(None) };
    let (now, stays) = (nodes_of(placement), field.places(&nodes_of(placement)));
    let leaves = now.iter().find(|node| !field.nodes(&stays).contains(node));
    if let Some(node) = leaves {
        let may_go = field.open(&stays).next().is_some() || may_shrink(&field, now.len());
        if may_go && field.is_enough() {
            return Ok(Some(MoveCause::Leaves));
        }
        let (needed, of, left) = (now.len(), cluster.nodes.len(), field.usable());
        let why =
            NotPlaced::TooFew { needed, of, left, rejected: field.rejected(cluster.nodes, cluster.absent) };
        let PlacementView { hub, partition, .. } = *placement;
        return Err(Blocked { hub, partition, node: *node, why });
    }
    Ok(if now.len() < field.count() {
        Some(MoveCause::Missing)
    } else if may_shrink(&field, now.len()) {
        Some(MoveCause::TooMany)
    } else {
        better(&field, &stays).map(|_| MoveCause::Spread)
    })
}

/// Whether a replica may be removed without a replacement, which requires a surplus. Otherwise a replica on a leaving
/// node waits for another node.
fn may_shrink(field: &Field<'_>, now: usize) -> bool {
    now > field.target()
}

/// A group's next step. Two surplus replicas are removed together to avoid an intermediate even count, half of which
/// could be at one site.
fn step(cluster: Cluster<'_>, loads: &Loads, placement: &PlacementView) -> Option<(MoveCause, Vec<NodeId>)> {
    let (why, nodes) = single_step(cluster, loads, placement)?;
    if nodes.len() >= placement.replicas.len() || !nodes.len().is_multiple_of(2) {
        return Some((why, nodes));
    }
    let mut between = placement.clone();
    between.replicas.retain(|replica| nodes.contains(&replica.node));
    let fewer =
        single_step(cluster, loads, &between).map(|(_, next)| next).filter(|next| next.len() < nodes.len());
    Some((why, fewer.unwrap_or(nodes)))
}

fn single_step(
    cluster: Cluster<'_>,
    loads: &Loads,
    placement: &PlacementView,
) -> Option<(MoveCause, Vec<NodeId>)> {
    let why = urgency(cluster, loads, placement).ok()??;
    let field = field(cluster, loads, placement)?;
    let now = nodes_of(placement);
    let stays = field.places(&now);
    let kept = field.nodes(&stays);
    // A group of fewer than three has no witness, whichever other node is leaving.
    let witness = placement.replicas.iter().find(|it| it.is_witness());
    if let Some(witness) = witness.filter(|_| field.target() < THIRD && may_shrink(&field, now.len())) {
        return Some((MoveCause::TooMany, now.into_iter().filter(|node| *node != witness.node).collect()));
    }
    match why {
        MoveCause::Leaves => {
            // Replace a lost replica first, because there may be only one spare node.
            let leave = now.iter().copied().filter(|node| !kept.contains(node));
            let absent = cluster.absent;
            let leaves = leave.min_by_key(|node| (!absent.is_replaced(*node), !absent.is_silent(*node)))?;
            // Grow from two replicas to three first. If the incoming replica were lost, the one it
            // replaces would have to yield to another on its own node, leaving one copy. For the
            // same reason, a replica lost after a manual move is not moved back.
            let untried = self::field(cluster, loads, placement)?.without(&placement.left);
            let has_other = untried.open(&untried.places(&now)).next().is_some();
            let waits = now.len() == 2 && field.target() >= THIRD && !(absent.is_silent(leaves) && has_other);
            let is_kept = |node: &NodeId| waits || *node != leaves;
            let others = now.iter().copied().filter(is_kept);
            if may_shrink(&field, now.len()) || mutants::active(mutants::DRAINED_WITHOUT_ANOTHER) {
                return Some((why, others.collect()));
            }
            // If a replica was lost while moving here, the source node still has one and cannot
            // host a second.
            let left = if cluster.absent.is_silent(leaves) { &placement.left[..] } else { &[] };
            // A witness that leaves later still counts, and a hub's partition has at most one.
            let witnessed = placement.replicas.iter().any(|it| it.is_witness() && is_kept(&it.node));
            let second: Vec<NodeId> =
                cluster.nodes.iter().filter(|it| witnessed && it.witness).map(|it| it.id).collect();
            let field = field.without(&second);
            let other = self::field(cluster, loads, placement)?.without(&second).without(left);
            let next = match other.added(&other.places(&now)) {
                Some(next) => other.nodes(&next),
                None => field.nodes(&field.added(&field.places(&now))?),
            };
            let added = next.into_iter().find(|node| !kept.contains(node))?;
            Some((if waits { MoveCause::Missing } else { why }, others.chain([added]).collect()))
        }
        MoveCause::Missing => Some((why, field.nodes(&more(&field, &stays)?))),
        // Of two replicas, keep the one on the catalog's node, which the partition depends on anyway.
        MoveCause::TooMany => {
            match home(cluster.nodes, cluster.placements).filter(|home| kept.contains(home)) {
                Some(home) if placement.hub != CATALOG && field.target() == 1 => Some((why, vec![home])),
                _ => Some((why, field.nodes(&field.dropped(&stays)?))),
            }
        }
        MoveCause::Spread => Some((why, field.nodes(&better(&field, &stays)?))),
        MoveCause::Balance => None,
    }
}

/// Adds one replica, or two if more are missing and the count would be even. Two replicas tolerate no failure.
fn more(field: &Field<'_>, now: &[usize]) -> Option<Vec<usize>> {
    let next = field.added(now)?;
    let another = (next.len().is_multiple_of(2) && next.len() < field.count()).then(|| field.added(&next));
    Some(another.flatten().unwrap_or(next))
}

/// Swaps one replica to improve the layout under the hard rules.
fn better(field: &Field<'_>, now: &[usize]) -> Option<Vec<usize>> {
    let next = field.exchanged(now)?;
    (field.cost(&next).hard < field.cost(now).hard).then_some(next)
}

/// Moves one replica to a less loaded node, unless that worsens the layout.
fn balance(cluster: Cluster<'_>, loads: &Loads, placement: &PlacementView) -> Option<Vec<NodeId>> {
    // A group with an unresponsive replica needs all the others, and must not trade one for an untried node.
    if placement.replicas.iter().any(|replica| cluster.absent.is_silent(replica.node)) {
        return None;
    }
    let field = field(cluster, loads, placement)?;
    let now = field.places(&nodes_of(placement));
    let hub = cluster.hubs.iter().find(|hub| hub.id == placement.hub)?;
    // A group waiting for a third node stays in place, where losing another node does not affect it.
    if now.len() < placement.replicas.len()
        || lacks_third(cluster, loads, Requirements::of(hub), &nodes_of(placement))
    {
        return None;
    }
    let (hard, upgrades) = (field.cost(&now).hard, field.upgrades(&now));
    let pairs = now.iter().flat_map(|out| field.open(&now).map(|into| (*out, into)));
    let next = pairs
        .filter(|(out, into)| field.relief(*out, *into) > 0)
        .map(|(out, into)| (field.relief(out, into), without(&now, out).into_iter().chain([into]).collect()))
        .filter(|(_, next): &(u32, Vec<usize>)| {
            field.cost(next).hard <= hard && field.upgrades(next) <= upgrades
        });
    let (_, best) = next.max_by_key(|(relief, _)| *relief)?;
    Some(field.nodes(&best))
}
