//! A search finds exactly its matches, with a bounded number of reads per query and step.

use engine::partition::StatusName;
use engine::partition::command::{BackfillIndex, Command, Purge, StartOrchestration, Terminate};
use engine::partition::search::{self, Attributes, Period, Position, Query, Search, TAG_INDEX_SINCE};
use engine::time::Timestamp;

use crate::search_client::{Client, Reads, ids};
use crate::support::{Machine, Memory};

/// More than one query scans.
const INSTANCES: i64 = 18_000;
const PAGE: usize = 10;
/// Two names with one section in the index by name.
const SAME_HASH: [&str; 2] = ["n12074", "n89342"];

fn time(number: i64) -> Timestamp {
    Timestamp::new(2_000 + number, 0)
}

fn all() -> Search {
    Search::by_status(|_, _| true)
}

fn with(change: fn(&mut Attributes)) -> Search {
    let mut search = all();
    change(&mut search.attributes);
    search
}

fn populated(instances: i64) -> Machine {
    let mut machine = Machine { cluster_version: 4, ..Machine::led(Memory::Keeps) };
    for number in 0..instances {
        machine.at = time(number);
        let instance = format!("{number:05}");
        machine.apply(Command::StartOrchestration(StartOrchestration {
            instance: instance.clone(),
            execution: format!("{number:032}"),
            name: if number % 1_000 == 0 { "refund" } else { "refunds" }.to_owned(),
            version: (number % 3 != 0).then(|| "2".to_owned()),
            tags: [("a=b".to_owned(), format!("c={}", number % 70)), ("order".to_owned(), instance.clone())]
                .into(),
            ..StartOrchestration::default()
        }));
        if number % 50 == 0 {
            machine.apply(Command::Terminate(Terminate { instance, ..Terminate::default() }));
        }
    }
    machine
}

/// Returns the number of entries.
pub(crate) fn backfill(machine: &mut Machine) -> usize {
    let (version, mut entries) = (machine.cluster_version, 0);
    while !machine.submit(|rows| search::is_indexed(rows, version)) {
        machine.apply(Command::BackfillIndex(BackfillIndex {}));
        entries += 1;
    }
    entries
}

/// Compares pages and counts with the expected matches. Returns the rows read for the pages and for the count.
#[track_caller]
fn check(machine: &mut Machine, search: &Search, is_match: fn(&i64) -> bool) -> [usize; 2] {
    let expected = Vec::from_iter((0..INSTANCES).filter(is_match).map(|number| format!("{number:05}")));
    [Some(300), None].map(|limit| {
        let mut client = Client::of(machine);
        let (count, views) = client.by_id(search, limit);
        assert_eq!(usize::try_from(count), Ok(expected.len()), "{search:?}");
        assert!(limit.is_none() || ids(&views) == expected, "{search:?}");
        client.reads.rows()
    })
}

#[test]
fn pages_and_counts_cover_exactly_the_matches() {
    let machine = &mut populated(INSTANCES);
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

    backfill(machine);
    assert_indexes_bound_the_reads(machine);
    assert_rare_matches_cost_the_same_in_both_orders(machine);

    let small = &mut populated(INSTANCES / 10);
    for machine in [&mut *small, &mut *machine] {
        machine.cluster_version = TAG_INDEX_SINCE;
        backfill(machine);
    }
    assert_eq!(reads_for_one_tag(small), [Reads { scanned: 1, lookups: 1 }; 3]);
    assert_eq!(reads_for_one_tag(machine), reads_for_one_tag(small));
    assert_counts_read_one_index(machine);
}

/// By id, newest first, and for a count.
fn reads_for_one_tag(machine: &mut Machine) -> [Reads; 3] {
    let search = with(|it| it.tags = vec!["order=00777".to_owned()]);
    let ways: [fn(&mut Client, &Search) -> bool; 3] = [
        |client, search| ids(&client.by_id(search, Some(PAGE)).1) == ["00777"],
        |client, search| ids(&client.newest(search, Position::default(), PAGE)) == ["00777"],
        |client, search| client.count(search) == 1,
    ];
    ways.map(|finds_it| {
        let mut client = Client::of(machine);
        assert!(finds_it(&mut client, &search));
        client.reads
    })
}

fn assert_counts_read_one_index(machine: &mut Machine) {
    let mut client = Client::of(machine);
    assert_eq!((client.count(&with(|it| it.tags = vec!["order".to_owned()])), client.scans), (18_000, 0));
    assert!(client.reads.scanned <= 18_000 && client.reads.lookups < 200, "{:?}", client.reads);
}

fn assert_rare_matches_cost_the_same_in_both_orders(machine: &mut Machine) {
    let absent = || with(|it| it.version = Some("absent".to_owned()));
    let mut named = absent();
    named.attributes.name = Some("refunds".to_owned());
    let searches = [
        absent(),
        named,
        with(|it| it.tags = vec!["order=00777".to_owned()]),
        with(|it| it.id_contains = "7999".to_owned()),
        with(|it| it.custom_status = Some("absent".to_owned())),
        with(|it| it.updated = Period::new(None, Some(time(3)))),
        Search { cause: Some(1), ..all() },
        Search { prefix: "0".to_owned(), ..absent() },
        Search { created: Period::new(Some(time(17_500)), None), ..absent() },
        Search { attributes: absent().attributes, ..Search::by_status(|it, _| it == StatusName::Terminated) },
    ];
    for search in searches {
        let mut client = Client::of(machine);
        let mut expected = ids(&client.by_id(&search, Some(5 * PAGE)).1);
        expected.reverse();
        let by_id = std::mem::take(&mut client.reads);
        assert_eq!(ids(&client.newest(&search, Position::default(), 5 * PAGE)), expected, "{search:?}");
        assert!(
            4 * client.reads.cost() <= 5 * by_id.cost(),
            "{:?}, by id {by_id:?}: {search:?}",
            client.reads
        );
    }
}

fn assert_indexes_bound_the_reads(machine: &mut Machine) {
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
            assert_eq!(
                ids(&found.page.instances),
                Vec::from_iter(expected.by_ref().take(PAGE)),
                "{search:?}"
            );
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

    let unindexed = with(|it| it.version = Some("absent".to_owned()));
    let (found, reads) = newest(machine, &unindexed, Position::default());
    assert!(
        found.next_position.is_some() && reads < 6_000,
        "a query that may not scan returns a cursor: {reads}"
    );
}

/// The result of one query, and the number of rows read for it.
fn newest(machine: &mut Machine, search: &Search, after: Position) -> (search::Matches, usize) {
    let (search, mut client) = (Search { newest_after: Some(after), ..search.clone() }, Client::of(machine));
    (client.query(Query { search: &search, after: None, limit: Some(PAGE) }), client.reads.rows())
}

/// The transcript command `newest`.
pub(crate) fn show_newest(machine: &mut Machine) -> String {
    let (found, _) = newest(machine, &all(), Position::default());
    if found.needs_scan { "not indexed\n".to_owned() } else { ids(&found.page.instances).join(" ") + "\n" }
}

/// The transcript command `tagged KEY` or `tagged KEY:VALUE`.
pub(crate) fn show_tagged(machine: &mut Machine, tag: &str) -> String {
    if !machine.submit(|rows| search::is_indexed(rows, TAG_INDEX_SINCE)) {
        return "not indexed\n".to_owned();
    }
    let mut search = all();
    search.attributes.tags.push(tag.replace(':', "="));
    let found = ids(&newest(machine, &search, Position::default()).0.page.instances);
    if found.is_empty() { "none\n".to_owned() } else { found.join(" ") + "\n" }
}

fn tagged_start(instance: usize, tags: usize) -> Command {
    Command::StartOrchestration(StartOrchestration {
        instance: instance.to_string(),
        execution: format!("{instance:032}"),
        name: "order".to_owned(),
        tags: (0..tags).map(|tag| (tag.to_string(), String::new())).collect(),
        ..StartOrchestration::default()
    })
}

#[test]
fn a_tag_adds_two_rows_and_an_instance_without_tags_none() {
    let rows = |cluster_version, tags| {
        let mut machine = Machine { cluster_version, ..Machine::led(Memory::Keeps) };
        machine.apply(tagged_start(0, tags)).1.len()
    };
    assert_eq!([0, 3].map(|tags| rows(TAG_INDEX_SINCE, tags) - rows(TAG_INDEX_SINCE - 1, tags)), [0, 6]);
}

#[test]
fn a_backfill_entry_ends_early_if_instances_have_many_tags() {
    let mut machine = Machine { cluster_version: TAG_INDEX_SINCE - 1, ..Machine::led(Memory::Forgets) };
    for instance in 0..20 {
        machine.apply(tagged_start(instance, 64));
    }
    machine.cluster_version = TAG_INDEX_SINCE;
    assert_eq!(backfill(&mut machine), 3);
    machine.check();
}

#[test]
fn names_that_share_an_index_section_are_counted_apart() {
    let mut machine = Machine::led(Memory::Keeps);
    for (number, name) in SAME_HASH.into_iter().cycle().take(5).enumerate() {
        let Command::StartOrchestration(start) = tagged_start(number, 0) else { panic!("a start") };
        machine.apply(Command::StartOrchestration(StartOrchestration { name: name.to_owned(), ..start }));
    }
    for (name, expected) in SAME_HASH.into_iter().zip([3, 2]) {
        let (mut search, mut client) = (all(), Client::of(&mut machine));
        search.attributes.name = Some(name.to_owned());
        assert_eq!(client.count(&search), expected);
    }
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
