//! Handlers for app leases.

#[cfg(test)]
use api::LeaseMoved;
use api::{HubLease, LeaseReceiptList, MoveMode, NewLeaseMove, NewLeasePolicy, SCHEMA};
use axum::Json as JsonBody;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use engine::catalog::{AdminOp, Command, Lease, LeasePolicy, NoteReturn};
use engine::id::HubId;
use http::StatusCode;
use node::catalog::layout::Layout;
use node::leases::status::LeaseStatus;
use operations::admin::lease_policy::{check_new_sites, check_site, merge_policy, set_policy_command};
use operations::admin::{lease_move, lease_views};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use crate::App;
use crate::extract::{HubPath, Json, OptionalJson};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};
#[cfg(test)]
use crate::stale_reads::AgeMax;
use crate::stale_reads::ReadMode;

/// Attempts to set a policy while the lease changes concurrently.
const POLICY_TRIES_MAX: usize = 5;

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Hub(Action::Read),
        changes => Need::Hub(Action::Read),
        start => Need::Hub(Action::Administer),
        abort => Need::Hub(Action::Administer),
        policy => Need::Hub(Action::Administer),
        approve => Need::Hub(Action::Administer),
    }
}

/// Returns a task hub's app lease.
#[route(
    get, path = "/api/v1/hubs/{hub}/lease",
    tag = "lease", operation_id = "showLease",
    params(("hub" = String, Path), AgeMax),
    responses((status = 200, body = HubLease))
)]
async fn show(
    State(app): State<App>,
    HubPath(hub): HubPath,
    read_mode: ReadMode,
) -> Result<JsonBody<HubLease>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let (status, as_of) = read_mode.read_catalog(&app, app.api.read_lease_status(hub.clone())).await?;
    Ok(JsonBody(HubLease { as_of, ..lease_views::lease(&status.lease, &hub) }))
}

/// Lists the receipts of lease changes.
#[route(
    get, path = "/api/v1/hubs/{hub}/lease/changes",
    tag = "lease", operation_id = "listLeaseChanges",
    params(("hub" = String, Path), AgeMax),
    responses((status = 200, body = LeaseReceiptList))
)]
async fn changes(
    State(app): State<App>,
    HubPath(hub): HubPath,
    read_mode: ReadMode,
) -> Result<JsonBody<LeaseReceiptList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let read = Box::pin(async {
        let status = app.api.read_lease_status(hub.clone()).await?;
        Ok(app.node()?.catalog().lease_and_changes(HubId(status.lease.hub)).await?)
    });
    let ((_, changes), as_of) = read_mode.read_catalog(&app, read).await?;
    let changes = changes.iter().map(lease_views::receipt).collect();
    Ok(JsonBody(LeaseReceiptList { schema: SCHEMA, hub, changes, as_of }))
}

/// Moves the lease to another site or app.
///
/// Waits for completion, or returns 202 if the move is still in progress.
#[route(
    post, path = "/api/v1/hubs/{hub}/lease/move",
    tag = "lease", operation_id = "moveLease",
    request_body = NewLeaseMove,
    params(("hub" = String, Path)),
    responses((status = 200, body = LeaseMoved), (status = 202, body = LeaseMoved))
)]
async fn start(
    State(app): State<App>,
    HubPath(hub): HubPath,
    OptionalJson(new): OptionalJson<NewLeaseMove>,
) -> Result<Response, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    if new.seconds_max.is_some_and(|seconds| !(1..=3_600).contains(&seconds)) {
        return Err(Problem::new(&codes::BODY_INVALID, "seconds_max must be 1 to 3600"));
    }
    let is_dry = new.mode == MoveMode::DryRun;
    let moved = lease_move::move_lease(app.node()?, &app.caller()?, &hub, new).await?;
    let status = if is_dry || moved.receipt.is_some() { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok((status, JsonBody(moved)).into_response())
}

/// Aborts the move in progress.
///
/// The lease returns to its owner.
#[route(
    delete, path = "/api/v1/hubs/{hub}/lease/move",
    tag = "lease", operation_id = "giveUpLeaseMove",
    params(("hub" = String, Path)),
    responses((status = 200, body = HubLease))
)]
async fn abort(State(app): State<App>, HubPath(hub): HubPath) -> Result<JsonBody<HubLease>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let lease = lease_move::abort(app.node()?, &app.caller()?, &hub).await?;
    Ok(JsonBody(lease_views::lease(&lease, &hub)))
}

/// Changes the lease policy.
///
/// Omitted fields are unchanged.
#[route(
    post, path = "/api/v1/hubs/{hub}/lease/policy",
    tag = "lease", operation_id = "setLeasePolicy",
    request_body = NewLeasePolicy,
    params(("hub" = String, Path)),
    responses((status = 200, body = HubLease))
)]
async fn policy(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(new): Json<NewLeasePolicy>,
) -> Result<JsonBody<HubLease>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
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
    check_new_sites(&layout, &lease.policy, &wanted)?;
    if asked_by(&wanted).is_some_and(|url| Some(url) != asked_by(&lease.policy)) {
        // Nodes call this URL from inside their network, which needs cluster-wide permission.
        app.allow(Action::Administer, Resource::Node)?;
    }
    // A no-op succeeds even in a locked cluster, so that a site drain can proceed.
    if wanted != lease.policy {
        app.check_lock(AdminOp::SetLeasePolicy, &lease.hub.to_string(), is_dry).await?;
    }
    if is_dry || wanted == lease.policy {
        lease.policy = wanted;
    } else {
        if !lease.is_every_sites() && wanted.is_every_sites() {
            app.note(AdminOp::LetEverySiteWork, &hub, String::new()).await?;
        }
        lease = set_policy(&app, &layout, lease, wanted).await?;
    }
    Ok(JsonBody(lease_views::lease(&lease, &hub)))
}

fn asked_by(policy: &LeasePolicy) -> Option<&str> {
    policy.fail_back.as_ref().map(|back| back.ask.as_str()).filter(|url| !url.is_empty())
}

/// Replaces the policy that was read. Retries if only the rest of the lease changed, as in an automatic move.
pub(super) async fn set_policy(
    app: &App,
    layout: &Layout,
    mut read: Lease,
    wanted: LeasePolicy,
) -> Result<Lease, Problem> {
    let mut tries = 1;
    loop {
        let command = set_policy_command(layout, &read, wanted.clone());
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

/// Approves a pending failback.
///
/// It starts once all other conditions hold.
#[route(
    post, path = "/api/v1/hubs/{hub}/lease/approve",
    tag = "lease", operation_id = "approveLeaseReturn",
    params(("hub" = String, Path)),
    responses((status = 200, body = HubLease))
)]
async fn approve(State(app): State<App>, HubPath(hub): HubPath) -> Result<JsonBody<HubLease>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let lease = app.api.read_lease_status(hub.clone()).await?.lease;
    let by = app.caller()?.name().to_owned();
    let command = NoteReturn { hub: lease.hub, version: lease.version, is_approved: true, by };
    let lease = lease_move::change(app.node()?, &app.caller()?, Command::NoteReturn(command)).await?;
    Ok(JsonBody(lease_views::lease(&lease, &hub)))
}
