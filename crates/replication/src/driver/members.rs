//! Membership changes and snapshot installation.
//!
//! A change takes effect on a replica when that replica emits it as committed, and only then may the next
//! begin. A change of voters takes two entries; the current leader proposes the second automatically.
//!
//! The caller transfers snapshots. Installing one is a single atomic step in the log, which switches from the
//! old log and state to the new.

use raft::eraftpb::{Entry, EntryType, Message, MessageType, Snapshot};
use raft::{GetEntriesContext, ProgressState, StateRole};
use storage::Record;

use super::Driver;
use crate::error::Refusal;
use crate::format::{StateBytes, kind_of};
use crate::membership::{Change, MemberChange, Membership};
use crate::mutants;
use crate::types::{EntryKind, Event, LogId, Output, ReplicaId, Role};
use crate::wire::POSITION_MAX;

/// Entries that a learner may lack and still be promoted: a few round trips' worth.
const CATCH_UP_ENTRIES: u64 = 1024;
/// The same limit in bytes, because that many large entries can total half a gigabyte.
const CATCH_UP_BYTES: u64 = 1 << 20;

impl Driver {
    pub(crate) fn members(&self) -> &Membership {
        self.node.store().members()
    }

    pub(crate) fn members_at(&self, index: u64) -> Option<&Membership> {
        self.node.store().members_at(index)
    }

    /// Whether this replica is the only member.
    pub(crate) fn is_lone_voter(&self) -> bool {
        let members = self.members();
        members.is_only_voter(self.replica()) && members.learners.is_empty() && !self.is_below_floor()
    }

    pub(super) fn change_members(&mut self, changes: Vec<MemberChange>) -> Result<(), Refusal> {
        if self.role() != Role::Established || self.node.raft.lead_transferee.is_some() {
            return Err(Refusal::NotEstablished);
        }
        if self.node.raft.has_pending_conf() {
            return Err(Refusal::Changing);
        }
        if changes.is_empty() {
            return Err(Refusal::Members("the change is empty"));
        }
        let change = Change(changes);
        let members = self.members();
        let next = members.after(&change)?;
        if !next.voters.contains(&self.replica()) {
            return Err(Refusal::Members("the leader must transfer leadership before it is removed"));
        }
        let may_vote = |voter: &ReplicaId| {
            self.has_caught_up(*voter)
                && self.covers_witness_compaction(*voter)
                && self.can_accept_promotion(*voter)
        };
        if !next.voters.difference(&members.voters).all(may_vote) {
            return Err(Refusal::Members("only an up-to-date learner can be promoted to voter"));
        }
        // A new voter has just caught up, so it is reachable.
        let is_reachable = |voter: &&ReplicaId| {
            **voter == self.replica() || !members.voters.contains(voter) || self.is_recently_active(**voter)
        };
        let reachable = next.voters.iter().filter(is_reachable);
        if next.voters != members.voters && reachable.count() * 2 <= next.voters.len() {
            return Err(Refusal::Members("a quorum of the new voters is not reachable"));
        }
        self.propose_change(&change, next.is_joint())
    }

    /// Records the last index, once per tick.
    pub(super) fn note_end(&mut self) {
        if self.ends.len() >= self.config.election_ticks as usize / 2 {
            self.ends.pop_front();
        }
        self.ends.push_back(self.last().index);
    }

    /// Counts each member's inactive ticks. raft-rs clears `recent_active` every election timeout, so one sample is not
    /// enough.
    pub(super) fn count_silence(&mut self) {
        let members = self.node.raft.prs().iter().filter(|_| self.is_leader());
        let unreachable = members.filter(|(id, it)| **id != self.node.raft.id && !it.recent_active);
        let longer = |id: u64| (id, self.silent_ticks.get(&id).map_or(1, |ticks| ticks.saturating_add(1)));
        self.silent_ticks = unreachable.map(|(id, _)| longer(*id)).collect();
    }

    /// See [`crate::Group::is_silent`].
    pub(crate) fn is_silent(&self, replica: ReplicaId) -> bool {
        let is_long = |ticks: &u32| *ticks > 2 * self.config.election_ticks;
        !self.is_recently_active(replica) && self.silent_ticks.get(&replica.0).is_some_and(is_long)
    }

    /// Where the log ended half an election timeout ago.
    pub(super) fn recent_end(&self) -> u64 {
        self.ends.front().copied().unwrap_or(self.last().index)
    }

    /// Compares with the log of half an election timeout ago, because a distant member always lacks whatever a busy
    /// leader writes in one round trip (Ongaro's dissertation, 4.2.1, also measures in time).
    pub(crate) fn has_caught_up(&self, replica: ReplicaId) -> bool {
        let last = self.recent_end();
        let progress = self.node.raft.prs().get(replica.0);
        let lacks_much = |matched| self.node.store().bytes_between(matched, last) > Some(CATCH_UP_BYTES);
        progress.is_some_and(|progress| {
            progress.state == ProgressState::Replicate
                && progress.matched + CATCH_UP_ENTRIES >= last
                && !lacks_much(progress.matched)
        })
    }

    /// Whether this leader's log has a pending promotion of the learner. It will take effect even if the learner stays
    /// unreachable.
    pub(super) fn is_being_promoted(&self, learner: ReplicaId) -> bool {
        if !self.node.raft.has_pending_conf() {
            return false;
        }
        let log = &self.node.raft.raft_log;
        let pending =
            log.entries(log.first_index().max(log.applied + 1), None, GetEntriesContext::empty(false));
        let changes = pending.iter().flatten().filter(|entry| kind_of(entry) == EntryKind::Configuration);
        let mut changes = changes.filter_map(|entry| Change::decode(&entry.data));
        changes.any(|(change, _)| change.0.contains(&MemberChange::Voter(learner)))
    }

    fn propose_change(&mut self, change: &Change, joint: bool) -> Result<(), Refusal> {
        let mut entry = Entry { data: change.encode(joint), ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        let mut message = Message { from: self.node.raft.id, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.set_entries(vec![entry].into());
        self.node.step(message).map_err(|_| Refusal::Changing)
    }

    /// Leaves the joint configuration. Any leader does this, so it needs no stored state.
    pub(super) fn end_change(&mut self) {
        let raft = &self.node.raft;
        let may = self.role() == Role::Established && raft.lead_transferee.is_none();
        if may && self.members().is_joint() && !raft.has_pending_conf() {
            // If too much is uncommitted, a later call retries.
            let _busy = self.propose_change(&Change::default(), false);
        }
    }

    /// Applies the membership changes among emitted entries, and returns the events that report them.
    pub(super) fn apply_changes(&mut self, entries: &[Entry]) -> Vec<Event> {
        let mut events = Vec::new();
        for entry in entries.iter().filter(|entry| kind_of(entry) == EntryKind::Configuration) {
            let (change, joint) = Change::decode(&entry.data).expect("a change was read before it was taken");
            let members = self.members().after(&change).expect("a leader proposes only valid changes");
            let conf = self.node.apply_conf_change(&change.of_library(joint));
            let conf = conf.expect("raft-rs accepts valid changes");
            assert_eq!(Membership::of_conf_state(&conf), members, "raft-rs agrees on the members");
            self.node.mut_store().change(entry.index, members.clone());
            events.push(Event::Members { index: entry.index, membership: members });
        }
        events
    }

    /// Steps down if this leader is no longer a voter. It was elected as a voter with the change already in its log, so
    /// the change could not be rejected.
    pub(super) fn step_down_if_not_voter(&mut self) {
        if self.is_leader() && !self.members().voters.contains(&self.replica()) && !self.members().is_joint()
        {
            let term = self.node.raft.term;
            self.node.raft.become_follower(term, 0);
            self.observe();
        }
    }

    pub(crate) fn settled_members(&self) -> &Membership {
        &self.settled
    }

    /// See [`crate::Group::behind`].
    pub(crate) fn behind(&self, replica: ReplicaId) -> Option<u64> {
        let raft = &self.node.raft;
        let progress = raft.prs().get(replica.0).filter(|_| self.is_leader())?;
        Some(raft.raft_log.last_index().saturating_sub(progress.matched))
    }

    /// See [`crate::Group::transferee`].
    pub(crate) fn transferee(&self) -> Option<ReplicaId> {
        self.node.raft.lead_transferee.map(ReplicaId)
    }

    /// See [`crate::Group::is_recently_active`].
    pub(crate) fn is_recently_active(&self, replica: ReplicaId) -> bool {
        self.node.raft.prs().get(replica.0).is_some_and(|progress| progress.recent_active)
    }

    pub(crate) fn wants_snapshot(&self) -> Vec<(ReplicaId, u64)> {
        // An elected leader may need these members in order to become established.
        if !self.is_leader() || self.is_witness() {
            return Vec::new();
        }
        let (store, own) = (self.node.store(), self.node.raft.id);
        let forgotten = store.forgotten().index;
        let members = self.node.raft.prs().iter().filter(|(_, progress)| progress.recent_active);
        let behind = members.filter(|(id, progress)| **id != own && progress.next_idx <= forgotten);
        let needs = |id: u64| (ReplicaId(id), forgotten.max(store.member_since(ReplicaId(id))));
        let mut wants: Vec<_> = behind.map(|(id, _)| needs(*id)).collect();
        wants.sort_unstable();
        wants
    }

    pub(super) fn install(&mut self, id: LogId, membership: &Membership) -> Result<(), Refusal> {
        let raft = &self.node.raft;
        if self.installing.is_some() {
            return Err(Refusal::Changing);
        }
        if !(1..=POSITION_MAX).contains(&id.index) || id.term == 0 || id.term > raft.term {
            return Err(Refusal::Field("id"));
        }
        if !membership.contains(self.replica()) {
            return Err(Refusal::Members("this replica is not a member"));
        }
        if raft.state != StateRole::Follower || raft.leader_id == 0 {
            return Err(Refusal::NoLeader);
        }
        if self.keeps_for_others() && !self.is_in_full(id.index, membership) {
            return Err(Refusal::NotInFull);
        }
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (id.index, id.term);
        metadata.set_conf_state(membership.conf_state());
        let mut message =
            Message { from: raft.leader_id, to: raft.id, term: raft.term, ..Message::default() };
        message.set_msg_type(MessageType::MsgSnapshot);
        message.set_snapshot(snapshot);
        self.node.step(message).map_err(|_| Refusal::Field("kind"))?;
        // Even a stale snapshot reports this log's position to the leader, which may have missed it and would keep
        // offering snapshots older than its own log.
        let is_taken = self.node.raft.raft_log.unstable_snapshot().is_some();
        if is_taken { Ok(()) } else { Err(Refusal::NothingNew) }
    }

    /// Replaces the log with a snapshot; the state record is the commit point. Old entries beyond the snapshot conflict
    /// with committed ones and are truncated first.
    pub(super) fn collect_snapshot(&mut self, snapshot: &Snapshot, output: &mut Output, number: u64) {
        let group = self.config.group;
        let metadata = snapshot.get_metadata();
        let id = LogId { term: metadata.term, index: metadata.index };
        let members = if mutants::active("members-of-snapshot-forgotten") {
            self.node.store().base().clone()
        } else {
            Membership::of_conf_state(metadata.get_conf_state())
        };
        self.replaced_from(id.index + 1);
        let store = self.node.mut_store();
        if store.last().index > id.index {
            output.records.push(Record::Entries { group, first: id.index + 1, entries: Vec::new() });
        }
        store.install(id, members);
        let state = StateBytes::of(&store.hard, store.base(), id, self.unverified).encoded();
        output.records.push(Record::State { group, state });
        output.records.push(Record::Compacted { group, upto: id.index });
        (self.installing, self.settling) = (Some((number, id)), Some(number));
        let after = if mutants::active("installed-before-durable") { 0 } else { number };
        self.held_events.hold(after, Event::Installed { id });
    }

    /// Once an installed snapshot is durable, allows the entries after it to be emitted.
    pub(super) fn installed(&mut self) {
        let durable = self.durable;
        if let Some((_, id)) = self.installing.take_if(|(number, _)| *number <= durable) {
            self.node.advance_apply_to(id.index);
        }
    }
}
