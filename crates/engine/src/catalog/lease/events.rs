//! Derives unpublished lease events from the lease record and its receipts.
//!
//! | Transition | Events |
//! |---|---|
//! | handover begins | `handover_started` |
//! | handover completes | `released`, `acquired`, `handover_completed` |
//! | failover begins | `failover` |
//! | failover completes | `lost`, `acquired` |
//! | move is rolled back | `handover_aborted` |
//! | owner site is down and the lease stays | `unowned` |
//! | owner site recovers | `acquired` |
//!
//! The catalog stores nothing for this. The leader of the hub's first partition polls, and its feed
//! holds the cursor (`partition::feed`). If a move begins and aborts while that partition has no
//! leader, only its end is published.

use super::record::{Lease, LeaseChange, LeaseMove, LeaseOwner};
use crate::partition::feed::Lifecycle;
use crate::partition::feed::command::{LeaseCause, LeaseCursor, LeaseEvent, LeaseState};
use crate::time::StoredTimestamp;

/// Returns the lease's current cursor and the events since the given one, oldest first, or `None`
/// if it has not advanced. Without a cursor, returns only the starting point.
pub fn lease_events_since(
    lease: &Lease,
    changes: &[LeaseChange],
    after: Option<LeaseCursor>,
) -> Option<(LeaseCursor, Vec<LeaseEvent>)> {
    let state = match (&lease.moving, lease.unowned_since) {
        (Some(_), _) => LeaseState::Moving,
        (None, None) => LeaseState::Granted,
        (None, Some(_)) => LeaseState::Unowned,
    };
    let now = LeaseCursor { epoch: lease.given().0, stands: state.into() };
    let Some(after) = after else { return Some((now, Vec::new())) };
    if now == after || now.of_move() < after.of_move() {
        return None;
    }
    let mut events = Vec::new();
    // Receipts newer than the record are left for the next call. A replaced hub has announced its own.
    let leads_to = |epoch: u64| changes.iter().find(|it| it.epoch == epoch && it.epoch_before < epoch);
    let first = std::iter::successors(Some(lease.epoch), |epoch| Some(leads_to(*epoch)?.epoch_before)).last();
    for change in changes.iter().filter(|change| first < Some(change.epoch) && change.epoch <= lease.epoch) {
        if (change.epoch, false) > after.of_move() && change.before() != change.after() {
            events.extend(move_events(
                begun(change.cause()),
                Some(change.began),
                &MoveEventFields::from(change),
            ));
        }
        if (change.epoch, true) > after.of_move() {
            events.extend(move_events(granted(change), Some(change.ended), &MoveEventFields::from(change)));
        }
    }
    if let Some(moving) = lease.moving.as_ref().filter(|moving| (moving.epoch, false) > after.of_move()) {
        events.extend(move_events(
            begun(moving.cause()),
            Some(moving.began),
            &MoveEventFields::from((lease, moving)),
        ));
    }
    let Lease { epoch, cause, by, .. } = lease;
    let (from, to) = (lease.lease_owner(), lease.lease_owner());
    let stays = MoveEventFields { epoch: *epoch, from, to, cause: *cause, by, operation: "" };
    match (after.stands(), state) {
        (_, LeaseState::Unowned) => {
            events.extend(move_events(&[Lifecycle::Unowned], lease.unowned_since, &stays))
        }
        // A move to another site has its own events.
        (LeaseState::Unowned, LeaseState::Granted) if now.epoch == after.epoch => {
            events.extend(move_events(&[Lifecycle::Acquired], None, &stays));
        }
        (_, LeaseState::Moving | LeaseState::Granted) => {}
    }
    Some((now, events))
}

/// What a move's events have in common.
struct MoveEventFields<'a> {
    epoch: u64,
    from: LeaseOwner<'a>,
    to: LeaseOwner<'a>,
    cause: i32,
    by: &'a str,
    operation: &'a str,
}

impl<'a> From<&'a LeaseChange> for MoveEventFields<'a> {
    fn from(change: &'a LeaseChange) -> Self {
        let LeaseChange { epoch, cause, by, operation, .. } = change;
        Self { epoch: *epoch, from: change.before(), to: change.after(), cause: *cause, by, operation }
    }
}

impl<'a> From<(&'a Lease, &'a LeaseMove)> for MoveEventFields<'a> {
    fn from((lease, moving): (&'a Lease, &'a LeaseMove)) -> Self {
        let LeaseMove { epoch, cause, by, operation, .. } = moving;
        Self {
            epoch: *epoch,
            from: lease.lease_owner(),
            to: moving.lease_owner(),
            cause: *cause,
            by,
            operation,
        }
    }
}

fn move_events(
    kinds: &[Lifecycle],
    at: Option<StoredTimestamp>,
    of: &MoveEventFields<'_>,
) -> impl Iterator<Item = LeaseEvent> {
    kinds.iter().map(move |what| LeaseEvent {
        what: (*what).into(),
        at,
        epoch: of.epoch,
        from: of.from.site.to_owned(),
        to: of.to.site.to_owned(),
        from_app: of.from.app.to_owned(),
        to_app: of.to.app.to_owned(),
        cause: of.cause,
        by: of.by.to_owned(),
        operation: of.operation.to_owned(),
    })
}

fn begun(cause: LeaseCause) -> &'static [Lifecycle] {
    use LeaseCause::{Created, Expired, FailBack, Failover, GivenUp, HandOver, Release, Renewed, TakeOver};
    match cause {
        HandOver | TakeOver | Release | FailBack => &[Lifecycle::HandoverStarted],
        Failover => &[Lifecycle::Failover],
        Created | Renewed | GivenUp | Expired => &[],
    }
}

fn granted(change: &LeaseChange) -> &'static [Lifecycle] {
    use LeaseCause::{Created, Expired, FailBack, Failover, GivenUp, HandOver, Release, Renewed, TakeOver};
    match change.cause() {
        HandOver | TakeOver | Release | FailBack => {
            &[Lifecycle::Released, Lifecycle::Acquired, Lifecycle::HandoverCompleted]
        }
        Failover if change.before() != change.after() => &[Lifecycle::Lost, Lifecycle::Acquired],
        Failover | GivenUp | Expired => &[Lifecycle::HandoverAborted],
        // The owner is unchanged, so there is no event.
        Created | Renewed => &[],
    }
}
