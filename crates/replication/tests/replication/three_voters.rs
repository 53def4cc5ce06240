//! Multi-voter groups under crashes and message loss, duplication, delay and reordering.
//!
//! Faults and checks are in `replication::testing`. A failure prints the seed that reproduces it.

use replication::testing::{Cluster, Faults, Violation};
use replication::{Error, Input, ReplicaId};

/// Runs with faults, then without them until all replicas converge.
fn run(seed: u64, voters: u64, faults: Faults) -> Result<Cluster, Violation> {
    let mut cluster = Cluster::new(seed, voters, faults)?;
    cluster.run(3000)?;
    cluster.converge()?;
    Ok(cluster)
}

fn check(seed: u64, voters: u64, faults: Faults) -> u64 {
    let cluster = run(seed, voters, faults).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    assert!(!cluster.checks().committed().is_empty(), "seed {seed}: nothing was committed");
    cluster.digest()
}

#[test]
fn three_voters_converge_under_random_faults() {
    for seed in 0..150 {
        check(seed, 3, Faults::SOME);
    }
}

#[test]
fn five_voters_converge_under_random_faults() {
    for seed in 0..30 {
        check(seed, 5, Faults::SOME);
    }
}

#[test]
fn sole_voter_stays_consistent_under_random_faults() {
    for seed in 0..100 {
        check(seed, 1, Faults::SOME);
    }
}

#[test]
fn membership_changes_are_safe_under_random_faults() {
    let (mut installed, mut joint, mut voters_max) = (0, 0, 0);
    for seed in 0..400 {
        let cluster =
            run(seed, 3, Faults::CHURN).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        installed += cluster.installed();
        let members = cluster.checks().members().values();
        joint += members.clone().filter(|members| members.is_joint()).count();
        voters_max = voters_max.max(members.map(|members| members.voters.len()).max().unwrap_or(0));
    }
    // Check that the runs exercised these cases often.
    assert!(installed > 100 && joint > 300 && voters_max == 5, "{installed} {joint} {voters_max}");
}

#[test]
fn healthy_cluster_makes_progress() {
    for seed in 0..20 {
        check(seed, 3, Faults::NONE);
    }
}

#[test]
fn same_seed_gives_the_same_run() {
    for seed in 0..5 {
        assert_eq!(check(seed, 3, Faults::SOME), check(seed, 3, Faults::SOME));
    }
}

/// A converged cluster and its leader.
fn settled() -> (Cluster, u64) {
    let mut cluster = Cluster::new(1, 3, Faults::NONE).expect("a new cluster starts");
    cluster.converge().expect("nothing blocks it");
    let leader = cluster.leader().expect("it has converged");
    (cluster, leader)
}

#[test]
fn stale_leader_steps_down_and_its_tail_is_replaced() {
    let (mut cluster, old) = settled();
    cluster.isolate(old);
    assert!(cluster.propose_at(old, "said into the void").unwrap());
    cluster.rest(60).unwrap();
    let new = cluster.leader().unwrap();
    assert_ne!(new, old);
    assert!(cluster.propose_at(new, "heard").unwrap());
    assert!(!cluster.propose_at(old, "too late").unwrap(), "no quorum has responded for an election timeout");
    cluster.converge().unwrap();
    let payloads: Vec<_> = cluster.checks().committed().iter().map(|entry| entry.data.clone()).collect();
    assert!(payloads.iter().any(|data| data == "heard"));
    assert!(!payloads.iter().any(|data| data == "said into the void"));
}

#[test]
fn follower_refuses_proposals() {
    let (mut cluster, leader) = settled();
    assert!(!cluster.propose_at(leader % 3 + 1, "x").unwrap());
}

#[test]
fn follower_read_covers_everything_committed_before_the_request() {
    let (mut cluster, leader) = settled();
    let follower = leader % 3 + 1;
    assert!(cluster.propose_at(leader, "paid").unwrap());
    cluster.converge().unwrap();
    let committed = cluster.group(leader).unwrap().commit();
    cluster.input(follower, Input::ReadIndex { id: 7 }).unwrap();
    cluster.rest(10).unwrap();
    assert_eq!(cluster.reads(), [(follower, 7, committed)]);
}

#[test]
fn read_is_not_answered_by_a_leader_that_was_cut_off() {
    let (mut cluster, leader) = settled();
    cluster.isolate(leader);
    cluster.input(leader, Input::ReadIndex { id: 7 }).unwrap();
    cluster.rest(60).unwrap();
    assert_eq!(cluster.reads(), []);
}

/// The messages that `from` sends to `to` after these inputs, with immediate syncs.
fn says(cluster: &mut Cluster, (from, to): (u64, u64), inputs: Vec<Input>) -> Vec<Input> {
    let group = cluster.group(from).expect("it is up");
    inputs.into_iter().for_each(|input| group.step(input).expect("it is taken"));
    let mut sent = Vec::new();
    while let Some(output) = group.take_output() {
        sent.extend(output.messages.into_iter().filter(|message| message.to.0 == to));
        if !output.records.is_empty() {
            group.step(Input::Persisted { number: output.number }).expect("it waits for that");
        }
    }
    sent.into_iter().map(|it| Input::Message { from: ReplicaId(from), bytes: it.bytes }).collect()
}

#[test]
fn entries_proposed_together_are_committed_in_one_round_trip_while_a_follower_hangs() {
    let (mut cluster, leader) = settled();
    let answers = leader % 3 + 1;
    let before = cluster.group(leader).unwrap().last().index;
    // More rounds than the in-flight limit for the third replica, which receives nothing. No time passes.
    for round in 1..=10 {
        for data in ["a", "b"] {
            cluster.group(leader).unwrap().propose(data.into()).unwrap();
        }
        let there = says(&mut cluster, (leader, answers), Vec::new());
        let back = says(&mut cluster, (answers, leader), there);
        says(&mut cluster, (leader, answers), back);
        assert_eq!(cluster.group(leader).unwrap().commit(), before + 2 * round);
    }
}

#[test]
fn duplicate_read_request_does_not_let_a_stale_response_confirm_a_new_read() {
    let (mut cluster, leader) = settled();
    let reader = leader % 3 + 1;
    let query = says(&mut cluster, (reader, leader), vec![Input::ReadIndex { id: 1 }]);
    let heartbeat = says(&mut cluster, (leader, reader), query.clone());
    let follows = says(&mut cluster, (reader, leader), heartbeat);
    assert_eq!(says(&mut cluster, (leader, reader), follows.clone()).len(), 1, "it is answered");
    cluster.isolate(leader);
    for input in [Input::ReadIndex { id: 7 }].into_iter().chain(query).chain(follows) {
        cluster.input(leader, input).unwrap();
    }
    assert_eq!(cluster.reads(), []);
}

#[test]
fn deposed_leader_drops_its_queued_appends() {
    let (mut cluster, leader) = settled();
    let (successor, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let go_ahead =
        says(&mut cluster, (leader, successor), vec![Input::TransferTo { replica: ReplicaId(successor) }]);
    let candidacy = says(&mut cluster, (successor, leader), go_ahead);
    // The transfer times out.
    says(&mut cluster, (leader, other), vec![Input::Tick; 11]);
    cluster.group(leader).unwrap().propose("late".into()).unwrap();
    assert_eq!(says(&mut cluster, (leader, other), candidacy).len(), 0);
}

#[test]
fn leadership_transfers_to_the_target() {
    let (mut cluster, leader) = settled();
    let next = leader % 3 + 1;
    cluster.input(leader, Input::TransferTo { replica: ReplicaId(next) }).unwrap();
    cluster.rest(10).unwrap();
    cluster.converge().unwrap();
    assert_eq!(cluster.leader(), Some(next));
}

#[test]
fn nothing_is_compacted_before_every_voter_has_it() {
    let (mut cluster, leader) = settled();
    let slow = leader % 3 + 1;
    let replicated_index = cluster.group(slow).unwrap().last().index;
    cluster.isolate(slow);
    for _ in 0..10 {
        assert!(cluster.propose_at(leader, "more").unwrap());
        cluster.rest(4).unwrap();
    }
    let upto = cluster.group(leader).unwrap().commit();
    assert!(upto > 10);
    cluster.input(leader, Input::Compact { upto }).unwrap();
    assert!(cluster.group(leader).unwrap().first_index() <= replicated_index + 1);
    cluster.converge().unwrap();
    // A later write is the durability marker for earlier ones.
    assert!(cluster.propose_at(leader, "after").unwrap());
    cluster.rest(10).unwrap();
    for id in 1..=3 {
        cluster.input(id, Input::Compact { upto }).unwrap();
        assert_eq!(cluster.group(id).unwrap().first_index(), upto + 1, "replica {id}");
    }
}

#[test]
fn entries_are_discarded_although_a_voter_lacks_them() {
    let (mut cluster, leader) = settled();
    let slow = leader % 3 + 1;
    cluster.isolate(slow);
    assert!(cluster.propose_at(leader, "erased").unwrap());
    cluster.rest(4).unwrap();
    let upto = cluster.group(leader).unwrap().commit();
    cluster.input(leader, Input::Discard { upto }).unwrap();
    assert_eq!(cluster.group(leader).unwrap().first_index(), upto + 1);
}

/// The leader and one follower acknowledge an entry that the third voter lacks. Then all lose power, and the follower's
/// last acknowledged write is corrupted.
fn with_corrupt_tail() -> Result<(Cluster, u64, u64, u64), Violation> {
    let (mut cluster, leader) = settled();
    let (corrupted, lacks) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.isolate(lacks);
    assert!(cluster.propose_at(leader, "acknowledged")?);
    while cluster.checks().committed().last().is_none_or(|entry| entry.data != "acknowledged") {
        cluster.rest(1)?;
    }
    cluster.inject_corruption(corrupted)?;
    cluster.power_cut()?;
    cluster.heal_links();
    Ok((cluster, leader, corrupted, lacks))
}

#[test]
fn replica_that_lost_an_acknowledged_entry_elects_no_candidate_without_it() {
    let (mut cluster, leader, corrupted, lacks) = with_corrupt_tail().unwrap();
    cluster.start_only(&[corrupted, lacks]).unwrap();
    cluster.rest(200).unwrap();
    assert_eq!(cluster.leader(), None, "neither of the two can know what was acknowledged");
    assert!(cluster.group(corrupted).unwrap().is_recovering());
    cluster.start_only(&[leader]).unwrap();
    cluster.converge().unwrap();
    assert!(cluster.checks().committed().iter().any(|entry| entry.data == "acknowledged"));
    assert!(!cluster.group(corrupted).unwrap().is_recovering());
}

#[test]
fn restored_older_copy_stops_instead_of_committing_replaced_entries() {
    let mut cluster = Cluster::new(1, 3, Faults::NONE).unwrap();
    cluster.converge().unwrap();
    let deposed = cluster.leader().unwrap();
    cluster.isolate(deposed);
    let before = cluster.group(deposed).unwrap().last().index;
    (0..5).for_each(|_| assert!(cluster.propose_at(deposed, "never committed").unwrap()));
    cluster.rest(200).unwrap();
    let mut copy = cluster.copy_of(deposed).unwrap();
    cluster.heal_links();
    cluster.rest(200).unwrap();

    let leader = cluster.leader().and_then(|leader| cluster.group(leader)).unwrap();
    assert!((before + 1..=copy.last().index).contains(&leader.commit()), "the copy's log is long enough");
    (0..4).for_each(|_| leader.step(Input::Tick).unwrap());
    let sent = leader.take_output().unwrap().messages;
    let heartbeat = sent.iter().find(|message| message.to.0 == deposed).unwrap();
    let mut receive = || copy.step(Input::Message { from: leader.replica(), bytes: heartbeat.bytes.clone() });
    let received = [receive(), receive(), receive()];
    assert!(matches!(received, [Err(Error::Refused(_)), _, Err(Error::Stopped { .. })]), "{received:?}");
    assert!(copy.commit() <= before);
}

#[test]
fn group_makes_progress_without_its_recovering_replica() {
    let (mut cluster, leader, _, lacks) = with_corrupt_tail().unwrap();
    cluster.start_only(&[leader, lacks]).unwrap();
    cluster.rest(200).unwrap();
    assert_eq!(cluster.leader(), Some(leader));
    cluster.converge().unwrap();
}

#[test]
fn group_of_recovering_replicas_resumes_once_all_are_up() {
    let (mut cluster, _, _, _) = with_corrupt_tail().unwrap();
    for id in 1..=3 {
        cluster.mark_tail_unverified(id);
    }
    cluster.converge().unwrap();
    assert!(cluster.checks().committed().iter().any(|entry| entry.data == "acknowledged"));
}

#[test]
fn heartbeats_overtaking_large_appends_keep_the_leader_and_cause_few_extra_sends() {
    let (mut cluster, leader) = settled();
    let follower = leader % 3 + 1;
    let is_heard =
        |input: &Input| matches!(input, Input::Message { bytes, .. } if replication::may_overtake(bytes));
    for _ in 0..50 {
        cluster.group(leader).unwrap().propose(vec![7; 100].into()).unwrap();
        says(&mut cluster, (leader, follower), Vec::new());
    }
    let (mut answers, mut appends) = (Vec::new(), 0);
    for _ in 0..50 {
        answers.push(Input::Tick);
        let (received, waiting): (Vec<_>, Vec<_>) =
            says(&mut cluster, (leader, follower), answers).into_iter().partition(is_heard);
        appends += waiting.len();
        answers = says(&mut cluster, (follower, leader), received);
    }
    assert_eq!((cluster.leader(), appends), (Some(leader), 2), "one in twenty ticks, not one a heartbeat");
}
