//! Erasing the WAL and rewriting a table file, with a crash at every I/O.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::Disk as _;
use platform::fault::{Restart, SimDisk};
use storage::log::{Record, Wal};
use storage::tables::Rewritten;
use storage::tables::snapshot::Rows;
use storage::{Applied, Batch, Durability, GroupKey, Tables};

const DIR: &str = "/data";
const SECRET: &[u8] = b"secret";

fn holds_secret(disk: &SimDisk) -> bool {
    let mut files = disk.list(Path::new(DIR)).unwrap().into_iter().filter_map(|it| disk.contents(&it));
    files.any(|bytes| bytes.windows(SECRET.len()).any(|it| it == SECRET))
}

/// Cuts the power at each I/O of `erase` in turn. It must leave what `read` returns, and succeed when repeated.
fn survives_crashes<S, T: PartialEq + std::fmt::Debug>(
    before: &SimDisk,
    open: impl Fn(&SimDisk) -> (S, T),
    erase: impl Fn(S) -> bool,
) {
    assert!(holds_secret(before));
    let expected = open(&before.fork(0)).1;
    for io in 1.. {
        let disk = before.fork(io);
        let (store, _) = open(&disk);
        disk.crash_at_io(disk.counters().ios + io);
        erase(store);
        let has_crashed = disk.is_halted();
        disk.restart(Restart::PowerCut);
        let (store, found) = open(&disk);
        assert_eq!(found, expected, "after a crash at I/O {io}");
        assert!((!has_crashed || erase(store)) && !holds_secret(&disk), "after a crash at I/O {io}");
        if !has_crashed {
            return assert!(io > 5);
        }
    }
}

#[test]
fn the_wal_loses_its_compacted_entries_and_keeps_more_live_ones_than_a_segment_holds() {
    let open = |disk: &SimDisk| {
        let options = storage::log::Options::small();
        let (wal, recovered) = Wal::open(Arc::new(disk.clone()), Path::new(DIR), options).unwrap();
        (wal, Vec::from_iter(recovered.groups.into_values().map(|it| (it.compacted, it.entries))))
    };
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk);
    let [erased, kept] = [1, 2].map(|partition| GroupKey { partition, lineage: 1, replica: 1 });
    wal.append(&[Record::Opened { group: erased }, Record::Opened { group: kept }]).unwrap();
    for first in 1..=40 {
        let entry = |group, bytes: Vec<u8>| Record::Entries { group, first, entries: vec![bytes.into()] };
        wal.append(&[entry(erased, SECRET.to_vec()), entry(kept, vec![7; 1_000])]).unwrap();
    }
    wal.append(&[Record::Compacted { group: erased, upto: 40 }]).unwrap();
    wal.close().unwrap();

    survives_crashes(&disk, open, |mut wal| wal.erase().is_ok_and(|is_done| is_done));
}

#[test]
fn a_rewritten_table_file_has_its_rows_and_position_but_no_removed_row() {
    let open = |disk: &SimDisk| {
        let path = Path::new(DIR).join("one.redb");
        let tables =
            Tables::open(Arc::new(disk.clone()), &path, storage::tables::Options::default()).unwrap();
        let contents = (tables.scan(&[], &[255], usize::MAX).unwrap(), tables.applied().unwrap());
        (Arc::new(tables), contents)
    };
    let disk = SimDisk::new(1);
    let (tables, _) = open(&disk);
    let secret = Bytes::from(SECRET.repeat(20_000));
    for (index, key, value) in
        [(1, "a", Some(secret)), (2, "b", Some(vec![7; 200_000].into())), (3, "a", None)]
    {
        let applied = Applied { index, term: 1, meta: "timeline".into() };
        tables.store(Batch { writes: vec![(key.into(), value)], applied }, Durability::Checkpoint).unwrap();
    }
    drop(tables);

    survives_crashes(&disk, open, |tables| {
        Rows::of(&tables).and_then(Rewritten::of).and_then(Rewritten::adopt).is_ok()
    });
}
