//! Voting rules for recovering replicas, which may have lost acknowledged entries.
//!
//! A tail truncated after a crash may have been durable and then corrupted; the replica cannot tell. These
//! rules are safe as long as no two replicas lose data at once:
//!
//! 1. Terms and votes get a durability marker before they are sent ([`Driver::proof`]).
//! 2. A recovering replica restarts in the next term (`open`).
//! 3. An election that relies on its vote needs a larger quorum ([`elects`]).
//! 4. Recovery ends with an entry from a leader elected that way ([`Driver::is_recovering`]).
//!
//! The rules never block a group whose replicas are all up. A disk that drops synced writes may leave a short
//! log without a torn tail; heartbeats reveal that ([`Driver::refused`]). A wiped replica
//! ([`crate::CorruptReplica`]) knows what it lost, and votes for no candidate that lacks it, including
//! itself.

use std::collections::{BTreeMap, BTreeSet};

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::Driver;
use crate::error::{Error, Refusal};
use crate::format::UnverifiedTail;
use crate::mutants;
use crate::types::{Config, LogId, ReplicaId, SyncLevel};

/// This many consecutive heartbeats beyond the log rule out a corrupted message.
const HEARTBEATS_BEYOND_MAX: u8 = 3;

/// Votes held back until they form a quorum, each with whether its voter is recovering.
#[derive(Debug, Default)]
pub(super) struct Ballot(BTreeMap<u64, (bool, Message)>);

impl Ballot {
    /// Whether the votes elect `own` in this half of the membership.
    fn elects(&self, half: &BTreeSet<ReplicaId>, own: (ReplicaId, bool)) -> bool {
        let others = self.0.iter().map(|(voter, (recovering, _))| (ReplicaId(*voter), *recovering));
        let votes: Vec<bool> = others
            .chain([own])
            .filter(|(voter, _)| half.contains(voter))
            .map(|(_, recovering)| recovering)
            .collect();
        let verified = votes.iter().filter(|recovering| !**recovering).count();
        elects(half.len(), votes.len(), verified)
    }
}

/// Whether `votes` win an election among `voters`, when `verified` of them are from replicas that are not
/// recovering.
///
/// A majority of firm votes shares a voter with every earlier commit quorum, and that voter still has the
/// entry. Otherwise the votes must share two voters with every majority, because one of the two may have lost
/// it. A sole voter has to be trusted. It is recovering only as one half of a joint configuration, whose
/// commits the other half also has.
fn elects(voters: usize, votes: usize, verified: usize) -> bool {
    let majority = voters / 2 + 1;
    let shares_two_with_any_majority = voters + 2 - majority;
    verified >= majority || votes >= shares_two_with_any_majority.clamp(majority, voters.max(majority))
}

impl UnverifiedTail {
    /// The term to restart in. The old term's leader relies on entries that may be lost, so it must step
    /// down; later leaders do not rely on them. Nothing can be lost before the first term.
    pub(super) fn next_term(self) -> u64 {
        if self.term == 0 { 0 } else { self.term + 1 }
    }

    /// Whether a log that ends at `last` is still recovering.
    pub(crate) fn lasts_at(self, last: LogId) -> bool {
        self.term > 0 && last.term <= self.term
    }

    /// Whether this replica had more than a log that ends with `last`.
    pub(crate) fn is_above(self, last: LogId) -> bool {
        last < self.floor
    }
}

/// How long a sole voter that may have unknown peers waits for a leader. Peers would elect one in half this
/// time.
pub(super) fn listens_ticks(config: &Config) -> u32 {
    config.election_ticks.saturating_mul(4)
}

impl Driver {
    /// The durability required for terms and votes. If other replicas will see them they get a marker, so a
    /// truncated tail can hold only entries of the last term's leader.
    pub(super) fn proof(&self) -> SyncLevel {
        let is_heard = self.is_below_floor() || !self.members().is_only_voter(self.replica());
        if is_heard && !mutants::active("vote-leaves-unvouched") {
            SyncLevel::MarkedDurable
        } else {
            SyncLevel::Synced
        }
    }

    /// See [`crate::Group::is_recovering`]. An entry of a later term ends recovery: its leader was elected
    /// without relying on the lost tail, and the entry follows anything committed there.
    pub(crate) fn is_recovering(&self) -> bool {
        self.unverified.lasts_at(self.node.store().last())
    }

    /// Whether this replica was wiped and has not regained its former last entry. Its membership may then be
    /// outdated, and may list only itself.
    pub(super) fn is_below_floor(&self) -> bool {
        self.unverified.is_above(self.node.store().last()) && !mutants::active("blank-replica-is-a-candidate")
    }

    /// See [`crate::Group::listens`].
    pub(crate) fn listens(&self) -> bool {
        self.listens_ticks > 0
    }

    /// Restarts the wait on a leader's message. Even a message that a restored older copy must reject proves
    /// that the leader exists.
    pub(super) fn restart_leader_wait(&mut self) {
        if self.listens() {
            let is_alone = self.node.store().leaves_alone(self.replica());
            self.listens_ticks = if is_alone { listens_ticks(&self.config) } else { 0 };
        }
    }

    /// Advances time without campaigning, so that this replica notices a failed leader and can vote for
    /// others.
    pub(super) fn tick_without_candidacy(&mut self) {
        self.listens_ticks = self.listens_ticks.saturating_sub(1);
        let raft = &mut self.node.raft;
        raft.election_elapsed = raft.election_timeout().min(raft.election_elapsed + 1);
    }

    /// Handles a rejected input. A heartbeat commits only entries that its receiver acknowledged, so a
    /// replica that lacks them has lost data. The leader would keep counting that replica and never resend
    /// them.
    pub(super) fn refused(&mut self, refusal: Refusal) -> Error {
        if refusal == Refusal::BeyondTheLog && !mutants::active("lost-entries-go-unnoticed") {
            self.heartbeats_beyond += 1;
        }
        if self.heartbeats_beyond < HEARTBEATS_BEYOND_MAX {
            return Error::Refused(refusal);
        }
        let why = format!(
            "its log ends at {} and lacks entries that it acknowledged: the disk lost synced writes, or the \
             data directory is an older copy",
            self.last().index
        );
        Error::Stopped { group: self.config.group, why }
    }

    /// Records a vote for this replica, and releases the held votes once they form a quorum.
    pub(super) fn ballot(&mut self, vote: Message, recovering: bool) -> Vec<Message> {
        let (state, term) = (self.node.raft.state, self.node.raft.term);
        let awaited = match vote.get_msg_type() {
            MessageType::MsgRequestVoteResponse => state == StateRole::Candidate && vote.term == term,
            _ => state == StateRole::PreCandidate && vote.term == term + 1,
        };
        if !awaited {
            return Vec::new();
        }
        let recovering = recovering && !mutants::active("doubtful-vote-counts-in-full");
        self.ballot.0.insert(vote.from, (recovering, vote));
        let own = (self.replica(), self.is_recovering());
        // Consecutive memberships share a half, so each half is checked separately.
        if !self.members().halves().all(|half| self.ballot.elects(half, own)) {
            return Vec::new();
        }
        std::mem::take(&mut self.ballot.0).into_values().map(|(_, vote)| vote).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::elects;

    #[test]
    fn unanimous_vote_elects_for_any_group_size() {
        for voters in 1..=9 {
            assert!(elects(voters, voters, 0) && !elects(voters, voters / 2, voters / 2), "{voters}");
        }
    }

    #[test]
    fn election_needs_a_firm_majority_or_two_voters_in_common_with_every_majority() {
        // Voters, then the votes needed without and with recovering replicas.
        for (voters, verified, any) in [(2, 2, 2), (3, 2, 3), (4, 3, 3), (5, 3, 4), (7, 4, 5), (9, 5, 6)] {
            for votes in 1..=voters {
                assert_eq!(elects(voters, votes, votes), votes >= verified, "{votes} of {voters}");
                assert_eq!(elects(voters, votes, 0), votes >= any, "{votes} recovering of {voters}");
                assert_eq!(elects(voters, votes, votes - 1), votes > verified || votes >= any);
            }
        }
    }
}
