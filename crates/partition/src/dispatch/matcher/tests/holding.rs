//! Tests of the retries of held turns.

use super::*;

#[test]
fn held_turns_back_off_visit_every_worker_and_go_to_a_new_one_at_once() {
    let mut table = Table::new();
    let workers = [table.worker(9, 1), table.worker(9, 1)];
    table.offer(&turn("a"));
    table.offer(&turn("b"));
    let mut taken = table.taken();
    for expected in workers.into_iter().rev().cycle().take(30) {
        taken.iter().for_each(|it| table.answer(it, Ended::Held));
        table.offer(&turn("a"));
        assert_eq!(table.works(), [], "a new event does not end the backoff");
        table.wait(30_000);
        taken = table.taken();
        assert_eq!(taken.iter().map(|it| (it.stream, it.attempt)).collect::<Vec<_>>(), [(expected, 1); 2]);
    }
    taken.iter().for_each(|it| table.answer(it, Ended::Held));
    assert_eq!(table.matcher.oldest_held().as_deref(), Some("a"));
    let rolled_back = table.worker(9, 1);
    let taken = table.taken();
    assert_eq!(taken.iter().map(|it| it.stream).collect::<Vec<_>>(), [rolled_back; 2]);
    taken.iter().for_each(|it| table.answer(it, Ended::Accepted));
    assert!(table.matcher.held_turns.is_empty());
}
