//! A drill and the cluster's real hubs: the one that the scratch hub copies, and those that the drill would stop.

use std::collections::BTreeMap;

use api::{DrillKind, Hub, HubLease, HubOwnership, HubState, WorkerState};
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

/// Why a hub that keeps its quorum would stop working if only the `survivors` ran.
pub(super) fn stop_reason(hub: &Hub, lease: &HubLease, survivors: &[&Member]) -> Option<String> {
    let is_up = |site: &str| survivors.iter().any(|it| it.site == site && !it.is_witness);
    let may_own = |site: &str| is_up(site) && !lease.drained.iter().any(|it| it == site);
    let workers = || {
        hub.workers.iter().filter(|it| {
            it.connected > 0
                && it.state != WorkerState::Refused
                && (lease.app.is_empty() || it.app == lease.app)
        })
    };
    let must_move = !is_up(&lease.owner) && lease.ownership == HubOwnership::OneSite;
    if must_move && is_paused(lease) {
        return Some("its failover is paused".to_owned());
    }
    if must_move && !survivors.iter().any(|it| may_own(&it.site)) {
        return Some("every other site is drained".to_owned());
    }
    let can_work = |site: &str| if must_move { may_own(site) } else { is_up(site) };
    if workers().next().is_some() && !workers().any(|it| can_work(&it.site)) {
        return Some("it has no worker at a site that could take over".to_owned());
    }
    lease.activities.iter().find_map(|(name, rule)| {
        let site = rule.strip_prefix("site=").filter(|it| !is_up(it))?;
        Some(format!("its activity {name} runs only at site {site}"))
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hub_stops_unless_a_surviving_site_may_run_all_its_work() {
        let east = Member { site: "east".into(), ..Member::default() };
        let reason = |sites: &[&str], change: fn(&mut HubLease)| {
            let at =
                |site: &&str| api::HubWorkers { site: (*site).into(), connected: 1, ..Default::default() };
            let hub = Hub { workers: sites.iter().map(at).collect(), ..Hub::default() };
            let mut lease = HubLease { owner: "west".into(), ..HubLease::default() };
            change(&mut lease);
            stop_reason(&hub, &lease, &[&east]).unwrap_or_default()
        };
        let both = ["west", "east"];
        assert_eq!(reason(&both, |it| it.failover_paused_until = Some("2001-01-01T00:00:00Z".into())), "");
        assert!(
            reason(&both, |it| it.failover_paused_until = Some("2999-01-01T00:00:00Z".into()))
                .contains("paused")
        );
        assert!(reason(&["west"], |_| {}).contains("no worker"));
        assert!(reason(&both, |it| it.drained.push("east".into())).contains("drained"));
        assert!(
            reason(&both, |it| it.activities = [("Print".into(), "site=west".into())].into())
                .contains("Print")
        );
    }
}
