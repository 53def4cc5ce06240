//! A backup and a link written by the released binary restore and continue.
//!
//! The record holds a store and two standalone nodes. `n2` wrote the first batch and switched the hub over to `n1`, which
//! wrote the second. The store therefore has two archives, two catalogs and the link's records.

use std::path::Path;

use serde_json::Value;

use super::BACKUP_VERSIONS;
use super::deployment::Deployment;
use super::workload::Workload;
use crate::backup::{instances, run, words};
use crate::server::Server;

/// Catalogs store absolute URLs. This one is valid wherever the record is unpacked.
pub(super) const STORE: &str = "file:///proc/self/cwd/store";
const BATCHES: [&str; 2] = ["first", "second"];
/// The released binary's output of `backup list`, newest archive first.
const LISTING: &str = "listing.json";

fn wait_for_role(server: &Server, role: &str) {
    server.poll_json(&words("link status default"), |link| link["role"] == role && link["state"] == "ready");
}

fn switch_over(from: &Server, to: &Server) {
    wait_for_role(to, "standby");
    assert_eq!(run(to, "link switchover default --abort-after 2m")["lost"], 0);
    wait_for_role(to, "owner");
    wait_for_role(from, "standby");
}

fn write_archive(archive: &Path) {
    let mut nodes = Deployment::new(1);
    (0..2).for_each(|_| nodes.start());
    let (owner, former) = (&nodes.servers[0], &nodes.servers[1]);
    run(former, "hub create default --partitions 2");
    run(former, &format!("backup enable default --to {STORE} --keep 3650d"));
    run(former, "backup create default");
    Workload::connect(former).write(BATCHES[0]);
    run(former, "backup create default");
    run(owner, &format!("link create default --from {STORE}"));
    switch_over(former, owner);
    Workload::connect(owner).write(BATCHES[1]);
    run(owner, "backup create default");
    run(owner, "backup verify default");
    std::fs::write(nodes.scratch.join(LISTING), run(owner, "backup list default").to_string()).unwrap();
    nodes.pack(&BATCHES.map(Workload::queries).concat(), archive);
}

/// Also returns the listed archives.
fn unpack(version: u32) -> (Deployment, Value) {
    let name = format!("edition-{version}-linked-backup.tar.gz");
    let nodes = Deployment::unpack(1, &super::record(&name, write_archive));
    let listing: Value =
        serde_json::from_slice(&std::fs::read(nodes.scratch.join(LISTING)).unwrap()).unwrap();
    (nodes, listing["archives"].clone())
}

#[test]
fn a_released_backup_restores_into_a_new_cluster_and_finishes_its_work() {
    BACKUP_VERSIONS.into_iter().for_each(restore_into_new_cluster);
}

fn restore_into_new_cluster(version: u32) {
    let (mut nodes, archives) = unpack(version);
    std::fs::remove_dir_all(nodes.scratch.join("n1")).unwrap();
    nodes.start();
    let (server, cluster) = (&nodes.servers[0], archives[0]["cluster"].as_str().unwrap());
    run(server, &format!("cluster restore --from {STORE} --cluster {cluster} --yes"));
    run(server, "hub thaw default --yes");
    nodes.assert_matches_record();
    for batch in BATCHES {
        Workload::connect(server).finish(batch);
    }
    run(server, "backup create default");
    assert_eq!(run(server, "backup verify default")["instances"], instances(server, "default").len());
}

#[test]
fn a_released_link_continues_its_archive_and_switches_back() {
    BACKUP_VERSIONS.into_iter().for_each(continue_and_switch_back);
}

fn continue_and_switch_back(version: u32) {
    let (mut nodes, archives) = unpack(version);
    (0..2).for_each(|_| nodes.start());
    let (owner, standby) = (&nodes.servers[0], &nodes.servers[1]);
    wait_for_role(owner, "owner");
    nodes.assert_matches_record();
    assert_eq!(run(owner, "link receipt default")["kind"], "switchover");

    let before_switchover = archives[1]["ranges"][0]["to"].as_str().unwrap();
    run(owner, &format!("hub restore default --at {before_switchover} --as earlier --yes"));
    let earlier = instances(owner, "earlier");
    assert_eq!(BATCHES.map(|batch| earlier.contains(&format!("{batch}-open"))), [true, false]);

    Workload::connect(owner).finish(BATCHES[0]);
    assert_eq!(run(owner, "backup create default")["archive"], archives[0]["archive"]);
    assert_eq!(run(owner, "backup verify default")["instances"], instances(owner, "default").len());
    switch_over(owner, standby);
    Workload::connect(standby).finish(BATCHES[1]);
}
