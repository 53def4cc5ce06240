//! Seeded fuzzing of the reader: it must fail with a cause or return a state that the hub had, and never panic or loop.
//!
//! `FUZZ_SEEDS` sets the number of seeds per test.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use archive::objects::{Descriptor, Head, Manifest, Page, Segment};
use archive::{Error, frame, retention};
use bytes::Bytes;
use engine::cluster_version::CLUSTER_VERSION;
use engine::time::StoredTimestamp;
use platform::fault::SimEntropy;
use prost::Message;

use crate::support::{MemoryStore, sample, time, wait};

struct Mutator(SimEntropy);

impl Mutator {
    fn below(&self, bound: usize) -> usize {
        usize::try_from(self.0.below(bound as u64)).unwrap()
    }

    fn number(&self) -> u64 {
        [0, self.0.below(12), self.0.below(60), 1 << self.0.below(64), u64::MAX >> self.0.below(2)]
            [self.below(5)]
    }

    fn time(&self) -> StoredTimestamp {
        StoredTimestamp { seconds: self.number().cast_signed(), nanos: [0, -1, i32::MAX][self.below(3)] }
    }

    fn list<T: Clone>(&self, list: &mut Vec<T>) {
        let (one, other) = (self.below(list.len()), self.below(list.len()));
        match self.below(4) {
            0 => list.truncate(one),
            1 => drop(list.remove(one)),
            2 => list.insert(one, list[other].clone()),
            _ => list.swap(one, other),
        }
    }

    fn bytes(&self, bytes: &[u8]) -> Bytes {
        let mut bytes = bytes.to_vec();
        let at = self.below(bytes.len());
        match if bytes.is_empty() { 0 } else { self.below(5) } {
            0 => bytes = (0..self.below(80)).map(|_| self.0.below(256).to_le_bytes()[0]).collect(),
            1 => self.list(&mut bytes),
            _ => bytes[at] ^= 1 << self.below(8),
        }
        bytes.into()
    }

    fn segment(&self, segment: &mut Segment) {
        // The last entry carries the digest that covers the others. Only the object's hash protects that one.
        let covered = self.below(segment.entries.len() - 1);
        match self.below(10) {
            0 => segment.run = self.number(),
            1 => segment.at = self.time(),
            2 => segment.depends[self.below(2)] = self.number(),
            3 => self.list(&mut segment.depends),
            4 => segment.entries.truncate(covered),
            5 => segment.entries[covered].term = self.number(),
            6 => segment.previous_head = Some(self.head()),
            _ => segment.entries[covered].data = self.bytes(&segment.entries[covered].data),
        }
    }

    fn head(&self) -> Head {
        Head { index: self.number(), through: self.time(), frontier: None }
    }

    fn page(&self, page: &mut Page) {
        let column = if self.0.chance(500) { &mut page.keys } else { &mut page.values };
        let at = self.below(column.len());
        if self.0.chance(500) { self.list(column) } else { column[at] = self.bytes(&column[at]) }
    }

    fn manifest(&self, manifest: &mut Manifest) {
        let Manifest { term, pages, bytes, rows, checksum } = manifest;
        if self.0.chance(500) {
            self.list(pages)
        } else {
            *[term, bytes, rows, checksum][self.below(4)] = self.number()
        }
    }

    fn descriptor(&self, descriptor: &mut Descriptor) {
        match u32::try_from(self.number()) {
            Ok(partitions) => descriptor.hub.partitions = partitions,
            Err(_) => descriptor.lineage = self.number(),
        }
    }
}

fn reseal<M: Message + Default>(path: &str, bytes: &[u8], change: impl FnOnce(&mut M)) -> Bytes {
    let mut object = frame::open(path, bytes).unwrap();
    change(&mut object);
    frame::seal(path, CLUSTER_VERSION, &object.encode_to_vec())
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("FUZZ_SEEDS").map_or(400, |count| count.parse().unwrap())
}

/// Replaces one object per seed, then lists, restores and prunes.
fn fuzz(mutate: impl Fn(&Mutator, &str, &[u8]) -> Bytes) {
    let (store, leaders) = sample();
    wait(leaders[0].archive.record_verification(time(50), Ok(time(40)))).unwrap();
    let (intact, mut restored) = (store.objects().clone(), 0);
    for seed in seeds() {
        let (mutator, store) = (Mutator(SimEntropy::new(seed)), MemoryStore::with(intact.clone()));
        let (path, bytes) = intact.iter().nth(mutator.below(intact.len())).unwrap();
        store.objects().insert(path.clone(), mutate(&mutator, path, bytes));
        let read = || {
            let outcome = store.restore([None, None, Some(25), Some(45)][mutator.below(4)]);
            let prune = async {
                retention::prune(&store.bucket().open("a").await?.0, Duration::ZERO, time(99)).await
            };
            for error in
                [outcome.clone().err(), store.ranges().err(), wait(prune).err()].into_iter().flatten()
            {
                assert!(
                    error.is_damage() || matches!(error, Error::Newer(_) | Error::NoRestorePoint(_)),
                    "{error}"
                );
            }
            let Ok(states) = outcome else { return 0 };
            assert_eq!(states.len(), leaders.len());
            for ((index, digest), leader) in states.iter().zip(&leaders) {
                assert_eq!(Some(digest), leader.digests.get(index), "the state at {index}");
            }
            1
        };
        restored += catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| panic!("seed {seed}, {path}"));
    }
    assert!((1..seeds().end).contains(&restored), "both outcomes occur");
}

#[test]
fn damaged_bytes_never_restore_a_wrong_state() {
    fuzz(|mutator, _, bytes| mutator.bytes(bytes));
}

#[test]
fn changed_fields_under_a_valid_hash_never_restore_a_wrong_state() {
    fuzz(|mutator, path, bytes| match path.rsplit('/').nth(1).unwrap() {
        "log" => reseal(path, bytes, |it| mutator.segment(it)),
        "pages" => reseal(path, bytes, |it| mutator.page(it)),
        "snapshots" => reseal(path, bytes, |it| mutator.manifest(it)),
        "archives" => reseal(path, bytes, |it| mutator.descriptor(it)),
        _ if path.ends_with("head") => reseal(path, bytes, |it| *it = mutator.head()),
        _ => frame::seal(path, CLUSTER_VERSION, &mutator.bytes(&[])),
    });
}

#[test]
fn a_damaged_header_or_compressed_block_under_a_valid_hash_never_panics() {
    let (objects, mut refused) = (sample().0.objects().clone(), 0);
    for seed in seeds() {
        let mutator = Mutator(SimEntropy::new(seed));
        for (path, bytes) in objects.iter().filter(|(path, _)| path.contains("/log/")) {
            let rest = mutator.bytes(&bytes[32..]);
            let hash = blake3::hash(&[path.as_bytes(), &[0], &rest].concat());
            if let Err(error) = frame::open::<Segment>(path, &[hash.as_bytes(), &rest[..]].concat()) {
                assert!(matches!(error, Error::Corrupt { .. } | Error::Newer(_)), "seed {seed}: {error}");
                refused += 1;
            }
        }
    }
    assert!(refused > 0);
}
