//! Compares failed, held, stuck and unserved work with its state before the upgrade.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::ServiceInstanceState;
use control::Layout;
use control::upgrade::{Verdict, evidence};
use engine::catalog::services::Service;
use engine::catalog::upgrade::{Baseline, Upgrade, WorkerBaseline};
use engine::partition::StatusName;
use engine::partition::search::{Period, Search};
use engine::partition::view::{EntitiesFilter, EntitiesKind};
use engine::time::Timestamp;
use node::lists::{self, Detail, Place, States};
use node::{Hub, Node};
use partition::dispatch::NeededKind;
use partition::messages::Unavailable;

use super::gaps;
use super::workers::{self, Survey};
use crate::admin::warnings::of_blocked;
use crate::hosting::{self, Owner};

const HOUR: Duration = Duration::from_secs(3_600);
const COUNT_WITHIN: Duration = Duration::from_secs(10);
/// Names of unserved work that a baseline stores. With more, that check is off.
const UNSERVED_MAX: usize = 100;
/// Held and stuck instances, and stuck entities, whose names are examined. The rest count as the service's.
const BLOCKED_MAX: usize = 1_000;

/// The hubs that an upgrade can affect.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Cluster,
    Service(Box<Service>),
}

impl Scope {
    pub(super) fn of(service: &Service) -> Self {
        Self::Service(Box::new(service.clone()))
    }

    pub(super) fn includes(&self, hub: &str) -> bool {
        match self {
            Self::Cluster => true,
            Self::Service(service) => service.definition().is_some_and(|it| it.hub == hub),
        }
    }
}

#[derive(Debug, Default)]
struct Sample {
    failed: u64,
    /// Held and stuck work.
    stuck: u64,
    /// Describes some of it.
    cause: String,
    /// The ids of the hubs that have workers.
    served: Vec<u32>,
    /// The hubs whose work waits for a first worker.
    deserted: Vec<(u32, String)>,
    /// For a service, work that no worker runs. For Outlast, hosted services with an instance that is not ready.
    /// The key describes it.
    unserved: BTreeMap<String, Option<(NeededKind, String)>>,
}

pub(super) async fn baseline(node: &Node, layout: &Layout, scope: &Scope) -> Result<Baseline, Unavailable> {
    let found = Box::pin(sample(node, layout, scope, node.time().now().minus(HOUR))).await?;
    Ok(Baseline {
        failed_per_hour: found.failed,
        stuck: found.stuck,
        requires_workers: (!found.served.is_empty() || *scope == Scope::Cluster)
            && found.unserved.len() <= UNSERVED_MAX,
        unserved: found.unserved.into_keys().take(UNSERVED_MAX).collect(),
        unready: Vec::new(),
        workers: (*scope == Scope::Cluster)
            .then(|| Box::new(WorkerBaseline { hubs: found.served, ..WorkerBaseline::default() })),
    })
}

pub(super) async fn evaluate(
    node: &Node,
    layout: &Layout,
    upgrade: &Upgrade,
    scope: &Scope,
    judged: &mut BTreeSet<u64>,
) -> Verdict {
    let verdict = Box::pin(judge(node, layout, upgrade, scope, judged)).await;
    verdict.unwrap_or_else(|why| Verdict::Unknown(format!("cannot count failed and stuck instances: {why}")))
}

async fn judge(
    node: &Node,
    layout: &Layout,
    upgrade: &Upgrade,
    scope: &Scope,
    judged: &mut BTreeSet<u64>,
) -> Result<Verdict, Unavailable> {
    let since = Timestamp::from(upgrade.progress.attempt);
    let (Scope::Service(service), Some(before)) = (scope, &upgrade.baseline.workers) else {
        let found = Box::pin(sample(node, layout, scope, since)).await?;
        return Ok(compare(upgrade, &found, node.time().now().since(since)));
    };
    let survey = match workers::observe(node, upgrade, service).await {
        Ok(survey) => survey,
        Err(why) => return Ok(Verdict::Unknown(why)),
    };
    let instances = survey.instances(node, upgrade);
    if before.connected == 0
        && instances.iter().all(|it| it.connections.is_empty())
        && !survey.report.connections.iter().any(|it| workers::is_previous(upgrade, it))
    {
        return Ok(Verdict::Healthy);
    }
    let coverage = gaps::find(upgrade, &survey.report, &instances, owner_site(node, scope).as_deref())
        .map_or(Verdict::Healthy, Verdict::Unknown);
    let mut found = Box::pin(sample(node, layout, scope, since)).await?;
    let (mut failed, mut owners) = (std::mem::take(&mut found.failed), Vec::new());
    for new in instances.iter().filter(|it| it.work.version != upgrade.previous) {
        let has_results = new.work.result_count() > 0 || new.connections.iter().any(|it| it.is_proven);
        judged.extend(has_results.then_some(new.node));
        owners.extend(new.connections.iter().map(|it| it.owner.clone()));
        if new.connections.iter().any(|it| !scope.includes(&it.hub)) {
            // The sample does not cover that hub, so every failed turn counts.
            failed = u64::MAX;
        }
    }
    let work: Vec<_> = instances.iter().map(|it| it.work.clone()).collect();
    let own = evidence::judge(upgrade, &work, failed);
    if found.stuck > upgrade.baseline.stuck {
        let unrelated = if before.names.is_empty() && !survey.changes_size_limit(upgrade, &owners) {
            // The baseline may already allow for these.
            Box::pin(blocked_untouched(node, scope, &survey, &owners))
                .await?
                .saturating_sub(upgrade.baseline.stuck)
        } else {
            Box::pin(blocked_elsewhere(node, scope, &before.names)).await?
        };
        found.stuck = found.stuck.saturating_sub(unrelated);
    }
    for (text, work) in std::mem::take(&mut found.unserved) {
        let is_own = match &work {
            _ if upgrade.baseline.unserved.contains(&text) => false,
            // The new version may call an activity that it has not registered.
            None | Some((NeededKind::Activity, _)) => true,
            Some((_, name)) if !before.names.is_empty() => {
                before.names.iter().any(|it| it.eq_ignore_ascii_case(name))
            }
            Some((NeededKind::Orchestration, name)) => has_run(node, scope, Some(name)).await?,
            Some((NeededKind::Entity, _)) => true,
        };
        found.unserved.extend(is_own.then_some((text, work)));
    }
    Ok(compare(upgrade, &found, Duration::ZERO).or_worse(own).or_worse(coverage))
}

fn owner_site(node: &Node, scope: &Scope) -> Option<String> {
    let hub = node.hub_registry().list().into_iter().find(|it| scope.includes(it.name()))?;
    let lease = hub.lease().borrow().clone();
    lease.filter(|it| !it.is_every_sites()).map(|it| it.owner)
}

/// Whether a service's hub has an instance or entity that some worker has run.
pub(super) async fn has_done_work(node: &Node, scope: &Scope) -> Result<bool, Unavailable> {
    let Some(hub) = node.hub_registry().list().into_iter().find(|it| scope.includes(it.name())) else {
        return Ok(false);
    };
    let entities =
        lists::entities(&hub, &EntitiesFilter::default(), Place::default(), 1, States::Left).await?;
    Ok(!entities.items.is_empty() || has_run(node, scope, None).await?)
}

/// Whether the named orchestration, or any, has ever had a worker, unlike one with a mistyped name.
async fn has_run(node: &Node, scope: &Scope, name: Option<&str>) -> Result<bool, Unavailable> {
    let Some(hub) = node.hub_registry().list().into_iter().find(|it| scope.includes(it.name())) else {
        return Ok(false);
    };
    let mut search = Search::by_status(|status, _| status != StatusName::Pending);
    search.attributes.name = name.map(str::to_owned);
    let mut next = Some(Place::default());
    while let Some(from) = next {
        let (0, rest) = Box::pin(lists::count(&hub, &search, from)).await? else { return Ok(true) };
        next = rest;
    }
    Ok(false)
}

/// Counts the held and stuck work in a service's hub that its workers, which accept `names`, never receive.
pub(super) async fn blocked_elsewhere(
    node: &Node,
    scope: &Scope,
    names: &[String],
) -> Result<u64, Unavailable> {
    let all = if names.is_empty() { Vec::new() } else { list_blocked(node, scope).await? };
    Ok(all.iter().map(|(name, _)| u64::from(!names.iter().any(|it| it.eq_ignore_ascii_case(name)))).sum())
}

/// Counts the held and stuck work in a service's hub that the connections of `owners` have had no part in.
async fn blocked_untouched(
    node: &Node,
    scope: &Scope,
    survey: &Survey,
    owners: &[Owner],
) -> Result<u64, Unavailable> {
    let all = list_blocked(node, scope).await?;
    let ids: Vec<String> = all.iter().flat_map(|it| &it.1).cloned().collect();
    let received = survey.received(node, owners, &ids).await;
    Ok(all.iter().map(|(_, ids)| u64::from(!ids.iter().any(|it| received.contains(it)))).sum())
}

/// The name of each held or stuck instance and entity, with its id and that of its parent.
async fn list_blocked(node: &Node, scope: &Scope) -> Result<Vec<(String, Vec<String>)>, Unavailable> {
    let Some(hub) = node.hub_registry().list().into_iter().find(|it| scope.includes(it.name())) else {
        return Ok(Vec::new());
    };
    let blocked = Search::by_status(|_, is_blocked| is_blocked);
    let instances = lists::search(&hub, &blocked, Detail::Bare, Place::default(), BLOCKED_MAX).await?;
    let filter = EntitiesFilter { kind: EntitiesKind::Stuck, ..EntitiesFilter::default() };
    let entities = lists::entities(&hub, &filter, Place::default(), BLOCKED_MAX, States::Left).await?;
    let instances = instances.items.iter().map(|(_, it)| {
        let parent = it.parent.iter().map(|parent| parent.instance.clone());
        (it.name.clone(), parent.chain([it.instance.to_string()]).collect())
    });
    let entities =
        entities.items.iter().map(|(_, it)| (it.entity.name().to_owned(), vec![it.entity.to_string()]));
    Ok(instances.chain(entities).collect())
}

fn compare(upgrade: &Upgrade, found: &Sample, elapsed: Duration) -> Verdict {
    let Upgrade { policy, baseline, .. } = upgrade;
    let usual = baseline.failed_per_hour.saturating_mul(2 * elapsed.as_secs()) / HOUR.as_secs();
    let (failed, allowed) = (found.failed, usual + u64::from(policy.max_failed));
    if failed > allowed {
        return Verdict::Failed(format!(
            "{failed} orchestration instances failed, and the policy allows {allowed}"
        ));
    }
    let (stuck, allowed) = (found.stuck, baseline.stuck + u64::from(policy.max_stuck));
    if stuck > allowed {
        return Verdict::Unhealthy(format!(
            "{stuck} instances or entities are held or stuck, and the policy allows {allowed}; {}",
            found.cause
        ));
    }
    let retired =
        found.unserved.keys().find(|it| baseline.requires_workers && !baseline.unserved.contains(*it));
    let problem = if upgrade.is_cluster() {
        "has an instance that is not ready"
    } else {
        "is still in use, but no worker runs it"
    };
    let deserted = found
        .deserted
        .iter()
        .find(|(id, _)| baseline.workers.as_ref().is_some_and(|it| it.hubs.contains(id)));
    let otherwise = deserted.map_or(Verdict::Healthy, |(_, hub)| {
        Verdict::Unknown(format!("the workers of hub {hub} have not reconnected"))
    });
    retired.map_or(otherwise, |work| Verdict::Unhealthy(format!("{work} {problem}")))
}

async fn sample(
    node: &Node,
    layout: &Layout,
    scope: &Scope,
    since: Timestamp,
) -> Result<Sample, Unavailable> {
    let mut failed = Search::by_status(|status, _| status == StatusName::Failed);
    failed.attributes.updated = Period::new(Some(since), None);
    let mut found = Sample::default();
    let mut hubs = node.hub_registry().list();
    hubs.retain(|hub| scope.includes(hub.name()));
    for hub in &hubs {
        found.failed += count(hub, &failed).await?;
        add_blocked(hub, scope, &mut found).await?;
        if *scope != Scope::Cluster {
            Box::pin(add_unserved(node, layout, hub, &mut found)).await?;
        }
    }
    if *scope == Scope::Cluster {
        let reports = node.reports().work_reports(&hubs).await;
        for (hub, report) in hubs.iter().zip(reports) {
            if !report.workers.is_empty() {
                found.served.push(hub.id().0);
            } else if !report.untaken.is_empty() {
                found.deserted.push((hub.id().0, hub.name().to_owned()));
            }
        }
        for service in node.catalog().services().await? {
            if Box::pin(hosting::instances(node, &service))
                .await
                .iter()
                .any(|it| it.state != ServiceInstanceState::Ready)
            {
                found.unserved.insert(format!("service {}", service.name), None);
            }
        }
    }
    Ok(found)
}

async fn add_blocked(hub: &Hub, scope: &Scope, found: &mut Sample) -> Result<(), Unavailable> {
    let mut work = hub.count_blocked(COUNT_WITHIN).await;
    if work.is_partial {
        return Err(Unavailable::NotLeading);
    }
    if *scope == Scope::Cluster {
        // The baseline may come from a release that did not count entities.
        work.entities.count = 0;
    }
    found.stuck += work.held.count + work.stuck.count + work.entities.count;
    hub.find_examples(&mut work, None).await;
    if let Some(warning) = of_blocked(hub.name(), &work).first() {
        found.cause = format!("{:.800}", warning.detail);
    }
    Ok(())
}

async fn count(hub: &Hub, search: &Search) -> Result<u64, Unavailable> {
    let (mut total, mut next) = (0, Some(Place::default()));
    while let Some(from) = next {
        let (matches, rest) = Box::pin(lists::count(hub, search, from)).await?;
        (total, next) = (total + matches, rest);
    }
    Ok(total)
}

/// Finds waiting work, and open instances, that workers do not accept or keep abandoning.
async fn add_unserved(
    node: &Node,
    layout: &Layout,
    hub: &Arc<Hub>,
    found: &mut Sample,
) -> Result<(), Unavailable> {
    for report in node.reports().work_reports(std::slice::from_ref(hub)).await {
        found.served.extend((!report.workers.is_empty()).then(|| hub.id().0));
        found
            .unserved
            .extend(report.untaken.iter().map(|it| describe(it.kind.into(), &it.name, &it.version)));
        found
            .unserved
            .extend(report.abandoned.iter().map(|it| describe(it.kind.into(), &it.name, &it.version)));
    }
    let lease = hub.lease().borrow().clone();
    if let Some(lease) = lease {
        let open = node.leases().handover_preflight(hub, layout, lease.lease_owner()).await;
        if !open.silent.is_empty() {
            return Err(Unavailable::NotLeading);
        }
        found.unserved.extend(open.untaken.iter().map(|it| describe(it.kind(), &it.name, &it.version)));
    }
    Ok(())
}

fn describe(kind: NeededKind, name: &str, version: &str) -> (String, Option<(NeededKind, String)>) {
    let work = Some((kind, name.to_owned()));
    let kind = match kind {
        NeededKind::Orchestration => "orchestration",
        NeededKind::Activity => "activity",
        NeededKind::Entity => "entity",
    };
    if version.is_empty() {
        (format!("{kind} {name:.200}"), work)
    } else {
        (format!("{kind} {name:.200} version {version:.50}"), work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_problems_beyond_the_baseline_count() {
        let unserved = vec!["activity old".to_owned()];
        let baseline = Baseline {
            failed_per_hour: 60,
            stuck: 3,
            requires_workers: true,
            unserved,
            ..Baseline::default()
        };
        let upgrade = Upgrade { baseline, ..Upgrade::default() };
        let verdict = |failed, stuck, work: &str| {
            let found =
                Sample { failed, stuck, unserved: [(work.to_owned(), None)].into(), ..Sample::default() };
            compare(&upgrade, &found, Duration::from_secs(60))
        };
        assert_eq!(verdict(2, 3, "activity old"), Verdict::Healthy);
        assert!(matches!(verdict(3, 3, "activity old"), Verdict::Failed(_)));
        assert!(matches!(verdict(2, 4, "activity old"), Verdict::Unhealthy(_)));
        assert!(matches!(verdict(2, 3, "activity new"), Verdict::Unhealthy(_)));
    }
}
