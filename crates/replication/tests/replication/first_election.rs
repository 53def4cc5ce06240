//! The first election of a new group, whose replicas are created at different times.

use replication::testing::WITNESS;
use replication::{Config, Group, Input, LogId, ReplicaId, Role};
use storage::GroupKey;

const VOTERS: [ReplicaId; 3] = [ReplicaId(1), ReplicaId(2), WITNESS];

fn create(replica: ReplicaId, seed: u64) -> Group {
    let key = GroupKey { partition: seed, lineage: 1, replica: replica.0 };
    let mut config = Config { seed, ..Config::new(key, VOTERS.to_vec()) };
    config.choose_first_candidate();
    Group::open(config, None, LogId::default()).expect("a new group opens")
}

/// Ticks each replica, then persists and delivers all outputs. Messages to absent replicas are lost.
fn tick(groups: &mut [Group]) {
    groups.iter_mut().for_each(|group| group.step(Input::Tick).expect("time passes"));
    while let Some((from, output)) =
        groups.iter_mut().enumerate().find_map(|(at, group)| Some((at, group.take_output()?)))
    {
        groups[from].step(Input::Persisted { number: output.number }).expect("an issued number");
        let from = groups[from].replica();
        for message in output.messages {
            if let Some(group) = groups.iter_mut().find(|group| group.replica() == message.to) {
                group.step(Input::Message { from, bytes: message.bytes }).expect("a valid message");
            }
        }
    }
}

fn leader(groups: &[Group]) -> Option<ReplicaId> {
    groups.iter().find(|group| group.role() == Role::Established).map(Group::replica)
}

#[test]
fn a_new_group_has_a_leader_one_tick_after_its_quorum_exists() {
    for (seed, first, others) in [(0, 0, [1, 2]), (1, 1, [0, 2]), (2, 0, [1, 2])] {
        let mut groups = vec![create(VOTERS[first], seed)];
        (0..3).for_each(|_| tick(&mut groups));
        groups.extend(others.map(|at| create(VOTERS[at], seed)));
        tick(&mut groups);
        assert_eq!((leader(&groups), groups[0].term()), (Some(VOTERS[first]), 1), "seed {seed}");
    }
}

#[test]
fn the_others_elect_after_a_timeout_if_the_first_candidate_is_down() {
    let mut groups = [create(VOTERS[1], 0), create(WITNESS, 0)];
    let ticks = (1..100).find(|_| {
        tick(&mut groups);
        leader(&groups).is_some()
    });
    assert!(ticks.is_some_and(|ticks| (11..=20).contains(&ticks)), "{ticks:?}");
}
