//! Corruption of obsolete records: each group is salvaged unchanged or stays quarantined.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use platform::fault::{Restart, SimDisk, SimEntropy};
use platform::{Disk, Mode};
use storage::log::{GroupLog, Options, Record, Recovered, Roster, Tail, Wal};
use storage::testing::model::{Workload, group};

const DIR: &str = "/data/log";

fn open(disk: &SimDisk) -> (Wal, Recovered) {
    Wal::open(Arc::new(disk.clone()), Path::new(DIR), Options::small()).expect("the log opens")
}

fn segments(disk: &SimDisk) -> Vec<PathBuf> {
    let files = disk.list(Path::new(DIR)).expect("a directory");
    files.into_iter().filter(|path| path.extension().is_some_and(|name| name == "log")).collect()
}

/// Appends `batches`, occasionally compacting a group's whole log as after a checkpoint.
fn work(log: &mut Wal, workload: &mut Workload, random: &SimEntropy, batches: u64) {
    for _ in 0..batches {
        let mut batch = workload.next_batch();
        let group = group(random.below(3));
        if let Some(known) = workload.model.groups.get(&group).filter(|_| random.chance(150)) {
            let compacted = Record::Compacted { group, upto: known.last() };
            workload.model.apply(std::slice::from_ref(&compacted));
            batch.push(compacted);
        }
        log.append(&batch).expect("room");
        log.sync().expect("a sync");
    }
}

/// Flips a bit or two, or wipes a sector.
fn inject_corruption(disk: &SimDisk, random: &SimEntropy) {
    for _ in 0..=random.below(2) {
        let segments = segments(disk);
        let path = &segments[usize::try_from(random.below(segments.len() as u64)).unwrap()];
        let used = disk.contents(path).unwrap().iter().rposition(|byte| *byte != 0).unwrap_or(0);
        let at = random.below(used as u64 + 1);
        if random.chance(200) {
            let file = disk.open(path, Mode::ReadWrite).unwrap();
            file.write_at(&[0; 512], at / 512 * 512).unwrap();
            file.sync_data().unwrap();
        } else {
            assert!(disk.flip_bit(path, at, 3));
        }
    }
}

/// Restarts a log with corruption during and between runs, as long as all groups survive. Returns the number salvaged.
fn run(seed: u64) -> usize {
    let (disk, random, mut salvaged) = (SimDisk::new(seed), SimEntropy::new(seed), 0);
    let mut workload = Workload::new(seed, 4, [40, 400][usize::from(seed.is_multiple_of(2))]);
    let (mut log, _) = open(&disk);
    for restart in 0..6 {
        work(&mut log, &mut workload, &random, 20 + random.below(100));
        if random.chance(300) {
            // Corrupt the open log, because recycling reads live records back from old segments.
            inject_corruption(&disk, &random);
            work(&mut log, &mut workload, &random, random.below(200));
        }
        if random.chance(500) {
            log.mark_durable().expect("a sync");
        }
        log.close().expect("a sync");
        inject_corruption(&disk, &random);
        let mut found;
        (log, found) = open(&disk);
        let is_complete = found.roster == Roster::Complete;
        if is_complete {
            salvaged += log.salvage(&mut found).expect("room").len();
        }
        for (key, log) in &found.groups {
            let log = GroupLog { tail: Tail::Whole, ..log.clone() };
            assert_eq!(log, workload.model.groups[key], "seed {seed}, restart {restart}, group {key}");
        }
        if !is_complete || found.groups.len() < workload.model.groups.len() {
            break;
        }
    }
    salvaged
}

#[test]
pub(crate) fn salvaged_logs_match_the_written_records() {
    let salvaged: usize = (0..600).map(run).sum();
    assert!(salvaged >= 300, "{salvaged} groups were salvaged");
}

/// A disk with a corrupt but compacted first entry and a torn write, and the group's expected log.
fn salvageable() -> (SimDisk, GroupLog) {
    let (disk, group) = (SimDisk::new(1), group(1));
    let text = |number: u64| Bytes::from(format!("what was written as number {number}"));
    let (mut log, _) = open(&disk);
    log.append(&[Record::Opened { group }]).unwrap();
    let mut ends = Vec::new();
    for first in 1..=3 {
        let entries = Record::Entries { group, first, entries: vec![text(first)] };
        let state = Record::State { group, state: text(first) };
        log.append(&[entries, state, Record::Compacted { group, upto: first - 1 }]).unwrap();
        log.sync().unwrap();
        ends.push(log.usage().bytes);
    }
    drop(log);
    assert!([ends[0], ends[2]].iter().all(|end| disk.flip_bit(&segments(&disk)[0], end - 30, 0)));
    let (state, entries) = (Some(text(2)), vec![text(2)]);
    (disk, GroupLog { state, compacted: 1, first: 2, entries, sealed: false, tail: Tail::Cut })
}

#[test]
fn crash_during_salvage_preserves_the_log_and_its_truncation_flag() {
    let (disk, had) = salvageable();
    for (io, seed) in (0..12).flat_map(|io| (0..8).map(move |seed| (io, seed))) {
        let disk = disk.fork(seed);
        let (mut log, mut found) = open(&disk);
        assert!(found.groups.is_empty(), "{found:?}");
        disk.crash_at_io(disk.counters().ios + io);
        let is_done = log.salvage(&mut found).is_ok();
        disk.restart(Restart::PowerCut);
        let (mut log, mut found) = open(&disk);
        assert!(!is_done || found.quarantined.is_empty(), "I/O {io}, seed {seed}: {found:?}");
        log.salvage(&mut found).unwrap();
        assert_eq!(found.groups, [(group(1), had.clone())].into(), "I/O {io}, seed {seed}");
    }
}

#[test]
fn group_stays_quarantined_without_space_to_salvage_it() {
    let (disk, _) = salvageable();
    let (mut log, mut found) = open(&disk);
    disk.set_capacity(Some(0));
    assert_eq!(log.salvage(&mut found).unwrap(), []);
    assert!(found.salvageable.contains_key(&group(1)), "{found:?}");
    assert!(found.groups.is_empty() && found.quarantined.contains_key(&group(1)), "{found:?}");
}

#[test]
fn recreated_group_is_not_mistaken_for_its_predecessor() {
    let group = group(0);
    let vote = |text: &str| Record::State { group, state: text.repeat(30).into() };
    let recreated = [Record::Destroyed { group }, Record::Opened { group }, vote("new")];
    let entry = [Record::Entries { group, first: 1, entries: vec!["of the new life".into()] }];
    for (together, then) in [(3, &entry[..]), (3, &[]), (1, &entry), (1, &[])] {
        let disk = SimDisk::new(1);
        let (mut log, _) = open(&disk);
        let mut append = |records: &[Record]| {
            log.append(records).and_then(|()| log.sync()).expect("room");
            log.usage().bytes
        };
        // Both incarnations have the same record number when the start of the second is lost.
        append(&[Record::Opened { group }, vote("old")]);
        let ends: Vec<u64> = recreated.chunks(together).map(&mut append).collect();
        append(then);
        log.close().expect("a sync");
        assert!(ends.iter().all(|end| disk.flip_bit(&segments(&disk)[0], end - 12, 0)));
        let (_, found) = open(&disk);
        assert!(found.quarantined.contains_key(&group), "{together} together: {found:?}");
    }
}
