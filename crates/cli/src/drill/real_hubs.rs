//! A drill and the cluster's real hubs: the one that the scratch hub copies, and those that the drill would stop.

use std::collections::BTreeMap;

use api::{DrillKind, Hub, HubLease, HubOutcome, HubPrediction, HubState};
use engine::catalog::drills::is_scratch_name;

use super::cluster::{Cluster, Member};
use super::refused;
use crate::failed::Failed;

/// The hubs that are neither deleted nor a drill's.
pub(super) async fn list(cluster: &Cluster) -> Result<Vec<Hub>, Failed> {
    let mut hubs = cluster.send(api::list_hubs()).await?.hubs;
    hubs.retain(|it| it.state == HubState::Active && !is_scratch_name(&it.name));
    Ok(hubs)
}

/// The owner site of each.
pub(super) async fn sites(cluster: &Cluster) -> Result<BTreeMap<String, String>, Failed> {
    Ok(list(cluster).await?.into_iter().filter_map(|it| Some((it.name, it.owner?.site))).collect())
}

/// The hub to copy: the one that is `wanted`, or else the largest, preferring those that are meant to survive the disaster.
pub(super) fn template(hubs: &[Hub], kind: DrillKind, wanted: Option<&str>) -> Result<Option<Hub>, Failed> {
    let mut durable = hubs.iter().filter(|it| !it.volatile);
    if let Some(name) = wanted {
        return durable.find(|it| it.name == name).cloned().map(Some).ok_or_else(|| {
            refused(format!("--like: there is no task hub {name:?}, or it is volatile"))
                .next("outlast hub list")
        });
    }
    let is_protected = |hub: &Hub| if kind.needs_store() { hub.backup.is_some() } else { hub.replicas >= 3 };
    Ok(durable.rev().max_by_key(|it| (is_protected(it), it.partitions)).cloned())
}

/// The hubs that stop while these nodes are down, or may do so.
pub(super) async fn stopped_by(cluster: &Cluster, victims: &[Member]) -> Result<Vec<HubPrediction>, Failed> {
    let lose = Some(victims.iter().map(|it| it.name.as_str()).collect::<Vec<_>>().join(","));
    let plan = cluster.send(api::show_cluster_plan(&api::ClusterPlanQuery { lose })).await?;
    let hubs = plan.what_if.into_iter().flat_map(|it| it.hubs);
    Ok(hubs
        .filter(|it| {
            matches!(it.outcome, HubOutcome::Stops | HubOutcome::Unknown) && !is_scratch_name(&it.hub)
        })
        .collect())
}

pub(super) fn is_paused(lease: &HubLease) -> bool {
    let until = lease.failover_paused_until.as_ref().and_then(|it| it.parse::<jiff::Timestamp>().ok());
    until.is_some_and(|it| it > jiff::Timestamp::now())
}

/// Names a real hub, or else the catalog, that has lost its quorum. The request needs no catalog.
pub(super) async fn without_quorum(cluster: &Cluster) -> Option<String> {
    let status = cluster.client.send(api::show_recovery()).await.ok()?;
    let lost = status
        .partitions
        .iter()
        .rfind(|it| it.quorum_lost_since.is_some() && !it.hub.as_deref().is_some_and(is_scratch_name))?;
    Some(lost.hub.as_ref().map_or_else(|| "the catalog".to_owned(), |it| format!("task hub {it}")))
}
