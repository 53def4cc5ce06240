//! Tests of slot resizing, sticky execution, abandoned items and worker crashes.

use super::*;

#[test]
fn shrinking_slots_keeps_held_items_and_growing_them_assigns_more() {
    let mut table = Table::new();
    let worker = table.worker(3, 1);
    for id in ["a", "b", "c", "d"] {
        table.offer(&turn(id));
    }
    let held = table.taken();
    assert_eq!(held.len(), 3);
    table.matcher.resize(worker, slots(1, 1));
    for assignment in held.iter().take(2) {
        table.answer(assignment, Ended::Accepted);
        assert!(table.matcher.take_actions().is_empty(), "it still has as many as it may");
    }
    table.answer(&held[2], Ended::Accepted);
    assert_eq!(table.works(), [turn("d")]);
    table.offer(&turn("e"));
    table.offer(&turn("f"));
    assert_eq!(table.works(), []);
    table.matcher.resize(worker, slots(2, 1));
    assert_eq!(table.works(), [turn("e")]);
    table.matcher.disconnect(worker);
    table.matcher.resize(worker, slots(9, 1));
    assert_eq!(table.works(), [], "it has gone");
}

#[test]
fn a_sequential_worker_holds_one_item_across_all_kinds() {
    let mut table = Table::new();
    let profile = Eligibility::new(Filter::Everything, String::new(), String::new());
    let slow = table.matcher.connect(profile, slots(9, 9), 1);
    for work in [activity("a", 1), turn("b"), turn("c"), activity("a", 2)] {
        table.offer(&work);
    }
    let mut done = Vec::new();
    for _ in 0..3 {
        let out = table.one();
        table.answer(&out, Ended::Accepted);
        done.push(Work::clone(&out.work));
    }
    assert_eq!(done, [activity("a", 1), turn("b"), activity("a", 2)], "no kind waits for all of another");
    let last = table.one();
    assert_eq!((last.stream, &*last.work), (slow, &turn("c")));
    let other = table.worker(1, 1);
    table.offer(&activity("a", 3));
    assert_eq!(table.one().stream, other, "a free worker takes it");
}

#[test]
fn an_item_abandoned_by_a_draining_worker_is_redelivered_at_once() {
    let mut table = Table::new();
    let leaving = table.worker(2, 1);
    table.offer(&turn("a"));
    let out = table.one();
    table.matcher.resize(leaving, PerKind::default());
    table.abandon(&out);
    table.offer(&turn("b"));
    assert_eq!(table.works(), [], "no worker takes anything");
    let other = table.worker(1, 1);
    let out = table.one();
    assert_eq!((out.stream, out.attempt, &*out.work), (other, 1, &turn("a")));
}

#[test]
fn an_abandoned_items_backoff_ends_when_its_worker_disconnects() {
    let mut table = Table::new();
    let leaving = table.worker(1, 1);
    table.offer(&turn("a"));
    let out = table.one();
    table.abandon(&out);
    let other = table.worker(1, 1);
    assert_eq!(table.works(), [], "it may be the item");
    table.matcher.disconnect(leaving);
    assert_eq!(table.one().stream, other);
}

#[test]
fn a_disconnect_before_the_item_is_built_counts_no_attempt() {
    let mut table = Table::new();
    table.offer(&turn("a"));
    for _ in 0..30 {
        let worker = table.worker(1, 1);
        assert_eq!(table.matcher.take_actions().len(), 1);
        table.matcher.disconnect(worker);
    }
    table.worker(1, 1);
    assert_eq!(table.one().attempt, 1);
}

impl Table {
    /// Delivers the turn and marks it as cached by its worker. Also returns whether it resumed from the cache.
    fn keeps(&mut self) -> (Assignment, bool) {
        let out = self.one();
        self.matcher.keeps(out.hand_out, if out.is_cached { Past::Known } else { Past::Kept });
        let continues = out.is_cached;
        (out, continues)
    }

    /// Accepts the turn of `a` and offers the next.
    fn next(&mut self, out: &Assignment) {
        self.answer(out, Ended::Accepted);
        self.offer(&turn("a"));
    }
}

#[test]
fn the_next_turn_goes_to_the_sticky_worker() {
    let mut table = Table::new();
    let workers = [table.worker(2, 0), table.worker(2, 0)];
    table.offer(&turn("a"));
    let (out, continues) = table.keeps();
    assert!(!continues && workers.contains(&out.stream));
    table.next(&out);
    let (second, continues) = table.keeps();
    assert!(continues && second.stream == out.stream, "not the other's turn");
    table.answer(&second, Ended::Accepted);
    table.matcher.resize(out.stream, slots(0, 0));
    table.offer(&turn("a"));
    let (third, continues) = table.keeps();
    assert!(!continues && third.stream != out.stream, "it has no free slot");
}

#[test]
fn a_cache_miss_is_redelivered_with_history_at_once() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let (out, _) = table.keeps();
    table.next(&out);
    let (second, continues) = table.keeps();
    assert!(continues);
    table.abandon(&second);
    let (again, continues) = table.keeps();
    assert!(!continues);
    assert_eq!((again.stream, again.attempt), (out.stream, 1), "no pause, and no attempt");
    table.abandon(&again);
    assert_eq!(table.works(), [], "now it is abandoned");
}

/// Offers a turn and delivers it with a short history.
fn short_turn(table: &mut Table, instance: &str) -> Assignment {
    table.offer(&turn(instance));
    let out = table.one();
    table.matcher.keeps(out.hand_out, if out.is_cached { Past::KnownShort } else { Past::KeptShort });
    out
}

#[test]
fn a_short_history_is_sticky_until_a_refusal_or_a_cache_miss() {
    for is_miss in [false, true] {
        let mut table = Table::new();
        table.worker(2, 0);
        table.worker(2, 0);
        let first = short_turn(&mut table, "a");
        table.answer(&first, Ended::Accepted);
        let second = short_turn(&mut table, "a");
        assert_eq!((second.is_cached, second.stream, second.turns_held), (true, first.stream, 1));
        if is_miss {
            table.abandon(&second);
        } else {
            table.answer(&second, Ended::Refused);
        }
        assert!(!table.one().is_cached);
    }
}

#[test]
fn short_histories_displace_older_ones_and_expire() {
    let mut table = Table::new();
    table.worker(1, 0);
    for (number, is_sticky) in (0..5_000).map(|number| (number, false)).chain([(0, false), (3_000, true)]) {
        let out = short_turn(&mut table, &format!("i{number}"));
        assert_eq!(out.is_cached, is_sticky, "{number}");
        table.answer(&out, Ended::Accepted);
    }
    (0..8).for_each(|_| table.wait(1_000));
    assert!(table.matcher.recent_sticky_workers.is_empty() && table.matcher.due().is_none());
}

#[test]
fn stickiness_ends_on_disconnect_expiry_or_a_refused_response() {
    let mut table = Table::new();
    let first = table.worker(1, 0);
    table.offer(&turn("a"));
    let (out, _) = table.keeps();
    table.answer(&out, Ended::Accepted);
    table.matcher.disconnect(first);
    table.worker(1, 0);
    table.offer(&turn("a"));
    let (out, continues) = table.keeps();
    assert!(!continues, "it has gone");
    table.answer(&out, Ended::Accepted);
    table.wait(61_000);
    assert!(table.matcher.sticky_workers.is_empty() && table.matcher.due().is_none());
    table.offer(&turn("a"));
    let (out, continues) = table.keeps();
    assert!(!continues, "it was long ago");
    table.answer(&out, Ended::Refused);
    table.offer(&turn("a"));
    let (out, continues) = table.keeps();
    assert!(!continues, "the answer did not count");
    table.answer(&out, Ended::Accepted);
    table.matcher.reset(HOME);
    assert!(table.matcher.sticky_workers.is_empty(), "the partition is led elsewhere");
}

impl Table {
    fn reassign_unregistered(&mut self, assignment: &Assignment, name: &str) {
        self.matcher.reassign_unregistered((assignment.hand_out, epoch(1)), &assignment.work, name);
    }
}

#[test]
fn an_unregistered_task_error_without_a_name_applies_to_the_delivered_task() {
    let mut table = Table::new();
    let other_worker = table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    assert_eq!(out.stream, other_worker);
    table.reassign_unregistered(&out, NAME_OMITTED);
    table.wait(60_000);
    assert_eq!(table.works(), [], "it never gets it again");
    let other = table.worker(1, 0);
    let again = table.one();
    assert_eq!((again.stream, again.attempt), (other, 1));
}

#[test]
fn an_unregistered_task_is_reassigned_at_once_and_never_returns_to_that_worker() {
    let mut table = Table::new();
    let other_workers = [table.worker(2, 1), table.worker(2, 1)];
    table.offer(&turn("a"));
    let first = table.one();
    table.reassign_unregistered(&first, "n");
    let second = table.one();
    assert_eq!((second.attempt, second.stream == first.stream), (1, false));
    assert!(other_workers.contains(&second.stream));
    table.reassign_unregistered(&second, "n");
    table.offer(&turn("b"));
    table.wait(60_000);
    assert_eq!(table.works(), [], "both have reported it");
    let statuses = table.matcher.standings(&InstanceId::parse("a").unwrap());
    assert_eq!(statuses[0].stage, Stage::NoWorker);

    table.matcher.offer(named(turn("c"), "other", ""));
    table.offer(&activity("a", 1));
    assert_eq!(table.works(), [turn("c"), activity("a", 1)], "they take all else");
    let own = table.worker(2, 0);
    let taken = table.taken();
    assert!(taken.len() == 2 && taken.iter().all(|out| out.stream == own && out.attempt == 1));
}

#[test]
fn an_unregistered_task_error_for_another_name_is_an_invalid_response() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    table.reassign_unregistered(&out, "m");
    assert_eq!(table.works(), []);
    table.wait(200);
    let again = table.one();
    assert_eq!(again.attempt, 2);
    table.answer(&again, Ended::Accepted);
    table.reassign_unregistered(&again, "n");
    table.offer(&turn("b"));
    assert_eq!(table.works(), [turn("b")], "what it had answered does not count any more");
}

#[test]
fn an_invalid_response_counts_as_an_attempt() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    table.matcher.on_invalid_response(out.hand_out, &out.work, epoch(1));
    table.wait(200);
    assert_eq!(table.one().attempt, 2);
}

#[test]
fn an_item_that_crashed_several_workers_backs_off() {
    let mut table = Table::new();
    table.offer(&turn("a"));
    for attempt in 1..=2 {
        let worker = table.worker(1, 0);
        assert_eq!(table.one().attempt, attempt);
        table.matcher.disconnect(worker);
    }
    let worker = table.worker(1, 0);
    assert_eq!(table.one().attempt, 3);
    table.matcher.disconnect(worker);
    table.worker(1, 0);
    table.wait(199);
    assert_eq!(table.works(), []);
    table.wait(1);
    assert_eq!(table.one().attempt, 4);
}

#[test]
fn wait_reasons_are_reported_for_turns_and_activities() {
    let mut table = Table::new();
    let a = InstanceId::parse("a").unwrap();
    table.offer(&turn("a"));
    table.offer(&activity("a", 1));
    table.offer(&activity("ab", 1));
    let stages = |table: &Table| -> Vec<Stage> {
        table.matcher.standings(&a).into_iter().map(|status| status.stage).collect()
    };
    assert_eq!(stages(&table), [Stage::NoWorker, Stage::NoWorker]);
    table.worker(1, 0);
    let out = table.one();
    assert_eq!(stages(&table), [Stage::Answer, Stage::Slot]);
    for round in 1..=3 {
        let out = if round == 1 { out.clone() } else { table.one() };
        table.abandon(&out);
        if round < 3 {
            table.wait(400);
        }
    }
    assert_eq!(stages(&table), [Stage::NextTry { after: Duration::from_millis(800) }, Stage::Slot]);
    let abandoned = table.matcher.abandoned_items(3);
    assert_eq!((abandoned.len(), abandoned[0].items, abandoned[0].most), (1, 1, 3));
    assert_eq!(table.matcher.abandoned_items(4), []);
}

#[test]
fn work_is_redelivered_if_the_partition_cannot_use_its_response() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    table.matcher.answered(out.hand_out, out.work.name(), epoch(1));
    table.matcher.on_invalid_response(out.hand_out, &out.work, epoch(1));
    table.wait(200);
    assert_eq!(table.one().attempt, 2);
}

#[test]
fn a_slot_is_released_when_another_node_leads_its_partition() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("moves"));
    table.one();
    table.matcher.led_elsewhere(HOME);
    table.matcher.offer(Offer { partition: PartitionId(1), ..named(turn("stays"), "n", "") });
    assert_eq!(table.works(), [], "it arrived before the partition knew, and is repeated");
    table.matcher.reset(HOME);
    assert_eq!(table.works(), [], "its answer comes here, if this node leads again");
    table.matcher.led_elsewhere(HOME);
    assert_eq!(table.works(), [turn("stays")]);
}

#[test]
fn work_survives_a_refused_late_response_while_its_own_response_is_lost() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let present = table.one();
    table.matcher.answered(present.hand_out, present.work.name(), epoch(1));
    table.matcher.ended(turn("a").name(), Ended::Refused);
    table.matcher.unanswered(present.hand_out, &present.work);
    assert_eq!(table.one().attempt, 2);
}

#[test]
fn short_lived_names_starve_no_others() {
    let mut table = Table::new();
    for instance in ["a0", "a1", "b", "c"] {
        table.matcher.offer(named(turn(instance), &instance[..1], ""));
    }
    table.worker(1, 0);
    let mut done = Vec::new();
    for _ in 0..8 {
        let out = table.one();
        table.answer(&out, Ended::Accepted);
        for name in ["b", "c"].into_iter().filter(|name| *out.work == turn(name)) {
            table.matcher.offer(named(turn(name), name, ""));
        }
        done.push(Work::clone(&out.work));
    }
    assert!(done.contains(&turn("a1")), "{done:?}");
}

#[test]
fn an_activity_goes_to_another_worker_after_the_configured_timeout() {
    let mut table =
        Table::with(Options { activity_max: Some(Duration::from_secs(60)), ..Options::default() });
    table.worker(1, 2);
    table.offer(&activity("a", 0));
    table.one();
    let other = table.worker(1, 2);
    table.wait(59_000);
    assert_eq!(table.works(), []);
    table.wait(1_000);
    let again = table.one();
    assert_eq!((again.stream, again.attempt), (other, 2));
    table.wait(59_000);
    assert_eq!(table.works(), [], "the second has its own timeout");
}

#[test]
fn under_light_load_each_worker_gets_each_step() {
    for second in [Filter::Everything, only(Kind::Activity, &[("pay", &[]), ("ship", &[])])] {
        let (mut table, mut seen) = (Table::new(), BTreeSet::new());
        table.worker(1, 1);
        table.matcher.connect(Eligibility::new(second, String::new(), String::new()), slots(1, 1), 2);
        for (ordinal, name) in (0..20).zip(["pay", "ship"].into_iter().cycle()) {
            table.matcher.offer(named(activity("order", ordinal), name, ""));
            let out = table.one();
            table.answer(&out, Ended::Accepted);
            seen.insert((out.stream, name));
        }
        assert_eq!(seen.len(), 4, "{seen:?}");
    }
}
