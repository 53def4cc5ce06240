//! Witnesses: voters that store the log but no state, so that either of two sites can fail.
//!
//! An entry committed with a witness's acknowledgement may be on only one full replica. If that replica is
//! lost, the witness has the longest log and is elected. It catches up another voter and transfers leadership
//! at once. The witness must therefore have every entry that a full voter lacks:
//!
//! - It compacts only entries that the leader reports as marked durable on all full voters (`in_full`).
//! - It starts from a position only if all full voters have the log up to there.
//! - A learner is not promoted while it lacks entries that a witness may have compacted.
//! - At its size limit it accepts no more commands. It warns the leader beforehand, which pauses proposals.
//!
//! The replica id identifies a witness. Placement allows one per group.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use raft::eraftpb::{Entry, Message};

use super::Driver;
use crate::format::kind_of;
use crate::membership::Membership;
use crate::mutants;
use crate::types::{EntryKind, ReplicaId};
use crate::wire::Extra;

/// A witness reserves one part in this many for commands proposed before the leader learns that it is full. The
/// membership change that replaces a lost voter needs its acknowledgement and cannot overtake commands.
const RESERVE_PARTS: u64 = 4;

/// The index up to which every full voter has the log, marked durable.
#[derive(Debug, Default)]
pub(super) struct FullyStoredIndex {
    /// The value reported by a leader.
    reported: u64,
    /// Upper bound on the value sent to a witness by this or any earlier leader.
    announced: u64,
    /// Witnesses whose latest response reported them full. There can be two while one replaces the other.
    witnesses: BTreeSet<ReplicaId>,
    /// Leadership transfers that this witness has attempted, per voter.
    asked: BTreeMap<u64, u32>,
}

impl FullyStoredIndex {
    /// Earlier leaders cannot have reported more than this replica's last index.
    pub(super) fn begin_term(&mut self, last: u64) {
        self.announced = last;
        self.witnesses.clear();
        self.asked.clear();
    }

    /// Records whether a member's response reports it full.
    pub(super) fn on_capacity_report(&mut self, from: ReplicaId, reported: Extra) {
        if reported.full && from.is_witness() {
            self.witnesses.insert(from);
        } else {
            self.witnesses.remove(&from);
        }
    }
}

impl Driver {
    pub(super) fn replica(&self) -> ReplicaId {
        ReplicaId(self.config.group.replica)
    }

    pub(super) fn is_witness(&self) -> bool {
        self.replica().is_witness()
    }

    /// Whether this replica retains entries until every full voter has them.
    pub(super) fn keeps_for_others(&self) -> bool {
        self.is_witness() && !mutants::active("witness-lets-go-as-others-do")
    }

    pub(super) fn in_full_now(&self) -> u64 {
        if !self.is_leader() {
            return self.full.reported;
        }
        let members = self.members();
        // Include learners pending promotion, which could not get entries compacted in the meantime.
        let learners = members.learners.iter().filter(|learner| {
            (self.is_recently_active(**learner) && self.has_caught_up(**learner))
                || self.is_being_promoted(**learner)
        });
        let with_state = members.halves().flatten().chain(learners).filter(|member| !member.is_witness());
        with_state.map(|member| self.marked_durable_by(*member)).min().unwrap_or(0)
    }

    fn matched_by(&self, member: ReplicaId) -> u64 {
        self.node.raft.prs().get(member.0).map_or(0, |progress| progress.matched)
    }

    /// A joining witness waits for durability markers on all logs, which only a later write provides. An idle
    /// group has no such write, so this rewrites the state record.
    pub(super) fn mark_durable_for_new_witness(&mut self) {
        let is_awaited = !self.is_witness() && self.members().learners.iter().any(|it| it.is_witness());
        let is_quiet = self.in_flight.is_empty() && self.records.is_empty();
        if is_awaited && is_quiet && self.marked_durable < self.durable_end() {
            self.records.push(self.state_record());
        }
    }

    /// Returns [`Self::in_full_now`] and records it as sent to peers.
    pub(super) fn announce_in_full(&mut self) -> u64 {
        let in_full = self.in_full_now();
        self.full.announced = self.full.announced.max(in_full);
        in_full
    }

    /// Handles a leader's `in_full` index.
    pub(super) fn on_in_full(&mut self, upto: u64) {
        if upto <= self.full.reported {
            return;
        }
        self.full.reported = upto;
        if self.is_witness() && (self.is_full() || self.compact_wanted <= upto) {
            self.compact();
        }
    }

    /// Whether every full voter has the log up to the committed entry `index`, which had this membership. There may be
    /// no leader left to report it, but an entry committed without the witness was acknowledged by both other voters.
    pub(super) fn is_in_full(&self, index: u64, members: &Membership) -> bool {
        let with_state = members.voters.iter().filter(|voter| !voter.is_witness()).count();
        // A non-witness learner may lack the entry and be promoted soon.
        let is_third = !members.is_joint()
            && members.voters.contains(&self.replica())
            && (members.voters.len(), with_state) == (3, 2)
            && members.learners.iter().all(|learner| learner.is_witness());
        index <= self.in_full_now() || (is_third && index > self.last().index && !self.is_recovering())
    }

    /// Whether a future voter has every entry that a witness may have compacted.
    pub(super) fn covers_witness_compaction(&self, replica: ReplicaId) -> bool {
        let has_witness = self.members().members().iter().any(|member| member.is_witness());
        !has_witness || replica.is_witness() || self.matched_by(replica) >= self.full.announced
    }

    /// Whether a replica can accept the entry that promotes it. A witness that lags even slightly may have no space for
    /// it, and would never free any while a voter is lost.
    pub(super) fn can_accept_promotion(&self, replica: ReplicaId) -> bool {
        let has_room =
            self.matched_by(replica) >= self.recent_end() && !self.full.witnesses.contains(&replica);
        !replica.is_witness() || has_room || mutants::active("full-witness-becomes-a-voter")
    }

    /// See [`crate::Group::is_full`].
    pub(crate) fn is_full(&self) -> bool {
        let bytes_max = self.config.limits.behind_bytes_max;
        self.is_witness() && self.node.store().bytes() >= bytes_max - bytes_max / RESERVE_PARTS
    }

    /// See [`crate::Group::takes_commands`].
    pub(crate) fn takes_commands(&self) -> bool {
        !self.is_witness() || self.node.store().bytes() < self.config.limits.behind_bytes_max
    }

    /// See [`crate::Group::waits_for_a_voter`].
    pub(crate) fn waits_for_a_voter(&self) -> bool {
        if self.full.witnesses.is_empty() {
            return false;
        }
        let lags = |voter: &&ReplicaId| {
            let progress = self.node.raft.prs().get(voter.0);
            !voter.is_witness() && progress.is_none_or(|progress| progress.matched < self.commit())
        };
        let needs_it = |half: &BTreeSet<ReplicaId>| {
            // If no voter lags, the witness compacts once the log is marked durable, which requires more
            // writes.
            let lagging = half.iter().filter(lags).count();
            !half.is_disjoint(&self.full.witnesses) && lagging > 0 && (lagging + 1) * 2 >= half.len()
        };
        self.members().halves().any(needs_it) && !mutants::active("witness-filled-to-the-brim")
    }

    /// Trims an append to fit; the rest is resent. Even an empty append reports this log's position to the
    /// leader and advances the commit index, without which the witness could never compact.
    pub(super) fn as_much_as_fits(&self, mut message: Message) -> Message {
        if !self.takes_commands() && !mutants::active("witness-takes-more-than-it-may") {
            let is_small = |entry: &&Entry| kind_of(entry) != EntryKind::Command;
            let taken = message.entries.iter().take_while(is_small).count();
            message.entries.truncate(taken);
        }
        message
    }

    /// If this witness leads, catches up another voter and transfers leadership to it.
    pub(super) fn hand_on(&mut self) {
        let raft = &self.node.raft;
        let leads = self.is_witness() && self.is_leader() && raft.lead_transferee.is_none();
        if !leads || mutants::active("witness-keeps-its-office") {
            return;
        }
        let successors = self.members().voters.iter().filter(|voter| !voter.is_witness());
        let answers = successors.filter_map(|successor| Some((raft.prs().get(successor.0)?, successor.0)));
        // A voter may have failed since it responded, so try each in turn.
        let worth =
            |matched: u64, successor: u64| (Reverse(self.full.asked.get(&successor).copied()), matched);
        let best = answers
            .filter(|(it, _)| it.matched > 0)
            .max_by_key(|(it, successor)| worth(it.matched, *successor));
        if let Some((_, successor)) = best {
            *self.full.asked.entry(successor).or_default() += 1;
            self.node.transfer_leader(successor);
        }
    }
}
