//! A search finds exactly its matches, with a bounded number of reads per query.

use bytes::Bytes;
use engine::id::InstanceId;
use engine::partition::command::{Command, StartOrchestration, Terminate};
use engine::partition::search::{self, Attributes, Period, Search, Store};
use engine::partition::{StatusName, view};
use engine::rows::{Corrupt, Key, Range};
use engine::time::Timestamp;

use crate::support::{Machine, Memory};

/// More than one query scans.
const INSTANCES: i64 = 18_000;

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
    let counts = machine.submit(view::counts);
    let expected = Vec::from_iter((0..INSTANCES).filter(is_match).map(|number| format!("{number:05}")));
    [Some(300), None].map(|limit| {
        let (mut ids, mut count, mut reads, mut after) = (Vec::new(), 0, 0, None::<InstanceId>);
        loop {
            let mut store = CountingStore { machine, reads: 0 };
            let found = search::run(&mut store, &counts, search, after.as_ref(), limit).unwrap();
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
}
