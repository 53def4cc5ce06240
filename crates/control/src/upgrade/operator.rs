//! The transitions of an upgrade that an operator requests.

use engine::catalog::upgrade::{Phase, Progress, Upgrade};
use engine::time::Timestamp;

use super::{enter, enter_phase};

/// An operator's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// Stop no further process.
    Pause,
    /// Continue with a new deadline.
    Resume,
    /// Continue with a new deadline, and still count the failures so far.
    Reassess,
    /// Let a service's new version pass without having done any work.
    AllowIdle,
    /// Return all members to their previous version.
    Rollback,
    /// End without waiting for the members.
    Abort,
    /// Give up the possibility to roll Outlast back.
    Finalize,
}

/// The upgrade that a request without a target applies to, or the candidates if that would be a guess.
pub fn implied_target(upgrades: &[Upgrade], request: Request) -> Result<&Upgrade, Vec<&Upgrade>> {
    if let Some(active) = upgrades.iter().find(|it| it.is_active()) {
        return Ok(active);
    }
    let last = upgrades.last().ok_or_else(Vec::new)?;
    let is_completed = |it: &Upgrade| it.progress.phase() == Phase::Completed;
    let is_candidate = |it: &&Upgrade| {
        let is_replaced = upgrades.iter().any(|later| later.id > it.id && later.service == it.service);
        match request {
            Request::Rollback => it.holds_version() || (is_completed(it) && !it.is_cluster() && !is_replaced),
            Request::Abort => it.holds_version(),
            Request::Pause | Request::Resume | Request::Reassess | Request::AllowIdle | Request::Finalize => {
                false
            }
        }
    };
    let candidates: Vec<&Upgrade> = upgrades.iter().filter(is_candidate).collect();
    if candidates.iter().all(|it| it.id == last.id) { Ok(last) } else { Err(candidates) }
}

/// The state after a request of the caller `by`, or why it does not apply. Repeating a request changes nothing.
pub fn apply_request(
    upgrade: &Upgrade,
    request: Request,
    by: &str,
    now: Timestamp,
) -> Result<Progress, &'static str> {
    let mut next = upgrade.progress.clone();
    match (request, next.phase()) {
        (Request::Rollback, Phase::RolledBack)
        | (Request::Abort, Phase::Aborted)
        | (Request::Finalize, Phase::Completed) => {}
        (Request::Pause, Phase::Upgrading | Phase::RollingBack) => {
            if !next.paused {
                (next.paused, next.waiting) = (true, format!("requested by {by}"));
            }
        }
        (Request::Resume, Phase::Upgrading) | (Request::Resume | Request::Rollback, Phase::RollingBack) => {
            if next.paused {
                enter(&mut next, upgrade.progress.stage(), now);
                (next.paused, next.attempt) = (false, now.into());
            }
        }
        (Request::Reassess, Phase::Upgrading | Phase::RollingBack) => {
            enter(&mut next, upgrade.progress.stage(), now);
            next.paused = false;
        }
        (Request::AllowIdle, Phase::Upgrading | Phase::RollingBack) => next.needs_work = false,
        (Request::Rollback, Phase::Completed) if upgrade.is_cluster() => {
            return Err("was finalized and can no longer be rolled back");
        }
        (Request::Rollback, Phase::Upgrading | Phase::AwaitingFinalize | Phase::Completed)
        | (Request::Abort, Phase::Upgrading | Phase::RollingBack | Phase::AwaitingFinalize) => {
            enter_phase(
                &mut next,
                if request == Request::Abort { Phase::Aborted } else { Phase::RollingBack },
                now,
            );
            next.failure = format!("requested by {by}");
        }
        (Request::Finalize, Phase::AwaitingFinalize) => enter_phase(&mut next, Phase::Completed, now),
        (Request::Finalize, Phase::Upgrading | Phase::RollingBack) => return Err("is still in progress"),
        (_, Phase::AwaitingFinalize) => return Err("has reached every node; finalize it or roll it back"),
        (_, Phase::Completed | Phase::RolledBack | Phase::Aborted) => return Err("has already ended"),
    }
    Ok(next)
}
