//! Corruption of a tail that no durability marker covers and that includes the WAL's own records.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use platform::fault::{Restart, SimDisk};
use storage::Error;
use storage::log::{Options, Record, Recovered, Tail, Wal};
use storage::testing::model::group;

const DIR: &str = "/data/log";

fn open(disk: &SimDisk) -> Result<(Wal, Recovered), Error> {
    Wal::open(Arc::new(disk.clone()), Path::new(DIR), Options::small())
}

fn segment(ordinal: u64) -> PathBuf {
    Path::new(DIR).join(format!("{ordinal:020}.log"))
}

#[test]
fn loss_of_a_vote_carried_into_a_truncated_tail_is_detected_despite_other_corruption() {
    let (disk, quiet, busy) = (SimDisk::new(1), group(1), group(2));
    let (mut log, _) = open(&disk).unwrap();
    let vote = Record::State { group: quiet, state: Bytes::from_static(b"vote") };
    log.append(&[Record::Opened { group: quiet }, vote, Record::Opened { group: busy }]).unwrap();
    let mut last = 0;
    let mut write = |log: &mut Wal| {
        last += 1;
        let entries = vec![Bytes::from(vec![1; 900])];
        log.append(&[Record::Entries { group: busy, first: last, entries }]).unwrap();
        log.sync().unwrap();
        last
    };
    let upto = (0..20).map(|_| write(&mut log)).max().unwrap();
    assert_eq!((log.usage().segments, log.usage().recycled), (2, 0));
    // The vote is the only live record in the first segment.
    log.append(&[Record::Compacted { group: busy, upto }, Record::Compacted { group: quiet, upto: 0 }])
        .unwrap();
    while log.usage().recycled == 0 {
        write(&mut log);
    }
    drop(log);
    assert!(disk.flip_bit(&segment(2), 10_000, 0));
    assert!((0..1_600).step_by(32).all(|offset| disk.flip_bit(&segment(3), offset, 0)));
    let refused = open(&disk).map(|(_, found)| found.groups);
    assert!(matches!(&refused, Err(Error::Missing { path, .. }) if *path == segment(1)), "{refused:?}");
}

fn vote() -> [Record; 1] {
    [Record::State { group: group(1), state: Bytes::from_static(b"vote") }]
}

/// A log that ends with a durability marker and a vote, and their offsets.
fn vote_behind_a_note() -> (SimDisk, [u64; 2]) {
    let disk = SimDisk::new(1);
    let (mut log, _) = open(&disk).unwrap();
    log.append(&[Record::Opened { group: group(1) }]).unwrap();
    log.sync().unwrap();
    let before = log.usage().bytes;
    log.note_durable().unwrap();
    let frames = [4096, 4096 + log.usage().bytes - before];
    log.append(&vote()).unwrap();
    log.sync().unwrap();
    (disk, frames)
}

#[test]
fn truncation_is_reported_if_the_last_append_and_its_preceding_marker_are_corrupt() {
    let ((disk, frames), group) = (vote_behind_a_note(), group(1));
    assert!(frames.iter().all(|frame| disk.flip_bit(&segment(1), frame + 50, 0)));
    let (mut log, found) = open(&disk).unwrap();
    assert_eq!(found.groups[&group].tail, Tail::Cut);
    // The marker's remnant is not mistaken for another truncation.
    log.append(&vote()).unwrap();
    log.close().unwrap();
    assert_eq!(open(&disk).unwrap().1.groups[&group].tail, Tail::Whole);
}

#[test]
fn truncation_after_a_marker_is_reported_despite_a_power_cut_during_opening() {
    let (disk, [note, _]) = vote_behind_a_note();
    assert!(disk.flip_bit(&segment(1), note + 50, 0));
    for (io, seed) in (0..12).flat_map(|io| (0..64).map(move |seed| (io, seed))) {
        let disk = disk.fork(seed);
        disk.crash_at_io(disk.counters().ios + io);
        drop(open(&disk));
        disk.restart(Restart::PowerCut);
        assert_eq!(open(&disk).unwrap().1.groups[&group(1)].tail, Tail::Cut, "at I/O {io}, seed {seed}");
    }
}
