//! Data directories written by the released binary open with all their state, and their work continues.
//!
//! Each archive holds two batches of the workload. A clean shutdown checkpointed the first into the tables. The nodes
//! were killed after the second, which is therefore only in the WAL.

use std::path::Path;
use std::process::Command;

use serde_json::json;

use super::deployment::Deployment;
use super::workload::Workload;
use crate::server::outlast;
use crate::until::until_it_is;

const CHECKPOINTED: &str = "checkpointed";
const WAL_ONLY: &str = "walonly";
/// The cluster versions that have records.
const VERSIONS: [u32; 3] = [4, 5, 6];
/// The version of the previous release, which is the lowest that this one serves.
const PREVIOUS: u32 = 6;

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
        nodes.run(&mut outlast(), "cluster create-ca ca --data n1").succeeded();
        for node in 1..=size {
            nodes.run(&mut outlast(), &format!("cluster install-ca ca --data n{node}")).succeeded();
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
fn a_hold_keeps_the_previous_cluster_version_until_it_is_finalized() {
    for (version, size) in VERSIONS.into_iter().flat_map(|version| [(version, 1), (version, 3)]) {
        let mut nodes = unpack(version, size);
        nodes.is_held = true;
        nodes.start();
        assert_eq!(nodes.query("upgrade hold")["version"], PREVIOUS);
        nodes.stop();
        nodes.is_held = false;
        nodes.start();
        let status = nodes.servers[0].poll_json(&["upgrade", "status"], |it| it["waiting_for"] == json!([]));
        assert!(status["version"] == PREVIOUS && status["held_by"].is_string(), "{status}");
        nodes.query("upgrade finalize --yes");
        nodes.servers[0].poll_json(&["upgrade", "status"], |it| it["version"] == status["supported"]);
    }
}

#[test]
fn an_older_cluster_serves_only_once_all_its_nodes_run_this_release() {
    for version in VERSIONS.into_iter().filter(|version| *version < PREVIOUS) {
        let mut nodes = unpack(version, 3);
        let format =
            |nodes: &Deployment| std::fs::read_to_string(nodes.scratch.join("n1/log/format")).unwrap();
        let released = format(&nodes);

        // Two nodes are a quorum of every group, but the third might still run its old binary.
        nodes.start_next("");
        nodes.start_next("");
        for server in &mut nodes.servers {
            let is_reported = |line: &str| line.contains("OL-2085") && line.contains("n3");
            until_it_is(|| server.log(), |log| log.lines().any(is_reported));
            let status = server.poll_json(&["upgrade", "status"], |it| it["waiting_for"] == json!(["n3"]));
            assert_eq!(status["version"], version);
            until_it_is(|| server.status()["warnings"].to_string(), |warnings| is_reported(warnings));
            assert!(!server.outlast(&["entity", "signal", "@counter@early", "add"]).ended().success());
        }
        assert_eq!(format(&nodes), released, "the old binary can still open the directory");

        nodes.start_next("");
        nodes.wait_until_ready();
        nodes.assert_matches_record();
        for batch in [CHECKPOINTED, WAL_ONLY] {
            Workload::connect(&nodes.servers[2]).finish(batch);
        }
        nodes.query("audit verify");
    }
}

#[test]
fn search_covers_data_that_was_written_without_indexes() {
    let mut nodes = unpack(4, 1);
    nodes.start();
    let server = &nodes.servers[0];
    let _worker = crate::search::populate(server);
    crate::search::assert_filters(server, "");
    crate::search::assert_newest_first(server, &|| ());
    assert_eq!(nodes.query("instance count --name order")["count"], 6);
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
