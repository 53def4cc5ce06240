//! Validates lease moves, including those that supersede a move in progress.

use std::time::Duration;

use super::command::MoveLease;
use super::record::{Lease, LeaseMove, LeaseOwner};
use crate::catalog::{Refusal, nodes};
use crate::partition::feed::command::LeaseCause;
use crate::time::Timestamp;

/// Size limit of the requester's name.
const BY_BYTES_MAX: usize = 256;
/// A reported epoch above this is implausible.
const EPOCH_KNOWN_MAX: u64 = 1 << 62;

/// The move that a command starts, superseding any move in progress.
pub(super) fn next_move(
    before: Option<LeaseMove>,
    (command, app): (&MoveLease, String),
    (epoch, at): (u64, Timestamp),
) -> LeaseMove {
    let seconds = Duration::from_secs(command.seconds_max.into());
    let began = before.as_ref().map_or_else(|| at.into(), |before| before.began);
    match before {
        // Keep the target, with an epoch that every partition accepts.
        Some(before) if command.cause() == LeaseCause::Renewed => LeaseMove { epoch, ..before },
        before => LeaseMove {
            epoch,
            to: command.to.clone(),
            app,
            cause: command.cause,
            reason: command.reason,
            by: command.by.clone(),
            operation: before
                .filter(|_| command.operation.is_empty())
                .map_or_else(|| command.operation.clone(), |before| before.operation),
            began,
            expires: (command.seconds_max > 0).then(|| at.plus(seconds).into()),
        },
    }
}

/// The app named by the command, or else the current one.
pub(super) fn app(lease: &Lease, command: &MoveLease) -> String {
    let same = match command.cause() {
        LeaseCause::GivenUp | LeaseCause::Expired => lease.lease_owner().app,
        LeaseCause::Created
        | LeaseCause::HandOver
        | LeaseCause::TakeOver
        | LeaseCause::Release
        | LeaseCause::Failover
        | LeaseCause::FailBack
        | LeaseCause::Renewed => lease.given().1.app,
    };
    command.app.as_deref().unwrap_or(same).to_owned()
}

/// Why the lease's current state forbids this move, if it does.
pub(super) fn cannot_move(
    lease: &Lease,
    (command, app): (&MoveLease, &str),
    at: Timestamp,
) -> Option<Refusal> {
    use LeaseCause::{Created, Expired, FailBack, Failover, GivenUp, HandOver, Release, Renewed, TakeOver};
    let to_owner = LeaseOwner { site: &command.to, app } == lease.lease_owner();
    let is_over = |moving: &LeaseMove| moving.expires.is_some_and(|expires| Timestamp::from(expires) <= at);
    let (is_allowed, refusal) = match (&lease.moving, LeaseCause::try_from(command.cause).unwrap_or(Created))
    {
        (None, HandOver | TakeOver | Release | FailBack | Failover) => (!to_owner, Refusal::LeaseThere),
        (None, Renewed) => (to_owner, Refusal::LeaseInvalid),
        (None, GivenUp | Expired) => (false, Refusal::LeaseChanged),
        (Some(_), HandOver | TakeOver | Release | FailBack) => (false, Refusal::LeaseMoving),
        (Some(moving), Failover) => (command.to != moving.to, Refusal::LeaseThere),
        (Some(_), GivenUp) => (to_owner && lease.is_leaving(), Refusal::LeaseMoving),
        (Some(moving), Expired) => (to_owner && lease.is_leaving() && is_over(moving), Refusal::LeaseMoving),
        (Some(moving), Renewed) => {
            (command.to == moving.to && command.epoch_known >= moving.epoch, Refusal::LeaseMoving)
        }
        (_, Created) => (false, Refusal::LeaseInvalid),
    };
    (!is_allowed).then_some(refusal)
}

/// Whether a move targets a drained site. A lease that is there, or moving back there, may stay.
pub(super) fn targets_drained_site(lease: &Lease, command: &MoveLease) -> bool {
    use LeaseCause::{Created, Expired, FailBack, Failover, GivenUp, HandOver, Release, Renewed, TakeOver};
    let is_redelivered = match command.cause() {
        HandOver | TakeOver | Release | FailBack | Failover => command.to != lease.owner,
        Created | GivenUp | Expired | Renewed => false,
    };
    is_redelivered && lease.policy.drained.contains(&command.to)
}

/// Why the command is invalid for any lease, if it is.
pub(super) fn complaint(command: &MoveLease) -> Option<Refusal> {
    let is_allowed = is_text(&command.by)
        && command.app.as_deref().is_none_or(is_app)
        && (command.operation.is_empty() || nodes::is_node_name(&command.operation))
        && command.epoch_known <= EPOCH_KNOWN_MAX;
    (!is_allowed).then_some(Refusal::LeaseInvalid)
}

/// A valid name, or empty for any app.
pub(in crate::catalog) fn is_app(app: &str) -> bool {
    app.is_empty() || nodes::is_node_name(app)
}

pub(super) fn is_text(text: &str) -> bool {
    text.len() <= BY_BYTES_MAX && !text.chars().any(char::is_control)
}
