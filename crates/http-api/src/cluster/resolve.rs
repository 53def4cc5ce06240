//! Resolves a hub, partition or name to the nodes that host it.
//!
//! The response comes from this node's routing state, so it adds no catalog load and works without the
//! catalog. A caller that finds it stale sets `not_at` to force a refresh.

use api::{ResolvePartitions, ResolveQuery, ResolvedPartitions, SCHEMA};
use engine::catalog::HubView;
use engine::id::{EntityId, PartitionId};
use node::catalog::layout::Layout;
use node::replicas::inspector::VotersOf;
use operations::admin::lookup::{find_hub, find_node};
use runtime::observe::{codes, rfc3339};

use super::convert;
use crate::App;
use crate::adapter::route;
use crate::extract::parse_id;
use crate::problem::Problem;
use crate::route_table::Route;

fn selected_partitions(query: &ResolveQuery, hub: &HubView) -> Result<Vec<PartitionId>, Problem> {
    let mut selected: Vec<PartitionId> = match query.name.as_deref() {
        None => (0..hub.partitions).map(PartitionId).collect(),
        Some(name) => {
            let id =
                EntityId::parse(name).map_or_else(|_| parse_id(name), |it| Ok(it.as_instance().clone()))?;
            vec![id.partition(hub.partitions)]
        }
    };
    selected.retain(|partition| query.partition.is_none_or(|number| partition.0 == number));
    if selected.is_empty() {
        let message = format!("{:?} has no such partition, or the name belongs to a different one", hub.name);
        return Err(Problem::new(&codes::PARTITION_NOT_FOUND, message));
    }
    Ok(selected)
}

pub(crate) fn routes() -> Vec<Route> {
    vec![route(resolve)]
}

async fn resolve(
    app: App,
    ResolvePartitions { hub: name, query }: ResolvePartitions,
) -> Result<ResolvedPartitions, Problem> {
    let mut layout = match app.api.last_known_layout().filter(|layout| find_hub(layout, &name).is_ok()) {
        Some(layout) => layout,
        // The hub may be new. Only the catalog can confirm that it does not exist.
        None => app.node()?.layouts().read().await?,
    };
    let hub = find_hub(&layout, &name)?;
    let (id, selected) = (hub.id, selected_partitions(&query, hub)?);
    if let Some(node) = &query.not_at {
        let node = find_node(&layout, node)?.id;
        let gateway = app.node()?.gateway();
        let routes = Vec::from_iter(selected.iter().map(|partition| gateway.route((id, *partition))));
        futures_util::future::join_all(routes.iter().map(|route| route.await_other_than(node))).await;
        let (fresh, received_at) = app.api.layout_or_cached(VotersOf::Catalog).await?;
        layout = Layout { heard_at: received_at.unwrap_or(fresh.heard_at), ..fresh };
    }
    let placements = selected.into_iter().filter_map(|partition| layout.placement(id, partition));
    let partitions = placements.map(|placement| convert::partition(placement, &layout)).collect();
    Ok(ResolvedPartitions { schema: SCHEMA, partitions, as_of: rfc3339::since_1970(layout.heard_at) })
}
