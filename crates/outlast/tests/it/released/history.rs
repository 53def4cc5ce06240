//! Archives that the released binary wrote across replacements and a takeover restore and continue.
//!
//! The record holds a store with four archives, and two standalone nodes. `n2` replaced the hub and was killed. `n1`
//! took the hub over and replaced it again. `n2` has not seen the takeover.

use std::path::Path;

use serde_json::json;

use super::BACKUP_VERSIONS;
use super::backup::STORE;
use super::deployment::Deployment;
use crate::backup::{instances, refused, run, start, words};
use crate::server::Server;

/// Restore points of all four archives, oldest first.
const POINTS: &str = "points.json";

/// A time, and the instances that the hub had then.
type Point = (String, Vec<String>);

fn write_and_back_up(server: &Server, id: &str) -> Point {
    start(server, "orders", id);
    let at = run(server, "backup create orders")["at"].as_str().unwrap().to_owned();
    (at, instances(server, "orders"))
}

fn write_around_replacement(server: &Server, prefix: &str) -> [Point; 3] {
    let [kept, undone] = ["kept", "undone"].map(|id| write_and_back_up(server, &format!("{prefix}-{id}")));
    run(server, &format!("hub restore orders --at {} --replace --yes", kept.0));
    run(server, "hub thaw orders --yes");
    [kept, undone, write_and_back_up(server, &format!("{prefix}-later"))]
}

fn take_over(server: &Server) {
    run(server, &format!("cluster restore --from {STORE} --yes"));
    run(server, "hub thaw orders --yes");
}

fn write_archive(archive: &Path) {
    let mut nodes = Deployment::new(1);
    (0..2).for_each(|_| nodes.start());
    let source = nodes.servers.pop().unwrap();
    run(&source, "hub create orders --partitions 2");
    run(&source, &format!("backup enable orders --to {STORE} --keep 3650d"));
    let mut points = Vec::from(write_around_replacement(&source, "source"));
    source.kill();
    take_over(&nodes.servers[0]);
    points.extend(write_around_replacement(&nodes.servers[0], "successor"));
    std::fs::write(nodes.scratch.join(POINTS), json!(points).to_string()).unwrap();
    nodes.pack(&[], archive);
}

fn unpack(version: u32) -> (Deployment, Vec<Point>) {
    let name = format!("edition-{version}-replaced-backup.tar.gz");
    let nodes = Deployment::unpack(1, &super::record(&name, write_archive));
    let points = serde_json::from_slice(&std::fs::read(nodes.scratch.join(POINTS)).unwrap()).unwrap();
    (nodes, points)
}

fn assert_all_restore(server: &Server, points: &[Point]) {
    for (number, (at, expected)) in points.iter().enumerate() {
        run(server, &format!("hub restore orders --at {at} --as copy-{number} --no-preview --yes"));
        assert_eq!(&instances(server, &format!("copy-{number}")), expected, "point {number}");
    }
    assert_eq!(run(server, "backup verify orders")["instances"], instances(server, "orders").len());
}

fn assert_fenced(server: &Server) {
    server.poll_json(&words("backup status orders"), |it| it["hubs"][0]["problem"]["code"] == "OL-6016");
    refused(server, "hub thaw orders --yes", "OL-6016");
}

#[test]
fn the_owner_of_a_released_history_replays_and_continues_it() {
    BACKUP_VERSIONS.into_iter().for_each(replay_and_continue);
}

fn replay_and_continue(version: u32) {
    let (mut nodes, mut points) = unpack(version);
    (0..2).for_each(|_| nodes.start());
    let (owner, source) = (&nodes.servers[0], &nodes.servers[1]);
    assert_fenced(source);
    let mut replay = "backup replay orders --yes".to_owned();
    // That release began an archive only after the thaw, so it cannot show whether the client has retried.
    if version == 5 {
        refused(owner, &replay, "add --again --position 1.41");
        replay += " --again --position 1.41";
    }
    run(owner, &replay);
    let expected = ["source-kept", "source-later", "successor-kept", "successor-later", "successor-undone"];
    assert_eq!(instances(owner, "orders"), expected);
    points.push(write_and_back_up(owner, "upgraded"));
    assert_eq!(run(owner, "backup list orders")["archives"].as_array().map(Vec::len), Some(4));
    assert_all_restore(owner, &points);
}

#[test]
fn a_replay_follows_a_released_archive_to_its_new_location() {
    BACKUP_VERSIONS.into_iter().for_each(replay_after_move);
}

fn replay_after_move(version: u32) {
    let (mut nodes, points) = unpack(version);
    nodes.start();
    let owner = &nodes.servers[0];
    let listed = |options: &str| {
        let receipt = run(owner, &format!("backup replay orders --dry-run{options}"));
        Vec::from_iter(receipt["commands"].as_array().unwrap().iter().map(|it| it["id"].clone()))
    };
    let (before, _) = write_and_back_up(owner, "upgraded");
    run(owner, &format!("backup enable orders --to {STORE}-second"));
    run(owner, "backup create orders");
    let (after, _) = write_and_back_up(owner, "moved");
    assert_eq!(listed(""), ["successor-undone"]);
    assert_eq!(listed(&format!(" --since {} --again", points[5].0)), ["upgraded", "moved"]);

    for options in [format!("--from {STORE} --at {before}"), format!("--at {after}")] {
        run(owner, &format!("hub restore orders {options} --replace --no-preview --yes"));
        run(owner, "hub thaw orders --yes");
        run(owner, "backup create orders");
    }
    assert_eq!(listed(""), [""; 0]);
}

#[test]
fn a_new_cluster_takes_over_a_released_history_and_fences_its_owner() {
    BACKUP_VERSIONS.into_iter().for_each(take_over_and_fence);
}

fn take_over_and_fence(version: u32) {
    let (mut nodes, mut points) = unpack(version);
    std::fs::remove_dir_all(nodes.scratch.join("n2")).unwrap();
    std::fs::rename(nodes.scratch.join("n1"), nodes.scratch.join("n2")).unwrap();
    nodes.start();
    take_over(&nodes.servers[0]);
    assert_eq!(instances(&nodes.servers[0], "orders"), points.last().unwrap().1);
    points.push(write_and_back_up(&nodes.servers[0], "third"));
    nodes.start();
    assert_fenced(&nodes.servers[1]);
    assert_all_restore(&nodes.servers[0], &points);
}
