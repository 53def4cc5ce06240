//! Applies each input to raft-rs.
//!
//! Messages are validated first, and a rejected message changes nothing.

use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};
use storage::Record;

use super::Driver;
use crate::error::{ProposeError, Refusal};
use crate::mutants;
use crate::types::{LogId, ReplicaId, Role};
use crate::validate::{self, Verdict};
use crate::wire::{self, Extra, Inbound, Incoming, Kind};

/// The multiple of `behind_bytes_max` retained for a responsive member.
const FOLLOWING_TIMES: u64 = 4;

impl Driver {
    pub(crate) fn propose(&mut self, data: Bytes) -> Result<LogId, ProposeError> {
        if self.role() != Role::Established || self.node.raft.lead_transferee.is_some() {
            return Err(ProposeError::NotEstablished);
        }
        let limit = self.config.limits.entry_bytes_max;
        if data.is_empty() {
            return Err(ProposeError::Empty);
        }
        if data.len() > limit {
            return Err(ProposeError::TooLarge { size: data.len(), limit });
        }
        let mut message = Message { from: self.node.raft.id, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.set_entries(vec![Entry { data, ..Entry::default() }].into());
        self.node.raft.step(message).map_err(|_| ProposeError::Busy)?;
        self.wake();
        self.observe();
        Ok(LogId { term: self.node.raft.term, index: self.node.raft.raft_log.last_index() })
    }

    pub(super) fn tick(&mut self) {
        self.grow_idle();
        self.note_end();
        self.count_silence();
        self.pacing.tick();
        self.mark_durable_for_new_witness();
        self.node.tick();
        // Repeated, because the other replicas may not exist yet. A pre-vote leaves the term at 0.
        if self.node.raft.term == 0 && self.config.first_candidate == Some(self.replica()) {
            self.campaign();
        }
    }

    pub(super) fn message(&mut self, from: ReplicaId, bytes: Bytes) -> Result<(), Refusal> {
        let incoming = match wire::decode(self.config.group, from, bytes)? {
            Inbound::Consensus(incoming) => incoming,
            Inbound::Sum(sum) => return self.on_peer_digest(from, sum),
            Inbound::AskRead { read, urgency } => return self.asked_read(from, read, urgency),
            Inbound::ReadReady { read, index } => return self.on_read_index_response(from, read, index),
        };
        if matches!(incoming.kind, Kind::Append | Kind::Heartbeat) {
            self.restart_leader_wait();
        }
        let verdict = validate::check(&self.node.raft, &incoming, self.durable >= self.urgent);
        self.note_fork(&incoming, verdict);
        let verdict = verdict?;
        if incoming.kind == Kind::Heartbeat {
            self.heartbeats_beyond = 0;
        }
        let is_replaced = self.installing.is_some();
        let is_ineligible = is_replaced || self.is_witness() || self.is_below_floor();
        let lacks_what_was_lost = incoming.candidacy().is_some_and(|last| self.unverified.is_above(last))
            && !mutants::active("blank-replica-votes-below-its-floor");
        if verdict == Verdict::Stale
            || lacks_what_was_lost
            || (is_ineligible && incoming.kind == Kind::TimeoutNow)
        {
            return Ok(());
        }
        let Incoming { kind, message, extra } = incoming;
        let reported = if message.term >= self.node.raft.term { extra } else { Extra::default() };
        let (peer, term) = (message.from, message.term);
        if term >= self.node.raft.term {
            self.update_idle_mode(peer, kind, extra.is_in_idle_mode);
        }
        let is_vote = matches!(kind, Kind::VoteResponse | Kind::PreVoteResponse) && !message.reject;
        let counts = match is_vote {
            true => self.ballot(message, extra.recovering),
            false => vec![self.as_much_as_fits(message)],
        };
        let reports_durable = matches!(kind, Kind::AppendResponse | Kind::HeartbeatResponse);
        if reports_durable && self.is_leader() && term == self.node.raft.term {
            self.reported_durable.insert(peer, extra.marked_durable);
            self.full.on_capacity_report(from, extra);
        }
        let held_back = self.holds_back(peer);
        for message in counts {
            self.step_paced(message).map_err(|_| Refusal::Field("kind"))?;
        }
        self.check_progress(peer);
        // The burst may be over, in which case the caller requests no further compaction.
        if held_back && !self.holds_back(peer) {
            self.compact();
        }
        self.on_in_full(reported.in_full);
        if reported.all_matched > self.all_matched {
            self.all_matched = reported.all_matched;
            if self.compact_wanted <= reported.all_matched {
                self.compact();
            }
        }
        Ok(())
    }

    /// raft-rs may rewind a follower to entries that it has already acknowledged; see `validate`.
    fn check_progress(&self, peer: u64) {
        if let Some(progress) = self.node.raft.prs().get(peer).filter(|_| self.is_leader()) {
            debug_assert!(progress.next_idx > progress.matched, "NextAboveMatched: {progress:?}");
        }
    }

    pub(super) fn persisted(&mut self, number: u64) -> Result<(), Refusal> {
        if number > self.number {
            return Err(Refusal::UnknownOutput(number));
        }
        let mut ready = 0;
        while self.in_flight.front().is_some_and(|front| front.number <= number) {
            let Some(front) = self.in_flight.pop_front() else { break };
            ready = ready.max(front.ready);
            self.marked_durable = self.marked_durable.max(front.marks_durable);
        }
        self.durable = self.durable.max(number);
        if self.settling.take_if(|change| *change <= number).is_some() {
            self.settled = self.members().clone();
        }
        if ready > 0 {
            self.node.on_persist_ready(ready);
            self.installed();
            if mutants::active("commit-on-sub-quorum") {
                self.forge_append_response();
            }
        }
        Ok(())
    }

    /// The seeded bug "commit on a sub-quorum": assumes that another voter has every entry.
    fn forge_append_response(&mut self) {
        let raft = &self.node.raft;
        let other = self.members().voters.iter().find(|voter| voter.0 != raft.id).copied();
        let Some(other) = other.filter(|_| self.is_leader()) else { return };
        let mut message = Message {
            from: other.0,
            to: raft.id,
            term: raft.term,
            index: raft.raft_log.last_index(),
            ..Message::default()
        };
        message.set_msg_type(MessageType::MsgAppendResponse);
        if self.node.step(message).is_err() {
            self.campaign_due = false;
        }
    }

    pub(super) fn campaign(&mut self) {
        let was_due = std::mem::take(&mut self.campaign_due);
        let others_vote = !self.members().is_only_voter(self.replica());
        // raft-rs checks this only when its own election timeout starts the campaign.
        let may = self.node.raft.promotable() && self.installing.is_none() && !self.is_below_floor();
        if !may || (was_due && others_vote) {
            return;
        }
        // The only error is a log that cannot be read, and this one is in memory.
        let _outcome = self.node.campaign();
    }

    pub(super) fn transfer_to(&mut self, replica: ReplicaId) -> Result<(), Refusal> {
        if self.role() != Role::Established {
            return Err(Refusal::NotEstablished);
        }
        if self.node.raft.prs().get(replica.0).is_none() {
            return Err(Refusal::UnknownSender);
        }
        // Proposals are blocked until the target has the whole log.
        let may_lead = self.members().voters.contains(&replica) && !replica.is_witness();
        if !may_lead || !self.has_caught_up(replica) {
            return Err(Refusal::Members(
                "the transfer target must be an up-to-date voter and not a witness",
            ));
        }
        self.node.transfer_leader(replica.0);
        Ok(())
    }

    /// The last durable index.
    pub(super) fn durable_end(&self) -> u64 {
        self.node.raft.raft_log.persisted
    }

    /// Entries from `first` on were overwritten, so no durability marker covers them.
    pub(super) fn replaced_from(&mut self, first: u64) {
        self.marked_durable = self.marked_durable.min(first - 1);
        self.in_flight.iter_mut().for_each(|front| front.marks_durable = front.marks_durable.min(first - 1));
    }

    /// Drops entries that the caller does not need and that every member has, ignoring members that lag too far.
    pub(super) fn compact(&mut self) {
        self.compact_at_least(0);
    }

    /// Also drops the entries up to `index` that other members lack.
    pub(super) fn compact_at_least(&mut self, index: u64) {
        let reach = match self.holds_too_much() {
            _ if self.keeps_for_others() => self.in_full_now(),
            true => self.needed_by_followers(),
            false => self.all_matched_now(),
        };
        let reach = reach.min(self.needed_after_states()).max(index);
        let upto = self.compact_wanted.min(reach).min(self.node.raft.raft_log.applied);
        if upto <= self.node.store().compacted().index {
            return;
        }
        self.node.mut_store().compact(upto);
        let group = self.config.group;
        self.records.push(self.state_record());
        self.records.push(Record::Compacted { group, upto });
    }

    fn holds_too_much(&self) -> bool {
        self.node.store().bytes() > self.config.limits.behind_bytes_max
    }

    /// Whether this leader is over its retention limit and the member lacks entries that it could otherwise compact.
    fn holds_back(&self, member: u64) -> bool {
        let lacks = || self.node.raft.prs().get(member).is_some_and(|it| it.matched < self.compact_wanted);
        self.holds_too_much() && self.is_leader() && lacks()
    }

    /// The lowest matched index among responsive members that are not far behind. Some member always lags a little
    /// during a burst, and a snapshot for it may be gigabytes.
    fn needed_by_followers(&self) -> u64 {
        let bytes_max = self.config.limits.behind_bytes_max.saturating_mul(FOLLOWING_TIMES);
        let is_near = |matched: &u64| {
            self.node
                .store()
                .bytes_between(*matched, self.compact_wanted)
                .is_some_and(|bytes| bytes <= bytes_max)
        };
        let members = self.node.raft.prs().iter().filter(|_| self.is_leader());
        let reachable = members.filter(|(id, it)| it.recent_active || self.pacing.is_awaited(**id));
        reachable.map(|(_, progress)| progress.matched).filter(is_near).min().unwrap_or(u64::MAX)
    }

    /// The index after which snapshot recipients need entries. Stops tracking those that have caught up or left.
    fn needed_after_states(&mut self) -> u64 {
        let is_too_much = self.node.store().bytes() > self.config.limits.catch_up_bytes_max;
        if !self.is_leader() || is_too_much || mutants::active("log-let-go-while-a-state-is-carried") {
            self.carried.clear();
        }
        self.carried.retain(|member, upto| {
            let Some(progress) = self.node.raft.prs().get(member.0) else { return false };
            *upto = progress.matched.max(*upto);
            progress.matched < self.compact_wanted
        });
        self.carried.values().copied().min().unwrap_or(u64::MAX)
    }

    pub(super) fn all_matched_now(&self) -> u64 {
        if !self.is_leader() {
            return self.all_matched;
        }
        let forgotten = self.node.store().forgotten().index;
        // A member that already needs a snapshot does not hold back compaction.
        let members = self.node.raft.prs().iter().filter(|(_, progress)| progress.next_idx > forgotten);
        members.map(|(id, _)| self.marked_durable_by(ReplicaId(*id))).min().unwrap_or(0)
    }

    /// The highest index that a member reports as matched and covered by a durability marker.
    pub(super) fn marked_durable_by(&self, member: ReplicaId) -> u64 {
        let reported = self.reported_durable.get(&member.0).copied().unwrap_or(0);
        let marked_durable = if member == self.replica() { self.marked_durable } else { reported };
        self.node.raft.prs().get(member.0).map_or(0, |progress| progress.matched.min(marked_durable))
    }
}
