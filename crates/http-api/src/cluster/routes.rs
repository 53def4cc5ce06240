//! Handlers for nodes, partitions and the fault-tolerance report.

use std::time::Duration;

use api::{
    ClusterNode, ClusterNodeList, ClusterPartitions, ClusterPlan, ListAllPartitions, ListNodes,
    ListPartitions, MoveLeaderQuery, Partition, PartitionList, RemoveNodeQuery, ResumeNode, SCHEMA,
    ShowClusterPlan, ShowNode, ShowPartition,
};
use engine::catalog::placement::loads;
use engine::catalog::{AdminOp, Command, HubView, NodeState, Refusal, RemoveNode, Reply, SetNodeState};
use engine::id::{HubId, NodeId, PartitionId};
use node::catalog::access::audited;
use node::catalog::layout::Layout;
use node::leases::status::LeaseStatus;
use node::replicas::inspector::VotersOf;
use operations::admin::lookup::{find_hub, find_node};
use operations::admin::{AdminError, nodes, replicas};
use operations::hosting;
use operations::prediction::{Facts, tolerance};
use runtime::observe::{codes, rfc3339};

use super::convert;
use crate::App;
use crate::adapter::{Call, route};
use crate::problem::Problem;
use crate::route_table::Route;

/// Attempts to check and apply a change that races with other changes.
pub(super) const ATTEMPTS_MAX: usize = 5;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        route(list),
        route(show),
        route(drain),
        route(resume),
        route(remove),
        route(partitions),
        route(all_partitions),
        route(partition),
        route(move_leader),
        route(plan),
    ]
}

async fn list(app: App, _: ListNodes) -> Result<ClusterNodeList, Problem> {
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::Catalog).await?;
    let loads = loads(&layout.placements);
    let nodes = layout.nodes.iter().map(|node| convert::node(node, &layout, &loads)).collect();
    let cached_at = cached_at.map(rfc3339::since_1970);
    Ok(ClusterNodeList { schema: SCHEMA, nodes, cached_at })
}

async fn show(app: App, ShowNode { node }: ShowNode) -> Result<ClusterNode, Problem> {
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::Catalog).await?;
    let found = convert::node(find_node(&layout, &node)?, &layout, &loads(&layout.placements));
    Ok(ClusterNode { cached_at: cached_at.map(rfc3339::since_1970), ..found })
}

async fn drain(
    app: App,
    api::DrainNode { node, query: draining }: api::DrainNode,
    call: Call,
) -> Result<ClusterNode, Problem> {
    for _ in 0..ATTEMPTS_MAX {
        let layout = app.node()?.layouts().read().await?;
        let found = find_node(&layout, &node)?;
        // A draining node was already checked, forced or planned.
        let is_draining = found.state == NodeState::Draining;
        if !is_draining {
            call.check_lock(&found.id.to_string()).await?;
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
            return Ok(convert::node(found, &layout, &loads(&layout.placements)));
        }
        // A concurrent drain could take away the capacity that the check relied on.
        let version = (!draining.force).then_some(layout.cluster_settings.version);
        let reply = set(&app, found.id, NodeState::Draining, version).await?;
        if reply != Reply::Refused(Refusal::PlanOutdated) {
            return Ok(convert::node(&convert::changed(reply)?, &layout, &loads(&layout.placements)));
        }
    }
    Err(Problem::new(
        &codes::NODE_CANNOT_DRAIN,
        "the cluster kept changing during the safety check; try again",
    ))
}

async fn resume(app: App, ResumeNode { node }: ResumeNode) -> Result<ClusterNode, Problem> {
    let layout = app.node()?.layouts().read().await?;
    let reply = set(&app, find_node(&layout, &node)?.id, NodeState::Active, None).await?;
    Ok(convert::node(&convert::changed(reply)?, &layout, &loads(&layout.placements)))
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

async fn remove(
    app: App,
    api::RemoveNode { node, query: RemoveNodeQuery { force } }: api::RemoveNode,
) -> Result<ClusterNode, Problem> {
    let layout = app.api.layout_with(VotersOf::All).await?;
    let found = find_node(&layout, &node)?;
    nodes::check_removal_safe(&layout, found, force).map_err(AdminError::from)?;
    if !force {
        app.backup()?.links.remover.check_standby_copies(found.id).await?;
        Box::pin(hosting::check_removal(app.node()?, found)).await?;
    }
    if nodes::check_removal_safe(&layout, found, false).is_err() {
        app.note(AdminOp::ForceRemoveNode, &found.name, format!("node {}", found.id)).await?;
    }
    let command = Command::RemoveNode(RemoveNode { node: found.id.0 });
    let removed =
        convert::changed(app.node()?.catalog().propose(audited(app.caller()?.name(), command)).await?)?;
    Ok(convert::node(&removed, &layout, &loads(&layout.placements)))
}

async fn partitions(app: App, ListPartitions { hub }: ListPartitions) -> Result<PartitionList, Problem> {
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::Hub(hub.clone())).await?;
    Ok(of_hub(&layout, find_hub(&layout, &hub)?, cached_at))
}

async fn all_partitions(app: App, _: ListAllPartitions) -> Result<ClusterPartitions, Problem> {
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::All).await?;
    let active = layout.hubs.iter().filter(|hub| hub.deleted.is_none());
    Ok(ClusterPartitions {
        schema: SCHEMA,
        hubs: active.map(|hub| of_hub(&layout, hub, cached_at)).collect(),
    })
}

pub(super) async fn partition(
    app: App,
    ShowPartition { hub, partition: number }: ShowPartition,
) -> Result<Partition, Problem> {
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::Hub(hub.clone())).await?;
    let PartitionList { partitions, cached_at, .. } = of_hub(&layout, find_hub(&layout, &hub)?, cached_at);
    let found = partitions.into_iter().find(|partition| partition.partition == number);
    found.map(|found| Partition { cached_at, ..found }).ok_or_else(|| {
        Problem::new(&codes::PARTITION_NOT_FOUND, format!("{hub:?} has no partition {number}"))
    })
}

async fn move_leader(
    app: App,
    api::MoveLeader { hub, partition: number, query: MoveLeaderQuery { to } }: api::MoveLeader,
    call: Call,
) -> Result<Partition, Problem> {
    let LeaseStatus { lease, layout, .. } = app.api.read_lease_status(hub.clone()).await?;
    let group = (HubId(lease.hub), PartitionId(number));
    let none = || Problem::new(&codes::PARTITION_NOT_FOUND, format!("{hub:?} has no partition {number}"));
    let placement = layout.placement(group.0, group.1).ok_or_else(none)?;
    let node = find_node(&layout, &to)?;
    let stays = |why: String| Problem::new(&codes::LEADER_STAYS, why);
    if let Some(why) = replicas::cannot_lead(&layout, placement, node, &lease) {
        return Err(stays(why));
    }
    call.audit(&hub, format!("partition {number} to {}", node.name)).await?;
    let has_moved = app.node()?.balancer().move_leader(group, node.id).await;
    let outcome = if has_moved { AdminOp::LeaderMoved } else { AdminOp::LeaderStayed };
    app.note(outcome, &hub, format!("partition {number}")).await.map_err(Problem::after_change)?;
    if !has_moved {
        let why = format!("{} did not become the leader: it is too far behind or unreachable", node.name);
        return Err(stays(why));
    }
    partition(app, ShowPartition { hub, partition: number }).await.map_err(Problem::after_change)
}

fn of_hub(layout: &Layout, hub: &HubView, cached_at: Option<Duration>) -> PartitionList {
    PartitionList {
        schema: SCHEMA,
        hub: hub.name.clone(),
        partitions: layout.placements_of(hub.id).iter().map(|it| convert::partition(it, layout)).collect(),
        cached_at: cached_at.map(rfc3339::since_1970),
    }
}

async fn plan(app: App, ShowClusterPlan { query }: ShowClusterPlan) -> Result<ClusterPlan, Problem> {
    let (layout, cached_at) = app.api.layout_or_cached(VotersOf::All).await?;
    let named = |names: String| names.split(',').map(|it| Ok(find_node(&layout, it.trim())?.id)).collect();
    let lost: Option<Result<_, Problem>> = query.lose.map(named);
    let (lost, facts) = (lost.transpose()?, Facts::gather(app.node()?, &layout, None).await);
    let plan = tolerance::plan(&layout, &facts, lost.as_ref());
    Ok(ClusterPlan { cached_at: cached_at.map(rfc3339::since_1970), ..plan })
}
