//! From the members that a group has to those it should have, a step at a time.
//!
//! The catalog says who should take part; whoever leads proposes what is missing. Nothing is
//! remembered between steps, so a new leader goes on where the last one stopped. Not here: what makes
//! a change safe (`replication`, "members"), and who should take part (`engine::catalog`).
//!
//! ```text
//! add what is missing as learners, one by one --> make them voters, all in one step (one for another: that is all)
//!   --> hand over, if the leader itself should go --> remove who should go
//! ```
//!
//! A node has one replica of a partition, so a member may be in the way of another: where a replica was on its way to
//! a node that was lost, and comes back. It goes before that one votes, and after all others do.

use std::collections::{BTreeMap, BTreeSet};

use engine::catalog::PlacementView;
use engine::id::NodeId;
use replication::{Error, Input, MemberChange, Membership, ReplicaId, Role};

use crate::partition::core::{Halt, Partition};
use crate::partition::messages::Event;
use crate::partition::mutants;

/// Who should take part in a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MembersWanted {
    /// Voters all of them.
    pub replicas: BTreeSet<ReplicaId>,
    /// On whose nodes some of those are to be, though they are none of them; with who is to be there.
    pub in_the_way: BTreeMap<ReplicaId, ReplicaId>,
}

impl MembersWanted {
    /// What a placement wants, where replicas were heard of on these nodes.
    pub fn of(placement: &PlacementView, heard: &BTreeMap<u64, NodeId>) -> Self {
        let replicas = placement.replicas.iter().map(|replica| ReplicaId(replica.replica)).collect();
        let there = heard.iter().filter_map(|(replica, node)| {
            let heir = placement.replicas.iter().find(|heir| heir.node == *node)?;
            Some((ReplicaId(*replica), ReplicaId(heir.replica)))
        });
        let in_the_way = there.filter(|(replica, _)| !BTreeSet::contains(&replicas, replica)).collect();
        Self { replicas, in_the_way }
    }
}

/// How often the clock of a replica's group ticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pace {
    /// Never: nobody else takes part, or should.
    None,
    /// Nobody uses the group.
    Slow,
    /// Others take part.
    Usual,
}

/// What brings the members closer to those that are wanted.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Try these in order, until one is taken.
    Change(Vec<Vec<MemberChange>>),
    /// Somebody who stays has to lead.
    HandOver(Vec<u64>),
}

impl Partition {
    /// Who should take part from now on.
    pub(in crate::partition) fn on_wanted(&mut self, wanted: MembersWanted) {
        self.wanted_members = (!wanted.replicas.is_empty()).then_some(wanted);
    }

    /// Hands leadership to the first that can take it, of those first that were heard lately: while it waits for one
    /// that is gone, nothing is accepted. Whoever does not lead has nothing to hand over.
    pub(in crate::partition) fn on_hand_over(&mut self, to: &[u64]) -> Result<(), Halt> {
        let heirs = to.iter().copied().map(ReplicaId).filter(|_| self.leader.is_some());
        let (heard, others): (Vec<_>, Vec<_>) = heirs.partition(|heir| self.group.has_heard(*heir));
        for replica in heard.into_iter().chain(others) {
            match self.group.step(Input::TransferTo { replica }) {
                Ok(()) => break,
                Err(Error::Refused(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// How fast time has to pass for this replica.
    pub fn pace(&self) -> Pace {
        let members = self.group.members();
        let is_wanted = self.wanted_members.as_ref().is_none_or(|wanted| wanted.replicas == members.voters);
        // A message of a read may have been lost: the next heartbeat repeats it.
        let is_asked = self.leader.as_ref().is_some_and(|leader| !leader.reads.is_empty());
        if !is_wanted || (is_asked && !self.group.is_lone_voter()) {
            Pace::Usual
        } else if self.group.is_lone_voter() {
            // It may have become the last voter while it followed.
            if self.group.role() == Role::Established { Pace::None } else { Pace::Usual }
        } else if self.group.dozes() {
            Pace::Slow
        } else {
            Pace::Usual
        }
    }

    /// Gives back room that was for more work than there is.
    pub fn shrink(&mut self) {
        if let Some(leader) = &mut self.leader {
            leader.shrink();
        }
    }

    /// Whether the next step may be possible after this. Ticks alone would do, and each step would wait for one.
    pub(in crate::partition) fn brings_members_on(&self, event: &Event) -> bool {
        matches!(event, Event::Ticked(_) | Event::Wanted(_) | Event::Stored { .. })
            || matches!(event, Event::Received { from, .. } if self.group.members().learners.contains(&ReplicaId(*from)))
    }

    /// The next step towards the members that are wanted. What is refused is tried again later.
    pub(in crate::partition) fn seek_members(&mut self) -> Result<(), Halt> {
        let Some(wanted) = self.wanted_members.as_ref().filter(|_| self.leader.is_some()) else {
            return Ok(());
        };
        if mutants::active("wanted-members-forgotten") {
            return Ok(());
        }
        let (members, own) = (self.group.members(), self.group.replica());
        let first = without_the_silent(members, wanted, |member| self.group.is_silent(*member));
        let next = next_step(members, wanted, own);
        if self.change_members(first)? {
            return Ok(());
        }
        match next {
            None => Ok(()),
            Some(Step::HandOver(to)) => self.on_hand_over(&to),
            Some(Step::Change(ways)) => self.change_members(ways).map(drop),
        }
    }

    /// Tries these in order; whether one was taken.
    fn change_members(&mut self, ways: Vec<Vec<MemberChange>>) -> Result<bool, Halt> {
        for changes in ways {
            match self.group.step(Input::ChangeMembers(changes)) {
                Ok(()) => return Ok(true),
                Err(Error::Refused(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(false)
    }
}

/// Ways to be rid of a silent voter that is to go, without waiting for all who come: a new witness begins only where
/// every voter with rows has the log, so it waits for that one. The first learner with rows that is ready takes its
/// place. If none is to be had, it goes before the witness votes.
fn without_the_silent(
    members: &Membership,
    wanted: &MembersWanted,
    is_silent: impl Fn(&ReplicaId) -> bool,
) -> Vec<Vec<MemberChange>> {
    let old = members.voters.difference(&wanted.replicas).find(|old| !old.is_witness() && is_silent(old));
    let Some(old) = old.filter(|_| !mutants::active("silent-voter-waits-for-all")) else { return Vec::new() };
    let is_hindered =
        |new| wanted.in_the_way.iter().any(|(member, heir)| heir == new && members.contains(*member));
    let coming = wanted.replicas.difference(&members.voters).filter(|new| !is_hindered(*new));
    let (witnesses, with_rows): (Vec<ReplicaId>, Vec<_>) = coming.partition(|new| new.is_witness());
    let is_there = |new: &ReplicaId| members.learners.contains(new) && !is_silent(new);
    if with_rows.is_empty() && witnesses.iter().any(is_there) {
        return vec![vec![MemberChange::Remove(*old)]];
    }
    let instead = |new| vec![MemberChange::Voter(new), MemberChange::Remove(*old)];
    with_rows.into_iter().filter(is_there).map(instead).collect()
}

fn next_step(members: &Membership, wanted: &MembersWanted, own: ReplicaId) -> Option<Step> {
    let MembersWanted { replicas: wanted, in_the_way } = wanted;
    // Whoever leads ends a change that is under way.
    if members.is_joint() {
        return None;
    }
    let all = members.members();
    if mutants::active("gone-before-others-vote")
        && let Some(gone) = members.voters.difference(wanted).find(|gone| **gone != own)
    {
        return Some(Step::Change(vec![vec![MemberChange::Remove(*gone)]]));
    }
    let hand_over = || Step::HandOver(wanted.iter().map(|heir| heir.0).collect());
    let in_the_way = || in_the_way.iter().filter(|(member, _)| all.contains(member));
    if let Some((first, _)) = in_the_way().min_by_key(|(member, _)| members.voters.contains(member)) {
        let further = |new: &ReplicaId| {
            vec![if all.contains(new) { MemberChange::Voter(*new) } else { MemberChange::Learner(*new) }]
        };
        let coming = || wanted.difference(&members.voters);
        let unhindered = coming().filter(|new| in_the_way().all(|(_, heir)| heir != *new));
        let before: Vec<_> = unhindered.filter(|_| members.voters.contains(first)).map(further).collect();
        return Some(if !before.is_empty() {
            Step::Change(before)
        } else if *first == own {
            hand_over()
        } else {
            // Where the group cannot spare it, its node may have made room all the same.
            Step::Change(
                [vec![MemberChange::Remove(*first)]].into_iter().chain(coming().map(further)).collect(),
            )
        });
    }
    if let Some(missing) = wanted.difference(&all).next() {
        return Some(Step::Change(vec![vec![MemberChange::Learner(*missing)]]));
    }
    let learners: Vec<ReplicaId> = wanted.difference(&members.voters).copied().collect();
    let leaving: Vec<ReplicaId> = members.voters.difference(wanted).copied().collect();
    // In one change. Four voters in between would need three, so the new one too where the old one is lost.
    if let ([new], [old]) = (&learners[..], &leaving[..])
        && *old != own
    {
        return Some(Step::Change(vec![vec![MemberChange::Voter(*new), MemberChange::Remove(*old)]]));
    }
    if !learners.is_empty() {
        return Some(Step::Change(promotions(&learners, members.voters.len())));
    }
    if !wanted.contains(&own) {
        return Some(hand_over());
    }
    let gone: Vec<_> = all.difference(wanted).copied().map(MemberChange::Remove).collect();
    (!gone.is_empty()).then(|| Step::Change(vec![gone]))
}

/// All of them at once; or, where some are not ready, each of those that leaves an odd number of
/// voters: an even one survives no more losses than one less.
fn promotions(learners: &[ReplicaId], voters: usize) -> Vec<Vec<MemberChange>> {
    let all = learners.iter().copied().map(MemberChange::Voter).collect();
    let single = voters.is_multiple_of(2) && learners.len() > 1;
    let singles = learners.iter().filter(|_| single).map(|learner| vec![MemberChange::Voter(*learner)]);
    std::iter::once(all).chain(singles).collect()
}

#[cfg(test)]
mod tests {
    use engine::catalog::ReplicaView;
    use engine::id::{HubId, PartitionId};

    use super::*;

    fn set(replicas: &[u64]) -> BTreeSet<ReplicaId> {
        replicas.iter().copied().map(ReplicaId).collect()
    }

    fn members(voters: &[u64], learners: &[u64]) -> Membership {
        Membership { voters: set(voters), learners: set(learners), ..Membership::default() }
    }

    fn step(voters: &[u64], learners: &[u64], wanted: &[u64]) -> Option<Step> {
        let wanted = MembersWanted { replicas: set(wanted), ..MembersWanted::default() };
        next_step(&members(voters, learners), &wanted, ReplicaId(voters[0]))
    }

    fn change(changes: &[MemberChange]) -> Option<Step> {
        Some(Step::Change(vec![changes.to_vec()]))
    }

    /// The voters after each step that changes them, where replica 1 leads and nothing is refused.
    fn voters_on_the_way(wanted: &[u64], in_the_way: &[(u64, u64)]) -> Vec<Vec<u64>> {
        let in_the_way = in_the_way.iter().map(|(old, new)| (ReplicaId(*old), ReplicaId(*new))).collect();
        let wanted = MembersWanted { replicas: set(wanted), in_the_way };
        let (mut members, mut voters) = (members(&[1, 2, 3], &[]), Vec::new());
        for _ in 0..10 {
            let Some(Step::Change(ways)) = next_step(&members, &wanted, ReplicaId(1)) else { break };
            let before = members.voters.clone();
            for change in &ways[0] {
                match *change {
                    MemberChange::Learner(new) => members.learners.insert(new),
                    MemberChange::Voter(new) => members.learners.remove(&new) && members.voters.insert(new),
                    MemberChange::Remove(old) => members.voters.remove(&old),
                };
            }
            voters.extend(
                (members.voters != before).then(|| members.voters.iter().map(|voter| voter.0).collect()),
            );
        }
        voters
    }

    #[test]
    fn a_voter_that_is_in_the_way_goes_when_all_vote_whom_it_does_not_hinder() {
        let voters = voters_on_the_way(&[1, 4, 5], &[(3, 5)]);
        assert_eq!(voters, [&[1, 2, 3, 4][..], &[1, 2, 4], &[1, 4, 5]]);
    }

    #[test]
    fn of_two_that_are_in_the_way_one_is_replaced_before_the_other_goes() {
        let voters = voters_on_the_way(&[1, 4, 5], &[(2, 4), (3, 5)]);
        assert_eq!(voters, [&[1, 3][..], &[1, 3, 4], &[1, 4], &[1, 4, 5]]);
    }

    #[test]
    fn one_voter_grows_to_three_by_learners_and_one_change() {
        use MemberChange::{Learner, Voter};
        assert_eq!(step(&[1], &[], &[1, 2, 3]), change(&[Learner(ReplicaId(2))]));
        assert_eq!(step(&[1], &[2], &[1, 2, 3]), change(&[Learner(ReplicaId(3))]));
        assert_eq!(step(&[1], &[2, 3], &[1, 2, 3]), change(&[Voter(ReplicaId(2)), Voter(ReplicaId(3))]));
        assert_eq!(step(&[1, 2, 3], &[], &[1, 2, 3]), None);
    }

    #[test]
    fn nobody_goes_before_those_who_come_vote() {
        use MemberChange::{Learner, Remove, Voter};
        assert_eq!(step(&[1, 2, 3], &[], &[1, 2, 4]), change(&[Learner(ReplicaId(4))]));
        assert_eq!(step(&[1, 2, 3], &[4], &[1, 2, 4]), change(&[Voter(ReplicaId(4)), Remove(ReplicaId(3))]));
        assert_eq!(
            step(&[1, 2, 3], &[4], &[2, 3, 4]),
            change(&[Voter(ReplicaId(4))]),
            "the leader goes later"
        );
        assert_eq!(step(&[1, 2, 3, 4], &[], &[1, 2, 4]), change(&[Remove(ReplicaId(3))]));
    }

    #[test]
    fn a_silent_voter_does_not_wait_for_a_witness_that_waits_for_it() {
        use MemberChange::{Remove, Voter};
        const OLD: u64 = ReplicaId::WITNESSES_FROM + 3;
        const NEW: u64 = ReplicaId::WITNESSES_FROM + 5;
        let ways = |members: Membership, wanted: &[u64], silent: &[u64]| {
            let wanted = MembersWanted { replicas: set(wanted), ..MembersWanted::default() };
            without_the_silent(&members, &wanted, |member| silent.contains(&member.0)).concat()
        };
        let (comes, goes) = (Voter(ReplicaId(4)), Remove(ReplicaId(2)));
        assert_eq!(ways(members(&[1, 2, OLD], &[4, NEW]), &[1, 4, NEW], &[2]), [comes, goes]);
        assert_eq!(ways(members(&[1, 2, 3], &[NEW]), &[1, 3, NEW], &[2]), [goes]);
        assert_eq!(ways(members(&[1, 2, OLD], &[NEW]), &[1, 4, NEW], &[2]), [], "one with rows will come");
        assert_eq!(ways(members(&[1, 2, 3], &[NEW]), &[1, 3, NEW], &[]), [], "it is heard");
        assert_eq!(ways(members(&[1, 2, 3], &[NEW]), &[1, 3, NEW], &[2, NEW]), [], "nobody waits for it");
    }

    #[test]
    fn a_leader_that_should_go_hands_over_first() {
        assert_eq!(step(&[1, 2, 3], &[], &[2, 3]), Some(Step::HandOver(vec![2, 3])));
    }

    #[test]
    fn a_change_that_is_under_way_is_left_alone() {
        let joint = Membership { outgoing: set(&[1]), ..members(&[1, 2], &[]) };
        let wanted = MembersWanted { replicas: set(&[1]), ..MembersWanted::default() };
        assert_eq!(next_step(&joint, &wanted, ReplicaId(1)), None);
    }

    #[test]
    fn who_is_in_the_way_of_another_goes_before_that_one_votes() {
        let replicas =
            [(2, 2), (3, 3), (5, 1)].map(|(replica, node)| ReplicaView { replica, node: NodeId(node) });
        let placement = PlacementView {
            hub: HubId(1),
            partition: PartitionId(0),
            first: vec![1],
            replicas: replicas.into(),
            version: 3,
            left: Vec::new(),
        };
        let heard = [(1, 1), (2, 2), (3, 3), (4, 4), (5, 1)].map(|(replica, node)| (replica, NodeId(node)));
        let wanted = MembersWanted::of(&placement, &heard.into());
        assert_eq!(
            wanted,
            MembersWanted { replicas: set(&[2, 3, 5]), in_the_way: [(ReplicaId(1), ReplicaId(5))].into() }
        );
        let members = members(&[1, 2, 3], &[4]);
        let ways = vec![vec![MemberChange::Remove(ReplicaId(1))], vec![MemberChange::Learner(ReplicaId(5))]];
        assert_eq!(next_step(&members, &wanted, ReplicaId(2)), Some(Step::Change(ways)));
        assert_eq!(next_step(&members, &wanted, ReplicaId(1)), Some(Step::HandOver(vec![2, 3, 5])));
    }

    #[test]
    fn learners_that_are_ready_do_not_wait_for_others_where_the_number_gets_odd() {
        use MemberChange::Voter;
        let both = vec![Voter(ReplicaId(3)), Voter(ReplicaId(4))];
        let ways = vec![both.clone(), vec![Voter(ReplicaId(3))], vec![Voter(ReplicaId(4))]];
        assert_eq!(step(&[1, 2], &[3, 4], &[1, 2, 3, 4]), Some(Step::Change(ways)));
        assert_eq!(step(&[1], &[3, 4], &[1, 3, 4]), Some(Step::Change(vec![both])));
    }
}
