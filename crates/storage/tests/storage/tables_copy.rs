//! Table snapshots: point-in-time reads, atomic adoption and crash recovery. The `sim` crate tests them together with
//! the log.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::Disk as _;
use platform::fault::{Restart, SimDisk};
use storage::tables::Options;
use storage::tables::snapshot::{self, Rows, SnapshotWriter};
use storage::{Applied, Batch, Durability, Error, Tables};

const PATH: &str = "/tables/one.redb";
const OTHER: &str = "/tables/other.redb";

fn applied(index: u64) -> Applied {
    Applied { index, term: 1, meta: Bytes::new() }
}

fn value(number: u32) -> Bytes {
    Bytes::from(vec![7; 100 + usize::try_from(number % 50).unwrap_or(0)])
}

/// A file with 300 rows at position 10.
fn filled(disk: &SimDisk) -> Arc<Tables> {
    let tables =
        Tables::open(Arc::new(disk.clone()), Path::new(PATH), Options::default()).expect("a new file");
    let writes = (0..300u32).map(|key| (key.to_be_bytes().to_vec().into(), Some(value(key)))).collect();
    tables.store(Batch { writes, applied: applied(10) }, Durability::Checkpoint).expect("there is room");
    Arc::new(tables)
}

/// Builds a snapshot of `rows` that will replace `OTHER`, without adopting it.
fn copied(disk: &SimDisk, rows: &mut Rows) -> Result<Tables, Error> {
    let mut copy = SnapshotWriter::begin(Arc::new(disk.clone()), Path::new(OTHER), Options::default())?;
    loop {
        let page = rows.page(2000)?;
        if page.is_empty() {
            return copy.finish(rows.applied(), rows.totals());
        }
        copy.put(page)?;
    }
}

fn all(tables: &Tables) -> Vec<(Bytes, Bytes)> {
    tables.scan(&[], &[255; 8], usize::MAX).expect("it is readable")
}

#[test]
fn snapshot_is_unaffected_by_concurrent_stores() {
    let disk = SimDisk::new(1);
    let tables = filled(&disk);
    let before = all(&tables);
    let mut rows = Rows::of(&tables).expect("it is readable");
    let writes =
        vec![(Bytes::from_static(&[0, 0, 0, 1]), None), (Bytes::from_static(b"new"), Some(value(1)))];
    tables.store(Batch { writes, applied: applied(11) }, Durability::Checkpoint).expect("there is room");
    let copy = copied(&disk, &mut rows).expect("all of it was sent");
    assert_eq!((all(&copy), copy.applied().expect("it is readable")), (before, applied(10)));
    assert!(copy.scrub().expect("it is readable").damage.is_empty());
}

#[test]
fn snapshot_with_a_missing_row_fails_to_finish() {
    let disk = SimDisk::new(1);
    let mut rows = Rows::of(&filled(&disk)).expect("it is readable");
    let lost = rows.page(2000).expect("it is readable");
    assert!(!lost.is_empty());
    let refused = copied(&disk, &mut rows).expect_err("a page is missing");
    assert!(matches!(refused, Error::CorruptTable { .. }), "{refused}");
}

/// The process stops after the log is compacted up to the snapshot, but before the snapshot is adopted.
#[test]
pub(crate) fn interrupted_snapshot_adoption_is_completed_on_open() {
    let disk = SimDisk::new(1);
    let tables = filled(&disk);
    let own = Tables::open(Arc::new(disk.clone()), Path::new(OTHER), Options::default()).expect("a new file");
    let copy = copied(&disk, &mut Rows::of(&tables).expect("it is readable")).expect("all was sent");
    drop((own, copy));
    disk.halt();
    disk.restart(Restart::PowerCut);
    let open = || snapshot::open(Arc::new(disk.clone()), Path::new(OTHER), 10, Options::default());
    let other = open().expect("the snapshot is complete");
    assert_eq!(other.applied().expect("it is readable"), applied(10));
    assert_eq!(all(&other).len(), 300);
    drop(other);
    disk.halt();
    disk.restart(Restart::PowerCut);
    assert_eq!(open().expect("it has its place").applied().expect("it is readable"), applied(10));
}

#[test]
fn corrupt_file_is_replaced_only_by_the_snapshot_at_the_compaction_point() {
    let disk = SimDisk::new(1);
    let open =
        |compacted| snapshot::open(Arc::new(disk.clone()), Path::new(OTHER), compacted, Options::default());
    drop(SnapshotWriter::begin(Arc::new(disk.clone()), Path::new(OTHER), Options::default()).expect("room"));
    drop(disk.open(Path::new(OTHER), platform::Mode::Create).expect("an empty file is a damaged one"));
    assert!(open(0).expect_err("the snapshot is incomplete").is_damage());
    drop(copied(&disk, &mut Rows::of(&filled(&disk)).expect("it is readable")).expect("all was sent"));
    assert!(open(5).expect_err("the log does not know the snapshot").is_damage());
    assert_eq!(all(&open(10).expect("the snapshot is complete")).len(), 300);
}

#[test]
fn snapshot_unknown_to_the_log_is_discarded() {
    let disk = SimDisk::new(1);
    let tables = filled(&disk);
    drop(copied(&disk, &mut Rows::of(&tables).expect("it is readable")).expect("all was sent"));
    let open =
        |compacted| snapshot::open(Arc::new(disk.clone()), Path::new(OTHER), compacted, Options::default());
    assert_eq!(open(0).expect("it opens").applied().expect("it is readable").index, 0);
    // The snapshot is now gone, so a log that depends on it cannot be served.
    assert_eq!(open(10).expect("it opens").applied().expect("it is readable").index, 0);
}

#[test]
fn partial_snapshot_is_never_adopted() {
    let disk = SimDisk::new(1);
    let mut rows = Rows::of(&filled(&disk)).expect("it is readable");
    let mut copy =
        SnapshotWriter::begin(Arc::new(disk.clone()), Path::new(OTHER), Options::default()).expect("room");
    copy.put(rows.page(2000).expect("it is readable")).expect("there is room");
    drop(copy);
    disk.halt();
    disk.restart(Restart::PowerCut);
    let open =
        |compacted| snapshot::open(Arc::new(disk.clone()), Path::new(OTHER), compacted, Options::default());
    let refused = open(10).expect_err("what the log counts on is not there");
    assert!(matches!(refused, Error::CorruptTable { .. }), "{refused}");
}

#[test]
fn large_snapshot_is_synced_in_chunks_but_valid_only_when_complete() {
    let disk = SimDisk::new(1);
    let mut copy =
        SnapshotWriter::begin(Arc::new(disk.clone()), Path::new(OTHER), Options::default()).expect("room");
    for key in 0..6u8 {
        copy.put(vec![(Bytes::from(vec![key]), Bytes::from(vec![key; 1 << 20]))]).expect("there is room");
    }
    drop(copy);
    disk.halt();
    disk.restart(Restart::PowerCut);
    let half =
        Tables::open(Arc::new(disk.clone()), &Path::new(OTHER).with_extension("copy"), Options::default());
    let half = half.expect("what was durable is sound");
    assert!(!all(&half).is_empty(), "some of it was durable");
    drop(half);
    let refused = snapshot::open(Arc::new(disk.clone()), Path::new(OTHER), 10, Options::default());
    let refused = refused.expect_err("what the log counts on is not there");
    assert!(matches!(refused, Error::CorruptTable { .. }), "{refused}");
}

/// A chunk of about 1 MB: short rows and one long row.
fn part(number: u8) -> Vec<(Bytes, Bytes)> {
    let value = |row| Bytes::from(vec![row; if row == 100 { 100_000 } else { 3_900 }]);
    (0..=u8::MAX).map(|row| (Bytes::from(vec![number, row]), value(row))).collect()
}

#[test]
fn chunk_of_hundreds_of_pages_takes_one_sync_and_few_writes() {
    let disk = SimDisk::new(1);
    let mut copy =
        SnapshotWriter::begin(Arc::new(disk.clone()), Path::new(OTHER), Options::default()).expect("room");
    (0..9).for_each(|number| copy.put(part(number)).expect("there is room"));
    let before = disk.counters();
    copy.put(part(9)).expect("there is room");
    let (syncs, writes) = (disk.counters().syncs - before.syncs, disk.counters().writes - before.writes);
    assert!(syncs == 1 && writes <= 16, "{syncs} syncs, {writes} writes");
}

#[test]
fn duplicate_rows_are_rejected() {
    let mut copy =
        SnapshotWriter::begin(Arc::new(SimDisk::new(1)), Path::new(OTHER), Options::default()).expect("room");
    copy.put(part(1)).expect("there is room");
    assert!(matches!(copy.put(part(1)), Err(Error::CorruptTable { .. })));
}

#[test]
fn power_cut_at_any_io_leaves_a_snapshot_complete_or_harmless() {
    let source = filled(&SimDisk::new(1));
    let writes = (1..3).flat_map(part).map(|(key, value)| (key, Some(value))).collect();
    source.store(Batch { writes, applied: applied(10) }, Durability::Checkpoint).expect("there is room");
    let is_finished = |io: &u64| {
        let disk = SimDisk::new(*io);
        disk.crash_at_io(*io);
        let copy = copied(&disk, &mut Rows::of(&source).expect("it is readable"));
        disk.halt();
        let (compacted, rows) = copy.map_or((0, Vec::new()), |_| (10, all(&source)));
        disk.restart(Restart::PowerCut);
        let opened = snapshot::open(Arc::new(disk), Path::new(OTHER), compacted, Options::default());
        assert!(all(&opened.expect("it opens")) == rows, "after I/O {io}");
        compacted > 0
    };
    assert!((1..1_000).find(is_finished) > Some(20));
}

#[test]
fn missing_file_that_the_log_depends_on_is_named_in_the_error() {
    let disk = SimDisk::new(1);
    let open =
        |compacted| snapshot::open(Arc::new(disk.clone()), Path::new(PATH), compacted, Options::default());
    let missed = open(10).expect_err("the log begins after 10");
    assert!(matches!(&missed, Error::Missing { .. }) && missed.to_string().contains(PATH), "{missed}");
    assert!(!disk.exists(Path::new(PATH)).expect("a working disk"), "nothing is made in its place");
    open(0).expect("the log still has everything");
}

#[test]
fn file_moved_aside_survives_under_one_of_its_two_names() {
    let (path, damaged_path) = (Path::new(PATH), Path::new(OTHER));
    for (io, seed) in (0..4).flat_map(|io| (0..8).map(move |seed| (io, seed))) {
        let disk = SimDisk::new(seed);
        drop(filled(&disk));
        disk.restart(Restart::PowerCut);
        let rows = disk.contents(path).expect("a file");
        disk.crash_at_io(disk.counters().ios + io);
        let is_done = snapshot::move_aside(&disk, path, damaged_path).is_ok();
        disk.restart(Restart::PowerCut);
        assert!(!is_done || disk.contents(path).is_none(), "I/O {io}, seed {seed}: they are back");
        snapshot::move_aside(&disk, path, damaged_path).expect("the second attempt");
        assert!(
            disk.contents(path).is_none() && disk.contents(damaged_path) == Some(rows),
            "I/O {io}, seed {seed}"
        );
    }
}

#[test]
fn chunk_corrupted_in_transit_is_detected_before_the_snapshot_ends() {
    let disk = SimDisk::new(1);
    let tables = filled(&disk);
    let writes = (0..3_u8).map(|key| (vec![0, key].into(), Some(vec![key; 1 << 20].into()))).collect();
    tables.store(Batch { writes, applied: applied(11) }, Durability::Checkpoint).expect("room");
    let mut rows = Rows::of(&tables).expect("they can be read");
    let mut copy = SnapshotWriter::begin(Arc::new(disk), Path::new(OTHER), Options::default()).expect("room");
    for is_changed in [false, true] {
        let mut part = rows.page(1 << 20).expect("they can be read");
        if is_changed {
            part[0].1 = vec![9; part[0].1.len()].into();
        }
        copy.put(part).expect("room");
        assert_eq!(copy.check(rows.digest_so_far()).is_err(), is_changed);
    }
}

#[test]
fn full_read_detects_rows_hidden_by_a_corrupt_page_count() {
    let disk = SimDisk::new(1);
    drop(filled(&disk));
    let bytes = disk.contents(Path::new(PATH)).expect("it is there");
    // A leaf of redb begins with 1, and has the number of its rows in its third byte.
    let mut pages = (0..).step_by(4096).zip(bytes.chunks(4096));
    let (at, leaf) = pages.find(|(_, page)| page[0] == 1 && page[2] > 8).expect("a leaf with rows");
    let file = disk.open(Path::new(PATH), platform::Mode::ReadWrite).expect("it is there");
    file.write_at(&[0], at + 2).expect("it can be written");
    let options = Options { verify_bytes_max: 0, ..Options::default() };
    let tables = Tables::open(Arc::new(disk.clone()), Path::new(PATH), options).expect("nothing is verified");
    let mut rows = Rows::of(&Arc::new(tables)).expect("its facts are whole");
    let end =
        (0..100).map(|_| rows.page(2000)).find(|page| !page.as_ref().is_ok_and(|page| !page.is_empty()));
    assert!(matches!(&end, Some(Err(error)) if error.is_damage()), "{} rows are missing: {end:?}", leaf[2]);
}

/// Tables that keep no pages in memory, with a bad sector under the row 151.
fn with_a_bad_sector(disk: &SimDisk) -> Arc<Tables> {
    const TEXT: &[u8] = b"on a bad sector";
    let writes = vec![(Bytes::from_static(&[0, 0, 0, 151]), Some(Bytes::from_static(TEXT)))];
    filled(disk)
        .store(Batch { writes, applied: applied(11) }, Durability::Checkpoint)
        .expect("there is room");
    let bytes = disk.contents(Path::new(PATH)).expect("it is there");
    for (at, _) in (0_u64..).zip(bytes.windows(TEXT.len())).filter(|(_, there)| *there == TEXT) {
        assert!(disk.fail_reads(Path::new(PATH), at..at + 1));
    }
    let options = Options { verify_bytes_max: 0, cache_bytes: 0, ..Options::default() };
    Arc::new(Tables::open(Arc::new(disk.clone()), Path::new(PATH), options).expect("nothing is verified"))
}

#[test]
fn bad_sector_during_a_snapshot_is_corruption_but_leaves_other_rows_readable() {
    let disk = SimDisk::new(1);
    let tables = with_a_bad_sector(&disk);
    let mut rows = Rows::of(&tables).expect("its facts are whole");
    assert!(rows.page(1 << 20).expect_err("one row cannot be read").is_damage());
    drop(rows);
    assert_eq!(tables.get(&[0; 4]).expect("it is on another page"), Some(value(0)));
    for who in ["the first", "the next"] {
        assert!(tables.get(&[0, 0, 0, 151]).expect_err(who).is_damage(), "{who}");
    }
    drop(tables);
    let opened = Tables::open(Arc::new(disk.clone()), Path::new(PATH), Options::default());
    assert!(opened.expect_err("a small file is verified").is_damage());
}

#[test]
fn unreadable_disk_is_not_reported_as_file_corruption() {
    let disk = SimDisk::new(1);
    let tables = with_a_bad_sector(&disk);
    assert!(disk.fail_reads(Path::new(PATH), 0..u64::MAX));
    for who in ["the first", "the next"] {
        assert!(!tables.get(&[0; 4]).expect_err(who).is_damage(), "{who}");
    }
}

#[test]
fn moved_file_is_reported_missing_by_name_however_it_was_created() {
    let disk = SimDisk::new(1);
    let created = filled(&disk);
    let received = copied(&disk, &mut Rows::of(&created).unwrap()).unwrap();
    received.check_named().expect("a start would adopt it");
    snapshot::adopt(&disk, Path::new(OTHER)).unwrap();
    for (tables, name) in [(&*created, Path::new(PATH)), (&received, Path::new(OTHER))] {
        tables.check_named().unwrap();
        disk.rename(name, &name.with_extension("old")).unwrap();
        assert!(matches!(tables.check_named(), Err(Error::Missing { path, .. }) if path == name));
    }
}
