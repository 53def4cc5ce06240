//! A search finds exactly its matches, with a bounded number of reads per query.

use bytes::Bytes;
use engine::id::InstanceId;
use engine::partition::StatusName;
use engine::partition::command::{BackfillIndex, Command, Purge, StartOrchestration, Terminate};
use engine::partition::search::{self, Attributes, Period, Position, Search, Store};
use engine::rows::{Corrupt, Key, Range};
use engine::time::Timestamp;

use crate::support::{Machine, Memory};

/// More than one query scans.
const INSTANCES: i64 = 18_000;
const PAGE: usize = 10;

struct CountingStore<'a> {
    machine: &'a Machine,
    reads: usize,
}

impl Store for CountingStore<'_> {
    type Error = Corrupt;

    fn scan(&mut self, range: &Range) -> Result<Vec<(Key, Bytes)>, Corrupt> {
        let rows = self.machine.store.range(range.from.clone().into_bytes()..range.to.clone().into_bytes());
        let rows = rows.take(range.limit).map(|(key, row)| (Key::from_bytes(key.clone()), row.clone()));
        let rows = Vec::from_iter(rows);
        self.reads += rows.len();
        Ok(rows)
    }

    fn get(&mut self, key: &Key) -> Result<Option<Bytes>, Corrupt> {
        self.reads += 1;
        Ok(self.machine.store.get(key.as_bytes()).cloned())
    }
}

fn time(number: i64) -> Timestamp {
    Timestamp::new(2_000 + number, 0)
}

fn populated() -> Machine {
    let mut machine = Machine { cluster_version: 4, ..Machine::led(Memory::Keeps) };
    for number in 0..INSTANCES {
        machine.at = time(number);
        let instance = format!("{number:05}");
        machine.apply(Command::StartOrchestration(StartOrchestration {
            instance: instance.clone(),
            execution: format!("{number:032}"),
            name: if number % 1_000 == 0 { "refund" } else { "refunds" }.to_owned(),
            version: (number % 3 != 0).then(|| "2".to_owned()),
            tags: [("a=b".to_owned(), format!("c={}", number % 70))].into(),
            ..StartOrchestration::default()
        }));
        if number % 50 == 0 {
            machine.apply(Command::Terminate(Terminate { instance, ..Terminate::default() }));
        }
    }
    machine
}

/// Compares pages and counts with the expected matches. Returns the rows read for the pages and for the count.
#[track_caller]
fn check(machine: &mut Machine, search: &Search, is_match: fn(&i64) -> bool) -> [usize; 2] {
    let statistics = machine.submit(search::statistics);
    let expected = Vec::from_iter((0..INSTANCES).filter(is_match).map(|number| format!("{number:05}")));
    [Some(300), None].map(|limit| {
        let (mut ids, mut count, mut reads, mut after) = (Vec::new(), 0, 0, None::<InstanceId>);
        loop {
            let mut store = CountingStore { machine, reads: 0 };
            let found = search::run(&mut store, &statistics, search, after.as_ref(), limit).unwrap();
            assert!(store.reads < 17_000 && found.page.instances.len() <= limit.unwrap_or(0));
            ids.extend(found.page.instances.iter().map(|view| view.instance.to_string()));
            (count, reads) = (count + found.count, reads + store.reads);
            let Some(next) = found.page.next else { break };
            assert!(after.replace(next.clone()) < Some(next), "the search advances");
        }
        assert_eq!(usize::try_from(count), Ok(expected.len()), "{search:?}");
        assert!(limit.is_none() || ids == expected, "{search:?}");
        reads
    })
}

#[test]
fn pages_and_counts_cover_exactly_the_matches() {
    let machine = &mut populated();
    let all = || Search::by_status(|_, _| true);
    let with = |change: fn(&mut Attributes)| {
        let mut search = all();
        change(&mut search.attributes);
        search
    };
    check(machine, &with(|it| it.name = Some("refund".to_owned())), |n| n % 1_000 == 0);
    check(machine, &with(|it| it.version = Some(String::new())), |n| n % 3 == 0);
    check(machine, &with(|it| it.tags = vec!["a=b=c=6".to_owned(), "a=b".to_owned()]), |n| n % 70 == 6);
    check(machine, &with(|it| it.id_contains = "7999".to_owned()), |n| n % 10_000 == 7_999);
    check(machine, &with(|it| it.custom_status = Some(String::new())), |_| false);
    check(machine, &with(|it| it.updated = Period::new(Some(time(16_000)), None)), |n| *n >= 16_000);
    let created = Period::new(Some(time(5)), Some(time(9)));
    check(machine, &Search { created, ..all() }, |n| (5..9).contains(n));
    check(machine, &Search::by_status(|_, is_stuck| is_stuck), |_| false);
    assert_eq!(check(machine, &Search { prefix: "012".to_owned(), ..all() }, |n| n / 100 == 12), [100, 100]);

    let terminated = Search::by_status(|status, _| status == StatusName::Terminated);
    let [listing, counting] = check(machine, &terminated, |n| n % 50 == 0);
    assert!(listing < 1_000, "the status index avoids a scan, but {listing} rows were read");
    assert_eq!(counting, 0, "counters answer a count by status");
    let mut recent = terminated;
    recent.attributes.updated = Period::new(Some(time(17_000)), Some(time(17_500)));
    let [_, counting] = check(machine, &recent, |n| n % 50 == 0 && (17_000..17_500).contains(n));
    assert_eq!(counting, 10, "the index of end times answers this count");

    while !machine.submit(search::is_indexed) {
        machine.apply(Command::BackfillIndex(BackfillIndex {}));
    }
    assert_indexes_bound_the_reads(machine);
}

fn assert_indexes_bound_the_reads(machine: &mut Machine) {
    let all = || Search::by_status(|_, _| true);
    let terminated = || Search::by_status(|status, _| status == StatusName::Terminated);
    let named = |name: &str, mut search: Search| {
        search.attributes.name = Some(name.to_owned());
        search
    };
    let mut first_pages = |search: Search, is_match: fn(&i64) -> bool, reads_max: usize| {
        let mut expected = (0..INSTANCES).rev().filter(is_match).map(|number| format!("{number:05}"));
        let mut after = Some(Position::default());
        for _ in 0..3 {
            let Some(position) = after else { return assert_eq!(expected.next(), None) };
            let (found, reads) = newest(machine, &search, position);
            assert_eq!(ids(&found), Vec::from_iter(expected.by_ref().take(PAGE)), "{search:?}");
            assert!(reads <= reads_max, "{reads} rows were read for {search:?}");
            after = found.next_position;
        }
    };
    first_pages(all(), |_| true, 32);
    first_pages(terminated(), |n| n % 50 == 0, 21);
    first_pages(Search::by_status(|_, is_stuck| is_stuck), |_| false, 0);
    first_pages(named("refund", all()), |n| n % 1_000 == 0, 43);
    first_pages(named("absent", all()), |_| false, 22);
    first_pages(named("refunds", terminated()), |n| n % 50 == 0 && n % 1_000 != 0, 600);
    first_pages(
        Search { created: Period::new(Some(time(5)), Some(time(9))), ..all() },
        |n| (5..9).contains(n),
        10,
    );
    first_pages(Search { prefix: "012".to_owned(), ..all() }, |n| n / 100 == 12, 110);
    let by_id = check(machine, &named("refund", all()), |n| n % 1_000 == 0);
    assert!(
        by_id.iter().all(|reads| *reads < 1_500),
        "a rare name needs no scan in id order either: {by_id:?}"
    );

    let mut unindexed = all();
    unindexed.attributes.version = Some("absent".to_owned());
    let (found, reads) = newest(machine, &unindexed, Position::default());
    assert!(found.next_position.is_some() && reads < 6_000, "{reads}");
}

/// A page, and the number of rows read for it.
fn newest(machine: &mut Machine, search: &Search, after: Position) -> (search::Matches, usize) {
    let statistics = machine.submit(search::statistics);
    let search = Search { newest_after: Some(after), ..search.clone() };
    let mut store = CountingStore { machine, reads: 0 };
    (search::run(&mut store, &statistics, &search, None, Some(PAGE)).unwrap(), store.reads)
}

fn ids(found: &search::Matches) -> Vec<String> {
    found.page.instances.iter().map(|view| view.instance.to_string()).collect()
}

/// The transcript command `newest`.
pub(crate) fn show_newest(machine: &mut Machine) -> String {
    let (found, _) = newest(machine, &Search::by_status(|_, _| true), Position::default());
    if found.lacks_index { "not indexed\n".to_owned() } else { ids(&found).join(" ") + "\n" }
}

#[test]
fn a_backfill_keeps_up_with_changes_on_both_sides_of_its_position() {
    let start = |instance: String| {
        let (execution, name) = (format!("{instance:0>32}"), "order".to_owned());
        Command::StartOrchestration(StartOrchestration { instance, execution, name, ..Default::default() })
    };
    let mut machine = Machine { cluster_version: 5, ..Machine::led(Memory::Forgets) };
    for number in 0..300 {
        machine.apply(start(format!("{number:03}")));
    }
    (machine.cluster_version, machine.at) = (6, time(0));
    machine.apply(Command::BackfillIndex(BackfillIndex {}));
    for id in ["000", "255", "256", "299"] {
        machine.apply(Command::Terminate(Terminate { instance: id.to_owned(), ..Terminate::default() }));
        machine.apply(Command::Purge(Purge { instance: id.to_owned(), ..Purge::default() }));
        machine.apply(start(format!("{id}a")));
    }
    machine.apply(start("255".to_owned()));
    machine.check();
    assert_eq!(show_newest(&mut machine), "not indexed\n");
    machine.fail_over();
    machine.apply(Command::BackfillIndex(BackfillIndex {}));
    machine.check();
    assert_eq!(show_newest(&mut machine), "000a 255 255a 256a 299a 001 002 003 004 005\n");
}
