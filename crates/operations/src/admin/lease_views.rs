//! Converts leases and receipts to API types.

use api::{
    HubLease, HubLeaseMove, HubOtherApps, HubOwnership, HubWorkerGrant, LeaseLogPosition, LeaseReceipt,
    MovePreflight, PendingFailback, SCHEMA, UnknownWrite,
};
use engine::catalog::{self, Lease, LeaseChange, LeaseMove, LogPosition, MoveReason, OtherApps, Ownership};
use engine::partition::feed::command::LeaseCause;
use engine::time::Timestamp;
use node::leases::preflight::Preflight;
use runtime::webhook::envelope::cause;

use super::convert::time;
use super::{handover, lease_policy};

pub fn lease(lease: &Lease, hub: &str) -> HubLease {
    let wanted = &lease.policy;
    HubLease {
        as_of: None,
        outlook: None,
        schema: SCHEMA,
        hub: hub.to_owned(),
        owner: lease.owner.clone(),
        app: lease.app.clone(),
        epoch: lease.epoch,
        since: time(lease.since.into()),
        cause: cause(lease.cause).to_owned(),
        by: lease.by.clone(),
        moving: lease.moving.as_ref().map(moving),
        preferred: wanted.preferred.clone(),
        ownership: ownership(lease),
        other_apps: match wanted.other_apps() {
            OtherApps::Refused => HubOtherApps::Refused,
            OtherApps::StandBy => HubOtherApps::StandBy,
        },
        unowned_since: lease.unowned_since.map(|since| time(since.into())),
        failover_paused_until: wanted.failover_paused_until.map(|until| time(until.into())),
        activities: lease_policy::places(wanted),
        grants: wanted
            .grants
            .iter()
            .cloned()
            .map(|grant| HubWorkerGrant { site: grant.site, app: grant.app })
            .collect(),
        fail_back: wanted.fail_back.as_ref().map(lease_policy::fail_back),
        pending_failback: lease.returning.as_ref().map(|proposed| PendingFailback {
            since: time(proposed.since.into()),
            expires_at: time(proposed.expires.into()),
            approved_by: proposed.approved_by.clone(),
        }),
        drained: wanted.drained.clone(),
        follow_workers: wanted.follow_workers,
        standby_app: lease.standby_app().map(str::to_owned),
        awaits_worker: lease.awaits_worker,
        failure_timeout_ms: Some(wanted.silence_ms).filter(|silence| *silence > 0),
    }
}

/// Which workers receive a hub's work.
pub fn ownership(lease: &Lease) -> HubOwnership {
    match lease.policy.ownership() {
        Ownership::OneSite => HubOwnership::OneSite,
        Ownership::EverySite => HubOwnership::EverySite,
    }
}

fn moving(moving: &LeaseMove) -> HubLeaseMove {
    HubLeaseMove {
        to: moving.to.clone(),
        app: moving.app.clone(),
        epoch: moving.epoch,
        cause: cause(moving.cause).to_owned(),
        by: moving.by.clone(),
        operation: moving.operation.clone(),
        began_at: time(moving.began.into()),
        expires_at: moving.expires.map(|expires| time(expires.into())),
    }
}

pub fn receipt(change: &LeaseChange) -> LeaseReceipt {
    let (began, ended) = (Timestamp::from(change.began), Timestamp::from(change.ended));
    LeaseReceipt {
        epoch: change.epoch,
        epoch_before: change.epoch_before,
        from: change.from.clone(),
        to: change.to.clone(),
        from_app: change.from_app.clone(),
        to_app: change.to_app.clone(),
        cause: cause(change.cause).to_owned(),
        reason: match change.reason() {
            MoveReason::Unspecified => None,
            MoveReason::Forced => Some("forced".to_owned()),
            MoveReason::NoWorkers => Some("no_workers".to_owned()),
        },
        by: change.by.clone(),
        operation: change.operation.clone(),
        began_at: time(began),
        ended_at: time(ended),
        pause_ms: change.pause_ms,
        activities_open: change.open.map(|open| open.activities),
        timers_open: change.open.map(|open| open.timers),
        log_positions: (0..).zip(&change.positions).map(position).collect(),
        unknown_writes: change.unsettled.iter().map(unsettled).collect(),
        took_ms: u64::try_from(ended.since(began).as_millis()).unwrap_or(u64::MAX),
    }
}

fn position((partition, at): (u32, &LogPosition)) -> LeaseLogPosition {
    LeaseLogPosition { partition, term: at.term, index: at.index }
}

fn unsettled(write: &catalog::UnknownWrite) -> UnknownWrite {
    let catalog::UnknownWrite { verb, instance, at, node } = write.clone();
    UnknownWrite { verb, instance, at: time(at.into()), node }
}

/// Converts a preflight result. `changes` supplies the downtime of the last handover.
pub(super) fn handover_preflight(prospect: &Preflight, changes: &[LeaseChange]) -> MovePreflight {
    let by_hand = |change: &&LeaseChange| {
        use LeaseCause::{FailBack, HandOver, Release, TakeOver};
        matches!(change.cause(), HandOver | TakeOver | Release | FailBack)
    };
    MovePreflight {
        entries_behind: prospect.behind,
        activities: prospect.activities,
        has_workers: prospect.has_workers,
        without_worker: prospect.untaken.iter().map(handover::describe_work).collect(),
        pause_ms: changes.iter().rev().find(by_hand).and_then(|change| change.pause_ms),
    }
}
