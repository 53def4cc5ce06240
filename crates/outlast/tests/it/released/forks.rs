//! Archives that two copies of a data directory have forked under a released binary restore, and keep one writer.
//!
//! Each [record](super::points) holds a store, the standalone node `n1` and its copy `n2`. Both have the hubs `orders` and
//! `bills` with the instance `shared`. In each hub, `n1` then started `original` and `n2` started `copied`, with
//! numbered ids where they had to reach two partitions.
//!
//! Under `00dbe52e`, `n2` found the segments of `n1` and marked both archives as forked. Both nodes stopped uploading,
//! and neither froze. `n1` started `later` in each hub, but disabled and enabled the backup of `orders` first.
//!
//! Under `d9eafcd8`, folder permissions let `n2` upload first in partition 0 of `orders`, and `n1` everywhere else. `n2`
//! noticed first, froze, and uploaded both hubs to `abandoned` archives. `n1` kept the archive of `bills`. For `orders`
//! it marked the mixed archive, and started `later` in a `forked` one.

use super::points::{assert_all_restore, assert_continues, unpack, wait_until_frozen};
use crate::backup::{instances, run};

const HUBS: [&str; 2] = ["orders", "bills"];

#[test]
fn a_fork_that_a_release_has_decided_keeps_its_winner_until_the_loser_is_thawed() {
    let (mut nodes, points) = unpack(6, "forked");
    (0..2).for_each(|_| nodes.start());
    let (original, copy) = (&nodes.servers[0], &nodes.servers[1]);
    for hub in HUBS {
        assert_continues(original, hub, "upgraded");
        wait_until_frozen(copy, hub);
    }
    assert_all_restore(original, &points);

    run(copy, "hub thaw bills --yes --force");
    wait_until_frozen(original, "bills");
    assert_continues(copy, "bills", "thawed");
    assert_eq!(instances(copy, "bills"), ["copied", "shared", "thawed"]);
}

#[test]
fn a_fork_that_a_release_has_left_undecided_freezes_both_copies_until_one_is_thawed() {
    let (mut nodes, points) = unpack(5, "forked");
    (0..2).for_each(|_| nodes.start());
    let (original, copy) = (&nodes.servers[0], &nodes.servers[1]);
    wait_until_frozen(original, "bills");
    for hub in HUBS {
        wait_until_frozen(copy, hub);
    }

    run(original, "hub thaw bills --yes --force");
    for hub in HUBS {
        assert_continues(original, hub, "upgraded");
        assert_eq!(instances(original, hub), ["later", "original", "shared", "upgraded"]);
        wait_until_frozen(copy, hub);
    }
    assert_all_restore(original, &points);
}
