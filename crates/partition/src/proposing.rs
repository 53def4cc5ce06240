//! The leader's command path: assign a position, apply, propose, then hold and release the effects.

use std::collections::BTreeMap;

use engine::event::ActionKind;
use engine::id::LogId;
use engine::limits;
use engine::partition::command::{CarriedEvents, Command, LockRoute};
use engine::partition::effect::{Durability, Effect, Effects, Refusal, Reply};
use engine::partition::invariants;
use engine::time::Timestamp;

use super::batching::is_batchable;
use super::core::{Halt, LogSpace, Partition};
use super::leader::AwaitingCommit;
use super::machine::{Applied, Entry, Machine};
use super::messages::{Outcome, Outputs, ReleasedEffect, Request, Settled, Ticket, Unavailable};
use super::mutants;
use crate::dispatch::{Ended, Work};

impl Partition {
    pub(super) fn on_command(
        &mut self,
        (mut request, is_known_batchable): (Request, bool),
        ticket: Option<Ticket>,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        if self.paused.pauses > 0 || !self.paused.commands.is_empty() {
            self.paused.commands.push((request, ticket));
            return Ok(());
        }
        if !mutants::active("lock-request-overtakes") {
            choose_lock_way(&mut request);
        }
        if let Request::Partition(Command::CompleteEntityBatch(result)) = &mut request {
            self.adopt_batch_result(result);
        }
        let is_batchable =
            is_known_batchable || matches!(&request, Request::Partition(command) if is_batchable(command));
        if !is_batchable {
            self.propose_joined(now, outputs)
                .inspect_err(|halt| refuse(&[ticket], &self.why_not(halt.to_string()), outputs))?;
        }
        let refusal = match &self.leader {
            None => Some(Unavailable::NotLeading),
            Some(_) if self.log_space == LogSpace::None => Some(Unavailable::DiskFull),
            Some(_) => None,
        };
        match (refusal, request) {
            (None, Request::Partition(Command::CompleteActivity(outcome))) if is_batchable => {
                self.batched.activities.push(outcome, ticket);
                self.propose_joined_if_full(now, outputs)
            }
            (None, Request::Partition(Command::CompleteOrchestrationTurn(turn))) if is_batchable => {
                self.batched.turns.push(turn, ticket);
                self.propose_joined_if_full(now, outputs)
            }
            (None, mut request) => {
                self.locate_carried_events(&mut request)
                    .inspect_err(|halt| refuse(&[ticket], &Unavailable::Halted(halt.to_string()), outputs))?;
                self.propose(self.as_own(request), ticket, now, outputs)
            }
            (Some(why), _) => {
                refuse(&[ticket], &why, outputs);
                Ok(())
            }
        }
    }

    fn locate_carried_events(&mut self, request: &mut Request) -> Result<(), Halt> {
        let version = self.tuning.cluster_version.get();
        if let Request::Partition(Command::CompleteOrchestrationTurn(turn)) = request
            && let Some(carried) = self.see(|rows| CarriedEvents::find(rows, version, turn))?
        {
            carried.replace_in(turn);
        }
        Ok(())
    }

    /// Applies the command at the next log position, then proposes it. If the proposal is refused, the working set is
    /// discarded, which is safe because its changes have not reached the overlay.
    pub(super) fn propose(
        &mut self,
        request: Request,
        ticket: Option<Ticket>,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        self.propose_for(request, &[ticket], now, outputs)
    }

    /// Like [`Self::propose`], with one ticket per reply, in order.
    pub(super) fn propose_for(
        &mut self,
        mut request: Request,
        tickets: &[Option<Ticket>],
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        if !self.admit(&mut request, tickets, outputs)? {
            return Ok(());
        }
        let answers = request.answers();
        let (acknowledged, raised) = (request.acknowledges(), request.raises());
        // Refusing an activity's result would rerun it, and no new activities start while turns are refused.
        let can_wait = raised.is_none() && !matches!(answers.first(), Some(Work::Activity { .. }));
        if can_wait && self.group.waits_for_a_voter() {
            self.defer_refused(tickets, &Unavailable::NotLeading, now, outputs);
            return Ok(());
        }
        // A partition waits for the node lease, which brings the time. A lone voter has no other clock to wait for.
        let ceiling =
            self.ceiling.filter(|_| self.machine == Machine::Catalog && !self.group.is_lone_voter());
        let at = self.last_at.max(ceiling.map_or(now, |ceiling| now.min(ceiling)));
        let entry = self.machine.entry(at, self.tuning.cluster_version.get(), request);
        let data = entry.encode();
        if data.len() > limits::ENTRY_BYTES_MAX {
            let why = Unavailable::TooLarge { bytes: data.len(), bytes_max: limits::ENTRY_BYTES_MAX };
            refuse(tickets, &why, outputs);
            return Ok(());
        }
        let place = LogId { term: self.group.term(), index: self.group.last().index + 1 };
        let applied = self.apply_at(place, &entry).inspect_err(|halt| {
            refuse(tickets, &Unavailable::Halted(halt.to_string()), outputs);
        })?;
        if let Err(refused) = self.group.propose(data) {
            self.rows.clear();
            let why = match refused {
                replication::ProposeError::Busy => Unavailable::Overloaded,
                replication::ProposeError::NotEstablished
                | replication::ProposeError::TooLarge { .. }
                | replication::ProposeError::Empty
                | replication::ProposeError::Stopped => Unavailable::NotLeading,
            };
            self.defer_refused(tickets, &why, now, outputs);
            return Ok(());
        }
        self.last_at = at;
        self.applied = place;
        let changed = self.overlay.push(place, self.rows.take_changes());
        self.commit_backlog.on_proposed(changed);
        self.sum_up(place)?;
        self.dirty_since.get_or_insert(now);
        let replies = applied.effects.iter().filter_map(|effect| match effect {
            Effect::Reply(reply) => Some(reply),
            _ => None,
        });
        outputs.perform.extend(
            answers.into_iter().zip(replies).filter_map(|(work, reply)| ended(work, reply, &applied.effects)),
        );
        if let Some(owner) = raised {
            self.on_raised(owner, &applied.effects, outputs);
        }
        self.hold(applied.effects, place.index, tickets, outputs);
        let first = tickets.first().copied().flatten();
        if let (Some(reply), Some(ticket), Some(leader)) = (applied.catalog, first, &mut self.leader) {
            let settled = Settled::Reply(Ok(Outcome::Catalog(reply)));
            leader.hold(place.index, AwaitingCommit::Settle(ticket, settled));
        }
        match acknowledged {
            Some((from, lineage, upto)) if lineage == self.peer_lineage(from)? => {
                self.on_acknowledged(from, upto, outputs)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Handles a refused proposal: callers get an error, and background work is re-derived later.
    pub(super) fn defer_refused(
        &mut self,
        tickets: &[Option<Ticket>],
        why: &Unavailable,
        now: Timestamp,
        outputs: &mut Outputs,
    ) {
        if let (true, Some(leader)) = (tickets.contains(&None), &mut self.leader) {
            leader.refused_until(now.plus(self.tuning.resend_after));
        }
        refuse(tickets, why, outputs);
    }

    /// Applies an entry at position `id`, loading the rows that it needs.
    pub(super) fn apply_at(&mut self, id: LogId, entry: &Entry) -> Result<Applied, Halt> {
        let applied = loop {
            match self.machine.try_apply(&mut self.rows, id, entry) {
                Ok(applied) => break applied,
                Err(needs) => self.load_now(&needs)?,
            }
        };
        match self.tuning.is_checked.then(|| invariants::check_changed(&self.rows)).flatten() {
            None => Ok(applied),
            Some(violation) => Err(Halt::Damaged(format!("after entry {id}: {violation:?}"))),
        }
    }

    /// Releases effects that need no durability, and holds the rest until `index` commits. Replies
    /// go to the waiting callers in order.
    pub(super) fn hold(
        &mut self,
        effects: Effects,
        index: u64,
        tickets: &[Option<Ticket>],
        outputs: &mut Outputs,
    ) {
        let Some(leader) = &mut self.leader else { return };
        let mut tickets = tickets.iter().copied();
        for effect in effects {
            let durability = effect.durability();
            match effect {
                Effect::OfferTurn { instance, name, version } => {
                    debug_assert_eq!(durability, Durability::Proposed, "turns have no outside effect");
                    outputs.perform.push(ReleasedEffect::OfferTurn { instance, name, version });
                }
                Effect::OfferBatch { entity } => {
                    debug_assert_eq!(durability, Durability::Proposed, "batches have no outside effect");
                    outputs.perform.push(ReleasedEffect::OfferBatch(entity));
                }
                Effect::OfferActivity { activity, name, version, is_cancelled } => {
                    let offer = ReleasedEffect::OfferActivity { activity, name, version, is_cancelled };
                    match self.tuning.activities {
                        Durability::Proposed => outputs.perform.push(offer),
                        Durability::Committed => leader.hold_effect(index, offer),
                    }
                }
                // The matcher treats this like an accepted result.
                Effect::WithdrawTurn { instance } => {
                    outputs.perform.push(ReleasedEffect::TurnEnded(instance, Ended::Accepted));
                }
                Effect::WithdrawBatch { entity } => {
                    outputs.perform.push(ReleasedEffect::BatchEnded(entity, Ended::Accepted));
                }
                Effect::HoldTurn { instance, first_reason } => {
                    if let Some(reason) = first_reason {
                        leader.hold_effect(index, ReleasedEffect::InstanceHeld(instance, reason));
                    }
                }
                Effect::WithdrawActivity { activity } => {
                    let ended = ReleasedEffect::ActivityEnded(activity, Ended::Accepted);
                    leader.hold_effect(index, ended);
                }
                Effect::Reply(reply) => {
                    let Some(ticket) = tickets.next().flatten() else { continue };
                    let settled = Settled::Reply(Ok(Outcome::Partition(reply)));
                    let speculated =
                        self.tuning.activities == Durability::Proposed && mutants::active("reply-speculated");
                    if speculated {
                        outputs.settled.push((ticket, settled));
                    } else {
                        leader.hold(index, AwaitingCommit::Settle(ticket, settled));
                    }
                }
                Effect::Send { to, upto } => leader.hold(index, AwaitingCommit::Send { to, upto }),
                Effect::Acknowledge { to, upto } => {
                    leader.hold_effect(index, ReleasedEffect::Acknowledge { to, upto });
                }
                Effect::InstanceChanged { instance, status } => {
                    leader.hold_effect(index, ReleasedEffect::InstanceChanged(instance, status));
                }
                Effect::ScheduleMoved(name, next) => {
                    leader.hold_effect(index, ReleasedEffect::ScheduleMoved(name, next))
                }
                Effect::StartDropped(id) => leader.hold_effect(index, ReleasedEffect::StartDropped(id)),
                Effect::FeedGrew(by) => leader.hold_effect(index, ReleasedEffect::FeedGrew(by)),
                // The end of the hold restarts the leadership, which derives the effect again.
                Effect::WakeAt(_) if self.tuning.time.is_held() => {}
                Effect::WakeAt(at) => leader.wake_at(at),
                Effect::AwaitTermination { instance, execution } => {
                    let by = self.last_at.plus(self.tuning.termination_wait);
                    leader.terminations.push_back((by, instance, execution));
                }
                Effect::FollowUp(command) => leader.follow_ups.push(command),
            }
        }
    }

    /// Whether a leader holds new proposals, so that followers get entries in the same batches as the disk. An advanced
    /// commit index ends the hold, as does the next tick.
    pub(super) fn gathers(&self) -> bool {
        self.persisted() < self.awaited
            && self.leader.is_some()
            && self.group.role() == replication::Role::Established
            && self.group.commit() <= self.committed.index
            && !self.group.is_lone_voter()
    }

    pub(super) fn release(&mut self, outputs: &mut Outputs) -> Result<(), Halt> {
        let committed = self.committed.index;
        // Messages that commit together are sent together, because each page costs both partitions an entry.
        let mut sends = BTreeMap::new();
        while let Some(held) = self.leader.as_mut().and_then(|leader| leader.release(committed)) {
            match held {
                AwaitingCommit::Effect(perform) => outputs.perform.push(perform),
                AwaitingCommit::Settle(ticket, settled) => outputs.settled.push((ticket, settled)),
                AwaitingCommit::Send { to, upto } => {
                    let most = sends.entry(to).or_insert(upto);
                    *most = upto.max(*most);
                }
            }
        }
        sends.into_iter().try_for_each(|(to, upto)| self.send_upto(to, upto, outputs))
    }
}

fn choose_lock_way(request: &mut Request) {
    if let Request::Partition(Command::CompleteOrchestrationTurn(turn)) = request
        && turn.actions.iter().any(|action| matches!(action.kind, Some(ActionKind::SendEntityMessage(_))))
    {
        turn.set_lock_way(LockRoute::FromOrchestration);
    }
}

/// Fails the waiting callers with `why`. Nothing was changed.
pub(super) fn refuse(tickets: &[Option<Ticket>], why: &Unavailable, outputs: &mut Outputs) {
    let replies = tickets.iter().flatten().map(|ticket| (*ticket, Settled::Reply(Err(why.clone()))));
    outputs.settled.extend(replies);
}

/// The outcome of a worker's result, reported before its effects. `None` if its payloads must be
/// uploaded again, after which it is resubmitted.
fn ended(work: Work, reply: &Reply, effects: &Effects) -> Option<ReleasedEffect> {
    let holds = |effect: &Effect| matches!((effect, &work), (Effect::HoldTurn { instance: held, .. }, Work::Turn { instance }) if held == instance);
    let ended = match reply {
        Reply::Refused(Refusal::PayloadMissing) => return None,
        Reply::Done => Ended::Accepted,
        Reply::Unchanged if effects.iter().any(holds) => Ended::Held,
        // `Unchanged` is a duplicate of an accepted result. The current delivery may be the next turn.
        _ => Ended::Refused,
    };
    Some(match work {
        Work::Turn { instance } => ReleasedEffect::TurnEnded(instance, ended),
        Work::Activity { key } => ReleasedEffect::ActivityEnded(key, ended),
        Work::Batch { entity } => ReleasedEffect::BatchEnded(entity, ended),
    })
}
