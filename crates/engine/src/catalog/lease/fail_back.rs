//! Decides on automatic failback to a hub's preferred site: the policy must enable it and every
//! gate must pass.
//!
//! The node collects the inputs and moves the lease. Part of the log format: numbers are never
//! reused.

use std::fmt;
use std::time::Duration;

use super::record::{Lease, LeaseChange, LeasePolicy, Ownership};
use super::workers::MoveReason;
use crate::partition::feed::command::LeaseCause;
use crate::time::Timestamp;

/// The period over which failbacks are counted.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Minutes of a day.
const MINUTES: u32 = 24 * 60;
/// Normal replication lag under load, in entries. A replica within it counts as caught up.
const NORMAL_LAG_ENTRIES: u64 = 1_000;
/// Maximum stability period: 7 days.
const STABLE_SECONDS_MAX: u32 = 7 * 24 * 60 * 60;
/// Size limit of the health check URL.
const URL_BYTES_MAX: usize = 1_024;
/// More failbacks per day are flapping, whatever the policy.
const RETURNS_MAX: u32 = 24;

/// The conditions for automatic failback.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FailBack {
    /// How long the preferred site must have been continuously reachable.
    #[prost(uint32, tag = "1")]
    pub stable_seconds: u32,
    /// Maximum failbacks per day.
    #[prost(uint32, tag = "2")]
    pub returns_max: u32,
    /// The allowed minutes of the day, in UTC. Wraps past midnight if the end precedes the start.
    #[prost(message, optional, tag = "3")]
    pub window: Option<Window>,
    /// The `http` or `https` URL of the site's health check; empty for none.
    #[prost(string, tag = "4")]
    pub ask: String,
    /// Whether failback needs an operator's approval.
    #[prost(bool, tag = "5")]
    pub is_approved_first: bool,
}

/// A daily time window.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Window {
    /// Start minute, inclusive.
    #[prost(uint32, tag = "1")]
    pub from: u32,
    /// End minute, exclusive.
    #[prost(uint32, tag = "2")]
    pub to: u32,
}

impl Window {
    fn has(self, at: Timestamp) -> bool {
        let minute = u32::try_from(at.seconds().rem_euclid(24 * 60 * 60) / 60).unwrap_or(0);
        let (from, to) = (self.from, self.to);
        if from < to { (from..to).contains(&minute) } else { minute >= from || minute < to }
    }
}

/// The observed state of the preferred site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReturnFacts {
    /// How long it has been reachable.
    pub reachable_for: Duration,
    /// Failbacks within the last day; see [`returns_of_lease`].
    pub returns: u32,
    /// Log entries that its replicas lack.
    pub behind: u64,
    /// [`Gate::Workers`] or [`Gate::Health`], if that check failed.
    pub objection: Option<Gate>,
}

/// A condition that blocks failback.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gate {
    /// The policy disables failback, or the lease is at the preferred site or moving.
    Policy,
    /// The site has not been reachable for long enough.
    Stable,
    /// The time is outside the allowed window.
    Window,
    /// The daily failback limit is reached.
    Budget,
    /// The site's replicas are lagging.
    Behind,
    /// The site lacks workers for some of the hub's work.
    Workers,
    /// The site is drained.
    Drained,
    /// The health check does not report the site as healthy.
    Health,
    /// Approval is missing. Always checked last.
    Approval,
}

impl fmt::Display for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Policy => "automatic failback is off",
            Self::Stable => "the preferred site has not been up for long enough",
            Self::Window => "the current time is outside the failback window",
            Self::Budget => "the daily failback limit has been reached",
            Self::Behind => "replicas at the preferred site are lagging",
            Self::Workers => "the preferred site lacks workers for some of the work",
            Self::Drained => "the preferred site is drained",
            Self::Health => "the health probe does not report the preferred site as healthy",
            Self::Approval => "the failback is awaiting approval",
        })
    }
}

/// The site to fail back to now, or the first gate that blocks failback.
pub fn may_return<'a>(lease: &'a Lease, at: Timestamp, facts: &ReturnFacts) -> Result<&'a str, Gate> {
    let LeasePolicy { preferred, fail_back, .. } = &lease.policy;
    let (Some(site), Some(wanted), None) = (preferred, fail_back, &lease.moving) else {
        return Err(Gate::Policy);
    };
    let gates = [
        (Gate::Policy, *site != lease.owner),
        (Gate::Drained, !lease.policy.drained.contains(site)),
        (Gate::Stable, facts.reachable_for >= Duration::from_secs(wanted.stable_seconds.into())),
        (Gate::Window, wanted.window.is_none_or(|window| window.has(at))),
        (Gate::Budget, facts.returns < wanted.returns_max),
        (Gate::Behind, facts.behind <= NORMAL_LAG_ENTRIES),
        (Gate::Workers, facts.objection != Some(Gate::Workers)),
        (Gate::Health, facts.objection != Some(Gate::Health)),
        (Gate::Approval, !wanted.is_approved_first || is_approved(lease, at)),
    ];
    gates.into_iter().find(|(_, is_open)| !is_open).map_or(Ok(site), |(gate, _)| Err(gate))
}

fn is_approved(lease: &Lease, at: Timestamp) -> bool {
    let returning = lease.returning.as_ref().filter(|proposed| proposed.is_open(at));
    returning.is_some_and(|proposed| !proposed.approved_by.is_empty())
}

/// Whether the hub could fail back from its current site and its policy requires approval.
pub(super) fn waits_for_approval(lease: &Lease) -> bool {
    let LeasePolicy { preferred, fail_back, .. } = &lease.policy;
    lease.moving.is_none()
        && preferred.as_ref().is_some_and(|site| *site != lease.owner)
        && fail_back.as_ref().is_some_and(|wanted| wanted.is_approved_first)
}

/// Counts failbacks in the last day. Aborted and expired moves count too, because their receipts
/// omit the target, and so do failovers that followed workers to the preferred site.
pub fn returns_of_lease(changes: &[LeaseChange], preferred: &str, at: Timestamp) -> u32 {
    let is_one = |change: &&LeaseChange| {
        let is_undone = matches!(change.cause(), LeaseCause::GivenUp | LeaseCause::Expired);
        let followed_workers = change.reason() == MoveReason::NoWorkers && change.to == preferred;
        (change.cause() == LeaseCause::FailBack || followed_workers || is_undone && change.to != preferred)
            && Timestamp::from(change.ended).plus(DAY) > at
    };
    u32::try_from(changes.iter().filter(is_one).count()).unwrap_or(u32::MAX)
}

/// Whether a policy is free of contradictions.
pub(super) fn is_consistent(policy: &LeasePolicy) -> bool {
    let Some(FailBack { stable_seconds, returns_max, window, ask, is_approved_first: _ }) = &policy.fail_back
    else {
        return true;
    };
    policy.preferred.is_some()
        && policy.ownership() == Ownership::OneSite
        && *stable_seconds <= STABLE_SECONDS_MAX
        // A stability period shorter than the failure timeout would cause flapping.
        && stable_seconds.saturating_mul(1_000) >= policy.silence_ms
        && (1..=RETURNS_MAX).contains(returns_max)
        && is_url(ask)
        && window.is_none_or(|Window { from, to }| from < MINUTES && to < MINUTES && from != to)
}

/// Whether the text is empty or a plausible URL. The API validates it fully.
fn is_url(text: &str) -> bool {
    let is_web = text.starts_with("https://") || text.starts_with("http://");
    text.is_empty()
        || (is_web && text.len() <= URL_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_graphic()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(minute: i64) -> Timestamp {
        Timestamp::new(minute * 60, 0)
    }

    fn lease() -> Lease {
        let fail_back = FailBack {
            stable_seconds: 600,
            returns_max: 2,
            window: Some(Window { from: 23 * 60, to: 4 * 60 }),
            ..FailBack::default()
        };
        let policy = LeasePolicy {
            preferred: Some("west".to_owned()),
            fail_back: Some(fail_back),
            ..LeasePolicy::default()
        };
        Lease { owner: "east".to_owned(), policy, ..Lease::default() }
    }

    const FINE: ReturnFacts =
        ReturnFacts { reachable_for: Duration::from_secs(600), returns: 1, behind: 0, objection: None };

    #[test]
    fn failback_requires_every_gate_to_pass() {
        let (night, day) = (minute(60), minute(12 * 60));
        assert_eq!(may_return(&lease(), night, &FINE), Ok("west"));
        assert_eq!(may_return(&lease(), day, &FINE), Err(Gate::Window));
        let closed = [
            (Gate::Stable, ReturnFacts { reachable_for: Duration::from_secs(599), ..FINE }),
            (Gate::Budget, ReturnFacts { returns: 2, ..FINE }),
            (Gate::Behind, ReturnFacts { behind: NORMAL_LAG_ENTRIES + 1, ..FINE }),
            (Gate::Workers, ReturnFacts { objection: Some(Gate::Workers), ..FINE }),
            (Gate::Health, ReturnFacts { objection: Some(Gate::Health), ..FINE }),
        ];
        for (gate, facts) in closed {
            assert_eq!(may_return(&lease(), night, &facts), Err(gate));
        }
        let there = Lease { owner: "west".to_owned(), ..lease() };
        assert_eq!(may_return(&there, night, &FINE), Err(Gate::Policy));
        assert_eq!(
            may_return(&Lease { policy: LeasePolicy::default(), ..lease() }, night, &FINE),
            Err(Gate::Policy)
        );
    }

    #[test]
    fn only_failbacks_of_the_last_day_count() {
        let change = |cause: LeaseCause, ended| LeaseChange {
            cause: cause.into(),
            ended: minute(ended).into(),
            ..LeaseChange::default()
        };
        let changes = [
            change(LeaseCause::FailBack, 0),
            change(LeaseCause::FailBack, 10),
            change(LeaseCause::HandOver, 10),
            change(LeaseCause::Expired, 0),
            LeaseChange { to: "west".to_owned(), ..change(LeaseCause::GivenUp, 10) },
        ];
        assert_eq!(returns_of_lease(&changes, "west", minute(9)), 3);
        assert_eq!(returns_of_lease(&changes, "west", minute(24 * 60)), 1);
    }

    #[test]
    fn a_contradictory_policy_is_invalid() {
        let policy = lease().policy;
        assert!(is_consistent(&policy));
        let other = |change: fn(&mut FailBack)| {
            let mut fail_back = policy.fail_back.clone().expect("it has one");
            change(&mut fail_back);
            LeasePolicy { fail_back: Some(fail_back), ..policy.clone() }
        };
        let wrong = [
            LeasePolicy { preferred: None, ..policy.clone() },
            LeasePolicy { ownership: Ownership::EverySite.into(), ..policy.clone() },
            other(|it| it.returns_max = 0),
            other(|it| it.returns_max = 25),
            other(|it| it.stable_seconds = STABLE_SECONDS_MAX + 1),
            other(|it| it.ask = "ftp://example.com".to_owned()),
            LeasePolicy { silence_ms: 601_000, ..policy.clone() },
            other(|it| it.window = Some(Window { from: 5, to: 5 })),
            other(|it| it.window = Some(Window { from: 5, to: MINUTES })),
        ];
        for policy in wrong {
            assert!(!is_consistent(&policy), "{policy:?}");
        }
    }
}
