//! Workers and entity operations that are slow to respond.

use engine::id::EntityId;

use super::*;

#[test]
fn an_unresponsive_worker_loses_its_turns_and_gets_only_probes_until_it_responds() {
    let mut table = Table::new();
    let frozen = table.worker(9, 9);
    [turn("a"), activity("a", 0)].iter().for_each(|work| table.offer(work));
    let held = table.taken();
    let healthy = table.worker(9, 2);
    table.wait(29_000);
    assert_eq!((table.works(), table.matcher.unresponsive()), (vec![], vec![]));
    table.wait(1_000);
    assert_eq!(table.one().stream, healthy);
    assert_eq!(table.matcher.unresponsive(), [(frozen, Duration::from_secs(30))]);
    for name in ["b", "c", "d"] {
        [turn(name), activity(name, 0)].iter().for_each(|work| table.offer(work));
    }
    let probes: Vec<_> =
        table.taken().into_iter().filter(|it| it.stream == frozen).map(|it| it.work).collect();
    table.wait(1_000);
    assert_eq!(probes, [table.one().work]);
    table.answer(&held[1], Ended::Accepted);
    assert_eq!((table.one().stream, table.matcher.unresponsive()), (frozen, vec![]));
}

#[test]
fn a_turn_that_hangs_does_not_disable_the_only_worker() {
    for next in [turn("b"), activity("b", 0)] {
        let mut table = Table::new();
        table.worker(9, 9);
        table.offer(&turn("hangs"));
        table.one();
        table.wait(30_000);
        table.offer(&next);
        table.wait(1_000);
        let probe = table.one();
        table.answer(&probe, Ended::Accepted);
        table.wait(60_000);
        assert_eq!((table.works(), table.matcher.unresponsive()), (vec![], vec![]));
    }
}

#[test]
fn batches_follow_the_time_of_their_operations_and_a_long_one_is_not_recalled() {
    let mut table = Table::new();
    table.worker(1, 1);
    table.worker(1, 1);
    let work = Work::Batch { entity: EntityId::parse("@agent@a").expect("an id") };
    for (size, takes_ms) in [(10, 10), (100, 400_000), (2, 0), (5, 100_000), (1, 0)] {
        table.offer(&work);
        let out = table.one();
        assert_eq!(table.matcher.size_batch(out.hand_out, 100), size);
        table.wait(takes_ms);
        assert_eq!(table.works(), []);
        table.answer(&out, Ended::Accepted);
    }
}
