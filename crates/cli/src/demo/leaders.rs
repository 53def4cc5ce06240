//! Polls the hub's owner, partition leaders and replication lag, and requests handovers.
//!
//! Failover needs no request: the cluster does it automatically.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::timeout;

use super::cluster::HUB;
use super::doors::ClientEndpoints;
use super::places::Place;
use super::story::Story;
use crate::failed::Failed;

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// An answer that takes longer is out of date.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// How long a restored region may take to catch up and reconnect its workers.
const HOME_MAX: Duration = Duration::from_secs(60);
/// How long a new cluster may take until its voters are in all regions.
const SPREAD_MAX: Duration = Duration::from_secs(60);
const AGAIN: Duration = Duration::from_millis(250);

/// The latest poll results. Fields are empty until the first response.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct PollResults {
    /// Number of partitions that each node leads.
    pub(super) leads: Vec<usize>,
    /// Total lag of each node's replicas, in log entries.
    pub(super) lags: Vec<u64>,
    /// The region that owns the hub, and the lease epoch.
    pub(super) owner: Option<(String, u64)>,
    pub(super) is_active_active: bool,
}

pub(super) type Leaders = watch::Receiver<PollResults>;

/// Polls until all receivers are dropped.
pub(super) fn follow(proxies: ClientEndpoints, places: Vec<Place>) -> Leaders {
    let (sender, leaders) = watch::channel(PollResults::default());
    tokio::spawn(async move {
        while !sender.is_closed() {
            let client = proxies.api();
            if let Ok(Ok(list)) = timeout(ANSWER_MAX, client.send(api::list_partitions(HUB))).await {
                sender.send_modify(|state| {
                    state.leads = count(&list.partitions, &places);
                    state.lags = lags(&list.partitions, &places);
                });
            }
            if let Ok(Ok(lease)) = timeout(ANSWER_MAX, client.send(api::show_lease(HUB))).await {
                sender.send_modify(|state| {
                    state.owner = Some((lease.owner.clone(), lease.epoch));
                    state.is_active_active = lease.ownership == api::HubOwnership::EverySite;
                });
            }
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    });
    leaders
}

fn replicas_at<'a>(partition: &'a api::Partition, place: &Place) -> impl Iterator<Item = &'a api::Replica> {
    partition.replicas.iter().filter(move |replica| replica.node_name.as_ref() == Some(&place.name))
}

fn count(partitions: &[api::Partition], places: &[Place]) -> Vec<usize> {
    let leads =
        |it: &api::Partition, place| replicas_at(it, place).any(|replica| Some(replica.node) == it.leader);
    places.iter().map(|place| partitions.iter().filter(|it| leads(it, place)).count()).collect()
}

fn lags(partitions: &[api::Partition], places: &[Place]) -> Vec<u64> {
    let lag = |place| partitions.iter().flat_map(|it| replicas_at(it, place)).filter_map(|it| it.lag).sum();
    places.iter().map(lag).collect()
}

/// Waits until the cluster tolerates the loss of any one node, fault domain or region. False on timeout.
///
/// A new cluster does not: its catalog starts on the first node and grows by two voters at a time, and a hub
/// is first placed on the nodes that joined first.
pub(super) async fn until_spread(proxies: &ClientEndpoints) -> bool {
    let spread = async {
        let plan = api::show_cluster_plan(&api::ClusterPlanQuery::default());
        while !proxies.api().send(plan.clone()).await.is_ok_and(|plan| survives_any_loss(&plan)) {
            tokio::time::sleep(AGAIN).await;
        }
    };
    timeout(SPREAD_MAX, spread).await.is_ok()
}

fn survives_any_loss(plan: &api::ClusterPlan) -> bool {
    let most_stopped = plan.levels.iter().flat_map(|level| &level.domains).map(|domain| domain.stops).max();
    most_stopped == Some(0) && plan.hubs.iter().all(|hub| hub.losses > 1)
}

/// Hands the hub over to a region and returns a summary of the receipt.
pub(super) async fn hand_over(proxies: &ClientEndpoints, to: &str) -> Result<String, Failed> {
    let wanted = api::NewLeaseMove { to: Some(to.to_owned()), by: "demo".to_owned(), ..Default::default() };
    let moved = proxies.api().send(api::move_lease(HUB, &wanted)).await?;
    Ok(moved
        .receipt
        .as_ref()
        .map_or_else(|| format!("the handover to {to} is in progress"), describe_receipt))
}

/// Lets the workers of one region or of all receive work, and returns a description of the new mode.
pub(super) async fn set_ownership(
    proxies: &ClientEndpoints,
    mode: api::HubOwnership,
) -> Result<&'static str, Failed> {
    let policy = api::NewLeasePolicy { ownership: Some(mode), ..Default::default() };
    proxies.api().send(api::set_lease_policy(HUB, &policy)).await?;
    Ok(match mode {
        api::HubOwnership::OneSite => {
            "active-standby: one region works, and another takes over after a timeout"
        }
        api::HubOwnership::EverySite => "active-active: every region works, so no failover is awaited",
    })
}

/// Hands the hub back to the region that lost it, as soon as nothing blocks that. False on timeout.
pub(super) async fn fail_back(proxies: ClientEndpoints, home: String, event_log: Arc<Story>) -> bool {
    let began = Instant::now();
    loop {
        let lease = proxies.api().send(api::show_lease(HUB)).await;
        // The region returned before a failover happened.
        if lease.is_ok_and(|lease| lease.owner == home && lease.moving.is_none()) {
            return true;
        }
        let why = match hand_over(&proxies, &home).await {
            Ok(receipt) => {
                event_log.report(&receipt);
                return true;
            }
            Err(failed) => failed,
        };
        if began.elapsed() > HOME_MAX {
            event_log.report(&format!("failback to {home} failed: {}", why.happened()));
            return false;
        }
        tokio::time::sleep(AGAIN).await;
    }
}

fn describe_receipt(receipt: &api::LeaseReceipt) -> String {
    let api::LeaseReceipt { from, to, epoch_before, epoch, took_ms, pause_ms, .. } = receipt;
    format!(
        "receipt: {from} handed the hub over to {to}, epoch {epoch_before} to {epoch}, in {took_ms} ms; \
         work paused for {} ms",
        pause_ms.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::super::places::places;
    use super::*;

    fn partition(leader: Option<u64>, lag: Option<u64>) -> api::Partition {
        let replicas = vec![
            api::Replica { node: 1, node_name: Some("west-2".into()), lag, ..Default::default() },
            api::Replica { node: 7, node_name: Some("north-1".into()), ..Default::default() },
        ];
        api::Partition { leader, replicas, ..Default::default() }
    }

    #[test]
    fn partitions_count_for_the_node_that_leads_them() {
        let answer = [Some(7), Some(7), None].map(|leader| partition(leader, None));
        assert_eq!(count(&answer, &places(9)), [0, 0, 0, 2, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn node_lag_is_the_sum_of_its_replicas_lag() {
        let answer = [Some(3), Some(4), None].map(|lag| partition(None, lag));
        assert_eq!(lags(&answer, &places(9)), [0, 7, 0, 0, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn cluster_is_not_ready_for_faults_until_it_tolerates_a_region_loss() {
        let domain = |stops| api::DomainLoss { stops, ..Default::default() };
        let level =
            |stops| api::LevelTolerance { domains: vec![domain(0), domain(stops)], ..Default::default() };
        let is_ready = |levels, losses| {
            let hubs = vec![api::HubTolerance { losses, ..Default::default() }];
            survives_any_loss(&api::ClusterPlan { levels, hubs, ..Default::default() })
        };
        assert!(is_ready(vec![level(0), level(0)], 2));
        assert!(!is_ready(vec![level(0), level(1)], 2));
        assert!(!is_ready(vec![], 2));
        assert!(!is_ready(vec![level(0)], 1));
    }

    #[test]
    fn a_receipt_is_one_line() {
        let receipt = api::LeaseReceipt {
            from: "north".into(),
            to: "west".into(),
            epoch_before: 2,
            epoch: 3,
            took_ms: 310,
            pause_ms: Some(90),
            ..Default::default()
        };
        let line =
            "receipt: north handed the hub over to west, epoch 2 to 3, in 310 ms; work paused for 90 ms";
        assert_eq!(describe_receipt(&receipt), line);
    }
}
