//! Restore points hold the state of one copy of a cluster, even if no copy notices the other.

use archive::frontier::{Unconfirmed, gaps};
use archive::objects::Mark;
use archive::{Error, Timeline, chain};

use crate::support::{Leader, copies, restart, wait};

fn unconfirmed(leader: &Leader) -> Option<Unconfirmed> {
    wait(Timeline::load(&leader.archive)).unwrap().unconfirmed().cloned()
}

#[test]
fn every_order_of_uploads_and_restarts_restores_one_copy() {
    for order in 0..4_u32.pow(3) {
        let (store, original, clone) = copies();
        let mut sides = [original, clone];
        for (step, second) in [(order, 20), (order >> 2, 30), (order >> 4, 40)] {
            let side = (step & 1) as usize;
            if step & 2 != 0 {
                restart(&mut sides[side], second);
            }
            sides[side][1 - side].work(second + 1);
            sides[side][side].work(second).upload().heartbeat(second + 5);
        }
        let (from, to) = store.ranges().unwrap()[0];
        for at in [None, Some(from), Some(to)] {
            let state = store.restore(at).unwrap();
            let has = |side: &[Leader; 2]| {
                side.iter().zip(&state).all(|(it, at)| it.digests.get(&at.0) == Some(&at.1))
            };
            assert!(sides.iter().any(has), "order {order} at {at:?}");
        }
        let is_fork = sides[0][0].progress.upto > 3 && sides[1][1].progress.upto > 3;
        assert_eq!(unconfirmed(&sides[0][0]).map(|it| it.is_fork), is_fork.then_some(true));
    }
}

#[test]
fn the_head_of_another_copy_extends_no_range() {
    let (store, mut original, mut clone) = copies();
    original[1].heartbeat(15).work(20);
    original[0].work(20).upload().heartbeat(30);
    clone[1].heartbeat(30);
    assert_eq!(store.ranges().unwrap(), [(10, 15)]);
    original[1].upload().heartbeat(30);
    assert_eq!((store.ranges().unwrap(), unconfirmed(&clone[0])), (vec![(10, 30)], None));
}

#[test]
fn a_gap_takes_no_segments_of_another_copy() {
    let (store, mut original, mut clone) = copies();
    let skipping = original[0].work(20).work(21).work(22);
    wait(gaps::announce(&skipping.archive, 0, &Mark::new(&skipping.progress, &[]), 10)).unwrap();
    skipping.start_run(40).work(40);
    skipping.exchange(&Mark::new(&skipping.progress, &skipping.pending));
    original[1].work(15).upload().heartbeat(40);
    clone[0].work(25).upload();
    assert!(store.restore(None).unwrap().iter().any(|it| it.0 == 3));
    original[0].upload().snapshot();
    assert_eq!(store.ranges().unwrap(), [(10, 10), (40, 40)]);
    clone[0].work(26).upload();
    assert_eq!(store.ranges().unwrap(), [(10, 10)]);
    assert_eq!(unconfirmed(&clone[0]).unwrap().partitions, [0, 1]);
    original[0].progress.snapshot = 11;
    assert!(matches!(
        wait(chain::check(&original[0].archive, 0, &original[0].progress)),
        Err(Error::Forked(_))
    ));
}
