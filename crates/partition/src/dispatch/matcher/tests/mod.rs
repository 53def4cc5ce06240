//! Matcher tests: assignment, worker and partition churn, and a random walk that checks the invariants after each step.

use engine::catalog::HubLimits;
use engine::id::{InstanceId, LeaseEpoch, Lineage};
use engine::partition::command::ActivityKey;

mod after_backup;
mod eviction;
mod heartbeats;
mod holding;
mod isolation;
mod limits;
mod ownership;
mod retention;
mod tenants;
mod timeouts;
mod unresponsive;
mod workers;

use super::super::filter::{Filter, Names};
use super::*;

const HOME: PartitionId = PartitionId(0);

fn epoch(term: u64) -> Epoch {
    Epoch { lineage: Lineage(1), lease: LeaseEpoch(0), term }
}

fn turn(instance: &str) -> Work {
    Work::Turn { instance: InstanceId::parse(instance).expect("an id") }
}

fn activity(instance: &str, ordinal: u32) -> Work {
    Work::Activity { key: ActivityKey { instance: instance.into(), term: 1, index: 1, ordinal } }
}

fn named(work: Work, name: &str, version: &str) -> Offer {
    Offer { partition: HOME, work, name: name.into(), version: version.into(), tenancy: None }
}

fn slots(turns: u32, activities: u32) -> PerKind<u32> {
    PerKind { turns, activities, batches: 1 }
}

fn only(kind: Kind, list: &[(&str, &[&str])]) -> Filter {
    let versions = |versions: &[&str]| versions.iter().map(ToString::to_string).collect();
    let names: Names = list.iter().map(|(name, of)| (name.to_string(), versions(of))).collect();
    match kind {
        Kind::Turn => Filter::Named { turns: names, activities: Names::new(), batches: Names::new() },
        Kind::Activity => Filter::Named { turns: Names::new(), activities: names, batches: Names::new() },
        Kind::Batch => Filter::Named { turns: Names::new(), activities: Names::new(), batches: names },
    }
}

/// A matcher, driven as the shell would drive it.
struct Table {
    matcher: Matcher,
    now: Duration,
}

impl Table {
    fn new() -> Self {
        Self::with(Options::default())
    }

    fn with(options: Options) -> Self {
        Self { matcher: Matcher::new(options), now: Duration::ZERO }
    }

    fn worker(&mut self, turns: u32, activities: u32) -> StreamId {
        self.worker_at("", turns, activities)
    }

    fn offer(&mut self, work: &Work) {
        self.matcher.offer(named(work.clone(), "n", ""));
    }

    /// Delivers and returns the pending assignments.
    fn taken(&mut self) -> Vec<Assignment> {
        let mut taken = Vec::new();
        for action in self.matcher.take_actions() {
            match action {
                // Not wanted: it ended in the step that assigned it.
                Action::Assign(assignment) if !self.matcher.deliver(assignment.hand_out, epoch(1)) => {}
                Action::Assign(assignment) => taken.push(assignment),
                Action::Refill(partition) => panic!("no refill of {partition:?} is expected"),
            }
        }
        self.matcher.check();
        taken
    }

    fn works(&mut self) -> Vec<Work> {
        self.taken().iter().map(|assignment| Work::clone(&assignment.work)).collect()
    }

    fn one(&mut self) -> Assignment {
        let taken = self.taken();
        let [one] = taken.as_slice() else { panic!("one hand-out is expected: {taken:?}") };
        one.clone()
    }

    fn answer(&mut self, assignment: &Assignment, ended: Ended) {
        self.matcher.answered(assignment.hand_out, assignment.work.name(), epoch(1));
        self.matcher.ended(assignment.work.name(), ended);
    }

    fn abandon(&mut self, assignment: &Assignment) {
        self.matcher.abandoned(assignment.hand_out, &assignment.work, epoch(1));
    }

    fn limit(&mut self, limit: ActivityLimit) {
        self.matcher.set_limits(&HubLimits { version: 1, activities: vec![limit], ..HubLimits::default() });
    }

    fn wait(&mut self, milliseconds: u64) {
        self.now += Duration::from_millis(milliseconds);
        self.matcher.tick(self.now);
    }
}

impl Matcher {
    /// Checks the matcher's invariants, and that no state has leaked.
    fn check(&self) {
        self.lanes.check();
        assert_eq!(self.by_work.len(), self.items.len());
        let mut used: BTreeMap<StreamId, PerKind<u32>> = BTreeMap::new();
        for out in self.hand_outs.values() {
            *used.entry(out.stream).or_default().of_mut(out.kind) += 1;
        }
        let mut handed_out = PerKind::default();
        for out in self.hand_outs.values() {
            *handed_out.of_mut(out.kind) += 1;
        }
        assert_eq!(handed_out, self.handed_out);
        for (id, stream) in self.streams.iter() {
            for kind in Kind::ALL {
                assert_eq!(
                    self.lanes.is_marked(stream.class, id, kind),
                    stream.has_slot(kind),
                    "{kind:?} of {id:?}"
                );
            }
            assert_eq!(used.get(&id).copied().unwrap_or_default(), stream.used, "slots of {id:?}");
            assert!(
                stream.is_detached()
                    || stream.used.turns <= stream.limits.turns
                        && stream.used.activities <= stream.limits.activities
            );
        }
        let delayed = self.items.values().filter(|item| matches!(item.state, State::Delayed { .. })).count();
        assert_eq!(delayed, self.delayed.len());
        let waiting = self.items.values().filter(|item| item.state == State::Waiting).count();
        assert_eq!(waiting, self.lanes.view().map(|(_, waiting, _)| waiting).sum::<usize>());
    }
}

#[test]
fn an_offer_goes_to_a_free_worker_at_once() {
    let mut table = Table::new();
    table.worker(1, 1);
    table.offer(&turn("a"));
    assert_eq!(table.one().attempt, 1);
    table.offer(&activity("a", 0));
    assert_eq!(*table.one().work, activity("a", 0));
}

#[test]
fn an_instances_activities_are_deduplicated_and_reported_in_order() {
    let mut table = Table::new();
    for ordinal in [2, 0, 1, 2, 0] {
        table.matcher.offer(named(activity("a", ordinal), &ordinal.to_string(), ""));
    }
    table.offer(&turn("a"));
    table.offer(&activity("b", 0));
    let instance = InstanceId::parse("a").expect("an id");
    let names = |table: &Table| -> Vec<String> {
        table.matcher.standings(&instance).into_iter().map(|item| item.name).collect()
    };
    assert_eq!(names(&table), ["n", "0", "1", "2"]);
    table.matcher.ended(activity("a", 2).name(), Ended::Accepted);
    table.matcher.offer(named(activity("a", 1), "1", ""));
    assert_eq!(names(&table), ["n", "0", "1"]);
    table.matcher.check();
}

#[test]
fn an_offer_without_a_worker_waits_for_one() {
    let mut table = Table::new();
    table.offer(&turn("a"));
    table.offer(&turn("b"));
    assert_eq!(table.works(), []);
    table.worker(1, 0);
    let first = table.one();
    assert_eq!(*first.work, turn("a"));
    table.answer(&first, Ended::Accepted);
    assert_eq!(table.works(), [turn("b")]);
}

#[test]
fn an_instance_has_one_turn_in_flight_at_a_time() {
    let mut table = Table::new();
    table.worker(9, 0);
    table.offer(&turn("a"));
    let first = table.one();
    table.offer(&turn("a"));
    assert_eq!(table.works(), []);
    table.answer(&first, Ended::Accepted);
    assert_eq!(table.works(), [], "the partition offers again what is left");
    table.offer(&turn("a"));
    assert_eq!(table.works(), [turn("a")]);
}

#[test]
fn a_response_frees_its_slot_before_it_is_applied() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let first = table.one();
    table.offer(&turn("b"));
    table.matcher.answered(first.hand_out, first.work.name(), epoch(1));
    assert_eq!(table.works(), [turn("b")]);
    table.offer(&turn("a"));
    assert_eq!(table.works(), [], "the turn of a is still being applied");
}

#[test]
fn a_refused_late_response_does_not_affect_the_current_delivery() {
    let mut table = Table::new();
    let first = table.worker(1, 0);
    table.offer(&turn("a"));
    let _lost = table.one();
    table.worker(1, 0);
    table.matcher.disconnect(first);
    let present = table.one();
    assert_eq!(present.attempt, 2);
    table.matcher.ended(turn("a").name(), Ended::Refused);
    table.offer(&turn("a"));
    assert_eq!(table.works(), [], "it is still in flight");
    table.answer(&present, Ended::Accepted);
    table.offer(&turn("a"));
    assert_eq!(table.one().attempt, 1);
}

#[test]
fn an_accepted_late_response_also_ends_the_current_delivery() {
    let mut table = Table::new();
    let first = table.worker(1, 0);
    table.offer(&turn("a"));
    table.one();
    table.worker(2, 0);
    table.matcher.disconnect(first);
    let present = table.one();
    table.matcher.ended(turn("a").name(), Ended::Accepted);
    table.offer(&turn("a"));
    let next = table.one();
    table.answer(&present, Ended::Refused);
    table.offer(&turn("a"));
    assert_eq!(table.works(), [], "the newer hand-out is still out");
    table.answer(&next, Ended::Accepted);
    table.matcher.check();
}

#[test]
fn a_reused_instance_id_gets_its_turn_after_the_old_turn_is_refused() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let old = table.one();
    table.offer(&turn("a"));
    table.answer(&old, Ended::Refused);
    assert_eq!(table.one().attempt, 1);
}

#[test]
fn a_dead_workers_items_go_to_others_at_once_and_before_newer_ones() {
    let mut table = Table::new();
    let dying = table.worker(2, 0);
    for name in ["a", "b", "c"] {
        table.offer(&turn(name));
    }
    assert_eq!(table.works(), [turn("a"), turn("b")]);
    table.matcher.disconnect(dying);
    table.worker(3, 0);
    assert_eq!(table.works(), [turn("a"), turn("b"), turn("c")]);
}

#[test]
fn a_received_response_survives_its_workers_disconnect() {
    let mut table = Table::new();
    let dying = table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    table.matcher.answered(out.hand_out, out.work.name(), epoch(1));
    table.matcher.disconnect(dying);
    table.worker(1, 0);
    assert_eq!(table.works(), []);
    table.matcher.unanswered(out.hand_out, &out.work);
    table.wait(200);
    assert_eq!(table.one().attempt, 1, "an answer that the server could not take is no attempt");
}

#[test]
fn an_abandoned_item_backs_off_and_prefers_another_worker() {
    let mut table = Table::new();
    let first = table.worker(0, 2);
    table.offer(&activity("a", 0));
    let out = table.one();
    assert_eq!(out.stream, first);
    table.abandon(&out);
    let second = table.worker(0, 1);
    table.wait(199);
    assert_eq!(table.works(), []);
    table.wait(1);
    let out = table.one();
    assert_eq!(out.stream, second);
    table.abandon(&out);
    table.wait(399);
    assert_eq!(table.works(), []);
    table.wait(1);
    let out = table.one();
    // No worker failed, so these do not count as attempts.
    assert_eq!((out.stream, out.attempt), (first, 1));
}

#[test]
fn an_abandoned_item_goes_back_to_the_only_worker() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    table.abandon(&out);
    table.wait(200);
    assert_eq!(table.one().attempt, 1);
}

#[test]
fn backoff_doubles_up_to_its_limit() {
    let options = Options::default();
    let waits: Vec<u128> = [0, 1, 2, 7, 8, 100].map(|n| options.backoff(n).as_millis()).into();
    assert_eq!(waits, [200, 400, 800, 25_600, 30_000, 30_000]);
}

#[test]
fn unclaimed_work_blocks_no_other_work() {
    let mut table = Table::new();
    for number in 0..1_000 {
        table.matcher.offer(named(turn(&format!("odd-{number}")), &format!("odd-{}", number % 10), ""));
    }
    table.filtered(only(Kind::Turn, &[("known", &[])]), slots(1, 1));
    table.matcher.offer(named(turn("a"), "known", "7"));
    assert_eq!(table.works(), [turn("a")]);
    let unwanted = table.matcher.lanes().view().filter(|(_, waiting, taken)| *waiting == 100 && !taken);
    assert_eq!(unwanted.count(), 10);
}

#[test]
fn names_are_served_round_robin() {
    let mut table = Table::new();
    for number in 0..3 {
        table.matcher.offer(named(turn(&format!("a{number}")), "a", ""));
    }
    for number in 0..3 {
        table.matcher.offer(named(turn(&format!("b{number}")), "b", ""));
    }
    table.worker(4, 0);
    assert_eq!(table.works(), [turn("a0"), turn("b0"), turn("a1"), turn("b1")]);
}

#[test]
fn workers_are_served_round_robin() {
    let mut table = Table::new();
    let all = [
        table.worker(9, 0),
        table.worker(9, 0),
        table.filtered(only(Kind::Turn, &[("n", &[])]), slots(9, 0)),
    ];
    for number in 0..6 {
        table.offer(&turn(&format!("a{number}")));
    }
    let taken = table.taken();
    for worker in all {
        let count = taken.iter().filter(|out| out.stream == worker).count();
        assert!((1..=3).contains(&count), "{worker:?} took {count} of 6");
    }
}

#[test]
fn versions_match_exactly_and_activities_use_their_inherited_version() {
    let mut table = Table::new();
    table.filtered(only(Kind::Activity, &[("charge", &["3.0.0"])]), slots(5, 5));
    table.matcher.offer(named(activity("a", 0), "charge", "3.0.0"));
    table.matcher.offer(named(activity("a", 1), "charge", "2.0.0"));
    table.matcher.offer(named(activity("a", 2), "charge", ""));
    table.matcher.offer(named(turn("a"), "charge", "3.0.0"));
    assert_eq!(table.works(), [activity("a", 0)]);
}

#[test]
fn work_that_is_gone_gives_its_slot_to_the_next() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    table.offer(&turn("b"));
    let [Action::Assign(first)] = &table.matcher.take_actions()[..] else { panic!("a is assigned") };
    table.matcher.nothing(first.hand_out);
    assert_eq!(table.works(), [turn("b")]);
}

#[test]
fn a_hand_out_that_was_not_built_is_tried_again_and_does_not_count() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let [Action::Assign(first)] = &table.matcher.take_actions()[..] else { panic!("a is assigned") };
    table.matcher.give_up(first.hand_out);
    table.matcher.check();
    table.wait(200);
    assert_eq!(table.one().attempt, 1);
}

#[test]
fn a_worker_that_leaves_while_its_item_is_built_gets_nothing() {
    let mut table = Table::new();
    let leaving = table.worker(1, 0);
    table.offer(&turn("a"));
    let [Action::Assign(first)] = &table.matcher.take_actions()[..] else { panic!("a is assigned") };
    table.matcher.disconnect(leaving);
    assert!(!table.matcher.deliver(first.hand_out, epoch(1)));
    table.worker(1, 0);
    assert_eq!(table.works(), [turn("a")]);
}

#[test]
fn a_slow_turn_goes_to_another_worker_and_the_slow_one_keeps_its_slot() {
    let mut table = Table::new();
    let slow = table.worker(1, 1);
    table.offer(&turn("a"));
    table.offer(&activity("a", 0));
    let taken = table.taken();
    table.wait(300_000);
    table.offer(&turn("b"));
    assert_eq!(table.works(), [], "the slow worker is busy, and its activity may last");
    let other = table.worker(2, 0);
    let moved = table.taken();
    assert!(moved.iter().all(|out| out.stream == other));
    assert_eq!(moved.len(), 2);
    table.matcher.answered(taken[0].hand_out, taken[0].work.name(), epoch(1));
    table.matcher.ended(turn("a").name(), Ended::Accepted);
    table.offer(&turn("c"));
    assert_eq!(table.one().stream, slow);
}

#[test]
fn a_response_for_another_epoch_or_other_work_frees_no_slot() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    table.offer(&turn("b"));
    let out = table.one();
    table.matcher.answered(out.hand_out, out.work.name(), epoch(2));
    table.matcher.answered(out.hand_out, turn("b").name(), epoch(1));
    table.matcher.abandoned(out.hand_out, &out.work, epoch(2));
    assert_eq!(table.works(), []);
    table.answer(&out, Ended::Accepted);
    assert_eq!(table.works(), [turn("b")]);
}

#[test]
fn a_partition_that_stops_leading_is_forgotten_and_others_are_not() {
    let mut table = Table::new();
    let mut there = named(turn("there"), "n", "");
    there.partition = PartitionId(1);
    let out = {
        table.worker(1, 0);
        table.offer(&turn("out"));
        table.one()
    };
    table.offer(&turn("waiting"));
    table.matcher.offer(there);
    table.matcher.reset(HOME);
    table.matcher.check();
    assert_eq!(table.works(), [], "the worker is still busy with what it got");
    table.matcher.answered(out.hand_out, out.work.name(), epoch(1));
    assert_eq!(table.works(), [turn("there")]);
    table.offer(&turn("out"));
    table.worker(1, 0);
    assert_eq!(table.works(), [turn("out")]);
}

#[test]
fn offers_beyond_capacity_are_requested_again() {
    let mut table = Table::with(Options { items_max: 4, ..Options::default() });
    table.worker(9, 0);
    (0..6).for_each(|number| table.offer(&turn(&format!("a{number}"))));
    let taken = table.taken();
    assert_eq!(taken.len(), 4);
    table.answer(&taken[0], Ended::Accepted);
    assert_eq!(table.matcher.take_actions(), []);
    table.answer(&taken[1], Ended::Accepted);
    assert_eq!(table.matcher.take_actions(), [Action::Refill(HOME)]);
    table.answer(&taken[2], Ended::Accepted);
    assert_eq!(table.matcher.take_actions(), []);
}

#[test]
fn an_idle_matcher_holds_no_state_and_needs_no_timer() {
    let mut table = Table::new();
    let worker = table.worker(1, 1);
    for number in 0..50 {
        table.offer(&turn(&format!("a{number}")));
        let out = table.one();
        table.answer(&out, Ended::Accepted);
    }
    assert_eq!(table.matcher.due(), None);
    table.matcher.disconnect(worker);
    let matcher = &table.matcher;
    let empty = [matcher.items.len(), matcher.by_work.len(), matcher.hand_outs.len(), matcher.streams.len()];
    assert_eq!(empty, [0; 4]);
    assert_eq!(matcher.lanes().view().count(), 0);
}

/// A deterministic random source: a linear congruential generator's high bits.
struct TestRng(u64);

impl TestRng {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }
}

#[test]
fn a_random_walk_keeps_the_invariants_and_loses_no_work() {
    for seed in 0..200 {
        random_walk(seed);
    }
}

fn random_walk(seed: u64) {
    let mut rng = TestRng(seed);
    let mut table = Table::new();
    if seed.is_multiple_of(2) {
        table.limit(ActivityLimit {
            name: "y".into(),
            max_concurrent: Some(2),
            timeout_ms: Some(5_000),
            ..ActivityLimit::default()
        });
    }
    let mut workers = Vec::new();
    let mut out = Vec::new();
    let mut open: BTreeSet<Work> = BTreeSet::new();
    for _ in 0..300 {
        let number = rng.roll(12);
        let work = if rng.roll(2) == 0 {
            turn(&format!("i{number}"))
        } else {
            activity("i", u32::try_from(number).expect("small"))
        };
        match rng.roll(10) {
            0..4 => {
                open.insert(work.clone());
                table.matcher.offer(named(work, if number.is_multiple_of(3) { "x" } else { "y" }, ""));
            }
            4 if workers.len() < 4 => {
                let turns = only(Kind::Turn, &[("x", &[]), ("y", &[])]);
                let filter = if rng.roll(2) == 0 { Filter::Everything } else { turns };
                workers.push(table.filtered(filter, slots(2, 2)));
            }
            5 if !workers.is_empty() && rng.roll(3) == 0 => {
                let worker =
                    workers.swap_remove(usize::try_from(rng.roll(workers.len() as u64)).expect("small"));
                table.matcher.disconnect(worker);
            }
            6 => table.wait(rng.roll(1_000) * 100),
            7 if rng.roll(4) == 0 => workers.push(table.change_owner(rng.roll(2))),
            _ if !out.is_empty() => {
                let held: Assignment =
                    out.swap_remove(usize::try_from(rng.roll(out.len() as u64)).expect("small"));
                match rng.roll(4) {
                    0 => table.abandon(&held),
                    1 => {
                        table.matcher.answered(held.hand_out, held.work.name(), epoch(1));
                    }
                    _ => {
                        table.answer(&held, Ended::Accepted);
                        open.remove(&*held.work);
                    }
                }
                if rng.roll(4) == 0 {
                    table.matcher.unanswered(held.hand_out, &held.work);
                }
            }
            _ => {}
        }
        out.extend(table.taken());
    }
    finish(&mut table, &mut open, out);
}

/// Completes all open work with a worker that accepts everything.
fn finish(table: &mut Table, open: &mut BTreeSet<Work>, mut out: Vec<Assignment>) {
    table.matcher.owned_by(HOME, Owner::default());
    table.worker(50, 50);
    for _ in 0..100 {
        out.extend(table.taken());
        for held in std::mem::take(&mut out) {
            table.answer(&held, Ended::Accepted);
            open.remove(&*held.work);
            table.matcher.unanswered(held.hand_out, &held.work);
        }
        let answered: Vec<(DeliveryId, Work)> =
            table.matcher.items.values().filter_map(lost_answer).collect();
        for (hand_out, work) in answered {
            table.matcher.unanswered(hand_out, &work);
        }
        table.wait(60_000);
    }
    assert!(open.is_empty(), "never handed out: {open:?}");
}

fn lost_answer(item: &Item) -> Option<(DeliveryId, Work)> {
    match item.state {
        State::Answered { hand_out } => Some((hand_out, Work::clone(&item.work))),
        State::Waiting | State::Delayed { .. } | State::Building { .. } | State::Out { .. } => None,
    }
}

#[test]
fn an_entity_has_one_batch_in_flight_and_a_slow_one_goes_to_another_worker() {
    let mut table = Table::new();
    let batch = Work::Batch { entity: engine::id::EntityId::parse("@counter@a").expect("an id") };
    let slow = table.worker(1, 1);
    table.offer(&batch);
    assert_eq!(table.one().stream, slow);
    table.offer(&batch);
    table.worker(1, 1);
    assert_eq!(table.works(), [], "one batch of an entity at a time");
    table.wait(301_000);
    let again = table.one();
    assert_ne!(again.stream, slow);
    table.answer(&again, Ended::Accepted);
    table.offer(&batch);
    assert_eq!(table.one().attempt, 1);
}
