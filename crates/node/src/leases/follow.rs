//! Decides when a hub fails over because its owner site has no workers. No I/O and no clocks.
//!
//! The timer starts at the first poll that finds no worker, and restarts with each epoch and catalog leader, so a
//! hub moves late rather than needlessly. A wrong decision costs a move but no data: epochs fence the old owner.
//! `follow_driver` and the simulator supply the polls.

use std::cmp::Reverse;
use std::time::Duration;

use engine::catalog::{Lease, LeaseChange, MoveLease, MoveReason, NoteWorker, returns_of_lease};
use engine::partition::feed::command::LeaseCause;
use engine::time::Timestamp;
use partition::dispatch::WorkerPresence;
use partition::mutants;

use super::steps;

/// The flap budget: failovers for lack of workers, per hub and [`BUDGET_WINDOW`].
pub const MOVES_MAX: usize = 6;
/// The sliding window of the flap budget.
pub const BUDGET_WINDOW: Duration = Duration::from_secs(3_600);
/// A standby must have been connected for half the failure timeout, or this long. Otherwise a deployment to all
/// sites at once would give the hub to the fastest, and a crash loop could attract it.
const SETTLE_MAX: Duration = Duration::from_secs(5);

/// One poll of a hub's workers, which every reachable node of the owner site has answered.
#[derive(Debug, Clone, Copy)]
pub struct Poll<'a> {
    /// The answers of all nodes.
    pub observations: &'a [WorkerPresence],
    /// The live sites that have a node able to lead.
    pub sites: &'a [&'a str],
    /// The hub's failure timeout.
    pub timeout: Duration,
    /// Monotonic time.
    pub now: Duration,
    /// Wall-clock time.
    pub at: Timestamp,
}

/// The outcome of a poll.
#[derive(Debug, PartialEq, Eq)]
pub enum Finding {
    /// Nothing to do.
    Steady,
    /// The catalog's record of the owner's workers is out of date.
    Record(NoteWorker),
    /// The owner has had no worker for the failure timeout. [`fail_over`] decides what follows.
    NoWorkers,
}

/// Why a hub stays at an owner that has no workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hold {
    /// No other site that could own the hub has a worker.
    NoStandby,
    /// The hub does not follow its workers.
    Disabled,
    /// Failover is paused.
    Paused,
    /// An operator forced the hub here, and no worker has arrived yet.
    Forced,
    /// The standby workers belong to other apps.
    OtherApp,
    /// The standby sites are drained.
    Drained,
    /// The flap budget, or the daily limit of returns to the preferred site, is used up.
    Budget,
}

/// Tracks the workers of one hub's owner.
#[derive(Debug, Default)]
pub struct OwnerWatch {
    epoch: u64,
    /// The time of the previous poll in this epoch.
    polled: Option<Duration>,
    absent_since: Option<Duration>,
    /// The app of the last worker seen in this epoch.
    last_app: Option<String>,
}

impl OwnerWatch {
    /// Takes in a poll.
    pub fn observe(&mut self, lease: &Lease, poll: &Poll<'_>) -> Finding {
        if lease.moving.is_some() || lease.version == 0 {
            return Finding::Steady;
        }
        if self.epoch != lease.epoch {
            *self = Self { epoch: lease.epoch, ..Self::default() };
        }
        let worker = self.latest_worker(lease, poll);
        self.polled = Some(poll.now);
        if let Some(worker) = worker {
            self.last_app = Some(worker.app.clone());
            if !mutants::active("worker-absences-add-up") {
                self.absent_since = None;
            }
        }
        let has_no_workers = worker.is_none_or(|worker| !worker.is_connected)
            && *self.absent_since.get_or_insert(poll.now) + poll.timeout <= poll.now;
        match &self.last_app {
            Some(app) if lease.awaits_worker || lease.last_worker_app.as_ref() != Some(app) => {
                Finding::Record(NoteWorker { hub: lease.hub, epoch: lease.epoch, app: app.clone() })
            }
            _ if has_no_workers => Finding::NoWorkers,
            _ => Finding::Steady,
        }
    }

    /// A connected worker of the owner, or else the last that left since the previous poll or the grant.
    fn latest_worker<'a>(&self, lease: &Lease, poll: &Poll<'a>) -> Option<&'a WorkerPresence> {
        let unobserved =
            self.polled.map_or_else(|| poll.at.since(lease.since.into()), |at| poll.now.saturating_sub(at));
        let is_owner =
            |it: &&WorkerPresence| it.site == lease.owner && (lease.app.is_empty() || it.app == lease.app);
        let owners = || poll.observations.iter().filter(is_owner);
        // The recorded app stays while it is connected, so that two apps cause no stream of catalog writes.
        let connected = owners()
            .filter(|it| it.is_connected)
            .max_by_key(|it| (lease.last_worker_app.as_ref() == Some(&it.app), it.age));
        connected.or_else(|| owners().filter(|it| it.age <= unobserved).min_by_key(|it| it.age))
    }
}

/// The move that takes a deserted hub to a standby. `changes` are the lease's receipts.
pub fn fail_over(lease: &Lease, changes: &[LeaseChange], poll: &Poll<'_>) -> Result<MoveLease, Hold> {
    let settle = SETTLE_MAX.min(poll.timeout / 2);
    let settled = poll.observations.iter().filter(|it| it.is_connected && it.age >= settle);
    let workers = settled.map(|it| (it.site.as_str(), it.app.as_str()));
    let to = choose_standby(lease, changes, workers, poll.sites, poll.at)?;
    let command = steps::send(lease, to.to_owned(), LeaseCause::Failover, 0);
    Ok(MoveLease { reason: MoveReason::NoWorkers.into(), ..command })
}

/// Chooses among connected workers, given as site and app: the preferred site, or else the first by name.
pub fn choose_standby<'a>(
    lease: &Lease,
    changes: &[LeaseChange],
    workers: impl Iterator<Item = (&'a str, &'a str)>,
    sites: &[&str],
    at: Timestamp,
) -> Result<&'a str, Hold> {
    let policy = &lease.policy;
    let is_preferred = |site: &str| policy.preferred.as_deref() == Some(site);
    let mut left: Vec<_> = workers.collect();
    let mut keep = |hold, passes: &dyn Fn(&str, &str) -> bool| {
        left.retain(|(site, app)| passes(site, app));
        if left.is_empty() { Err(hold) } else { Ok(()) }
    };
    keep(Hold::NoStandby, &|site, _| {
        site != lease.owner && sites.contains(&site) && !lease.is_every_sites()
    })?;
    keep(Hold::Disabled, &|_, _| policy.follow_workers())?;
    keep(Hold::Paused, &|_, _| policy.fails_over(at))?;
    keep(Hold::Forced, &|_, _| !lease.awaits_worker)?;
    keep(Hold::OtherApp, &|_, app| {
        lease.standby_app().is_none_or(|wanted| wanted == app) || mutants::active("lease-follows-any-app")
    })?;
    keep(Hold::Drained, &|site, _| policy.drained.iter().all(|drained| drained != site))?;
    let recent = changes.iter().filter(|change| {
        change.reason() == MoveReason::NoWorkers && Timestamp::from(change.ended).plus(BUDGET_WINDOW) > at
    });
    let has_budget = recent.count() < MOVES_MAX || mutants::active("flap-budget-ignored");
    keep(Hold::Budget, &|site, _| {
        let limit = policy.fail_back.as_ref().filter(|_| is_preferred(site));
        has_budget && limit.is_none_or(|limit| returns_of_lease(changes, site, at) < limit.returns_max)
    })?;
    let sites = left.into_iter().map(|(site, _)| site);
    sites.max_by_key(|site| (is_preferred(site), Reverse(*site))).ok_or(Hold::NoStandby)
}

#[cfg(test)]
mod tests {
    use engine::catalog::{FailBack, LeasePolicy};

    use super::*;

    fn lease() -> Lease {
        let policy = LeasePolicy { follow_workers: Some(true), ..LeasePolicy::default() };
        Lease { owner: "west".to_owned(), policy, ..Lease::default() }
    }

    fn choose(lease: &Lease, changes: &[LeaseChange]) -> Result<&'static str, Hold> {
        let workers = [("a-witness", "shop"), ("east", "shop"), ("south", "")];
        choose_standby(lease, changes, workers.into_iter(), &["west", "east", "south"], Timestamp::ZERO)
    }

    #[test]
    fn policy_and_identity_decide_the_standby_or_name_the_hold() {
        let with = |change: fn(&mut Lease)| {
            let mut lease = lease();
            change(&mut lease);
            choose(&lease, &[])
        };
        assert_eq!(with(|_| ()), Ok("east"));
        assert_eq!(with(|it| it.policy.preferred = Some("south".into())), Ok("south"));
        assert_eq!(with(|it| it.last_worker_app = Some(String::new())), Ok("south"));
        assert_eq!(
            with(|it| (it.app, it.last_worker_app) = ("shop".into(), Some(String::new()))),
            Ok("east")
        );
        assert_eq!(with(|it| it.app = "mail".into()), Err(Hold::OtherApp));
        assert_eq!(with(|it| it.policy.follow_workers = None), Err(Hold::Disabled));
        assert_eq!(with(|it| it.awaits_worker = true), Err(Hold::Forced));
        assert_eq!(with(|it| it.policy.drained = vec!["east".into(), "south".into()]), Err(Hold::Drained));
    }

    #[test]
    fn returns_to_the_preferred_site_share_the_failback_limit() {
        let mut lease = lease();
        lease.policy.preferred = Some("east".into());
        lease.policy.fail_back = Some(FailBack { returns_max: 1, ..FailBack::default() });
        let reason = MoveReason::NoWorkers.into();
        let moves = vec![LeaseChange { to: "east".into(), reason, ..LeaseChange::default() }; MOVES_MAX];
        assert_eq!(choose(&lease, &[]), Ok("east"));
        assert_eq!(choose(&lease, &moves[..1]), Ok("south"));
        assert_eq!(choose(&lease, &moves), Err(Hold::Budget));
    }
}
