//! Starts a lease move and waits for its outcome.
//!
//! The catalog leader drives the move, so it continues if this node stops.

use std::sync::Arc;
use std::time::Duration;

use api::{LeaseMoved, MoveMode, NewLeaseMove, SCHEMA};
use engine::catalog::{AdminOp, Command, Lease, LeaseChange, LeaseOwner, MoveLease, Refusal, Reply};
use engine::id::HubId;
use engine::partition::feed::command::LeaseCause;
use futures_util::future::BoxFuture;
use node::catalog::access::{audit_event, audited, barred};
use node::leases::claim::{Claim, LeaseError};
use node::leases::status::LeaseStatus;
use node::{HubError, Node};
use partition::messages::Unavailable;
use runtime::auth::{Action, Principal, Resource, authorize};
use runtime::observe::codes;

use super::handover::{self, describe_owner};
use super::lease_views;

type Pending<'a, T> = BoxFuture<'a, Result<T, LeaseError>>;

/// Default timeout of a move.
const SECONDS_MAX: u32 = 30;
/// Interval for polling the catalog during a move.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs the preflight checks and, unless it is a dry run, moves the lease.
pub fn move_lease<'a>(
    node: &'a Node,
    caller: &'a Principal,
    hub: &'a str,
    new: NewLeaseMove,
) -> Pending<'a, LeaseMoved> {
    Box::pin(async move { move_from(node, caller, hub, read_status(node, hub).await?, new).await })
}

async fn read_status(node: &Node, hub: &str) -> Result<LeaseStatus, LeaseError> {
    Ok(node.leases().status(hub).await?.ok_or_else(|| HubError::NotFound(hub.to_owned()))?)
}

async fn choose_site(
    node: &Node,
    hub: &str,
    status: &LeaseStatus,
    new: &NewLeaseMove,
) -> Result<(LeaseCause, String), LeaseError> {
    let chosen = handover::choose_target(status, hub, new);
    let (cause, target) = chosen.map_err(|error| LeaseError::Coded(error.code(), error.to_string()))?;
    let to = match target {
        handover::Target::Site(site) => Some(site),
        handover::Target::BestOf(sites) => {
            node.leases().first_with_workers(&*node.hubs().get(hub).await?, &sites, &status.lease.app).await
        }
    };
    to.map(|to| (cause, to)).ok_or_else(|| {
        let detail = format!(
            "{hub} stays at {}: no other site is eligible",
            describe_owner(status.lease.lease_owner())
        );
        LeaseError::Coded(&codes::LEASE_CANNOT_MOVE, detail)
    })
}

/// The catalog refuses the move if the lease has changed since `status` was read.
async fn move_from(
    node: &Node,
    caller: &Principal,
    hub: &str,
    status: LeaseStatus,
    new: NewLeaseMove,
) -> Result<LeaseMoved, LeaseError> {
    let (cause, to) = choose_site(node, hub, &status, &new).await?;
    let app_after = new.app.as_ref().unwrap_or(&status.lease.app).clone();
    let party = LeaseOwner { site: &to, app: &app_after };
    let mut found = handover::check_site_eligible(&status, party);
    // Skip querying the partitions if the move is already blocked or is forced.
    let preflight = if found.blockers.is_empty() && new.mode != MoveMode::Forced {
        let prospect =
            node.leases().handover_preflight(&node.hubs().get(hub).await?, &status.layout, party).await;
        handover::check_partitions(&prospect, &describe_owner(party), &mut found);
        // An idle hub passes those checks at any site, and would stop with its next instance.
        if !prospect.has_workers && authorize(caller, Action::Repair, Resource::Hub(hub)).is_err() {
            found.blockers.push(handover::Blocker::NoWorkerConnected(describe_owner(party)));
        }
        let (_, changes) = node.catalog().lease_and_changes(HubId(status.lease.hub)).await?;
        Some(lease_views::handover_preflight(&prospect, &changes))
    } else {
        None
    };
    let mut moved = LeaseMoved {
        schema: SCHEMA,
        from: status.lease.owner.clone(),
        to: to.clone(),
        app: app_after.clone(),
        allowed: found.blockers.is_empty(),
        blockers: found.blockers.iter().map(ToString::to_string).collect(),
        notes: found.notes,
        preflight,
        lease: lease_views::lease(&status.lease, hub),
        receipt: None,
    };
    if new.mode == MoveMode::DryRun {
        return Ok(moved);
    }
    if !moved.allowed && new.mode == MoveMode::Checked {
        let detail = format!("cannot move {hub} to {}: {}", describe_owner(party), moved.blockers.join("; "));
        return Err(LeaseError::Coded(&codes::LEASE_CANNOT_MOVE, detail));
    }
    // Audit every forced move: without the partition checks, there may be unknown blockers.
    if new.mode == MoveMode::Forced {
        let detail = format!("{} to {}", describe_owner(status.lease.lease_owner()), describe_owner(party));
        node.catalog()
            .record_audit_event(caller.name(), audit_event(AdminOp::ForceLease, hub, &detail))
            .await?;
    }
    let command = MoveLease {
        hub: status.lease.hub,
        version: status.lease.version,
        to,
        cause: cause.into(),
        by: requester(caller, new.by),
        operation: node.platform().fresh_id(),
        seconds_max: new.seconds_max.unwrap_or(SECONDS_MAX),
        epoch_known: 0,
        reason: handover::reason(new.mode).into(),
        app: new.app,
    };
    let (lease, receipt) = execute(node, caller, command).await?;
    moved.lease = lease_views::lease(&lease, hub);
    moved.receipt = receipt.as_ref().map(lease_views::receipt);
    Ok(moved)
}

/// The authenticated caller's name, or the claimed one if it has no credential.
fn requester(caller: &Principal, claimed: String) -> String {
    match caller {
        Principal::Local => claimed,
        Principal::Node(_) | Principal::Known(_) => caller.name().to_owned(),
    }
}

/// Starts a move and waits up to `http.wait_max`. There is no receipt if it is still in progress.
async fn execute(
    node: &Node,
    caller: &Principal,
    command: MoveLease,
) -> Result<(Lease, Option<LeaseChange>), LeaseError> {
    let (hub, operation) = (HubId(command.hub), command.operation.clone());
    let (to, app_wanted) = (command.to.clone(), command.app.clone());
    let begun = change(node, caller, Command::MoveLease(command)).await?;
    let ended = tokio::time::timeout(node.config().http.wait_max, until_ended(node, hub, &operation)).await;
    let Ok(ended) = ended else { return Ok((begun, None)) };
    let (lease, receipt) = ended?;
    match LeaseCause::try_from(receipt.cause) {
        Ok(LeaseCause::GivenUp | LeaseCause::Expired) => {
            let why = if receipt.cause() == LeaseCause::Expired {
                "the move timed out"
            } else {
                "the move was aborted"
            };
            let detail =
                format!("{why}; the owner is {}, epoch {}", describe_owner(lease.lease_owner()), lease.epoch);
            Err(LeaseError::Coded(&codes::LEASE_WENT_BACK, detail))
        }
        // Another move superseded this one and completed it with a different target.
        Ok(_) | Err(_)
            if receipt.to != to || app_wanted.as_ref().is_some_and(|app| receipt.to_app != *app) =>
        {
            let detail = format!(
                "the move ended at a different target; the owner is {}",
                describe_owner(lease.lease_owner())
            );
            Err(LeaseError::Coded(&codes::LEASE_WENT_BACK, detail))
        }
        Ok(_) | Err(_) => Ok((lease, Some(receipt))),
    }
}

async fn until_ended(node: &Node, hub: HubId, operation: &str) -> Result<(Lease, LeaseChange), LeaseError> {
    loop {
        let (lease, changes) = node.catalog().lease_and_changes(hub).await.map_err(|error| {
            let detail =
                format!("the move began before this error: {}", Unavailable::cause_in(&error.to_string()));
            LeaseError::Coded(&codes::OUTCOME_UNKNOWN, detail)
        })?;
        // Trust the lease rather than the receipt: it is read first and may predate the receipt.
        if lease.moving.as_ref().is_none_or(|moving| moving.operation != operation) {
            if let Some(receipt) = changes.into_iter().rfind(|change| change.operation == operation) {
                return Ok((lease, receipt));
            }
            let detail = format!(
                "another move superseded this one; the lease is at {}",
                describe_owner(lease.lease_owner())
            );
            return Err(LeaseError::Coded(&codes::LEASE_WENT_BACK, detail));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Aborts a move. The lease returns to its owner.
pub async fn abort(node: &Node, caller: &Principal, hub: &str) -> Result<Lease, LeaseError> {
    let LeaseStatus { lease, .. } = read_status(node, hub).await?;
    if lease.moving.is_none() {
        let detail =
            format!("{hub} has no move in progress: its owner is {}", describe_owner(lease.lease_owner()));
        return Err(LeaseError::Coded(&codes::LEASE_CANNOT_MOVE, detail));
    }
    let command = MoveLease {
        hub: lease.hub,
        version: lease.version,
        to: lease.owner,
        cause: LeaseCause::GivenUp.into(),
        ..MoveLease::default()
    };
    change(node, caller, Command::MoveLease(command)).await
}

/// Proposes a lease command, audited under the caller's name.
pub fn change<'a>(node: &'a Node, caller: &'a Principal, command: Command) -> Pending<'a, Lease> {
    Box::pin(async move { changed(node.catalog().change_lease(audited(caller.name(), command)).await?) })
}

/// Makes the claimant the owner of a hub, and waits until it is.
pub fn take_over(node: Arc<Node>, claim: Claim) -> Pending<'static, Lease> {
    Box::pin(async move {
        let status = LeaseStatus { here: claim.site.clone(), ..read_status(&node, &claim.hub).await? };
        let app = claim.new_app(&status.lease)?;
        let app_after = app.as_ref().unwrap_or(&status.lease.app).clone();
        // Without `to`, a change of app would keep the owner's site.
        let to = app.is_some().then(|| claim.site.clone());
        let new = NewLeaseMove { to, app, by: "makeprimary".to_owned(), ..NewLeaseMove::default() };
        let in_progress =
            || LeaseError::Coded(&codes::OUTCOME_UNKNOWN, "the move is still in progress".into());
        let failure = match move_from(&node, &claim.caller, &claim.hub, status, new).await {
            Ok(moved) if moved.receipt.is_none() => return Err(in_progress()),
            Ok(_) => LeaseError::Coded(
                &codes::OUTCOME_UNKNOWN,
                "the move completed, but its owner is unconfirmed".into(),
            ),
            // The claimant may be the owner already, or become it through another request.
            Err(failure) => failure,
        };
        let owned = until_owned(&node, &claim.hub, LeaseOwner { site: &claim.site, app: &app_after });
        tokio::time::timeout(node.config().http.wait_max, owned)
            .await
            .map_err(|_| in_progress())?
            .ok_or(failure)
    })
}

/// Waits for any move to `party`. Returns the lease if `party` is then known to hold it.
async fn until_owned(node: &Node, hub: &str, party: LeaseOwner<'_>) -> Option<Lease> {
    loop {
        let lease = read_status(node, hub).await.ok()?.lease;
        if lease.given().1 != party {
            return None;
        }
        if lease.moving.is_none() {
            return Some(lease);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Interprets the catalog's reply to a lease command.
fn changed(reply: Reply) -> Result<Lease, LeaseError> {
    let refusal = match reply {
        Reply::Lease(lease) => return Ok(lease),
        Reply::Refused(refusal) => refusal,
        Reply::Done(_)
        | Reply::Unchanged(_)
        | Reply::Removed(_)
        | Reply::Node(_)
        | Reply::Placement(_)
        | Reply::Noted => {
            return Err(LeaseError::Coded(
                &codes::OUTCOME_UNKNOWN,
                "the catalog returned an unexpected reply".into(),
            ));
        }
    };
    let code = match refusal {
        Refusal::NotFound => &codes::HUB_NOT_FOUND,
        Refusal::Deleted => &codes::HUB_DELETED,
        Refusal::LeaseChanged
        | Refusal::LeaseMoving
        | Refusal::LeaseThere
        | Refusal::SiteUnknown
        | Refusal::SiteDrained => &codes::LEASE_CANNOT_MOVE,
        Refusal::ReturnNotProposed => &codes::NOTHING_TO_APPROVE,
        Refusal::LeaseInvalid
        | Refusal::Exists
        | Refusal::NotDeleted
        | Refusal::Invalid
        | Refusal::NodeNotFound
        | Refusal::NodeRemoved
        | Refusal::NodeExists
        | Refusal::NodesFull
        | Refusal::ReportInvalid
        | Refusal::ReportOutdated
        | Refusal::ReportsFull
        | Refusal::NodeInUse
        | Refusal::NodeInvalid
        | Refusal::WitnessInvalid
        | Refusal::DomainInvalid
        | Refusal::PlacementMoved
        | Refusal::PlacementInvalid => &codes::BODY_INVALID,
        Refusal::NodesOlder
        | Refusal::Locked
        | Refusal::PlanOutdated
        | Refusal::NeedsApproval
        | Refusal::Linked
        | Refusal::BackupMissing
        | Refusal::BackupRequired
        | Refusal::ApprovedBySelf => barred(refusal),
    };
    Err(LeaseError::Coded(code, refusal.to_string()))
}
