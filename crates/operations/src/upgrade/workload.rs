//! Compares failed, held, stuck and unserved work with its state before the upgrade.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::ServiceInstanceState;
use control::Layout;
use control::upgrade::Verdict;
use engine::catalog::services::Service;
use engine::catalog::upgrade::{Baseline, Upgrade};
use engine::partition::StatusName;
use engine::partition::search::{Period, Search};
use engine::time::Timestamp;
use node::lists::{self, Place};
use node::{Hub, Node};
use partition::dispatch::NeededKind;
use partition::messages::Unavailable;

use crate::admin::warnings::of_blocked;
use crate::hosting;

const HOUR: Duration = Duration::from_secs(3_600);
const COUNT_WITHIN: Duration = Duration::from_secs(10);
/// Names of unserved work that a baseline stores. With more, that check is off.
const UNSERVED_MAX: usize = 100;

/// The hubs that an upgrade can affect.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Cluster,
    Hub(String),
}

impl Scope {
    pub(super) fn of(service: &Service) -> Self {
        Self::Hub(service.definition().map(|it| it.hub.clone()).unwrap_or_default())
    }

    pub(super) fn includes(&self, hub: &str) -> bool {
        match self {
            Self::Cluster => true,
            Self::Hub(name) => name == hub,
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
    has_workers: bool,
    /// For a service, work that no worker runs. For Outlast, hosted services with an instance that is not ready.
    unserved: BTreeSet<String>,
}

pub(super) async fn baseline(node: &Node, layout: &Layout, scope: &Scope) -> Result<Baseline, Unavailable> {
    let found = Box::pin(sample(node, layout, scope, node.now().minus(HOUR))).await?;
    Ok(Baseline {
        failed_per_hour: found.failed,
        stuck: found.stuck,
        requires_workers: (found.has_workers || *scope == Scope::Cluster)
            && found.unserved.len() <= UNSERVED_MAX,
        unserved: found.unserved.into_iter().take(UNSERVED_MAX).collect(),
        unready: Vec::new(),
    })
}

pub(super) async fn evaluate(node: &Node, layout: &Layout, upgrade: &Upgrade, scope: &Scope) -> Verdict {
    let since = Timestamp::from(upgrade.progress.attempt);
    match Box::pin(sample(node, layout, scope, since)).await {
        Ok(found) => compare(upgrade, &found, node.now().since(since)),
        Err(why) => Verdict::Unknown(format!("cannot count failed and stuck instances: {why}")),
    }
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
        found.unserved.iter().find(|it| baseline.requires_workers && !baseline.unserved.contains(*it));
    let problem = if upgrade.is_cluster() {
        "has an instance that is not ready"
    } else {
        "is still in use, but no worker runs it"
    };
    retired.map_or(Verdict::Healthy, |work| Verdict::Unhealthy(format!("{work} {problem}")))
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
    let mut hubs = node.open_hub_list();
    hubs.retain(|hub| scope.includes(hub.name()));
    for hub in &hubs {
        found.failed += count(hub, &failed).await?;
        add_blocked(hub, scope, &mut found).await?;
        if *scope != Scope::Cluster {
            Box::pin(add_unserved(node, layout, hub, &mut found)).await?;
        }
    }
    if *scope == Scope::Cluster {
        for service in node.catalog().services().await? {
            if Box::pin(hosting::instances(node, &service))
                .await
                .iter()
                .any(|it| it.state != ServiceInstanceState::Ready)
            {
                found.unserved.insert(format!("service {}", service.name));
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
    for report in node.work_reports(std::slice::from_ref(hub)).await {
        found.has_workers |= !report.workers.is_empty();
        found
            .unserved
            .extend(report.untaken.iter().map(|it| describe(it.kind.into(), &it.name, &it.version)));
        found
            .unserved
            .extend(report.abandoned.iter().map(|it| describe(it.kind.into(), &it.name, &it.version)));
    }
    let lease = hub.lease().borrow().clone();
    if let Some(lease) = lease {
        let open = node.handover_preflight(hub, layout, lease.party()).await;
        if !open.silent.is_empty() {
            return Err(Unavailable::NotLeading);
        }
        found.unserved.extend(open.untaken.iter().map(|it| describe(it.kind(), &it.name, &it.version)));
    }
    Ok(())
}

fn describe(kind: NeededKind, name: &str, version: &str) -> String {
    let kind = match kind {
        NeededKind::Orchestration => "orchestration",
        NeededKind::Activity => "activity",
        NeededKind::Entity => "entity",
    };
    if version.is_empty() {
        format!("{kind} {name:.200}")
    } else {
        format!("{kind} {name:.200} version {version:.50}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_problems_beyond_the_baseline_count() {
        let unserved = vec!["activity old".to_owned()];
        let baseline =
            Baseline { failed_per_hour: 60, stuck: 3, requires_workers: true, unserved, unready: Vec::new() };
        let upgrade = Upgrade { baseline, ..Upgrade::default() };
        let verdict = |failed, stuck, work: &str| {
            let found = Sample {
                failed,
                stuck,
                has_workers: true,
                unserved: [work.to_owned()].into(),
                ..Sample::default()
            };
            compare(&upgrade, &found, Duration::from_secs(60))
        };
        assert_eq!(verdict(2, 3, "activity old"), Verdict::Healthy);
        assert!(matches!(verdict(3, 3, "activity old"), Verdict::Failed(_)));
        assert!(matches!(verdict(2, 4, "activity old"), Verdict::Unhealthy(_)));
        assert!(matches!(verdict(2, 3, "activity new"), Verdict::Unhealthy(_)));
    }
}
