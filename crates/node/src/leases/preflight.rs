//! Handover preflight: asks partition leaders how a task hub would fare under another owner.
//!
//! The admin layer decides which findings block a move.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::LeaseOwner;
use engine::id::{NodeId, PartitionId};
use engine::partition::StatusName;
use engine::partition::view::InstancesFilter;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use partition::dispatch::{Needed, NeededKind, WorkerCoverage};
use partition::messages::Unavailable;
use partition::query;
use tokio::task::JoinSet;

use crate::Hub;
use crate::catalog::layout::Layout;
use crate::leases::status::AppLeases;

/// The timeout of one query. A preflight sends many, each taking several round trips.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// Retry count and delay for a negative result: a new leader learns of workers only after a moment.
const AGAIN: (u32, Duration) = (5, Duration::from_millis(200));
/// No retry after this long, because the leader is then no longer new.
const AGAIN_WITHIN: Duration = Duration::from_secs(10);
/// The most pages of open instances to scan per partition.
const PAGES_MAX: usize = 16;
const PAGE: usize = 256;
/// The timeout for scanning all open instances of a partition.
const ALL_WAIT: Duration = Duration::from_secs(120);
/// How long the choice of a site waits for leaders to report their workers.
const WORKERS_WAIT: Duration = Duration::from_secs(1);
/// The delay before asking leaders without workers again, in case they are newly elected. Short, because all leases
/// wait for it.
const WORKERS_AGAIN: Duration = Duration::from_millis(100);

/// The findings about a prospective owner.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Preflight {
    /// Work that none of its workers accepts.
    pub untaken: BTreeSet<Needed>,
    /// Whether it has a connected worker.
    pub has_workers: bool,
    /// Activities in flight.
    pub activities: u64,
    /// The largest replication lag at its site, in entries.
    pub behind: u64,
    /// Partitions that did not answer.
    pub silent: BTreeSet<PartitionId>,
    /// Partitions with more open instances than were scanned.
    pub partial: BTreeSet<PartitionId>,
}

impl AppLeases {
    /// Runs the preflight on all partitions of a hub.
    pub async fn handover_preflight(&self, hub: &Arc<Hub>, layout: &Layout, to: LeaseOwner<'_>) -> Preflight {
        let until = self.time.clock().monotonic() + AGAIN_WITHIN;
        let mut preflight = ask_all(hub, layout, to).await;
        for _ in 0..AGAIN.0 {
            if (preflight.untaken.is_empty() && preflight.silent.is_empty())
                || self.time.clock().monotonic() > until
            {
                break;
            }
            tokio::time::sleep(AGAIN.1).await;
            preflight = ask_all(hub, layout, to).await;
        }
        preflight
    }

    /// The first of these sites at which a hub has workers of an app, else the first of all.
    ///
    /// A node sees the workers of others only while it leads a partition of their hub, so leaders are asked.
    pub async fn first_with_workers(&self, hub: &Hub, sites: &[String], app: &str) -> Option<String> {
        let mut found: BTreeSet<String> = BTreeSet::new();
        if sites.len() > 1 {
            let pending = async {
                self.query_worker_sites(hub, sites, app, &mut found).await;
                if found.is_empty() {
                    tokio::time::sleep(WORKERS_AGAIN).await;
                    self.query_worker_sites(hub, sites, app, &mut found).await;
                }
            };
            // On timeout, use the responses received so far.
            let _late = tokio::time::timeout(WORKERS_WAIT, pending).await;
        }
        sites.iter().find(|site| found.contains(site.as_str())).or(sites.first()).cloned()
    }

    /// Adds the sites at which a leader sees workers, until the first of them is among these.
    async fn query_worker_sites(&self, hub: &Hub, sites: &[String], app: &str, found: &mut BTreeSet<String>) {
        // Partitions on one node see the same workers. Leaderless partitions are skipped.
        let leaders: BTreeMap<NodeId, PartitionId> = hub
            .partition_ids()
            .filter_map(|partition| Some((self.gateway.leader_of((hub.id(), partition))?, partition)))
            .collect();
        let mut requests = FuturesUnordered::new();
        for partition in leaders.into_values() {
            for site in sites {
                let coverage =
                    WorkerCoverage { site: site.clone(), app: app.to_owned(), ..WorkerCoverage::default() };
                self.metrics.leases.messages.inc();
                requests.push(hub.query(partition, query::Fitness(coverage)));
            }
        }
        while let Some(answer) = requests.next().await {
            if let Ok(WorkerCoverage { site, has_workers: true, .. }) = answer {
                let is_first = sites.first() == Some(&site);
                found.insert(site);
                if is_first {
                    return;
                }
            }
        }
    }
}

async fn ask_all(hub: &Arc<Hub>, layout: &Layout, to: LeaseOwner<'_>) -> Preflight {
    let mut requests = JoinSet::new();
    for partition in hub.partition_ids() {
        let coverage = WorkerCoverage {
            site: to.site.to_owned(),
            app: to.app.to_owned(),
            replicas: replicas_at(layout, (hub, partition), to.site),
            ..WorkerCoverage::default()
        };
        let hub = Arc::clone(hub);
        requests.spawn(async move { (partition, submit(&hub, partition, coverage, PAGES_MAX).await) });
    }
    let mut preflight = Preflight::default();
    while let Some(Ok((partition, answer))) = requests.join_next().await {
        let Some((coverage, is_partial)) = answer else {
            preflight.silent.insert(partition);
            continue;
        };
        preflight.untaken.extend(coverage.needed);
        preflight.has_workers |= coverage.has_workers;
        preflight.activities += coverage.activities;
        preflight.behind = preflight.behind.max(coverage.behind.unwrap_or(0));
        preflight.partial.extend(is_partial.then_some(partition));
    }
    preflight
}

/// Whether another owner's workers take all work of these partitions, however many instances are open.
pub(crate) async fn takes_all(hub: &Hub, partitions: &BTreeSet<PartitionId>, to: LeaseOwner<'_>) -> bool {
    for partition in partitions {
        let coverage =
            WorkerCoverage { site: to.site.to_owned(), app: to.app.to_owned(), ..WorkerCoverage::default() };
        let answer = tokio::time::timeout(ALL_WAIT, submit(hub, *partition, coverage, usize::MAX)).await;
        if !matches!(answer, Ok(Some((coverage, _))) if coverage.needed.is_empty()) {
            return false;
        }
    }
    true
}

/// The work that another owner's workers would not take, from one page of each partition's open instances.
pub(crate) async fn sample_untaken(hub: &Hub, to: LeaseOwner<'_>) -> Vec<Needed> {
    let coverage =
        WorkerCoverage { site: to.site.to_owned(), app: to.app.to_owned(), ..WorkerCoverage::default() };
    let requests = hub.partition_ids().map(|partition| submit(hub, partition, coverage.clone(), 1));
    let answers = futures_util::future::join_all(requests).await.into_iter().flatten();
    answers.filter(|(found, _)| found.has_workers).flat_map(|(found, _)| found.needed).collect()
}

pub(super) fn replicas_at(layout: &Layout, (hub, partition): (&Hub, PartitionId), site: &str) -> Vec<u64> {
    let placement = layout.placement(hub.id(), partition);
    let replicas = placement.map(|placement| &placement.replicas[..]).unwrap_or_default();
    let is_at_site = |node| layout.node(node).is_some_and(|node| node.site == site);
    replicas.iter().filter(|replica| is_at_site(replica.node)).map(|replica| replica.replica).collect()
}

/// Checks one partition against its open orchestrations, and returns whether some were left unscanned. `None` if it
/// does not respond.
async fn submit(
    hub: &Hub,
    partition: PartitionId,
    mut coverage: WorkerCoverage,
    pages_max: usize,
) -> Option<(WorkerCoverage, bool)> {
    let (mut open, mut after) = (BTreeSet::new(), None);
    for _ in 0..pages_max {
        let statuses = vec![StatusName::Pending, StatusName::Running, StatusName::Suspended];
        let filter = InstancesFilter { statuses, ..InstancesFilter::default() };
        let page = in_time(hub.query(partition, query::Instances { filter, after, limit: PAGE })).await?;
        open.extend(page.instances.into_iter().map(|view| Needed {
            kind: NeededKind::Orchestration.into(),
            name: view.name,
            version: view.version.unwrap_or_default(),
        }));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    coverage.needed = open.into_iter().collect();
    let coverage = in_time(hub.query(partition, query::Fitness(coverage))).await?;
    Some((coverage, after.is_some()))
}

async fn in_time<T>(answer: impl Future<Output = Result<T, Unavailable>>) -> Option<T> {
    tokio::time::timeout(ANSWER_WAIT, answer).await.ok()?.ok()
}
