//! A standby's tables: dependencies, restarts, gaps, newer entries and promotion.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use archive::link::{Heartbeat, StandbyCut};
use archive::stage::StagedTable;
use archive::stage::standby::{Standby, TableSet, Upstream};
use archive::{Archive, Error, Meter};
use engine::cluster_version::CLUSTER_VERSION;
use engine::partition::view;
use platform::Disk;
use platform::fault::{Restart, SimDisk};

use crate::support::{copies, hub, time, wait};

const LINEAGE: u64 = 17;
const WAL: &str = "/standby/wal";

fn targets() -> Vec<PathBuf> {
    (0..2).map(|partition| format!("/staging/table-{partition}.redb").into()).collect()
}

fn upstream(archive: &Archive, suffix: &str) -> Upstream {
    let descriptor = wait(archive.bucket.open(&archive.id)).unwrap().1;
    let files = (0..2).map(|partition| format!("table-{partition}.{suffix}.redb")).collect();
    let set = TableSet { descriptor, lineage: LINEAGE, files };
    Upstream { archive: archive.clone(), set, heartbeat: Heartbeat::default(), arrived_after: time(0) }
}

struct Node {
    disk: Arc<SimDisk>,
    standby: Standby,
    upstream: Upstream,
}

impl Node {
    fn new(archive: &Archive) -> Self {
        let disk = Arc::new(SimDisk::new(1));
        Self { standby: Standby::new(disk.clone(), WAL.into()), disk, upstream: upstream(archive, "a") }
    }

    fn follow(&mut self, second: i64) -> Result<(), Error> {
        wait(self.standby.advance(&self.upstream, false, &|| time(second), &Meter::default()))
    }

    fn finish(&mut self) -> (Result<(), Error>, StandbyCut) {
        (wait(self.standby.advance(&self.upstream, true, &|| time(100), &Meter::default())), self.cut())
    }

    fn cut(&mut self) -> StandbyCut {
        self.standby.cut(true).unwrap().unwrap()
    }

    fn cut_power(&mut self) -> &mut Self {
        self.disk.halt();
        self.standby = Standby::new(self.disk.clone(), WAL.into());
        self.disk.restart(Restart::PowerCut);
        self.standby.open(CLUSTER_VERSION).unwrap();
        self
    }

    fn promote(&mut self, cut: &StandbyCut, archive: Option<&Archive>) -> Result<(), Error> {
        let archive = archive.cloned().ok_or(Error::Unavailable("it is gone".to_owned()));
        wait(self.standby.promote((&self.upstream.set, archive), cut, &targets(), &Meter::default()))
    }

    /// The index, lineage and digest of the first promoted table.
    fn promoted(&self) -> (u64, u64, u64) {
        let disk: Arc<dyn Disk> = self.disk.clone();
        let meta = StagedTable::open(&disk, &targets()[0]).unwrap().view(view::meta).unwrap();
        (meta.applied.index, meta.epoch.lineage.0, meta.digest)
    }
}

#[test]
fn an_entry_waits_for_its_dependency_also_after_a_restart() {
    let (_store, [mut first, mut second]) = hub();
    let mut node = Node::new(&first.archive);
    assert_eq!(node.finish().1.indexes, [3, 3]);
    first.work(20).receive(21, 5).work(22).upload();
    node.follow(110).unwrap();
    let cut = node.finish().1;
    assert_eq!((&cut.indexes[..], cut.complete_through()), (&[5, 3][..], time(10)));

    assert_eq!(node.cut_power().cut(), cut);
    second.work(20).upload();
    assert_eq!(node.finish().1.indexes, [8, 5]);
}

#[test]
fn entries_from_the_future_do_not_advance_the_time_through_which_a_standby_is_complete() {
    let (_store, [mut first, mut second]) = hub();
    let mut node = Node::new(&first.archive);
    node.upstream.heartbeat = Heartbeat { at: time(20).into(), indexes: vec![3, 3], ..Heartbeat::default() };
    node.follow(20).unwrap();
    first.work(60).upload();
    second.work(60).upload();
    for now in [30, 70] {
        node.follow(now).unwrap();
        assert_eq!((node.cut().indexes, node.cut().complete_through()), (vec![5, 5], time(20)));
        assert_eq!(node.cut_power().cut().complete_through(), time(20));
    }
}

#[test]
fn an_owner_that_was_ahead_is_trusted_again_only_after_a_heartbeat_on_time() {
    let (_store, [mut first, mut second]) = hub();
    let mut node = Node::new(&first.archive);
    let beat = |node: &mut Node, (arrived_after, now), at, index| {
        node.upstream.arrived_after = time(arrived_after);
        node.upstream.heartbeat =
            Heartbeat { at: time(at).into(), indexes: vec![index; 2], ..Heartbeat::default() };
        node.follow(now).unwrap();
        node.cut().complete_through()
    };
    assert_eq!(beat(&mut node, (19, 20), 20, 3), time(20));
    assert_eq!(beat(&mut node, (21, 22), 60, 3), time(21));
    assert_eq!(beat(node.cut_power(), (0, 70), 60, 3), time(21), "the same heartbeat after a restart");
    first.work(61).upload();
    second.work(61).upload();
    assert_eq!(beat(&mut node, (23, 80), 62, 5), time(23), "entries and a heartbeat that are read late");

    node.upstream = upstream(&first.archive, "b");
    assert_eq!(beat(&mut node, (23, 85), 62, 5), time(23), "new tables");
    assert!(node.cut_power().standby.is_owner_ahead());
    assert_eq!(beat(&mut node, (89, 90), 90, 5), time(90));
    assert!(!node.cut_power().standby.is_owner_ahead());
}

#[test]
fn only_partitions_that_the_heartbeat_shows_behind_are_polled_until_it_stops() {
    let (store, [mut first, mut second]) = hub();
    let mut node = Node::new(&first.archive);
    node.follow(20).unwrap();
    let mut beat = |second, indexes: [u64; 2]| {
        node.upstream.heartbeat =
            Heartbeat { at: time(second).into(), indexes: indexes.into(), ..Heartbeat::default() };
        store.requests.store(0, Ordering::Relaxed);
        node.follow(second).unwrap();
        (store.requests.load(Ordering::Relaxed), node.cut().complete_through())
    };
    assert_eq!(beat(30, [3, 3]), (0, time(30)));
    assert_eq!(beat(31, [5, 3]), (1, time(30)));
    first.work(31).upload();
    assert_eq!(beat(32, [5, 3]), (1, time(32)));
    second.work(33).upload();
    node.follow(40).unwrap();
    assert_eq!(node.cut().indexes, [5, 5]);
    second.work(41).upload().work(42).upload();
    node.cut_power().follow(50).unwrap();
    assert_eq!(node.cut().indexes, [5, 9], "an old heartbeat does not hold back a restarted standby");
}

#[test]
fn tables_are_kept_at_a_gap_until_a_later_snapshot_exists() {
    let (_store, [mut first, _]) = hub();
    let mut node = Node::new(&first.archive);
    first.work(20).upload();
    assert_eq!(node.finish().1.indexes, [5, 3]);
    first.work(30).start_run(40).work(40).upload();
    let (outcome, cut) = node.finish();
    assert!(matches!(outcome, Err(Error::Missing(_))), "{outcome:?}");
    assert_eq!(cut.indexes, [5, 3]);

    first.snapshot().work(50).upload();
    let (outcome, cut) = node.finish();
    assert_eq!((outcome, cut.indexes), (Ok(()), vec![11, 3]));
}

#[test]
fn tables_are_kept_until_those_of_another_archive_are_complete() {
    let ((_old, [first, _]), (store, [mut replacement, _])) = (hub(), hub());
    let mut node = Node::new(&first.archive);
    let (cut, set) = (node.finish().1, node.upstream.set.clone());
    replacement.work(20).upload();
    node.upstream = upstream(&replacement.archive, "b");
    let intact = store.objects().clone();
    store
        .objects()
        .iter_mut()
        .filter(|it| it.0.contains("/1/1/pages/"))
        .for_each(|it| *it.1 = vec![0; it.1.len()].into());
    assert!(node.follow(110).is_err());
    assert_eq!((node.cut_power().cut(), node.standby.set()), (cut, Some(&set)));

    *store.objects() = intact;
    node.follow(120).unwrap();
    assert_eq!((node.cut().indexes, node.standby.set()), (vec![5, 3], Some(&node.upstream.set)));
}

#[test]
fn a_power_cut_at_any_moment_leaves_a_whole_copy_that_is_promoted_without_the_store() {
    for io in (0..).step_by(5) {
        let (_store, [mut first, mut second]) = hub();
        let mut node = Node::new(&first.archive);
        let mut reported = node.finish().1;
        node.disk.crash_at_io(node.disk.counters().ios + io);
        first.work(20).upload();
        second.work(20).receive(21, 5).upload();
        if (110..113).all(|second| node.follow(second).is_ok()) {
            reported = node.cut();
        }
        for leader in [&mut first, &mut second] {
            leader.work(30).start_run(40).work(40).upload().snapshot();
        }
        if wait(node.standby.advance(&node.upstream, true, &|| time(120), &Meter::default())).is_ok() {
            reported = node.cut();
            if node.promote(&reported, None).is_ok() {
                return assert_eq!(reported.indexes, [9, 10]);
            }
        }
        let cut = node.cut_power().standby.cut(true).unwrap().unwrap_or(reported.clone());
        let is_whole = matches!(cut.indexes[..], [3 | 5, 3] | [5, 6] | [9, 10]);
        assert!(is_whole && cut.contains(&reported.indexes), "{io}: {cut:?} after {reported:?}");
        assert_eq!((node.promote(&cut, None), node.promoted().0), (Ok(()), cut.indexes[0] + 1), "{io}");
    }
}

#[test]
fn an_older_standby_stops_before_a_newer_entry() {
    let (_store, [mut first, _]) = hub();
    let mut node = Node::new(&first.archive);
    assert_eq!(node.finish().0, Ok(()));
    node.upstream.archive.bucket.cluster_version -= 1;
    first.work(20).upload();
    let (outcome, cut) = node.finish();
    assert!(matches!(outcome, Err(Error::Newer(_))), "{outcome:?}");
    assert_eq!(cut.indexes, [3, 3]);
}

#[test]
fn tables_that_are_missing_behind_at_or_beyond_the_cut_are_promoted_to_the_same_state() {
    let (_store, [mut first, _]) = hub();
    let (mut nodes, mut cuts) = ([(); 4].map(|()| Node::new(&first.archive)), Vec::new());
    for node in &mut nodes[1..] {
        first.work(20).upload();
        cuts.push(node.finish().1);
    }
    assert!(nodes[1].promote(&cuts[1], None).is_err());
    assert_eq!(nodes[1].cut_power().cut(), cuts[0], "a promotion that lacks the store changes nothing");
    let states = nodes.map(|mut node| {
        (0..2).for_each(|_| node.promote(&cuts[1], Some(&first.archive)).unwrap());
        node.promoted()
    });
    assert_eq!(states, [(8, LINEAGE, states[0].2); 4]);
}

#[test]
fn a_standby_follows_one_copy_of_its_owner_also_after_a_restart() {
    let (_store, mut original, mut clone) = copies();
    let mut node = Node::new(&original[0].archive);
    node.follow(50).unwrap();
    original[0].work(20).upload();
    node.follow(60).unwrap();
    clone[1].work(21).upload();
    node.follow(70).unwrap();
    assert_eq!(node.cut().indexes, [5, 3]);
    let (outcome, cut) = node.cut_power().finish();
    assert_eq!((outcome, cut.indexes), (Ok(()), vec![5, 3]));
}
