//! Which times can be restored, with clock skew, idle partitions, gaps and retention.

use std::time::Duration;

use archive::{Timeline, retention};

use crate::support::{hub, segment_path, time, wait};

#[test]
fn a_cut_leaves_out_an_entry_whose_cause_has_a_later_time() {
    let (store, [mut fast, mut slow]) = hub();
    fast.work(22).upload().heartbeat(30);
    slow.receive(20, 5).upload().heartbeat(30);
    assert_eq!(store.restore(Some(21)).unwrap(), [(3, fast.digests[&3]), (3, slow.digests[&3])]);
    assert_eq!(store.restore(Some(22)).unwrap(), [fast.state(), slow.state()]);
}

#[test]
fn the_time_of_the_newest_cut_selects_it_only_when_every_partition_has_passed_its_last_write_and_snapshot() {
    for loses_segment in [false, true] {
        let (store, [mut fast, mut slow]) = hub();
        fast.work(20).upload().work(30).upload().snapshot().heartbeat(40);
        if loses_segment {
            store.objects().remove(&segment_path(0, 1));
        }
        // After the loss, the listed times start at the second snapshot.
        let acknowledged = if loses_segment { [3, 3] } else { [7, 3] };
        for (second, expected) in [(29, false), (30, true)] {
            slow.heartbeat(second);
            let mut timeline = wait(Timeline::load(&slow.archive)).unwrap();
            let cut = wait(timeline.cut(None)).unwrap();
            assert_eq!((cut.at, cut.points[0].index), (time(second), 7));
            assert_eq!(wait(timeline.contains_at(cut.at, &acknowledged)), Ok(expected));
        }
        assert_eq!(store.restore(Some(30)).unwrap(), [fast.state(), slow.state()]);
    }
}

#[test]
fn idle_time_before_a_gap_stays_restorable() {
    let (store, [mut idle, mut busy]) = hub();
    let expected = [idle.heartbeat(50).state(), busy.work(40).upload().heartbeat(90).state()];
    idle.work(60).start_run(70).work(70).upload().snapshot().heartbeat(90);
    assert_eq!(store.ranges().unwrap(), [(10, 50), (70, 90)]);
    assert_eq!(store.restore(Some(45)).unwrap(), expected);
    assert!(store.restore(Some(60)).unwrap_err().to_string().contains("has a gap"));
}

#[test]
fn a_gap_without_a_snapshot_takes_nothing_from_the_newest_cut() {
    for skipping in 0..2 {
        let (store, mut leaders) = hub::<2>();
        let expected = [leaders[0].work(20).upload().state(), leaders[1].work(30).upload().state()];
        assert_eq!(store.restore(None).unwrap(), expected);
        leaders[skipping].work(60).start_run(70).work(70).upload();
        assert_eq!(store.restore(None).unwrap(), expected);
    }
}

#[test]
fn uploading_old_entries_does_not_undo_a_heartbeat() {
    let (store, [mut leader]) = hub();
    leader.work(11).heartbeat(50).upload();
    assert_eq!(store.ranges().unwrap(), [(10, 50)]);
}

#[test]
fn a_run_from_a_slow_clock_does_not_hide_the_previous_run() {
    let (store, [mut leader]) = hub();
    let expected = leader.heartbeat(50).state();
    leader.work(49).start_run(49).work(49).upload();
    assert_eq!(store.restore(None).unwrap(), [expected]);
}

#[test]
fn retention_waits_for_a_verification_and_for_pins_and_does_not_break_a_listing() {
    let (store, [mut leader]) = hub();
    leader.work(20).start_run(30).work(30).upload().snapshot().work(40).upload().snapshot();
    let archive = &leader.archive;
    let prune = || wait(retention::prune(archive, Duration::from_secs(1), time(100))).unwrap();
    assert_eq!(prune(), 0);
    wait(archive.record_verification(time(35), Ok(time(35)))).unwrap();
    wait(retention::pin(archive, "reader", time(99))).unwrap();
    assert_eq!(prune(), 0);
    wait(retention::unpin(archive, "reader")).unwrap();
    let mut listed = wait(Timeline::load(archive)).unwrap();
    assert!(prune() > 0);
    assert_eq!(wait(listed.ranges()).unwrap().len(), 1);
    assert_eq!(store.ranges().unwrap(), [(35, 40)]);
    assert_eq!(store.restore(Some(35)).unwrap(), [(7, leader.digests[&7])]);
}
