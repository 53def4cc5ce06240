//! Finds the item that crashes its workers, without blaming the items that ran beside it.
//!
//! A disconnect counts as an attempt only for an item that the worker held alone, or that ran in isolation. An
//! item that repeatedly loses its worker among others becomes a *suspect*. One suspect per hub runs at a time,
//! beside unsuspected work. That work may be harmful too, so a suspect's last attempt has the worker to itself.
//!
//! Restarts of healthy workers also produce suspects. Both the wait for isolation and the time in it are therefore
//! bounded. The bound doubles with each loss, so an item that crashes its worker late is still found.

use std::time::Duration;

use super::{Action, Assignment, DeliveryId, Item, ItemId, Kind, Matcher, Restriction, State, StreamId};
use crate::dispatch::quota::ISOLATION;

/// Lost workers after which an item is a suspect. One rolling restart can cause two.
const SUSPECT_AFTER: u32 = 3;
/// The initial bound on waiting for isolation, and on running in it.
const ISOLATION_FOR: Duration = Duration::from_secs(30);
const DOUBLINGS_MAX: u32 = 16;
/// How long a last attempt waits for the worker's other items.
const DRAIN_FOR: Duration = Duration::from_secs(10);

/// The delivery that holds the isolation permit.
#[derive(Debug)]
pub(super) struct Isolation {
    hand_out: DeliveryId,
    stream: StreamId,
    until: Duration,
    /// A last attempt that waits for its worker to drain, and the deadline for that.
    deferred: Option<(Assignment, Duration)>,
}

/// How a worker gives up its items.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Departure {
    Disconnect,
    /// It keeps the activities and entity batches that it has received.
    Detach,
    /// It loses those too.
    AfterDetach,
}

impl Item {
    pub(super) fn isolation_bound(&self) -> Duration {
        ISOLATION_FOR * (1 << self.losses.saturating_sub(SUSPECT_AFTER).min(DOUBLINGS_MAX))
    }
}

impl Matcher {
    /// Redelivers the items of a worker that has disconnected.
    pub(super) fn redeliver_from(&mut self, stream: StreamId, departure: Departure) {
        let mut held = self.hand_outs.ids_where(|out| out.stream == stream);
        let delivered = held.iter().filter_map(|id| self.hand_outs.get(id)?.out).count();
        // Other nodes' deliveries to this worker are unknown here.
        let was_alone = !self.is_shared && delivered == 1 && departure != Departure::AfterDetach;
        if departure == Departure::Detach {
            held.retain(|id| {
                self.hand_outs.get(id).is_some_and(|it| it.kind == Kind::Turn || it.out.is_none())
            });
        }
        let isolated = self.isolation.as_ref().map(|isolation| isolation.hand_out);
        for hand_out in held.into_iter().rev() {
            let item = self.held(hand_out);
            self.free(hand_out);
            let Some(id) = item else { continue };
            if isolated == Some(hand_out) || !was_alone {
                self.suspect(id, isolated == Some(hand_out));
            }
            self.again(id, None);
        }
    }

    fn suspect(&mut self, id: ItemId, was_isolated: bool) {
        let Some(item) = self.items.get_mut(&id).filter(|item| matches!(item.state, State::Out { .. }))
        else {
            return;
        };
        item.losses = item.losses.saturating_add(1);
        item.attempts = item.attempts.saturating_sub(u32::from(!was_isolated));
        if item.attempts >= self.options.attempts_max {
            // It is refused instead of delivered, which needs no permit.
            self.restrict(id, None);
        } else if item.losses >= SUSPECT_AFTER {
            self.restrict(id, Some(Restriction::Isolated));
        }
    }

    /// Takes the isolation permit and issues a suspect's assignment.
    pub(super) fn isolate(&mut self, assignment: Assignment, bound: Duration) {
        let Assignment { hand_out, stream, attempt, .. } = assignment;
        self.acquire(ISOLATION);
        let is_last = attempt == self.options.attempts_max;
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.is_reserved = is_last;
        }
        self.mark(stream);
        let deadline = if is_last { self.now + DRAIN_FOR } else { self.now };
        let deferred = Some((assignment, deadline));
        self.isolation = Some(Isolation { hand_out, stream, until: deadline + bound, deferred });
        self.advance_isolation();
    }

    /// Issues a deferred assignment, and returns the permit once its delivery has ended or outlasted the bound.
    pub(super) fn advance_isolation(&mut self) {
        let Some(isolation) = &mut self.isolation else { return };
        let (id, now) = (isolation.stream, self.now);
        if self.hand_outs.contains_key(&isolation.hand_out) {
            let is_drained = self.streams.get(&id).is_some_and(|stream| {
                stream.used.turns + stream.used.activities + stream.used.batches == stream.overdue + 1
            });
            let due = isolation.deferred.take_if(|(_, deadline)| is_drained || *deadline <= now);
            self.actions.extend(due.map(|(assignment, _)| Action::Assign(assignment)));
            if now < isolation.until {
                return;
            }
        }
        self.isolation = None;
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.is_reserved = false;
        }
        self.release(ISOLATION);
        self.mark(id);
        Kind::ALL.into_iter().for_each(|kind| self.fill(id, kind));
        self.match_quota(ISOLATION);
    }
}
