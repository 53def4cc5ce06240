//! Long rows, which are split to fit pages, and the bytes that a store writes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::fault::{Restart, SimDisk};
use storage::tables::Options;
use storage::tables::snapshot::{Rows, SnapshotWriter};
use storage::{Batch, Durability, Tables};

const PATH: &str = "/data/tables/1.redb";

/// The page cache is much smaller than any store here.
fn open(disk: &SimDisk) -> Tables {
    let options = Options { cache_bytes: 128 << 10, verify_bytes_max: 0, ..Options::default() };
    let tables = Tables::open(Arc::new(disk.clone()), Path::new(PATH), options).unwrap();
    tables.allow_split_rows();
    tables
}

fn batch(rows: impl IntoIterator<Item = (usize, Option<usize>)>, round: usize) -> Batch {
    let value = |key: usize, len: usize| {
        (0..len).map(|at| 1 + ((at / 7 + key + round) % 251).to_le_bytes()[0]).collect()
    };
    let write = |(key, len): (usize, Option<usize>)| {
        (Bytes::from(format!("{key:06}")), len.map(|len| value(key, len)))
    };
    Batch { writes: rows.into_iter().map(write).collect(), ..Batch::default() }
}

#[test]
fn long_rows_take_little_more_than_their_size_and_are_written_once() {
    for len in [5_000, 8_500, 11_000, 17_600, 20_500, 35_000, 66_000] {
        let (disk, rows) = (SimDisk::new(1), 1_500_000 / len);
        let tables = open(&disk);
        let store = |keys: std::ops::Range<usize>| {
            tables.store(batch(keys.map(|key| (key, Some(len))), 0), Durability::Checkpoint).unwrap();
            disk.counters()
        };
        // redb syncs when it doubles the file, which then has room for the second store.
        let (before, after) = (store(0..3 * rows), store(3 * rows..4 * rows));
        let written = usize::try_from(after.bytes_written - before.bytes_written).unwrap();
        assert!(written < rows * len * 13 / 10, "{written} bytes written for {rows} rows of {len}");
        assert!(after.writes - before.writes < 50, "adjacent pages share a write");
        let file = disk.contents(Path::new(PATH)).unwrap();
        let used = file.chunks(4096).filter(|page| **page != [0; 4096]).count() * 4096;
        assert!(used < 4 * rows * len * 13 / 10, "{used} bytes used for {} rows of {len}", 4 * rows);
    }
}

#[test]
fn split_rows_can_be_replaced_removed_and_copied() {
    let mut state = 1_u32;
    let mut draw = |below: usize| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        usize::try_from(state >> 12).unwrap() % below
    };
    let (disk, mut model) = (SimDisk::new(2), BTreeMap::new());
    for round in 0..30 {
        let rows = Vec::from_iter(
            (0..20).map(|_| (draw(25), [300, 5_000, 70_000].get(draw(4)).map(|max| draw(*max)))),
        );
        let batch = batch(rows, round);
        model.extend(batch.writes.clone());
        open(&disk).store(batch, Durability::Checkpoint).unwrap();
        disk.restart(Restart::PowerCut);
    }
    let tables = Arc::new(open(&disk));
    let wanted = Vec::from_iter(model.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))));
    assert!(model.iter().all(|(key, value)| tables.get(key).unwrap() == *value));
    assert!(tables.scan(b"", b"~", 99).unwrap() == wanted && tables.scrub().unwrap().damage.is_empty());

    // The totals do not depend on whether the receiver splits rows.
    for splits in [false, true] {
        let (mut rows, options) = (
            Rows::of(&tables).unwrap(),
            Options { splits_rows: Arc::new(splits.into()), ..Options::default() },
        );
        let mut copy = SnapshotWriter::begin(Arc::new(SimDisk::new(3)), Path::new(PATH), options).unwrap();
        copy.put(rows.page(usize::MAX).unwrap()).unwrap();
        assert!(copy.finish(rows.applied(), rows.totals()).unwrap().scan(b"", b"~", 99).unwrap() == wanted);
    }
}

#[test]
fn replaced_rows_leave_no_pieces() {
    let disk = SimDisk::new(4);
    let tables = open(&disk);
    for round in 0..60 {
        let (old, new) = (round * 20..round * 20 + 20, round * 20 + 20..round * 20 + 40);
        let rows =
            old.map(|key| (key, (key % 2 == 0).then_some(9))).chain(new.map(|key| (key, Some(21_000))));
        tables.store(batch(rows, round), Durability::Checkpoint).unwrap();
    }
    let file = disk.contents(Path::new(PATH)).unwrap();
    assert!(file.len() < 8 << 20, "{} bytes after 25 MB of replaced rows", file.len());
}

#[test]
fn a_damaged_piece_is_reported() {
    let disk = SimDisk::new(5);
    let stored = batch([(1, Some(21_000))], 0);
    let start = stored.writes[0].1.as_ref().unwrap().slice(..5_000);
    open(&disk).store(stored, Durability::Checkpoint).unwrap();
    let offset =
        disk.contents(Path::new(PATH)).unwrap().windows(start.len()).position(|it| it == start).unwrap();
    assert!(disk.flip_bit(Path::new(PATH), offset as u64 + 100, 3));
    let tables = open(&disk);
    assert_eq!(tables.scrub().unwrap().damage.len(), 1);
    assert!(tables.scrub_from(b"", usize::MAX).unwrap_err().is_damage());
    assert!(tables.get(b"000001").unwrap_err().is_damage());
}
