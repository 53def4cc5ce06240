//! WAL corruption: flips a bit at every relevant byte.
//!
//! Each group must be recovered unchanged or reported as quarantined. Corruption of an append must not affect groups
//! that the append did not touch.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use platform::Disk;
use platform::fault::{Restart, SimDisk};
use storage::Error;
use storage::log::{GroupKey, GroupLog, Options, Record, Recovered, Roster, SurvivingTail, Tail, Wal};
use storage::testing::model::{Model, Workload, group};

const DIR: &str = "/data/log";

fn open(disk: &SimDisk) -> Result<(Wal, Recovered), Error> {
    Wal::open(Arc::new(disk.clone()) as Arc<dyn Disk>, Path::new(DIR), Options::small())
}

fn segment(ordinal: u64) -> PathBuf {
    Path::new(DIR).join(format!("{ordinal:020}.log"))
}

/// An append's end in the first segment, and the groups that it touched.
struct Placed {
    end: u64,
    touched: BTreeSet<GroupKey>,
}

/// The last operation on the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LastOperation {
    Synced,
    Noted,
    Closed,
}

/// A log of a few appends in one segment.
fn small_log(left: LastOperation) -> (SimDisk, Model, Vec<Placed>) {
    let disk = SimDisk::new(5);
    let (mut log, _) = open(&disk).unwrap();
    let mut workload = Workload::new(9, 4, 40);
    let mut placed = vec![Placed { end: log.usage().bytes, touched: BTreeSet::new() }];
    for _ in 0..18 {
        let batch = workload.next_batch();
        if batch.is_empty() {
            continue;
        }
        log.append(&batch).unwrap();
        log.sync().unwrap();
        placed.push(Placed { end: log.usage().bytes, touched: batch.iter().map(Record::group).collect() });
    }
    match left {
        LastOperation::Synced => drop(log),
        LastOperation::Noted => {
            log.note_durable().unwrap();
            drop(log);
        }
        LastOperation::Closed => log.close().unwrap(),
    }
    (disk, workload.model, placed)
}

/// Checks that every group is unchanged or quarantined, and returns the quarantined ones.
fn check(model: &Model, opened: &Recovered, label: &str) -> BTreeSet<GroupKey> {
    for (key, log) in &model.groups {
        match opened.groups.get(key) {
            Some(found) => {
                let found = GroupLog { tail: Tail::Whole, ..found.clone() };
                assert_eq!(found, *log, "{label}: group {key} is as it was");
            }
            None => {
                let named = opened.quarantined.contains_key(key);
                let warned = opened.roster == Roster::GroupsMayBeMissing;
                assert!(named || warned, "{label}: group {key} is not silently lost");
            }
        }
    }
    for (key, remains) in &opened.remains {
        let log = &model.groups[key];
        assert!(opened.quarantined.contains_key(key), "{label}: only of group {key} nothing is missing");
        assert_eq!(Some(&remains.state), log.state.as_ref(), "{label}: it is the newest state of {key}");
        // Entries may have been compacted since.
        let is_last = remains.index == log.last() && log.entries.last() == Some(&remains.entry);
        assert!(is_last || log.entries.is_empty(), "{label}: it is the last entry of {key}");
    }
    let known = |key: &&GroupKey| !model.groups.contains_key(*key);
    assert_eq!(opened.groups.keys().find(known), None, "{label}: no group comes out of nowhere");
    opened.quarantined.keys().copied().collect()
}

fn flip_every_byte(left: LastOperation) {
    let (disk, model, placed) = small_log(left);
    let mut start = 0;
    for (number, append) in placed.iter().enumerate() {
        for offset in start..append.end {
            let disk = disk.fork(offset);
            assert!(disk.flip_bit(&segment(1), offset, u8::try_from(offset % 8).unwrap()));
            let label = format!("{left:?}, append {number}, byte {offset}");
            let (_log, found) = open(&disk).unwrap();
            if left == LastOperation::Synced && number + 1 == placed.len() {
                // The only ambiguous case: no marker covers the last append. It is treated as a torn write, and every
                // group is told that it may have been durable.
                assert!(found.damage.is_empty(), "{label}: taken for an unfinished write");
                let is_reported = found.groups.values().all(|group| group.tail == Tail::Cut);
                assert!(is_reported || found.groups == model.groups, "{label}: {found:?}");
                continue;
            }
            let quarantined = check(&model, &found, &label);
            // The padding between frames belongs to no group.
            assert!(quarantined.is_subset(&append.touched), "{label}: {quarantined:?} is too much");
            assert!(found.damage.len() <= 1, "{label}: one flip, one damage");
            if let Some(damage) = found.damage.first() {
                assert_eq!(damage.file, segment(1), "{label}");
                assert!(damage.offset >= start && damage.offset < append.end, "{label}: {damage:?}");
                assert!(found.roster == Roster::Complete || number + 1 == placed.len(), "{label}");
            }
        }
        start = append.end;
    }
}

#[test]
fn bit_flip_before_the_last_append_of_a_synced_log_is_detected() {
    flip_every_byte(LastOperation::Synced);
}

#[test]
pub(crate) fn bit_flip_in_an_idle_log_is_detected() {
    flip_every_byte(LastOperation::Noted);
}

/// Recovers a log after `left`, a power cut and a bit flip in the last append.
fn recover_corrupted_after(seed: u64, left: impl Fn(&mut Wal)) -> Recovered {
    let disk = SimDisk::new(seed);
    let (mut log, _) = open(&disk).unwrap();
    let group = group(1);
    log.append(&[Record::Opened { group }]).unwrap();
    log.sync().unwrap();
    let before = log.usage().bytes;
    log.mark_durable().unwrap();
    // The marker starts a new page, and the next append directly follows it.
    let append = 4096 + log.usage().bytes - before;
    log.append(&[Record::State { group, state: Bytes::from_static(b"vote") }]).unwrap();
    left(&mut log);
    drop(log);
    disk.restart(Restart::PowerCut);
    assert!(disk.flip_bit(&segment(1), append + 60, 0));
    open(&disk).unwrap().1
}

#[test]
pub(crate) fn corruption_covered_by_a_marker_is_not_mistaken_for_a_torn_write() {
    for seed in 0..20 {
        let found = recover_corrupted_after(seed, |log| log.mark_durable().unwrap());
        assert_eq!(found.quarantined.keys().collect::<Vec<_>>(), [&group(1)]);
    }
    let found = recover_corrupted_after(0, |log| log.sync().unwrap());
    assert!(found.groups[&group(1)].tail == Tail::Cut, "{found:?}");
}

#[test]
pub(crate) fn truncation_is_reported_until_the_group_rewrites_its_state() {
    let (disk, model, placed) = small_log(LastOperation::Synced);
    assert!(disk.flip_bit(&segment(1), placed.last().unwrap().end - 9, 1));
    let (first, second) = (*model.groups.keys().next().unwrap(), *model.groups.keys().nth(1).unwrap());
    let cut = |found: &Recovered, key| found.groups[key].tail == Tail::Cut;
    for restart in 0..3 {
        let (mut log, found) = open(&disk).unwrap();
        assert!(cut(&found, &first) && cut(&found, &second), "restart {restart}: {found:?}");
        let last = found.groups[&second].last();
        // Enough to recycle the segment that first recorded the truncation.
        for at in 1..60 {
            let entries = vec![Bytes::from(vec![7; 900])];
            log.append(&[Record::Entries { group: second, first: last + at, entries }]).unwrap();
            log.append(&[Record::Compacted { group: second, upto: last + at }]).unwrap();
            log.sync().unwrap();
        }
        assert!(log.usage().recycled > 0);
    }
    let (mut log, _) = open(&disk).unwrap();
    log.append(&[Record::State { group: first, state: Bytes::from_static(b"told") }]).unwrap();
    log.close().unwrap();
    let (_log, found) = open(&disk).unwrap();
    assert!(!cut(&found, &first) && cut(&found, &second), "{found:?}");
}

#[test]
fn truncation_is_reported_even_if_its_record_is_corrupt() {
    let (disk, quiet, busy) = (SimDisk::new(1), group(1), group(2));
    let (mut log, _) = open(&disk).unwrap();
    let vote = |group| Record::State { group, state: long("vote") };
    let ends =
        one_by_one(&mut log, [Record::Opened { group: quiet }, Record::Opened { group: busy }, vote(quiet)]);
    drop(log);
    assert!(disk.flip_bit(&segment(1), ends[2] - 30, 0));
    let (mut log, found) = open(&disk).unwrap();
    assert_eq!((found.groups[&quiet].tail, found.tail.offset), (Tail::Cut, ends[1]));
    one_by_one(&mut log, [vote(busy)]);
    log.close().unwrap();
    assert!(disk.flip_bit(&segment(1), ends[1] + 60, 0));
    let (_log, found) = open(&disk).unwrap();
    assert_eq!((found.groups[&quiet].tail, found.groups[&busy].tail), (Tail::Cut, Tail::Whole), "{found:?}");
}

#[test]
fn truncation_is_reported_after_a_crash_during_opening() {
    let (disk, model, placed) = small_log(LastOperation::Synced);
    assert!(disk.flip_bit(&segment(1), placed.last().unwrap().end - 9, 1));
    for (io, how) in (0..12).flat_map(|io| [(io, Restart::PowerCut), (io, Restart::ProcessKilled)]) {
        for seed in 0..8 {
            let disk = disk.fork(seed);
            disk.crash_at_io(disk.counters().ios + io);
            let opened = open(&disk).is_ok();
            disk.restart(how);
            let (_log, found) = open(&disk).unwrap();
            let is_reported = found.groups.values().all(|group| group.tail == Tail::Cut);
            assert!(is_reported, "{how:?} at I/O {io}, opened {opened}: {found:?}, {model:?}");
        }
    }
}

#[test]
fn bit_flip_in_an_idle_logs_last_append_is_detected_at_a_segment_end() {
    let disk = SimDisk::new(5);
    let (mut log, _) = open(&disk).unwrap();
    let group = group(1);
    log.append(&[Record::Opened { group }]).unwrap();
    log.sync().unwrap();
    let start = log.usage().bytes;
    // Leave too little of the segment for a marker on its own page.
    let entry = Bytes::from(vec![7; (16 << 10) - usize::try_from(start).unwrap() - 2_000]);
    log.append(&[Record::Entries { group, first: 1, entries: vec![entry] }]).unwrap();
    log.sync().unwrap();
    assert_eq!(log.usage().segments, 1, "the entry is in the first segment");
    let end = log.usage().bytes;
    log.note_durable().unwrap();
    drop(log);
    for offset in (start..end).step_by(37) {
        let disk = disk.fork(offset);
        assert!(disk.flip_bit(&segment(1), offset, 3));
        let (_log, found) = open(&disk).unwrap();
        let known = found.groups.get(&group).is_some_and(|log| log.entries.len() == 1);
        assert!(known || found.quarantined.contains_key(&group), "byte {offset}: silently lost");
    }
}

#[test]
fn bit_flip_past_the_end_of_the_log_is_harmless() {
    let (disk, model, placed) = small_log(LastOperation::Closed);
    let end = placed.last().unwrap().end;
    for offset in (end..16 << 10).step_by(61) {
        let disk = disk.fork(offset);
        assert!(disk.flip_bit(&segment(1), offset, 3));
        let (_log, found) = open(&disk).unwrap();
        assert_eq!(check(&model, &found, "behind the end"), BTreeSet::new());
    }
}

#[test]
fn bit_flip_in_the_last_append_of_a_closed_log_is_detected() {
    let (disk, model, placed) = small_log(LastOperation::Closed);
    let start = placed[placed.len() - 2].end;
    for offset in start..placed.last().unwrap().end {
        let disk = disk.fork(offset);
        assert!(disk.flip_bit(&segment(1), offset, 1));
        let (_log, found) = open(&disk).unwrap();
        let quarantined = check(&model, &found, &format!("byte {offset}"));
        assert_eq!(quarantined.is_empty(), found.damage.is_empty(), "byte {offset}: {found:?}");
    }
}

#[test]
fn bit_flip_in_the_closing_record_or_format_file_is_harmless_or_rejected() {
    let (disk, model, _) = small_log(LastOperation::Closed);
    for name in ["closed", "format"] {
        let path = Path::new(DIR).join(name);
        for offset in 0..u64::try_from(disk.contents(&path).unwrap().len()).unwrap() {
            let disk = disk.fork(offset);
            assert!(disk.flip_bit(&path, offset, 5));
            match open(&disk) {
                Ok((_log, found)) => assert_eq!(check(&model, &found, name), BTreeSet::new()),
                Err(error) => assert!(error.to_string().contains("write the single line"), "{error}"),
            }
        }
    }
}

#[test]
fn bit_flip_anywhere_in_a_multi_segment_log_causes_no_silent_loss() {
    let disk = SimDisk::new(6);
    let mut workload = Workload::new(11, 4, 900);
    let (mut log, _) = open(&disk).unwrap();
    while log.usage().recycled < 2 || log.usage().segments < 3 {
        log.append(&workload.next_batch()).unwrap();
        log.sync().unwrap();
    }
    log.note_durable().unwrap();
    drop(log);
    let segments = disk.list(Path::new(DIR)).unwrap();
    for path in segments.iter().filter(|path| path.extension().is_some_and(|name| name == "log")) {
        for offset in (0..16 << 10).step_by(37) {
            let disk = disk.fork(offset);
            assert!(disk.flip_bit(path, offset, u8::try_from(offset % 8).unwrap()));
            let label = format!("{}, byte {offset}", path.display());
            match open(&disk) {
                Ok((_log, found)) => drop(check(&workload.model, &found, &label)),
                Err(error) => panic!("{label}: the healthy groups continue, not {error}"),
            }
        }
    }
}

#[test]
fn zeroed_page_causes_no_silent_loss() {
    let (disk, model, _) = small_log(LastOperation::Noted);
    let bytes = disk.contents(&segment(1)).unwrap();
    for page in 0..bytes.len() / 512 {
        let disk = disk.fork(1);
        let file = disk.open(&segment(1), platform::Mode::ReadWrite).unwrap();
        file.write_at(&[0; 512], u64::try_from(page * 512).unwrap()).unwrap();
        file.sync_data().unwrap();
        let (_log, found) = open(&disk).unwrap();
        check(&model, &found, &format!("sector {page}"));
        assert_eq!(found.roster, Roster::Complete, "sector {page}: the note names every group");
    }
}

#[test]
fn quarantine_persists_while_other_groups_continue() {
    let (disk, model, placed) = small_log(LastOperation::Noted);
    let victim = placed.iter().position(|append| append.touched.len() == 1).unwrap();
    assert!(disk.flip_bit(&segment(1), placed[victim].end - 60, 0));
    let damaged = *placed[victim].touched.first().unwrap();
    let healthy = *model.groups.keys().find(|key| **key != damaged).unwrap();
    for restart in 0..3 {
        let (mut log, found) = open(&disk).unwrap();
        assert_eq!(found.quarantined.keys().collect::<Vec<_>>(), [&damaged], "restart {restart}");
        let vote = |group| Record::State { group, state: Bytes::from_static(b"vote") };
        assert!(
            matches!(log.append(&[vote(damaged)]), Err(Error::Quarantined { group }) if group == damaged)
        );
        // Enough to roll: the damaged segment must not be recycled.
        for _ in 0..40 {
            log.append(&[Record::State { group: healthy, state: Bytes::from(vec![restart; 1000]) }]).unwrap();
            log.sync().unwrap();
        }
        assert_eq!(log.usage().recycled, 0);
        drop(log);
        disk.restart(Restart::PowerCut);
    }
    let (mut log, _) = open(&disk).unwrap();
    log.append(&[Record::Destroyed { group: damaged }]).unwrap();
    log.close().unwrap();
    let (_log, found) = open(&disk).unwrap();
    assert!(found.quarantined.is_empty() && found.groups.contains_key(&healthy), "{found:?}");
}

#[test]
fn quarantined_group_reports_its_log_end_and_can_be_recreated() {
    let (disk, group) = (SimDisk::new(7), group(1));
    let (mut log, _) = open(&disk).unwrap();
    let text = |number: u64| Bytes::from(format!("what was written as number {number}"));
    let state = |number| Record::State { group, state: text(number) };
    log.append(&[Record::Opened { group }]).unwrap();
    let mut ends = Vec::new();
    for first in 1..=3 {
        log.append(&[Record::Entries { group, first, entries: vec![text(first)] }, state(first)]).unwrap();
        log.sync().unwrap();
        ends.push(log.usage().bytes);
    }
    log.close().unwrap();
    assert!(disk.flip_bit(&segment(1), ends[0] - 30, 0));

    let twice = disk.fork(1);
    assert!(twice.flip_bit(&segment(1), ends[2] - 30, 0));
    assert_eq!(open(&twice).unwrap().1.remains, [].into(), "the second entry is whole, and not the last");

    let (mut log, found) = open(&disk).unwrap();
    assert_eq!(found.remains, [(group, SurvivingTail { state: text(3), index: 3, entry: text(3) })].into());
    log.append(&[Record::Destroyed { group }, Record::Opened { group }, state(4)]).unwrap();
    log.close().unwrap();
    let (_log, found) = open(&disk).unwrap();
    assert!(found.quarantined.is_empty() && found.remains.is_empty(), "{found:?}");
    assert_eq!(found.groups[&group], GroupLog { state: Some(text(4)), first: 1, ..GroupLog::default() });
}

#[test]
fn missing_segment_is_named_in_the_error() {
    let disk = SimDisk::new(6);
    let mut workload = Workload::new(12, 3, 900);
    let (mut log, _) = open(&disk).unwrap();
    for _ in 0..50 {
        log.append(&workload.next_batch()).unwrap();
    }
    log.close().unwrap();
    let paths = disk.list(Path::new(DIR)).unwrap();
    let segments: Vec<_> =
        paths.iter().filter(|path| path.extension().is_some_and(|name| name == "log")).collect();
    for missing in &segments[..segments.len() - 1] {
        let disk = disk.fork(1);
        disk.remove(missing).unwrap();
        let refused = open(&disk).map(|_| ());
        assert!(matches!(&refused, Err(Error::Missing { path, .. }) if path == *missing), "{refused:?}");
    }
    let disk = disk.fork(1);
    disk.remove(&Path::new(DIR).join("format")).unwrap();
    let refused = open(&disk).map(|_| ());
    assert!(matches!(&refused, Err(Error::Missing { path, .. }) if path.ends_with("format")), "{refused:?}");
}

#[test]
fn loss_of_a_groups_only_append_is_reported() {
    let disk = SimDisk::new(7);
    let (mut log, _) = open(&disk).unwrap();
    let before = log.usage().bytes;
    log.append(&[Record::Opened { group: group(1) }]).unwrap();
    log.append(&[Record::Opened { group: group(2) }]).unwrap();
    log.close().unwrap();
    assert!(disk.flip_bit(&segment(1), before + 50, 0));
    let (_log, found) = open(&disk).unwrap();
    assert_eq!(found.quarantined.keys().collect::<Vec<_>>(), [&group(1)]);
    assert_eq!(found.groups.keys().collect::<Vec<_>>(), [&group(2)]);
}

/// Appends and syncs each record separately, and returns their end offsets in the first segment.
fn one_by_one(log: &mut Wal, records: impl IntoIterator<Item = Record>) -> Vec<u64> {
    let append = |record| {
        log.append(&[record]).unwrap();
        log.sync().unwrap();
        log.usage().bytes
    };
    records.into_iter().map(append).collect()
}

fn long(word: &str) -> Bytes {
    Bytes::from(word.repeat(20))
}

/// Writes and compacts another group until several segments are obsolete.
fn outgrow(log: &mut Wal) {
    let group = group(9);
    log.append(&[Record::Opened { group }]).unwrap();
    for first in 1..100 {
        let entries = Record::Entries { group, first, entries: vec![Bytes::from(vec![1; 900])] };
        log.append(&[entries, Record::Compacted { group, upto: first }]).unwrap();
    }
}

#[test]
pub(crate) fn superseded_record_is_not_carried_forward_if_its_replacement_is_corrupt() {
    let group = group(1);
    let state = |word| Record::State { group, state: long(word) };
    let entry = |word| Record::Entries { group, first: 1, entries: vec![long(word)] };
    for replaced in [[state("old"), state("new")], [entry("old"), entry("new")]] {
        let disk = SimDisk::new(1);
        let (mut log, _) = open(&disk).unwrap();
        let ends = one_by_one(&mut log, [Record::Opened { group }].into_iter().chain(replaced));
        assert!(disk.flip_bit(&segment(1), ends[2] - 30, 0));
        outgrow(&mut log);
        assert_eq!(log.usage().unreadable, Some(1));
        log.close().unwrap();
        let (_log, found) = open(&disk).unwrap();
        assert!(found.quarantined.contains_key(&group), "{:?}", found.groups.get(&group));
    }
}

#[test]
pub(crate) fn explaining_a_gap_does_not_resolve_an_earlier_one() {
    let (disk, [quiet, busy]) = (SimDisk::new(1), [group(1), group(2)]);
    let (mut log, _) = open(&disk).unwrap();
    let state = |group| Record::State { group, state: long("vote") };
    let opened = [quiet, busy].map(|group| Record::Opened { group });
    let ends = one_by_one(&mut log, opened.into_iter().chain([quiet, busy, busy, busy, busy].map(state)));
    log.close().unwrap();
    assert!([2, 3, 5].iter().all(|append| disk.flip_bit(&segment(1), ends[*append] - 30, 0)));
    let (_log, found) = open(&disk).unwrap();
    assert!(found.quarantined.contains_key(&quiet), "{found:?}");
    assert_eq!(found.roster, Roster::GroupsMayBeMissing);
}

#[test]
fn a_missing_segment_is_refused_although_a_later_one_is_damaged() {
    let (disk, group) = (SimDisk::new(1), group(1));
    let (mut log, _) = open(&disk).unwrap();
    let entry = |first| Record::Entries { group, first, entries: vec![Bytes::from(vec![1; 900])] };
    one_by_one(&mut log, [Record::Opened { group }].into_iter().chain((1..45).map(entry)));
    assert_eq!(log.usage().segments, 3);
    log.close().unwrap();
    assert!(disk.flip_bit(&segment(2), 5_000, 0));
    disk.remove(&segment(1)).unwrap();
    let refused = open(&disk).map(|_| ());
    assert!(matches!(&refused, Err(Error::Missing { path, .. }) if *path == segment(1)), "{refused:?}");
}

#[test]
fn bit_flip_in_the_last_append_before_an_empty_segment_is_reported() {
    let (disk, group) = (SimDisk::new(1), group(1));
    let (mut log, _) = open(&disk).unwrap();
    let ends = one_by_one(&mut log, [Record::Opened { group }, Record::State { group, state: long("vote") }]);
    drop(log);
    // The power failed right after the next segment was named.
    disk.open(&segment(2), platform::Mode::Create).unwrap().set_len(16 << 10).unwrap();
    assert!(disk.flip_bit(&segment(1), ends[1] - 30, 0));
    for restart in 0..2 {
        assert_eq!(open(&disk).unwrap().1.groups[&group].tail, Tail::Cut, "restart {restart}");
    }
}

#[test]
fn segments_restored_next_to_a_new_log_are_not_treated_as_leftovers() {
    let disk = SimDisk::new(1);
    let (mut log, _) = open(&disk).unwrap();
    one_by_one(&mut log, [Record::Opened { group: group(1) }]);
    log.close().unwrap();
    let (other, options) = (Path::new("/other"), Options::small());
    let options = Options { first_ordinal: 1 << 40, ..options };
    Wal::open(Arc::new(disk.clone()), other, options).unwrap().0.close().unwrap();
    for file in disk.list(other).unwrap() {
        disk.rename(&file, &Path::new(DIR).join(file.file_name().unwrap())).unwrap();
    }
    let refused = open(&disk).map(|_| ());
    assert!(matches!(&refused, Err(Error::CorruptLog { file, .. }) if *file == segment(1)), "{refused:?}");
    assert!(disk.exists(&segment(1)).unwrap());
}

#[test]
pub(crate) fn compaction_survives_recycling_despite_a_truncation_in_a_later_segment() {
    let (disk, quiet, busy) = (SimDisk::new(1), group(1), group(2));
    let (mut log, _) = open(&disk).unwrap();
    let entry = |group, first| Record::Entries { group, first, entries: vec![vec![1; 900].into()] };
    let compacted = Record::Compacted { group: quiet, upto: 1 };
    one_by_one(&mut log, [Record::Opened { group: quiet }, entry(quiet, 1), compacted]);
    // Enough live entries to pin the first segment.
    one_by_one(
        &mut log,
        [Record::Opened { group: busy }].into_iter().chain((1..25).map(|at| entry(busy, at))),
    );
    one_by_one(&mut log, [entry(quiet, 2), entry(busy, 25)]);
    assert_eq!((log.usage().segments, log.usage().recycled), (2, 0));
    drop(log);
    let written = disk.contents(&segment(2)).unwrap().iter().rposition(|byte| *byte != 0).unwrap();
    assert!(disk.flip_bit(&segment(2), written as u64 - 30, 0));
    let (mut log, found) = open(&disk).unwrap();
    assert_eq!(found.groups[&quiet].tail, Tail::Cut);
    log.append(&[Record::Destroyed { group: busy }]).unwrap();
    one_by_one(&mut log, (3..25).map(|at| entry(quiet, at)));
    assert_eq!(log.usage().recycled, 1);
    log.close().unwrap();
    let (_log, found) = open(&disk).unwrap();
    assert_eq!(found.groups.get(&quiet).map(|log| (log.first, log.tail)), Some((2, Tail::Cut)), "{found:?}");
}

#[test]
fn possibly_missing_group_is_reported_at_every_start() {
    // Either the end is lost, or two earlier appends are lost and the end is truncated.
    for (left, corrupted) in
        [(LastOperation::Closed, &[1, 2, 3, 4][..]), (LastOperation::Synced, &[1, 2, 4][..])]
    {
        let disk = SimDisk::new(1);
        let (mut log, _) = open(&disk).unwrap();
        let opened = |number| Record::Opened { group: group(number) };
        let vote = || Record::State { group: group(1), state: long("vote") };
        let ends = one_by_one(&mut log, [opened(1), opened(2), vote(), vote(), vote()]);
        if left == LastOperation::Closed {
            log.close().unwrap()
        } else {
            drop(log)
        }
        assert!(corrupted.iter().all(|append| disk.flip_bit(&segment(1), ends[*append] - 30, 0)));
        for restart in 0..3 {
            assert_eq!(
                open(&disk).unwrap().1.roster,
                Roster::GroupsMayBeMissing,
                "{left:?}, restart {restart}"
            );
        }
    }
}

#[test]
fn total_loss_of_the_oldest_segment_is_detected() {
    let (disk, quiet, busy) = (SimDisk::new(1), group(1), group(2));
    let (mut log, _) = open(&disk).unwrap();
    let entry = |group, first| Record::Entries { group, first, entries: vec![vec![1; 900].into()] };
    one_by_one(&mut log, [Record::Opened { group: quiet }, entry(quiet, 1), entry(quiet, 2)]);
    one_by_one(
        &mut log,
        [Record::Opened { group: busy }].into_iter().chain((1..25).map(|at| entry(busy, at))),
    );
    one_by_one(&mut log, [Record::Compacted { group: quiet, upto: 1 }]);
    assert_eq!((log.usage().segments, log.usage().recycled), (2, 0));
    log.close().unwrap();
    disk.open(&segment(1), platform::Mode::ReadWrite).unwrap().set_len(0).unwrap();
    let (_log, found) = open(&disk).unwrap();
    assert!(found.quarantined.contains_key(&quiet) && !found.damage.is_empty(), "{found:?}");
}
