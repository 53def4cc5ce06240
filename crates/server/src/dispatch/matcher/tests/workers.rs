//! Tests of the board: workers whose slots change while they work, that keep orchestrations' code, and that give work
//! back or do not survive it.
//!
//! Not here: who changes the slots (`peers::work`), and what a worker is told about code (`work_item`).

use super::*;

#[test]
fn a_worker_with_fewer_slots_keeps_what_it_has_and_one_with_more_is_given_more() {
    let mut table = Table::new();
    let worker = table.worker(3, 1);
    for id in ["a", "b", "c", "d"] {
        table.offer(&turn(id));
    }
    let held = table.taken();
    assert_eq!(held.len(), 3);
    table.board.resize(worker, slots(1, 1));
    for assignment in held.iter().take(2) {
        table.answer(assignment, Ended::Accepted);
        assert!(table.board.take_actions().is_empty(), "it still has as many as it may");
    }
    table.answer(&held[2], Ended::Accepted);
    assert_eq!(table.works(), [turn("d")]);
    table.offer(&turn("e"));
    table.offer(&turn("f"));
    assert_eq!(table.works(), []);
    table.board.resize(worker, slots(2, 1));
    assert_eq!(table.works(), [turn("e")]);
    table.board.disconnect(worker);
    table.board.resize(worker, slots(9, 1));
    assert_eq!(table.works(), [], "it has gone");
}

#[test]
fn a_worker_that_does_one_thing_after_the_other_has_one_of_any_kind() {
    let mut table = Table::new();
    let taker = Taker::new(Filter::Everything, String::new(), String::new());
    let slow = table.board.connect(taker, slots(9, 9), 1);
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
    assert_eq!(table.one().stream, other, "who has time does it");
}

#[test]
fn what_a_worker_gives_back_that_takes_no_more_is_free_at_once() {
    let mut table = Table::new();
    let leaving = table.worker(2, 1);
    table.offer(&turn("a"));
    let out = table.one();
    table.board.resize(leaving, PerKind::default());
    table.abandon(&out);
    table.offer(&turn("b"));
    assert_eq!(table.works(), [], "nobody takes anything");
    let other = table.worker(1, 1);
    let out = table.one();
    assert_eq!((out.stream, out.attempt, &*out.work), (other, 1, &turn("a")));
}

#[test]
fn what_a_worker_gave_back_pauses_no_longer_when_it_has_gone() {
    let mut table = Table::new();
    let leaving = table.worker(1, 1);
    table.offer(&turn("a"));
    let out = table.one();
    table.abandon(&out);
    let other = table.worker(1, 1);
    assert_eq!(table.works(), [], "it may be the item");
    table.board.disconnect(leaving);
    assert_eq!(table.one().stream, other);
}

#[test]
fn what_was_not_built_when_its_worker_went_has_had_no_attempt() {
    let mut table = Table::new();
    table.offer(&turn("a"));
    for _ in 0..30 {
        let worker = table.worker(1, 1);
        assert_eq!(table.board.take_actions().len(), 1);
        table.board.disconnect(worker);
    }
    table.worker(1, 1);
    assert_eq!(table.one().attempt, 1);
}

impl Table {
    /// Hands out the turn and says that its worker keeps the code; whether it went on from there.
    fn keeps(&mut self) -> (Assignment, bool) {
        let out = self.one();
        self.board.keeps(out.hand_out, if out.goes_on { Past::Known } else { Past::Kept });
        let goes_on = out.goes_on;
        (out, goes_on)
    }

    /// The turn of `a` has counted, and there is another.
    fn next(&mut self, out: &Assignment) {
        self.answer(out, Ended::Accepted);
        self.offer(&turn("a"));
    }
}

#[test]
fn the_next_turn_goes_on_with_the_worker_that_has_the_code() {
    let mut table = Table::new();
    let workers = [table.worker(2, 0), table.worker(2, 0)];
    table.offer(&turn("a"));
    let (out, goes_on) = table.keeps();
    assert!(!goes_on && workers.contains(&out.stream));
    table.next(&out);
    let (second, goes_on) = table.keeps();
    assert!(goes_on && second.stream == out.stream, "not the other's turn");
    table.answer(&second, Ended::Accepted);
    table.board.resize(out.stream, slots(0, 0));
    table.offer(&turn("a"));
    let (third, goes_on) = table.keeps();
    assert!(!goes_on && third.stream != out.stream, "it has no free slot");
}

#[test]
fn a_worker_that_cannot_go_on_is_given_the_past_at_once() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let (out, _) = table.keeps();
    table.next(&out);
    let (second, goes_on) = table.keeps();
    assert!(goes_on);
    table.abandon(&second);
    let (again, goes_on) = table.keeps();
    assert!(!goes_on);
    assert_eq!((again.stream, again.attempt), (out.stream, 1), "no pause, and no attempt");
    table.abandon(&again);
    assert_eq!(table.works(), [], "now it has been given back");
}

/// Offers a turn and delivers it with a short history.
fn short_turn(table: &mut Table, instance: &str) -> Assignment {
    table.offer(&turn(instance));
    let out = table.one();
    table.board.keeps(out.hand_out, if out.goes_on { Past::KnownShort } else { Past::KeptShort });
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
        assert_eq!((second.goes_on, second.stream, second.turns_held), (true, first.stream, 1));
        if is_miss {
            table.abandon(&second);
        } else {
            table.answer(&second, Ended::Refused);
        }
        assert!(!table.one().goes_on);
    }
}

#[test]
fn short_histories_displace_older_ones_and_expire() {
    let mut table = Table::new();
    table.worker(1, 0);
    for (number, is_sticky) in (0..5_000).map(|number| (number, false)).chain([(0, false), (3_000, true)]) {
        let out = short_turn(&mut table, &format!("i{number}"));
        assert_eq!(out.goes_on, is_sticky, "{number}");
        table.answer(&out, Ended::Accepted);
    }
    (0..8).for_each(|_| table.wait(1_000));
    assert!(table.board.recent_keepers.is_empty() && table.board.due().is_none());
}

#[test]
fn nobody_is_counted_on_who_has_gone_or_after_a_while_or_whose_answer_did_not_count() {
    let mut table = Table::new();
    let first = table.worker(1, 0);
    table.offer(&turn("a"));
    let (out, _) = table.keeps();
    table.answer(&out, Ended::Accepted);
    table.board.disconnect(first);
    table.worker(1, 0);
    table.offer(&turn("a"));
    let (out, goes_on) = table.keeps();
    assert!(!goes_on, "it has gone");
    table.answer(&out, Ended::Accepted);
    table.wait(61_000);
    assert!(table.board.keepers.is_empty() && table.board.due().is_none());
    table.offer(&turn("a"));
    let (out, goes_on) = table.keeps();
    assert!(!goes_on, "it was long ago");
    table.answer(&out, Ended::Refused);
    table.offer(&turn("a"));
    let (out, goes_on) = table.keeps();
    assert!(!goes_on, "the answer did not count");
    table.answer(&out, Ended::Accepted);
    table.board.reset(HOME);
    assert!(table.board.keepers.is_empty(), "the partition is led elsewhere");
}

impl Table {
    fn lacked(&mut self, assignment: &Assignment, name: &str) {
        self.board.lacked((assignment.hand_out, epoch(1)), &assignment.work, name);
    }
}

#[test]
fn what_an_sdk_has_no_name_for_is_what_its_worker_was_handed() {
    let mut table = Table::new();
    let stranger = table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    assert_eq!(out.stream, stranger);
    table.lacked(&out, NAME_UNSAID);
    table.wait(60_000);
    assert_eq!(table.works(), [], "it never gets it again");
    let other = table.worker(1, 0);
    let again = table.one();
    assert_eq!((again.stream, again.attempt), (other, 1));
}

#[test]
fn what_a_worker_has_not_registered_goes_to_another_at_once_and_never_to_it_again() {
    let mut table = Table::new();
    let strangers = [table.worker(2, 1), table.worker(2, 1)];
    table.offer(&turn("a"));
    let first = table.one();
    table.lacked(&first, "n");
    let second = table.one();
    assert_eq!((second.attempt, second.stream == first.stream), (1, false));
    assert!(strangers.contains(&second.stream));
    table.lacked(&second, "n");
    table.offer(&turn("b"));
    table.wait(60_000);
    assert_eq!(table.works(), [], "both have said so");
    let standings = table.board.standings(&InstanceId::parse("a").unwrap());
    assert_eq!(standings[0].stage, Stage::NoWorker);

    table.board.offer(named(turn("c"), "other", ""));
    table.offer(&activity("a", 1));
    assert_eq!(table.works(), [turn("c"), activity("a", 1)], "they take all else");
    let own = table.worker(2, 0);
    let taken = table.taken();
    assert!(taken.len() == 2 && taken.iter().all(|out| out.stream == own && out.attempt == 1));
}

#[test]
fn a_worker_that_lacks_something_else_than_it_was_handed_has_spoilt_it() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    table.lacked(&out, "m");
    assert_eq!(table.works(), []);
    table.wait(200);
    let again = table.one();
    assert_eq!(again.attempt, 2);
    table.answer(&again, Ended::Accepted);
    table.lacked(&again, "n");
    table.offer(&turn("b"));
    assert_eq!(table.works(), [turn("b")], "what it had answered does not count any more");
}

#[test]
fn an_answer_that_cannot_be_used_is_an_attempt() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    table.board.spoilt(out.hand_out, &out.work, epoch(1));
    table.wait(200);
    assert_eq!(table.one().attempt, 2);
}

#[test]
fn what_several_workers_did_not_survive_waits_longer_each_time() {
    let mut table = Table::new();
    table.offer(&turn("a"));
    for attempt in 1..=2 {
        let worker = table.worker(1, 0);
        assert_eq!(table.one().attempt, attempt);
        table.board.disconnect(worker);
    }
    let worker = table.worker(1, 0);
    assert_eq!(table.one().attempt, 3);
    table.board.disconnect(worker);
    table.worker(1, 0);
    table.wait(199);
    assert_eq!(table.works(), []);
    table.wait(1);
    assert_eq!(table.one().attempt, 4);
}

#[test]
fn why_work_waits_is_told_of_turns_and_activities() {
    let mut table = Table::new();
    let a = InstanceId::parse("a").unwrap();
    table.offer(&turn("a"));
    table.offer(&activity("a", 1));
    table.offer(&activity("ab", 1));
    let stages = |table: &Table| -> Vec<Stage> {
        table.board.standings(&a).into_iter().map(|standing| standing.stage).collect()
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
    let given_back = table.board.given_back(3);
    assert_eq!((given_back.len(), given_back[0].items, given_back[0].most), (1, 1, 3));
    assert_eq!(table.board.given_back(4), []);
}

#[test]
fn an_answer_that_the_partition_cannot_use_is_handed_out_again() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let out = table.one();
    table.board.answered(out.hand_out, out.work.name(), epoch(1));
    table.board.spoilt(out.hand_out, &out.work, epoch(1));
    table.wait(200);
    assert_eq!(table.one().attempt, 2);
}

#[test]
fn a_worker_has_its_slot_again_when_another_node_leads_what_it_works_for() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("moves"));
    table.one();
    table.board.led_elsewhere(HOME);
    table.board.offer(Offer { partition: PartitionId(1), ..named(turn("stays"), "n", "") });
    assert_eq!(table.works(), [], "that came before the partition knew, and is said again");
    table.board.reset(HOME);
    assert_eq!(table.works(), [], "its answer comes here, if this node leads again");
    table.board.led_elsewhere(HOME);
    assert_eq!(table.works(), [turn("stays")]);
}

#[test]
fn a_late_answer_that_is_refused_does_not_take_the_work_along_whose_own_answer_gets_lost() {
    let mut table = Table::new();
    table.worker(1, 0);
    table.offer(&turn("a"));
    let present = table.one();
    table.board.answered(present.hand_out, present.work.name(), epoch(1));
    table.board.ended(turn("a").name(), Ended::Refused);
    table.board.unanswered(present.hand_out, &present.work);
    assert_eq!(table.one().attempt, 2);
}

#[test]
fn names_that_come_and_go_keep_no_other_waiting() {
    let mut table = Table::new();
    for instance in ["a0", "a1", "b", "c"] {
        table.board.offer(named(turn(instance), &instance[..1], ""));
    }
    table.worker(1, 0);
    let mut done = Vec::new();
    for _ in 0..8 {
        let out = table.one();
        table.answer(&out, Ended::Accepted);
        for name in ["b", "c"].into_iter().filter(|name| *out.work == turn(name)) {
            table.board.offer(named(turn(name), name, ""));
        }
        done.push(Work::clone(&out.work));
    }
    assert!(done.contains(&turn("a1")), "{done:?}");
}

#[test]
fn an_activity_goes_to_another_worker_when_the_time_is_over_that_an_operator_has_set() {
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
    assert_eq!(table.works(), [], "the second has its own time");
}
