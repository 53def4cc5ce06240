//! Groups of two full voters and a witness, which stores only the log.

use replication::testing::{Cluster, Faults, WITNESS};
use replication::{Error, Input, MemberChange, Refusal, ReplicaId, Role};

/// No faults, but spare replicas and low log retention for lagging members.
const PEACE: Faults = Faults { members: 1, ..Faults::NONE };

/// A converged cluster, its leader and the other full voter.
fn settled() -> (Cluster, u64, u64) {
    let mut cluster = Cluster::with_witness(1, PEACE).expect("a new cluster starts");
    cluster.converge().expect("nothing blocks it");
    let leader = cluster.leader().expect("it has converged");
    (cluster, leader, 3 - leader)
}

/// Proposes `times` commands and returns how many were committed promptly.
fn committed(cluster: &mut Cluster, leader: u64, times: usize) -> usize {
    let before = cluster.checks().committed().len();
    for _ in 0..times {
        assert!(cluster.propose_at(leader, "something to keep").expect("no violation"));
        cluster.rest(3).expect("no violation");
    }
    cluster.checks().committed().len() - before
}

/// The highest commit index of any replica.
fn acknowledged(cluster: &Cluster) -> u64 {
    cluster.checks().committed().last().map_or(0, |entry| entry.id.index)
}

fn compact(cluster: &mut Cluster) {
    for id in [1, 2, WITNESS.0] {
        let upto = cluster.group(id).map_or(0, |group| group.commit());
        cluster.input(id, Input::Compact { upto }).expect("no violation");
    }
}

#[test]
fn two_voters_and_a_witness_converge_under_random_faults() {
    let mut installed = 0;
    for seed in 0..300 {
        let faults = if seed % 3 == 0 { Faults::SOME } else { Faults::CHURN };
        let mut cluster = Cluster::with_witness(seed, faults).expect("a new cluster starts");
        let outcome = cluster.run(3000).and_then(|()| cluster.converge());
        outcome.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        installed += cluster.installed();
    }
    assert!(installed > 50, "{installed}");
}

#[test]
fn a_witness_discards_no_entry_that_a_voter_lacks() {
    let (mut cluster, leader, other) = settled();
    cluster.isolate(other);
    assert_eq!(committed(&mut cluster, leader, 8), 8);
    let upto = acknowledged(&cluster);
    cluster.input(WITNESS.0, Input::Discard { upto }).expect("no violation");
    assert!(cluster.group(WITNESS.0).is_some_and(|it| it.first_index() <= upto - 7));
}

#[test]
fn surviving_voter_catches_up_from_the_witness() {
    let (mut cluster, lost, left) = settled();
    cluster.isolate(left);
    assert_eq!(committed(&mut cluster, lost, 8), 8);
    compact(&mut cluster);
    let all = acknowledged(&cluster);
    cluster.crash(lost).expect("no violation");
    cluster.heal_links();
    cluster.rest(120).expect("no violation");
    assert_eq!(cluster.leader(), Some(left), "the witness transfers leadership");
    assert!(cluster.group(left).is_some_and(|group| group.commit() > all));
    assert_eq!(committed(&mut cluster, left, 3), 3);
}

#[test]
fn full_witness_stops_acknowledging_until_the_lagging_voter_returns() {
    let (mut cluster, leader, lags) = settled();
    cluster.isolate(lags);
    let taken = committed(&mut cluster, leader, 60);
    assert!((5..40).contains(&taken), "{taken} of 60");
    compact(&mut cluster);
    assert!(cluster.group(WITNESS.0).is_some_and(|group| group.is_full()));
    cluster.converge().expect("it is back");
    assert_eq!(committed(&mut cluster, leader, 40), 40, "space is free again");
}

#[test]
fn witness_restarted_while_full_compacts_once_the_voter_returns() {
    let (mut cluster, leader, lags) = settled();
    cluster.isolate(lags);
    committed(&mut cluster, leader, 60);
    // This is its last checkpoint, because it accepts nothing while full.
    cluster.checkpoint(WITNESS.0).expect("no violation");
    cluster.crash(WITNESS.0).expect("no violation");
    cluster.start_only(&[WITNESS.0]).expect("it opens");
    assert!(cluster.group(WITNESS.0).is_some_and(|group| !group.takes_commands()));
    let held = cluster.group(WITNESS.0).map_or(0, |group| group.last().index);
    cluster.heal_links();
    cluster.rest(200).expect("no violation");
    let leader = cluster.leader().expect("all are there");
    committed(&mut cluster, leader, 10);
    assert!(cluster.group(WITNESS.0).is_some_and(|group| group.last().index > held));
}

#[test]
fn losing_a_voter_while_the_witness_is_full_loses_no_acknowledged_entry() {
    let (mut cluster, lost, lags) = settled();
    cluster.isolate(lags);
    committed(&mut cluster, lost, 60);
    let all = acknowledged(&cluster);
    cluster.crash(lost).expect("no violation");
    cluster.heal_links();
    cluster.rest(200).expect("no violation");
    // It has caught up from the witness and leads, but waits because the witness is full.
    assert!(cluster.group(lags).is_some_and(|group| group.last().index >= all));
    assert_eq!(cluster.leader(), Some(lags));
    assert!(cluster.group(lags).is_some_and(|group| group.waits_for_a_voter()));
    cluster.converge().expect("the lost one is back");
    assert!(acknowledged(&cluster) >= all);
}

#[test]
fn any_site_may_fail_while_either_voter_lags_by_the_whole_witness_log() {
    for (lags, lost) in [1, 2].into_iter().flat_map(|lags| [1, 2, WITNESS.0].map(|lost| (lags, lost))) {
        let (mut cluster, ..) = settled();
        cluster.isolate(lags);
        cluster.rest(200).expect("no violation");
        committed(&mut cluster, 3 - lags, 60);
        assert!(cluster.group(WITNESS.0).is_some_and(|group| group.is_full()), "{lags} lags");
        let all = acknowledged(&cluster);
        cluster.crash(lost).expect("no violation");
        cluster.heal_links();
        cluster.rest(200).expect("no violation");
        let leader = cluster.leader().unwrap_or_else(|| panic!("no leader: {lags} lags, {lost} is lost"));
        assert!(cluster.group(leader).is_some_and(|group| group.last().index >= all), "{lags}, {lost}");
        cluster.converge().expect("the lost one is back");
        assert_eq!(cluster.leader().map(|leader| committed(&mut cluster, leader, 5)), Some(5));
    }
}

#[test]
fn witness_never_becomes_an_established_leader() {
    let (mut cluster, leader, _) = settled();
    let refused = cluster.group(leader).expect("it is up").step(Input::TransferTo { replica: WITNESS });
    assert!(matches!(refused, Err(Error::Refused(Refusal::Members(_)))));
    cluster.input(WITNESS.0, Input::Campaign).expect("no violation");
    for _ in 0..40 {
        cluster.rest(1).expect("no violation");
        let witness = cluster.group(WITNESS.0).expect("it is up");
        assert_ne!(witness.role(), Role::Established);
        assert_eq!(witness.wants_snapshot(), [], "it has none to give");
    }
    cluster.converge().expect("one with a state leads");
}

#[test]
fn late_witness_starts_at_a_position_that_all_voters_have() {
    let (mut cluster, leader, lags) = settled();
    assert_eq!(committed(&mut cluster, leader, 40), 40);
    compact(&mut cluster);
    let spare = ReplicaId(WITNESS.0 + 1);
    cluster.isolate(lags);
    assert!(committed(&mut cluster, leader, 4) > 0);
    let joins = Input::ChangeMembers(vec![MemberChange::Learner(spare)]);
    cluster.group(leader).expect("it is up").step(joins).expect("it may join");
    cluster.rest(20).expect("no violation");
    let begins = |cluster: &mut Cluster| cluster.group(spare.0).map_or(0, |group| group.first_index());
    assert_eq!(begins(&mut cluster), 1, "a replica lacks entries that it would not have");
    cluster.converge().expect("all are back");
    assert!(begins(&mut cluster) > 1);
}

#[test]
fn witness_joins_a_group_that_has_been_idle_since_a_voter_restarted() {
    let (mut cluster, leader, other) = settled();
    assert_eq!(committed(&mut cluster, leader, 40), 40);
    compact(&mut cluster);
    let spare = ReplicaId(WITNESS.0 + 1);
    cluster.isolate(spare.0);
    let joins = Input::ChangeMembers(vec![MemberChange::Learner(spare)]);
    cluster.group(leader).expect("it is up").step(joins).expect("it may join");
    cluster.rest(20).expect("no violation");
    cluster.checkpoint(other).expect("no violation");
    cluster.crash(other).expect("no violation");
    cluster.start_only(&[other]).expect("no violation");
    cluster.rest(20).expect("no violation");
    cluster.heal_links();
    cluster.rest(200).expect("no violation");
    assert!(cluster.group(spare.0).is_some_and(|group| group.first_index() > 1));
}

#[test]
fn only_full_voter_never_waits_for_another_voter() {
    let (mut cluster, leader, other) = settled();
    let leaves = Input::ChangeMembers(vec![MemberChange::Remove(ReplicaId(other))]);
    cluster.group(leader).expect("it is up").step(leaves).expect("it may leave");
    cluster.converge().expect("nothing blocks it");
    let mut was_full = false;
    for _ in 0..20 {
        assert!(cluster.propose_at(leader, "something to keep").expect("no violation"));
    }
    for _ in 0..20 {
        cluster.rest(1).expect("no violation");
        was_full |= cluster.group(WITNESS.0).is_some_and(|group| group.is_full());
        assert!(cluster.group(leader).is_some_and(|group| !group.waits_for_a_voter()));
    }
    assert!(was_full);
}

#[test]
fn witness_does_not_wait_for_a_failed_transfer_target() {
    for gone in [1, 2] {
        let (mut cluster, ..) = settled();
        // Both voters receive the witness's last entry, but neither receives the leadership transfer.
        let has_both = |cluster: &mut Cluster| {
            let witness = cluster.group(WITNESS.0).expect("it is up");
            [1, 2].iter().all(|voter| witness.behind(ReplicaId(*voter)) == Some(0))
        };
        cluster.power_cut().expect("no violation");
        cluster.start_only(&[1, 2, WITNESS.0]).expect("no violation");
        cluster.input(WITNESS.0, Input::Campaign).expect("no violation");
        let rests = (0..8).take_while(|_| !has_both(&mut cluster) && cluster.rest(1).is_ok()).count();
        assert!(rests < 8, "the witness leads");
        cluster.crash(gone).expect("no violation");
        cluster.isolate(3 - gone);
        cluster.rest(1).expect("no violation");
        cluster.heal_links();
        cluster.rest(200).expect("no violation");
        assert_eq!(cluster.leader(), Some(3 - gone));
    }
}

#[test]
fn witness_returning_after_a_long_outage_lets_the_last_voter_resume() {
    let (mut cluster, left, lost) = settled();
    cluster.isolate(WITNESS.0);
    assert_eq!(committed(&mut cluster, left, 40), 40);
    cluster.checkpoint(lost).expect("no violation");
    compact(&mut cluster);
    cluster.crash(lost).expect("no violation");
    cluster.rest(100).expect("no violation");
    assert_eq!(cluster.leader(), None);
    cluster.heal_links();
    cluster.rest(400).expect("no violation");
    assert_eq!(cluster.leader(), Some(left));
    assert_eq!(committed(&mut cluster, left, 3), 3);
    // The other voter has the entries that the witness never received.
    let all = acknowledged(&cluster);
    cluster.crash(left).expect("no violation");
    cluster.start_only(&[lost]).expect("no violation");
    cluster.rest(400).expect("no violation");
    assert!(cluster.group(lost).is_some_and(|group| group.commit() >= all));
}

#[test]
fn witness_retains_the_log_for_an_unreachable_learner_pending_promotion() {
    let (mut cluster, leader, _) = settled();
    let learner = ReplicaId(3);
    let change = |cluster: &mut Cluster, change| {
        cluster
            .group(leader)
            .expect("it is up")
            .step(Input::ChangeMembers(vec![change]))
            .expect("it is allowed");
        cluster.rest(40).expect("no violation");
    };
    change(&mut cluster, MemberChange::Learner(learner));
    cluster.isolate(learner.0);
    cluster.rest(40).expect("no violation");
    // The promotion's own write is the durability marker for this entry.
    assert_eq!(committed(&mut cluster, leader, 1), 1);
    change(&mut cluster, MemberChange::Voter(learner));
    compact(&mut cluster);
    let has = cluster.group(learner.0).expect("it is up").last().index;
    let witness = cluster.group(WITNESS.0).expect("it is up");
    assert!(witness.members().voters.contains(&learner));
    assert!(
        witness.first_index() <= has + 1,
        "it begins at {}, the new voter ends at {has}",
        witness.first_index()
    );
}
