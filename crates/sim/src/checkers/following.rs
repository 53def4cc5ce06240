//! NoNeedlessFailover and LeaseFollowsWorkers: a hub leaves an owner without workers only if it may, and then soon.
//!
//! Both are judged from the workers' true state, not from polls or from what the catalog recorded about them.

use std::time::Duration;

use engine::catalog::{Lease, MoveReason};
use engine::time::Timestamp;
use node::leases::follow::{BUDGET_WINDOW, MOVES_MAX};

use crate::violation::{Violation, require};

/// Time beyond the failure timeout for a few polls.
const SLACK: Duration = Duration::from_secs(2);

/// A connected worker's site, app and time of connection.
type Connected = (&'static str, &'static str, Duration);

#[derive(Debug, Default)]
pub(crate) struct Following {
    timeout: Duration,
    connected: Vec<Connected>,
    /// When the owner last had a worker, or received the lease.
    served_at: Duration,
    /// The apps of the last workers that any owner had.
    last_apps: Vec<&'static str>,
    is_forced: bool,
    failovers: Vec<Duration>,
    /// The last time at which a fault or a rule excused the hub from moving.
    excused_at: Duration,
}

impl Following {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, ..Self::default() }
    }

    /// Restarts the deadline after a fault or a change of policy.
    pub(crate) fn excuse(&mut self, now: Duration) {
        self.excused_at = now;
    }

    pub(crate) fn on_granted(&mut self, reason: MoveReason, now: Duration) {
        (self.served_at, self.is_forced) = (now, reason == MoveReason::Forced);
        self.failovers.extend((reason == MoveReason::NoWorkers).then_some(now));
    }

    pub(crate) fn on_workers(
        &mut self,
        lease: &Lease,
        connected: impl Iterator<Item = Connected>,
        now: Duration,
    ) -> Result<(), Violation> {
        self.connected = connected.collect();
        let at_owner = self.connected.iter().filter(|it| it.0 == lease.owner).map(|it| it.1);
        let apps: Vec<_> = at_owner.filter(|app| lease.app.is_empty() || lease.app == *app).collect();
        if lease.moving.is_none() && !apps.is_empty() {
            (self.served_at, self.last_apps, self.is_forced) = (now, apps, false);
        }
        // Of two apps that left together, either may count as the last.
        if self.objection(lease, now).is_some() || self.last_apps.len() > 1 {
            self.excused_at = now;
        }
        let Some(&(site, _, since)) = self.standbys(lease).min_by_key(|it| it.2) else { return Ok(()) };
        let due = since.max(self.served_at).max(self.excused_at) + self.timeout + SLACK;
        require(now <= due, "LeaseFollowsWorkers", || format!("{site} should have taken over by {due:?}"))
    }

    pub(crate) fn on_failover(&self, lease: &Lease, to: &str, now: Duration) -> Result<(), Violation> {
        let objection = self
            .objection(lease, now)
            .or((now < self.served_at + self.timeout).then_some("the owner had a worker within the timeout"))
            .or(self.standbys(lease).all(|it| it.0 != to).then_some("it has no eligible worker"));
        require(objection.is_none(), "NoNeedlessFailover", || {
            format!("failover to {to} although {}", objection.unwrap_or_default())
        })
    }

    fn objection(&self, lease: &Lease, now: Duration) -> Option<&'static str> {
        let recent = self.failovers.iter().filter(|at| **at + BUDGET_WINDOW > now).count();
        let objections = [
            (lease.moving.is_some(), "a move is in progress"),
            (lease.policy.follow_workers != Some(true), "the hub has opted out"),
            (!lease.policy.fails_over(Timestamp::ZERO.plus(now)), "failover is paused"),
            (self.is_forced, "the last move was forced"),
            (recent >= MOVES_MAX, "the flap budget is used up"),
        ];
        objections.into_iter().find_map(|(applies, why)| applies.then_some(why))
    }

    fn standbys(&self, lease: &Lease) -> impl Iterator<Item = &Connected> {
        self.connected.iter().filter(move |(site, app, _)| {
            let is_same_app = match lease.app.as_str() {
                "" => self.last_apps.is_empty() || self.last_apps.contains(app),
                pinned => pinned == *app,
            };
            is_same_app && *site != lease.owner && lease.policy.drained.iter().all(|it| it != site)
        })
    }
}
