//! Health in the API: how the cluster and each of its parts is, and what watchdogs say of them.
//!
//! Not here: the verdict (`engine::catalog::health`). Where reports cannot be read the answer is an error, never
//! "nothing is known against it": whoever waits for health before the next step is to wait.

use std::collections::BTreeSet;

use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::health::{
    self, About, Finding, Health, Kind, Policy, Report, SOURCE_OWN, Subject, Verdict,
};
use engine::catalog::placement::Cluster;
use engine::catalog::{Command, EDITION, Lease, Refusal, Reply};
use engine::id::{HubId, PartitionId};
use engine::time::Timestamp;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use server::auth::{Action, Resource};
use server::node::layout::{Layout, VotersOf};
use server::observe::{codes, rfc3339};
use utoipa::{IntoParams, ToSchema};

use super::super::App;
use super::super::extract::{Json, Params, parse_span};
use super::super::model::{SCHEMA, whole_number};
use super::super::problem::Problem;
use super::super::shapes::time;
use super::majorities::{Lack, lacking, with_leaving};
use super::routes::{find, find_hub};
use super::shaped;

/// Entries that a voter may lack: more than a busy partition writes in a round trip between regions.
const LAG_MAX: u64 = 4_096;

/// How something is.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(in super::super) enum HealthState {
    /// Nothing is known against it.
    Ok,
    /// It works, and somebody should look.
    Warning,
    /// It does not work, or is about not to.
    Error,
}

impl From<Health> for HealthState {
    fn from(health: Health) -> Self {
        match health {
            Health::Ok => Self::Ok,
            Health::Warning => Self::Warning,
            Health::Error => Self::Error,
        }
    }
}

/// How the cluster is.
#[derive(Debug, Serialize, ToSchema)]
pub(in super::super) struct ClusterHealth {
    /// Version of this shape.
    schema: u32,
    /// With all its parts.
    health: HealthState,
    /// The cluster first, and each subject right before its parts.
    subjects: Vec<SubjectHealth>,
    /// When the catalog said which there are, where it does not answer now.
    #[serde(skip_serializing_if = "Option::is_none")]
    heard_at: Option<String>,
}

/// How one subject is.
#[derive(Debug, Serialize, ToSchema)]
struct SubjectHealth {
    /// `cluster`, `catalog`, `node/NAME`, `hub/NAME` or `hub/NAME/PARTITION`.
    subject: String,
    /// With its parts.
    health: HealthState,
    /// What is known of itself.
    findings: Vec<HealthFinding>,
}

/// One thing that is known of a subject.
#[derive(Debug, Serialize, ToSchema)]
struct HealthFinding {
    /// Who says so; `outlast`: the cluster itself.
    source: String,
    /// Which side of the subject is meant.
    property: String,
    /// What it counts as.
    health: HealthState,
    /// For people.
    description: String,
    /// Until when its report holds, or held; absent where it is observed at this moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

/// How much is put up with. A share is a percentage, rounded up, that may be in error while the whole has a warning.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub(in super::super) struct HealthPolicy {
    /// A finding that warns counts as an error.
    warning_is_error: bool,
    /// The percentage of nodes that may be in error.
    #[param(maximum = 100)]
    unhealthy_nodes: u8,
    /// The percentage of task hubs that may.
    #[param(maximum = 100)]
    unhealthy_hubs: u8,
    /// The percentage of each task hub's partitions that may.
    #[param(maximum = 100)]
    unhealthy_partitions: u8,
}

impl HealthPolicy {
    fn parse(&self) -> Result<Policy, Problem> {
        if self.unhealthy_nodes.max(self.unhealthy_hubs).max(self.unhealthy_partitions) > 100 {
            return Err(Problem::new(&codes::PARAMETER_INVALID, "a percentage is 0 to 100"));
        }
        Ok(Policy {
            warning_is_error: self.warning_is_error,
            nodes_percent: self.unhealthy_nodes,
            hubs_percent: self.unhealthy_hubs,
            partitions_percent: self.unhealthy_partitions,
        })
    }
}

/// How the cluster, its nodes, task hubs and partitions are. Any node answers, with a majority or without.
#[utoipa::path(get, path = "/api/v1/health", tag = "cluster", operation_id = "showHealth", params(HealthPolicy), responses((status = 200, body = ClusterHealth)))]
pub(in super::super) async fn show(
    State(app): State<App>,
    Params(policy): Params<HealthPolicy>,
) -> Result<JsonBody<ClusterHealth>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let policy = policy.parse()?;
    let (heard, reports, locks) =
        tokio::join!(app.backend.layout_as_heard(VotersOf::All), app.backend.reports(), app.backend.locks());
    let (layout, heard_at) = heard?;
    let (placements, changing) = (&with_leaving(&layout), BTreeSet::new());
    let led = layout.leaders.keys().copied().collect();
    let mut found = health::observed(Cluster { placements, ..layout.cluster(&changing) }, &led);
    // Replicas that are placed count as voters there, which they may not be yet.
    for (hub, partition) in layout.leaders.keys().filter(|group| !layout.voters.contains_key(*group)) {
        if let Some(findings) = found.get_mut(&Subject::from(Kind::Partition(*hub, *partition))) {
            let told = "it is not known which of its replicas vote".to_owned();
            findings.push(Finding::own("voters", Health::Warning, told));
        }
    }
    let lacks = lacking(&layout).into_iter().map(|(group, lack)| (group, of_lack(lack)));
    for ((hub, partition), finding) in lacks.chain(far_behind(&layout)) {
        if let Some(findings) = found.get_mut(&Subject::from(Kind::Partition(hub, partition))) {
            findings.push(finding);
        }
    }
    for (hub, locks) in locks? {
        if let Some(findings) = found.get_mut(&Subject::from(Kind::Hub(hub))) {
            let name = shaped::hub_name(&layout, hub).unwrap_or_default();
            findings.extend(locks.told(&name).into_iter().map(|(code, detail)| {
                Finding::own(
                    code.id,
                    Health::Warning,
                    format!("{detail}, `outlast explain {}` what to do", code.id),
                )
            }));
        }
    }
    for lease in app.backend.leases_heard()? {
        if let Some(findings) = found.get_mut(&Subject::from(Kind::Hub(HubId(lease.hub)))) {
            findings.extend(of_lease(&layout, &lease, app.backend.wall()));
        }
    }
    let (me, own) = app.backend.findings()?;
    let me = layout.node(me).map_or(Kind::Cluster, |node| Kind::Node(node.id));
    found.entry(me.into()).or_default().extend(own);
    if reports.is_err() || heard_at.is_some() {
        let told = "it does not answer, so what is reported is not known".to_owned();
        found.entry(Kind::Catalog.into()).or_default().push(Finding::own(
            codes::CATALOG_SILENT.id,
            Health::Error,
            told,
        ));
    }
    if layout.charter.edition() < EDITION {
        let told = "some nodes are of an older version: what this one brings is not used yet";
        found.entry(Kind::Cluster.into()).or_default().push(Finding::own(
            "versions",
            Health::Warning,
            told.to_owned(),
        ));
    }
    let verdicts = health::judge(found, reports.unwrap_or_default(), policy, app.backend.wall());
    let subjects: Vec<_> =
        verdicts.into_iter().map(|(subject, verdict)| told(&layout, subject, verdict)).collect();
    let health = subjects.first().map_or(HealthState::Error, |cluster| cluster.health);
    Ok(JsonBody(ClusterHealth {
        schema: SCHEMA,
        health,
        subjects,
        heard_at: heard_at.map(rfc3339::since_1970),
    }))
}

/// Voters that are heard and could not stand in for another at once.
fn far_behind(layout: &Layout) -> Vec<((HubId, PartitionId), Finding)> {
    let mut found = Vec::new();
    for placement in shaped::voting(layout) {
        let group = (placement.hub, placement.partition);
        for voter in placement.replicas.iter().filter(|voter| !layout.absent.is_silent(voter.node)) {
            let Some(lag) = layout.lag(group, voter.replica).filter(|lag| *lag > LAG_MAX) else { continue };
            let node =
                layout.node(voter.node).map_or_else(|| voter.node.to_string(), |node| node.name.clone());
            let told = format!("its replica on {node} lacks {lag} entries");
            found.push((group, Finding::own("lag", Health::Warning, told)));
        }
    }
    found
}

/// That a hub has no owner, or would have none without its site although another has replicas of it.
fn of_lease(layout: &Layout, lease: &Lease, now: Timestamp) -> Option<Finding> {
    let owner = &lease.owner;
    if lease.is_every_sites() {
        return None;
    }
    if lease.unowned_since.is_some() {
        let told = format!("site {owner:?} owns it and is gone: nobody brings it forward");
        return Some(Finding::own(codes::LEASE_UNOWNED.id, Health::Error, told));
    }
    let placed = layout.placements.iter().filter(|it| it.hub.0 == lease.hub).flat_map(|it| &it.replicas);
    let nodes = placed.filter_map(|replica| layout.node(replica.node)).filter(|node| !node.witness);
    let others: BTreeSet<&String> = nodes.map(|node| &node.site).filter(|site| *site != owner).collect();
    let why = if others.is_empty() {
        return None;
    } else if others.iter().all(|site| lease.policy.drained.contains(site)) {
        "the other sites are drained"
    } else if !lease.policy.fails_over(now) {
        "its failover is paused"
    } else {
        return None;
    };
    Some(Finding::own("failover", Health::Warning, format!("it stops with site {owner:?}: {why}")))
}

fn of_lack(lack: Lack) -> Finding {
    let (health, told) = match lack {
        Lack::Perhaps => (Health::Warning, "it needs a replica that is to go, which may be lost"),
        Lack::Surely => (Health::Error, "they are changing, and the old or the new have no majority"),
    };
    Finding::own("voters", health, told.to_owned())
}

fn told(layout: &Layout, subject: Subject, verdict: Verdict) -> SubjectHealth {
    let hub = |id| shaped::hub_name(layout, id).unwrap_or_default();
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
                health: health.into(),
                description,
                expires_at: expires.map(time),
            }
        });
    SubjectHealth { subject, health: verdict.health.into(), findings: findings.collect() }
}

/// Which report is meant.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(in super::super) struct ReportName {
    /// `cluster`, `catalog`, `node/NAME`, `hub/NAME` or `hub/NAME/PARTITION`.
    subject: String,
    /// Who says so: any name but `outlast`.
    source: String,
    /// Which side of the subject is meant, such as `disk`.
    property: String,
}

impl ReportName {
    fn parse(self, layout: &Layout) -> Result<About, Problem> {
        let Self { subject, source, property } = self;
        if source.eq_ignore_ascii_case(SOURCE_OWN) {
            return Err(Problem::new(
                &codes::REPORT_REFUSED,
                format!("only the cluster reports as {SOURCE_OWN:?}"),
            ));
        }
        let none = || {
            let told =
                format!("{subject:?} is none of cluster, catalog, node/NAME, hub/NAME, hub/NAME/PARTITION");
            Problem::new(&codes::REPORT_NOT_FOUND, told)
        };
        let kind = match subject.split('/').collect::<Vec<_>>()[..] {
            ["cluster"] => Kind::Cluster,
            ["catalog"] => Kind::Catalog,
            ["node", node] => Kind::Node(find(layout, node)?.id),
            ["hub", hub] => Kind::Hub(find_hub(layout, hub)?.id),
            ["hub", hub, number] => {
                Kind::Partition(find_hub(layout, hub)?.id, PartitionId(number.parse().map_err(|_| none())?))
            }
            _ => return Err(none()),
        };
        Ok(About { subject: kind.into(), source, property })
    }
}

/// What a watchdog says.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(in super::super) struct NewReport {
    /// How it is.
    health: HealthState,
    /// For how long that holds, such as `5m`; at most 30 days.
    ttl: String,
    /// For people; one line.
    #[serde(default)]
    description: String,
    /// After its time it is forgotten. Otherwise it becomes an error: the watchdog should have spoken again.
    #[serde(default)]
    remove_when_expired: bool,
    /// Where reports may overtake each other: one with a lower number than the last is refused.
    #[schema(maximum = 4_294_967_295_u32)]
    #[serde(default, deserialize_with = "whole_number")]
    sequence: Option<u32>,
}

/// Says how something is, in place of what the same source said of the same property before.
#[utoipa::path(put, path = "/api/v1/health/report", tag = "cluster", operation_id = "reportHealth", params(ReportName), request_body = NewReport, responses((status = 204, description = "Taken")))]
pub(in super::super) async fn report(
    State(app): State<App>,
    Params(name): Params<ReportName>,
    Json(new): Json<NewReport>,
) -> Result<StatusCode, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let health = match new.health {
        HealthState::Ok => Health::Ok,
        HealthState::Warning => Health::Warning,
        HealthState::Error => Health::Error,
    };
    let report = Report {
        about: name.parse(&app.backend.layout().await?)?,
        health: health.into(),
        description: new.description,
        ttl_seconds: parse_span("ttl", &new.ttl, health::TTL_MAX)?.as_secs(),
        remove_when_expired: new.remove_when_expired,
        sequence: new.sequence.unwrap_or(0).into(),
        ..Report::default()
    };
    change(&app, Command::ReportHealth(report)).await
}

/// Takes a report back, such as that of a watchdog that is no more.
#[utoipa::path(delete, path = "/api/v1/health/report", tag = "cluster", operation_id = "withdrawReport", params(ReportName), responses((status = 204, description = "Withdrawn")))]
pub(in super::super) async fn withdraw(
    State(app): State<App>,
    Params(name): Params<ReportName>,
) -> Result<StatusCode, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    change(&app, Command::WithdrawReport(name.parse(&app.backend.layout().await?)?)).await
}

async fn change(app: &App, command: Command) -> Result<StatusCode, Problem> {
    let Reply::Refused(refusal) = app.backend.change_layout(command).await? else {
        return Ok(StatusCode::NO_CONTENT);
    };
    if refusal == Refusal::NotFound {
        return Err(Problem::new(&codes::REPORT_NOT_FOUND, "there is no such partition, or no such report"));
    }
    let code = if refusal == Refusal::NodesOlder { &codes::NODES_OLDER } else { &codes::REPORT_REFUSED };
    Err(Problem::new(code, refusal.to_string()))
}

#[cfg(test)]
mod tests {
    use engine::catalog::{Ownership, PlacementView, ReplicaView};
    use engine::id::NodeId;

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
                left: Vec::new(),
            }],
            voters: [((hub, partition), vec![1, 2, 3])].into(),
            lags: [((hub, partition), [(2, LAG_MAX), (3, LAG_MAX + 1), (4, 9 * LAG_MAX)].into())].into(),
            ..Layout::default()
        };
        let told: Vec<_> = far_behind(&layout).into_iter().map(|(_, finding)| finding.description).collect();
        assert_eq!(told, ["its replica on 3 lacks 4097 entries"]);
    }

    #[test]
    fn a_hub_without_an_owner_is_in_error_and_one_that_cannot_fail_over_has_a_warning() {
        let mut layout = super::super::tests::layout();
        layout
            .nodes
            .iter_mut()
            .zip(["east", "west", "north"])
            .for_each(|(it, site)| it.site = site.to_owned());
        layout.nodes[2].witness = true;
        let mut lease = Lease { hub: 1, owner: "east".to_owned(), ..Lease::default() };
        let health = |lease: &Lease| of_lease(&layout, lease, Timestamp::ZERO).map(|it| it.health);
        assert_eq!(health(&lease), None);
        lease.policy.drained.push("west".to_owned());
        assert_eq!(health(&lease), Some(Health::Warning));
        lease.unowned_since = Some(Timestamp::ZERO.into());
        assert_eq!(health(&lease), Some(Health::Error));
        lease.policy.set_ownership(Ownership::EverySite);
        assert_eq!(health(&lease), None, "workers of every site go on");
    }
}
