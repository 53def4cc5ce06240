//! Whichever index a search uses, it agrees with a filter over all instances: before, during and after a backfill.

use std::time::Duration;

use engine::partition::StatusName;
use engine::partition::command::{
    BackfillIndex, Command, Purge, Restart, StartOrchestration, Suspend, Terminate,
};
use engine::partition::search::{Period, Position, Search, TAG_INDEX_SINCE};
use engine::partition::view::{self, InstanceView, InstancesFilter};
use engine::time::Timestamp;

use crate::search::backfill;
use crate::search_client::{Client, ids};
use crate::support::{Machine, Memory, TestRng};

/// Enough for the partition to prefer a scan to its indexes.
const IDS: usize = 4_000;
/// Different tags among these answer to the same filter.
const KEYS: [&str; 4] = ["a", "a=b", "b", ""];
const VALUES: [&str; 4] = ["b", "c", "b=c", ""];
const NAMES: [&str; 6] = ["order", "order", "order", "order", "order", "refund"];

fn change(machine: &mut Machine, random: &mut TestRng) {
    machine.at = machine.at.plus(Duration::from_secs(random.chance(30).into()));
    let (instance, execution) = (random.below(IDS).to_string(), format!("{:032}", machine.id.index));
    let tag = |random: &mut TestRng| ((*random.pick(&KEYS)).to_owned(), (*random.pick(&VALUES)).to_owned());
    machine.apply(match random.below(10) {
        0 | 1 => Command::Terminate(Terminate { instance, ..Terminate::default() }),
        2 => Command::Purge(Purge { instance, ..Purge::default() }),
        3 => Command::Restart(Restart { instance, execution, ..Restart::default() }),
        4 => Command::Suspend(Suspend { instance, ..Suspend::default() }),
        _ => Command::StartOrchestration(StartOrchestration {
            instance,
            execution,
            name: (*random.pick(&NAMES)).to_owned(),
            version: random.chance(1).then(|| "rare".to_owned()),
            tags: (0..random.below(4)).map(|_| tag(random)).collect(),
            ..StartOrchestration::default()
        }),
    });
}

fn any_search(random: &mut TestRng) -> Search {
    let status = *random.pick(&[StatusName::Pending, StatusName::Suspended, StatusName::Terminated]);
    let is_any_status = random.chance(70);
    let mut search = Search::by_status(|it, _| is_any_status || it == status);
    let period = |random: &mut TestRng| {
        let mut time = || Timestamp::new(1_000 + i64::try_from(random.below(3_000)).unwrap(), 0);
        let (one, other) = (time(), time());
        Period::new(random.chance(70).then_some(one.min(other)), random.chance(50).then_some(one.max(other)))
    };
    for _ in 0..=random.below(2) {
        let attributes = &mut search.attributes;
        match random.below(9) {
            0 => attributes.name = Some((*random.pick(&NAMES)).to_owned()),
            1 => attributes.tags.push((*random.pick(&KEYS)).to_owned()),
            2 | 3 => attributes.tags.push(format!("{}={}", random.pick(&KEYS), random.pick(&VALUES))),
            4 => attributes.version = Some("rare".to_owned()),
            5 => attributes.id_contains = random.below(200).to_string(),
            6 => attributes.updated = period(random),
            7 => search.created = period(random),
            _ => search.prefix = random.below(14).to_string(),
        }
    }
    search
}

fn all_instances(machine: &mut Machine) -> Vec<InstanceView> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let page =
            machine.submit(|rows| view::instances(rows, &InstancesFilter::default(), after.as_ref(), IDS));
        all.extend(page.instances);
        after = page.next;
        if after.is_none() {
            return all;
        }
    }
}

/// Returns how often the partition asked for a scan.
fn compare(machine: &mut Machine, random: &mut TestRng) -> usize {
    machine.check();
    let all = all_instances(machine);
    let mut client = Client::of(machine);
    for _ in 0..40 {
        let (search, size) = (any_search(random), 1 + random.below(300));
        let mut expected = Vec::from_iter(all.iter().filter(|view| search.matches(view)).cloned());
        assert_eq!(ids(&client.by_id(&search, Some(100 + size)).1), ids(&expected), "{search:?}");
        assert_eq!(usize::try_from(client.count(&search)), Ok(expected.len()), "{search:?}");
        expected.sort_by_key(Position::of);
        let skipped = if random.chance(50) { 0 } else { random.below(expected.len() + 1) };
        let (before, rest) = expected.split_at(skipped);
        let found = client.newest(&search, before.last().map(Position::of).unwrap_or_default(), size);
        assert_eq!(ids(&found), ids(&rest[..size.min(rest.len())]), "{search:?}");
    }
    client.scans
}

#[test]
fn indexed_and_scanned_searches_agree() {
    let random = &mut TestRng::new(1);
    let machine = &mut Machine { cluster_version: 5, ..Machine::led(Memory::Keeps) };
    (0..6_000).for_each(|_| change(machine, random));
    for cluster_version in [TAG_INDEX_SINCE - 1, TAG_INDEX_SINCE] {
        machine.cluster_version = cluster_version;
        for _ in 0..4 {
            machine.apply(Command::BackfillIndex(BackfillIndex {}));
            (0..300).for_each(|_| change(machine, random));
        }
        compare(machine, random);
        assert!(backfill(machine) > 0, "the comparison ran during the backfill");
        (0..500).for_each(|_| change(machine, random));
        assert!(compare(machine, random) > 0, "some searches were cheaper as scans");
    }
}
