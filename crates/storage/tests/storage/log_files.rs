//! A WAL whose files were moved or partly copied.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use platform::fault::SimDisk;
use platform::{Disk, Mode};
use storage::Error;
use storage::log::{Options, Recovered, Wal};
use storage::testing::model::Workload;

const DIR: &str = "/data/log";

fn open(disk: &SimDisk) -> Result<(Wal, Recovered), Error> {
    Wal::open(Arc::new(disk.clone()), Path::new(DIR), Options::small())
}

/// A log left unclosed after this many synced appends, and its segments in order.
fn killed_after(appends: usize) -> (SimDisk, Vec<PathBuf>) {
    let (disk, mut workload) = (SimDisk::new(6), Workload::new(12, 3, 900));
    let (mut log, _) = open(&disk).unwrap();
    for _ in 0..appends {
        log.append(&workload.next_batch()).unwrap();
        log.sync().unwrap();
    }
    let segments = segments(&disk);
    (disk, segments)
}

fn segments(disk: &SimDisk) -> Vec<PathBuf> {
    let mut segments = disk.list(Path::new(DIR)).unwrap();
    segments.retain(|path| path.extension().is_some_and(|name| name == "log"));
    segments.sort();
    segments
}

#[test]
fn segments_before_a_gap_are_retained_while_the_log_is_corrupt() {
    let (disk, segments) = killed_after(50);
    disk.remove(&segments[1]).unwrap();
    let mut opened = 0;
    for offset in (0..Options::small().segment_bytes).step_by(200) {
        let disk = disk.fork(offset);
        assert!(disk.flip_bit(segments.last().unwrap(), offset, 0));
        opened += u32::from(open(&disk).is_ok());
        assert!(disk.exists(&segments[0]).unwrap(), "at {offset}");
    }
    assert!(opened > 0, "damage has hidden that the missing one is needed");
}

#[test]
fn truncated_newest_segment_is_rejected_at_any_length() {
    let (disk, segments) = killed_after(20);
    let newest = segments.last().unwrap();
    for offset in (0..Options::small().segment_bytes).step_by(56) {
        let disk = disk.fork(offset);
        disk.open(newest, Mode::ReadWrite).unwrap().set_len(offset).unwrap();
        let refused = open(&disk).map(|_| ());
        let is_named = matches!(&refused, Err(Error::CorruptLog { file, offset: at, .. }) if (file, *at) == (newest, offset));
        assert!(is_named, "at {offset}: {refused:?}");
    }
}

#[test]
pub(crate) fn sync_fails_if_the_segment_was_moved() {
    // Over several segments: all but the first were opened under another name.
    for appends in 1..50 {
        let (disk, mut workload) = (SimDisk::new(6), Workload::new(12, 3, 900));
        let (mut log, _) = open(&disk).unwrap();
        for batch in
            std::iter::repeat_with(|| workload.next_batch()).filter(|it| !it.is_empty()).take(appends)
        {
            log.sync().unwrap();
            log.append(&batch).unwrap();
        }
        let newest = segments(&disk).pop().unwrap();
        disk.rename(&newest, &newest.with_extension("old")).unwrap();
        disk.open(&newest, Mode::CreateNew).unwrap();
        assert!(matches!(log.sync(), Err(Error::Poisoned { .. })), "after {appends} appends");
    }
}
