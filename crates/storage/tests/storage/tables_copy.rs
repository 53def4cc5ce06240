//! Copies of table files: one moment of rows, whole or not at all, and what a stop leaves.
//!
//! Not here: the log that says which file counts; crate `sim` joins the two.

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

/// A copy of those rows for the place of `OTHER`, not adopted yet.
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
fn a_copy_has_the_rows_of_one_moment_whatever_is_stored_meanwhile() {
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
fn a_copy_that_lacks_a_row_is_not_finished() {
    let disk = SimDisk::new(1);
    let mut rows = Rows::of(&filled(&disk)).expect("it is readable");
    let lost = rows.page(2000).expect("it is readable");
    assert!(!lost.is_empty());
    let refused = copied(&disk, &mut rows).expect_err("a page is missing");
    assert!(matches!(refused, Error::CorruptTable { .. }), "{refused}");
}

/// The process stops after the log has let go of everything up to the copy, and before the copy took
/// its place.
#[test]
pub(crate) fn a_stop_before_the_copy_takes_its_place_is_made_up_for() {
    let disk = SimDisk::new(1);
    let tables = filled(&disk);
    let own = Tables::open(Arc::new(disk.clone()), Path::new(OTHER), Options::default()).expect("a new file");
    let copy = copied(&disk, &mut Rows::of(&tables).expect("it is readable")).expect("all was sent");
    drop((own, copy));
    disk.halt();
    disk.restart(Restart::PowerCut);
    let open = || snapshot::open(Arc::new(disk.clone()), Path::new(OTHER), 10, Options::default());
    let other = open().expect("the copy is whole");
    assert_eq!(other.applied().expect("it is readable"), applied(10));
    assert_eq!(all(&other).len(), 300);
    drop(other);
    disk.halt();
    disk.restart(Restart::PowerCut);
    assert_eq!(open().expect("it has its place").applied().expect("it is readable"), applied(10));
}

#[test]
fn a_damaged_file_gives_way_only_to_the_copy_that_the_log_goes_on_from() {
    let disk = SimDisk::new(1);
    let open =
        |compacted| snapshot::open(Arc::new(disk.clone()), Path::new(OTHER), compacted, Options::default());
    drop(SnapshotWriter::begin(Arc::new(disk.clone()), Path::new(OTHER), Options::default()).expect("room"));
    drop(disk.open(Path::new(OTHER), platform::Mode::Create).expect("an empty file is a damaged one"));
    assert!(open(0).expect_err("the copy is half-made").is_damage());
    drop(copied(&disk, &mut Rows::of(&filled(&disk)).expect("it is readable")).expect("all was sent"));
    assert!(open(5).expect_err("the log does not know the copy").is_damage());
    assert_eq!(all(&open(10).expect("the copy is whole")).len(), 300);
}

#[test]
fn a_copy_that_the_log_does_not_know_is_thrown_away() {
    let disk = SimDisk::new(1);
    let tables = filled(&disk);
    drop(copied(&disk, &mut Rows::of(&tables).expect("it is readable")).expect("all was sent"));
    let open =
        |compacted| snapshot::open(Arc::new(disk.clone()), Path::new(OTHER), compacted, Options::default());
    assert_eq!(open(0).expect("it opens").applied().expect("it is readable").index, 0);
    // And now there is none: a log that counts on one cannot be served.
    assert_eq!(open(10).expect("it opens").applied().expect("it is readable").index, 0);
}

#[test]
fn a_half_made_copy_never_takes_a_place() {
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
fn a_large_copy_is_durable_in_parts_and_none_of_them_counts_alone() {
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

/// Of about 1 MB: short rows, and a long one among them.
fn part(number: u8) -> Vec<(Bytes, Bytes)> {
    let value = |row| Bytes::from(vec![row; if row == 100 { 100_000 } else { 3_900 }]);
    (0..=u8::MAX).map(|row| (Bytes::from(vec![number, row]), value(row))).collect()
}

#[test]
fn a_part_of_hundreds_of_pages_takes_one_sync_and_few_writes() {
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
fn rows_that_come_twice_are_refused() {
    let mut copy =
        SnapshotWriter::begin(Arc::new(SimDisk::new(1)), Path::new(OTHER), Options::default()).expect("room");
    copy.put(part(1)).expect("there is room");
    assert!(matches!(copy.put(part(1)), Err(Error::CorruptTable { .. })));
}

#[test]
fn wherever_the_power_fails_a_copy_is_whole_or_in_nobodys_way() {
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
fn a_file_that_the_log_relies_on_is_missed_by_name() {
    let disk = SimDisk::new(1);
    let open =
        |compacted| snapshot::open(Arc::new(disk.clone()), Path::new(PATH), compacted, Options::default());
    let missed = open(10).expect_err("the log begins after 10");
    assert!(matches!(&missed, Error::Missing { .. }) && missed.to_string().contains(PATH), "{missed}");
    assert!(!disk.exists(Path::new(PATH)).expect("a disk that answers"), "nothing is made in its place");
    open(0).expect("the log still has everything");
}

#[test]
fn rows_that_are_put_aside_are_kept_under_one_name_or_the_other() {
    let (path, aside) = (Path::new(PATH), Path::new(OTHER));
    for (io, seed) in (0..4).flat_map(|io| (0..8).map(move |seed| (io, seed))) {
        let disk = SimDisk::new(seed);
        drop(filled(&disk));
        disk.restart(Restart::PowerCut);
        let rows = disk.contents(path).expect("a file");
        disk.crash_at_io(disk.counters().ios + io);
        let is_done = snapshot::put_aside(&disk, path, aside).is_ok();
        disk.restart(Restart::PowerCut);
        assert!(!is_done || disk.contents(path).is_none(), "I/O {io}, seed {seed}: they are back");
        snapshot::put_aside(&disk, path, aside).expect("the second attempt");
        assert!(disk.contents(path).is_none() && disk.contents(aside) == Some(rows), "I/O {io}, seed {seed}");
    }
}

#[test]
fn a_part_that_was_changed_on_its_way_is_noticed_before_the_copy_ends() {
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
fn rows_that_a_page_has_stopped_counting_are_missed_by_whoever_reads_all() {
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
fn a_bad_sector_is_damage_and_one_that_a_copy_meets_leaves_the_other_rows() {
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
fn a_disk_that_reads_nothing_has_damaged_no_file() {
    let disk = SimDisk::new(1);
    let tables = with_a_bad_sector(&disk);
    assert!(disk.fail_reads(Path::new(PATH), 0..u64::MAX));
    for who in ["the first", "the next"] {
        assert!(!tables.get(&[0; 4]).expect_err(who).is_damage(), "{who}");
    }
}

#[test]
fn a_file_that_is_moved_away_is_missed_by_its_own_name_however_it_came_to_be() {
    let disk = SimDisk::new(1);
    let made = filled(&disk);
    let brought = copied(&disk, &mut Rows::of(&made).unwrap()).unwrap();
    brought.check_named().expect("a start would adopt it");
    snapshot::adopt(&disk, Path::new(OTHER)).unwrap();
    for (tables, name) in [(&*made, Path::new(PATH)), (&brought, Path::new(OTHER))] {
        tables.check_named().unwrap();
        disk.rename(name, &name.with_extension("old")).unwrap();
        assert!(matches!(tables.check_named(), Err(Error::Missing { path, .. }) if path == name));
    }
}
