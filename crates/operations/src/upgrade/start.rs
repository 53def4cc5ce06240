//! Validates, plans and records a new upgrade. A dry run makes the same checks.

use std::time::Duration;

use api::{ClusterUpgradeRequest, RollingUpgrade, ServiceUpgradeRequest, UpgradePolicy, UpgradeState};
use control::Layout;
use control::stop_check::VoterSet;
use control::upgrade::update_members;
use engine::catalog::services::{ChangeService, Definition, Service, ServiceAction};
use engine::catalog::upgrade::{BeginUpgrade, NEEDS_WORK_SINCE, Phase, Policy, Progress, Upgrade};
use engine::catalog::{Command, Refusal};
use futures_util::future::join_all;
use node::catalog::access::audited;
use node::{HubError, Node};
use procedures::OperationError;
use procedures::OperationError::Coded;
use runtime::observe::codes;

use super::workload::{self, Scope};
use super::{agent, availability, health, observe, view, workers};
use crate::admin::AdminError;
use crate::admin::convert::parse_span;
use crate::hosting;

const PERIOD_MAX: Duration = Duration::from_secs(24 * 3_600);
/// How long a node has to hash and try the new binary.
const INSPECT_WAIT: Duration = Duration::from_secs(60);
const PATH_BYTES_MAX: usize = 1_024;

pub(super) fn parse_policy(policy: &UpgradePolicy) -> Result<Policy, AdminError> {
    let millis = |field: &str, text: &Option<String>, default: &str| {
        let span = parse_span(field, text.as_deref().unwrap_or(default), PERIOD_MAX)?;
        Ok::<_, AdminError>(u64::try_from(span.as_millis()).unwrap_or(u64::MAX))
    };
    let parsed = Policy {
        observe_ms: millis("observe", &policy.observe, "30s")?,
        timeout_ms: millis("ready_timeout", &policy.ready_timeout, "5m")?,
        unhealthy_ms: millis("unhealthy_timeout", &policy.unhealthy_timeout, "1m")?,
        max_failed: policy.max_failed.unwrap_or(0),
        max_stuck: policy.max_stuck.unwrap_or(0),
        max_restarts: policy.max_restarts.unwrap_or(1),
        max_unhealthy_percent: policy.max_unhealthy_percent.unwrap_or(0),
        warning_is_error: policy.warning_is_error == Some(true),
        pause_on_failure: policy.pause_on_failure == Some(true),
        allow_downtime: policy.allow_downtime == Some(true),
    };
    if parsed.timeout_ms < 1_000 {
        return Err(AdminError::InvalidParameter("ready_timeout must be at least 1s".to_owned()));
    }
    if parsed.max_unhealthy_percent > 100 {
        return Err(AdminError::InvalidParameter("max_unhealthy_percent must be 0 to 100".to_owned()));
    }
    Ok(parsed)
}

pub(super) fn check_unblocked(upgrades: &[Upgrade], upgrade: &Upgrade) -> Result<(), OperationError> {
    let other = upgrades.iter().find(|it| it.blocks(upgrade));
    other.map_or(Ok(()), |other| Err(Coded(&codes::UPGRADE_IN_PROGRESS, view::summary(other))))
}

/// The next upgrade, without its target and members.
pub(super) async fn draft(
    node: &Node,
    service: &str,
    policy: &UpgradePolicy,
    by: &str,
) -> Result<Upgrade, OperationError> {
    let mut upgrade = Upgrade {
        service: service.to_owned(),
        policy: parse_policy(policy)?,
        by: by.to_owned(),
        ..Upgrade::default()
    };
    let earlier = node.catalog().upgrades().await?;
    check_unblocked(&earlier, &upgrade)?;
    upgrade.id = earlier.last().map_or(1, |it| it.id + 1);
    upgrade.progress.needs_work = !upgrade.is_cluster()
        && policy.allow_idle != Some(true)
        && node.catalog().has_cluster_version(NEEDS_WORK_SINCE).await?;
    Ok(upgrade)
}

/// Starts a rolling upgrade of Outlast.
pub async fn upgrade_cluster(
    node: &Node,
    request: ClusterUpgradeRequest,
    by: &str,
) -> Result<RollingUpgrade, OperationError> {
    let mut upgrade = draft(node, "", &request.policy, by).await?;
    upgrade.binary = request.binary.unwrap_or_default();
    if upgrade.is_external() != (request.external == Some(true)) || upgrade.binary.len() > PATH_BYTES_MAX {
        let detail = format!("set either external, or binary to a path of at most {PATH_BYTES_MAX} bytes");
        return Err(Coded(&codes::UPGRADE_BINARY_REJECTED, detail));
    }
    if let Some(hash) = request.sha256 {
        upgrade.target = hash.to_ascii_lowercase();
        if !super::binaries::is_hash(&upgrade.target) {
            return Err(Coded(&codes::UPGRADE_BINARY_REJECTED, "sha256 must be 64 hex digits".to_owned()));
        }
    }
    let layout = Box::pin(node.layouts().read()).await?;
    inspect_binaries(node, &layout, &mut upgrade).await?;
    let seen = observe::of_cluster(node, &layout, &upgrade).await?;
    if seen.members.iter().all(|it| it.previous == upgrade.target) {
        return Err(Coded(&codes::UPGRADE_BINARY_REJECTED, "every node already runs this binary".to_owned()));
    }
    let mut risks = Box::pin(check_downtime(node, &upgrade, &seen.availability.voters)).await?;
    let may_erase = request.erase_volatile == Some(true) || request.dry_run;
    risks.extend(availability::check_erasure(node, &layout, &observe::node_ids(node, &layout), may_erase)?);
    update_members(&mut upgrade.progress, &seen.members);
    measure(node, &layout, &mut upgrade, &Scope::Cluster).await?;
    begin(node, Box::new(BeginUpgrade { upgrade, change: None }), risks, request.dry_run).await
}

/// Describes the outages that no order of restarts avoids, and fails unless the policy allows them.
async fn check_downtime(
    node: &Node,
    upgrade: &Upgrade,
    voters: &[VoterSet],
) -> Result<Vec<String>, OperationError> {
    let (_, fixed) = availability::instance_sets(node).await?;
    let group = voters.iter().find(|set| !set.is_redundant()).map(|set| {
        format!(
            "{} has only {} of the 3 voters needed to stay available during a restart",
            set.group, set.size
        )
    });
    let services = fixed.iter().map(|it| {
        format!("service {} has one instance, which cannot move before its node restarts", it.service)
    });
    let outages: Vec<String> = group.into_iter().chain(services).collect();
    if outages.is_empty() || upgrade.policy.allow_downtime {
        return Ok(outages);
    }
    let detail =
        format!("{}; add nodes, replicas or instances, or pass --allow-downtime", outages.join("; "));
    Err(Coded(&codes::UPGRADE_UNSAFE, detail))
}

/// Checks that all nodes respond and have the same new binary, whose hash becomes the target.
async fn inspect_binaries(node: &Node, layout: &Layout, upgrade: &mut Upgrade) -> Result<(), OperationError> {
    let ids = observe::node_ids(node, layout);
    let query = agent::ReportRequest { binary: upgrade.binary.clone(), sha256: upgrade.target.clone() };
    let calls: Vec<_> = ids.iter().map(|id| agent::submit(node, *id, query.clone(), INSPECT_WAIT)).collect();
    for (id, report) in ids.into_iter().zip(join_all(calls).await) {
        let name = observe::member(layout, id).name;
        let report = report.ok_or_else(|| {
            Coded(&codes::UPGRADE_UNSAFE, format!("{name} does not respond; start it or remove it"))
        })?;
        let rejected = |why: String| Coded(&codes::UPGRADE_BINARY_REJECTED, format!("on {name}: {why}"));
        let Some(hash) = report.inspected.transpose().map_err(rejected)? else { continue };
        if !upgrade.target.is_empty() && upgrade.target != hash {
            return Err(rejected(format!(
                "the binary has SHA-256 {hash}, but {} on other nodes",
                upgrade.target
            )));
        }
        upgrade.target = hash;
    }
    Ok(())
}

/// Starts a rolling upgrade of a hosted service.
pub async fn upgrade_service(
    node: &Node,
    name: &str,
    request: &ServiceUpgradeRequest,
    by: &str,
) -> Result<RollingUpgrade, OperationError> {
    let service =
        node.catalog().services().await?.into_iter().find(|it| it.name == name && it.deleted.is_none());
    let service = service.ok_or_else(|| {
        Coded(&codes::SERVICE_NOT_FOUND, format!("service {name:?} does not exist or is deleted"))
    })?;
    let current = service.definition().cloned().unwrap_or_default();
    let definition = hosting::definition::merge(&current, &request.run)?;
    if definition.hub != current.hub {
        let detail = format!(
            "an upgrade cannot move service {name} away from task hub {}; create another service",
            current.hub
        );
        return Err(Coded(&codes::UPGRADE_UNSAFE, detail));
    }
    let upgrades = node.catalog().upgrades().await?;
    let is_stuck =
        |it: &&Upgrade| it.service == name && it.progress.paused && it.progress.phase() == Phase::RollingBack;
    if let Some(stuck) = upgrades.iter().find(is_stuck).filter(|_| !request.dry_run) {
        return Box::pin(roll_forward(node, stuck, &service, &definition, by)).await;
    }
    let upgrade = draft(node, name, &request.policy, by).await?;
    let change = ChangeService {
        definition: Some(Box::new(definition)),
        ..ChangeService::of(&service, ServiceAction::Update)
    };
    let command = Box::pin(prepare(node, upgrade, &service, change)).await?;
    let risks = Vec::from_iter(blind_spot(&command.upgrade, &service));
    begin(node, command, risks, request.dry_run).await
}

/// Describes what the upgrade of a service cannot verify.
pub(super) fn blind_spot(upgrade: &Upgrade, service: &Service) -> Option<String> {
    let (name, hub) = (&service.name, &service.definition()?.hub);
    if upgrade.progress.members.is_empty() {
        return Some(format!("service {name} has no instance, so nothing tests the new version"));
    }
    let workers = upgrade.baseline.workers.as_ref()?;
    (workers.connected == 0 && upgrade.baseline.requires_workers).then(|| {
        format!(
            "no worker of hub {hub} can be traced to service {name}, so it is judged by those that join during the \
             upgrade, and a rollback waits only for its probe"
        )
    })
}

/// Turns a paused rollback around, for when the previous version no longer starts.
async fn roll_forward(
    node: &Node,
    stuck: &Upgrade,
    service: &Service,
    wanted: &Definition,
    by: &str,
) -> Result<RollingUpgrade, OperationError> {
    if !service.versions.iter().any(|it| it.number.to_string() == stuck.target && it.definition == *wanted) {
        let detail = format!(
            "{}; to go forward to version {} again, repeat the command that released it",
            view::summary(stuck),
            stuck.target
        );
        return Err(Coded(&codes::UPGRADE_IN_PROGRESS, detail));
    }
    let (members, now) = (stuck.progress.members.clone(), node.time().now());
    let (unjudged, needs_work) = (stuck.progress.unjudged.clone(), stuck.progress.needs_work);
    let progress = Progress {
        members,
        unjudged,
        needs_work,
        since: now.into(),
        attempt: now.into(),
        ..Progress::default()
    };
    Ok(view::describe(&super::driver::store(node, stuck, progress, by).await?))
}

/// Completes the draft of a service's upgrade with its members and baseline.
pub(super) async fn prepare(
    node: &Node,
    mut upgrade: Upgrade,
    service: &Service,
    change: ChangeService,
) -> Result<Box<BeginUpgrade>, OperationError> {
    let layout = Box::pin(node.layouts().read()).await?;
    upgrade.previous = service.current;
    upgrade.target = service.versions.last().map_or(1, |it| it.number + 1).to_string();
    let seen = observe::of_service(node, &layout, &upgrade, service).await;
    update_members(&mut upgrade.progress, &seen.members);
    measure(node, &layout, &mut upgrade, &Scope::of(service)).await?;
    upgrade.baseline.unready =
        seen.processes.iter().filter(|(_, it)| !it.is_ready).map(|(id, _)| *id).collect();
    // A plan may move the service to another hub, and so take the workers from this one.
    let keeps_hub = change.definition.as_ref().map(|it| &it.hub) == service.definition().map(|it| &it.hub);
    upgrade.baseline.requires_workers &= keeps_hub;
    let mut workers = workers::baseline(node, &upgrade, service).await;
    workers.hubs.retain(|_| keeps_hub);
    let foreign = Box::pin(workload::blocked_elsewhere(node, &Scope::of(service), &workers.names)).await?;
    upgrade.baseline.stuck = upgrade.baseline.stuck.saturating_sub(foreign);
    // A worker's results are forgotten when it reconnects, so the hub's data counts too.
    upgrade.progress.needs_work = upgrade.progress.needs_work
        && (workers.results.iter().any(|it| it.succeeded > 0)
            || Box::pin(workload::has_done_work(node, &Scope::of(service))).await?);
    upgrade.baseline.workers = Some(Box::new(workers));
    Ok(Box::new(BeginUpgrade { upgrade, change: Some(change) }))
}

/// Requires good health, and records the baseline and the start time.
async fn measure(
    node: &Node,
    layout: &Layout,
    upgrade: &mut Upgrade,
    scope: &Scope,
) -> Result<(), OperationError> {
    if let Some(error) = health::first_error(node, layout, &upgrade.policy, scope).await? {
        return Err(Coded(
            &codes::UPGRADE_UNSAFE,
            format!("the health policy is already violated by {error}"),
        ));
    }
    upgrade.baseline = workload::baseline(node, layout, scope).await?;
    upgrade.began = node.time().now().into();
    (upgrade.progress.since, upgrade.progress.attempt) = (upgrade.began, upgrade.began);
    Ok(())
}

async fn begin(
    node: &Node,
    command: Box<BeginUpgrade>,
    risks: Vec<String>,
    dry_run: bool,
) -> Result<RollingUpgrade, OperationError> {
    let planned = RollingUpgrade { risks, ..view::describe(&command.upgrade) };
    if dry_run {
        return Ok(RollingUpgrade { state: UpgradeState::Planned, ..planned });
    }
    match node.catalog().change_hub("", audited(&planned.started_by, Command::BeginUpgrade(command))).await {
        Ok(_) => Ok(planned),
        Err(HubError::Barred(Refusal::PlanOutdated)) => {
            let detail = "another upgrade or a change of the service began at the same time";
            Err(Coded(&codes::UPGRADE_IN_PROGRESS, detail.to_owned()))
        }
        Err(error) => Err(error.into()),
    }
}
