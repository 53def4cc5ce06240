//! Tests the health of three nodes as they are lost one by one.

use serde_json::Value;

use crate::cluster::Cluster;
use crate::server::NOT_PASSED;
use crate::until::until;

/// Waits until the first node reports this health for a subject, with these words in its findings.
fn becomes(cluster: &Cluster, subject: &str, health: &str, words: &str) {
    until(|| {
        let program = cluster.nodes[0].server().outlast(&["--quiet", "-o", "jsonl", "health", "show"]);
        let output = program.succeeded_or(NOT_PASSED);
        let mut all =
            output.lines().filter(|line| line.contains(words)).flat_map(serde_json::from_str::<Value>);
        if all.any(|it| it["subject"] == subject && it["health"] == health) {
            return Ok(());
        }
        Err(format!("{subject} is not {health} with {words:?}: {output}"))
    });
}

#[test]
fn any_node_reports_watchdogs_lost_nodes_and_quorum_loss() {
    let mut cluster = Cluster::of_three_with(&[]);
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    let run = |line| cluster.nodes[1].server().outlast(&words(line)).succeeded();
    becomes(&cluster, "hub/attic", "warning", "no worker handles 1 turn");
    run("hub delete attic --yes");
    becomes(&cluster, "cluster", "ok", "");
    run("health report node/n3 warning worn --source smart --property disk");
    becomes(&cluster, "node/n3", "warning", "worn");
    cluster.run_expecting_exit(0, &words("health show --warning-is-error"), NOT_PASSED);
    let is_named_by =
        |node| cluster.run_json(node, &["status"]).to_string().contains("reported for n3 (disk)");
    assert!(!is_named_by(0), "a warning is no error");
    run("health report node/n3 error gone --source smart --property disk");
    until(|| is_named_by(0).then_some(()).ok_or_else(|| "the status does not name n3".to_owned()));
    run("health report node/n3 ok --source smart --property disk --ttl 1s");
    becomes(&cluster, "node/n3", "error", "report not renewed");
    until(|| is_named_by(0).then_some(()).ok_or_else(|| "the status misses the silent watchdog".to_owned()));
    run("health withdraw node/n3 --source smart --property disk");
    becomes(&cluster, "cluster", "ok", "");
    let forged =
        cluster.run_expecting_exit(0, &words("health report cluster ok --source outlast --property x"), 1);
    assert!(forged.contains("OL-2089"), "{forged}");

    cluster.kill(2);
    becomes(&cluster, "node/n3", "error", "unreachable from all other nodes");
    becomes(&cluster, "hub/default/0", "warning", "2 of 3 are reachable");
    cluster.kill(1);
    becomes(&cluster, "hub/default/0", "error", "no quorum");
    becomes(&cluster, "catalog", "error", "health reports cannot be read");
    cluster.run_expecting_exit(
        0,
        &words("health show --unhealthy-nodes 100 --unhealthy-hubs 100"),
        NOT_PASSED,
    );
}
