//! Starts a lease move and waits for its outcome.
//!
//! The catalog leader drives the move, so it continues if this node stops.

use std::time::Duration;

use api::{LeaseMoved, MoveMode, NewLeaseMove, SCHEMA};
use engine::catalog::{Command, Lease, LeaseCause, LeaseChange, MoveLease, Party};
use engine::id::HubId;
use node::access::audited;
use node::cluster::leases::status::LeaseStatus;
use operations::admin::handover::{self, describe_owner};
use runtime::auth::Principal;
use runtime::observe::codes;

use super::convert;
use crate::App;
use crate::problem::Problem;

/// Default timeout of a move.
const SECONDS_MAX: u32 = 30;
/// Interval for polling the catalog during a move.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs the preflight checks and, unless it is a dry run, moves the lease.
pub(super) async fn move_lease(app: &App, hub: &str, new: NewLeaseMove) -> Result<LeaseMoved, Problem> {
    let status = app.api.sight_of_lease(hub.to_owned()).await?;
    let (cause, target) = handover::choose_target(&status, hub, &new)?;
    let to = match target {
        handover::Target::Site(site) => Some(site),
        handover::Target::BestOf(sites) => {
            app.api.first_with_workers(hub.to_owned(), sites, status.lease.app.clone()).await?
        }
    };
    let Some(to) = to else {
        let detail =
            format!("{hub} stays at {}: no other site is eligible", describe_owner(status.lease.party()));
        return Err(Problem::new(&codes::LEASE_CANNOT_MOVE, detail));
    };
    let app_after = new.app.as_ref().unwrap_or(&status.lease.app).clone();
    let party = Party { site: &to, app: &app_after };
    let mut found = handover::check_site_eligible(&status, party);
    // Skip querying the partitions if the move is already blocked or is forced.
    let preflight = if found.blockers.is_empty() && new.mode != MoveMode::Forced {
        let prospect = app.api.prospect(hub.to_owned(), (to.clone(), app_after.clone())).await?;
        handover::check_partitions(&prospect, &describe_owner(party), &mut found);
        let (_, changes) = app.node()?.lease_and_changes(HubId(status.lease.hub)).await?;
        Some(convert::prospect(&prospect, &changes))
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
        lease: convert::lease(&status.lease, hub),
        receipt: None,
    };
    if new.mode == MoveMode::DryRun {
        return Ok(moved);
    }
    if !moved.allowed && new.mode == MoveMode::Checked {
        let detail = format!("cannot move {hub} to {}: {}", describe_owner(party), moved.blockers.join("; "));
        return Err(Problem::new(&codes::LEASE_CANNOT_MOVE, detail));
    }
    // Audit every forced move: without the partition checks, there may be unknown blockers.
    if new.mode == MoveMode::Forced {
        app.note(
            "force-lease",
            hub,
            format!("{} to {}", describe_owner(status.lease.party()), describe_owner(party)),
        )
        .await?;
    }
    let command = MoveLease {
        hub: status.lease.hub,
        version: status.lease.version,
        to,
        cause: cause.into(),
        by: requester(app, new.by)?,
        operation: app.api.fresh_id(),
        seconds_max: new.seconds_max.unwrap_or(SECONDS_MAX),
        epoch_known: 0,
        reason: handover::reason(&status, new.mode).into(),
        app: new.app,
    };
    let (lease, receipt) = execute(app, command).await?;
    moved.lease = convert::lease(&lease, hub);
    moved.receipt = receipt.as_ref().map(convert::receipt);
    Ok(moved)
}

/// The authenticated caller's name, or the claimed one on an unauthenticated listener.
fn requester(app: &App, says: String) -> Result<String, Problem> {
    Ok(match app.caller()? {
        Principal::Local => says,
        proved @ (Principal::Node(_) | Principal::Known(_)) => proved.name().to_owned(),
    })
}

/// Starts a move and waits up to `http.wait_max`. There is no receipt if it is still in progress.
async fn execute(app: &App, command: MoveLease) -> Result<(Lease, Option<LeaseChange>), Problem> {
    let (hub, operation) = (HubId(command.hub), command.operation.clone());
    let (to, app_wanted) = (command.to.clone(), command.app.clone());
    let begun = change(app, Command::MoveLease(command)).await?;
    let ended = tokio::time::timeout(app.http.wait_max, until_ended(app, hub, &operation)).await;
    let Ok(ended) = ended else { return Ok((begun, None)) };
    let (lease, receipt) = ended.map_err(Problem::after_change)?;
    match LeaseCause::try_from(receipt.cause) {
        Ok(LeaseCause::GivenUp | LeaseCause::Expired) => {
            let why = if receipt.cause() == LeaseCause::Expired {
                "the move timed out"
            } else {
                "the move was aborted"
            };
            let detail =
                format!("{why}; the owner is {}, epoch {}", describe_owner(lease.party()), lease.epoch);
            Err(Problem::new(&codes::LEASE_WENT_BACK, detail))
        }
        // Another move superseded this one and completed it with a different target.
        Ok(_) | Err(_)
            if receipt.to != to || app_wanted.as_ref().is_some_and(|app| receipt.to_app != *app) =>
        {
            let detail = format!(
                "the move ended at a different target; the owner is {}",
                describe_owner(lease.party())
            );
            Err(Problem::new(&codes::LEASE_WENT_BACK, detail))
        }
        Ok(_) | Err(_) => Ok((lease, Some(receipt))),
    }
}

async fn until_ended(app: &App, hub: HubId, operation: &str) -> Result<(Lease, LeaseChange), Problem> {
    loop {
        let (lease, changes) = app.node()?.lease_and_changes(hub).await?;
        // Trust the lease rather than the receipt: it is read first and may predate the receipt.
        if lease.moving.as_ref().is_none_or(|moving| moving.operation != operation) {
            if let Some(receipt) = changes.into_iter().rfind(|change| change.operation == operation) {
                return Ok((lease, receipt));
            }
            let detail = format!(
                "another move superseded this one; the lease is at {}",
                describe_owner(lease.party())
            );
            return Err(Problem::new(&codes::LEASE_WENT_BACK, detail));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Aborts a move. The lease returns to its owner.
pub(super) async fn abort(app: &App, hub: &str, by: String) -> Result<Lease, Problem> {
    let LeaseStatus { lease, .. } = app.api.sight_of_lease(hub.to_owned()).await?;
    if lease.moving.is_none() {
        let detail = format!("{hub} has no move in progress: its owner is {}", describe_owner(lease.party()));
        return Err(Problem::new(&codes::LEASE_CANNOT_MOVE, detail));
    }
    let command = MoveLease {
        hub: lease.hub,
        version: lease.version,
        to: lease.owner,
        cause: LeaseCause::GivenUp.into(),
        by,
        ..MoveLease::default()
    };
    change(app, Command::MoveLease(command)).await
}

/// Proposes a lease command, audited under the caller's name.
pub(super) async fn change(app: &App, command: Command) -> Result<Lease, Problem> {
    app.api.change_lease(audited(app.caller()?.name(), command)).await
}

/// Moves a hub to this node's site and waits for completion.
pub(crate) async fn take_over(app: &App, hub: &str, by: &str) -> Result<(), Problem> {
    let new = NewLeaseMove { by: by.to_owned(), ..NewLeaseMove::default() };
    let unended = || Problem::new(&codes::OUTCOME_UNKNOWN, "the move is still in progress");
    let failed = match move_lease(app, hub, new).await {
        Ok(moved) if moved.receipt.is_some() => return Ok(()),
        Ok(_) => return Err(unended()),
        Err(failed) => failed,
    };
    // The hub may already be here, or another request may be moving it here.
    match tokio::time::timeout(app.http.wait_max, arrives(app, hub)).await {
        Ok(Ok(true)) => Ok(()),
        Ok(Ok(false) | Err(_)) => Err(failed),
        Err(_) => Err(unended()),
    }
}

/// Waits for a move to this node's site. Returns whether the site then owns the hub.
async fn arrives(app: &App, hub: &str) -> Result<bool, Problem> {
    loop {
        let LeaseStatus { lease, here, .. } = app.api.sight_of_lease(hub.to_owned()).await?;
        match &lease.moving {
            Some(moving) if moving.to == here => tokio::time::sleep(POLL_INTERVAL).await,
            Some(_) => return Ok(false),
            None => return Ok(lease.owner == here),
        }
    }
}
