//! Collects health findings and aggregates them with `engine::catalog::health`.
//!
//! If reports cannot be read, the catalog counts as in error, so a caller that waits for health keeps
//! waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::{ClusterHealth, HealthFinding, HealthState, LockSummary, SCHEMA, SubjectHealth};
use engine::catalog::health::{self, Finding, Health, Kind, Policy, Report, Subject, Verdict};
use engine::catalog::placement::Cluster;
use engine::catalog::{HubView, Lease, hubs_by_id};
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;
use node::catalog::layout::Layout;
use node::reports::work_reports::HubDiagnosis;
use runtime::observe::{codes, rfc3339};

use super::convert::time;
use super::locks;
use super::quorum::{QuorumLoss, quorum_losses, voting, with_leaving};

/// Tolerated lag in log entries: more than a busy partition writes in a cross-region round trip.
const LAG_MAX: u64 = 4_096;

/// The state that one node has gathered for a health evaluation.
#[derive(Debug)]
pub struct HealthInputs {
    /// The layout, with the voters of all partitions that responded.
    pub layout: Layout,
    /// When the layout was cached, if the catalog is unavailable.
    pub cached_at: Option<Duration>,
    /// Stored reports, or `None` if they could not be read.
    pub reports: Option<Vec<Report>>,
    /// Lock checks of the hubs that responded.
    pub locks: Vec<(HubId, LockSummary)>,
    /// Leases of the open hubs.
    pub leases: Vec<Lease>,
    /// The work and workers of the open hubs.
    pub work: Vec<HubDiagnosis>,
    /// The evaluating node.
    pub node: NodeId,
    /// That node's findings about itself.
    pub node_findings: Vec<Finding>,
    /// From [`super::diagnosis::findings::health`].
    pub diagnosis: Vec<(Subject, Finding)>,
}

/// Evaluates the health of the cluster and each of its components.
pub fn evaluate_health(inputs: HealthInputs, policy: Policy, now: Timestamp) -> ClusterHealth {
    let HealthInputs { layout, cached_at, reports, locks, leases, work, node, node_findings, diagnosis } =
        inputs;
    let (placements, changing, hubs) = (&with_leaving(&layout), BTreeSet::new(), hubs_by_id(&layout.hubs));
    let led = layout.leaders.keys().copied().collect();
    let mut found = health::observed(Cluster { placements, ..layout.cluster(&changing) }, &led);
    // Where voters are unknown, every placed replica was counted as one, which may be too optimistic.
    for (hub, partition) in layout.leaders.keys().filter(|group| !layout.voters.contains_key(*group)) {
        if let Some(findings) = found.get_mut(&Subject::from(Kind::Partition(*hub, *partition))) {
            let detail = "the current voters are unknown".to_owned();
            findings.push(Finding::own("voters", Health::Warning, detail));
        }
    }
    let lacks = quorum_losses(&layout).into_iter().map(|(group, lack)| (group, quorum_finding(lack)));
    for ((hub, partition), finding) in lacks.chain(lag_findings(&layout)) {
        if let Some(findings) = found.get_mut(&Subject::from(Kind::Partition(hub, partition))) {
            findings.push(finding);
        }
    }
    for (subject, finding) in diagnosis {
        found.entry(subject).and_modify(|findings| findings.push(finding));
    }
    for (hub, summary) in locks {
        if let Some(findings) = found.get_mut(&Subject::from(Kind::Hub(hub))) {
            let name = hubs.get(&hub).map_or("", |it| &it.name);
            findings.extend(locks::describe(summary, name).into_iter().map(|(code, detail)| {
                Finding::own(code.id, Health::Warning, format!("{detail} and `outlast explain {}`", code.id))
            }));
        }
    }
    for hub in &work {
        found.entry(Kind::Hub(hub.hub).into()).and_modify(|findings| findings.extend(work_findings(hub)));
    }
    for hub in &layout.hubs {
        found.entry(Kind::Hub(hub.id).into()).and_modify(|it| it.extend(automatic_recovery_finding(hub)));
    }
    for lease in leases {
        if let Some(findings) = found.get_mut(&Subject::from(Kind::Hub(HubId(lease.hub)))) {
            findings.extend(lease_finding(&layout, &lease, now));
        }
    }

    let me = layout.node(node).map_or(Kind::Cluster, |node| Kind::Node(node.id));
    found.entry(me.into()).or_default().extend(node_findings);
    if reports.is_none() || cached_at.is_some() {
        let detail = "the catalog is unavailable, so health reports cannot be read".to_owned();
        found.entry(Kind::Catalog.into()).or_default().push(Finding::own(
            codes::CATALOG_SILENT.id,
            Health::Error,
            detail,
        ));
    }
    if layout.cluster_settings.cluster_version() < CLUSTER_VERSION {
        let detail = "some nodes run an older version, so new features are not active yet";
        found.entry(Kind::Cluster.into()).or_default().push(Finding::own(
            "versions",
            Health::Warning,
            detail.to_owned(),
        ));
    }
    for detail in super::site_names::case_conflicts(layout.nodes.iter().map(|node| node.site.as_str())) {
        found.entry(Kind::Cluster.into()).or_default().push(Finding::own("sites", Health::Warning, detail));
    }
    let verdicts = health::judge(found, reports.unwrap_or_default(), policy, now);
    let subjects: Vec<_> =
        verdicts.into_iter().map(|(subject, verdict)| to_subject(&layout, &hubs, subject, verdict)).collect();
    let health = subjects.first().map_or(HealthState::Error, |cluster| cluster.health);
    ClusterHealth { schema: SCHEMA, health, subjects, cached_at: cached_at.map(rfc3339::since_1970) }
}

/// The health to report instead while peers reject this process as a duplicate, and so look down to it.
pub fn of_duplicate(node: &node::Node) -> Option<ClusterHealth> {
    let api::Warning { code, detail, .. } = super::warnings::contested(node)?;
    let findings = vec![Finding::own(&code, Health::Error, detail)];
    let verdict = Verdict { health: Health::Error, findings };
    let subjects =
        vec![to_subject(&node.catalog().cached(), &BTreeMap::new(), Kind::Cluster.into(), verdict)];
    Some(ClusterHealth { schema: SCHEMA, health: HealthState::Error, subjects, cached_at: None })
}

fn work_findings(hub: &HubDiagnosis) -> impl Iterator<Item = Finding> {
    let prefix = format!("hub {}: ", hub.name);
    super::warnings::of_work(hub).into_iter().map(move |api::Warning { code, detail, .. }| {
        Finding::own(&code, Health::Warning, detail.strip_prefix(&prefix).unwrap_or(&detail).to_owned())
    })
}

fn to_state(health: Health) -> HealthState {
    match health {
        Health::Ok => HealthState::Ok,
        Health::Warning => HealthState::Warning,
        Health::Error => HealthState::Error,
    }
}

/// Finds reachable voters that lag too far to replace another immediately.
fn lag_findings(layout: &Layout) -> Vec<((HubId, PartitionId), Finding)> {
    let mut found = Vec::new();
    for placement in voting(layout) {
        let group = (placement.hub, placement.partition);
        for voter in placement.replicas.iter().filter(|voter| !layout.absent.is_silent(voter.node)) {
            let Some(lag) = layout.lag(group, voter.replica).filter(|lag| *lag > LAG_MAX) else { continue };
            let node =
                layout.node(voter.node).map_or_else(|| voter.node.to_string(), |node| node.name.clone());
            let detail = format!("the replica on {node} is {lag} log entries behind");
            found.push((group, Finding::own("lag", Health::Warning, detail)));
        }
    }
    found
}

/// Reports a hub whose owner is down, or that cannot fail over although another site has replicas.
fn lease_finding(layout: &Layout, lease: &Lease, now: Timestamp) -> Option<Finding> {
    let owner = &lease.owner;
    if lease.is_every_sites() {
        return None;
    }
    if lease.unowned_since.is_some() {
        let detail = format!("owner site {owner:?} is down and the hub has not failed over");
        return Some(Finding::own(codes::LEASE_UNOWNED.id, Health::Error, detail));
    }
    let placed = layout.placements_of(HubId(lease.hub)).iter().flat_map(|it| &it.replicas);
    let nodes = placed.filter_map(|replica| layout.node(replica.node)).filter(|node| !node.witness);
    let others: BTreeSet<&String> = nodes.map(|node| &node.site).filter(|site| *site != owner).collect();
    let why = if others.is_empty() {
        return None;
    } else if others.iter().all(|site| lease.policy.drained.contains(site)) {
        "the other sites are drained"
    } else if !lease.policy.fails_over(now) {
        "failover is paused"
    } else {
        return None;
    };
    Some(Finding::own(
        "failover",
        Health::Warning,
        format!("the hub will stall if site {owner:?} fails: {why}"),
    ))
}

fn automatic_recovery_finding(hub: &HubView) -> Option<Finding> {
    let seconds = hub.recovery.as_ref()?.quorum_loss_wait?;
    let detail = format!(
        "after {seconds}s without a quorum, partitions are recovered automatically and may lose data"
    );
    Some(Finding::own("quorum_loss_wait", Health::Warning, detail))
}

fn quorum_finding(lack: QuorumLoss) -> Finding {
    let (health, detail) = match lack {
        QuorumLoss::Possible => (Health::Warning, "quorum depends on an outgoing replica, which may be lost"),
        QuorumLoss::Certain => {
            (Health::Error, "a membership change is in progress, and the old or new voters have no quorum")
        }
    };
    Finding::own("voters", health, detail.to_owned())
}

fn to_subject(
    layout: &Layout,
    hubs: &BTreeMap<HubId, &HubView>,
    subject: Subject,
    verdict: Verdict,
) -> SubjectHealth {
    let hub = |id| hubs.get(&id).map_or("", |it| &it.name);
    let subject = match subject.kind() {
        Kind::Cluster => "cluster".to_owned(),
        Kind::Catalog => "catalog".to_owned(),
        Kind::Node(id) => format!("node/{}", layout.node(id).map_or("", |node| &node.name)),
        Kind::Hub(id) => format!("hub/{}", hub(id)),
        Kind::Partition(id, partition) => format!("hub/{}/{partition}", hub(id)),
    };
    let findings =
        verdict.findings.into_iter().map(|Finding { source, property, health, description, expires }| {
            HealthFinding {
                source,
                property,
                health: to_state(health),
                description,
                expires_at: expires.map(time),
            }
        });
    SubjectHealth { subject, health: to_state(verdict.health), findings: findings.collect() }
}

#[cfg(test)]
mod tests {
    use engine::catalog::{Ownership, PlacementView, ReplicaView};

    use super::*;

    #[test]
    fn a_voter_that_is_far_behind_is_named_and_a_learner_is_not() {
        let (hub, partition) = (HubId(1), PartitionId(0));
        let replicas = (1..=4).map(|id| ReplicaView { replica: id, node: NodeId(id) }).collect();
        let layout = Layout {
            placements: vec![PlacementView {
                hub,
                partition,
                first: vec![1],
                replicas,
                version: 1,
                fencing: None,
                left: Vec::new(),
                founded: None,
            }],
            voters: [((hub, partition), vec![1, 2, 3])].into(),
            lags: [((hub, partition), [(2, LAG_MAX), (3, LAG_MAX + 1), (4, 9 * LAG_MAX)].into())].into(),
            ..Layout::default()
        };
        let detail: Vec<_> =
            lag_findings(&layout).into_iter().map(|(_, finding)| finding.description).collect();
        assert_eq!(detail, ["the replica on 3 is 4097 log entries behind"]);
    }

    #[test]
    fn a_hub_without_an_owner_is_in_error_and_one_that_cannot_fail_over_has_a_warning() {
        let mut layout = node::testing::layout::layout();
        layout
            .nodes
            .iter_mut()
            .zip(["east", "west", "north"])
            .for_each(|(it, site)| it.site = site.to_owned());
        layout.nodes[2].witness = true;
        let mut lease = Lease { hub: 1, owner: "east".to_owned(), ..Lease::default() };
        let health = |lease: &Lease| lease_finding(&layout, lease, Timestamp::ZERO).map(|it| it.health);
        assert_eq!(health(&lease), None);
        lease.policy.drained.push("west".to_owned());
        assert_eq!(health(&lease), Some(Health::Warning));
        lease.unowned_since = Some(Timestamp::ZERO.into());
        assert_eq!(health(&lease), Some(Health::Error));
        lease.policy.set_ownership(Ownership::EverySite);
        assert_eq!(health(&lease), None, "workers of every site continue");
    }
}
