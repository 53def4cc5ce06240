//! A group's membership at a log position, and changes to it.
//!
//! Every change of voters, even of one, uses joint consensus (Raft thesis, section 4.3). Consecutive
//! memberships then share a whole half, which `driver::recovery` relies on. A single learner is added or
//! removed in one step.
//!
//! Changes use the raft-rs encoding, because raft-rs decodes them itself. Field numbers are never reused.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState};

use crate::error::Refusal;
use crate::types::ReplicaId;

/// The members of a Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Membership {
    /// Replicas that count towards election and commit quorums.
    pub voters: BTreeSet<ReplicaId>,
    /// During a joint change, the previous voters, whose majority is also required.
    pub outgoing: BTreeSet<ReplicaId>,
    /// Replicas that receive the log but count towards no quorum.
    pub learners: BTreeSet<ReplicaId>,
    /// Voters before the change that are learners once it is done.
    pub learners_next: BTreeSet<ReplicaId>,
}

/// A requested change to one replica's role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberChange {
    /// Makes the replica a learner.
    Learner(ReplicaId),
    /// Makes the replica a voter.
    Voter(ReplicaId),
    /// Removes the replica from the group.
    Remove(ReplicaId),
}

/// The encoding of a membership in a snapshot, version 1.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct MembershipBytes {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    outgoing: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    learners: Vec<u64>,
    #[prost(uint64, repeated, tag = "4")]
    learners_next: Vec<u64>,
}

impl Membership {
    /// A membership with only these voters.
    pub fn of_voters(voters: impl IntoIterator<Item = ReplicaId>) -> Self {
        Self { voters: voters.into_iter().collect(), ..Self::default() }
    }

    /// Whether a change of voters is under way.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// All replicas that receive the log.
    pub fn members(&self) -> BTreeSet<ReplicaId> {
        self.voters.iter().chain(&self.outgoing).chain(&self.learners).copied().collect()
    }

    /// Whether this replica gets the log.
    pub fn contains(&self, replica: ReplicaId) -> bool {
        [&self.voters, &self.outgoing, &self.learners].iter().any(|part| part.contains(&replica))
    }

    /// Whether `replica` is the sole voter and no joint change is in progress.
    pub fn is_only_voter(&self, replica: ReplicaId) -> bool {
        !self.is_joint() && self.voters.len() == 1 && self.voters.contains(&replica)
    }

    /// Each set of voters of which a majority is needed.
    pub fn halves(&self) -> impl Iterator<Item = &BTreeSet<ReplicaId>> {
        std::iter::once(&self.voters).chain((!self.outgoing.is_empty()).then_some(&self.outgoing))
    }

    pub fn encode(&self) -> Bytes {
        let bytes = MembershipBytes {
            voters: numbers(&self.voters),
            outgoing: numbers(&self.outgoing),
            learners: numbers(&self.learners),
            learners_next: numbers(&self.learners_next),
        };
        Bytes::from(bytes.encode_to_vec())
    }

    /// Decodes a membership; `None` if it is malformed or invalid.
    pub fn decode(bytes: Bytes) -> Option<Self> {
        let bytes = MembershipBytes::decode(bytes).ok()?;
        let decoded = Self {
            voters: replicas(&bytes.voters),
            outgoing: replicas(&bytes.outgoing),
            learners: replicas(&bytes.learners),
            learners_next: replicas(&bytes.learners_next),
        };
        let plausible = !decoded.voters.is_empty()
            && !decoded.members().contains(&ReplicaId(0))
            && decoded.learners.is_disjoint(&decoded.voters)
            && decoded.learners_next.is_subset(&decoded.outgoing);
        plausible.then_some(decoded)
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        let mut conf = ConfState::default();
        conf.set_voters(numbers(&self.voters));
        conf.set_voters_outgoing(numbers(&self.outgoing));
        conf.set_learners(numbers(&self.learners));
        conf.set_learners_next(numbers(&self.learners_next));
        conf
    }

    pub(crate) fn of_conf_state(conf: &ConfState) -> Self {
        Self {
            voters: replicas(&conf.voters),
            outgoing: replicas(&conf.voters_outgoing),
            learners: replicas(&conf.learners),
            learners_next: replicas(&conf.learners_next),
        }
    }

    /// The membership after `change`, or why the change is invalid.
    pub(crate) fn after(&self, change: &Change) -> Result<Self, Refusal> {
        let mut next = self.clone();
        if change.0.is_empty() {
            if !self.is_joint() {
                return Err(Refusal::Members("no joint configuration to leave"));
            }
            next.learners.append(&mut next.learners_next);
            next.outgoing.clear();
            return Ok(next);
        }
        if self.is_joint() {
            return Err(Refusal::Changing);
        }
        change.0.iter().for_each(|change| next.take(*change, &self.voters));
        if next.voters.is_empty() {
            return Err(Refusal::Members("no voters would remain"));
        }
        if next == *self {
            return Err(Refusal::NothingNew);
        }
        // raft-rs uses joint consensus whenever there is more than one change.
        if next.voters != self.voters || change.0.len() > 1 {
            next.outgoing.clone_from(&self.voters);
        }
        Ok(next)
    }

    fn take(&mut self, change: MemberChange, outgoing: &BTreeSet<ReplicaId>) {
        match change {
            MemberChange::Learner(replica) => {
                self.voters.remove(&replica);
                let part =
                    if outgoing.contains(&replica) { &mut self.learners_next } else { &mut self.learners };
                part.insert(replica);
            }
            MemberChange::Voter(replica) => {
                self.learners.remove(&replica);
                self.learners_next.remove(&replica);
                self.voters.insert(replica);
            }
            MemberChange::Remove(replica) => {
                self.voters.remove(&replica);
                self.learners.remove(&replica);
                self.learners_next.remove(&replica);
            }
        }
    }
}

fn numbers(replicas: &BTreeSet<ReplicaId>) -> Vec<u64> {
    replicas.iter().map(|replica| replica.0).collect()
}

fn replicas(numbers: &[u64]) -> BTreeSet<ReplicaId> {
    numbers.iter().copied().map(ReplicaId).collect()
}

/// The contents of a *configuration* entry. An empty list leaves the joint configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Change(pub(crate) Vec<MemberChange>);

/// The encoding of a change in an entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct ChangeBytes {
    #[prost(int32, tag = "1")]
    transition: i32,
    #[prost(message, repeated, tag = "2")]
    changes: Vec<OneChangeBytes>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct OneChangeBytes {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    replica: u64,
}

/// Numbers of [`OneChangeBytes::kind`] and [`ChangeBytes::transition`]; never reused.
const KIND_VOTER: i32 = 0;
const KIND_REMOVE: i32 = 1;
const KIND_LEARNER: i32 = 2;
const TRANSITION_SIMPLE: i32 = 0;
const TRANSITION_JOINT: i32 = 2;

impl Change {
    /// Encodes the change and whether it enters a joint configuration.
    pub(crate) fn encode(&self, joint: bool) -> Bytes {
        let one = |change: &MemberChange| {
            let (kind, replica) = match *change {
                MemberChange::Voter(replica) => (KIND_VOTER, replica),
                MemberChange::Remove(replica) => (KIND_REMOVE, replica),
                MemberChange::Learner(replica) => (KIND_LEARNER, replica),
            };
            OneChangeBytes { kind, replica: replica.0 }
        };
        let transition = if joint { TRANSITION_JOINT } else { TRANSITION_SIMPLE };
        Bytes::from(ChangeBytes { transition, changes: self.0.iter().map(one).collect() }.encode_to_vec())
    }

    /// Decodes a change and whether it enters a joint configuration.
    pub(crate) fn decode(bytes: &Bytes) -> Option<(Self, bool)> {
        let bytes = ChangeBytes::decode(bytes.clone()).ok()?;
        let one = |change: &OneChangeBytes| {
            let replica = ReplicaId(change.replica);
            let member_change = match change.kind {
                KIND_VOTER => MemberChange::Voter(replica),
                KIND_REMOVE => MemberChange::Remove(replica),
                KIND_LEARNER => MemberChange::Learner(replica),
                _ => return None,
            };
            (change.replica > 0).then_some(member_change)
        };
        let changes: Option<Vec<MemberChange>> = bytes.changes.iter().map(one).collect();
        let known = [TRANSITION_SIMPLE, TRANSITION_JOINT].contains(&bytes.transition);
        changes.filter(|_| known).map(|changes| (Self(changes), bytes.transition == TRANSITION_JOINT))
    }

    /// Converts to the raft-rs type.
    pub(crate) fn of_library(&self, joint: bool) -> ConfChangeV2 {
        let one = |change: &MemberChange| {
            let (kind, replica) = match *change {
                MemberChange::Voter(replica) => (ConfChangeType::AddNode, replica),
                MemberChange::Remove(replica) => (ConfChangeType::RemoveNode, replica),
                MemberChange::Learner(replica) => (ConfChangeType::AddLearnerNode, replica),
            };
            let mut single = ConfChangeSingle::default();
            single.set_change_type(kind);
            single.node_id = replica.0;
            single
        };
        let mut change = ConfChangeV2::default();
        if joint {
            change.set_transition(ConfChangeTransition::Explicit);
        }
        change.set_changes(self.0.iter().map(one).collect::<Vec<_>>().into());
        change
    }
}

#[cfg(test)]
mod tests {
    use super::MemberChange::{Learner, Remove, Voter};
    use super::*;

    fn set(numbers: &[u64]) -> BTreeSet<ReplicaId> {
        replicas(numbers)
    }

    #[test]
    fn a_change_of_voters_is_joint_until_it_is_ended() {
        let three = Membership::of_voters([1, 2, 3].map(ReplicaId));
        let joint =
            three.after(&Change(vec![Voter(ReplicaId(4)), Remove(ReplicaId(1))])).expect("it is allowed");
        assert_eq!((&joint.voters, &joint.outgoing), (&set(&[2, 3, 4]), &set(&[1, 2, 3])));
        assert_eq!(joint.halves().count(), 2);
        assert_eq!(joint.after(&Change(vec![Voter(ReplicaId(5))])), Err(Refusal::Changing));
        let done = joint.after(&Change::default()).expect("it is under way");
        assert_eq!(done, Membership::of_voters([2, 3, 4].map(ReplicaId)));
        assert!(done.after(&Change::default()).is_err());
    }

    #[test]
    fn demoted_voter_becomes_a_learner_when_the_joint_change_ends() {
        let three = Membership::of_voters([1, 2, 3].map(ReplicaId));
        let joint = three.after(&Change(vec![Learner(ReplicaId(3))])).expect("it is allowed");
        assert_eq!((&joint.learners, &joint.learners_next), (&set(&[]), &set(&[3])));
        assert_eq!(Membership::decode(joint.encode()), Some(joint.clone()));
        let done = joint.after(&Change::default()).expect("it is under way");
        assert_eq!((&done.voters, &done.learners), (&set(&[1, 2]), &set(&[3])));
        assert_eq!(Membership::of_conf_state(&done.conf_state()), done);
    }

    #[test]
    fn learners_change_in_one_step_and_the_last_voter_cannot_be_removed() {
        let one = Membership::of_voters([ReplicaId(1)]);
        assert!(one.is_only_voter(ReplicaId(1)));
        let two = one.after(&Change(vec![Learner(ReplicaId(2))])).expect("it is allowed");
        assert!(!two.is_joint() && two.contains(ReplicaId(2)));
        assert_eq!(two.after(&Change(vec![Remove(ReplicaId(2))])), Ok(one.clone()));
        assert!(one.after(&Change(vec![Remove(ReplicaId(1))])).is_err());
    }

    #[test]
    fn change_round_trips_and_matches_the_raft_rs_encoding() {
        use protobuf::Message as _;
        let change = Change(vec![Voter(ReplicaId(4)), Learner(ReplicaId(3)), Remove(ReplicaId(1))]);
        for joint in [true, false] {
            let bytes = change.encode(joint);
            let library = change.of_library(joint).write_to_bytes().expect("it can be written");
            // raft-rs may write or omit a zero field, and reads both forms.
            assert_eq!(Change::decode(&library.into()), Some((change.clone(), joint)));
            assert_eq!(Change::decode(&bytes), Some((change.clone(), joint)));
        }
        assert_eq!(Change::decode(&Bytes::new()), Some((Change::default(), false)));
        assert_eq!(Change::decode(&Bytes::from_static(&[8, 1])), None);
    }

    #[test]
    fn invalid_membership_does_not_decode() {
        let empty = Membership::default();
        assert_eq!(Membership::decode(empty.encode()), None);
        let twice = Membership { learners: set(&[1]), ..Membership::of_voters([ReplicaId(1)]) };
        assert_eq!(Membership::decode(twice.encode()), None);
    }
}
