//! Table files under corruption and crashes.
//!
//! A bit flip must be harmless or cause an error that names the file. A crash at any I/O must leave the last checkpoint
//! or a later one, with matching rows and position.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use platform::Disk;
use platform::fault::{Restart, SimDisk};
use storage::tables::Options;
use storage::testing::tables::batch;
use storage::{Applied, Batch, Durability, Error, Tables};

const PATH: &str = "/data/tables/1.redb";

fn open(disk: &SimDisk) -> Result<Tables, Error> {
    Tables::open(Arc::new(disk.clone()) as Arc<dyn Disk>, Path::new(PATH), Options::default())
}

fn rows(tables: &Tables) -> Result<Vec<(Bytes, Bytes)>, Error> {
    tables.scan(b"", b"~", 1000)
}

/// Batch `number` writes its own row and a shared one, and removes the row of batch `number - 2`.
fn numbered(number: u64) -> Batch {
    let text = format!("value {number} {}", "x".repeat(20));
    let gone = format!("row{:03}", number.saturating_sub(2));
    batch(number, &[(&format!("row{number:03}"), Some(&text)), ("last", Some(&text)), (&gone, None)])
}

fn checkpoint_of(number: u64) -> Durability {
    if number % 4 == 3 { Durability::Checkpoint } else { Durability::Buffered }
}

/// Stores batches until the end or the first error, and returns the last acknowledged checkpoint.
fn run(disk: &SimDisk, last: u64) -> u64 {
    let mut promised = 0;
    let Ok(tables) = open(disk) else { return promised };
    for number in 1..=last {
        if tables.store(numbered(number), checkpoint_of(number)).is_err() {
            break;
        }
        if checkpoint_of(number) == Durability::Checkpoint {
            promised = number;
        }
    }
    promised
}

/// The expected rows after applying all batches up to `index`.
fn expected(index: u64) -> Vec<(Bytes, Bytes)> {
    let disk = SimDisk::new(1);
    let tables = open(&disk).unwrap();
    for number in 1..=index {
        tables.store(numbered(number), Durability::Buffered).unwrap();
    }
    rows(&tables).unwrap()
}

#[test]
pub(crate) fn crash_at_any_io_leaves_rows_consistent_with_their_position() {
    let last = 12;
    let baseline = SimDisk::new(1);
    run(&baseline, last);
    let ios = baseline.counters().ios;
    let truth: Vec<_> = (0..=last).map(expected).collect();
    for io in 0..ios {
        for how in [Restart::PowerCut, Restart::ProcessKilled] {
            let disk = SimDisk::new(io * 7 + 1);
            disk.crash_at_io(io);
            let promised = run(&disk, last);
            disk.restart(how);
            let tables = open(&disk).unwrap_or_else(|error| panic!("{how:?} at I/O {io} of {ios}: {error}"));
            let Applied { index, .. } = tables.applied().unwrap();
            assert!(index >= promised, "{how:?} at I/O {io}: {promised} was promised, {index} is there");
            let found = rows(&tables).unwrap();
            assert_eq!(found, truth[usize::try_from(index).unwrap()], "{how:?} at I/O {io}: rows of {index}");
            assert_eq!(tables.scrub().unwrap().damage, Vec::<String>::new());
        }
    }
}

/// A task hub has a file for each of up to 1,024 partitions, and its creator waits for all of them.
#[test]
pub(crate) fn file_creation_is_atomic_and_takes_one_sync() {
    let baseline = SimDisk::new(1);
    let tables = open(&baseline).unwrap();
    assert_eq!(tables.syncs(), 1);
    let ios = baseline.counters().ios;
    tables.store(numbered(1), Durability::Checkpoint).unwrap();
    assert!(tables.syncs() > 1, "a checkpoint is synced");
    for io in 0..=ios {
        let disk = SimDisk::new(io + 1);
        disk.crash_at_io(io);
        drop(open(&disk));
        disk.restart(Restart::PowerCut);
        let tables = open(&disk).unwrap_or_else(|error| panic!("at I/O {io} of {ios}: {error}"));
        assert_eq!(rows(&tables).unwrap(), []);
    }
}

#[test]
fn file_swapped_in_for_another_is_rejected() {
    let (disk, other) = (SimDisk::new(1), Path::new("/data/tables/2.redb"));
    run(&disk, 3);
    disk.rename(Path::new(PATH), other).unwrap();
    let refused = Tables::open(Arc::new(disk), other, Options::default()).unwrap_err();
    assert!(refused.is_damage() && refused.to_string().ends_with("the rows of 1"), "{refused}");
}

#[test]
fn a_flipped_bit_is_an_error_or_changes_nothing() {
    let disk = SimDisk::new(2);
    run(&disk, 11);
    let truth = expected(11);
    let bytes = disk.contents(Path::new(PATH)).unwrap();
    // Samples the non-zero bytes densely and the zeros sparsely.
    let interesting = |at: &usize| bytes[*at] != 0 || at.is_multiple_of(997);
    let (mut refused, mut harmless) = (0, 0);
    for at in (0..bytes.len()).filter(interesting).step_by(23) {
        let disk = disk.fork(1);
        assert!(disk.flip_bit(Path::new(PATH), u64::try_from(at).unwrap(), u8::try_from(at % 8).unwrap()));
        let outcome =
            open(&disk).and_then(|tables| Ok((rows(&tables)?, tables.applied()?.index, tables.scrub()?)));
        match outcome {
            Ok((found, index, report)) => {
                // An older checkpoint is acceptable, because the log replays the rest.
                let truth = if index == 11 { truth.clone() } else { expected(index) };
                assert_eq!(found, truth, "byte {at}: never wrong bytes");
                assert_eq!(report.damage, Vec::<String>::new(), "byte {at}");
                harmless += 1;
            }
            Err(error) => {
                assert!(error.to_string().contains(PATH), "byte {at}: {error} names the file");
                refused += 1;
            }
        }
    }
    assert!(refused > 20 && harmless > 20, "{refused} refused, {harmless} harmless");
}

#[test]
fn corruption_of_an_open_table_never_returns_wrong_data() {
    let disk = SimDisk::new(3);
    let options = Options { cache_bytes: 0, ..Options::default() };
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let tables = Tables::open(shared, Path::new(PATH), options).unwrap();
    for number in 1..=40 {
        tables.store(numbered(number), Durability::Checkpoint).unwrap();
    }
    let value = tables.get(b"row040").unwrap().unwrap();
    let bytes = disk.contents(Path::new(PATH)).unwrap();
    let places: Vec<_> =
        bytes.windows(value.len()).enumerate().filter(|(_, window)| *window == &value[..]).collect();
    assert!(!places.is_empty());
    for (at, _) in &places {
        disk.flip_bit(Path::new(PATH), u64::try_from(at + 3).unwrap(), 1);
    }
    let found = tables.get(b"row040");
    assert!(
        matches!(&found, Err(Error::CorruptTable { key: Some(key), .. }) if key == "726f77303430"),
        "the key is named: {found:?}"
    );
    assert!(tables.scrub().unwrap().damage.iter().any(|damage| damage.contains("726f77303430")));
    assert!(tables.get(b"row039").unwrap().is_some(), "other rows can still be read");
}

#[test]
fn corrupt_key_in_an_open_table_hides_no_row() {
    const ROWS: usize = 300;
    let (disk, path) = (SimDisk::new(3), Path::new(PATH));
    let options = Options { cache_bytes: 0, ..Options::default() };
    let tables = Tables::open(Arc::new(disk.clone()), path, options).unwrap();
    let keys: Vec<String> = (0..ROWS).map(|number| format!("row{number:03}")).collect();
    let value = "x".repeat(100);
    let rows: Vec<_> = keys.iter().map(|key| (&key[..], Some(&value[..]))).collect();
    tables.store(batch(1, &rows), Durability::Checkpoint).unwrap();
    let bytes = disk.contents(path).unwrap();
    let places = (0_u64..).zip(bytes.windows(3)).filter(|(_, there)| *there == b"row").map(|(at, _)| at);
    let mut noticed = 0;
    for (at, (byte, bit)) in
        places.zip([(3, 0), (4, 1), (4, 2), (5, 0), (0, 1), (0, 2), (4, 0)].into_iter().cycle())
    {
        disk.flip_bit(path, at + byte, bit);
        for key in keys.iter().map(String::as_bytes) {
            let found = tables.get(key).inspect_err(|_| noticed += 1);
            assert!(!matches!(found, Ok(None)), "byte {at} hides {}", key.escape_ascii());
        }
        for some in keys.chunks(30) {
            let found = tables.scan(some[0].as_bytes(), format!("{}!", some[29]).as_bytes(), ROWS);
            assert!(
                found.is_err() || found.is_ok_and(|rows| rows.len() == 30),
                "byte {at}, from {}",
                some[0]
            );
        }
        disk.flip_bit(path, at + byte, bit);
    }
    assert!(noticed >= ROWS, "{noticed}");
}

#[test]
fn incremental_scrub_finds_corruption_in_any_row_without_poisoning_the_tables() {
    let (disk, path) = (SimDisk::new(3), Path::new(PATH));
    let options = Options { cache_bytes: 0, ..Options::default() };
    let tables = Tables::open(Arc::new(disk.clone()), path, options).unwrap();
    let keys: Vec<String> = (0..60).map(|number| format!("row{number:03}")).collect();
    let value = format!("value{}", "x".repeat(200));
    let rows: Vec<_> = keys.iter().map(|key| (&key[..], Some(&value[..]))).collect();
    tables.store(batch(1, &rows), Durability::Checkpoint).unwrap();
    let steps = || -> Result<u32, Error> {
        let (mut from, mut steps) = (Vec::new(), 1);
        while let Some(next) = tables.scrub_from(&from, 1_000)? {
            (from, steps) = (next, steps + 1);
        }
        Ok(steps)
    };
    let is_found = |at: &u64| {
        assert!(disk.flip_bit(path, *at, 7));
        let found = steps().is_err_and(|error| error.is_damage());
        assert!(disk.flip_bit(path, *at, 7));
        assert_eq!(steps().unwrap(), 12, "five rows at a time, after byte {at}");
        found
    };
    let bytes = disk.contents(path).unwrap();
    let values = (0_u64..).zip(bytes.windows(5)).filter(|(_, there)| *there == b"value");
    assert!(values.map(|(at, _)| at).filter(is_found).count() >= keys.len());
    // A leaf page's type and the end offset of its first key; redb trusts both.
    let pages = (0_u64..).zip(&bytes).step_by(4096).filter(|(_, kind)| **kind == 1);
    assert!(pages.flat_map(|(at, _)| [at, at + 7]).filter(is_found).count() > 0);
}

#[test]
fn truncated_table_error_names_the_file_and_position() {
    let disk = SimDisk::new(4);
    run(&disk, 11);
    let whole = disk.contents(Path::new(PATH)).unwrap().len();
    for len in [0, 1, 100, 4096, whole / 2, whole - 1] {
        let disk = disk.fork(1);
        let file = disk.open(Path::new(PATH), platform::Mode::ReadWrite).unwrap();
        file.set_len(u64::try_from(len).unwrap()).unwrap();
        let error = open(&disk).and_then(|tables| tables.scrub()).unwrap_err();
        assert!(matches!(&error, Error::CorruptTable { .. }), "{len}: {error}");
        assert!(error.to_string().contains(PATH), "{len}: {error}");
    }
}

#[test]
fn store_fails_on_a_full_disk_and_succeeds_once_space_is_freed() {
    let disk = SimDisk::new(5);
    let tables = open(&disk).unwrap();
    tables.store(numbered(1), Durability::Checkpoint).unwrap();
    disk.set_capacity(Some(1 << 20));
    for durability in [Durability::Buffered, Durability::Checkpoint] {
        assert!(matches!(tables.store(numbered(2), durability), Err(Error::Full { .. })));
    }
    assert_eq!(tables.applied().unwrap().index, 1, "reads still work");
    disk.set_capacity(None);
    tables.store(numbered(2), Durability::Checkpoint).unwrap();
    assert_eq!(rows(&tables).unwrap(), expected(2));
}

/// Fills the disk at each write of a checkpoint in turn, and calls `then` with the write's number, the disk and the
/// tables.
fn for_each_full_write(then: impl Fn(u64, &SimDisk, Tables)) {
    for write in 0.. {
        let disk = SimDisk::new(write);
        let tables = open(&disk).unwrap();
        tables.store(numbered(1), Durability::Checkpoint).unwrap();
        disk.fill_after(write);
        let stored = tables.store(numbered(2), Durability::Checkpoint);
        if disk.is_about_to_fill() {
            stored.unwrap();
            assert!(write > 3, "a checkpoint takes some writes");
            return;
        }
        assert!(matches!(stored, Err(Error::Full { .. })), "write {write}: {stored:?}");
        then(write, &disk, tables);
    }
}

#[test]
fn disk_filling_during_a_checkpoint_loses_nothing_and_the_next_one_is_complete() {
    for_each_full_write(|write, disk, tables| {
        let is_whole = |tables: &Tables| {
            let index = tables.applied().unwrap().index;
            assert!(index == 1 || index == 2, "write {write}");
            assert_eq!(rows(tables).unwrap(), expected(index), "write {write}");
        };
        is_whole(&tables);
        let crashed = disk.fork(write);
        crashed.restart(Restart::PowerCut);
        is_whole(&open(&crashed).unwrap());
        tables.store(numbered(2), Durability::Checkpoint).unwrap();
        tables.store(numbered(3), Durability::Checkpoint).unwrap();
        drop(tables);
        disk.restart(Restart::PowerCut);
        let tables = open(disk).unwrap();
        assert_eq!(rows(&tables).unwrap(), expected(3), "write {write}");
        assert!(tables.scrub().unwrap().damage.is_empty(), "write {write}");
    });
}

#[test]
fn reads_succeed_while_the_disk_fills() {
    let disk = SimDisk::new(6);
    // Nothing is held in memory: each read needs the file.
    let options = Options { cache_bytes: 0, ..Options::default() };
    let tables = Tables::open(Arc::new(disk.clone()), Path::new(PATH), options).unwrap();
    tables.store(numbered(1), Durability::Checkpoint).unwrap();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            while !is_over.load(Ordering::Acquire) {
                assert!(tables.get(b"last").unwrap().is_some());
            }
        });
        for number in 2..200 {
            disk.fill_after(number % 5);
            while let Err(error) = tables.store(numbered(number), Durability::Checkpoint) {
                assert!(matches!(error, Error::Full { .. }), "{error}");
            }
        }
        is_over.store(true, Ordering::Release);
        reader.join().expect("every read is answered");
    });
}

#[test]
fn closing_an_idle_file_on_a_full_disk_leaves_it_usable() {
    let disk = SimDisk::new(7);
    let tables = open(&disk).unwrap();
    tables.store(numbered(1), Durability::Checkpoint).unwrap();
    tables.rest().unwrap();
    disk.fill_after(0);
    tables.rest().unwrap();
    assert!(!disk.is_about_to_fill(), "it has written something");
    assert_eq!(rows(&tables).unwrap(), expected(1));
    tables.store(numbered(2), Durability::Checkpoint).unwrap();
    assert_eq!(rows(&tables).unwrap(), expected(2));
}

#[test]
fn failed_sync_poisons_the_tables_and_preserves_the_last_checkpoint() {
    for seed in 0..40 {
        let disk = SimDisk::new(seed);
        let tables = open(&disk).unwrap();
        tables.store(numbered(1), Durability::Checkpoint).unwrap();
        disk.fail_syncs(1);
        tables.store(numbered(2), Durability::Checkpoint).unwrap_err();
        assert!(matches!(tables.get(b"row001"), Err(Error::Poisoned { .. })));
        assert!(matches!(tables.store(numbered(2), Durability::Buffered), Err(Error::Poisoned { .. })));
        drop(tables);
        disk.restart(Restart::PowerCut);
        let tables = open(&disk).unwrap();
        let index = tables.applied().unwrap().index;
        assert!(index == 1 || index == 2, "seed {seed}");
        assert_eq!(rows(&tables).unwrap(), expected(index), "seed {seed}");
    }
}
