//! Membership changes without faults: growth, voter replacement and rejections. `three_voters` adds faults.

use std::collections::BTreeSet;

use replication::testing::{Cluster, Faults};
use replication::{Error, Input, MemberChange, Membership, Refusal, ReplicaId};

/// No faults, but spare replicas and low log retention for lagging members.
const PEACE: Faults = Faults { members: 1, ..Faults::NONE };

fn settled(voters: u64) -> (Cluster, u64) {
    let mut cluster = Cluster::new(1, voters, PEACE).expect("a new cluster starts");
    cluster.converge().expect("nothing blocks it");
    let leader = cluster.leader().expect("it has converged");
    (cluster, leader)
}

fn change(cluster: &mut Cluster, leader: u64, changes: Vec<MemberChange>) -> Result<(), Error> {
    cluster.group(leader).expect("it is up").step(Input::ChangeMembers(changes))
}

/// Applies the changes in order, waiting for each to complete.
fn changed(cluster: &mut Cluster, leader: u64, changes: &[MemberChange]) {
    for member_change in changes {
        change(cluster, leader, vec![*member_change]).expect("it is allowed");
        cluster.converge().expect("nothing blocks it");
    }
}

fn propose(cluster: &mut Cluster, leader: u64, times: usize) {
    for _ in 0..times {
        assert!(cluster.propose_at(leader, "something to replicate").expect("no violation"));
        cluster.rest(2).expect("no violation");
    }
}

fn members(cluster: &mut Cluster, id: u64) -> Membership {
    cluster.group(id).expect("it is up").members().clone()
}

#[test]
fn a_lone_voter_grows_to_three_that_survive_its_loss() {
    let (mut cluster, leader) = settled(1);
    propose(&mut cluster, leader, 20);
    let (two, three) = (ReplicaId(2), ReplicaId(3));
    let steps = [MemberChange::Learner(two), MemberChange::Learner(three)];
    changed(&mut cluster, leader, &steps);
    // A sole voter retains no entries for peers, so both needed a snapshot.
    assert_eq!(cluster.installed(), 2);
    changed(&mut cluster, leader, &[MemberChange::Voter(two), MemberChange::Voter(three)]);
    assert_eq!(members(&mut cluster, leader), Membership::of_voters([1, 2, 3].map(ReplicaId)));
    cluster.isolate(leader);
    cluster.rest(100).expect("no violation");
    let next = cluster.leader().expect("two of three make progress");
    assert_ne!(next, leader);
    propose(&mut cluster, next, 1);
    assert!(cluster.group(next).is_some_and(|group| group.commit() == group.last().index));
}

#[test]
fn former_sole_voter_restarts_as_recovering_after_losing_its_tail() {
    let (mut cluster, leader) = settled(1);
    let others = [2, 3].map(ReplicaId);
    changed(&mut cluster, leader, &others.map(MemberChange::Learner));
    changed(&mut cluster, leader, &others.map(MemberChange::Voter));
    cluster.isolate(3);
    assert!(cluster.propose_at(leader, "acknowledged").expect("no violation"));
    while cluster.checks().committed().last().is_none_or(|entry| entry.data != "acknowledged") {
        cluster.rest(1).expect("no violation");
    }
    // Its last state record lists only itself, and it now loses its last acknowledged write.
    cluster.inject_corruption(leader).expect("no violation");
    cluster.power_cut().expect("no violation");
    cluster.heal_links();
    cluster.start_only(&[leader, 3]).expect("no violation");
    cluster.rest(200).expect("no violation");
    assert_eq!(cluster.leader(), None, "neither of the two can know what was acknowledged");
    cluster.start_only(&[2]).expect("no violation");
    cluster.converge().expect("nothing blocks it");
    assert!(cluster.checks().committed().iter().any(|entry| entry.data == "acknowledged"));
}

#[test]
fn a_voter_is_replaced_in_one_joint_step() {
    let (mut cluster, leader) = settled(3);
    let removed = ReplicaId(leader % 3 + 1);
    changed(&mut cluster, leader, &[MemberChange::Learner(ReplicaId(4))]);
    let swap = vec![MemberChange::Voter(ReplicaId(4)), MemberChange::Remove(removed)];
    change(&mut cluster, leader, swap).expect("it is allowed");
    cluster.converge().expect("nothing blocks it");
    let seen = cluster.checks().members().values();
    assert_eq!(seen.filter(|members| members.is_joint()).count(), 1);
    let expected: BTreeSet<_> = (1..=4).map(ReplicaId).filter(|replica| *replica != removed).collect();
    assert_eq!(members(&mut cluster, leader), Membership::of_voters(expected));
}

#[test]
fn voter_is_not_removed_without_a_reachable_quorum_of_the_rest() {
    let (mut cluster, leader) = settled(3);
    let (lost, other) = (leader % 3 + 1, ReplicaId((leader + 1) % 3 + 1));
    cluster.isolate(lost);
    cluster.rest(100).expect("no violation");
    // One of the two remaining voters is down, so the group could not even leave the joint configuration.
    let refused = change(&mut cluster, leader, vec![MemberChange::Remove(other)]);
    assert!(matches!(refused, Err(Error::Refused(Refusal::Members(_)))), "{refused:?}");
    cluster.heal_links();
    cluster.rest(100).expect("no violation");
    changed(&mut cluster, leader, &[MemberChange::Remove(other)]);
    assert_eq!(members(&mut cluster, leader).voters.len(), 2);
}

#[test]
fn member_too_far_behind_receives_a_snapshot() {
    let (mut cluster, leader) = settled(3);
    let slow = leader % 3 + 1;
    let others: Vec<u64> = (1..=3).filter(|id| *id != slow).collect();
    cluster.isolate(slow);
    propose(&mut cluster, leader, 40);
    let upto = cluster.group(leader).expect("it is up").commit();
    for id in others {
        cluster.input(id, Input::Compact { upto }).expect("no violation");
        assert!(cluster.group(id).expect("it is up").first_index() >= upto, "replica {id}");
    }
    cluster.rest(40).expect("no violation");
    assert_eq!(cluster.group(leader).expect("it is up").wants_snapshot(), [], "not while it is unresponsive");
    cluster.converge().expect("it is brought up to date");
    assert_eq!(cluster.installed(), 1);
}

#[test]
fn invalid_membership_changes_are_rejected_without_effect() {
    let (mut cluster, leader) = settled(3);
    let follower = leader % 3 + 1;
    let before = members(&mut cluster, leader);
    let refusals = [
        (follower, vec![MemberChange::Learner(ReplicaId(4))], "a follower is asked"),
        (leader, vec![MemberChange::Remove(ReplicaId(leader))], "the leader itself goes"),
        (leader, vec![MemberChange::Voter(ReplicaId(4))], "a stranger votes"),
        (leader, vec![MemberChange::Voter(ReplicaId(follower))], "it votes already"),
        (leader, vec![MemberChange::Remove(ReplicaId(5))], "it is none"),
        (leader, Vec::new(), "nothing is asked for"),
    ];
    for (target, changes, why) in refusals {
        let refused = change(&mut cluster, target, changes);
        assert!(matches!(refused, Err(Error::Refused(_))), "{why}: {refused:?}");
    }
    change(&mut cluster, leader, vec![MemberChange::Learner(ReplicaId(4))]).expect("it is allowed");
    let second = change(&mut cluster, leader, vec![MemberChange::Learner(ReplicaId(5))]);
    assert_eq!(second, Err(Error::Refused(Refusal::Changing)));
    assert_eq!(members(&mut cluster, leader), before, "it counts only once it is emitted");
    cluster.converge().expect("nothing blocks it");
    assert!(members(&mut cluster, leader).learners.contains(&ReplicaId(4)));
}

#[test]
fn snapshot_that_is_stale_or_for_other_members_is_rejected() {
    let (mut cluster, leader) = settled(3);
    let follower = leader % 3 + 1;
    propose(&mut cluster, leader, 3);
    let (id, membership) = {
        let group = cluster.group(leader).expect("it is up");
        (group.last(), group.members().clone())
    };
    let install = |cluster: &mut Cluster, id, membership| {
        cluster.group(follower).expect("it is up").step(Input::Install { id, membership })
    };
    let refused = install(&mut cluster, id, membership);
    assert_eq!(refused, Err(Error::Refused(Refusal::NothingNew)));
    let endless = replication::LogId { index: u64::MAX, ..id };
    let refused = install(&mut cluster, endless, Membership::of_voters([1, 2, 3].map(ReplicaId)));
    assert_eq!(refused, Err(Error::Refused(Refusal::Field("id"))));
    let later = replication::LogId { index: id.index + 9, ..id };
    let refused = install(&mut cluster, later, Membership::of_voters([ReplicaId(leader)]));
    assert!(matches!(refused, Err(Error::Refused(Refusal::Members(_)))));
    cluster.converge().expect("nothing has changed");
    assert_eq!(cluster.installed(), 0);
}

#[test]
fn learner_may_lack_many_recent_entries_but_few_old_ones() {
    let (many, large) = ((2_000, "on its way"), (4, &*"x".repeat(512 << 10).leak()));
    for ((count, data), ticks, may_vote) in
        [(many, 2, true), (many, 23, false), (large, 2, true), (large, 23, false)]
    {
        let (mut cluster, leader) = settled(3);
        changed(&mut cluster, leader, &[MemberChange::Learner(ReplicaId(4))]);
        cluster.isolate(4);
        for _ in 0..count {
            assert!(cluster.propose_at(leader, data).expect("no violation"));
        }
        cluster.rest(ticks).expect("no violation");
        let changed = change(&mut cluster, leader, vec![MemberChange::Voter(ReplicaId(4))]);
        match changed {
            Err(Error::Refused(Refusal::Members(why))) => {
                assert!(!may_vote && why.contains("up-to-date"), "{why}")
            }
            _ => assert!(may_vote && changed.is_ok(), "{changed:?}"),
        }
    }
}
