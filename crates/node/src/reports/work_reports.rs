//! Gathers the dispatch state of hubs and instances from all nodes, so that each gives the same diagnosis.
//!
//! Work queues exist only on partition leaders, and a rejected worker is known only to the node it called. The state
//! of a node that does not answer in time is omitted.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use engine::catalog::{Lease, LeaseChange, LeaseOwner};
use engine::id::{HubId, InstanceId, NodeId};
use futures_util::future::{OptionFuture, join_all};
use partition::dispatch::{
    AbandonedItem, BackupWait, ItemStatus, NeededKind, Queue, SizeCheck, StandbyGaps, WorkerFilter,
};
use peers::node_calls::{NodeCall, Service};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::Hub;
use crate::hub::tick_problems::{self, TickProblem};
use crate::leases::follow::{Hold, choose_standby};
use crate::leases::preflight::sample_untaken;
use crate::reports::HubReports;
use crate::reports::blocked::BlockedWork;
use crate::reports::workers::worker_state;
use crate::survey::{Survey, Surveyor};

/// The timeout of each round of questions. A status request has two rounds and two seconds.
const ANSWER_WAIT: Duration = Duration::from_millis(700);
/// Abandonments before work is reported. One or two are normal when a worker stops.
const ABANDONED_MIN: u32 = 3;
/// A shorter wait for the backup is normal.
const BACKUP_WAIT_MIN: Duration = Duration::from_secs(5);
/// Names per hub, node and cause. Callers choose them, so they must be bounded.
const NAMES_MAX: usize = 256;

/// A site and an app.
pub type SiteApp = (String, String);

/// The workers of a hub, and its work that makes no progress.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct WorkReport {
    /// The number of connected workers.
    pub workers: Vec<(SiteApp, usize)>,
    /// Recently rejected workers, and how long ago that was.
    pub refused: Vec<(SiteApp, Duration)>,
    /// The labels of workers that do not respond, and for how long.
    #[serde(default)]
    pub unresponsive: Vec<(String, Duration)>,
    /// Work that no worker of the owner accepts.
    pub untaken: Vec<Queue>,
    /// Work that workers abandon repeatedly.
    pub abandoned: Vec<AbandonedItem>,
    /// Orchestrations that standby sites lack.
    pub gaps: StandbyGaps,
    /// The id of one held instance.
    #[serde(default)]
    pub held: Option<String>,
    /// Instances and entities whose work item was recently near the size limit.
    #[serde(default)]
    pub large: Vec<String>,
    /// Schedules that have dropped ticks or cannot start one.
    #[serde(default)]
    pub ticks: Vec<TickProblem>,
    /// Why the last post failed, by webhook subscription.
    #[serde(default)]
    pub failing_webhooks: BTreeMap<String, String>,
    /// What keeps the hub from failing back.
    #[serde(default)]
    pub failback: Option<String>,
    /// The activities that wait for the backup, if one has for long.
    #[serde(default)]
    pub backup_wait: Option<BackupWait>,
}

/// A hub's report, with what follows from its lease.
#[derive(Debug)]
pub struct HubDiagnosis {
    /// The hub's id.
    pub hub: HubId,
    /// The hub's name.
    pub name: String,
    /// `None` until this node has read it.
    pub lease: Option<Lease>,
    /// The merged reports of all nodes.
    pub report: WorkReport,
    /// If work waits and the owner has no worker: the site that will take over, or why none will.
    pub failover: Option<Result<String, Hold>>,
    /// Held and stuck work.
    pub blocked: BlockedWork,
    /// Instances and entities that are near the size limit now.
    pub near_limit: Vec<SizeCheck>,
    /// The number of dead letters, by webhook subscription.
    pub dead_letters: BTreeMap<String, u64>,
}

/// The reports of these hubs, in the same order.
const HUBS: Survey<Vec<u32>, Vec<WorkReport>> = Survey {
    call: NodeCall::json(Service::WorkReports),
    answer: |surveyor, hubs| {
        let now = surveyor.clock.monotonic();
        let report = |id: &u32| Some(WorkReport::local(&*surveyor.hub_registry.by_id(HubId(*id))?, now));
        hubs.iter().map(|id| report(id).unwrap_or_default()).collect()
    },
};

/// Work item statuses by instance id.
pub type ItemStatuses = BTreeMap<String, Vec<ItemStatus>>;

const INSTANCES: Survey<(u32, Vec<String>), ItemStatuses> = Survey {
    call: NodeCall::json(Service::ItemStatuses),
    answer: |surveyor, (hub, ids)| {
        surveyor.hub_registry.by_id(HubId(*hub)).map(|hub| local_items(&hub, ids)).unwrap_or_default()
    },
};

/// Answers other nodes. Never returns.
pub(crate) async fn serve(surveyor: &Surveyor) {
    tokio::join!(HUBS.serve(surveyor), INSTANCES.serve(surveyor));
}

/// Keeps the first item in each situation, so that a fan-out does not inflate the answer.
fn local_items(hub: &Hub, ids: &[String]) -> ItemStatuses {
    let situation = |item: &ItemStatus| (item.kind, discriminant(&item.stage), item.given_back > 0);
    let of_instance = |id: &String| {
        let mut kept: Vec<ItemStatus> = Vec::new();
        for item in hub.dispatch().standings(&InstanceId::parse(id).ok()?) {
            if kept.iter().all(|other| situation(other) != situation(&item)) {
                kept.push(item);
            }
        }
        Some((id.clone(), kept))
    };
    ids.iter().filter_map(of_instance).collect()
}

/// Adds `more` to `all`, sorted by key, and combines entries with equal keys.
fn merge_by<T, K: Ord>(all: &mut Vec<T>, more: Vec<T>, key: impl Fn(&T) -> K, combine: impl Fn(&mut T, &T)) {
    let mut merged = BTreeMap::new();
    for item in all.drain(..).chain(more) {
        merged.entry(key(&item)).and_modify(|known| combine(known, &item)).or_insert(item);
    }
    all.extend(merged.into_values());
}

impl WorkReport {
    fn local(hub: &Hub, now: Duration) -> Self {
        let (dispatch, lease) = (hub.dispatch(), hub.lease().borrow().clone());
        let (mut untaken, mut abandoned) = (dispatch.queues(), dispatch.abandoned_items(ABANDONED_MIN));
        untaken.retain(|queue| !queue.taken);
        untaken.sort_by_key(|queue| Reverse(queue.waiting));
        untaken.truncate(NAMES_MAX);
        abandoned.sort_by_key(|work| Reverse(work.items));
        abandoned.truncate(NAMES_MAX);
        Self {
            workers: dispatch.worker_groups().into_iter().collect(),
            refused: hub.other_app_workers().lately(now),
            unresponsive: dispatch.unresponsive_workers().into_iter().take(NAMES_MAX).collect(),
            untaken,
            abandoned,
            held: dispatch.oldest_held(),
            backup_wait: dispatch.backup_wait().filter(|it| it.waited >= BACKUP_WAIT_MIN),
            large: dispatch.recently_large(),
            ticks: hub.tick_problems.report(now),
            failing_webhooks: hub.webhook_failures.by_subscription(),
            failback: hub
                .failback_gate
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .map(|it| it.to_string()),
            gaps: lease.map(|lease| dispatch.standby_gaps(&lease)).unwrap_or_default(),
        }
    }

    fn merge(&mut self, other: Self) {
        // Every partition leader sees all workers, so counts do not add up.
        merge_by(&mut self.workers, other.workers, |it| it.0.clone(), |sum, it| sum.1 = sum.1.max(it.1));
        merge_by(&mut self.refused, other.refused, |it| it.0.clone(), |sum, it| sum.1 = sum.1.min(it.1));
        merge_by(
            &mut self.unresponsive,
            other.unresponsive,
            |it| it.0.clone(),
            |sum, it| sum.1 = sum.1.max(it.1),
        );
        let queue = |it: &Queue| (it.kind, it.name.clone(), it.version.clone());
        merge_by(&mut self.untaken, other.untaken, queue, |sum, it| sum.waiting += it.waiting);
        let work = |it: &AbandonedItem| (it.kind, it.name.clone(), it.version.clone());
        merge_by(&mut self.abandoned, other.abandoned, work, |sum, it| {
            (sum.items, sum.most) = (sum.items + it.items, sum.most.max(it.most));
        });
        self.held = self.held.take().or(other.held);
        self.failback = self.failback.take().or(other.failback);
        self.backup_wait =
            self.backup_wait.take().into_iter().chain(other.backup_wait).reduce(BackupWait::merge);
        self.ticks.extend(other.ticks);
        merge_by(&mut self.large, other.large, String::clone, |_, _| ());
        self.failing_webhooks.extend(other.failing_webhooks);
        for (site, missing) in other.gaps {
            self.gaps.entry(site).or_default().extend(missing);
        }
    }

    /// The site and app of each group of connected workers.
    pub fn worker_groups(&self) -> impl Iterator<Item = (&str, &str)> {
        self.workers.iter().map(|((site, app), _)| (site.as_str(), app.as_str()))
    }
}

/// The apps among these workers that receive work, each with one of its sites.
pub fn working_apps<'a>(
    lease: &Lease,
    workers: impl Iterator<Item = (&'a str, &'a str)>,
) -> BTreeMap<&'a str, &'a str> {
    let working = workers.filter(|(site, app)| worker_state(lease, site, app) != api::WorkerState::StandsBy);
    working.map(|(site, app)| (app, site)).collect()
}

impl HubReports {
    /// The cluster-wide reports of these hubs, in the same order.
    pub async fn work_reports(&self, hubs: &[Arc<Hub>]) -> Vec<WorkReport> {
        let ids: Vec<u32> = hubs.iter().map(|hub| hub.id().0).collect();
        let mut merged: Vec<_> = ids.iter().map(|_| WorkReport::default()).collect();
        for reports in HUBS.ask_all(&self.surveyor, &ids, ANSWER_WAIT).await.into_values().flatten() {
            merged.iter_mut().zip(reports).for_each(|(sum, report)| sum.merge(report));
        }
        merged
    }

    /// Diagnoses the work and workers of every open hub.
    pub async fn diagnose_work(&self) -> Vec<HubDiagnosis> {
        let hubs = self.hub_registry.list();
        let counts = join_all(hubs.iter().map(|hub| hub.count_blocked(ANSWER_WAIT)));
        let (reports, counts) = tokio::join!(self.work_reports(&hubs), counts);
        let all = hubs.into_iter().zip(reports).zip(counts);
        join_all(all.map(|((hub, report), blocked)| self.diagnose_hub_work(hub, report, blocked))).await
    }

    async fn diagnose_hub_work(
        &self,
        hub: Arc<Hub>,
        mut report: WorkReport,
        mut blocked: BlockedWork,
    ) -> HubDiagnosis {
        let (lease, mut gaps) = (hub.lease().borrow().clone(), std::mem::take(&mut report.gaps));
        let ticks = Box::pin(tick_problems::unresolved(&hub, std::mem::take(&mut report.ticks), ANSWER_WAIT));
        let failover = async {
            let lease = lease.as_ref()?;
            let sampled = timeout(ANSWER_WAIT, add_open_instances(&hub, lease, &mut gaps));
            tokio::join!(self.predict_failover(lease, &report), sampled).0
        };
        let examples = timeout(ANSWER_WAIT, hub.find_examples(&mut blocked, report.held.as_deref()));
        let sizes = join_all(
            report
                .large
                .iter()
                .filter_map(|id| Some(hub.check_size(&InstanceId::parse(id).ok()?, ANSWER_WAIT)))
                .collect::<Vec<_>>(),
        );
        let is_subscribed = !hub.feed_subscriptions(&self.config).is_empty();
        let letters =
            OptionFuture::from(is_subscribed.then(|| Box::pin(hub.count_dead_letters(ANSWER_WAIT))));
        let (failover, _, sizes, letters, ticks) = tokio::join!(failover, examples, sizes, letters, ticks);
        let near_limit = sizes.into_iter().flatten().filter(SizeCheck::is_near_limit).collect();
        (report.gaps, report.ticks) = (gaps, ticks);
        HubDiagnosis {
            hub: hub.id(),
            name: hub.name().to_owned(),
            lease,
            report,
            failover,
            blocked,
            near_limit,
            dead_letters: letters.unwrap_or_default(),
        }
    }

    async fn predict_failover(&self, lease: &Lease, report: &WorkReport) -> Option<Result<String, Hold>> {
        let owner = WorkerFilter::of_lease(lease);
        let has_worker = report.worker_groups().any(|(site, app)| owner.includes(site, app));
        if has_worker || report.untaken.is_empty() || lease.moving.is_some() {
            return None;
        }
        let layout = self.catalog.cached();
        let (sites, at) = (self.detector.sites(&layout).eligible(), self.time.now());
        let choose = |changes: &[LeaseChange]| {
            choose_standby(lease, changes, report.worker_groups(), &sites, at).map(str::to_owned)
        };
        if let Err(hold) = choose(&[]) {
            return Some(Err(hold));
        }
        let (_, changes) =
            timeout(ANSWER_WAIT, self.catalog.lease_and_changes(HubId(lease.hub))).await.ok()?.ok()?;
        Some(choose(&changes))
    }
}

/// An owner without filters declares nothing, so its open instances have to show what it runs.
async fn add_open_instances(hub: &Hub, lease: &Lease, gaps: &mut StandbyGaps) {
    for (site, missing) in gaps {
        for work in
            sample_untaken(hub, LeaseOwner { site, app: lease.standby_app().unwrap_or_default() }).await
        {
            if work.kind() == NeededKind::Orchestration {
                missing.insert((work.name, work.version));
            }
        }
    }
}

impl Hub {
    /// The status of these instances' work items, from their partitions' leaders.
    pub async fn item_statuses(&self, instances: &[&InstanceId]) -> ItemStatuses {
        let mut by_leader: BTreeMap<Option<NodeId>, Vec<String>> = BTreeMap::new();
        for instance in instances {
            let leader = self.route(instance.partition(self.partitions())).and_then(|route| route.is_at());
            by_leader.entry(leader).or_default().push(instance.as_str().to_owned());
        }
        let requests = by_leader.into_iter().map(|(leader, ids)| async move {
            let Some(leader) = leader else { return local_items(self, &ids) };
            INSTANCES.submit(&self.gateway, leader, &(self.id.0, ids), ANSWER_WAIT).await.unwrap_or_default()
        });
        join_all(requests).await.into_iter().flatten().collect()
    }
}
