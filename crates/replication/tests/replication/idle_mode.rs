//! Idle groups are cheap, as safe as active ones and nearly as fast.
//!
//! The random runs in `three_voters`, `members` and `witness` combine idle mode with faults.

use replication::testing::{Cluster, Faults, SLOWLY};
use replication::{Input, Role};

/// More ticks than it takes to replace a failed leader.
const ELECTION: usize = 45;

fn run_until_idle(cluster: &mut Cluster) -> usize {
    (1..=3).filter(|id| cluster.group(*id).is_some_and(|group| group.is_in_idle_mode())).count()
}

/// An idle cluster, with its leader and term.
fn unused(seed: u64) -> (Cluster, u64, u64) {
    let mut cluster = Cluster::new(seed, 3, Faults::NONE).expect("a new cluster starts");
    cluster.converge().expect("nothing blocks it");
    cluster.rest(20).expect("nothing happens");
    assert_eq!(run_until_idle(&mut cluster), 3);
    let leader = cluster.leader().expect("it has converged");
    let term = cluster.group(leader).map_or(0, |group| group.term());
    (cluster, leader, term)
}

#[test]
fn idle_group_keeps_its_leader() {
    for seed in 0..20 {
        let (mut cluster, leader, term) = unused(seed);
        cluster.rest(ELECTION * SLOWLY).unwrap();
        assert_eq!((cluster.leader(), run_until_idle(&mut cluster)), (Some(leader), 3));
        assert_eq!(cluster.group(leader).map(|group| group.term()), Some(term));
    }
}

#[test]
fn proposal_commits_at_once_and_wakes_all_replicas() {
    let (mut cluster, leader, _) = unused(1);
    assert!(cluster.propose_at(leader, "good morning").unwrap());
    cluster.rest(3).unwrap();
    assert_eq!(run_until_idle(&mut cluster), 0);
    let last = cluster.group(leader).map(|group| group.last().index);
    assert!((1..=3).all(|id| cluster.group(id).map(|group| group.commit()) == last));
    cluster.rest(20).unwrap();
    assert_eq!(run_until_idle(&mut cluster), 3);
}

#[test]
fn failed_leader_is_replaced_at_normal_speed_after_a_disconnect() {
    for seed in 0..20 {
        let (mut cluster, leader, _) = unused(seed);
        cluster.crash(leader).unwrap();
        for other in (1..=3).filter(|other| *other != leader) {
            cluster.input(other, Input::Wake).unwrap();
        }
        cluster.rest(ELECTION).unwrap();
        assert!(cluster.leader().is_some(), "seed {seed}");
    }
}

#[test]
fn failed_leader_is_replaced_without_a_disconnect_notification() {
    for seed in 0..20 {
        let (mut cluster, leader, _) = unused(seed);
        cluster.crash(leader).unwrap();
        cluster.rest(ELECTION).unwrap();
        assert_eq!(cluster.leader(), None, "seed {seed}: they are in idle mode");
        cluster.rest(ELECTION * SLOWLY).unwrap();
        assert!(cluster.leader().is_some(), "seed {seed}");
    }
}

#[test]
fn replica_that_wakes_alone_does_not_disrupt_the_group() {
    for seed in 0..20 {
        let (mut cluster, leader, term) = unused(seed);
        cluster.input(leader % 3 + 1, Input::Wake).unwrap();
        cluster.rest(ELECTION * SLOWLY).unwrap();
        assert_eq!(
            cluster.group(leader).map(|group| (group.role(), group.term())),
            Some((Role::Established, term))
        );
        assert_eq!(run_until_idle(&mut cluster), 3);
    }
}

#[test]
fn leader_stays_awake_while_a_follower_is_awake() {
    let (mut cluster, leader, _) = unused(1);
    assert!(cluster.propose_at(leader, "good morning").unwrap());
    cluster.rest(3).unwrap();
    // The follower is caught up but, like an older version, never reports being idle.
    cluster.isolate(leader % 3 + 1);
    cluster.rest(30).unwrap();
    assert!(!cluster.group(leader).is_some_and(|group| group.is_in_idle_mode()));
}
