//! The handlers that put a partition's replicas elsewhere because a person wants it.
//!
//! They say to the catalog where replicas are to be. The partition's leader makes it so, and gives up no replica that
//! is still needed. Not here: what is done without anybody asking (`server::node::cluster`), which may move them again.

use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::placement::{Requirements, Warning, barred, loads, warnings};
use engine::catalog::{Command, HubView, NodeState, NodeView, PlaceReplicas, PlacementView, Reply};
use engine::id::{NodeId, PartitionId};
use serde::Deserialize;
use server::auth::{Action, Resource};
use server::node::access::audited;
use server::node::cluster::repair::without;
use server::node::layout::{Layout, VotersOf};
use server::observe::codes;
use utoipa::IntoParams;

use super::super::App;
use super::super::extract::Params;
use super::super::problem::Problem;
use super::super::specification::routes::check_unlocked;
use super::Partition;
use super::routes::{PartitionPath, find, find_hub, partition};

/// Where a partition is to have another replica.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(in super::super) struct Adding {
    /// The number or name of a node that has none.
    on: String,
    /// The number or name of the node whose replica goes, once the new one votes.
    instead_of: Option<String>,
    /// Change nothing, only say whether something speaks against it.
    #[serde(default)]
    #[param(required = false)]
    dry_run: bool,
}

/// Gives a partition a replica on a node, in the place of another where it has as many as its task hub wants.
#[utoipa::path(post, path = "/api/v1/hubs/{hub}/partitions/{partition}/add-replica", tag = "cluster", operation_id = "addReplica", params(("hub" = String, Path), ("partition" = u32, Path), Adding), responses((status = 200, body = Partition)))]
pub(in super::super) async fn add(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
    Params(Adding { on, instead_of, dry_run }): Params<Adding>,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let layout = app.backend.layout_with(VotersOf::Hub(hub.clone())).await?;
    // The catalog cannot tell this from the moves that the cluster makes by itself.
    check_unlocked(&layout)?;
    let (view, placement) = settled(&layout, &hub, number)?;
    let gone = instead_of.map(|name| find(&layout, &name)).transpose()?;
    let node = find(&layout, &on)?;
    let nodes = with(&layout, (view, placement), node, gone).map_err(stays)?;
    let (partition, version) = (placement.partition.0, placement.version);
    let command = PlaceReplicas { hub: view.id.0, partition, version, nodes };
    place(app, (hub, number), command, dry_run).await
}

/// Which replica of a partition is to be made anew.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(in super::super) struct Rebuilding {
    /// The number or name of its node.
    on: String,
    /// Change nothing, only say whether something speaks against it.
    #[serde(default)]
    #[param(required = false)]
    dry_run: bool,
}

/// Gives up a replica, so that the partition gets a new one from the others, there or on another node.
#[utoipa::path(post, path = "/api/v1/hubs/{hub}/partitions/{partition}/rebuild", tag = "cluster", operation_id = "rebuildReplica", params(("hub" = String, Path), ("partition" = u32, Path), Rebuilding), responses((status = 200, body = Partition)))]
pub(in super::super) async fn rebuild(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
    Params(Rebuilding { on, dry_run }): Params<Rebuilding>,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let layout = app.backend.layout_with(VotersOf::Hub(hub.clone())).await?;
    let (view, placement) = settled(&layout, &hub, number)?;
    let node = find(&layout, &on)?;
    let replica = placement.replicas.iter().find(|replica| replica.node == node.id);
    let replica = replica.ok_or_else(|| stays(format!("{} has no replica of it", node.name)))?;
    if view.placement.keeps_off(&node.fault_domain).is_some() || node.capacity == Some(0) {
        return Err(stays(format!(
            "{} may get no new one; this one leaves when another node can take it",
            node.name
        )));
    }
    let few = || stays("fewer than two other replicas would be left to make it from".to_owned());
    let command = without(placement, replica.replica).ok_or_else(few)?;
    let heard = command.nodes.iter().filter(|node| layout.absent.bars(NodeId(**node)).is_none()).count();
    if heard * 2 <= command.nodes.len() {
        return Err(stays(format!(
            "it is needed: only {heard} of the {} others are heard and have room",
            command.nodes.len()
        )));
    }
    place(app, (hub, number), command, dry_run).await
}

fn stays(why: String) -> Problem {
    Problem::new(&codes::REPLICAS_STAY, why)
}

async fn place(
    app: App,
    (hub, number): (String, u32),
    command: PlaceReplicas,
    dry_run: bool,
) -> Result<JsonBody<Partition>, Problem> {
    if dry_run {
        return partition(State(app), PartitionPath(hub, number)).await;
    }
    let command = audited(app.caller()?.name(), Command::PlaceReplicas(command));
    if let Reply::Refused(refusal) = app.backend.change_access(command).await? {
        return Err(stays(refusal.to_string()));
    }
    partition(State(app), PartitionPath(hub, number)).await.map_err(Problem::after_change)
}

/// A partition whose replicas are those that it is to have: one change comes after the other.
fn settled<'a>(
    layout: &'a Layout,
    name: &str,
    number: u32,
) -> Result<(&'a HubView, &'a PlacementView), Problem> {
    let hub = find_hub(layout, name)?;
    let none = || Problem::new(&codes::PARTITION_NOT_FOUND, format!("{name:?} has no partition {number}"));
    let placement = layout.placement(hub.id, PartitionId(number)).ok_or_else(none)?;
    let placed: Vec<u64> = placement.replicas.iter().map(|replica| replica.replica).collect();
    match layout.voters.get(&(hub.id, placement.partition)) {
        None => Err(stays("nobody leads it".to_owned())),
        Some(voters) if voters.len() != placed.len() || !voters.iter().all(|it| placed.contains(it)) => {
            Err(stays("its replicas are changing already".to_owned()))
        }
        Some(_) => Ok((hub, placement)),
    }
}

/// The nodes of a partition with another one among them, or why not.
fn with(
    layout: &Layout,
    (hub, placement): (&HubView, &PlacementView),
    node: &NodeView,
    gone: Option<&NodeView>,
) -> Result<Vec<u64>, String> {
    let has = |node: &NodeView| placement.replicas.iter().any(|replica| replica.node == node.id);
    let name = &node.name;
    if has(node) {
        return Err(format!("{name} has a replica of it"));
    }
    if node.state != NodeState::Active {
        return Err(format!("{name} is draining"));
    }
    if layout.absent.failed.contains(&node.id) {
        return Err(format!("the log of {name} has failed or stalled"));
    }
    if layout.absent.nodes.contains_key(&node.id) {
        return Err(format!("no node hears {name}"));
    }
    if layout.absent.full.contains(&node.id) {
        return Err(format!("the disk of {name} is full"));
    }
    if let Some(why) = barred(node, &hub.placement, &loads(&layout.placements), &[]) {
        return Err(format!("{name} is {why}"));
    }
    match gone {
        Some(gone) if !has(gone) => return Err(format!("{} has no replica of it", gone.name)),
        None if placement.replicas.len() >= usize::try_from(hub.replicas_target).unwrap_or(usize::MAX) => {
            let count = placement.replicas.len();
            return Err(format!(
                "it has {count} replicas, as many as its task hub wants: say which one goes"
            ));
        }
        Some(_) | None => {}
    }
    let before: Vec<NodeId> = placement.replicas.iter().map(|replica| replica.node).collect();
    let stay = before.iter().copied().filter(|id| gone.is_none_or(|gone| gone.id != *id));
    let after: Vec<NodeId> = stay.chain([node.id]).collect();
    // The catalog refuses it too, but a dry run does not ask it.
    let witnesses = layout.nodes.iter().filter(|it| it.witness && after.contains(&it.id)).count();
    if witnesses > 1 || witnesses == after.len() {
        return Err(format!("{name} is a witness: a partition has at most one, beside replicas with state"));
    }
    let told = |nodes: &[NodeId]| warnings(&layout.nodes, nodes, Requirements::of(hub));
    let known = told(&before);
    match told(&after).into_iter().find(|warning| !known.iter().any(|old| is_no_worse(warning, old))) {
        Some(weaker) => Err(format!("it would survive less: {weaker}")),
        None => Ok(after.into_iter().map(|node| node.0).collect()),
    }
}

/// Whether a warning is about what an older one was about, and says nothing worse of it.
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
