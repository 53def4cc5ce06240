//! So many logs are damaged that the rest is no majority: the group goes on where that provably loses nothing.
//!
//! Not here: one damaged replica, which the others replace (`server`).

use replication::testing::{Cluster, Faults, Violation, WITNESS};
use replication::{Input, MemberChange, ReplicaId};

/// Ticks in which several elections would be over.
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

/// All stop; these find their logs damaged, and the others start again.
fn damage(cluster: &mut Cluster, damaged: &[u64]) -> Result<(), Violation> {
    cluster.power_cut()?;
    for id in damaged {
        assert!(cluster.damage(*id)?);
    }
    cluster.start_only(&[1, 2, 3, 4, 5, WITNESS.0])
}

fn nobody_leads(cluster: &mut Cluster) -> Result<(), Violation> {
    cluster.rest(LONG)?;
    let leads = |leader| Violation { invariant: "NobodyLeadsWhoLacks", detail: format!("{leader} does") };
    cluster.leader().map(leads).map_or(Ok(()), Err)
}

/// The first two are damaged and begin blank for the third, which is lost before it has filled them: nobody leads.
fn lose_the_one_that_covers(cluster: &mut Cluster) -> Result<(), Violation> {
    damage(cluster, &[1, 2])?;
    cluster.input(3, Input::Campaign)?;
    cluster.rest(1)?;
    assert!(cluster.suspects().is_empty());
    cluster.crash(3)?;
    nobody_leads(cluster)
}

/// Two of five begin blank, and then the only one is lost that has what they had: the other four are enough votes.
pub(crate) fn covered_by_one_that_is_lost() -> Result<(), Violation> {
    let mut cluster = Cluster::new(1, 5, Faults::NONE)?;
    acknowledge(&mut cluster, &[4, 5])?;
    lose_the_one_that_covers(&mut cluster)?;
    cluster.converge()
}

/// The replica that a group began with begins blank, so it believes that it is alone.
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
    nobody_leads(&mut cluster)?;
    cluster.converge()
}

#[test]
fn two_damaged_replicas_of_three_get_everything_from_the_third() {
    let mut cluster = Cluster::new(1, 3, Faults::NONE).unwrap();
    acknowledge(&mut cluster, &[]).unwrap();
    damage(&mut cluster, &[1, 2]).unwrap();
    cluster.converge().unwrap();
    assert!((1..=3).all(|id| !cluster.group(id).unwrap().is_doubtful()));
    cluster.crash(3).unwrap();
    cluster.rest(LONG).unwrap();
    assert!(cluster.leader().is_some(), "the two count in full again");
}

#[test]
fn nothing_is_given_up_for_a_replica_that_lacks_some_of_it() {
    let mut cluster = Cluster::new(1, 3, Faults::NONE).unwrap();
    acknowledge(&mut cluster, &[3]).unwrap();
    damage(&mut cluster, &[1, 2]).unwrap();
    nobody_leads(&mut cluster).unwrap();
    assert_eq!(cluster.suspects(), [1, 2]);
}

#[test]
fn nothing_is_given_up_for_a_witness() {
    let mut cluster = Cluster::with_witness(1, Faults::NONE).unwrap();
    acknowledge(&mut cluster, &[]).unwrap();
    damage(&mut cluster, &[1, 2]).unwrap();
    nobody_leads(&mut cluster).unwrap();
    assert_eq!(cluster.suspects(), [1, 2]);
}

#[test]
fn a_blank_replica_elects_nobody_who_lacks_what_it_had() {
    covered_by_one_that_is_lost().unwrap();
}

#[test]
fn a_blank_replica_does_not_take_itself_for_the_whole_group() {
    first_of_a_group_that_has_grown().unwrap();
}

/// Whether most voters were damaged and all came back.
fn run(seed: u64) -> Result<bool, Violation> {
    let (voters, faults) = [(3, Faults::SOME), (5, Faults::SOME), (3, Faults::CHURN)][(seed % 3) as usize];
    let mut cluster = Cluster::new(seed, voters, Faults { rot: 0, ..faults })?;
    cluster.run(1_500)?;
    for id in 1..=voters / 2 + 1 {
        cluster.damage(id)?;
        cluster.run([0, 10, 20, 30, 40][(seed % 5) as usize])?;
    }
    let is_most = cluster.suspects().len() as u64 > voters / 2;
    cluster.run(3_000)?;
    if !cluster.suspects().is_empty() {
        return Ok(false);
    }
    cluster.converge().map(|()| is_most)
}

#[test]
fn damage_at_any_moment_loses_nothing_and_whoever_was_covered_comes_back() {
    let mended =
        (0..600).filter(|seed| run(*seed).unwrap_or_else(|why| panic!("seed {seed}: {why}"))).count();
    assert!(mended >= 200, "{mended} groups had most of their voters damaged and went on");
}
