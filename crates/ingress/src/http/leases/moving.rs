//! Begins a move of a lease and waits until it has ended, so that whoever asks is told what came of it.
//!
//! Not here: the steps in between, which whoever leads the catalog takes (`server::node::cluster`): if this
//! node stops, the move goes on.

use std::time::Duration;

use engine::catalog::{Command, Lease, LeaseCause, LeaseChange, MoveLease, Party};
use engine::id::HubId;
use serde::{Deserialize, Serialize};
use server::auth::Principal;
use server::node::access::audited;
use server::node::cluster::leases::status::LeaseStatus;
use server::observe::codes;
use utoipa::ToSchema;

use super::super::App;
use super::super::model::{SCHEMA, whole_number};
use super::super::problem::Problem;
use super::plan::{judge, named, plan, successors};
use super::{LeaseMoved, shaped};

/// After which time a move goes back, where nobody says.
const SECONDS_MAX: u32 = 30;
/// How often the catalog is asked whether a move has ended.
const LOOK_AFTER: Duration = Duration::from_millis(50);

/// What is to become of a lease.
#[derive(Debug, Clone, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct NewLeaseMove {
    /// The site. Absent: with `release`, one that can have it; with `app`, where it is; else that of the node
    /// that is asked.
    pub to: Option<String>,
    /// The app whose workers are given work from then on, as their credentials say; empty: every app's.
    /// Absent: it stays the same.
    #[schema(max_length = 64, pattern = "^[A-Za-z0-9._-]*$")]
    pub app: Option<String>,
    /// The owner is to have it no more, whoever has it then.
    pub release: bool,
    /// It is refused unless this site owns it, in every mode. Absent: whichever does.
    pub from: Option<String>,
    /// Who wants it.
    #[schema(max_length = 256)]
    pub by: String,
    /// After so many seconds it goes back; 30 where absent.
    #[schema(minimum = 1, maximum = 3600)]
    #[serde(default, deserialize_with = "whole_number")]
    pub seconds_max: Option<u32>,
    /// What to do about what speaks against it.
    pub mode: MoveMode,
}

/// What to do about what speaks against a move.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MoveMode {
    /// Refuse.
    #[default]
    Checked,
    /// Move all the same.
    Forced,
    /// Change nothing either way, only say what would be.
    DryRun,
}

/// Moves a lease, or says what a move would be.
pub(super) async fn move_lease(app: &App, hub: &str, new: NewLeaseMove) -> Result<LeaseMoved, Problem> {
    let sight = app.backend.sight_of_lease(hub.to_owned()).await?;
    if let Some(from) = new.from.as_ref().filter(|from| **from != sight.lease.owner) {
        let detail = format!("{hub} is not at site {from:?}: its owner is {}", named(sight.lease.party()));
        return Err(Problem::new(&codes::LEASE_CANNOT_MOVE, detail));
    }
    let (cause, to) = match (new.to, new.release) {
        (Some(to), false) => (LeaseCause::HandOver, Some(to)),
        (None, false) if new.app.is_some() => (LeaseCause::HandOver, Some(sight.lease.owner.clone())),
        (None, false) => (LeaseCause::TakeOver, Some(sight.here.clone())),
        (None, true) => (LeaseCause::Release, successor(app, hub, &sight).await?),
        (Some(_), true) => {
            return Err(Problem::new(&codes::BODY_INVALID, "`to` and `release` contradict each other"));
        }
    };
    let Some(to) = to else {
        let detail = format!("{hub} stays at {}: no other site can have it", named(sight.lease.party()));
        return Err(Problem::new(&codes::LEASE_CANNOT_MOVE, detail));
    };
    let app_after = new.app.as_ref().unwrap_or(&sight.lease.app).clone();
    let party = Party { site: &to, app: &app_after };
    let mut found = plan(&sight, party);
    // Where nobody is there, partitions need not be asked.
    let prospect = if found.against.is_empty() && new.mode != MoveMode::Forced {
        let prospect = app.backend.prospect(hub.to_owned(), (to.clone(), app_after.clone())).await?;
        judge(&prospect, &named(party), &mut found);
        let (_, changes) = app.backend.lease_and_changes(HubId(sight.lease.hub)).await?;
        Some(shaped::prospect(&prospect, &changes))
    } else {
        None
    };
    let mut moved = LeaseMoved {
        schema: SCHEMA,
        from: sight.lease.owner.clone(),
        to: to.clone(),
        app: app_after.clone(),
        go: found.against.is_empty(),
        against: found.against,
        notes: found.notes,
        prospect,
        lease: shaped::lease(&sight.lease, hub),
        receipt: None,
    };
    if new.mode == MoveMode::DryRun {
        return Ok(moved);
    }
    if !moved.go && new.mode == MoveMode::Checked {
        let detail = format!("{hub} does not go to {}: {}", named(party), moved.against.join("; "));
        return Err(Problem::new(&codes::LEASE_CANNOT_MOVE, detail));
    }
    // Partitions have not been asked then, so more may speak against it than is known.
    if new.mode == MoveMode::Forced {
        app.note("force-lease", hub, format!("{} to {}", named(sight.lease.party()), named(party))).await?;
    }
    let command = MoveLease {
        hub: sight.lease.hub,
        version: sight.lease.version,
        to,
        cause: cause.into(),
        by: said_by(app, new.by)?,
        operation: app.backend.fresh_id(),
        seconds_max: new.seconds_max.unwrap_or(SECONDS_MAX),
        epoch_known: 0,
        app: new.app,
    };
    let (lease, receipt) = carry_out(app, command).await?;
    moved.lease = shaped::lease(&lease, hub);
    moved.receipt = receipt.as_ref().map(shaped::receipt);
    Ok(moved)
}

/// Where a lease goes that is released: to a site with workers, if one of those that can have it has some.
async fn successor(app: &App, hub: &str, sight: &LeaseStatus) -> Result<Option<String>, Problem> {
    app.backend.first_with_workers(hub.to_owned(), successors(sight), sight.lease.app.clone()).await
}

/// Who asks: as was proved, or as he says where no proof is asked for.
fn said_by(app: &App, says: String) -> Result<String, Problem> {
    Ok(match app.caller()? {
        Principal::Local => says,
        proved @ (Principal::Node(_) | Principal::Known(_)) => proved.name().to_owned(),
    })
}

/// Begins a move and waits for its end, for as long as a request may wait: no receipt, if it goes on then.
async fn carry_out(app: &App, command: MoveLease) -> Result<(Lease, Option<LeaseChange>), Problem> {
    let (hub, operation) = (HubId(command.hub), command.operation.clone());
    let (to, app_wanted) = (command.to.clone(), command.app.clone());
    let begun = change(app, Command::MoveLease(command)).await?;
    let ended = tokio::time::timeout(app.http.wait_max, until_ended(app, hub, &operation)).await;
    let Ok(ended) = ended else { return Ok((begun, None)) };
    let (lease, receipt) = ended.map_err(Problem::after_change)?;
    match LeaseCause::try_from(receipt.cause) {
        Ok(LeaseCause::GivenUp | LeaseCause::Expired) => {
            let why =
                if receipt.cause() == LeaseCause::Expired { "it took too long" } else { "it was given up" };
            let detail = format!("{why}; the owner is {}, epoch {}", named(lease.party()), lease.epoch);
            Err(Problem::new(&codes::LEASE_WENT_BACK, detail))
        }
        // A move that takes the place of another ends what that had begun.
        Ok(_) | Err(_)
            if receipt.to != to || app_wanted.as_ref().is_some_and(|app| receipt.to_app != *app) =>
        {
            let detail = format!("it was lost on the way; the owner is {}", named(lease.party()));
            Err(Problem::new(&codes::LEASE_WENT_BACK, detail))
        }
        Ok(_) | Err(_) => Ok((lease, Some(receipt))),
    }
}

async fn until_ended(app: &App, hub: HubId, operation: &str) -> Result<(Lease, LeaseChange), Problem> {
    loop {
        let (lease, changes) = app.backend.lease_and_changes(hub).await?;
        // The lease decides: it is read first, so beside a receipt it may still be the one from before.
        if lease.moving.as_ref().is_none_or(|moving| moving.operation != operation) {
            if let Some(receipt) = changes.into_iter().rfind(|change| change.operation == operation) {
                return Ok((lease, receipt));
            }
            let detail = format!("another move took its place; the lease is at {}", named(lease.party()));
            return Err(Problem::new(&codes::LEASE_WENT_BACK, detail));
        }
        tokio::time::sleep(LOOK_AFTER).await;
    }
}

/// Gives a move up: the lease goes back to its owner.
pub(super) async fn give_up(app: &App, hub: &str, by: String) -> Result<Lease, Problem> {
    let LeaseStatus { lease, .. } = app.backend.sight_of_lease(hub.to_owned()).await?;
    if lease.moving.is_none() {
        let detail = format!("{hub} is not on its way: its owner is {}", named(lease.party()));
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

/// Changes what the catalog says, under the name of who asks.
pub(super) async fn change(app: &App, command: Command) -> Result<Lease, Problem> {
    app.backend.change_lease(audited(app.caller()?.name(), command)).await
}

/// Brings a hub to the site of this node, and answers when it is there.
pub(in super::super) async fn take_over(app: &App, hub: &str, by: &str) -> Result<(), Problem> {
    let new = NewLeaseMove { by: by.to_owned(), ..NewLeaseMove::default() };
    let unended = || Problem::new(&codes::OUTCOME_UNKNOWN, "it is still on its way");
    let failed = match move_lease(app, hub, new).await {
        Ok(moved) if moved.receipt.is_some() => return Ok(()),
        Ok(_) => return Err(unended()),
        Err(failed) => failed,
    };
    // It may have been here, or come by the move of somebody else.
    match tokio::time::timeout(app.http.wait_max, arrives(app, hub)).await {
        Ok(Ok(true)) => Ok(()),
        Ok(Ok(false) | Err(_)) => Err(failed),
        Err(_) => Err(unended()),
    }
}

/// Waits while a hub is on its way to the site of this node; whether it is there then.
async fn arrives(app: &App, hub: &str) -> Result<bool, Problem> {
    loop {
        let LeaseStatus { lease, here, .. } = app.backend.sight_of_lease(hub.to_owned()).await?;
        match &lease.moving {
            Some(moving) if moving.to == here => tokio::time::sleep(LOOK_AFTER).await,
            Some(_) => return Ok(false),
            None => return Ok(lease.owner == here),
        }
    }
}
