//! Data directories written by the released binary open with all their state, and their work continues.
//!
//! Each archive holds two batches of the workload. A clean shutdown checkpointed the first into the tables. The nodes
//! were killed after the second, which is therefore only in the WAL.

use std::path::Path;
use std::process::Command;

use super::deployment::Deployment;
use super::workload::Workload;
use crate::server::outlast;

const CHECKPOINTED: &str = "checkpointed";
const WAL_ONLY: &str = "walonly";
/// The cluster versions that have records.
const VERSIONS: [u32; 3] = [4, 5, 6];

/// Confirms that opening the directories takes both reading the tables and replaying the WAL.
fn assert_has_checkpoint_and_tail(nodes: &Deployment) {
    for node in 1..=nodes.size {
        let search = |batch| nodes.run(&mut Command::new("grep"), &format!("-rl {batch} n{node}/tables"));
        search(CHECKPOINTED).succeeded();
        search(WAL_ONLY).failed_with(1);
    }
}

fn write_archive(size: usize, archive: &Path) {
    let mut nodes = Deployment::new(size);
    nodes.bootstrap();
    Workload::connect(&nodes.servers[0]).write(CHECKPOINTED);
    // No node has this label, so the service never runs.
    nodes.query("service create web --instances 1 --label disk=tape --env KEY=value -- ./web");
    nodes.query("recovery policy default --quorum-loss-wait 24h --accept-data-loss");
    nodes.stop();
    nodes.start();
    Workload::connect(&nodes.servers[0]).write(WAL_ONLY);
    let mut queries = [CHECKPOINTED, WAL_ONLY].map(Workload::queries).concat();
    queries.push("recovery policy default".to_owned());
    nodes.pack(&queries, archive);
}

fn unpack(version: u32, size: usize) -> Deployment {
    let name = format!("edition-{version}-{}.tar.gz", if size == 1 { "one-node" } else { "three-nodes" });
    let nodes = Deployment::unpack(size, &super::record(&name, |path| write_archive(size, path)));
    assert_has_checkpoint_and_tail(&nodes);
    if size > 1 {
        nodes.run(&mut outlast(), "cluster new-authority ca --data n1").succeeded();
        for node in 1..=size {
            nodes.run(&mut outlast(), &format!("cluster take-authority ca --data n{node}")).succeeded();
        }
    }
    nodes
}

fn check(version: u32, size: usize) {
    let mut nodes = unpack(version, size);
    nodes.start();
    nodes.assert_matches_record();

    let lease = nodes.servers[0].outlast(&["lease", "show", "default"]).succeeded();
    assert_eq!(
        lease.contains("opt in with `outlast lease follow-workers default on`"),
        version < 5,
        "{lease}"
    );
    if version >= 5 {
        let service = &nodes.query("service show web")["versions"][0];
        assert!(service["command"][0] == "./web" && service["env"][0] == "KEY", "{service}");
    }

    // Again, from the checkpoint that the current binary writes.
    nodes.stop();
    nodes.start();
    nodes.assert_matches_record();
    for batch in [CHECKPOINTED, WAL_ONLY] {
        Workload::connect(&nodes.servers[size - 1]).finish(batch);
    }
    nodes.query("audit verify");
    nodes.stop();
    for node in 1..=size {
        nodes.run(&mut outlast(), &format!("doctor --data n{node}")).succeeded();
    }
}

#[test]
fn a_released_standalone_node_opens_and_finishes_its_work() {
    VERSIONS.into_iter().for_each(|version| check(version, 1));
}

#[test]
fn a_released_cluster_opens_and_finishes_its_work() {
    VERSIONS.into_iter().for_each(|version| check(version, 3));
}

#[test]
fn a_hold_keeps_the_released_cluster_version_until_it_is_finalized() {
    for (version, size) in VERSIONS.into_iter().flat_map(|version| [(version, 1), (version, 3)]) {
        let mut nodes = unpack(version, size);
        nodes.is_held = true;
        nodes.start();
        assert_eq!(nodes.query("upgrade hold")["version"], version);
        nodes.stop();
        nodes.is_held = false;
        nodes.start();
        let status = nodes.servers[0]
            .poll_json(&["upgrade", "status"], |it| it["waiting_for"] == serde_json::json!([]));
        assert!(status["version"] == version && status["held_by"].is_string(), "{status}");
        nodes.query("upgrade finalize --yes");
        nodes.servers[0].poll_json(&["upgrade", "status"], |it| it["version"] == status["supported"]);
    }
}

#[test]
fn search_covers_released_data_before_and_after_the_cluster_version_rises() {
    let mut nodes = unpack(4, 1);
    nodes.is_held = true;
    nodes.start();
    let server = &nodes.servers[0];
    let _worker = crate::search::populate(server);
    let long_id = format!("@counter@{}", "x".repeat(100));
    let check = |is_upgraded: bool| {
        server.poll_json(&["upgrade", "status"], |it| (it["version"] != 4) == is_upgraded && !it.is_null());
        crate::search::assert_filters(server, "");
        crate::search::assert_newest_first(server, &|| ());
        assert_eq!(nodes.query("instance count --name order")["count"], 6);
        let mut signal = server.outlast(&["entity", "signal", &long_id, "add"]);
        assert_eq!(signal.ended().success(), is_upgraded, "{}", signal.so_far());
    };
    check(false);
    nodes.query("upgrade finalize --yes");
    check(true);
}

#[test]
fn one_node_of_a_released_cluster_is_recovered_and_finishes_its_work() {
    VERSIONS.into_iter().for_each(recover_one_node);
}

fn recover_one_node(version: u32) {
    let mut nodes = unpack(version, 3);
    let proxy = nodes.hosts[0].proxy.clone().expect("each host has a proxy");
    for step in ["plan --dead n2,n3 --accept-single-copy --out plan.json", "apply --plan plan.json --yes"] {
        nodes
            .run(outlast().env("OUTLAST_PEERS__PROXY", &proxy), &format!("cluster recover {step} --data n1"))
            .succeeded();
    }
    nodes.start_next("");
    nodes.query("recovery decide default keep --yes");
    nodes.assert_matches_record();
    for batch in [CHECKPOINTED, WAL_ONLY] {
        Workload::connect(&nodes.servers[0]).finish(batch);
    }
    nodes.query("audit verify");
}
