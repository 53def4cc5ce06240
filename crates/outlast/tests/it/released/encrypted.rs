//! A backup that `d9eafcd8` has encrypted and moved restores and continues.
//!
//! The record holds two stores and two copies of a standalone node. `n1` wrote a [restore point](super::points) of `orders`
//! after each of these steps:
//!
//! 1. It backed the hub up to `store`, without a key.
//! 2. It restarted with the key `aa…a`.
//! 3. It rotated to the key `bb…b`, and dropped the first. `n2` is a copy of its disk from then, and has never run.
//! 4. It moved the backup to `store-second`.

use super::backup::STORE;
use super::deployment::Deployment;
use super::points::{self, FREQUENT, Point, assert_all_restore, assert_continues, wait_until_frozen};
use crate::backup::{instances, replace_file, run};

/// The start of the SHA-256 hash of the second key.
const KEY_ID: &str = "4ca14526b2751b64";

/// The nodes get only the second key. `store` has the first, encrypted with it.
fn unpack() -> (Deployment, Vec<Point>) {
    let (mut nodes, points) = points::unpack(6, "moved");
    replace_file(&nodes.scratch.join("backup.keys"), &"b".repeat(64));
    nodes.more = &[FREQUENT, ("OUTLAST_BACKUP__ENCRYPTION_KEY_FILE", "/proc/self/cwd/backup.keys")];
    (nodes, points)
}

#[test]
fn a_released_encrypted_backup_continues_after_its_move_and_freezes_an_earlier_disk() {
    let (mut nodes, _) = unpack();
    (0..2).for_each(|_| nodes.start());
    let (owner, earlier) = (&nodes.servers[0], &nodes.servers[1]);
    wait_until_frozen(earlier, "orders");
    assert_continues(owner, "orders", "upgraded");
    assert_eq!(instances(owner, "orders"), ["encrypted", "moved", "plain", "rotated", "upgraded"]);
    assert_eq!(run(owner, "backup status orders")["hubs"][0]["encryption_key"], KEY_ID);
}

#[test]
fn a_new_cluster_restores_a_released_encrypted_backup_from_both_stores_and_fences_its_owner() {
    let (mut nodes, points) = unpack();
    std::fs::remove_dir_all(nodes.scratch.join("n2")).unwrap();
    std::fs::rename(nodes.scratch.join("n1"), nodes.scratch.join("n2")).unwrap();
    nodes.start();
    let new = &nodes.servers[0];
    run(new, &format!("cluster restore --from {STORE}-second --yes"));
    run(new, "hub thaw orders --yes");
    assert_eq!(instances(new, "orders"), points.last().unwrap().1);
    assert_all_restore(new, &points);

    nodes.start();
    wait_until_frozen(&nodes.servers[1], "orders");
    assert_continues(&nodes.servers[0], "orders", "taken");
}
