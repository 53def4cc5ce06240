//! `partition recover` on five nodes, of which at most two are lost so that the catalog keeps its quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use archive::frame;
use archive::objects::Segment;
use engine::cluster_version::CLUSTER_VERSION;
use jiff::Timestamp;
use prost::Message as _;
use prost::bytes::Bytes;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::scratch::Scratch;
use crate::server::{Server, Settings};
use crate::until::{until, until_it_is};

const NODES: usize = 5;
pub(super) const SETTINGS: Settings = &[
    ("OUTLAST_PLACEMENT__REPLACE_AFTER", "1h"),
    ("OUTLAST_SERVING__LEASE", "6s"),
    ("OUTLAST_SERVING__RENEW", "500ms"),
    ("OUTLAST_BACKUP__INTERVAL", "500ms"),
];

pub(super) fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

/// Runs a command, again while the cluster is unavailable.
pub(crate) fn run(server: &Server, command: &str) -> Value {
    server.poll_json(&words(command), |answer| !answer.is_null())
}

/// Repeats a command until its output has `text`, since nodes notice a failure at different times.
#[track_caller]
pub(crate) fn says(server: &Server, command: &str, text: &str) -> String {
    until(|| {
        let mut program = server.outlast(&words(command));
        let (_, output) = (program.ended(), program.so_far());
        if output.contains(text) { Ok(output) } else { Err(format!("`{command}` lacks {text}: {output}")) }
    })
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn time(value: &Value) -> Timestamp {
    value.as_str().unwrap().parse().unwrap()
}

/// The creation time of each instance.
pub(crate) fn instances(server: &Server, hub: &str) -> BTreeMap<String, Timestamp> {
    let listed = run(server, &format!("--hub {hub} instance list --limit 1000"));
    items(&listed["instances"])
        .iter()
        .map(|it| (it["id"].as_str().unwrap().to_owned(), time(&it["created_at"])))
        .collect()
}

/// The nodes of each partition, once no replica moves or lags.
pub(crate) fn holders(cluster: &Cluster, hub: &str) -> Vec<Vec<usize>> {
    cluster.poll_json(0, &words("node list"), |it| {
        items(&it["nodes"]).iter().all(|it| it["silent_since"].is_null())
    });
    cluster.poll_json(0, &words("cluster plan"), |it| it["moves"] == json!([]));
    let is_settled = |partition: &Value| {
        let (replicas, voters) = (items(&partition["replicas"]), items(&partition["voters"]));
        replicas.len() == voters.len()
            && replicas.iter().all(|it| voters.contains(&it["replica"]) && it["lag"] == 0)
    };
    let listed = cluster.poll_json(0, &["partition", "list", hub], |it| {
        it.is_object() && items(&it["partitions"]).iter().all(is_settled)
    });
    let index = |replica: &Value| replica["node_name"].as_str().unwrap()[1..].parse::<usize>().unwrap() - 1;
    items(&listed["partitions"]).iter().map(|it| items(&it["replicas"]).iter().map(index).collect()).collect()
}

fn other_than(nodes: &[usize]) -> usize {
    (0..NODES).find(|node| !nodes.contains(node)).unwrap()
}

/// Completes a chain of sub-orchestrations, whose messages cross between the partitions in both directions.
fn complete_chain(server: &Server, id: &str) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let worker = runtime.block_on(crate::rust::worker(server, "orders"));
    run(server, &format!("--hub orders instance start traced --id {id} --input 24"));
    server.poll_json(&["--hub", "orders", "instance", "show", id], |it| it["status"] == "completed");
    runtime.block_on(worker.stop());
}

#[test]
fn partitions_are_recovered_while_the_catalog_keeps_its_quorum() {
    let mut cluster = Cluster::of_each(&[SETTINGS; NODES]);
    from_a_lagging_survivor(&mut cluster);
    from_the_backup(&mut cluster, &Scratch::new());
    without_loss(&mut cluster);
}

fn from_a_lagging_survivor(cluster: &mut Cluster) {
    cluster.run_json(0, &words("hub create orders --partitions 2"));
    complete_chain(cluster.nodes[0].server(), "early");
    let [mut broken, healthy] = holders(cluster, "orders").try_into().unwrap();
    broken.sort_by_key(|node| healthy.contains(node));
    let (lost, survivor, other) = ([broken[0], broken[1]], broken[2], other_than(&broken));
    assert!(!healthy.contains(&lost[0]), "partition 1 must keep its quorum");
    says(cluster.nodes[other].server(), "partition recover orders 0 --yes", "OL-7001");
    says(cluster.nodes[other].server(), "partition recover orders 2 --yes", "from 0 to 1");
    cluster.stop(survivor);
    complete_chain(cluster.nodes[other].server(), "late");
    let before = instances(cluster.nodes[other].server(), "orders");
    run(cluster.nodes[other].server(), "hub freeze orders --yes");
    lost.into_iter().for_each(|node| cluster.kill(node));
    cluster.start_again(survivor);

    let plan = plan_and_refuse_bad_input(cluster.nodes[other].server(), other);
    // A file in place of the staging directory stops the recovery after the seal and the fence.
    let staging = cluster.nodes[survivor].data.join("staging");
    std::fs::write(&staging, "").unwrap();
    let waiting = cluster.nodes[other]
        .server()
        .outlast(&words(&format!("partition recover orders 0 --plan {plan} --yes")));
    cluster.poll_json(other, &words("recovery list"), |it| {
        it["recoveries"][0]["stage"] == "staging" && it["recoveries"][0]["blocked"].is_string()
    });
    cluster.kill(survivor);
    std::fs::remove_file(&staging).unwrap();
    cluster.start_again(survivor);
    assert!(waiting.succeeded().contains("outlast recovery decide orders keep"));

    let server = cluster.nodes[other].server();
    let missing = check_receipt(server, &before);
    says(server, "hub thaw orders --yes", "frozen by recovery-1");
    says(server, "recovery parked orders --drop 0-1-999 --yes", "OL-7006");
    run(server, "recovery decide orders keep --yes");
    server.poll_json(&words("recovery show 1"), |it| it["stage"] == "done" && it["decision"] == "keep");
    // The survivor never saw the manual freeze.
    says(server, &format!("--hub orders instance raise {} poke", missing[0]), "OL-6001");
    run(server, "hub thaw orders --yes");
    complete_chain(server, "afterwards");
    says(server, "audit list", "finish-recovery");

    // The two returning replicas are a quorum of the old lineage.
    lost.into_iter().for_each(|node| cluster.start_again(node));
    for node in broken {
        let files =
            || std::fs::read_dir(cluster.nodes[node].data.join("quarantine")).map_or(0, Iterator::count);
        until_it_is(files, |count| *count == ["table", "log", "seal"].len());
        let seen = instances(cluster.nodes[node].server(), "orders");
        assert!(
            seen.contains_key("afterwards") && !missing.iter().any(|id| seen.contains_key(id)),
            "{seen:?}"
        );
    }
}

/// Returns the plan's hash.
fn plan_and_refuse_bad_input(server: &Server, node: usize) -> String {
    // A plan is refused while the survivor opens its replicas.
    let shown = says(server, "partition recover orders 0 --dry-run", "data loss is possible");
    let plan = shown.split_once("Plan ").unwrap().1.split_once(':').unwrap().0.to_owned();
    says(server, "partition recover orders 0", "--yes");
    says(server, "partition recover orders 0 1 --yes", "orders/1 has a quorum");
    says(server, &format!("partition recover orders 0 --dead n{} --yes", node + 1), "is running or unknown");
    says(server, &format!("partition recover orders 0 --plan {plan} --accept-single-copy --yes"), "OL-7003");
    assert_eq!(run(server, "recovery list")["recoveries"], json!([]));
    plan
}

/// Checks that the receipt covers every instance that is gone, and returns those.
fn check_receipt(server: &Server, before: &BTreeMap<String, Timestamp>) -> Vec<String> {
    let (receipt, after) = (run(server, "recovery show 1"), instances(server, "orders"));
    assert_eq!([&receipt["stage"], &receipt["data_loss"]], ["awaiting_decision", "certain"], "{receipt}");
    let partition = &receipt["partitions"][0];
    let fates =
        BTreeSet::from_iter(items(&partition["messages"]).iter().filter_map(|it| it["fate"].as_str()));
    assert!(fates.contains("lost") && fates.contains("may_repeat"), "{receipt}");
    let at_risk = time(&partition["lost_from"])..=time(&partition["lost_until"]);
    let missing = Vec::from_iter(before.keys().filter(|id| !after.contains_key(*id)).cloned());
    assert!(!missing.is_empty() && !at_risk.contains(&after["early"]), "{receipt}");
    for id in &missing {
        assert!(at_risk.contains(&before[id]), "{id} is not covered by {receipt}");
        assert_eq!(run(server, &format!("partition resolve orders {id}"))["partitions"][0]["partition"], 0);
    }
    missing
}

/// Removes the start of an instance from an archived log, and leaves every object intact.
fn remove_start(store: &Path, id: &str, instance: &str) {
    let folder = format!("data/{id}/1/0/log");
    for file in std::fs::read_dir(store.join(&folder)).unwrap().map(Result::unwrap) {
        let path = format!("{folder}/{}", file.file_name().display());
        // The kill may have left a temporary file.
        let Ok(mut segment) =
            frame::open::<Segment>(&path, &Bytes::from(std::fs::read(file.path()).unwrap()))
        else {
            continue;
        };
        for entry in
            segment.entries.iter_mut().filter(|it| String::from_utf8_lossy(&it.data).contains(instance))
        {
            entry.data.clear();
        }
        std::fs::write(file.path(), frame::seal(&path, CLUSTER_VERSION, &segment.encode_to_vec())).unwrap();
    }
}

/// Two hubs lose their only replica. One is recovered from the correct part of its archive, and the other replaced.
fn from_the_backup(cluster: &mut Cluster, store: &Scratch) {
    let (hubs, server) = (["recovered", "replaced"], cluster.nodes[0].server());
    let url = format!("file://{}", store.join("store").display()).replace(' ', "%20");
    for hub in hubs {
        run(server, &format!("hub create {hub} --partitions 1 --replicas 1"));
        run(server, &format!("backup enable {hub} --to {url}"));
        run(server, &format!("--hub {hub} instance start unhandled --id before"));
        run(server, &format!("backup create {hub}"));
    }
    run(server, "--hub recovered instance start unhandled --id altered");
    let point = run(server, "backup create recovered");
    let mut lost = hubs.map(|hub| holders(cluster, hub)[0][0]).to_vec();
    lost.dedup();
    lost.iter().for_each(|node| cluster.kill(*node));
    let server = cluster.nodes[other_than(&lost)].server();
    remove_start(&store.join("store"), point["archive"].as_str().unwrap(), "altered");
    says(server, "partition recover recovered 0 --dry-run", "the backup, staged on");
    let replacing = server.outlast(&words("hub restore replaced --replace --no-preview --yes"));
    says(server, "partition recover recovered 0 --yes", "review the new plan");
    let receipt = run(server, "partition recover recovered 0 --yes");
    assert!(receipt["data_loss"] == "certain" && receipt.to_string().contains("wrong state"), "{receipt}");
    says(server, "backup create recovered", "resumes when its recovery ends");
    run(server, "recovery decide recovered keep --yes");
    server.poll_json(&words(&format!("recovery show {}", receipt["id"])), |it| it["stage"] == "done");
    assert!(replacing.succeeded().contains("are fenced"));
    assert!(run(server, "backup restores")["restores"][0]["unarchived"].to_string().contains("no quorum"));
    run(server, "hub thaw replaced --yes");
    for hub in hubs {
        run(server, &format!("--hub {hub} instance start unhandled --id later"));
        assert_eq!(Vec::from_iter(instances(server, hub).keys()), ["before", "later"]);
    }
    run(server, "backup create recovered");
    let copy = &run(server, "hub restore recovered --as copy --no-preview --yes")["restores"][0];
    assert!(copy["archive"] != receipt["archive"] && copy["lineage"] == 4, "{copy}");
    assert_eq!(instances(server, "copy").len(), 2);

    // The replaced hub is intact once its node has returned.
    let old = run(server, "backup restores")["restores"][0]["replaced"].as_str().unwrap().to_owned();
    lost.iter().for_each(|node| cluster.start_again(*node));
    let server = cluster.nodes[0].server();
    says(server, &format!("partition recover {old} 0 --dry-run"), "the replica on");
}

/// Every quorum of two voters includes the survivor.
fn without_loss(cluster: &mut Cluster) {
    let server = cluster.nodes[0].server();
    run(server, "hub create pair --partitions 1 --replicas 2");
    run(server, "--hub pair instance start unhandled --id before");
    let [lost, survivor] = holders(cluster, "pair").remove(0).try_into().unwrap();
    cluster.kill(lost);
    let server = cluster.nodes[survivor].server();
    says(server, "partition recover pair 0 --dry-run", "data loss is impossible");
    let receipt = run(server, &format!("partition recover pair 0 --dead n{} --yes", lost + 1));
    assert_eq!([&receipt["stage"], &receipt["data_loss"]], ["done", "impossible"], "{receipt}");
    assert_eq!(receipt["scope"], api::DISK_ASSUMPTION);
    run(server, "--hub pair instance start unhandled --id later");
    assert_eq!(instances(server, "pair").len(), 2);
}
