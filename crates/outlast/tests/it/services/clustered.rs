//! A hosted Python worker on three nodes, through the loss of processes, nodes and the catalog's quorum.

use std::ops::Range;

use serde_json::json;

use super::*;
use crate::cluster::Cluster;
use crate::program::given;
use crate::scratch::Scratch;
use crate::server::outlast;

const WORKER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../samples/hosted_worker/worker.py");
const REPLACE_SOON: (&str, &str) = ("OUTLAST_HOSTING__REPLACE_AFTER", "6s");
const ALL: &[&str] = &["n1", "n2", "n3"];

fn first(cluster: &Cluster) -> &Server {
    cluster.nodes[0].server()
}

fn start_orders(server: &Server, numbers: Range<u32>) {
    for number in numbers {
        server.poll_json(
            &words(&format!("instance start order --id o{number} --input {number}")),
            Value::is_object,
        );
    }
}

fn finish_orders(server: &Server, numbers: Range<u32>) {
    for number in numbers {
        let id = format!("o{number}");
        server.poll_json(&["instance", "raise", &id, "packed"], Value::is_object);
        let order = server.poll_json(&["instance", "show", &id], |it| it["status"] == "completed");
        assert_eq!(order["output"], json!([format!("charged {number}"), format!("shipped {number}")]));
    }
}

/// Starts a node whose listeners require TLS and a credential, and labels it.
fn start_with_tls(cluster: &mut Cluster, node: usize, scratch: &Scratch) {
    let (mut issue, mut server) = (outlast(), outlast());
    issue.args(words("cluster certificate 127.0.0.1 --data")).arg(&cluster.nodes[0].data);
    Program::start(issue.arg("--out").arg(scratch.join("tls"))).succeeded();
    server.env("OUTLAST_TLS__CERTIFICATE", scratch.join("tls/server.pem"));
    server.env("OUTLAST_TLS__KEY", scratch.join("tls/server.key"));
    server.env("OUTLAST_SECURITY__TRUST_LOOPBACK", "false").env("OUTLAST_LOCATION__LABELS", "tls=yes");
    cluster.nodes[node].start_as(server, &[]);
}

#[test]
fn a_hosted_worker_finishes_orders_through_process_and_node_kills() {
    let mut cluster = Cluster::of_three_with(&[ENABLED, SAME_USER, REPLACE_SOON]);
    let python = given("OUTLAST_PYTHON").display().to_string();
    create(first(&cluster), "shop --instances -1 --stop-timeout 2s", &[&python, "-B", WORKER]);
    create(first(&cluster), "pair --instances 2", &["sleep", "3600"]);
    ready_on(first(&cluster), "shop", ALL);

    start_orders(first(&cluster), 0..9);
    finish_orders(first(&cluster), 0..3);
    let killed = ready_on(first(&cluster), "shop", ALL);
    killed.iter().copied().for_each(kill);
    finish_orders(first(&cluster), 3..6);
    until_reported(first(&cluster), "service show shop", "ended by signal 9");
    let workers = until_it_is(
        || ready_on(first(&cluster), "shop", ALL),
        |now| now.iter().all(|it| !killed.contains(it)),
    );

    let pair = cluster.poll_json(0, &words("service show pair"), |it| it["ready"] == 2);
    let (lost, other) = if pair["instances"][1]["node"] == "n2" { (1, 2) } else { (2, 1) };
    cluster.kill(lost);
    until_ended(&[workers[lost]]);
    finish_orders(first(&cluster), 6..9);
    let survivors = ["n1", ALL[other]];
    let pair = ready_on(first(&cluster), "pair", &survivors);
    let worker = ready_on(first(&cluster), "shop", &survivors)[0];

    // Without a quorum, instances keep running, are restarted, and return with their node.
    cluster.kill(other);
    kill(pair[0]);
    until_reported(first(&cluster), "service show pair", "ended by signal 9");
    cluster.poll_json(0, &words("service show pair"), |it| it["instances"][0]["state"] == "ready");
    cluster.poll_json(0, &words("service resolve shop"), |it| it["endpoints"][0]["pid"] == worker);
    cluster.kill(0);
    cluster.start_again(0);
    cluster.poll_json(0, &words("service show pair"), |it| it["instances"][0]["state"] == "ready");

    let scratch = Scratch::new();
    cluster.start_again(other);
    start_with_tls(&mut cluster, lost, &scratch);
    ready_on(first(&cluster), "shop", ALL);
    cluster.poll_json(0, &words("service scale shop --label tls=yes"), Value::is_object);
    ready_on(first(&cluster), "shop", &[ALL[lost]]);
    start_orders(first(&cluster), 9..10);
    finish_orders(first(&cluster), 9..10);
    until_reported(first(&cluster), "service logs shop", &format!("shipping order 9 from {}", ALL[lost]));
}

#[test]
fn a_failing_instance_moves_and_a_port_has_one_service_per_node() {
    let cluster = Cluster::of_three_with(&[ENABLED, SAME_USER]);
    let (server, script) = (first(&cluster), "[ $OUTLAST_NODE = n2 ] && exec sleep 600");
    // Nothing listens on the port.
    create(server, "picky --instances 1 --port 9", &["sh", "-c", script]);
    ready_on(server, "picky", &["n2"]);
    create(server, "rest --instances 3 --port 9", &["sleep", "600"]);
    ready_on(server, "rest", &["n1", "n3"]);
    until_reported(server, "service show rest", "n2 has given port 9 to service picky");
}

#[test]
fn prediction_counts_on_the_restart_of_a_hosted_worker() {
    let mut cluster = Cluster::of_three_with(&[ENABLED, SAME_USER, REPLACE_SOON]);
    let python = given("OUTLAST_PYTHON").display().to_string();
    create(first(&cluster), "shop --instances 1", &[&python, "-B", WORKER]);
    let shop = cluster.poll_json(0, &words("service show shop"), |it| it["ready"] == 1);
    let lost = ALL.iter().position(|it| shop["instances"][0]["node"] == *it).expect("it runs on a node");
    let survivor = (lost + 1) % ALL.len();
    cluster.poll_json(survivor, &["cluster", "plan", "--lose", ALL[lost]], |plan| {
        let mut hubs = plan["hubs"].as_array().into_iter().flatten();
        hubs.any(|it| it["reason"] == "service shop restarts on another node after 6s")
    });
    cluster.kill(lost);
    start_orders(cluster.nodes[survivor].server(), 0..1);
    finish_orders(cluster.nodes[survivor].server(), 0..1);
}
