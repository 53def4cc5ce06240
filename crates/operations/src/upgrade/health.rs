//! Applies an upgrade's health policy to nodes, partitions, health reports and the workload.

use std::collections::BTreeSet;

use control::Layout;
use control::upgrade::Verdict;
use engine::catalog::health::{self, Health, Kind};
use engine::catalog::upgrade::{Policy, Stage, Upgrade};
use node::Node;
use partition::messages::Unavailable;

use super::observe::member;
use super::workload::{self, Scope};
use crate::admin::lookup::hub_name;

/// Adds the nodes to `judged` on which a service's new version has results.
pub(super) async fn evaluate(
    node: &Node,
    layout: &Layout,
    upgrade: &Upgrade,
    scope: &Scope,
    judged: &mut BTreeSet<u64>,
) -> Verdict {
    match first_error(node, layout, &upgrade.policy, scope).await {
        Err(why) => Verdict::Unknown(why.to_string()),
        Ok(Some(error)) => Verdict::Unhealthy(error),
        // Queries would wait for the elections that the restart causes. Failures are counted afterwards.
        Ok(None)
            if upgrade.is_cluster() && matches!(upgrade.progress.stage(), Stage::Drain | Stage::Replace) =>
        {
            Verdict::Unknown("nodes are restarting".to_owned())
        }
        Ok(None) => Box::pin(workload::evaluate(node, layout, upgrade, scope, judged)).await,
    }
}

/// Describes a finding that violates the policy. A service answers only for its hub and for reports on the cluster.
pub(super) async fn first_error(
    node: &Node,
    layout: &Layout,
    policy: &Policy,
    scope: &Scope,
) -> Result<Option<String>, Unavailable> {
    let reports = node.catalog().reports().await?;
    let (changing, led) = (BTreeSet::new(), layout.leaders.keys().copied().collect());
    let mut found = health::observed(layout.cluster(&changing), &led);
    let name = |hub| hub_name(layout, hub).unwrap_or_default();
    found.retain(|subject, _| match subject.kind() {
        Kind::Cluster => true,
        Kind::Catalog | Kind::Node(_) => *scope == Scope::Cluster,
        Kind::Hub(hub) | Kind::Partition(hub, _) => scope.includes(&name(hub)),
    });
    let percent = u8::try_from(policy.max_unhealthy_percent).unwrap_or(100);
    let tolerances = health::Policy {
        warning_is_error: policy.warning_is_error,
        nodes_percent: percent,
        hubs_percent: percent,
        partitions_percent: percent,
    };
    let verdicts = health::judge(found, reports, tolerances, node.time().now());
    if verdicts.get(&health::Subject::from(Kind::Cluster)).is_none_or(|it| it.health != Health::Error) {
        return Ok(None);
    }
    let findings =
        verdicts.iter().flat_map(|(subject, it)| it.findings.iter().map(move |finding| (subject, finding)));
    Ok(findings.max_by_key(|(_, finding)| finding.health).map(|(subject, finding)| {
        let subject = match subject.kind() {
            Kind::Cluster => "the cluster".to_owned(),
            Kind::Catalog => "the catalog".to_owned(),
            Kind::Node(id) => format!("node {}", member(layout, id).name),
            Kind::Hub(hub) => format!("hub {}", name(hub)),
            Kind::Partition(hub, partition) => format!("partition {}/{partition}", name(hub)),
        };
        format!("{subject}: {} ({}/{})", finding.description, finding.source, finding.property)
    }))
}
