//! Tests of activity timeouts with hung activities and oversubscribed workers.

use super::*;

fn table() -> Table {
    Table::with(Options { activity_max: Some(Duration::from_secs(3)), ..Options::default() })
}

#[test]
fn a_hung_activity_fails_and_leaves_a_slot() {
    for (workers, slots, copies) in [(2, 2, 2), (1, 100, 2), (1, 2, 1), (2, 1, 1)] {
        let mut table = table();
        for _ in 0..workers {
            table.worker(0, slots);
        }
        table.offer(&activity("hung", 0));
        let mut taken = Vec::new();
        for _ in 0..7 {
            taken.extend(table.taken());
            table.wait(1_000);
        }
        let failure = taken.pop().unwrap();
        assert_eq!((taken.len(), failure.verdict), (copies, Some(Verdict::TimedOut(Duration::from_secs(3)))));
        table.matcher.nothing(failure.hand_out);
        table.offer(&activity("healthy", 0));
        assert_eq!(table.works(), [activity("healthy", 0)]);
    }
}

#[test]
fn time_in_a_workers_queue_does_not_count() {
    let mut table = table();
    table.worker(0, 100);
    (0..30).for_each(|ordinal| table.offer(&activity("a", ordinal)));
    let queue = table.taken();
    table.worker(0, 100);
    for _ in 0..5 {
        table.wait(2_000);
        table.matcher.queue_advanced(queue[0].hand_out);
        assert_eq!(table.works(), [], "another node's activities are ahead");
    }
    for out in &queue {
        table.wait(2_000);
        table.answer(out, Ended::Accepted);
        assert_eq!(table.works(), []);
    }
}

#[test]
fn completions_of_later_activities_do_not_hide_a_hang() {
    let mut table = table();
    table.worker(0, 100);
    (0..9).for_each(|ordinal| table.offer(&activity("a", ordinal)));
    for out in &table.taken()[2..6] {
        table.answer(out, Ended::Accepted);
        table.wait(1_000);
    }
    assert_eq!(table.works(), [activity("a", 0), activity("a", 1)]);
}

#[test]
fn the_queue_behind_a_hang_moves_to_a_responsive_worker() {
    let mut table = table();
    table.worker(0, 100);
    (0..3).for_each(|ordinal| table.offer(&activity("a", ordinal)));
    table.taken();
    let other = table.worker(0, 100);
    table.wait(3_000);
    let moved: Vec<_> = table.taken().iter().map(|out| (out.stream, out.attempt)).collect();
    assert_eq!(moved, [(other, 2), (other, 1), (other, 1)]);
}
