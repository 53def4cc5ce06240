//! Leader background tasks: due timers, unconfirmed terminations, message retries, cascades and
//! redispatch of earlier leaders' work.
//!
//! They run a few at a time, so the backlog does not block new work.

use std::collections::BTreeSet;

use engine::id::PartitionId;
use engine::partition::command::{
    BackfillIndex, Command, FireTimers, ForceTerminate, MessageBody, ReceiveMessages,
};
use engine::partition::{maintenance, search, view};
use engine::time::Timestamp;
use prost::Message as _;

use super::core::{Halt, Partition};
use super::machine::Machine;
use super::messages::{Outputs, ReleasedEffect, Request};
use super::mutants;
use crate::dispatch::Owner;
use crate::payloads::part_of;

/// Maximum children that one entry rewinds, because each small message rewrites a whole history.
const REWINDS_MAX: usize = 8;
/// A slow link is assumed to carry twice this within `Tuning::resend_after`.
const BYTES_IN_A_WAIT: usize = 512 << 10;

/// Maximum follow-ups proposed in one round, all with the same time. For simultaneous timers, each fires one page
/// ([`engine::limits::CASCADE_ROWS_MAX`]).
const FOLLOW_UPS_MAX: usize = 8;

/// Maximum terminations checked per round. After a leader change all are due at once.
const FORCED_MAX: usize = 128;

impl Partition {
    pub(super) fn run_leader_tasks(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        self.recheck(now, outputs)?;
        let has_room = self.background_throttled_until(now).is_none();
        if has_room {
            self.fire_timers(now, outputs)?;
        }
        self.force_terminations(now, outputs)?;
        self.send_again(now, outputs)?;
        if has_room {
            self.follow_up(now, outputs)?;
            self.backfill_index(now, outputs)?;
        }
        self.hand_out_outstanding(outputs)
    }

    /// Resumes after a failed leadership transfer. Re-derives the proposals refused meanwhile,
    /// including a change of owner.
    fn recheck(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        let Some(leader) = &mut self.leader else { return Ok(()) };
        if !leader.take_retry_due(now) {
            return Ok(());
        }
        if self.group.waits_for_a_voter() {
            leader.refused_until(now.plus(self.tuning.resend_after));
            return Ok(());
        }
        leader.offer_again();
        let own = Owner::from(&self.load_meta()?);
        self.raise_first(own, now, outputs)
    }

    fn fire_timers(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        let Some(leader) = &mut self.leader else { return Ok(()) };
        let Some(due) = leader.fires_timers(now) else { return Ok(()) };
        outputs.perform.push(ReleasedEffect::TimersFired { late: now.since(due) });
        let command = Command::FireTimers(FireTimers {});
        self.propose(Request::Partition(command), None, now, outputs)
    }

    fn force_terminations(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        for _ in 0..FORCED_MAX {
            let leader =
                self.leader.as_mut().filter(|it| it.terminations.front().is_some_and(|due| due.0 < now));
            let Some((_, id, execution)) = leader.and_then(|it| it.terminations.pop_front()) else { break };
            // Most instances end before the timeout.
            let found = self.see(|rows| view::instance(rows, &id, false))?;
            if found.is_none_or(|found| found.execution != execution || found.completed.is_some()) {
                continue;
            }
            let (instance, before) = (id.as_str().to_owned(), self.applied);
            let force = ForceTerminate { instance: instance.clone(), execution };
            self.propose(Request::Partition(Command::ForceTerminate(force)), None, now, outputs)?;
            if let Some(leader) = self.leader.as_mut().filter(|_| self.applied != before) {
                leader.hold_effect(self.applied.index, ReleasedEffect::TerminationForced(instance));
            }
        }
        Ok(())
    }

    fn follow_up(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        for _ in 0..FOLLOW_UPS_MAX {
            let next = self.leader.as_mut().and_then(|leader| leader.follow_ups.next(self.committed.index));
            let Some(step) = next else { break };
            let before = self.commit_backlog.proposed();
            self.propose(Request::Partition(*step), None, now, outputs)?;
            if let Some(leader) = &mut self.leader {
                let rows = self.commit_backlog.proposed() - before;
                leader.follow_ups.on_proposed(self.applied.index, rows, self.tuning.portion_rows);
            }
        }
        Ok(())
    }

    /// Indexes instances of older cluster versions. One page is in flight, so that requests run between pages.
    fn backfill_index(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        let Some(leader) = &mut self.leader else { return Ok(()) };
        let version = self.tuning.cluster_version.get();
        leader.backfill_for(version);
        if !leader.may_backfill(self.committed.index) {
            return Ok(());
        }
        let is_needed =
            self.machine != Machine::Catalog && !self.see(|rows| search::is_indexed(rows, version))?;
        if is_needed {
            self.propose(Request::Partition(Command::BackfillIndex(BackfillIndex {})), None, now, outputs)?;
        }
        if let Some(leader) = &mut self.leader {
            leader.backfill_after = is_needed.then_some(self.applied.index);
        }
        Ok(())
    }

    /// Emits one page of unfinished effects. The executor ignores those already in flight.
    fn hand_out_outstanding(&mut self, outputs: &mut Outputs) -> Result<(), Halt> {
        let Some(cursor) = self.leader.as_mut().and_then(|leader| leader.outstanding.take()) else {
            return Ok(());
        };
        let machine = self.machine;
        let (effects, next) = self.see(|rows| machine.outstanding(rows, cursor.clone()))?;
        if let Some(leader) = &mut self.leader {
            leader.offered(next);
        }
        self.hold(effects, self.applied.index, &[], outputs);
        Ok(())
    }

    /// Releases messages whose causes are committed. Only one page is in flight; the rest waits in
    /// the outbox so as not to delay the receiver's clients.
    pub(super) fn send_upto(
        &mut self,
        to: PartitionId,
        upto: u64,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        let Some(leader) = &mut self.leader else { return Ok(()) };
        let sent = leader.sent.entry(to).or_default();
        sent.released = sent.released.max(upto);
        let under_way = usize::try_from(sent.upto.saturating_sub(sent.acknowledged)).unwrap_or(usize::MAX);
        if under_way < self.tuning.messages_max { self.send(to, outputs) } else { Ok(()) }
    }

    /// Sends the outbox's next released messages to one partition.
    fn send(&mut self, to: PartitionId, outputs: &mut Outputs) -> Result<(), Halt> {
        // The messages of a repair wait for the thaw.
        let Some(leader) = self.leader.as_ref().filter(|_| !self.is_frozen_by_recovery()) else {
            return Ok(());
        };
        let (after, released) = leader.sent.get(&to).map_or((0, 0), |sent| (sent.upto, sent.released));
        let limit = self.tuning.messages_max;
        if after >= released {
            return Ok(());
        }
        let machine = self.machine;
        let mut found = self.see(|rows| machine.outbox(rows, to, after, limit))?;
        let to_lineage = self.peer_lineage(to)?;
        found.retain(|(sequence, _)| *sequence <= released);
        // As many messages as fit into one entry of the receiver, and at least one.
        let mut bytes = 0_usize;
        let fits = found.iter().take_while(|(_, message)| {
            let is_first = bytes == 0;
            bytes = bytes.saturating_add(message.encoded_len());
            is_first || bytes <= self.tuning.provided_max
        });
        let count = fits.count();
        found.truncate(count);
        let mut rewinds = 0;
        found.retain(|(_, message)| {
            rewinds += usize::from(match &message.body {
                Some(MessageBody::StartChild(start)) => start.redelivery.is_some(),
                body => matches!(body, Some(MessageBody::RewindChild(_) | MessageBody::ForwardEvents(_))),
            });
            rewinds <= REWINDS_MAX
        });
        let before = outputs.perform.len();
        if let (Some(first), Some(last)) = (found.first(), found.last()) {
            let upto = self.provide(to, (first.0, last.0), outputs)?;
            found.retain(|(sequence, _)| *sequence <= upto);
        }
        let (Some(first), Some(last)) = (found.first().map(|m| m.0), found.last().map(|m| m.0)) else {
            return Ok(());
        };
        let provided = outputs.perform[before..].iter().map(|perform| match perform {
            ReleasedEffect::Provide { part, .. } => part.part.len(),
            _ => 0,
        });
        let bytes: usize = provided.chain(found.iter().map(|(_, message)| message.encoded_len())).sum();
        self.note_sent(to, last, bytes);
        let messages = ReceiveMessages {
            from: self.machine.partition().0,
            from_lineage: self.lineage.0,
            to_lineage,
            from_index: self.dependency_index(),
            first,
            messages: found.into_iter().map(|(_, message)| message).collect(),
        };
        outputs.perform.push(ReleasedEffect::Deliver { to, messages });
        Ok(())
    }

    /// The only lineage of a peer with which this partition exchanges messages.
    pub(super) fn peer_lineage(&mut self, peer: PartitionId) -> Result<u64, Halt> {
        Ok(self.see(|rows| maintenance::peer_lineage(rows, peer))?.unwrap_or(self.lineage).0)
    }

    /// Resends the whole outbox to recovered peers. Their old lineage may have acknowledged more than the rows record.
    pub(super) fn restart_channels(&mut self, peers: &[u32]) {
        let again_at = self.time.at(self.node_time).plus(self.tuning.resend_after);
        let channels = self.leader.iter_mut().flat_map(|leader| &mut leader.sent);
        for (_, sent) in channels.filter(|(to, _)| peers.contains(&to.0)) {
            (sent.acknowledged, sent.upto, sent.again_at) = (0, 0, Some(again_at));
        }
    }

    /// Records a page as in flight. Resending a large page too early would saturate a slow link
    /// with duplicates.
    fn note_sent(&mut self, to: PartitionId, last: u64, bytes: usize) {
        let (now, wait) = (self.time.at(self.node_time), self.tuning.resend_after);
        let Some(leader) = &mut self.leader else { return };
        let sent = leader.sent.entry(to).or_default();
        let waits = u32::try_from(bytes / BYTES_IN_A_WAIT).unwrap_or(u32::MAX);
        sent.long.extend((waits > 0).then_some((last, waits)));
        sent.upto = last;
        // Time out from the oldest page, because the receiver rejects messages after a gap.
        sent.again_at.get_or_insert(now.plus(sent.timeout(wait)));
    }

    /// Sends the large payloads that messages reference ahead of them, and returns the last message
    /// covered. Duplicates are stored once.
    fn provide(
        &mut self,
        to: PartitionId,
        (first, last): (u64, u64),
        outputs: &mut Outputs,
    ) -> Result<u64, Halt> {
        let machine = self.machine;
        // Payloads of messages to this partition are already here.
        if to == machine.partition() || mutants::active("messages-sent-without-their-payloads") {
            return Ok(last);
        }
        let named = self.see(|rows| machine.outbox_references(rows, to, (first, last)))?;
        let mut bytes = 0_usize;
        let mut provided = BTreeSet::new();
        for (sequence, reference) in named {
            if !provided.insert(reference) {
                continue;
            }
            bytes = bytes.saturating_add(usize::try_from(reference.bytes).unwrap_or(usize::MAX));
            if bytes > self.tuning.provided_max && sequence > first {
                return Ok(sequence - 1);
            }
            let parts = self.see(|rows| view::payload(rows, reference))?.unwrap_or_default();
            let (mut offset, apart) = (0, self.tuning.apart.at_version(self.tuning.cluster_version.get()));
            for part in parts {
                let length = part.len();
                let part = part_of(reference, offset, part, apart);
                outputs.perform.push(ReleasedEffect::Provide { to, part });
                offset += length;
            }
        }
        Ok(last)
    }

    /// Sends the next page after a durable acknowledgement.
    pub(super) fn on_acknowledged(
        &mut self,
        from: PartitionId,
        upto: u64,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        let (now, wait) = (self.time.at(self.node_time), self.tuning.resend_after);
        let Some(leader) = &mut self.leader else { return Ok(()) };
        let sent = leader.sent.entry(from).or_default();
        if upto > sent.acknowledged {
            sent.long.retain(|(last, _)| *last > upto);
            (sent.acknowledged, sent.again_at) = (upto, Some(now.plus(sent.timeout(wait))));
        }
        if sent.acknowledged >= sent.upto {
            sent.upto = sent.acknowledged;
            sent.again_at = None;
            return self.send(from, outputs);
        }
        Ok(())
    }

    /// Resends from the first unacknowledged message to each partition that has timed out.
    fn send_again(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        let Some(leader) = &mut self.leader else { return Ok(()) };
        let mut silent = Vec::new();
        for (to, sent) in &mut leader.sent {
            if sent.again_at.is_some_and(|at| at <= now) && !mutants::active("messages-never-sent-again") {
                sent.again_at = None;
                sent.upto = sent.acknowledged;
                sent.long.clear();
                silent.push(*to);
            }
        }
        for to in silent {
            self.send(to, outputs)?;
        }
        Ok(())
    }
}
