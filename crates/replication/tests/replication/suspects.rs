//! When too few logs are intact to form a quorum, the group recovers if that provably loses nothing.
//!
//! The `server` crate tests the replacement of a single corrupt replica.

use replication::testing::{Cluster, Faults, Violation, WITNESS};
use replication::{Input, MemberChange, ReplicaId};

/// Enough ticks for several elections.
const LONG: usize = 200;

/// Commits an entry while `away` are down.
fn acknowledge(cluster: &mut Cluster, away: &[u64]) -> Result<(), Violation> {
    cluster.converge()?;
    for id in away {
        cluster.crash(*id)?;
    }
    cluster.rest(LONG)?;
    let leader = cluster.leader().unwrap_or_default();
    assert!(cluster.propose_at(leader, "acknowledged")?);
    cluster.rest(5)?;
    assert!(cluster.checks().committed().iter().any(|entry| entry.data == "acknowledged"));
    Ok(())
}

/// Stops all replicas, corrupts the logs of `damaged` and restarts the others.
fn damage(cluster: &mut Cluster, damaged: &[u64]) -> Result<(), Violation> {
    cluster.power_cut()?;
    for id in damaged {
        assert!(cluster.damage(*id)?);
    }
    cluster.start_only(&[1, 2, 3, 4, 5, WITNESS.0])
}

fn check_leaderless(cluster: &mut Cluster) -> Result<(), Violation> {
    cluster.rest(LONG)?;
    let leads = |leader| Violation { invariant: "NobodyLeadsWhoLacks", detail: format!("{leader} does") };
    cluster.leader().map(leads).map_or(Ok(()), Err)
}

/// Corrupt replicas 1 and 2 wipe themselves for candidate 3, which fails before resyncing them. No leader is elected.
fn lose_the_one_that_covers(cluster: &mut Cluster) -> Result<(), Violation> {
    damage(cluster, &[1, 2])?;
    cluster.input(3, Input::Campaign)?;
    cluster.rest(1)?;
    assert!(cluster.corrupt_replicas().is_empty());
    cluster.crash(3)?;
    check_leaderless(cluster)
}

/// Two of five replicas are wiped, then the only one with their entries fails. The other four could form a quorum.
pub(crate) fn covered_by_one_that_is_lost() -> Result<(), Violation> {
    let mut cluster = Cluster::new(1, 5, Faults::NONE)?;
    acknowledge(&mut cluster, &[4, 5])?;
    lose_the_one_that_covers(&mut cluster)?;
    cluster.converge()
}

/// The founding replica is wiped, so its membership lists only itself.
pub(crate) fn first_of_a_group_that_has_grown() -> Result<(), Violation> {
    let mut cluster = Cluster::new(1, 1, Faults { members: 1, ..Faults::NONE })?;
    cluster.converge()?;
    for change in [MemberChange::Learner, MemberChange::Voter] {
        cluster.input(1, Input::ChangeMembers([2, 3].map(|id| change(ReplicaId(id))).into()))?;
        cluster.rest(30)?;
    }
    acknowledge(&mut cluster, &[])?;
    lose_the_one_that_covers(&mut cluster)?;
    cluster.power_cut()?;
    cluster.start_only(&[1, 2])?;
    check_leaderless(&mut cluster)?;
    cluster.converge()
}

#[test]
fn two_corrupt_replicas_resync_from_the_third() {
    let mut cluster = Cluster::new(1, 3, Faults::NONE).unwrap();
    acknowledge(&mut cluster, &[]).unwrap();
    damage(&mut cluster, &[1, 2]).unwrap();
    cluster.converge().unwrap();
    assert!((1..=3).all(|id| !cluster.group(id).unwrap().is_recovering()));
    cluster.crash(3).unwrap();
    cluster.rest(LONG).unwrap();
    assert!(cluster.leader().is_some(), "the two count in full again");
}

#[test]
fn corrupt_replica_is_not_wiped_for_a_candidate_that_lacks_entries() {
    let mut cluster = Cluster::new(1, 3, Faults::NONE).unwrap();
    acknowledge(&mut cluster, &[3]).unwrap();
    damage(&mut cluster, &[1, 2]).unwrap();
    check_leaderless(&mut cluster).unwrap();
    assert_eq!(cluster.corrupt_replicas(), [1, 2]);
}

#[test]
fn corrupt_replica_is_not_wiped_for_a_witness() {
    let mut cluster = Cluster::with_witness(1, Faults::NONE).unwrap();
    acknowledge(&mut cluster, &[]).unwrap();
    damage(&mut cluster, &[1, 2]).unwrap();
    check_leaderless(&mut cluster).unwrap();
    assert_eq!(cluster.corrupt_replicas(), [1, 2]);
}

#[test]
fn wiped_replica_elects_no_candidate_below_its_floor() {
    covered_by_one_that_is_lost().unwrap();
}

#[test]
fn wiped_replica_does_not_act_as_sole_voter() {
    first_of_a_group_that_has_grown().unwrap();
}

/// Returns whether a majority of the voters were corrupted and all recovered.
fn run(seed: u64) -> Result<bool, Violation> {
    let (voters, faults) = [(3, Faults::SOME), (5, Faults::SOME), (3, Faults::CHURN)][(seed % 3) as usize];
    let mut cluster = Cluster::new(seed, voters, Faults { corruption: 0, ..faults })?;
    cluster.run(1_500)?;
    for id in 1..=voters / 2 + 1 {
        cluster.damage(id)?;
        cluster.run([0, 10, 20, 30, 40][(seed % 5) as usize])?;
    }
    let is_most = cluster.corrupt_replicas().len() as u64 > voters / 2;
    cluster.run(3_000)?;
    if !cluster.corrupt_replicas().is_empty() {
        return Ok(false);
    }
    cluster.converge().map(|()| is_most)
}

#[test]
fn corruption_at_any_time_loses_nothing_and_covered_replicas_recover() {
    let repaired =
        (0..600).filter(|seed| run(*seed).unwrap_or_else(|why| panic!("seed {seed}: {why}"))).count();
    assert!(repaired >= 200, "{repaired} groups recovered with most voters corrupt");
}
