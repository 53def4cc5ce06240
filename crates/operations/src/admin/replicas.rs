//! Safety checks for manual changes to the replicas and leader of a partition.

use control::repair::without;
use engine::catalog::placement::{Requirements, Warning, barred, loads, warnings};
use engine::catalog::{HubView, Lease, NodeState, NodeView, PlaceReplicas, PlacementView};
use engine::id::{NodeId, PartitionId};
use node::catalog::layout::Layout;

use super::AdminError::{self, ReplicaChangeRejected};
use super::lookup::{find_hub, find_node};

/// Builds the placement that adds a replica on a node, optionally replacing another.
pub fn plan_add(
    layout: &Layout,
    hub: &str,
    number: u32,
    on: &str,
    instead_of: Option<&str>,
) -> Result<PlaceReplicas, AdminError> {
    let (view, placement) = settled(layout, hub, number)?;
    let gone = instead_of.map(|name| find_node(layout, name)).transpose()?;
    let node = find_node(layout, on)?;
    let nodes = nodes_after_add(layout, (view, placement), node, gone).map_err(ReplicaChangeRejected)?;
    let (partition, version) = (placement.partition.0, placement.version);
    Ok(PlaceReplicas { hub: view.id.0, partition, version, nodes })
}

/// Builds the placement that evicts the replica on a node, provided that the others can rebuild it.
pub fn plan_rebuild(layout: &Layout, hub: &str, number: u32, on: &str) -> Result<PlaceReplicas, AdminError> {
    let (view, placement) = settled(layout, hub, number)?;
    let node = find_node(layout, on)?;
    let replica = placement.replicas.iter().find(|replica| replica.node == node.id);
    let replica = replica
        .ok_or_else(|| ReplicaChangeRejected(format!("{} has no replica of this partition", node.name)))?;
    if view.placement.keeps_off(&node.fault_domain).is_some() || node.capacity == Some(0) {
        return Err(ReplicaChangeRejected(format!(
            "{} cannot accept a new replica; the current one moves when another node can take it",
            node.name
        )));
    }
    let few =
        || ReplicaChangeRejected("fewer than two other replicas would remain to rebuild from".to_owned());
    let command = without(placement, replica.replica).ok_or_else(few)?;
    let reachable = command.nodes.iter().filter(|node| layout.absent.bars(NodeId(**node)).is_none()).count();
    if reachable * 2 <= command.nodes.len() {
        return Err(ReplicaChangeRejected(format!(
            "the replica is needed for quorum: only {reachable} of the {} others are reachable and have free space",
            command.nodes.len()
        )));
    }
    Ok(command)
}

/// Finds a partition and checks that no membership change is in progress.
fn settled<'a>(
    layout: &'a Layout,
    name: &str,
    number: u32,
) -> Result<(&'a HubView, &'a PlacementView), AdminError> {
    let hub = find_hub(layout, name)?;
    let none = || AdminError::PartitionNotFound(format!("{name:?} has no partition {number}"));
    let placement = layout.placement(hub.id, PartitionId(number)).ok_or_else(none)?;
    let placed: Vec<u64> = placement.replicas.iter().map(|replica| replica.replica).collect();
    match layout.voters.get(&(hub.id, placement.partition)) {
        None => Err(ReplicaChangeRejected("the partition has no leader".to_owned())),
        Some(voters) if voters.len() != placed.len() || !voters.iter().all(|it| placed.contains(it)) => {
            Err(ReplicaChangeRejected("a membership change is already in progress".to_owned()))
        }
        Some(_) => Ok((hub, placement)),
    }
}

/// The partition's nodes after adding `node` and removing `gone`, or why that is unsafe.
fn nodes_after_add(
    layout: &Layout,
    (hub, placement): (&HubView, &PlacementView),
    node: &NodeView,
    gone: Option<&NodeView>,
) -> Result<Vec<u64>, String> {
    let has = |node: &NodeView| placement.replicas.iter().any(|replica| replica.node == node.id);
    let name = &node.name;
    if has(node) {
        return Err(format!("{name} already has a replica of this partition"));
    }
    if node.state != NodeState::Active {
        return Err(format!("{name} is draining"));
    }
    if layout.absent.failed.contains(&node.id) {
        return Err(format!("the log of {name} has failed or stalled"));
    }
    if layout.absent.nodes.contains_key(&node.id) {
        return Err(format!("{name} is unreachable"));
    }
    if layout.absent.full.contains(&node.id) {
        return Err(format!("the disk of {name} is full"));
    }
    if let Some(why) = barred(node, &hub.placement, &loads(&layout.placements), &[]) {
        return Err(format!("{name} is {why}"));
    }
    match gone {
        Some(gone) if !has(gone) => return Err(format!("{} has no replica of this partition", gone.name)),
        None if placement.replicas.len() >= usize::try_from(hub.replicas_target).unwrap_or(usize::MAX) => {
            let count = placement.replicas.len();
            return Err(format!(
                "the partition already has its target of {count} replicas; name the one to replace"
            ));
        }
        Some(_) | None => {}
    }
    let before: Vec<NodeId> = placement.replicas.iter().map(|replica| replica.node).collect();
    let stay = before.iter().copied().filter(|id| gone.is_none_or(|gone| gone.id != *id));
    let after: Vec<NodeId> = stay.chain([node.id]).collect();
    // The catalog checks this too, but a dry run never reaches it.
    let witnesses = layout.nodes.iter().filter(|it| it.witness && after.contains(&it.id)).count();
    if witnesses > 1 || witnesses == after.len() {
        return Err(format!(
            "{name} is a witness: a partition can have at most one, and needs a full replica"
        ));
    }
    let warnings_of = |nodes: &[NodeId]| warnings(&layout.nodes, nodes, Requirements::of(hub));
    let known = warnings_of(&before);
    match warnings_of(&after).into_iter().find(|warning| !known.iter().any(|old| is_no_worse(warning, old))) {
        Some(weaker) => Err(format!("fault tolerance would drop: {weaker}")),
        None => Ok(after.into_iter().map(|node| node.0).collect()),
    }
}

/// Whether `new` concerns the same condition as `old` and is no more severe.
fn is_no_worse(new: &Warning, old: &Warning) -> bool {
    match (new, old) {
        (Warning::FewReplicas { placed, .. }, Warning::FewReplicas { placed: before, .. }) => {
            placed >= before
        }
        (
            Warning::DomainIsFatal { level, domain, replicas, of },
            Warning::DomainIsFatal { level: old_level, domain: old_domain, replicas: lost, of: all },
        ) => (level, domain) == (old_level, old_domain) && of - replicas >= all - lost,
        (Warning::FewReplicas { .. } | Warning::DomainIsFatal { .. } | Warning::Misplaced(_), _) => {
            new == old
        }
    }
}

/// Why a node cannot lead a partition, as far as the catalog knows.
pub fn cannot_lead(
    layout: &Layout,
    placement: &PlacementView,
    node: &NodeView,
    lease: &Lease,
) -> Option<String> {
    let (name, site) = (&node.name, lease.given().1.site);
    let at_site = |id: NodeId| layout.node(id).is_some_and(|node| node.site == site);
    if placement.replicas.iter().all(|replica| replica.node != node.id) {
        let names =
            placement.replicas.iter().filter_map(|replica| Some(layout.node(replica.node)?.name.as_str()));
        let names: Vec<&str> = names.collect();
        return Some(format!(
            "{name} has no replica of this partition; its replicas are on: {}",
            names.join(", ")
        ));
    }
    if node.witness {
        return Some(format!("{name} is a witness: it stores only the log and cannot lead"));
    }
    if node.state != NodeState::Active {
        return Some(format!("{name} is draining"));
    }
    if layout.absent.is_silent(node.id) {
        return Some(format!("{name} is unresponsive"));
    }
    let one_site = !lease.is_every_sites();
    let is_elsewhere = one_site && !at_site(node.id) && placement.replicas.iter().any(|it| at_site(it.node));
    is_elsewhere.then(|| format!("{name} is not at the site that owns the task hub, {site:?}"))
}
