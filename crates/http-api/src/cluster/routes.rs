//! Handlers for nodes, partitions and the fault-tolerance report.

use api::{
    ClusterNode, ClusterNodeList, ClusterPlan, DrainQuery, MoveLeaderQuery, Partition, PartitionList,
    RemoveNodeQuery, SCHEMA,
};
use axum::Json as JsonBody;
use axum::extract::{FromRequestParts, State};
use engine::catalog::placement::loads;
use engine::catalog::{AdminOp, Command, NodeState, Refusal, RemoveNode, Reply, SetNodeState};
use engine::id::{HubId, NodeId, PartitionId};
use http::request::Parts;
use node::catalog::access::audited;
use node::catalog::layout::{Layout, VotersOf};
use node::leases::status::LeaseStatus;
use operations::admin::lookup::{find_hub, find_node};
use operations::admin::{AdminError, nodes, replicas, tolerance};
use operations::hosting;
use runtime::auth::{Action, Resource};
use runtime::observe::{codes, rfc3339};

use super::convert;
use crate::App;
use crate::extract::{HubPath, Params, path_values};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

/// First cluster version in which a drain is conditional on the catalog version it was checked at.
const DRAIN_VERSION_SINCE: u32 = 3;
/// Attempts to check and apply a change that races with other changes.
pub(super) const ATTEMPTS_MAX: usize = 5;

/// `{node}` of a path: a number or a name.
#[derive(Debug)]
pub(crate) struct NodePath(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for NodePath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        Ok(Self(path_values(parts, state).await?.remove("node").unwrap_or_default()))
    }
}

/// `{hub}` and `{partition}` of a path.
#[derive(Debug)]
pub(crate) struct PartitionPath(pub(super) String, pub(super) u32);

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

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Node(Action::Read),
        show => Need::Node(Action::Read),
        drain => Need::Node(Action::Administer),
        resume => Need::Node(Action::Administer),
        remove => Need::Node(Action::Administer),
        partitions => Need::Hub(Action::Read),
        partition => Need::Hub(Action::Read),
        move_leader => Need::Hub(Action::Administer),
        plan => Need::Node(Action::Read),
    }
}

/// Lists the nodes of the cluster.
#[route(
    get, path = "/api/v1/nodes",
    tag = "cluster", operation_id = "listNodes",
    responses((status = 200, body = ClusterNodeList))
)]
async fn list(State(app): State<App>) -> Result<JsonBody<ClusterNodeList>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::Catalog).await?;
    let loads = loads(&layout.placements);
    let nodes = layout.nodes.iter().map(|node| convert::node(node, &layout, &loads)).collect();
    let cached_at = cached_at.map(rfc3339::since_1970);
    Ok(JsonBody(ClusterNodeList { schema: SCHEMA, nodes, cached_at }))
}

/// Returns a node by ID or name.
#[route(
    get, path = "/api/v1/nodes/{node}",
    tag = "cluster", operation_id = "showNode",
    params(("node" = String, Path)),
    responses((status = 200, body = ClusterNode))
)]
async fn show(State(app): State<App>, NodePath(node): NodePath) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::Catalog).await?;
    let found = convert::node(find_node(&layout, &node)?, &layout, &loads(&layout.placements));
    Ok(JsonBody(ClusterNode { cached_at: cached_at.map(rfc3339::since_1970), ..found }))
}

/// Drains a node.
///
/// It receives no new replicas or service instances, and its existing ones move away.
#[route(
    post, path = "/api/v1/nodes/{node}/drain",
    tag = "cluster", operation_id = "drainNode",
    params(("node" = String, Path), DrainQuery),
    responses((status = 200, body = ClusterNode))
)]
async fn drain(
    State(app): State<App>,
    NodePath(node): NodePath,
    Params(draining): Params<DrainQuery>,
) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    for _ in 0..ATTEMPTS_MAX {
        let layout = app.node()?.layout().await?;
        let found = find_node(&layout, &node)?;
        // A draining node was already checked, forced or planned.
        let is_draining = found.state == NodeState::Draining;
        if !is_draining {
            app.check_lock(AdminOp::DrainNode, &found.id.to_string(), draining.dry_run).await?;
            if !draining.force {
                nodes::check_drain_safe(&layout, found).map_err(AdminError::from)?;
                if let Some(why) =
                    Box::pin(hosting::drain_blocker(app.node()?, found.id, &[found.id].into())).await?
                {
                    return Err(Problem::new(&codes::NODE_CANNOT_DRAIN, why));
                }
            }
        }
        if draining.dry_run || is_draining {
            return Ok(JsonBody(convert::node(found, &layout, &loads(&layout.placements))));
        }
        // A concurrent drain could take away the capacity that the check relied on.
        let is_judged = !draining.force && layout.cluster_settings.cluster_version() >= DRAIN_VERSION_SINCE;
        let version = is_judged.then_some(layout.cluster_settings.version);
        let reply = set(&app, found.id, NodeState::Draining, version).await?;
        if reply != Reply::Refused(Refusal::PlanOutdated) {
            return Ok(JsonBody(convert::node(
                &convert::changed(reply)?,
                &layout,
                &loads(&layout.placements),
            )));
        }
    }
    Err(Problem::new(
        &codes::NODE_CANNOT_DRAIN,
        "the cluster kept changing during the safety check; try again",
    ))
}

/// Lets a drained node accept replicas again.
#[route(
    post, path = "/api/v1/nodes/{node}/resume",
    tag = "cluster", operation_id = "resumeNode",
    params(("node" = String, Path)),
    responses((status = 200, body = ClusterNode))
)]
async fn resume(State(app): State<App>, NodePath(node): NodePath) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let layout = app.node()?.layout().await?;
    let reply = set(&app, find_node(&layout, &node)?.id, NodeState::Active, None).await?;
    Ok(JsonBody(convert::node(&convert::changed(reply)?, &layout, &loads(&layout.placements))))
}

pub(super) async fn set(
    app: &App,
    node: NodeId,
    state: NodeState,
    version: Option<u64>,
) -> Result<Reply, Problem> {
    let command = Command::SetNodeState(SetNodeState { node: node.0, state: state.into(), version });
    Ok(app.node()?.catalog().propose(audited(app.caller()?.name(), command)).await?)
}

/// Permanently removes a node.
///
/// It must host no replica and be no partition's voter.
#[route(
    delete, path = "/api/v1/nodes/{node}",
    tag = "cluster", operation_id = "removeNode",
    params(("node" = String, Path), RemoveNodeQuery),
    responses((status = 200, body = ClusterNode))
)]
async fn remove(
    State(app): State<App>,
    NodePath(node): NodePath,
    Params(RemoveNodeQuery { force }): Params<RemoveNodeQuery>,
) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let layout = app.api.layout_with(VotersOf::All).await?;
    let found = find_node(&layout, &node)?;
    nodes::check_removal_safe(&layout, found, force).map_err(AdminError::from)?;
    if !force {
        app.backup()?.check_standby_copies(found.id).await?;
        Box::pin(hosting::check_removal(app.node()?, found)).await?;
    }
    if nodes::check_removal_safe(&layout, found, false).is_err() {
        app.note(AdminOp::ForceRemoveNode, &found.name, format!("node {}", found.id)).await?;
    }
    let command = Command::RemoveNode(RemoveNode { node: found.id.0 });
    let removed =
        convert::changed(app.node()?.catalog().propose(audited(app.caller()?.name(), command)).await?)?;
    Ok(JsonBody(convert::node(&removed, &layout, &loads(&layout.placements))))
}

/// Lists a task hub's partitions and their replicas.
#[route(
    get, path = "/api/v1/hubs/{hub}/partitions",
    tag = "cluster", operation_id = "listPartitions",
    params(("hub" = String, Path)),
    responses((status = 200, body = PartitionList))
)]
async fn partitions(
    State(app): State<App>,
    HubPath(hub): HubPath,
) -> Result<JsonBody<PartitionList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::Hub(hub.clone())).await?;
    let (partitions, cached_at) = (of_hub(&layout, &hub)?, cached_at.map(rfc3339::since_1970));
    Ok(JsonBody(PartitionList { schema: SCHEMA, hub, partitions, cached_at }))
}

/// Returns a partition and its replicas.
#[route(
    get, path = "/api/v1/hubs/{hub}/partitions/{partition}",
    tag = "cluster", operation_id = "showPartition",
    params(("hub" = String, Path), ("partition" = u32, Path)),
    responses((status = 200, body = Partition))
)]
pub(super) async fn partition(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::Hub(hub.clone())).await?;
    let cached_at = cached_at.map(rfc3339::since_1970);
    let found = of_hub(&layout, &hub)?.into_iter().find(|partition| partition.partition == number);
    found.map(|found| JsonBody(Partition { cached_at, ..found })).ok_or_else(|| {
        Problem::new(&codes::PARTITION_NOT_FOUND, format!("{hub:?} has no partition {number}"))
    })
}

/// Transfers leadership of a partition.
///
/// Leader balancing resumes after ten minutes.
#[route(
    post, path = "/api/v1/hubs/{hub}/partitions/{partition}/move-leader",
    tag = "cluster", operation_id = "moveLeader",
    params(("hub" = String, Path), ("partition" = u32, Path), MoveLeaderQuery),
    responses((status = 200, body = Partition))
)]
async fn move_leader(
    State(app): State<App>,
    PartitionPath(hub, number): PartitionPath,
    Params(MoveLeaderQuery { to }): Params<MoveLeaderQuery>,
) -> Result<JsonBody<Partition>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let LeaseStatus { lease, layout, .. } = app.api.read_lease_status(hub.clone()).await?;
    let group = (HubId(lease.hub), PartitionId(number));
    let none = || Problem::new(&codes::PARTITION_NOT_FOUND, format!("{hub:?} has no partition {number}"));
    let placement = layout.placement(group.0, group.1).ok_or_else(none)?;
    let node = find_node(&layout, &to)?;
    let stays = |why: String| Problem::new(&codes::LEADER_STAYS, why);
    if let Some(why) = replicas::cannot_lead(&layout, placement, node, &lease) {
        return Err(stays(why));
    }
    app.note(AdminOp::MoveLeader, &hub, format!("partition {number} to {}", node.name)).await?;
    let has_moved = app.node()?.move_leader(group, node.id).await;
    let outcome = if has_moved { AdminOp::LeaderMoved } else { AdminOp::LeaderStayed };
    app.note(outcome, &hub, format!("partition {number}")).await.map_err(Problem::after_change)?;
    if !has_moved {
        let why = format!("{} did not become the leader: it is too far behind or unreachable", node.name);
        return Err(stays(why));
    }
    partition(State(app), PartitionPath(hub, number)).await.map_err(Problem::after_change)
}

fn of_hub(layout: &Layout, name: &str) -> Result<Vec<Partition>, Problem> {
    let hub = find_hub(layout, name)?;
    let placements = layout.placements.iter().filter(|placement| placement.hub == hub.id);
    Ok(placements.map(|placement| convert::partition(placement, layout)).collect())
}

/// Returns the cluster's fault tolerance and next replica moves.
#[route(
    get, path = "/api/v1/cluster/plan",
    tag = "cluster", operation_id = "showClusterPlan",
    responses((status = 200, body = ClusterPlan))
)]
async fn plan(State(app): State<App>) -> Result<JsonBody<ClusterPlan>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::All).await?;
    let plan = tolerance::plan(&layout);
    Ok(JsonBody(ClusterPlan { cached_at: cached_at.map(rfc3339::since_1970), ..plan }))
}
