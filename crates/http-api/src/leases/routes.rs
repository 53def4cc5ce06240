//! Handlers for app leases.

use api::{
    AbortLeaseMove, ApproveFailback, HubLease, LeaseMoved, LeaseOutlook, LeaseReceiptList, ListLeaseChanges,
    MoveLease, MoveMode, SCHEMA, ShowLease, ShowLeaseOutlook,
};
use engine::catalog::{AdminOp, Command, Gate, Lease, LeasePolicy, NoteReturn};
use engine::id::HubId;
use http::StatusCode;
use node::leases::status::LeaseStatus;
use node::replicas::inspector::VotersOf;
use operations::admin::lease_policy::{
    check_new_sites, check_policy, check_site, check_workers_remain, merge_policy, set_policy_command,
};
use operations::admin::{lease_move, lease_views};
use operations::prediction::{Facts, Predictor};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use crate::App;
use crate::adapter::{Call, Success, route};
use crate::problem::Problem;
use crate::route_table::Route;
use crate::stale_reads::ReadMode;

/// Attempts to set a policy while the lease changes concurrently.
const POLICY_TRIES_MAX: usize = 5;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        route(show),
        route(outlook),
        route(changes),
        route(start),
        route(abort),
        route(policy),
        route(approve),
    ]
}

async fn show(app: App, ShowLease { hub }: ShowLease, read_mode: ReadMode) -> Result<HubLease, Problem> {
    let (status, as_of) = read_mode.read_catalog(&app, app.api.read_lease_status(hub.clone())).await?;
    Ok(HubLease { as_of, ..lease_views::lease(&status.lease, &hub) })
}

async fn outlook(app: App, ShowLeaseOutlook { hub }: ShowLeaseOutlook) -> Result<LeaseOutlook, Problem> {
    let (lease, node) = (app.api.read_lease_status(hub.clone()).await?.lease, app.node()?);
    let mut outlook = LeaseOutlook { schema: SCHEMA, ..LeaseOutlook::default() };
    if node.catalog().cached().nodes.iter().any(|it| it.site != lease.owner) {
        let layout = app.api.layout_with(VotersOf::All).await?;
        outlook.failover =
            Predictor::new(&layout, &Facts::gather(node, &layout, Some(&hub)).await).failover(&hub);
    }
    if !lease.is_every_sites() && lease.policy.preferred.as_ref().is_some_and(|it| it != lease.given().1.site)
    {
        let report = node.reports().work_reports(&[app.hub(&hub).await?]).await.pop();
        outlook.failback = Some(match report.and_then(|it| it.failback) {
            _ if lease.policy.fail_back.is_none() => Gate::Policy.to_string(),
            gate => gate.unwrap_or_else(|| "its conditions are being checked".to_owned()),
        });
    }
    Ok(outlook)
}

async fn changes(
    app: App,
    ListLeaseChanges { hub }: ListLeaseChanges,
    read_mode: ReadMode,
) -> Result<LeaseReceiptList, Problem> {
    let read = Box::pin(async {
        let status = app.api.read_lease_status(hub.clone()).await?;
        Ok(app.node()?.catalog().lease_and_changes(HubId(status.lease.hub)).await?)
    });
    let ((_, changes), as_of) = read_mode.read_catalog(&app, read).await?;
    let changes = changes.iter().map(lease_views::receipt).collect();
    Ok(LeaseReceiptList { schema: SCHEMA, hub, changes, as_of })
}

async fn start(app: App, MoveLease { hub, body: new }: MoveLease) -> Result<Success<LeaseMoved>, Problem> {
    if new.seconds_max.is_some_and(|seconds| !api::LEASE_MOVE_SECONDS.contains(&seconds)) {
        let (min, max) = api::LEASE_MOVE_SECONDS.into_inner();
        return Err(Problem::new(&codes::BODY_INVALID, format!("seconds_max must be {min} to {max}")));
    }
    let is_dry = new.mode == MoveMode::DryRun;
    let moved = lease_move::move_lease(app.node()?, &app.caller()?, &hub, new).await?;
    let status = if is_dry || moved.receipt.is_some() { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok(Success::with_status(status, moved))
}

async fn abort(app: App, AbortLeaseMove { hub }: AbortLeaseMove) -> Result<HubLease, Problem> {
    let lease = lease_move::abort(app.node()?, &app.caller()?, &hub).await?;
    Ok(lease_views::lease(&lease, &hub))
}

async fn policy(
    app: App,
    api::SetLeasePolicy { hub, body: new }: api::SetLeasePolicy,
    call: Call,
) -> Result<HubLease, Problem> {
    let LeaseStatus { mut lease, layout, .. } = app.api.read_lease_status(hub.clone()).await?;
    new.drain.iter().try_for_each(|site| check_site(&layout, site))?;
    let revoked = new.revoke.as_ref().map(|of| &of.site).filter(|site| !site.is_empty());
    let taken_back: Vec<String> = new.resume.iter().chain(revoked).cloned().collect();
    let is_dry = new.dry_run;
    let wanted = merge_policy(lease.policy.clone(), new, app.api.now())?;
    // A site without nodes can still be removed from the policy, but a typo must not look like success.
    if wanted == lease.policy {
        taken_back.iter().try_for_each(|site| check_site(&layout, site))?;
    }
    check_policy(&hub, &wanted)?;
    check_new_sites(&layout, &lease.policy, &wanted)?;
    if wanted.is_every_sites() && !wanted.drained.is_empty() {
        let reports = app.node()?.reports().work_reports(&[app.hub(&hub).await?]).await;
        reports.iter().try_for_each(|report| check_workers_remain(&hub, &lease, &wanted, report))?;
    }
    if asked_by(&wanted).is_some_and(|url| Some(url) != asked_by(&lease.policy)) {
        // Nodes call this URL from inside their network, which needs cluster-wide permission.
        app.allow(Action::Administer, Resource::Node)?;
    }
    // A no-op succeeds even in a locked cluster, so that a site drain can proceed.
    if wanted != lease.policy {
        call.check_lock(&lease.hub.to_string()).await?;
    }
    if is_dry || wanted == lease.policy {
        lease.policy = wanted;
    } else {
        if !lease.is_every_sites() && wanted.is_every_sites() {
            app.note(AdminOp::LetEverySiteWork, &hub, String::new()).await?;
        }
        lease = set_policy(&app, lease, wanted).await?;
    }
    Ok(lease_views::lease(&lease, &hub))
}

fn asked_by(policy: &LeasePolicy) -> Option<&str> {
    policy.fail_back.as_ref().map(|back| back.ask.as_str()).filter(|url| !url.is_empty())
}

/// Replaces the policy that was read. Retries if only the rest of the lease changed, as in an automatic move.
pub(super) async fn set_policy(app: &App, mut read: Lease, wanted: LeasePolicy) -> Result<Lease, Problem> {
    let mut tries = 1;
    loop {
        let command = set_policy_command(&read, wanted.clone());
        let refused = match lease_move::change(app.node()?, &app.caller()?, Command::SetLeasePolicy(command))
            .await
            .map_err(Problem::from)
        {
            Err(refused) if tries < POLICY_TRIES_MAX && *refused.code() == codes::LEASE_CANNOT_MOVE => {
                refused
            }
            outcome => return outcome,
        };
        let (now, _) = app.node()?.catalog().lease_and_changes(HubId(read.hub)).await?;
        if now.version == read.version || now.policy != read.policy {
            return Err(refused);
        }
        (read, tries) = (now, tries + 1);
    }
}

async fn approve(app: App, ApproveFailback { hub }: ApproveFailback) -> Result<HubLease, Problem> {
    let lease = app.api.read_lease_status(hub.clone()).await?.lease;
    let by = app.caller()?.name().to_owned();
    let command = NoteReturn { hub: lease.hub, version: lease.version, is_approved: true, by };
    let lease = lease_move::change(app.node()?, &app.caller()?, Command::NoteReturn(command)).await?;
    Ok(lease_views::lease(&lease, &hub))
}
