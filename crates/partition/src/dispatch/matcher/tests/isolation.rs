//! Tests that crashes, rejected versions, backlogs and large items do not harm other work.

use super::*;
use crate::dispatch::size::ItemSize;

/// Restarts one worker whenever it holds a poison item, and returns the items that exhaust their attempts.
fn given_up(works: &[Work], is_poison: impl Fn(&Work) -> bool) -> Vec<Work> {
    let mut table = Table::with(Options { attempts_max: 2, ..Options::default() });
    let capacity = PerKind { turns: 5, activities: 5, batches: 5 };
    let mut worker = table.filtered(Filter::Everything, capacity);
    works.iter().for_each(|work| table.offer(work));
    let mut failed = Vec::new();
    for _ in 0..1_000 {
        table.wait(100);
        let (refused, held): (Vec<_>, Vec<_>) = table.taken().into_iter().partition(|out| out.attempt > 2);
        for out in refused {
            table.matcher.nothing(out.hand_out);
            failed.push(Work::clone(&out.work));
        }
        if held.iter().any(|out| is_poison(&out.work)) {
            table.matcher.disconnect(worker);
            worker = table.filtered(Filter::Everything, capacity);
        } else {
            held.iter().for_each(|out| table.answer(out, Ended::Accepted));
        }
    }
    assert!(table.matcher.items.is_empty() && table.matcher.due().is_none());
    failed.sort();
    failed
}

#[test]
fn only_the_item_that_crashes_workers_is_given_up() {
    let batch = |key| Work::Batch { entity: engine::id::EntityId::parse(&format!("@e@{key}")).unwrap() };
    let works = [turn("a"), turn("b"), activity("c", 0), activity("d", 0), batch(1), batch(2)];
    for poison in &works {
        assert_eq!(given_up(&works, |work| work == poison), std::slice::from_ref(poison));
    }
}

#[test]
fn a_backlog_of_poison_items_spares_the_healthy_ones() {
    let works: Vec<Work> = (0..60).map(|ordinal| activity("a", ordinal)).collect();
    let poison: Vec<Work> = works.iter().step_by(2).cloned().collect();
    assert_eq!(given_up(&works, |work| poison.contains(work)), poison);
}

#[test]
fn restarts_delay_long_activities_only_briefly() {
    let mut table = Table::new();
    (0..20).for_each(|ordinal| table.offer(&activity("a", ordinal)));
    for _ in 0..3 {
        let worker = table.worker(1, 20);
        assert_eq!(table.taken().len(), 20);
        table.matcher.disconnect(worker);
    }
    table.worker(1, 20);
    table.wait(100);
    assert_eq!(table.one().attempt, 1);
    table.offer(&turn("b"));
    let unsuspected = table.one();
    assert_eq!(*unsuspected.work, turn("b"));
    table.answer(&unsuspected, Ended::Accepted);
    table.wait(30_000);
    assert_eq!(table.taken().len(), 19);
}

#[test]
fn a_rejected_version_moves_on_at_once_and_is_remembered() {
    let mut table = Table::new();
    let workers = [(); 5].map(|()| table.worker(9, 0));
    let mut rejections = 0;
    for _ in 0..20 {
        table.matcher.offer(named(turn("a"), "n", "1"));
        let mut out = table.one();
        while out.stream != workers[4] {
            rejections += 1;
            assert!(rejections <= 4, "a worker was asked twice");
            table.abandon(&out);
            out = table.one();
        }
        table.answer(&out, Ended::Accepted);
    }
    let spread = |table: &mut Table, version: &str| {
        (0..10).for_each(|number| {
            table.matcher.offer(named(turn(&format!("{version}-{number}")), "n", version))
        });
        table.taken().iter().map(|out| out.stream).collect::<BTreeSet<_>>().len()
    };
    assert_eq!(spread(&mut table, "2"), 5, "other versions are unaffected");
    table.wait(10_000);
    assert_eq!(spread(&mut table, "1"), 5, "rejections expire");
}

#[test]
fn a_version_that_all_workers_reject_backs_off() {
    let mut table = Table::new();
    let workers = BTreeSet::from([table.worker(1, 0), table.worker(1, 0)]);
    table.offer(&turn("a"));
    for backoff in [200, 400] {
        let attempts = [(); 2].map(|()| {
            let out = table.one();
            table.abandon(&out);
            out.stream
        });
        assert_eq!(BTreeSet::from(attempts), workers);
        assert_eq!(table.works(), []);
        table.wait(backoff);
    }
}

#[test]
fn instances_take_turns_beside_a_wide_fan_out() {
    const WIDTH: u32 = 100_000;
    let mut table = Table::new();
    (0..WIDTH).for_each(|ordinal| table.offer(&activity("bulk", ordinal)));
    table.worker(0, 1);
    (0..2).for_each(|ordinal| table.offer(&activity("small", ordinal)));
    let mut order = Vec::new();
    while let Some(Action::Assign(out)) = table.matcher.take_actions().pop() {
        assert!(table.matcher.deliver(out.hand_out, epoch(1)));
        table.answer(&out, Ended::Accepted);
        order.push(Work::clone(&out.work));
    }
    assert_eq!([order.remove(4), order.remove(2)], [activity("small", 1), activity("small", 0)]);
    assert!(order.into_iter().eq((0..WIDTH).map(|ordinal| activity("bulk", ordinal))));
}

#[test]
fn a_large_item_goes_to_a_worker_that_accepts_or_streams_it() {
    let larger = SizeLimit { declared: Some(8 << 20), ..SizeLimit::default() };
    let streaming = SizeLimit { streams_history: true, ..SizeLimit::default() };
    for size in [larger, streaming] {
        let mut table = Table::new();
        table.worker(9, 0);
        table.offer(&turn("a"));
        let (first, item) = (table.one().hand_out, ItemSize { history: 5 << 20, rest: 100 });
        assert!(!table.matcher.reroute_large(first, item));
        let profile =
            Eligibility { size, ..Eligibility::new(Filter::Everything, String::new(), String::new()) };
        let able = table.matcher.connect(profile, slots(1, 0), u32::MAX);
        assert!(table.matcher.reroute_large(first, item));
        let second = table.one();
        assert_eq!((second.stream, second.attempt), (able, 1));
    }
}
