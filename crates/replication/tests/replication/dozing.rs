//! Groups that nobody uses: they cost little, and are as safe and nearly as quick as others.
//!
//! Not here: random runs, in which groups doze among all the faults (`three_voters`, `members`, `witness`).

use replication::testing::{Cluster, Faults, SLOWLY};
use replication::{Input, Role};

/// More than the time in which a lost leader is replaced, in ticks.
const ELECTION: usize = 45;

fn doze(cluster: &mut Cluster) -> usize {
    (1..=3).filter(|id| cluster.group(*id).is_some_and(|group| group.dozes())).count()
}

/// A cluster that nobody has used for a while, who leads it and in which term.
fn unused(seed: u64) -> (Cluster, u64, u64) {
    let mut cluster = Cluster::new(seed, 3, Faults::NONE).expect("a new cluster starts");
    cluster.converge().expect("nothing is in the way");
    cluster.rest(20).expect("nothing happens");
    assert_eq!(doze(&mut cluster), 3);
    let leader = cluster.leader().expect("it has converged");
    let term = cluster.group(leader).map_or(0, |group| group.term());
    (cluster, leader, term)
}

#[test]
fn unused_group_keeps_its_leader() {
    for seed in 0..20 {
        let (mut cluster, leader, term) = unused(seed);
        cluster.rest(ELECTION * SLOWLY).unwrap();
        assert_eq!((cluster.leader(), doze(&mut cluster)), (Some(leader), 3));
        assert_eq!(cluster.group(leader).map(|group| group.term()), Some(term));
    }
}

#[test]
fn what_is_proposed_is_committed_at_once_and_wakes_all() {
    let (mut cluster, leader, _) = unused(1);
    assert!(cluster.propose_at(leader, "good morning").unwrap());
    cluster.rest(3).unwrap();
    assert_eq!(doze(&mut cluster), 0);
    let last = cluster.group(leader).map(|group| group.last().index);
    assert!((1..=3).all(|id| cluster.group(id).map(|group| group.commit()) == last));
    cluster.rest(20).unwrap();
    assert_eq!(doze(&mut cluster), 3);
}

#[test]
fn lost_leader_is_replaced_as_soon_as_ever_where_its_node_is_missed() {
    for seed in 0..20 {
        let (mut cluster, leader, _) = unused(seed);
        cluster.crash(leader).unwrap();
        for other in (1..=3).filter(|other| *other != leader) {
            cluster.input(other, Input::Stir).unwrap();
        }
        cluster.rest(ELECTION).unwrap();
        assert!(cluster.leader().is_some(), "seed {seed}");
    }
}

#[test]
fn lost_leader_is_replaced_though_nobody_was_told() {
    for seed in 0..20 {
        let (mut cluster, leader, _) = unused(seed);
        cluster.crash(leader).unwrap();
        cluster.rest(ELECTION).unwrap();
        assert_eq!(cluster.leader(), None, "seed {seed}: they doze");
        cluster.rest(ELECTION * SLOWLY).unwrap();
        assert!(cluster.leader().is_some(), "seed {seed}");
    }
}

#[test]
fn one_that_wakes_alone_changes_nothing() {
    for seed in 0..20 {
        let (mut cluster, leader, term) = unused(seed);
        cluster.input(leader % 3 + 1, Input::Stir).unwrap();
        cluster.rest(ELECTION * SLOWLY).unwrap();
        assert_eq!(
            cluster.group(leader).map(|group| (group.role(), group.term())),
            Some((Role::Established, term))
        );
        assert_eq!(doze(&mut cluster), 3);
    }
}

#[test]
fn leader_stays_awake_while_one_of_the_others_does() {
    let (mut cluster, leader, _) = unused(1);
    assert!(cluster.propose_at(leader, "good morning").unwrap());
    cluster.rest(3).unwrap();
    // It has everything, and as one of an earlier version would, it never says that it dozes.
    cluster.isolate(leader % 3 + 1);
    cluster.rest(30).unwrap();
    assert!(!cluster.group(leader).is_some_and(|group| group.dozes()));
}
