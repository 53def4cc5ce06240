//! The in-memory cluster detects this crate's seeded bugs. Bugs are enabled per thread, so other tests are unaffected.

use replication::testing::{Cluster, Faults, Violation, WITNESS};
use replication::{Input, MemberChange, ReplicaId, Role, mutants};

use crate::suspects;

/// `sim` detects these. They need a second witness, a leader that delays entries for batching, or a disk that loses
/// synced writes or is restored from an older copy.
const FOUND_ELSEWHERE: [&str; 4] = [
    "full-witness-becomes-a-voter",
    "entries-joined-elsewhere",
    "lost-entries-go-unnoticed",
    "alone-by-its-tables-only",
];

/// Seeds for bugs that the first few hundred seeds miss.
const RARE: [u64; 1] = [1638];

fn run(seed: u64) -> Result<(), Violation> {
    let (voters, faults) = match seed % 8 {
        3 | 7 => (1, Faults::SOME),
        4..7 => (3, Faults::CHURN),
        _ => (3, Faults::SOME),
    };
    let mut cluster = Cluster::new(seed, voters, faults)?;
    cluster.run(3000)?;
    cluster.converge()
}

/// Two voters and a witness, with membership changes.
fn run_with_witness(seed: u64) -> Result<(), Violation> {
    let mut cluster = Cluster::with_witness(seed, Faults::CHURN)?;
    cluster.run(3000)?;
    cluster.converge()
}

/// A witness fills up with entries for an unreachable voter.
fn full_witness() -> Result<(), Violation> {
    let mut cluster = Cluster::with_witness(1, Faults { members: 1, ..Faults::NONE })?;
    cluster.converge()?;
    let leader = cluster.leader().unwrap_or_default();
    cluster.isolate(3 - leader);
    for _ in 0..100 {
        cluster.propose_at(leader, "something to keep")?;
        cluster.rest(2)?;
    }
    let held = cluster.group(WITNESS.0).map_or(0, |group| group.held());
    let detail = format!("it holds {held} entries");
    if held < 50 { Ok(()) } else { Err(Violation { invariant: "WitnessKeepsItsLimit", detail }) }
}

/// A voter fails, the witness fills up, and the voter is replaced under continuous load.
fn replaced_beside_a_full_witness() -> Result<(), Violation> {
    use MemberChange::{Learner, Remove, Voter};
    let mut cluster = Cluster::with_witness(1, Faults { members: 1, ..Faults::NONE })?;
    cluster.converge()?;
    let leader = cluster.leader().unwrap_or_default();
    let (lost, spare) = (ReplicaId(3 - leader), ReplicaId(3));
    let waits = |cluster: &mut Cluster| cluster.group(leader).is_none_or(|group| group.waits_for_a_voter());
    cluster.crash(lost.0)?;
    for change in [Learner(spare), Voter(spare), Remove(lost)] {
        for _ in 0..40 {
            if !waits(&mut cluster) {
                cluster.propose_at(leader, "something to keep")?;
            }
            cluster.rest(3)?;
        }
        // A leader periodically resets member activity, and rejects changes until members respond again.
        for _ in 0..4 {
            cluster.input(leader, Input::ChangeMembers(vec![change]))?;
            cluster.rest(1)?;
        }
    }
    cluster.rest(20)?;
    let members = cluster.group(leader).map(|group| group.members().members());
    let continues = members == Some([ReplicaId(leader), spare, WITNESS].into()) && !waits(&mut cluster);
    continues.then_some(()).ok_or(Violation { invariant: "Converges", detail: format!("{members:?}") })
}

/// A replica votes, its last write is corrupted, and another candidate requests its vote. Random runs miss this,
/// because recovering replicas rarely decide an election.
fn asked_twice() -> Result<(), Violation> {
    let mut cluster = Cluster::new(1, 3, Faults::NONE)?;
    cluster.part(1, 2);
    cluster.input(1, Input::Campaign)?;
    let leads = |cluster: &mut Cluster| {
        cluster.group(1).is_some_and(|group| matches!(group.role(), Role::Elected | Role::Established))
    };
    for _ in 0..10 {
        if !leads(&mut cluster) {
            cluster.rest(1)?;
        }
    }
    cluster.inject_corruption(3)?;
    cluster.start_only(&[3])?;
    cluster.isolate(1);
    cluster.input(2, Input::Campaign)?;
    cluster.rest(6)?;
    cluster.converge()
}

/// An idle group keeps its leader, and elects another promptly when the leader's node fails.
fn unused(seed: u64) -> Result<(), Violation> {
    let mut cluster = Cluster::new(seed, 3, Faults::NONE)?;
    cluster.converge()?;
    let leader = cluster.leader().unwrap_or_default();
    let term = |cluster: &mut Cluster| cluster.group(leader).map(|group| (group.role(), group.term()));
    let before = term(&mut cluster);
    cluster.rest(200)?;
    if term(&mut cluster) != before {
        return Err(Violation { invariant: "UnusedGroupKeepsItsLeader", detail: format!("it was {leader}") });
    }
    cluster.crash(leader)?;
    for other in (1..=3).filter(|other| *other != leader) {
        cluster.input(other, Input::Wake)?;
    }
    cluster.rest(60)?;
    let detail = format!("nobody leads since {leader} is gone");
    cluster.leader().map(|_| ()).ok_or(Violation { invariant: "LostLeaderIsMissed", detail })
}

/// A member is caught up but, like an older version, never reports being idle.
fn awake_alone() -> Result<(), Violation> {
    let mut cluster = Cluster::new(1, 3, Faults::NONE)?;
    cluster.converge()?;
    let leader = cluster.leader().unwrap_or_default();
    cluster.propose_at(leader, "good morning")?;
    cluster.rest(3)?;
    cluster.isolate(leader % 3 + 1);
    cluster.rest(30)?;
    let is_in_idle_mode = cluster.group(leader).is_some_and(|group| group.is_in_idle_mode());
    let detail = format!("{leader} dozes, and one of the others does not");
    if is_in_idle_mode { Err(Violation { invariant: "LeaderDozesLast", detail }) } else { Ok(()) }
}

/// A member of a busy group needs a snapshot whose transfer takes `ticks`, longer than the checkpoint interval. Returns
/// the peak number of entries that the leader retained.
fn slow_state(ticks: usize) -> Result<(usize, Result<(), Violation>), Violation> {
    let mut cluster = Cluster::new(1, 3, Faults { members: 1, ..Faults::NONE })?;
    cluster.converge()?;
    let leader = cluster.leader().unwrap_or_default();
    let (slow, mut held) = (leader % 3 + 1, 0);
    cluster.set_snapshot_ticks(ticks);
    cluster.isolate(slow);
    for tick in 0..400 {
        if tick == 40 {
            cluster.heal_links();
        }
        cluster.propose_at(leader, "something to replicate")?;
        cluster.rest(1)?;
        cluster.checkpoint(leader)?;
        held = held.max(cluster.group(leader).map_or(0, |group| group.held()));
    }
    let has = cluster.group(slow).map_or(0, |group| group.last().index);
    let lags = cluster.group(leader).is_none_or(|group| has + 1 < group.first_index());
    let detail = format!("{slow} still needs a state after {} of them", cluster.installed());
    Ok((held, if lags { Err(Violation { invariant: "BusyGroupIsCaughtUpWith", detail }) } else { Ok(()) }))
}

#[test]
fn leader_retains_the_log_for_a_snapshot_in_flight_up_to_the_limit() {
    assert_eq!(slow_state(50).expect("no violation").1, Ok(()));
    let (held, _) = slow_state(usize::MAX).expect("no violation");
    assert!((100..150).contains(&held), "{held} entries of 46 bytes, where 6,000 bytes may be held");
}

/// A member misses a burst of `entries`, and the leader checkpoints `ticks` later. Returns the number of snapshots
/// needed and of entries that the leader finally retains.
fn burst(entries: usize, ticks: usize) -> Result<(usize, usize), Violation> {
    let mut cluster = Cluster::new(1, 3, Faults { members: 1, ..Faults::NONE })?;
    cluster.converge()?;
    let leader = cluster.leader().unwrap_or_default();
    cluster.isolate(leader % 3 + 1);
    // 600 bytes are held for any member.
    let long = &*"x".repeat(400).leak();
    for _ in 0..entries {
        assert!(cluster.propose_at(leader, long)?);
    }
    cluster.rest(ticks)?;
    cluster.checkpoint(leader)?;
    cluster.heal_links();
    cluster.rest(100)?;
    Ok((cluster.installed(), cluster.group(leader).map_or(0, |group| group.held())))
}

#[test]
fn member_slightly_behind_in_a_burst_needs_no_snapshot() {
    assert_eq!(burst(4, 7), Ok((0, 0)));
    assert_eq!(burst(8, 7), Ok((1, 0)), "it is far behind");
    assert_eq!(burst(4, 60), Ok((1, 0)), "it does not answer");
}

#[test]
fn every_seeded_bug_is_found() {
    let mut missed = Vec::new();
    for name in mutants::ALL.iter().filter(|name| !FOUND_ELSEWHERE.contains(name)) {
        mutants::set(Some(name));
        let is_found = if name.starts_with("witness") {
            full_witness().is_err()
                || replaced_beside_a_full_witness().is_err()
                || (0..400).any(|seed| run_with_witness(seed).is_err())
        } else if name.starts_with("blank") {
            suspects::covered_by_one_that_is_lost().and(suspects::first_of_a_group_that_has_grown()).is_err()
        } else {
            asked_twice().is_err()
                || awake_alone().is_err()
                || slow_state(50).and_then(|(_, caught_up)| caught_up).is_err()
                || (0..8).any(|seed| unused(seed).is_err())
                || (0..400).chain(RARE).any(|seed| run(seed).is_err())
        };
        if !is_found {
            missed.push(*name);
        }
    }
    mutants::set(None);
    assert!(missed.is_empty(), "not found: {missed:?}");
    assert_eq!((asked_twice(), awake_alone()), (Ok(()), Ok(())));
    assert_eq!(run(0), Ok(()));
    assert!((0..8).all(|seed| unused(seed) == Ok(())));
    assert_eq!(full_witness(), Ok(()));
    assert_eq!(replaced_beside_a_full_witness(), Ok(()));
}
