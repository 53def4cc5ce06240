//! Stores that mix packed runs with single writes, and the disk space that their rows take.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::fault::{Restart, SimDisk};
use storage::tables::Options;
use storage::{Batch, Durability, Error, Tables};

const PATH: &str = "/data/tables/1.redb";

type Writes = Vec<(Bytes, Option<Bytes>)>;

fn open(disk: &SimDisk) -> Result<Tables, Error> {
    Tables::open(Arc::new(disk.clone()), Path::new(PATH), Options::default())
}

fn store(tables: &Tables, writes: Writes) -> Result<(), Error> {
    tables.store(Batch { writes, ..Batch::default() }, Durability::Checkpoint)
}

fn key(number: usize) -> Bytes {
    Bytes::from(format!("{number:06}"))
}

fn puts(numbers: impl Iterator<Item = usize>) -> Writes {
    numbers.map(|number| (key(number), Some(Bytes::from(vec![7; 300])))).collect()
}

#[test]
fn keys_that_ascend_in_the_middle_of_the_table_fill_their_pages() {
    let disk = SimDisk::new(1);
    let tables = open(&disk).unwrap();
    for first in (0..2_000).step_by(200) {
        let mut writes = Writes::new();
        for start in [first, first + 10_000, first + 20_000] {
            writes.extend(puts(start..start + 200));
            // These grow with the next store.
            writes.extend((start + 200..start + 280).map(|number| (key(number), Some(Bytes::new()))));
        }
        store(&tables, writes).unwrap();
    }
    let file = disk.contents(Path::new(PATH)).unwrap();
    let written = file.chunks(4096).filter(|page| **page != [0; 4096]).count() * 4096;
    assert!(written < 6_000 * 390, "{written} bytes for 6,000 values of 300");
}

#[test]
fn any_batch_has_the_effect_of_its_writes_in_order() {
    let mut state = 1_u32;
    let mut draw = |below: usize| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        usize::try_from(state >> 12).unwrap() % below
    };
    for seed in 0..4 {
        let disk = SimDisk::new(seed);
        let (tables, mut model) = (open(&disk).unwrap(), BTreeMap::new());
        for round in 0..20_u8 {
            let mut writes = Writes::new();
            for _ in 0..4 {
                let (first, step, removals) = (draw(4_000), [0, 1, 1, 3, 40][draw(5)], draw(4).pow(2));
                for index in 0..draw(150) {
                    let len = if draw(60) == 0 { 3_900 + draw(400) } else { draw(900) };
                    let value = (draw(9) >= removals).then(|| Bytes::from(vec![round; len]));
                    writes.push((key(first + index * step), value));
                }
            }
            model.extend(writes.clone());
            store(&tables, writes).unwrap();
        }
        drop(tables);
        let tables = open(&disk).unwrap();
        for (key, value) in &model {
            assert_eq!(&tables.get(key).unwrap(), value, "seed {seed}, key {key:?}");
        }
        assert_eq!(tables.scrub().unwrap().damage, Vec::<String>::new(), "seed {seed}");
    }
}

#[test]
fn a_run_that_meets_a_full_disk_can_be_stored_again() {
    let mut refused = 0;
    for write in 0..30 {
        let disk = SimDisk::new(write);
        // Without a cache, the cursor itself writes pages.
        let options = Options { cache_bytes: 0, ..Options::default() };
        let tables = Tables::open(Arc::new(disk.clone()), Path::new(PATH), options).unwrap();
        store(&tables, puts([0, 999].into_iter())).unwrap();
        disk.fill_after(write);
        if let Err(error) = store(&tables, puts(1..400)) {
            assert!(matches!(error, Error::Full { .. }), "write {write}: {error}");
            assert_eq!(tables.scrub().unwrap().items, 2, "write {write}");
            store(&tables, puts(1..400)).unwrap();
            refused += 1;
        } else if disk.is_about_to_fill() {
            // Each write of the store has had its turn.
            return assert!(refused == write && refused >= 3, "only {refused} stores were refused");
        }
        disk.restart(Restart::PowerCut);
        let report = open(&disk).unwrap().scrub().unwrap();
        assert_eq!((report.items, report.damage), (401, Vec::new()), "write {write}");
    }
    panic!("a store of 400 adjacent rows takes 30 writes");
}
