//! A standby's tables: dependencies, restarts, gaps, newer entries and promotion.

use std::path::PathBuf;
use std::sync::Arc;

use archive::link::StandbyCut;
use archive::stage::standby::Standby;
use archive::stage::{Meter, StagedTable};
use archive::{Archive, Error};
use engine::partition::view;
use platform::Disk;
use platform::fault::SimDisk;

use crate::support::{hub, time, wait};

const LINEAGE: u64 = 17;

fn paths(folder: &str) -> Vec<PathBuf> {
    (0..2).map(|partition| format!("/{folder}/table-{partition}.redb").into()).collect()
}

fn disk() -> Arc<dyn Disk> {
    Arc::new(SimDisk::new(1))
}

fn open(archive: &Archive, disk: &Arc<dyn Disk>) -> Standby {
    Standby::new(archive.clone(), Arc::clone(disk), paths("standby"))
}

fn finish(standby: &mut Standby) -> (Result<(), Error>, StandbyCut) {
    let outcome = wait(standby.advance(None, true, time(100), &Meter::default()));
    (outcome, standby.cut(LINEAGE, true).unwrap().unwrap())
}

#[test]
fn an_entry_waits_for_its_dependency_also_after_a_restart() {
    let ((_store, [mut first, mut second]), disk) = (hub(), disk());
    let mut standby = open(&first.archive, &disk);
    assert_eq!(finish(&mut standby).1.indexes, [3, 3]);
    first.work(20).receive(21, 5).work(22).upload();
    wait(standby.advance(None, false, time(100), &Meter::default())).unwrap();
    let cut = finish(&mut standby).1;
    assert_eq!((&cut.indexes[..], cut.complete_through()), (&[5, 3][..], time(10)));

    drop(standby);
    second.work(20).upload();
    assert_eq!(finish(&mut open(&first.archive, &disk)).1.indexes, [8, 5]);
}

#[test]
fn tables_are_kept_at_a_gap_until_a_later_snapshot_exists() {
    let (_store, [mut first, _]) = hub();
    let mut standby = open(&first.archive, &disk());
    first.work(20).upload();
    assert_eq!(finish(&mut standby).1.indexes, [5, 3]);
    first.work(30).start_run(40).work(40).upload();
    let (outcome, cut) = finish(&mut standby);
    assert!(matches!(outcome, Err(Error::Missing(_))), "{outcome:?}");
    assert_eq!(cut.indexes, [5, 3]);

    first.snapshot().work(50).upload();
    let (outcome, cut) = finish(&mut standby);
    assert_eq!((outcome, cut.indexes), (Ok(()), vec![11, 3]));
}

#[test]
fn an_older_standby_stops_before_a_newer_entry() {
    let (_store, [mut first, _]) = hub();
    let mut standby = open(&first.archive, &disk());
    assert_eq!(finish(&mut standby).0, Ok(()));
    standby.archive.bucket.cluster_version -= 1;
    first.work(20).upload();
    let (outcome, cut) = finish(&mut standby);
    assert!(matches!(outcome, Err(Error::Newer(_))), "{outcome:?}");
    assert_eq!(cut.indexes, [3, 3]);
}

#[test]
fn tables_that_are_missing_behind_at_or_beyond_the_cut_are_promoted_to_the_same_state() {
    let ((_store, [mut first, _]), disks) = (hub(), [disk(), disk(), disk(), disk()]);
    let mut standbys = disks.each_ref().map(|disk| open(&first.archive, disk));
    let mut cuts = Vec::new();
    for standby in &mut standbys[1..] {
        first.work(20).upload();
        cuts.push(finish(standby).1);
    }
    let mut states = Vec::new();
    for (standby, disk) in standbys.iter_mut().zip(&disks) {
        for _repeat in 0..2 {
            wait(standby.promote(&cuts[1], &paths("staging"), &Meter::default())).unwrap();
        }
        let meta = StagedTable::open(disk, &paths("staging")[0]).unwrap().view(view::meta).unwrap();
        states.push((meta.applied.index, meta.epoch.lineage.0, meta.digest));
    }
    assert_eq!(states, [(8, LINEAGE, states[0].2); 4]);
}
