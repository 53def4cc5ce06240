//! The policy against a model of closed-loop sequences and a worker whose threads block on their results.

use std::collections::VecDeque;

use super::*;

const STEP: Duration = Duration::from_micros(50);
const SYNC: Duration = Duration::from_micros(300);
const RIDE: Duration = Duration::from_millis(2);

#[derive(Debug, Clone, Copy)]
struct Load {
    sequences: usize,
    threads: usize,
    /// Threads that make progress at once; one under an interpreter lock.
    cores: usize,
    /// The mean cost of an item, in steps.
    cost: u64,
    has_activities: bool,
}

const PYTHON: Load = Load { sequences: 64, threads: 6, cores: 1, cost: 14, has_activities: true };

#[derive(Debug, Clone, Copy)]
enum Item {
    Turn { sent_at: Duration },
    Activity,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    results: usize,
    syncs: usize,
}

fn turn(turnaround: Duration) -> Demand {
    let mut demand = Demand::default();
    demand.add_turn(turnaround);
    demand
}

fn activity() -> Demand {
    let mut demand = Demand::default();
    demand.add_activity();
    demand
}

/// Runs the load for five seconds. `report` filters what the policy learns.
fn run(load: Load, report: fn(Demand) -> Demand) -> Counts {
    let (mut policy, mut counts) = (CommitPolicy::default(), Counts::default());
    let random = platform::fault::SimEntropy::new(1);
    let mut sent = VecDeque::from(vec![Item::Turn { sent_at: Duration::ZERO }; load.sequences]);
    let mut running: Vec<(Item, u64)> = Vec::new();
    let (mut queued, mut syncing, mut synced_at) = (Vec::new(), Vec::<Item>::new(), Duration::ZERO);
    for now in (0..100_000_u32).map(|step| STEP * step) {
        while running.len() + queued.len() + syncing.len() < load.threads
            && let Some(item) = sent.pop_front()
        {
            running.push((item, load.cost / 2 + random.below(load.cost)));
        }
        running.iter_mut().take(load.cores).for_each(|(_, left)| *left -= 1);
        for (item, _) in running.extract_if(.., |(_, left)| *left == 0) {
            match item {
                Item::Turn { sent_at } => policy.add(report(turn(now - sent_at)), Duration::ZERO, now),
                Item::Activity => {
                    policy.add(report(activity()), RIDE, now);
                    sent.push_back(Item::Turn { sent_at: now });
                }
            }
            queued.push(item);
        }
        if now < synced_at {
            continue;
        }
        counts.results += syncing.len();
        let next = if load.has_activities { Item::Activity } else { Item::Turn { sent_at: now } };
        sent.extend(syncing.drain(..).filter(|item| matches!(item, Item::Turn { .. })).map(|_| next));
        if policy.due_at().is_some_and(|at| at <= now) {
            policy.commit();
            syncing.append(&mut queued);
            synced_at = now + SYNC;
            counts.syncs += 1;
        }
    }
    counts
}

fn with_and_without_holding(load: Load) -> (Counts, Counts) {
    (run(load, |demand| demand), run(load, |_| Demand::default()))
}

/// A policy that has found a backlog and a capacity of six, and the time.
fn holding() -> (CommitPolicy, Duration) {
    let mut policy = CommitPolicy::default();
    for now in [Duration::ZERO, WINDOW] {
        (0..6).for_each(|_| policy.add(turn(WINDOW), Duration::ZERO, now));
        policy.commit();
    }
    (policy, WINDOW + HOLD_MAX)
}

#[test]
fn a_busy_worker_shares_syncs_at_the_same_throughput() {
    let (with, without) = with_and_without_holding(PYTHON);
    assert!(with.results >= 3 * with.syncs && without.results < 2 * without.syncs, "{with:?} {without:?}");
    assert!(with.results * 100 >= without.results * 98, "{with:?} {without:?}");
}

#[test]
fn a_few_sequences_are_never_held_however_slow_their_worker_is() {
    for (sequences, cost) in [(1, 2), (1, 400), (1, 20_000), (2, 14), (4, 14), (4, 200), (16, 2)] {
        let (with, without) = with_and_without_holding(Load { sequences, cost, ..PYTHON });
        assert_eq!(with, without, "{sequences} sequences, cost {cost}");
    }
}

#[test]
fn a_worker_that_is_short_of_threads_keeps_its_throughput() {
    for (threads, cost) in [(1, 14), (2, 14), (3, 14), (6, 40), (16, 200)] {
        for has_activities in [true, false] {
            let load = Load { threads, cores: threads, cost, has_activities, ..PYTHON };
            let (with, without) = with_and_without_holding(load);
            assert!(with.results * 100 >= without.results * 92, "{load:?}: {with:?} {without:?}");
        }
    }
}

#[test]
fn activity_results_and_one_straggler_are_no_backlog() {
    let mut policy = CommitPolicy::default();
    for now in (0..20_u32).map(|window| WINDOW * window) {
        (0..100).for_each(|_| policy.add(activity(), RIDE, now));
        assert_eq!(policy.due_at(), Some(now + RIDE));
        policy.add(turn(Duration::from_secs(60)), Duration::ZERO, now);
        assert_eq!(policy.due_at(), Some(now));
        policy.commit();
    }
}

#[test]
fn a_group_keeps_its_first_deadline_and_closes_at_two_thirds_of_the_capacity() {
    let (mut policy, now) = holding();
    for later in 0..3_u32 {
        policy.add(turn(WINDOW), Duration::ZERO, now + STEP * later);
        assert_eq!(policy.due_at(), Some(now + HOLD_MAX));
    }
    policy.add(activity(), RIDE, now + SYNC);
    assert_eq!(policy.due_at(), Some(now + SYNC));
}

#[test]
fn client_commands_timers_and_quick_turns_end_the_hold() {
    let mut with_command = turn(WINDOW);
    with_command.press();
    for demand in [with_command, Demand::default(), turn(SYNC)] {
        let (mut policy, now) = holding();
        policy.add(turn(WINDOW), Duration::ZERO, now);
        policy.add(demand, Duration::ZERO, now);
        assert_eq!(policy.due_at(), Some(now), "{demand:?}");
    }
}

#[test]
fn holding_ends_after_a_pause_or_repeated_misses() {
    let (mut policy, now) = holding();
    policy.add(turn(WINDOW), Duration::ZERO, now + BACKLOG_LASTS);
    assert_eq!(policy.due_at(), Some(now + BACKLOG_LASTS));

    let (mut policy, began_at) = holding();
    let mut now = began_at;
    for _ in 0..10 {
        policy.add(turn(WINDOW), Duration::ZERO, now);
        now = policy.due_at().unwrap();
        policy.commit();
    }
    assert_eq!(now - began_at, HOLD_MAX * (MISSES_MAX + 1), "the misses and one probe");
}
