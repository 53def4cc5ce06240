//! Lets a partition's new leader leave running activities and entity batches with their workers.
//!
//! Work that an earlier leader may have delivered waits until every node has reported what its workers hold. Each
//! reported delivery becomes a hand-out of a detached stream, and is bound to its item when that turns up. A missing
//! report only repeats work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::id::{Epoch, NodeId, PartitionId};
use engine::partition::view::Batch;

use super::{
    Action, DeliveryAttempt, DeliveryId, End, Ended, ItemId, Kind, Matcher, Past, State, Stream, StreamId,
    Timer, Work, WorkHash, WorkName,
};
use crate::dispatch::offer::Position;
use crate::dispatch::token::{Task, Token};

/// The longest wait for a node that neither reports nor loses its session.
const REPORT_WAIT: Duration = Duration::from_secs(5);
/// How long work stays with a worker that may not have it.
pub const UNCONFIRMED_MAX: Duration = Duration::from_secs(600);
/// Longer than a gateway looks for a leader.
const RETRY_WAIT: Duration = Duration::from_secs(20);

/// A leadership's lineage and term.
type Leadership = (u64, u64);

#[derive(Debug)]
pub(super) struct Takeover {
    leadership: Leadership,
    awaited: BTreeSet<NodeId>,
    until: Duration,
    /// In the order of their offers.
    paused: Vec<ItemId>,
}

/// An earlier leader's delivery.
#[derive(Debug)]
pub(super) struct Inherited {
    /// How its token identifies it.
    pub(super) issued: (DeliveryId, Epoch),
    /// Its result has arrived. It is kept until that is applied, because its item may not have been offered yet.
    pub(super) is_answered: bool,
    hand_out: DeliveryId,
    /// An entity batch's incarnation and number.
    batch: Option<(String, u64)>,
    until: Duration,
}

pub(super) type Inheritance = BTreeMap<(WorkHash, Position), Inherited>;

impl Matcher {
    /// Call before the partition's first offer.
    pub(in crate::dispatch) fn begin_takeover(
        &mut self,
        partition: PartitionId,
        leadership: Leadership,
        awaited: BTreeSet<NodeId>,
    ) {
        let until = self.now + REPORT_WAIT;
        self.takeovers.insert(partition, Takeover { leadership, awaited, until, paused: Vec::new() });
    }

    /// Records what one worker holds, and returns the stream that stands for it. `None` if the takeover is over.
    pub(in crate::dispatch) fn inherit(
        &mut self,
        (partition, leadership): (PartitionId, Leadership),
        tokens: &[Token],
        is_exact: bool,
    ) -> Option<StreamId> {
        self.takeovers.get(&partition).filter(|it| it.leadership == leadership)?;
        let stream = self.streams.insert(Stream::default());
        self.detached += 1;
        let until = if is_exact { Duration::MAX } else { self.now + UNCONFIRMED_MAX };
        for token in
            tokens.iter().filter(|it| it.partition == partition && it.epoch.lineage.0 == leadership.0)
        {
            self.inherit_one(stream, token, until);
        }
        Some(stream)
    }

    fn inherit_one(&mut self, stream: StreamId, token: &Token, until: Duration) {
        let (batch, operations) = match token.task {
            Task::Turn { .. } => return,
            Task::Activity { .. } => (None, 0),
            Task::Batch { turn, delivered, .. } => (Some((token.execution.clone(), turn)), delivered),
        };
        let name = token.work_name();
        let key = (self.by_work.hash(name), name.position);
        // Of several deliveries, the earlier ones were given up.
        self.release_inherited(name, |it| (it.issued.1, it.issued.0) < (token.epoch, token.hand_out));
        if self.inherited.contains_key(&key) {
            return;
        }
        let sequence = self.id();
        let Some(holder) = self.streams.get_mut(&stream) else { return };
        *holder.used.of_mut(name.kind) += 1;
        *self.handed_out.of_mut(name.kind) += 1;
        let hand_out = self.hand_outs.insert(DeliveryAttempt {
            stream,
            partition: token.partition,
            kind: name.kind,
            item: ItemId::default(),
            work: Arc::new(token.work()),
            past: Past::Inline,
            // No token has this epoch, so none can be mistaken for this hand-out.
            out: Some((Epoch::default(), self.now)),
            sequence,
            timer: Timer::Queued,
            operations,
            quota: None,
        });
        let issued = (token.hand_out, token.epoch);
        self.inherited.insert(key, Inherited { issued, is_answered: false, hand_out, batch, until });
    }

    /// Stops waiting for a node's report on one leadership, or on all.
    pub(in crate::dispatch) fn reported(&mut self, node: NodeId, on: Option<(PartitionId, Leadership)>) {
        for (partition, takeover) in &mut self.takeovers {
            if on.is_none_or(|on| on == (*partition, takeover.leadership)) {
                takeover.awaited.remove(&node);
            }
        }
        self.finish_takeovers();
    }

    pub(super) fn finish_takeovers(&mut self) {
        let over = self.takeovers.iter().filter(|(_, it)| it.awaited.is_empty() || it.until <= self.now);
        for partition in over.map(|(partition, _)| *partition).collect::<Vec<_>>() {
            let Some(Takeover { until, paused, .. }) = self.takeovers.remove(&partition) else { continue };
            let mut waiting = Vec::new();
            // Running activities count against their limits before any other starts.
            for id in paused {
                if self.delayed.remove(&(until, id)) && !self.bind_activity(id) {
                    waiting.push(id);
                }
            }
            for id in waiting {
                if let Some(item) = self.items.get_mut(&id) {
                    item.state = State::Waiting;
                    self.place(id, End::Back);
                }
            }
            // Paused items could not be evicted for other offers.
            self.actions.extend(std::mem::take(&mut self.overflowed).into_iter().map(Action::Refill));
        }
    }

    /// Places a new item, unless a worker is running it or may be.
    pub(super) fn place_unless_running(&mut self, id: ItemId) {
        let Some(item) = self.items.get_mut(&id) else { return };
        let takeover = self.takeovers.get_mut(&item.partition);
        if let Some(takeover) = takeover.filter(|_| !matches!(*item.work, Work::Turn { .. })) {
            item.state = State::Delayed { due: takeover.until };
            self.delayed.insert((takeover.until, id));
            takeover.paused.push(id);
        } else if !self.bind_activity(id) {
            self.place(id, End::Back);
        }
    }

    fn bind_activity(&mut self, id: ItemId) -> bool {
        let item = self.items.get(&id).filter(|item| item.work.kind() == Kind::Activity);
        let inherited = item.and_then(|item| self.inherited.get(&(item.hash, item.work.name().position)));
        inherited.map(|it| it.hand_out).is_some_and(|hand_out| self.bind(id, hand_out))
    }

    /// Cancels an assignment if a worker already runs this batch. An offer does not say which batch is due.
    pub(in crate::dispatch) fn bind_batch(
        &mut self,
        assigned: DeliveryId,
        batch: &Batch,
        epoch: Epoch,
    ) -> bool {
        let key = self.inherited_key(WorkName::batch(batch.entity.as_instance()));
        let Some(inherited) = key.and_then(|key| self.inherited.get(&key)) else { return false };
        let is_same = inherited.issued.1.lease == epoch.lease
            && inherited.batch.as_ref().is_some_and(|it| it.0 == batch.execution && it.1 == batch.turn);
        let hand_out = inherited.hand_out;
        let is_bound = is_same && self.current(assigned).is_some_and(|id| self.bind(id, hand_out));
        if is_bound {
            self.free(assigned);
        }
        is_bound
    }

    /// `false` if the hand-out has ended, timed out or been bound before.
    fn bind(&mut self, id: ItemId, hand_out: DeliveryId) -> bool {
        let quota = self.items.get(&id).and_then(|item| self.quota_of(item.lane));
        let (Some(item), Some(out)) = (self.items.get_mut(&id), self.hand_outs.get_mut(&hand_out)) else {
            return false;
        };
        if out.item != ItemId::default() || out.timer == Timer::Expired || out.work != item.work {
            return false;
        }
        (out.item, out.quota) = (id, quota.clone());
        (item.state, item.attempts) = (State::Out { hand_out }, 1);
        if let Some(name) = quota {
            self.acquire(&name);
            self.limits.activate(self.now);
        }
        true
    }

    fn inherited_key(&self, work: WorkName<'_>) -> Option<(WorkHash, Position)> {
        (!self.inherited.is_empty()).then(|| (self.by_work.hash(work), work.position))
    }

    pub(super) fn inherited_delivery(
        &self,
        hand_out: DeliveryId,
        work: WorkName<'_>,
        epoch: Epoch,
    ) -> Option<&DeliveryAttempt> {
        let inherited = self.inherited.get(&self.inherited_key(work)?)?;
        self.hand_outs.get(&inherited.hand_out).filter(|_| inherited.issued == (hand_out, epoch))
    }

    pub(super) fn inherited_answered(&mut self, hand_out: DeliveryId, work: WorkName<'_>, epoch: Epoch) {
        let inherited = self.inherited_key(work).and_then(|key| self.inherited.get_mut(&key));
        let Some(inherited) = inherited.filter(|it| it.issued == (hand_out, epoch)) else { return };
        inherited.is_answered = true;
        if let Some(&DeliveryAttempt { stream, sequence, .. }) = self.hand_outs.get(&inherited.hand_out) {
            self.note_completion(stream, sequence);
        }
    }

    /// A result was turned away during a leadership transfer, and its gateway will send it again.
    pub(in crate::dispatch) fn await_retry(&mut self, hand_out: DeliveryId, work: WorkName<'_>) {
        let due = self.now + RETRY_WAIT;
        let inherited = self.inherited_key(work).and_then(|key| self.inherited.get_mut(&key));
        if let Some(inherited) = inherited.filter(|it| it.issued.0 == hand_out) {
            inherited.until = due;
        }
        if let Some((id, item)) = self.find(work).and_then(|id| Some((id, self.items.get_mut(&id)?)))
            && item.state == (State::Answered { hand_out })
        {
            (item.state, item.attempts) = (State::Delayed { due }, item.attempts.saturating_sub(1));
            self.delayed.insert((due, id));
        }
    }

    pub(super) fn inherited_ended(&mut self, work: WorkName<'_>, ended: Ended) {
        if ended != Ended::Accepted {
            self.release_inherited(work, |it| it.is_answered);
        } else if let Some(inherited) = self.inherited_key(work).and_then(|key| self.inherited.remove(&key)) {
            self.free(inherited.hand_out);
        }
    }

    /// Stops waiting for an inherited delivery, and requeues its item.
    pub(super) fn release_inherited(&mut self, work: WorkName<'_>, is_over: impl Fn(&Inherited) -> bool) {
        let key = self.inherited_key(work).filter(|key| self.inherited.get(key).is_some_and(&is_over));
        if let Some(inherited) = key.and_then(|key| self.inherited.remove(&key)) {
            self.pass(inherited.hand_out);
        }
    }

    /// Requeues expired deliveries, and forgets those whose hand-outs have ended.
    pub(super) fn prune_inherited(&mut self) {
        let expired = self.inherited.values().filter(|it| it.until <= self.now);
        for hand_out in expired.map(|it| it.hand_out).collect::<Vec<_>>() {
            self.pass(hand_out);
        }
        self.inherited.retain(|_, it| self.hand_outs.contains_key(&it.hand_out));
    }

    pub(super) fn forget_takeover(&mut self, partition: PartitionId) {
        self.takeovers.remove(&partition);
        for inherited in self.inherited.values_mut() {
            if self.hand_outs.get(&inherited.hand_out).is_some_and(|out| out.partition == partition) {
                inherited.until = Duration::ZERO;
            }
        }
        self.prune_inherited();
    }
}
