//! The handlers about nodes, placements and what the layout survives.
//!
//! Not here: shapes (`super`). A node is named by its number or its name; a number comes first.

use std::collections::BTreeSet;

use axum::Json as JsonBody;
use axum::extract::{FromRequestParts, State};
use engine::catalog::placement::{Cluster, blocked_by, loads, weakened_by};
use engine::catalog::{
    Command, HubView, Lease, NodeState, NodeView, Ownership, PlacementView, Refusal, RemoveNode, Reply,
    SetNodeState,
};
use engine::id::{HubId, NodeId, PartitionId};
use http::request::Parts;
use serde::Deserialize;
use server::auth::{Action, Resource};
use server::node::access::audited;
use server::node::cluster::leases::status::LeaseStatus;
use server::node::layout::{Layout, VotersOf};
use server::observe::{codes, rfc3339};
use utoipa::IntoParams;

use super::super::App;
use super::super::extract::{HubPath, Params, path_values};
use super::super::model::SCHEMA;
use super::super::problem::Problem;
use super::super::specification::routes::check_unlocked;
use super::{ClusterNode, ClusterNodeList, ClusterPlan, Partition, PartitionList, shaped};

/// Reasons that an answer names.
const REASONS_MAX: usize = 3;
/// The edition from which on a drain names the version that it was judged at.
const DRAIN_VERSION_SINCE: u32 = 3;
/// How often a change is judged where others come in between.
pub(super) const JUDGEMENTS_MAX: usize = 5;

/// `{node}` of a path: a number or a name.
#[derive(Debug)]
pub(in super::super) struct NodePath(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for NodePath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        Ok(Self(path_values(parts, state).await?.remove("node").unwrap_or_default()))
    }
}

/// `{hub}` and `{partition}` of a path.
#[derive(Debug)]
pub(in super::super) struct PartitionPath(pub(super) String, pub(super) u32);

impl<S: Send + Sync> FromRequestParts<S> for PartitionPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let mut values = path_values(parts, state).await?;
        let number = values.remove("partition").unwrap_or_default().parse();
        let number =
            number.map_err(|_| Problem::new(&codes::PARAMETER_INVALID, "partition is not a number"))?;
        Ok(Self(values.remove("hub").unwrap_or_default(), number))
    }
}

pub(in super::super) fn find<'a>(layout: &'a Layout, text: &str) -> Result<&'a NodeView, Problem> {
    let number = text.parse().ok().map(NodeId);
    let by_number = layout.nodes.iter().find(|node| Some(node.id) == number);
    let by_name = layout.nodes.iter().find(|node| node.name == text);
    if let Some((one, other)) = by_number.zip(by_name).filter(|(one, other)| one.id != other.id) {
        let (name, number) = (&one.name, other.id.0);
        let detail = format!(
            "{text:?} is the number of node {name:?} and the name of number {number}: say 0{text} or 0{number}"
        );
        return Err(Problem::new(&codes::NODE_NOT_FOUND, detail));
    }
    let found = by_number.or(by_name);
    found.ok_or_else(|| Problem::new(&codes::NODE_NOT_FOUND, format!("there is no node {text:?}")))
}

pub(in super::super) fn find_hub<'a>(layout: &'a Layout, name: &str) -> Result<&'a HubView, Problem> {
    let found = layout.hubs.iter().find(|hub| hub.name == name);
    found.ok_or_else(|| Problem::new(&codes::HUB_NOT_FOUND, format!("there is no task hub {name:?}")))
}

/// All nodes of the cluster.
#[utoipa::path(get, path = "/api/v1/nodes", tag = "cluster", operation_id = "listNodes", responses((status = 200, body = ClusterNodeList)))]
pub(in super::super) async fn list(State(app): State<App>) -> Result<JsonBody<ClusterNodeList>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let (layout, heard_at) = app.backend.layout_as_heard(VotersOf::Catalog).await?;
    let loads = loads(&layout.placements);
    let nodes = layout.nodes.iter().map(|node| shaped::node(node, &layout, &loads)).collect();
    let heard_at = heard_at.map(rfc3339::since_1970);
    Ok(JsonBody(ClusterNodeList { schema: SCHEMA, nodes, heard_at }))
}

/// A node of the cluster.
#[utoipa::path(get, path = "/api/v1/nodes/{node}", tag = "cluster", operation_id = "showNode", params(("node" = String, Path)), responses((status = 200, body = ClusterNode)))]
pub(in super::super) async fn show(
    State(app): State<App>,
    NodePath(node): NodePath,
) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let layout = app.backend.layout().await?;
    Ok(JsonBody(shaped::node(find(&layout, &node)?, &layout, &loads(&layout.placements))))
}

/// Whether a node is drained although not everything can leave.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "parameters of a query")]
pub(in super::super) struct Draining {
    /// Drain it as far as there is room; what cannot leave stays.
    #[serde(default)]
    #[param(required = false)]
    force: bool,
    /// Change nothing, only say whether something speaks against it.
    #[serde(default)]
    #[param(required = false)]
    dry_run: bool,
}

/// Puts nothing more on a node and lets what it holds go elsewhere.
#[utoipa::path(post, path = "/api/v1/nodes/{node}/drain", tag = "cluster", operation_id = "drainNode", params(("node" = String, Path), Draining), responses((status = 200, body = ClusterNode)))]
pub(in super::super) async fn drain(
    State(app): State<App>,
    NodePath(node): NodePath,
    Params(draining): Params<Draining>,
) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    for _ in 0..JUDGEMENTS_MAX {
        let layout = app.backend.layout().await?;
        let found = find(&layout, &node)?;
        // One that is draining was judged, insisted on or planned.
        let is_draining = found.state == NodeState::Draining;
        if !is_draining {
            check_unlocked(&layout)?;
            if !draining.force {
                has_room(&layout, found)?;
            }
        }
        if draining.dry_run || is_draining {
            return Ok(JsonBody(shaped::node(found, &layout, &loads(&layout.placements))));
        }
        // Another node that is drained meanwhile may be the room that was counted on.
        let is_judged = !draining.force && layout.charter.edition() >= DRAIN_VERSION_SINCE;
        let version = is_judged.then_some(layout.charter.version);
        let reply = set(&app, found.id, NodeState::Draining, version).await?;
        if reply != Reply::Refused(Refusal::PlanOutdated) {
            return Ok(JsonBody(shaped::node(&shaped::changed(reply)?, &layout, &loads(&layout.placements))));
        }
    }
    Err(Problem::new(&codes::NODE_CANNOT_DRAIN, "the cluster has changed each time that it was looked at"))
}

/// Every replica of the node has another node to go to.
pub(in super::super) fn has_room(layout: &Layout, node: &NodeView) -> Result<(), Problem> {
    let changing = BTreeSet::new();
    let cluster = layout.cluster(&changing);
    let blocked = blocked_by(cluster, node.id);
    let Some(first) = blocked.first() else { return stays_strong(layout, cluster, node) };
    let stuck = shaped::stuck(layout, first);
    let hub = shaped::called(stuck.hub);
    let (name, count) = (&node.name, blocked.len());
    let detail = format!(
        "{count} replicas could not leave {name}, such as partition {} of {hub}: {}",
        stuck.partition, stuck.why
    );
    Err(Problem::new(&codes::NODE_CANNOT_DRAIN, detail))
}

/// Nothing that survives what it is to survives less without the node.
fn stays_strong(layout: &Layout, cluster: Cluster<'_>, node: &NodeView) -> Result<(), Problem> {
    let weakened = weakened_by(cluster, node.id);
    let Some((hub, partition, warning)) = weakened.first() else { return Ok(()) };
    let hub = shaped::called(shaped::hub_name(layout, *hub));
    let (name, count) = (&node.name, weakened.len());
    let detail = format!(
        "without {name}, {count} partitions would survive less than they are to, such as partition {partition} of {hub}: {warning}"
    );
    Err(Problem::new(&codes::NODE_CANNOT_DRAIN, detail))
}

/// Lets replicas be put on a node again.
#[utoipa::path(post, path = "/api/v1/nodes/{node}/resume", tag = "cluster", operation_id = "resumeNode", params(("node" = String, Path)), responses((status = 200, body = ClusterNode)))]
pub(in super::super) async fn resume(
    State(app): State<App>,
    NodePath(node): NodePath,
) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let layout = app.backend.layout().await?;
    let reply = set(&app, find(&layout, &node)?.id, NodeState::Active, None).await?;
    Ok(JsonBody(shaped::node(&shaped::changed(reply)?, &layout, &loads(&layout.placements))))
}

async fn set(app: &App, node: NodeId, state: NodeState, version: Option<u64>) -> Result<Reply, Problem> {
    let command = Command::SetNodeState(SetNodeState { node: node.0, state: state.into(), version });
    app.backend.change_layout(audited(app.caller()?.name(), command)).await
}

/// Whether a node is removed although writes are queued on it.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(in super::super) struct Removing {
    /// Remove it all the same, also where it does not answer: nobody sends them.
    #[serde(default)]
    #[param(required = false)]
    force: bool,
}

/// Takes a node out of the cluster, for good, once nothing is on it and no partition counts on it.
#[utoipa::path(delete, path = "/api/v1/nodes/{node}", tag = "cluster", operation_id = "removeNode", params(("node" = String, Path), Removing), responses((status = 200, body = ClusterNode)))]
pub(in super::super) async fn remove(
    State(app): State<App>,
    NodePath(node): NodePath,
    Params(Removing { force }): Params<Removing>,
) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let layout = app.backend.layout_with(VotersOf::All).await?;
    let found = find(&layout, &node)?;
    if let Some(why) = is_needed(&layout, found, force) {
        return Err(Problem::new(&codes::NODE_IN_USE, why));
    }
    let command = Command::RemoveNode(RemoveNode { node: found.id.0 });
    let removed = shaped::changed(app.backend.change_layout(audited(app.caller()?.name(), command)).await?)?;
    Ok(JsonBody(shaped::node(&removed, &layout, &loads(&layout.placements))))
}

/// Why a node cannot be removed yet; `force`: writes that are queued on it, or may be, are no reason.
fn is_needed(layout: &Layout, node: &NodeView, force: bool) -> Option<String> {
    let name = &node.name;
    let holds = |placement: &&PlacementView| placement.replicas.iter().any(|it| it.node == node.id);
    let held: Vec<String> = layout.placements.iter().filter(holds).map(|it| group(layout, it)).collect();
    if !held.is_empty() {
        let (count, some) = (held.len(), held.get(..REASONS_MAX.min(held.len())).unwrap_or_default());
        let more = if count > REASONS_MAX { " and others" } else { "" };
        return Some(format!("{count} replicas are placed on {name}: of {}{more}", some.join(", ")));
    }
    if let Some(changing) = layout.placements.iter().find(|placement| may_count_on_others(layout, placement))
    {
        let group = group(layout, changing);
        return Some(format!(
            "{group} may still count on a replica that is on {name}: it has not said otherwise"
        ));
    }
    match layout.queued.get(&node.id).copied() {
        _ if force => None,
        Some(queued @ 1..) => Some(format!("{queued} writes are queued on {name} and not sent yet")),
        // The last word of a silent one says little: writes are queued just when a node is cut off.
        Some(0) if !layout.absent.is_silent(node.id) => None,
        Some(0) | None => Some(format!("{name} does not say whether writes are queued on it")),
    }
}

/// Whether replicas may vote in a partition that are not placed any more: one does, or nobody could be asked. Those
/// of a deleted hub too: it can be brought back.
fn may_count_on_others(layout: &Layout, placement: &PlacementView) -> bool {
    let is_placed = |voter: &u64| placement.replicas.iter().any(|replica| replica.replica == *voter);
    let voters = layout.voters.get(&(placement.hub, placement.partition));
    !voters.is_some_and(|voters| voters.iter().all(is_placed))
}

fn group(layout: &Layout, placement: &PlacementView) -> String {
    match shaped::hub_name(layout, placement.hub) {
        Some(hub) => format!("{hub}/{}", placement.partition),
        None => "the catalog".to_owned(),
    }
}

/// Where the replicas of a hub's partitions are to be.
#[utoipa::path(get, path = "/api/v1/hubs/{hub}/partitions", tag = "cluster", operation_id = "listPartitions", params(("hub" = String, Path)), responses((status = 200, body = PartitionList)))]
pub(in super::super) async fn partitions(
    State(app): State<App>,
    HubPath(hub): HubPath,
) -> Result<JsonBody<PartitionList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let (layout, heard_at) = app.backend.layout_as_heard(VotersOf::Hub(hub.clone())).await?;
    let (partitions, heard_at) = (of_hub(&layout, &hub)?, heard_at.map(rfc3339::since_1970));
    Ok(JsonBody(PartitionList { schema: SCHEMA, hub, partitions, heard_at }))
}

/// Where the replicas of one partition are to be.
#[utoipa::path(get, path = "/api/v1/hubs/{hub}/partitions/{partition}", tag = "cluster", operation_id = "showPartition", params(("hub" = String, Path), ("partition" = u32, Path)), responses((status = 200, body = Partition)))]
pub(in super::super) async fn partition(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let layout = app.backend.layout_with(VotersOf::Hub(hub.clone())).await?;
    let found = of_hub(&layout, &hub)?.into_iter().find(|partition| partition.partition == number);
    found.map(JsonBody).ok_or_else(|| {
        Problem::new(&codes::PARTITION_NOT_FOUND, format!("{hub:?} has no partition {number}"))
    })
}

/// Where a partition is to be led.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(in super::super) struct Leading {
    /// The number or name of a node that has a replica.
    to: String,
}

/// Has another replica lead a partition, and keeps it there for ten minutes; then leaders are evened out as usual.
#[utoipa::path(post, path = "/api/v1/hubs/{hub}/partitions/{partition}/move-leader", tag = "cluster", operation_id = "moveLeader", params(("hub" = String, Path), ("partition" = u32, Path), Leading), responses((status = 200, body = Partition)))]
pub(in super::super) async fn move_leader(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
    Params(Leading { to }): Params<Leading>,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let LeaseStatus { lease, layout, .. } = app.backend.sight_of_lease(hub.clone()).await?;
    let group = (HubId(lease.hub), PartitionId(number));
    let none = || Problem::new(&codes::PARTITION_NOT_FOUND, format!("{hub:?} has no partition {number}"));
    let placement = layout.placement(group.0, group.1).ok_or_else(none)?;
    let node = find(&layout, &to)?;
    let stays = |why: String| Problem::new(&codes::LEADER_STAYS, why);
    if let Some(why) = cannot_lead(&layout, placement, node, &lease) {
        return Err(stays(why));
    }
    app.note("move-leader", &hub, format!("partition {number} to {}", node.name)).await?;
    let has_moved = app.backend.move_leader(group, node.id).await?;
    let outcome = if has_moved { "leader-moved" } else { "leader-stayed" };
    app.note(outcome, &hub, format!("partition {number}")).await.map_err(Problem::after_change)?;
    if !has_moved {
        let why =
            format!("{} does not take over: it lacks too much of the log, or does not answer", node.name);
        return Err(stays(why));
    }
    partition(State(app), PartitionPath(hub, number)).await.map_err(Problem::after_change)
}

/// Why a node cannot lead a partition, as far as the catalog knows.
fn cannot_lead(layout: &Layout, placement: &PlacementView, node: &NodeView, lease: &Lease) -> Option<String> {
    let (name, site) = (&node.name, lease.given().1.site);
    let at_site = |id: NodeId| layout.node(id).is_some_and(|node| node.site == site);
    if placement.replicas.iter().all(|replica| replica.node != node.id) {
        let names =
            placement.replicas.iter().filter_map(|replica| Some(layout.node(replica.node)?.name.as_str()));
        let names: Vec<&str> = names.collect();
        return Some(format!("{name} has no replica of it; these have: {}", names.join(", ")));
    }
    if node.witness {
        return Some(format!("{name} is a witness: it has the log of task hubs, and nothing of their state"));
    }
    if node.state != NodeState::Active {
        return Some(format!("{name} is draining"));
    }
    if layout.absent.is_silent(node.id) {
        return Some(format!("{name} is silent"));
    }
    let one_site = lease.policy.ownership() == Ownership::OneSite;
    let is_elsewhere = one_site && !at_site(node.id) && placement.replicas.iter().any(|it| at_site(it.node));
    is_elsewhere.then(|| format!("{name} is not at the site that owns the task hub, {site:?}"))
}

fn of_hub(layout: &Layout, name: &str) -> Result<Vec<Partition>, Problem> {
    let hub = find_hub(layout, name)?;
    let placements = layout.placements.iter().filter(|placement| placement.hub == hub.id);
    Ok(placements.map(|placement| shaped::partition(placement, layout)).collect())
}

/// Which failures the layout survives, and what would be changed next.
#[utoipa::path(get, path = "/api/v1/cluster/plan", tag = "cluster", operation_id = "showClusterPlan", responses((status = 200, body = ClusterPlan)))]
pub(in super::super) async fn plan(State(app): State<App>) -> Result<JsonBody<ClusterPlan>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(shaped::plan(&app.backend.layout_with(VotersOf::All).await?)))
}
