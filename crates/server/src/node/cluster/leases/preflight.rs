//! What a task hub would find with another owner, as the leaders of its partitions say.
//!
//! Not here: whether that speaks against a move (`ingress::http::leases`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::Party;
use engine::id::{NodeId, PartitionId};
use engine::partition::StatusName;
use engine::partition::view::InstancesFilter;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::task::JoinSet;

use crate::dispatch::{Needed, NeededKind, WorkerCoverage};
use crate::node::layout::Layout;
use crate::node::{Hub, Node};
use crate::partition::messages::{Query, QueryResult, Unavailable};

/// How long a partition may take to answer one question. It is asked many, each of them some round trips.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// A leader hears of workers a moment after it begins to lead: a "no" is asked for again, so often, after so long.
const AGAIN: (u32, Duration) = (5, Duration::from_millis(200));
/// Not after so long: what was said last is then no word of a moment ago.
const AGAIN_WITHIN: Duration = Duration::from_secs(10);
/// Open instances of a partition that are looked at, in pages.
const PAGES_MAX: usize = 16;
const PAGE: usize = 256;
/// How long it may take to look at all open instances of a partition.
const ALL_WAIT: Duration = Duration::from_secs(120);
/// How long the choice of a site waits for a leader that does not say where workers are.
const WORKERS_WAIT: Duration = Duration::from_secs(1);
/// Before leaders that know of no worker are asked once more: they may just have been elected. Short, since the next
/// steps of all leases wait as long.
const WORKERS_AGAIN: Duration = Duration::from_millis(100);

/// See the file's header.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Preflight {
    /// Work that no worker there takes.
    pub untaken: BTreeSet<Needed>,
    /// Whether any worker is connected there.
    pub has_workers: bool,
    /// Activities that workers have now.
    pub activities: u64,
    /// Entries that the replicas there lack, of the partition that lacks most.
    pub behind: u64,
    /// Partitions that did not answer.
    pub silent: BTreeSet<PartitionId>,
    /// Partitions with more open instances than were looked at.
    pub partial: BTreeSet<PartitionId>,
}

impl Node {
    /// Asks all partitions of a hub what they would find with another owner.
    pub async fn prospect(&self, hub: &Arc<Hub>, layout: &Layout, to: Party<'_>) -> Preflight {
        let until = self.clock().monotonic() + AGAIN_WITHIN;
        let mut prospect = ask_all(hub, layout, to).await;
        for _ in 0..AGAIN.0 {
            if (prospect.untaken.is_empty() && prospect.silent.is_empty()) || self.clock().monotonic() > until
            {
                break;
            }
            tokio::time::sleep(AGAIN.1).await;
            prospect = ask_all(hub, layout, to).await;
        }
        prospect
    }

    /// The first of these sites at which a hub has workers of an app, else the first of all.
    ///
    /// A node sees the workers of others only while it leads a partition of their hub, so leaders are asked.
    pub async fn first_with_workers(&self, hub: &Hub, sites: &[String], app: &str) -> Option<String> {
        let mut found: BTreeSet<String> = BTreeSet::new();
        if sites.len() > 1 {
            let asked = async {
                self.ask_for_workers(hub, sites, app, &mut found).await;
                if found.is_empty() {
                    tokio::time::sleep(WORKERS_AGAIN).await;
                    self.ask_for_workers(hub, sites, app, &mut found).await;
                }
            };
            // What has been said by then counts.
            let _late = tokio::time::timeout(WORKERS_WAIT, asked).await;
        }
        sites.iter().find(|site| found.contains(site.as_str())).or(sites.first()).cloned()
    }

    /// Adds the sites at which a leader sees workers, until the first of them is among these.
    async fn ask_for_workers(&self, hub: &Hub, sites: &[String], app: &str, found: &mut BTreeSet<String>) {
        // Partitions on one node see the same workers, and one that nobody leads is not waited for.
        let leaders: BTreeMap<NodeId, PartitionId> = hub
            .partition_ids()
            .filter_map(|partition| Some((self.leader_of((hub.id(), partition))?, partition)))
            .collect();
        let mut asked = FuturesUnordered::new();
        for partition in leaders.into_values() {
            for site in sites {
                let fitness =
                    WorkerCoverage { site: site.clone(), app: app.to_owned(), ..WorkerCoverage::default() };
                self.metrics.leases.messages.inc();
                asked.push(hub.question(partition, Query::Fitness(fitness)));
            }
        }
        while let Some(answer) = asked.next().await {
            if let Ok(QueryResult::Fitness(WorkerCoverage { site, has_workers: true, .. })) = answer {
                let is_first = sites.first() == Some(&site);
                found.insert(site);
                if is_first {
                    return;
                }
            }
        }
    }
}

async fn ask_all(hub: &Arc<Hub>, layout: &Layout, to: Party<'_>) -> Preflight {
    let mut asked = JoinSet::new();
    for partition in hub.partition_ids() {
        let fitness = WorkerCoverage {
            site: to.site.to_owned(),
            app: to.app.to_owned(),
            replicas: replicas_at(layout, (hub, partition), to.site),
            ..WorkerCoverage::default()
        };
        let hub = Arc::clone(hub);
        asked.spawn(async move { (partition, ask(&hub, partition, fitness, PAGES_MAX).await) });
    }
    let mut prospect = Preflight::default();
    while let Some(Ok((partition, answer))) = asked.join_next().await {
        let Some((fitness, is_partial)) = answer else {
            prospect.silent.insert(partition);
            continue;
        };
        prospect.untaken.extend(fitness.needed);
        prospect.has_workers |= fitness.has_workers;
        prospect.activities += fitness.activities;
        prospect.behind = prospect.behind.max(fitness.behind.unwrap_or(0));
        prospect.partial.extend(is_partial.then_some(partition));
    }
    prospect
}

/// Whether another owner's workers take all work of these partitions, however many instances are open.
pub(crate) async fn takes_all(hub: &Hub, partitions: &BTreeSet<PartitionId>, to: Party<'_>) -> bool {
    for partition in partitions {
        let fitness =
            WorkerCoverage { site: to.site.to_owned(), app: to.app.to_owned(), ..WorkerCoverage::default() };
        let answer = tokio::time::timeout(ALL_WAIT, ask(hub, *partition, fitness, usize::MAX)).await;
        if !matches!(answer, Ok(Some((fitness, _))) if fitness.needed.is_empty()) {
            return false;
        }
    }
    true
}

pub(super) fn replicas_at(layout: &Layout, (hub, partition): (&Hub, PartitionId), site: &str) -> Vec<u64> {
    let placement = layout.placement(hub.id(), partition);
    let replicas = placement.map(|placement| &placement.replicas[..]).unwrap_or_default();
    let is_there = |node| layout.node(node).is_some_and(|node| node.site == site);
    replicas.iter().filter(|replica| is_there(replica.node)).map(|replica| replica.replica).collect()
}

/// Asks one partition, which is told which orchestrations it has open; whether there are more. `None`: it does not answer.
async fn ask(
    hub: &Hub,
    partition: PartitionId,
    mut fitness: WorkerCoverage,
    pages_max: usize,
) -> Option<(WorkerCoverage, bool)> {
    let (mut open, mut after) = (BTreeSet::new(), None);
    for _ in 0..pages_max {
        let statuses = vec![StatusName::Pending, StatusName::Running, StatusName::Suspended];
        let filter = InstancesFilter { statuses, ..InstancesFilter::default() };
        let page = in_time(hub.instances(partition, filter, after, PAGE)).await?;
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
    fitness.needed = open.into_iter().collect();
    let QueryResult::Fitness(fitness) = in_time(hub.question(partition, Query::Fitness(fitness))).await?
    else {
        return None;
    };
    Some((fitness, after.is_some()))
}

async fn in_time<T>(answer: impl Future<Output = Result<T, Unavailable>>) -> Option<T> {
    tokio::time::timeout(ANSWER_WAIT, answer).await.ok()?.ok()
}
