//! Two writers of one archive: successive leaders, and forked clusters.

use archive::fork::FoundSegment;
use archive::objects::Claim;
use archive::{Error, writer};

use crate::support::{MemoryStore, Objects, hub, mark_forked, sample, segment_path, time, wait};

#[test]
fn the_probe_refuses_a_store_without_create_only_puts_and_cleans_up() {
    for (store, expected) in [
        (MemoryStore::with(Objects::new()), Ok(())),
        (MemoryStore::without_create_only(), Err(Error::NoCreateOnly)),
    ] {
        assert_eq!(wait(store.bucket().probe(1)), expected);
        assert!(store.objects().is_empty());
    }
}

#[test]
fn a_leader_continues_after_an_existing_segment_only_if_it_has_committed_the_same_entries() {
    let (_, [mut leader]) = hub();
    let entries = leader.work(20).work(30).pending.clone();
    let append = |range: std::ops::Range<usize>| {
        wait(writer::append(
            &leader.archive,
            0,
            &leader.progress,
            leader.tail,
            (entries[range].to_vec(), None),
        ))
    };
    let first = append(0..2).unwrap();
    assert_eq!(append(0..4), Ok(first));
    assert!(matches!(append(0..1), Err(Error::Unavailable(_))));
    assert_eq!(append(2..4), Err(Error::Forked(segment_path(0, 4))));
}

#[test]
fn a_damaged_or_misplaced_object_is_no_evidence_of_another_writer() {
    let (store, [mut leader]) = hub();
    let entries = leader.work(20).pending.clone();
    wait(writer::append(&leader.archive, 0, &leader.progress, leader.tail, (entries, None))).unwrap();
    let intact = store.objects()[&segment_path(0, 4)].clone();
    store.objects().extend([(segment_path(0, 50), intact), (segment_path(0, 60), "garbage".into())]);
    let newest = |upto| wait(FoundSegment::newest(&leader.archive, 0, upto)).unwrap().map(|it| it.first);
    assert_eq!([3, 4].map(newest), [Some(4), None]);
}

#[test]
fn restore_points_end_before_the_earliest_fork() {
    let (store, [leader, _]) = sample();
    assert_eq!(wait(writer::is_forked(&leader.archive)), Ok(false));
    for second in [30, 45] {
        mark_forked(&leader.archive, time(second));
    }
    assert_eq!(wait(writer::is_forked(&leader.archive)), Ok(true));
    assert_eq!(store.ranges().unwrap(), [(10, 29)]);
    assert_eq!(store.restore(None).unwrap()[0], (5, leader.digests[&5]));
    assert!(matches!(store.restore(Some(30)), Err(Error::NoRestorePoint(_))));
}

#[test]
fn the_first_claim_on_an_archive_wins() {
    let (_, [leader]) = hub();
    for by in ["first", "second"] {
        let claim = Claim { by: by.to_owned(), at: time(60).into() };
        assert_eq!(wait(leader.archive.supersede(&claim)).unwrap().by, "first");
    }
}
