//! Replicas that may have lost what they acknowledged, and what their votes are worth.
//!
//! A tail that is cut off after a crash may have been durable and rotted; the replica cannot tell.
//! The argument has four steps, and holds while no two replicas lose something at once:
//! terms and votes are vouched for before anybody hears of them ([`Driver::proof`]);
//! the doubtful replica goes on in the next term (`open`); whoever leads from then on was elected
//! by enough others ([`elects`]); and with an entry of such a leader doubt ends
//! ([`Driver::is_doubtful`]). A group of which all replicas are up is never stopped by it.
//! A disk that lied may leave no cut tail, only a short log: the leader's heartbeats show it ([`Driver::refused`]).
//! One that began blank ([`crate::CorruptReplica`]) knows what it has lost, and elects nobody who lacks that, nor itself.
//!
//! Not here: finding out that a tail was cut off (`storage`).

use std::collections::{BTreeMap, BTreeSet};

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::Driver;
use crate::error::{Error, Refusal};
use crate::format::UnverifiedTail;
use crate::mutants;
use crate::types::{Config, LogId, ReplicaId, SyncLevel};

/// So many heartbeats in a row are no message that was garbled.
const HEARTBEATS_BEYOND_MAX: u8 = 3;

/// Votes for a candidate, until they are enough; by voter, with its word on whether it is doubtful.
#[derive(Debug, Default)]
pub(super) struct Ballot(BTreeMap<u64, (bool, Message)>);

impl Ballot {
    /// Whether they elect `own` by this half of the membership.
    fn elects(&self, half: &BTreeSet<ReplicaId>, own: (ReplicaId, bool)) -> bool {
        let others = self.0.iter().map(|(voter, (doubtful, _))| (ReplicaId(*voter), *doubtful));
        let votes: Vec<bool> = others
            .chain([own])
            .filter(|(voter, _)| half.contains(voter))
            .map(|(_, doubtful)| doubtful)
            .collect();
        let firm = votes.iter().filter(|doubtful| !**doubtful).count();
        elects(half.len(), votes.len(), firm)
    }
}

/// Whether so many votes elect in a group of `voters`; `firm` of them are without doubt.
///
/// A majority without doubt shares a voter with every majority that once acknowledged something, and
/// that voter has kept it. Otherwise every majority has to share two voters with these: one of them
/// may have lost it, and the other has it. One voter has no other, and its word must do. It is in doubt only as a half
/// of a joint membership, and what that commits the other half has too.
fn elects(voters: usize, votes: usize, firm: usize) -> bool {
    let majority = voters / 2 + 1;
    let shares_two_with_any_majority = voters + 2 - majority;
    firm >= majority || votes >= shares_two_with_any_majority.clamp(majority, voters.max(majority))
}

impl UnverifiedTail {
    /// The term in which it goes on. Whoever leads in the doubted one counts on what may be lost, and is not to go on;
    /// a later leader is elected without this replica's word. Before the first term there was nothing to lose.
    pub(super) fn next_term(self) -> u64 {
        if self.term == 0 { 0 } else { self.term + 1 }
    }

    /// Whether it still holds of a log that ends with `last`.
    pub(crate) fn lasts_at(self, last: LogId) -> bool {
        self.term > 0 && last.term <= self.term
    }

    /// Whether this replica had more than a log that ends with `last`.
    pub(crate) fn is_above(self, last: LogId) -> bool {
        last < self.floor
    }
}

/// How long an only voter that may have company listens: others elect one of them in half of it.
pub(super) fn listens_ticks(config: &Config) -> u32 {
    config.election_ticks.saturating_mul(4)
}

impl Driver {
    /// How durable terms and votes have to be. Where others hear of them they are vouched for, so they
    /// are never in a tail that is cut off: what may be lost are only entries of the leader of the
    /// last term.
    pub(super) fn proof(&self) -> SyncLevel {
        let is_heard = self.is_below_floor() || !self.members().is_only_voter(self.replica());
        if is_heard && !mutants::active("vote-leaves-unvouched") {
            SyncLevel::Vouched
        } else {
            SyncLevel::Synced
        }
    }

    /// See [`crate::Group::is_doubtful`]. An entry of a term above the doubted one came from a leader
    /// that was elected without counting on what may be lost, behind all that it may have been.
    pub(crate) fn is_doubtful(&self) -> bool {
        self.doubt.lasts_at(self.node.store().last())
    }

    /// Whether it has begun blank, and is not as far again as it was. Its members may be those of long ago, itself alone
    /// among them.
    pub(super) fn is_below_floor(&self) -> bool {
        self.doubt.is_above(self.node.store().last()) && !mutants::active("blank-replica-is-a-candidate")
    }

    /// See [`crate::Group::listens`].
    pub(crate) fn listens(&self) -> bool {
        self.listens_ticks > 0
    }

    /// Another speaks as a leader. What it says may not fit an older copy, and so may not count; but it is there.
    pub(super) fn listen_anew(&mut self) {
        if self.listens() {
            let is_alone = self.node.store().leaves_alone(self.replica());
            self.listens_ticks = if is_alone { listens_ticks(&self.config) } else { 0 };
        }
    }

    /// Time passes, so that a leader that is gone is missed and others get its vote.
    pub(super) fn tick_without_candidacy(&mut self) {
        self.listens_ticks = self.listens_ticks.saturating_sub(1);
        let raft = &mut self.node.raft;
        raft.election_elapsed = raft.election_timeout().min(raft.election_elapsed + 1);
    }

    /// What follows from an input that was not taken. A heartbeat commits only what its receiver has acknowledged, so
    /// a replica that lacks it has lost it. The leader would never send it again, and count on the replica all the same.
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

    /// Takes a vote for this replica; returns the votes that count now, because they are enough.
    pub(super) fn ballot(&mut self, vote: Message, doubtful: bool) -> Vec<Message> {
        let (state, term) = (self.node.raft.state, self.node.raft.term);
        let awaited = match vote.get_msg_type() {
            MessageType::MsgRequestVoteResponse => state == StateRole::Candidate && vote.term == term,
            _ => state == StateRole::PreCandidate && vote.term == term + 1,
        };
        if !awaited {
            return Vec::new();
        }
        let doubtful = doubtful && !mutants::active("doubtful-vote-counts-in-full");
        self.ballot.0.insert(vote.from, (doubtful, vote));
        let own = (self.replica(), self.is_doubtful());
        // Memberships that follow each other share a half, so each half is asked for itself.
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
    fn all_voters_together_elect_however_few_they_are() {
        for voters in 1..=9 {
            assert!(elects(voters, voters, 0) && !elects(voters, voters / 2, voters / 2), "{voters}");
        }
    }

    #[test]
    fn a_majority_without_doubt_elects_and_so_does_one_that_shares_two_with_any_other() {
        // Voters, the votes needed without doubt, and with.
        for (voters, firm, any) in [(2, 2, 2), (3, 2, 3), (4, 3, 3), (5, 3, 4), (7, 4, 5), (9, 5, 6)] {
            for votes in 1..=voters {
                assert_eq!(elects(voters, votes, votes), votes >= firm, "{votes} of {voters}");
                assert_eq!(elects(voters, votes, 0), votes >= any, "{votes} doubtful of {voters}");
                assert_eq!(elects(voters, votes, votes - 1), votes > firm || votes >= any);
            }
        }
    }
}
