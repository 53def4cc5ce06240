//! Tests three replicas on one thread: state mismatch, idle mode, and leadership transfer to an
//! unresponsive replica.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::id::{Lineage, PartitionId};
use engine::partition::command::{Command, StartOrchestration};
use engine::time::Timestamp;
use platform::fault::SimDisk;
use replication::testing::MemoryLog;
use replication::{Config, Group, ReplicaId, Role};
use storage::{Durability, GroupKey, Tables};

use crate::core::{Partition, Parts, Tuning};
use crate::machine::Machine;
use crate::messages::{Event, Outputs, ReleasedEffect, Request};
use crate::replica::{MembersWanted, Pace};

const COMPARED_EVERY: u64 = 16;
/// Maximum message rounds to wait for a condition.
const ROUNDS: usize = 2_000;
/// Time between two ticks of a group.
const TICK: Duration = Duration::from_millis(100);

fn now() -> Timestamp {
    Timestamp::new(1_700_000_000, 0)
}

struct Replica {
    core: Partition,
    tables: Arc<Tables>,
    log: MemoryLog,
    events: VecDeque<Event>,
    halted: Option<String>,
    /// The last deferred output.
    riding: Option<u64>,
    /// Time that has passed.
    later: Duration,
    /// Instances whose turns it has offered.
    offered: Vec<String>,
    connectivity: Connectivity,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Connectivity {
    Good,
    /// Like a corrupt replica.
    AllButHandOvers,
    /// Drops all incoming messages.
    None,
}

impl Replica {
    fn open(replica: u64) -> Self {
        Self::with(replica, MemoryLog::default())
    }

    /// Starts from the log alone, as after a crash before the first checkpoint.
    fn with(replica: u64, log: MemoryLog) -> Self {
        let disk: Arc<dyn platform::Disk> = Arc::new(SimDisk::new(replica));
        disk.create_dir_all(Path::new("/data")).unwrap();
        let tables = Tables::open(disk, Path::new("/data/p.redb"), storage::tables::Options::default());
        let tables = Arc::new(tables.unwrap());
        let key = GroupKey { partition: 1 << 32, lineage: 1, replica };
        let config = Config { seed: 1, ..Config::new(key, (1..=3).map(ReplicaId).collect()) };
        let parts = Parts {
            machine: Machine::Partition { id: PartitionId(0), of: 1 },
            group: Group::open(config, log.durable().cloned(), replication::LogId::default()).unwrap(),
            tables: Arc::clone(&tables),
            lineage: Lineage(1),
            tuning: Tuning { compared_every: COMPARED_EVERY, ..Tuning::default() },
        };
        let core = Partition::open(parts).unwrap();
        Self {
            core,
            tables,
            log,
            events: VecDeque::from([Event::Woke]),
            halted: None,
            riding: None,
            later: Duration::ZERO,
            offered: Vec::new(),
            connectivity: Connectivity::Good,
        }
    }

    /// Processes pending input, completing urgent writes immediately. Returns the outgoing
    /// messages.
    fn turn(&mut self) -> Vec<(u64, Bytes)> {
        let (mut outputs, now) = (Outputs::default(), now().plus(self.later));
        if self.connectivity == Connectivity::None {
            self.events.clear();
            return Vec::new();
        }
        if self.connectivity == Connectivity::AllButHandOvers {
            self.events.retain(
                |it| !matches!(it, Event::Received { bytes, .. } if replication::is_hand_over(bytes)),
            );
        }
        while let Some(event) = self.events.pop_front() {
            self.core.step(event, now, &mut outputs);
        }
        self.core.settle(now, &mut outputs);
        outputs.log.iter().for_each(|output| self.log.append(&output.records));
        self.log.sync();
        self.riding = outputs.log.last().map(|output| output.number).or(self.riding);
        if outputs.flush || outputs.log.iter().any(|output| output.urgent) {
            self.events.extend(self.riding.take().map(|number| Event::Persisted { number }));
        }
        if let Some(store) = outputs.store {
            self.tables.store(store.batch, Durability::Checkpoint).unwrap();
            self.events.push_back(Event::Stored { upto: store.upto });
        }
        self.offered.extend(outputs.perform.iter().filter_map(|perform| match perform {
            ReleasedEffect::OfferTurn { instance, .. } => Some(instance.as_str().to_owned()),
            _ => None,
        }));
        self.halted = self.halted.take().or(outputs.halted.map(|halt| halt.to_string()));
        outputs.messages
    }
}

fn start(instance: usize) -> Command {
    Command::StartOrchestration(StartOrchestration {
        instance: format!("order-{instance}"),
        execution: "e".repeat(32),
        name: "order".to_owned(),
        ..Default::default()
    })
}

/// Exchanges messages until `wanted` holds.
fn until(replicas: &mut [Replica], wanted: impl Fn(&[Replica]) -> bool) {
    for _ in 0..ROUNDS {
        if wanted(replicas) {
            return;
        }
        for from in 0..replicas.len() {
            for (to, bytes) in replicas[from].turn() {
                let event = Event::Received { from: u64::try_from(from).unwrap() + 1, bytes };
                replicas[usize::try_from(to).unwrap() - 1].events.push_back(event);
            }
        }
        if replicas.iter().all(|replica| replica.events.is_empty()) {
            for replica in &mut *replicas {
                replica.later += TICK;
                let has_clock = replica.core.pace() != Pace::None;
                replica.events.extend(has_clock.then_some(Event::Ticked(Duration::ZERO)));
            }
        }
    }
    let halted: Vec<_> = replicas.iter().map(|replica| &replica.halted).collect();
    panic!("the condition is not reached: {halted:?}");
}

fn leader(replicas: &[Replica]) -> Option<usize> {
    replicas.iter().position(|replica| {
        replica.halted.is_none()
            && replica.core.leads().is_some()
            && replica.core.group().role() == Role::Established
    })
}

/// Starts instances one by one until every running replica has applied `entries` entries.
fn grow(replicas: &mut [Replica], entries: u64) {
    for instance in 0.. {
        let behind =
            |replica: &&Replica| replica.halted.is_none() && replica.core.committed().index < entries;
        if replicas.iter().find(behind).is_none() {
            return;
        }
        until(replicas, |replicas| leader(replicas).is_some());
        let leader = leader(replicas).unwrap();
        let before = replicas[leader].core.committed().index;
        let request = Request::Partition(start(instance));
        replicas[leader].events.push_back(Event::asked(request, None));
        until(replicas, |replicas| {
            replicas[leader].halted.is_some()
                || replicas
                    .iter()
                    .all(|replica| replica.halted.is_some() || replica.core.committed().index > before)
        });
    }
}

/// Changes a replica's rows without a log entry.
fn tamper(replicas: &mut [Replica], which: usize) {
    until(replicas, |replicas| replicas[which].core.applied() == replicas[which].core.committed());
    let core = &mut replicas[which].core;
    let entry = core.machine.entry(now(), 0, Request::Partition(start(1_000_000 + which)));
    core.apply_at(core.applied(), &entry).unwrap();
    core.overlay.push(core.applied, core.rows.take_changes());
    core.overlay.commit(core.applied.index);
}

#[test]
fn identical_replicas_keep_running() {
    let mut replicas: Vec<_> = (1..=3).map(Replica::open).collect();
    grow(&mut replicas, 5 * COMPARED_EVERY);
    assert!(replicas.iter().all(|replica| replica.halted.is_none()));
}

#[test]
fn a_diverged_replica_halts_and_the_others_keep_running() {
    for leads in [true, false] {
        let mut replicas: Vec<_> = (1..=3).map(Replica::open).collect();
        grow(&mut replicas, 5);
        let leader = leader(&replicas).unwrap();
        let wrong = if leads { leader } else { (leader + 1) % 3 };
        tamper(&mut replicas, wrong);
        grow(&mut replicas, 3 * COMPARED_EVERY);
        for (at, replica) in replicas.iter().enumerate() {
            let message = replica.halted.as_deref().unwrap_or_default();
            assert_eq!(
                message.contains("differ from those of most replicas"),
                at == wrong,
                "{at}: {message:?}"
            );
        }
    }
}

#[test]
fn replicas_that_all_differ_keep_running_and_report_a_mismatch() {
    let mut replicas: Vec<_> = (1..=3).map(Replica::open).collect();
    grow(&mut replicas, 5);
    tamper(&mut replicas, 0);
    tamper(&mut replicas, 1);
    grow(&mut replicas, 3 * COMPARED_EVERY);
    assert!(
        replicas.iter().all(|replica| replica.halted.is_none() && replica.core.group().has_state_mismatch())
    );
}

#[test]
fn a_snapshot_replaces_a_replica_only_if_it_contains_its_commands() {
    // Both clusters have the same terms and indexes. An hour's offset makes the commands differ.
    for (later, forks) in [(Duration::ZERO, false), (Duration::from_hours(1), true)] {
        let [mut ours, mut theirs] =
            [Duration::ZERO, later].map(|later| [1, 2, 3].map(|it| Replica { later, ..Replica::open(it) }));
        grow(&mut ours, 5);
        grow(&mut theirs, 10);
        let Replica { core, tables, .. } = &theirs[0];
        tables.store(core.last_store().unwrap().batch, Durability::Checkpoint).unwrap();
        let members = replication::Membership::of_voters([1, 2, 3].map(ReplicaId));
        let follower = &mut ours[(leader(&ours).unwrap() + 1) % 3];
        let kept = if forks { &follower.core } else { core };
        let wanted = (kept.committed(), kept.timeline.clone());
        follower.events.push_back(Event::SnapshotStaged { tables: Arc::clone(tables), members });
        (0..3).for_each(|_| drop(follower.turn()));
        assert_eq!((follower.core.committed(), follower.core.timeline.clone()), wanted);
        assert_eq!(follower.core.has_state_mismatch(), forks);
    }
}

#[test]
fn a_fork_persists_until_a_leader_has_the_replicas_commands() {
    let [mut ours, mut theirs] = [Duration::ZERO, Duration::from_hours(1)]
        .map(|later| [1, 2, 3].map(|it| Replica { later, ..Replica::open(it) }));
    grow(&mut ours, 5);
    grow(&mut theirs, 10);
    let (same, other) = (ours[leader(&ours).unwrap()].core.position(), theirs[0].core.position());
    let forgetful = storage::Applied { meta: Default::default(), ..other.clone() };
    let found =
        [&forgetful, &other, &forgetful, &same, &other].map(|leaders| !ours[0].core.is_spare(leaders));
    assert_eq!(found, [false, true, true, false, true]);
    grow(&mut ours, 10);
    assert!(!ours[0].core.has_state_mismatch(), "it commits again");
}

#[test]
fn deferred_records_eventually_become_durable() {
    let mut replicas: Vec<_> = (1..=3).map(Replica::open).collect();
    grow(&mut replicas, 5);
    until(&mut replicas, |replicas| replicas.iter().all(|replica| replica.riding.is_some()));
    until(&mut replicas, |replicas| replicas.iter().all(|replica| replica.riding.is_none()));
}

#[test]
fn a_replica_whose_log_makes_it_the_last_voter_elects_itself() {
    let mut replicas: Vec<_> = (1..=3).map(Replica::open).collect();
    grow(&mut replicas, 5);
    let wanted = MembersWanted { replicas: [ReplicaId(1)].into(), ..MembersWanted::default() };
    replicas.iter_mut().for_each(|replica| replica.events.push_back(Event::DesiredMembers(wanted.clone())));
    until(&mut replicas, |replicas| replicas[0].core.pace() == Pace::None);
    let mut alone = [Replica::with(1, replicas.swap_remove(0).log)];
    until(&mut alone, |alone| leader(alone).is_some());
}

#[test]
fn due_work_runs_after_a_transfer_to_an_unresponsive_replica() {
    let mut replicas: Vec<_> = (1..=3).map(Replica::open).collect();
    grow(&mut replicas, 5);
    let (before, successor) = (leader(&replicas).unwrap(), (leader(&replicas).unwrap() + 1) % 3);
    let due = now().plus(replicas[before].later + 2 * TICK);
    let Command::StartOrchestration(start) = start(100) else { unreachable!() };
    let later = StartOrchestration { scheduled_start: Some(due.into()), ..start };
    let request = Request::Partition(Command::StartOrchestration(later));
    replicas[before].events.push_back(Event::asked(request, None));
    until(&mut replicas, |replicas| replicas[before].core.committed() == replicas[before].core.applied());
    replicas[successor].connectivity = Connectivity::None;
    replicas[before].events.push_back(Event::HandOver { to: vec![u64::try_from(successor).unwrap() + 1] });
    // It proposes nothing while it waits for the transfer target, and the start is due in that
    // time.
    until(&mut replicas, |replicas| replicas[before].offered.iter().any(|instance| instance == "order-100"));
    assert_eq!(leader(&replicas), Some(before));
}

#[test]
fn a_departing_leader_tries_another_target_when_one_declines() {
    let mut replicas: Vec<_> = (1..=3).map(Replica::open).collect();
    grow(&mut replicas, 5);
    let before = leader(&replicas).unwrap();
    let others: Vec<_> = (0..3).filter(|other| *other != before).collect();
    replicas[others[0]].connectivity = Connectivity::AllButHandOvers;
    let stay = others.iter().map(|other| replicas[*other].core.group().replica()).collect();
    replicas[before]
        .events
        .push_back(Event::DesiredMembers(MembersWanted { replicas: stay, ..Default::default() }));
    until(&mut replicas, |replicas| leader(replicas) == Some(others[1]));
}

#[cfg(debug_assertions)]
#[test]
fn seeded_leadership_transfer_and_fork_bugs_are_detected() {
    let finds = |mutant, test: fn()| {
        crate::mutants::set(Some(mutant));
        let found = std::panic::catch_unwind(test).is_err();
        crate::mutants::set(None);
        found
    };
    assert!(finds("forked-replica-replaced", a_snapshot_replaces_a_replica_only_if_it_contains_its_commands));
    assert!(finds("refused-work-forgotten", due_work_runs_after_a_transfer_to_an_unresponsive_replica));
    assert!(finds("same-heir-asked-for-ever", a_departing_leader_tries_another_target_when_one_declines));
}
