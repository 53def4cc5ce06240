//! Converges a Raft group's membership on the catalog's, one change at a time.
//!
//! The leader derives each step from the current membership, so a new leader continues where the
//! last stopped. `replication` enforces the safety of each change.
//!
//! 1. Add missing members as learners, one by one.
//! 2. Promote them all in one step. A one-for-one replacement ends here.
//! 3. Transfer leadership if the leader is to be removed.
//! 4. Remove surplus members.
//!
//! A node hosts at most one replica of a partition, so an old member can block a new one, for
//! example when a replica was moving to a lost node and moves back. The old member is removed after
//! all others are promoted, and before the one that it blocks.

use std::collections::{BTreeMap, BTreeSet};

use engine::catalog::PlacementView;
use engine::id::NodeId;
use replication::{Error, Input, MemberChange, Membership, ReplicaId};

use crate::core::{Halt, Partition};
use crate::leader::Leader;
use crate::messages::Event;
use crate::mutants;

/// Cooldown for the target of a failed leadership transfer, because each attempt blocks proposals. Ten seconds in
/// production.
const TRANSFEREE_COOLDOWN_TICKS: u32 = 100;

/// A group's desired membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MembersWanted {
    /// The desired voters.
    pub replicas: BTreeSet<ReplicaId>,
    /// Old members that occupy the node of a desired one, each mapped to the replica that it blocks.
    pub blocking: BTreeMap<ReplicaId, ReplicaId>,
    /// Whether the group has other members, none of whose nodes is reachable.
    pub are_unreachable: bool,
}

impl MembersWanted {
    /// The desired membership for replica `own`, given a placement and the replicas' last known
    /// nodes.
    pub fn of(
        placement: &PlacementView,
        own: u64,
        known_nodes: &BTreeMap<u64, NodeId>,
        is_reachable: impl Fn(NodeId) -> bool,
    ) -> Self {
        let others = || placement.replicas.iter().filter(|it| it.replica != own);
        let are_unreachable = others().count() > 0 && !others().any(|it| is_reachable(it.node));
        let replicas = placement.replicas.iter().map(|replica| ReplicaId(replica.replica)).collect();
        let there = known_nodes.iter().filter_map(|(replica, node)| {
            let successor = placement.replicas.iter().find(|successor| successor.node == *node)?;
            Some((ReplicaId(*replica), ReplicaId(successor.replica)))
        });
        let blocking = there.filter(|(replica, _)| !BTreeSet::contains(&replicas, replica)).collect();
        Self { replicas, blocking, are_unreachable }
    }
}

/// The Raft tick rate of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pace {
    /// No ticks: the group has no other current or desired member.
    None,
    /// The group is idle.
    Slow,
    /// The normal rate of a replicated group.
    Usual,
}

/// One step towards the desired membership.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Apply these changes together.
    Change(Vec<MemberChange>),
    /// Transfer leadership to a member that stays.
    HandOver(ReplicaId),
}

/// The leader's input for choosing the next step.
#[derive(Debug)]
struct LeaderView<'a> {
    members: &'a Membership,
    wanted: &'a MembersWanted,
    own: ReplicaId,
    /// The unresponsive members.
    silent: BTreeSet<ReplicaId>,
    /// Members that are nearly caught up and have no recent failed leadership transfer.
    ready: BTreeSet<ReplicaId>,
}

impl Partition {
    /// Sets the desired membership.
    pub(crate) fn on_wanted(&mut self, wanted: MembersWanted) {
        self.wanted_members = (!wanted.replicas.is_empty()).then_some(wanted);
    }

    /// Whether it is waiting for a leader while none could reach it, so this time does not count.
    pub(crate) fn is_unreachable_by_leader(&self) -> bool {
        let are_unreachable = || self.wanted_members.as_ref().is_some_and(|wanted| wanted.are_unreachable);
        let is_deaf = || !self.tuning.serving.lasts() || are_unreachable();
        self.group.listens() && is_deaf() && !mutants::active("only-voter-listens-to-nobody")
    }

    /// Transfers leadership to the first eligible target. Recently responsive targets without a
    /// failed transfer come first, because proposals are refused during the transfer. Does nothing
    /// on a follower.
    pub(crate) fn on_hand_over(&mut self, to: &[u64]) -> Result<(), Halt> {
        let mut successors: Vec<_> =
            to.iter().copied().map(ReplicaId).filter(|_| self.leader.is_some()).collect();
        successors.sort_by_key(|successor| {
            (!self.group.is_recently_active(*successor), self.has_failed_transfer(*successor))
        });
        self.take_first(successors.into_iter().map(Step::HandOver))
    }

    /// A corrupt replica declines a transfer, and one whose disk accepts no writes never catches up.
    fn has_failed_transfer(&self, successor: ReplicaId) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.transferees.contains_key(&successor))
            && self.group.transferee() != Some(successor)
            && !mutants::active("same-heir-asked-for-ever")
    }

    /// Advances the cooldowns of transfer targets.
    pub(crate) fn tick_transferees(&mut self) {
        if let Some(Leader { transferees, .. }) = &mut self.leader {
            transferees.values_mut().for_each(|ticks| *ticks += 1);
            transferees.retain(|_, ticks| *ticks < TRANSFEREE_COOLDOWN_TICKS);
        }
    }

    /// The tick rate that this replica needs.
    pub fn pace(&self) -> Pace {
        let members = self.group.members();
        let is_wanted = self.wanted_members.as_ref().is_none_or(|wanted| wanted.replicas == members.voters);
        // A message of a read may have been lost: the next heartbeat repeats it.
        let is_asked = self.leader.as_ref().is_some_and(|leader| !leader.reads.is_empty());
        if !is_wanted || (is_asked && !self.group.is_lone_voter()) {
            Pace::Usual
        } else if self.group.is_lone_voter() {
            // It may have become the last voter as a follower. Or its node lease has expired, and the renewal may come
            // without an event.
            if self.leader.is_some() { Pace::None } else { Pace::Usual }
        } else if self.group.is_in_idle_mode() {
            Pace::Slow
        } else {
            Pace::Usual
        }
    }

    /// Frees unused buffer capacity.
    pub fn shrink(&mut self) {
        if let Some(leader) = &mut self.leader {
            leader.shrink();
        }
    }

    /// Whether this event may enable the next step, which would otherwise wait for a tick.
    pub(crate) fn brings_members_on(&self, event: &Event) -> bool {
        matches!(event, Event::Ticked(_) | Event::DesiredMembers(_) | Event::Stored { .. })
            || matches!(event, Event::Received { from, .. } if self.group.members().learners.contains(&ReplicaId(*from)))
    }

    /// Takes the next step towards the desired membership. A refused step is retried later.
    pub(crate) fn seek_members(&mut self) -> Result<(), Halt> {
        let Some(wanted) = self.wanted_members.as_ref().filter(|_| self.leader.is_some()) else {
            return Ok(());
        };
        let (members, own) = (self.group.members(), self.group.replica());
        let is_done = members.voters == wanted.replicas && members.learners.is_empty();
        if is_done || self.group.transferee().is_some() || mutants::active("wanted-members-forgotten") {
            return Ok(());
        }
        let (silent, mut ready): (BTreeSet<_>, _) =
            members.members().into_iter().partition(|member| self.group.is_silent(*member));
        ready.retain(|member| self.group.has_caught_up(*member) && !self.has_failed_transfer(*member));
        let mut steps = LeaderView { members, wanted, own, silent, ready }.steps();
        // The target will soon respond or count as unresponsive.
        steps.retain(|step| !matches!(step, Step::HandOver(heir) if !self.group.is_recently_active(*heir)));
        self.take_first(steps)
    }

    /// Tries these in order, until one is not refused.
    fn take_first(&mut self, steps: impl IntoIterator<Item = Step>) -> Result<(), Halt> {
        for step in steps {
            let input = match step {
                Step::Change(changes) => Input::ChangeMembers(changes),
                Step::HandOver(replica) => Input::TransferTo { replica },
            };
            match self.group.step(input) {
                Ok(()) => break,
                Err(Error::Refused(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if let (Some(leader), Some(successor)) = (&mut self.leader, self.group.transferee()) {
            leader.transferees.insert(successor, 0);
        }
        Ok(())
    }
}

impl LeaderView<'_> {
    /// Candidate steps, best first.
    fn steps(&self) -> Vec<Step> {
        // The leader completes a joint change in progress.
        if self.members.is_joint() {
            return Vec::new();
        }
        if mutants::active("gone-before-others-vote")
            && let Some(gone) = self.leaving().find(|gone| *gone != self.own)
        {
            return vec![removal(gone)];
        }
        let first = self.blocking_members().min_by_key(|(member, _)| self.members.voters.contains(member));
        let usual = first.map_or_else(|| self.straight_on(), |(first, _)| self.around(first));
        self.without_the_silent().into_iter().chain(usual).collect()
    }

    /// Desired voters that do not vote yet.
    fn coming(&self) -> impl Iterator<Item = ReplicaId> {
        self.wanted.replicas.difference(&self.members.voters).copied()
    }

    /// Voters that are to be removed.
    fn leaving(&self) -> impl Iterator<Item = ReplicaId> {
        self.members.voters.difference(&self.wanted.replicas).copied()
    }

    /// Blocking members, each with the replica that needs its node.
    fn blocking_members(&self) -> impl Iterator<Item = (ReplicaId, ReplicaId)> {
        let all = self.wanted.blocking.iter().map(|(old, new)| (*old, *new));
        all.filter(|(old, _)| self.members.contains(*old))
    }

    fn unhindered(&self) -> impl Iterator<Item = ReplicaId> {
        self.coming().filter(|new| self.blocking_members().all(|(_, blocked)| blocked != *new))
    }

    fn can_lead(&self, voter: &ReplicaId) -> bool {
        *voter != self.own && !voter.is_witness() && self.ready.contains(voter)
    }

    fn hand_overs(&self) -> Vec<Step> {
        let stay = self.members.voters.intersection(&self.wanted.replicas).copied();
        stay.filter(|successor| self.can_lead(successor)).map(Step::HandOver).collect()
    }

    /// Removes an unresponsive outgoing voter without waiting for all new members. A new witness starts only at an
    /// index that every full voter has, so it would wait for that voter. The first ready learner with rows replaces the
    /// voter. If there is no such candidate, the voter is removed before the witness is promoted.
    fn without_the_silent(&self) -> Vec<Step> {
        let old = self.leaving().find(|old| !old.is_witness() && self.silent.contains(old));
        let Some(old) = old.filter(|_| !mutants::active("silent-voter-waits-for-all")) else {
            return Vec::new();
        };
        let (witnesses, with_rows): (Vec<_>, Vec<_>) = self.unhindered().partition(|new| new.is_witness());
        let is_ready = |new: &ReplicaId| self.members.learners.contains(new) && !self.silent.contains(new);
        if with_rows.is_empty() && witnesses.iter().any(is_ready) {
            return vec![removal(old)];
        }
        with_rows.into_iter().filter(is_ready).map(|new| exchange(old, new)).collect()
    }

    /// The steps to take when `member` blocks another replica.
    fn around(&self, member: ReplicaId) -> Vec<Step> {
        let further = |new| match self.members.contains(new) {
            true => Step::Change(vec![MemberChange::Voter(new)]),
            false => Step::Change(vec![MemberChange::Learner(new)]),
        };
        if self.members.voters.contains(&member) && self.unhindered().next().is_some() {
            self.unhindered().map(further).collect()
        } else if member == self.own {
            // Outgoing voters are targets too, because the remaining members may not vote yet.
            let mut steps = self.hand_overs();
            steps.extend(self.leaving().filter(|other| self.can_lead(other)).map(Step::HandOver));
            steps
        } else {
            // If the removal is refused, its node may have freed the place anyway. Or the cause is an unresponsive
            // outgoing voter.
            let silent = self.leaving().filter(|old| *old != member && self.silent.contains(old));
            std::iter::once(removal(member))
                .chain(self.coming().map(further))
                .chain(silent.map(removal))
                .collect()
        }
    }

    fn straight_on(&self) -> Vec<Step> {
        if let Some(missing) = self.coming().find(|new| !self.members.contains(*new)) {
            return vec![Step::Change(vec![MemberChange::Learner(missing)])];
        }
        let (learners, leaving): (Vec<_>, Vec<_>) = (self.coming().collect(), self.leaving().collect());
        let has_successor =
            !self.hand_overs().is_empty() && !mutants::active("leader-replaced-by-way-of-four");
        match (&learners[..], &leaving[..]) {
            // In one change. Four voters in between would need three, and two of them may be at one site.
            ([new], [old]) if *old != self.own => vec![exchange(*old, *new)],
            // The leader is probably nearest to its replacement, so it sends the snapshot first.
            ([new], [_]) if has_successor && !self.ready.contains(new) => Vec::new(),
            ([_], [_]) if has_successor => self.hand_overs(),
            ([_, ..], _) => promotions(&learners, self.members.voters.len()),
            _ if leaving.contains(&self.own) => self.hand_overs(),
            _ => {
                let gone = &self.members.members() - &self.wanted.replicas;
                let all = gone.iter().copied().map(MemberChange::Remove).collect();
                Vec::from_iter((!gone.is_empty()).then_some(Step::Change(all)))
            }
        }
    }
}

fn removal(old: ReplicaId) -> Step {
    Step::Change(vec![MemberChange::Remove(old)])
}

fn exchange(old: ReplicaId, new: ReplicaId) -> Step {
    Step::Change(vec![MemberChange::Voter(new), MemberChange::Remove(old)])
}

/// Promotes all learners at once or, if some are not ready, any one that makes the number of voters odd. An even number
/// tolerates no more failures than one voter fewer.
fn promotions(learners: &[ReplicaId], voters: usize) -> Vec<Step> {
    let all = learners.iter().copied().map(MemberChange::Voter).collect();
    let single = voters.is_multiple_of(2) && learners.len() > 1;
    let singles = learners.iter().filter(|_| single).map(|learner| vec![MemberChange::Voter(*learner)]);
    std::iter::once(all).chain(singles).map(Step::Change).collect()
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

    fn only(replicas: &[u64]) -> MembersWanted {
        MembersWanted { replicas: set(replicas), ..MembersWanted::default() }
    }

    /// Replica 1 leads, and all follow.
    fn leader_view<'a>(members: &'a Membership, wanted: &'a MembersWanted) -> LeaderView<'a> {
        LeaderView { members, wanted, own: ReplicaId(1), silent: set(&[]), ready: members.members() }
    }

    fn step(voters: &[u64], learners: &[u64], wanted: &[u64]) -> Vec<Step> {
        leader_view(&members(voters, learners), &only(wanted)).steps()
    }

    fn change(changes: &[MemberChange]) -> Vec<Step> {
        vec![Step::Change(changes.to_vec())]
    }

    fn hand_overs(successors: &[u64]) -> Vec<Step> {
        set(successors).into_iter().map(Step::HandOver).collect()
    }

    /// The voters after each step that changes them, where replica 1 leads and nothing is refused.
    fn intermediate_voters(wanted: &[u64], blocking: &[(u64, u64)]) -> Vec<Vec<u64>> {
        let blocking = blocking.iter().map(|(old, new)| (ReplicaId(*old), ReplicaId(*new))).collect();
        let wanted = MembersWanted { replicas: set(wanted), blocking, are_unreachable: false };
        let (mut members, mut voters) = (members(&[1, 2, 3], &[]), Vec::new());
        for _ in 0..10 {
            let [Step::Change(changes), ..] = &leader_view(&members, &wanted).steps()[..] else { break };
            let before = members.voters.clone();
            for change in changes {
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
    fn a_blocking_voter_is_removed_after_unblocked_members_are_promoted() {
        let voters = intermediate_voters(&[1, 4, 5], &[(3, 5)]);
        assert_eq!(voters, [&[1, 2, 3, 4][..], &[1, 2, 4], &[1, 4, 5]]);
    }

    #[test]
    fn two_blocking_voters_are_replaced_one_at_a_time() {
        let voters = intermediate_voters(&[1, 4, 5], &[(2, 4), (3, 5)]);
        assert_eq!(voters, [&[1, 3][..], &[1, 3, 4], &[1, 4], &[1, 4, 5]]);
    }

    #[test]
    fn one_voter_grows_to_three_by_learners_and_one_change() {
        use MemberChange::{Learner, Voter};
        assert_eq!(step(&[1], &[], &[1, 2, 3]), change(&[Learner(ReplicaId(2))]));
        assert_eq!(step(&[1], &[2], &[1, 2, 3]), change(&[Learner(ReplicaId(3))]));
        assert_eq!(step(&[1], &[2, 3], &[1, 2, 3]), change(&[Voter(ReplicaId(2)), Voter(ReplicaId(3))]));
        assert_eq!(step(&[1, 2, 3], &[], &[1, 2, 3]), []);
    }

    #[test]
    fn no_member_is_removed_before_new_ones_are_promoted() {
        use MemberChange::{Learner, Remove, Voter};
        assert_eq!(step(&[1, 2, 3], &[], &[1, 2, 4]), change(&[Learner(ReplicaId(4))]));
        assert_eq!(step(&[1, 2, 3], &[4], &[1, 2, 4]), change(&[Voter(ReplicaId(4)), Remove(ReplicaId(3))]));
        assert_eq!(step(&[1, 2, 3, 4], &[], &[1, 2, 4]), change(&[Remove(ReplicaId(3))]));
    }

    #[test]
    fn removing_an_unresponsive_voter_does_not_deadlock_with_a_new_witness() {
        use MemberChange::{Remove, Voter};
        const OLD: u64 = ReplicaId::WITNESSES_FROM + 3;
        const NEW: u64 = ReplicaId::WITNESSES_FROM + 5;
        let ways = |members: Membership, wanted: &[u64], silent: &[u64]| {
            LeaderView { silent: set(silent), ..leader_view(&members, &only(wanted)) }.without_the_silent()
        };
        let (added, removed) = (Voter(ReplicaId(4)), Remove(ReplicaId(2)));
        assert_eq!(ways(members(&[1, 2, OLD], &[4, NEW]), &[1, 4, NEW], &[2]), change(&[added, removed]));
        assert_eq!(ways(members(&[1, 2, 3], &[NEW]), &[1, 3, NEW], &[2]), change(&[removed]));
        assert_eq!(ways(members(&[1, 2, OLD], &[NEW]), &[1, 4, NEW], &[2]), [], "one with rows will come");
        assert_eq!(ways(members(&[1, 2, 3], &[NEW]), &[1, 3, NEW], &[]), [], "it is reachable");
        assert_eq!(ways(members(&[1, 2, 3], &[NEW]), &[1, 3, NEW], &[2, NEW]), [], "it has no waiter");
    }

    #[test]
    fn an_outgoing_leader_transfers_leadership_first() {
        assert_eq!(step(&[1, 2, 3], &[], &[2, 3]), hand_overs(&[2, 3]));
    }

    #[test]
    fn a_leader_is_replaced_through_four_voters_only_if_no_other_can_lead() {
        let (members, wanted) = (members(&[1, 2, 3], &[4]), only(&[2, 3, 4]));
        let steps = |ready| LeaderView { ready: set(ready), ..leader_view(&members, &wanted) }.steps();
        assert_eq!(steps(&[2, 3]), [], "the fourth gets its rows first");
        assert_eq!(steps(&[3, 4]), hand_overs(&[3]));
        assert_eq!(steps(&[4]), change(&[MemberChange::Voter(ReplicaId(4))]));
    }

    #[test]
    fn a_change_in_progress_is_not_interrupted() {
        let joint = Membership { outgoing: set(&[1]), ..members(&[1, 2], &[]) };
        assert_eq!(leader_view(&joint, &only(&[1])).steps(), []);
    }

    #[test]
    fn a_blocking_member_is_removed_before_the_blocked_one_is_promoted() {
        let replicas =
            [(2, 2), (3, 3), (5, 1)].map(|(replica, node)| ReplicaView { replica, node: NodeId(node) });
        let placement = PlacementView {
            hub: HubId(1),
            partition: PartitionId(0),
            first: vec![1],
            replicas: replicas.into(),
            version: 3,
            fencing: None,
            left: Vec::new(),
            founded: None,
        };
        let known_nodes =
            [(1, 1), (2, 2), (3, 3), (4, 4), (5, 1)].map(|(replica, node)| (replica, NodeId(node)));
        let wanted = MembersWanted::of(&placement, 2, &known_nodes.into(), |_| true);
        let is_own = |node| placement.replicas.iter().any(|it| it.replica == 2 && it.node == node);
        assert!(MembersWanted::of(&placement, 2, &known_nodes.into(), is_own).are_unreachable);
        assert_eq!(
            wanted,
            MembersWanted {
                replicas: set(&[2, 3, 5]),
                blocking: [(ReplicaId(1), ReplicaId(5))].into(),
                are_unreachable: false
            }
        );
        let members = members(&[1, 2, 3], &[4]);
        let ways = [removal(ReplicaId(1)), Step::Change(vec![MemberChange::Learner(ReplicaId(5))])];
        assert_eq!(LeaderView { own: ReplicaId(2), ..leader_view(&members, &wanted) }.steps(), ways);
        assert_eq!(leader_view(&members, &wanted).steps(), hand_overs(&[2, 3]));
    }

    #[test]
    fn a_blocking_leader_transfers_leadership_even_if_no_voter_remains() {
        let wanted = MembersWanted { blocking: [(ReplicaId(1), ReplicaId(3))].into(), ..only(&[3]) };
        assert_eq!(leader_view(&members(&[1, 2], &[]), &wanted).steps(), hand_overs(&[2]));
    }

    #[test]
    fn an_unresponsive_voter_is_removed_first_if_the_blocking_one_cannot_be() {
        let wanted = MembersWanted { blocking: [(ReplicaId(3), ReplicaId(4))].into(), ..only(&[4]) };
        let steps =
            LeaderView { silent: set(&[2]), ..leader_view(&members(&[1, 2, 3], &[4]), &wanted) }.steps();
        assert_eq!(
            (steps.first(), steps.last()),
            (Some(&removal(ReplicaId(3))), Some(&removal(ReplicaId(2))))
        );
    }

    #[test]
    fn ready_learners_are_promoted_early_if_the_voter_count_becomes_odd() {
        use MemberChange::Voter;
        let both = vec![Voter(ReplicaId(3)), Voter(ReplicaId(4))];
        let ways = [both.clone(), vec![Voter(ReplicaId(3))], vec![Voter(ReplicaId(4))]];
        assert_eq!(step(&[1, 2], &[3, 4], &[1, 2, 3, 4]), ways.map(Step::Change));
        assert_eq!(step(&[1], &[3, 4], &[1, 3, 4]), change(&both));
    }
}
