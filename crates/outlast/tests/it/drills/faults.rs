//! Each fault takes effect and heals, on three nodes of one site.

use serde_json::json;

use super::{REFUSED, has_metric, run, says, words};
use crate::cluster::Cluster;
use crate::scratch::Scratch;
use crate::server::{NOT_PASSED, Server, Settings};

const SETTINGS: Settings = &[
    ("OUTLAST_FAULTS__ENABLED", "true"),
    ("OUTLAST_PLACEMENT__REPLACE_AFTER", "1h"),
    ("OUTLAST_BACKUP__INTERVAL", "500ms"),
    ("OUTLAST_HOSTING__ENABLED", "true"),
    ("OUTLAST_HOSTING__ALLOW_SAME_USER", "true"),
];

#[test]
fn every_fault_takes_effect_and_heals() {
    let (cluster, scratch) = (Cluster::of_each(&[SETTINGS; 3]), Scratch::new());
    let server = cluster.nodes[0].server();
    run(server, "hub create default --partitions 1");
    run(server, "instance start kept --id kept");
    restart_processes(&cluster);
    pause_and_move_replicas(server);
    cut_links(server);
    lose_data(server, &scratch);
    run_chaos(server);
    assert_eq!(run(server, "instance show kept")["id"], "kept");
    assert_eq!(run(server, "instance show keepsake --hub attic")["id"], "keepsake");
    says(server, "audit list --limit 1000 -o json", "pause-replica of default on n2 for 600s");
}

fn restart_processes(cluster: &Cluster) {
    let (server, victim) = (cluster.nodes[0].server(), cluster.nodes[2].server());
    run(server, "service create idle --instances 1 --wait -- sleep 600");
    let pid = |it: &serde_json::Value| it["instances"][0]["pid"].as_u64();
    let before = pid(&server.poll_json(&words("service show idle"), |it| pid(it).is_some()));
    run(server, "fault start restart-service --service idle");
    server.poll_json(&words("service show idle"), |it| pid(it).is_some() && pid(it) != before);

    let before = victim.status()["started_at"].clone();
    run(server, "fault start restart-node --node n3");
    victim.poll_json(&["status"], |it| it["ready"] == true && it["started_at"] != before);
}

fn pause_and_move_replicas(server: &Server) {
    run(server, "fault start pause-replica --node n2 --for 10m");
    says(server, "partition dump default 0 -o json", "an injected fault keeps it closed");
    says(server, "health show", "OL-8105");
    assert_eq!(says(server, "fault start restart-node --node n3", "a quorum is 2"), Some(REFUSED));
    assert_eq!(says(server, "drill run app-loss", "is active"), Some(REFUSED));
    run(server, "fault stop --all");
    let moved = run(server, "fault start move-leader --for 10m");
    server.poll_json(&words("partition list default"), |it| {
        moved["target"] == format!("default to n{}", it["partitions"][0]["leader"])
    });
    run(server, "fault start quorum-loss --for 10m");
    says(server, "health show", "quorum lost since");
    run(server, "fault stop --all");
    assert_eq!(run(server, "instance show kept")["id"], "kept");
}

/// The contacted node isolates itself, so neither `stop` nor expiry can rely on the catalog.
fn cut_links(server: &Server) {
    run(server, "fault start cut-links --node n1 --for 10m");
    has_metric(server, "outlast_faults_active{kind=\"cut-links\"} 1");
    let listed = run(server, "fault list");
    assert_eq!(
        (&listed["partial"], &listed["faults"][0]["target"]),
        (&json!(true), &json!("n1 from n2, n3"))
    );
    run(server, &format!("fault stop {}", listed["faults"][0]["id"]));
    run(server, "fault start cut-links --node n1 --for 1s");
    server.poll_json(&words("fault list"), |it| it["partial"] == false && it["faults"] == json!([]));
}

fn lose_data(server: &Server, scratch: &Scratch) {
    says(server, "fault start full-data-loss --yes", "verified backup");
    run(server, &format!("backup enable default --to {}", scratch.join("store").display()));
    run(server, "backup create default");
    run(server, "fault start block-archive --hub default --for 10m");
    says(server, "backup create default", "blocked by injected fault");
    run(server, "fault stop --all");
    run(server, "backup create default");
    run(server, "backup verify default");
    assert_eq!(says(server, "fault start full-data-loss", "--yes"), Some(REFUSED));
    assert_eq!(run(server, "fault start full-data-loss --yes")["partitions"][0]["from_backup"], true);
    run(server, "recovery decide default keep --yes");
}

fn run_chaos(server: &Server) {
    let draws = |seed: u32| run(server, &format!("chaos run --seed {seed} --dry-run"))["faults"].clone();
    assert_eq!(draws(7), draws(7));
    assert_ne!(draws(7), draws(8));
    assert_eq!(says(server, "chaos run --seed 7 --for 3s --fault-max 1s", "verdict: PASS"), Some(0));
    let mut chaos = server.outlast(&words("chaos run --seed 7 --fault-max 1s --settle 5s --hub default"));
    chaos.wait_for("the start", |line| line.contains("chaos with seed").then_some(()));
    run(server, "health report cluster error down --source probe --property checkout");
    assert!(chaos.failed_with(NOT_PASSED).contains("the cluster is unhealthy"));
}
