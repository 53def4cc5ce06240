//! Volatile leader state: pending effects and query results, timers and send progress.
//!
//! It is created when leadership is established and dropped when it ends, so nothing needs explicit
//! cancellation. `outstanding` can rebuild it from the rows.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use engine::id::{Epoch, InstanceId, PartitionId};
use engine::partition::Cursor;
use engine::partition::command::Command;
use engine::time::Timestamp;
use replication::ReplicaId;

use super::messages::{QueryResult, ReleasedEffect, Settled, Ticket, Unavailable};
use super::mutants;

/// Held until an index is committed.
#[derive(Debug)]
pub(super) enum AwaitingCommit {
    /// An effect.
    Effect(ReleasedEffect),
    /// A reply or query result.
    Settle(Ticket, Settled),
    /// Messages of the outbox, up to this sequence number.
    Send { to: PartitionId, upto: u64 },
}

/// Timers that are due in quick succession share an entry, which delays them by up to this much. A single timer is not
/// delayed.
const TIMERS_APART: Duration = Duration::from_millis(20);

/// Send progress towards one other partition.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// Highest sequence number whose cause is committed. No later message may be sent.
    pub released: u64,
    /// Highest sequence number sent.
    pub upto: u64,
    /// Highest acknowledged one.
    pub acknowledged: u64,
    /// When to resend unacknowledged messages.
    pub again_at: Option<Timestamp>,
    /// Large pages in flight: each one's last sequence number, and how many timeouts its size is allowed on a slow
    /// link.
    pub long: Vec<(u64, u32)>,
}

impl Sent {
    /// The timeout for the next acknowledgement, given `wait` for a small page.
    pub(super) fn timeout(&self, wait: Duration) -> Duration {
        wait.saturating_mul(self.long.iter().fold(1, |sum, (_, waits)| sum.saturating_add(*waits)))
    }
}

/// Next steps of cascades. They run at most two portions ahead of the commit index: every reply waits for all earlier
/// proposals, and a leader can propose faster than its followers apply.
#[derive(Debug, Default)]
pub(super) struct FollowUps {
    waiting: VecDeque<Box<Command>>,
    /// Rows changed by the portion that is being proposed.
    rows: usize,
    /// The index at which the last full portion ends, and the one before it.
    last: u64,
    before_last: u64,
}

impl FollowUps {
    /// Timers go first: they are late already.
    pub(super) fn push(&mut self, step: Box<Command>) {
        match matches!(*step, Command::FireTimers(_)) {
            true => self.waiting.push_front(step),
            false => self.waiting.push_back(step),
        }
    }

    fn is_ready_at(&self, committed: u64) -> bool {
        !self.waiting.is_empty() && self.before_last <= committed
    }

    pub(super) fn next(&mut self, committed: u64) -> Option<Box<Command>> {
        if self.is_ready_at(committed) { self.waiting.pop_front() } else { None }
    }

    /// Records that the step at `index` changed `rows` rows.
    pub(super) fn on_proposed(&mut self, index: u64, rows: usize, portion_rows: usize) {
        self.rows += rows;
        if self.rows >= portion_rows {
            (self.rows, self.last, self.before_last) = (0, index, self.last);
        }
    }
}

impl Settled {
    /// The error that replaces it: an unknown outcome for an entry, or `why` for a read.
    pub(super) fn given_up(&self, why: &Unavailable) -> Self {
        match self {
            Self::Reply(_) => Self::Reply(Err(Unavailable::Unknown)),
            Self::Answer(_) => Self::Answer(Err(why.clone())),
        }
    }
}

/// State that lives for one period of active leadership.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Leader {
    pub epoch: Epoch,
    /// Never cleared: a thaw starts a new leadership.
    pub is_frozen: bool,
    /// Invariant: indices never descend.
    held: VecDeque<(u64, AwaitingCommit)>,
    /// Query results that wait for a quorum to confirm this leader.
    pub reads: BTreeMap<Ticket, QueryResult>,
    /// Voters that were asked to take over, and how many ticks ago.
    pub transferees: BTreeMap<ReplicaId, u32>,
    /// When the next timer is due.
    due_at: Option<Timestamp>,
    /// Timers are not fired again before then.
    timers_rest_until: Timestamp,
    /// Send progress by destination.
    pub sent: BTreeMap<PartitionId, Sent>,
    /// Terminations no worker has confirmed, with when to force them. Invariant: times never descend.
    pub terminations: VecDeque<(Timestamp, InstanceId, String)>,
    /// The cursor of the scan that redispatches earlier leaders' work.
    pub outstanding: Option<Cursor>,
    /// Offers were dropped for lack of capacity since that scan began.
    missed: bool,
    pub follow_ups: FollowUps,
    /// The next page of the index backfill waits for this index to commit: 0 at first, `None` after the last.
    pub backfill_after: Option<u64>,
    /// The cluster version for which `backfill_after` holds.
    backfill_version: u32,
    /// When to re-derive background work from the rows, after a refused proposal.
    again_at: Option<Timestamp>,
}

impl Leader {
    pub(super) fn begin(epoch: Epoch) -> Self {
        Self {
            epoch,
            is_frozen: false,
            held: VecDeque::new(),
            reads: BTreeMap::new(),
            transferees: BTreeMap::new(),
            due_at: None,
            timers_rest_until: Timestamp::ZERO,
            sent: BTreeMap::new(),
            terminations: VecDeque::new(),
            outstanding: (!mutants::active("outstanding-forgotten")).then(Cursor::default),
            missed: false,
            follow_ups: FollowUps::default(),
            backfill_after: Some(0),
            backfill_version: 0,
            again_at: None,
        }
    }

    /// Schedules a retry at `at` for refused background proposals.
    pub(super) fn refused_until(&mut self, at: Timestamp) {
        if !mutants::active("refused-work-forgotten") {
            self.again_at.get_or_insert(at);
        }
    }

    /// Whether the retry of refused proposals is due. Returns `true` once per retry.
    pub(super) fn take_retry_due(&mut self, now: Timestamp) -> bool {
        self.again_at.take_if(|at| *at <= now).is_some()
    }

    /// Resumes a finished backfill after a raise of the cluster version, which may add an index.
    pub(super) fn backfill_for(&mut self, cluster_version: u32) {
        if std::mem::replace(&mut self.backfill_version, cluster_version) < cluster_version {
            self.backfill_after.get_or_insert(0);
        }
    }

    /// Whether a page of the index backfill may be proposed.
    pub(super) fn may_backfill(&self, committed: u64) -> bool {
        self.backfill_after.is_some_and(|index| index <= committed)
            && self.again_at.is_none()
            && !self.is_frozen
    }

    /// Offers everything again once there is capacity. A scan in progress finishes first, or
    /// constant restarts would starve the last items.
    pub(super) fn offer_again(&mut self) {
        match self.outstanding {
            Some(_) => self.missed = true,
            None => self.outstanding = Some(Cursor::default()),
        }
    }

    /// Records that a page of outstanding work was offered. `next` is where the scan resumes.
    pub(super) fn offered(&mut self, next: Option<Cursor>) {
        self.outstanding = next.or_else(|| std::mem::take(&mut self.missed).then(Cursor::default));
    }

    /// Frees unused capacity in the effect buffers.
    pub(super) fn shrink(&mut self) {
        self.held.shrink_to_fit();
        self.terminations.shrink_to_fit();
        self.follow_ups.waiting.shrink_to_fit();
        if self.reads.is_empty() {
            // An emptied map retains a node of eleven entries.
            self.reads = BTreeMap::new();
        }
    }

    /// Holds an effect until `index` is committed.
    pub(super) fn hold_effect(&mut self, index: u64, effect: ReleasedEffect) {
        self.hold(index, AwaitingCommit::Effect(effect));
    }

    /// Holds an output until `index` is committed.
    pub(super) fn hold(&mut self, index: u64, held: AwaitingCommit) {
        let early = match &held {
            AwaitingCommit::Settle(_, Settled::Reply(_)) => mutants::active("reply-before-commit"),
            AwaitingCommit::Settle(_, Settled::Answer(_)) => mutants::active("read-before-commit"),
            AwaitingCommit::Effect(_) => mutants::active("activity-offered-before-commit"),
            AwaitingCommit::Send { .. } => false,
        };
        if early {
            return self.held.push_front((0, held));
        }
        debug_assert!(self.held.back().is_none_or(|(last, _)| *last <= index), "held effects ascend");
        self.held.push_back((index, held));
    }

    /// The next held output whose cause is committed.
    pub(super) fn release(&mut self, committed: u64) -> Option<AwaitingCommit> {
        if self.held.front().is_some_and(|(index, _)| *index <= committed) {
            self.held.pop_front().map(|(_, held)| held)
        } else {
            None
        }
    }

    /// Fails pending callers: entries have an unknown outcome, and reads may be retried.
    pub(super) fn end(mut self) -> Vec<(Ticket, Settled)> {
        self.give_up(&Unavailable::NotLeading)
    }

    /// Removes the pending callers and returns their errors. Effects stay held.
    pub(super) fn give_up(&mut self, why: &Unavailable) -> Vec<(Ticket, Settled)> {
        let unread = std::mem::take(&mut self.reads).into_keys();
        let mut replies: Vec<_> = unread.map(|ticket| (ticket, Settled::Answer(Err(why.clone())))).collect();
        self.held.retain(|(_, held)| match held {
            AwaitingCommit::Settle(ticket, settled) => {
                replies.push((*ticket, settled.given_up(why)));
                false
            }
            AwaitingCommit::Effect(_) | AwaitingCommit::Send { .. } => true,
        });
        replies
    }

    /// A timer is due at `at`.
    pub(super) fn wake_at(&mut self, at: Timestamp) {
        if self.due_at.is_none_or(|due| at < due) {
            self.due_at = Some(at);
        }
    }

    /// The earliest timer's due time, if timers should fire now.
    pub(super) fn fires_timers(&mut self, now: Timestamp) -> Option<Timestamp> {
        let rest_until = now.plus(TIMERS_APART);
        // The time may have been set back.
        self.timers_rest_until = self.timers_rest_until.min(rest_until);
        let due = self.due_at.take_if(|due| self.timers_rest_until.max(*due) <= now)?;
        self.timers_rest_until = rest_until;
        Some(due)
    }

    /// Whether background work is ready for the core's next step.
    pub(super) fn has_more(&self, committed: u64) -> bool {
        let continues_backfill = self.backfill_after > Some(0) && self.may_backfill(committed);
        self.outstanding.is_some() || self.follow_ups.is_ready_at(committed) || continues_backfill
    }

    /// The earliest deadline of background work.
    pub(super) fn next_wake(&self) -> Option<Timestamp> {
        let terminations = self.terminations.front().map(|(at, ..)| *at);
        let resend = self.sent.values().filter_map(|sent| sent.again_at).min();
        let timers = self.due_at.map(|due| due.max(self.timers_rest_until));
        [timers, terminations, resend, self.again_at].into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_offers_are_repeated_after_the_current_scan() {
        let mut leader = Leader::begin(Epoch::default());
        let first = leader.outstanding.take();
        assert!(first.is_some());
        leader.offered(first.clone());
        leader.offer_again();
        leader.outstanding.take();
        leader.offered(None);
        assert_eq!(leader.outstanding, first, "from the start");
        leader.offered(None);
        assert_eq!(leader.outstanding, None);
        leader.offer_again();
        assert_eq!(leader.outstanding, first);
    }
}
