//! Lost objects show without reading a whole log, and restores use what is left.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use archive::chain::{self, Chain};
use archive::objects::Segment;
use archive::stage::recovery;
use archive::{Error, Meter, Timeline, damage, frame, writer};
use bytes::Bytes;
use engine::catalog::backup::BACKUP_SINCE;
use engine::partition::maintenance::{ArchiveProgress, Barrier, Maintenance, Operation};
use prost::Message;

use crate::support::{Leader, MemoryStore, hub, restore, segment_path, time, wait};

/// Uploads a segment for each entry through `last`. Entry N has the time 10 N.
fn extend(store: &MemoryStore, leader: &mut Leader, last: u64) {
    for index in leader.state().0 + 1..=last {
        leader.commit(10 * index.cast_signed(), Operation::Barrier(Barrier::default()).into()).upload();
    }
    take_requests(store);
}

fn take_requests(store: &MemoryStore) -> u64 {
    store.requests.swap(0, Ordering::Relaxed)
}

/// Snapshots at 3 and 20, and entries through 40.
fn two_snapshots() -> (Arc<MemoryStore>, Leader) {
    let (store, [mut leader]) = hub();
    extend(&store, &mut leader, 20);
    extend(&store, leader.snapshot(), 40);
    leader.heartbeat(400);
    (store, leader)
}

fn check(leader: &Leader, snapshot: u64) -> Result<Chain, Error> {
    wait(chain::check(&leader.archive, 0, &ArchiveProgress { snapshot, ..leader.progress.clone() }))
}

fn audit(leader: &Leader, meter: Option<&Meter>) -> Vec<String> {
    let found = wait(wait(Timeline::load(&leader.archive)).unwrap().audit(meter, &[])).unwrap();
    wait(damage::mark(&leader.archive, &found)).unwrap();
    found.iter().map(|it| it.object().unwrap().to_owned()).collect()
}

/// A second call undoes the first.
fn flip_bit(store: &MemoryStore, path: &str) {
    let mut bytes = store.objects()[path].to_vec();
    bytes[0] ^= 1;
    store.objects().insert(path.to_owned(), bytes.into());
}

/// Rewrites the segments as release 0.1.0 wrote them.
fn remove_tallies(store: &MemoryStore, leader: &mut Leader) {
    for (path, bytes) in store.objects().iter_mut().filter(|(path, _)| path.contains("/log/")) {
        let segment = Segment { tally: None, ..frame::open(path, bytes).unwrap() };
        *bytes = frame::seal(path, BACKUP_SINCE, &segment.encode_to_vec());
    }
    leader.tail = None;
}

#[test]
fn every_lost_or_truncated_segment_ends_its_range() {
    let (store, leader) = two_snapshots();
    for (index, is_truncated) in (4..=40).flat_map(|it| [(it, false), (it, true)]) {
        let (path, before) =
            (segment_path(0, index), if index == 4 { 10 } else { 10 * index.cast_signed() - 10 });
        let whole = store.objects().remove(&path).unwrap();
        store.objects().extend(is_truncated.then(|| (path.clone(), whole.slice(1..))));
        let later = (index < 20).then_some((200, 400));
        assert_eq!(
            store.ranges().unwrap(),
            Vec::from_iter([(10, before)].into_iter().chain(later)),
            "{path}"
        );
        let named = check(&leader, 20).map_err(|error| error.object().unwrap().to_owned());
        assert_eq!(named, if index < 20 { Ok(Chain::Unbroken) } else { Err(path.clone()) });
        let last = wait(recovery::last_archived(&leader.archive, 0)).unwrap().unwrap();
        assert_eq!(last.index, if index <= 20 { 40 } else { index - 1 });
        store.objects().insert(path, whole);
        take_requests(&store);
    }
}

#[test]
fn a_restore_falls_back_from_a_damaged_snapshot() {
    for folder in ["pages", "snapshots"] {
        let (store, leader) = two_snapshots();
        let path = store.objects().keys().rfind(|it| it.contains(folder)).unwrap().clone();
        flip_bit(&store, &path);
        assert_eq!(restore(&leader.archive, None).unwrap(), [leader.state()]);
        assert_eq!(leader.archive.findings.take()[0].object(), Some(path.as_str()));
        assert_eq!(audit(&leader, Some(&Meter::default())), [path.as_str()]);
        assert_eq!(check(&leader, 20).unwrap_err().object(), Some(path.as_str()));
        store.objects().remove(&path);
        assert_eq!(store.restore(None).unwrap(), [leader.state()]);
        assert_eq!(check(&leader, 20), Err(Error::Missing(path)));
    }
}

#[test]
fn an_audit_removes_altered_restore_points_until_the_object_is_put_back() {
    let ((store, leader), path) = (two_snapshots(), segment_path(0, 10));
    flip_bit(&store, &path);
    assert_eq!(audit(&leader, Some(&Meter::default())), [path.as_str()]);
    assert_eq!(store.ranges().unwrap(), [(10, 90), (200, 400)]);
    flip_bit(&store, &path);
    assert_eq!(store.ranges().unwrap(), [(10, 400)]);
    assert!(audit(&leader, None).is_empty());
}

#[test]
fn segments_without_a_tally_are_read_or_reported_as_unknown() {
    let (store, mut leader) = two_snapshots();
    remove_tallies(&store, &mut leader);
    extend(&store, &mut leader, 400);
    assert_eq!(check(&leader, 20), Ok(Chain::Unbroken));
    store.objects().remove(&segment_path(0, 30));
    assert_eq!(check(&leader, 20), Err(Error::Missing(segment_path(0, 30))));
    remove_tallies(&store, &mut leader);
    assert_eq!(check(&leader, 20), Ok(Chain::Unknown));
    assert_eq!(audit(&leader, Some(&Meter::default())), [segment_path(0, 30)]);
    assert_eq!(store.ranges().unwrap(), [(10, 290)]);
}

#[test]
fn a_cut_lists_little_of_a_long_log_and_an_audit_covers_the_rest() {
    let (store, mut leader) = two_snapshots();
    extend(&store, &mut leader, 2_100);
    let progress = ArchiveProgress { snapshot: 20, ..leader.progress.clone() };
    assert!(writer::snapshot_due(&Maintenance { progress, ..Maintenance::default() }, time(0)).is_some());
    extend(&store, leader.snapshot(), 2_110);
    for (at, index) in [(None, 2_110), (Some(time(305)), 30)] {
        let cut = wait(wait(Timeline::load(&leader.archive)).unwrap().cut(at)).unwrap();
        let requests = take_requests(&store);
        assert!(cut.points[0].index == index && requests < 100, "{requests} requests for 700 pages: {cut:?}");
    }
    store.objects().remove(&segment_path(0, 10));
    let mut timeline = wait(Timeline::load(&leader.archive)).unwrap();
    wait(timeline.ranges()).unwrap();
    assert_eq!((wait(timeline.checked_from()), wait(timeline.size())), (Ok(Some(time(200))), Ok(None)));
    take_requests(&store);
    assert_eq!(audit(&leader, None), [segment_path(0, 10)]);
    assert_eq!(store.ranges().unwrap(), [(10, 90), (200, 21_100)]);
}

#[test]
fn an_unreadable_object_in_the_way_of_an_upload_is_replaced() {
    let (store, [mut leader]) = hub();
    for path in [segment_path(0, 4), format!("data/a/1/0/snapshots/{:020}", 5)] {
        store.objects().insert(path, Bytes::new());
    }
    leader.work(20).upload().snapshot();
    assert_eq!(check(&leader, 5), Ok(Chain::Unbroken));
    assert_eq!(store.restore(None).unwrap(), [leader.state()]);
}

#[test]
fn reading_a_small_archive_finds_altered_bytes_and_reports_them_to_other_readers() {
    let ((store, leader), path) = (two_snapshots(), segment_path(0, 10));
    flip_bit(&store, &path);
    let mut timeline = wait(Timeline::load(&leader.archive)).unwrap();
    assert_eq!(wait(timeline.ranges()).unwrap().len(), 1);
    assert!(wait(timeline.size()).unwrap().is_some());
    wait(timeline.read_all()).unwrap();
    assert_eq!(wait(timeline.ranges()).unwrap().len(), 2);
    assert_eq!(wait(timeline.checked_from()), Ok(Some(time(10))));

    wait(damage::report(&leader.archive)).unwrap();
    assert_eq!(store.ranges().unwrap(), [(10, 90), (200, 400)]);
    let pending = || wait(damage::Markers::load(&leader.archive)).unwrap().pending().len();
    assert_eq!((pending(), audit(&leader, None), pending()), (1, vec![path], 0));
}

#[test]
fn a_wrong_state_ends_its_range_at_the_last_matching_digest_until_the_next_snapshot() {
    let (store, [mut leader]) = hub();
    leader.work(20).upload().work(30).pending[0].data.clear();
    leader.upload().work(40).upload();
    assert!(matches!(restore(&leader.archive, None), Err(Error::Diverged { from: 6, .. })));
    wait(damage::report(&leader.archive)).unwrap();
    assert_eq!(store.ranges().unwrap(), [(10, 19)]);
    assert!(matches!(check(&leader, 3), Err(Error::Diverged { from: 6, .. })));
    let cut = wait(wait(Timeline::load(&leader.archive)).unwrap().cut_within(&[5])).unwrap();
    assert_eq!(cut.unwrap().points[0].index, 5);

    leader.snapshot().heartbeat(50);
    assert_eq!(store.ranges().unwrap(), [(10, 19), (40, 50)]);
    assert_eq!(check(&leader, 9), Ok(Chain::Unbroken));
}
