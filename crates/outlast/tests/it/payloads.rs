//! Values of several MiB with the published Python and JavaScript SDKs, also over kills of the server.
//!
//! The scenarios are in `tests/sdk/python/payloads.py` and `tests/sdk/js/payloads.mjs`. The workers accept large
//! messages: the server detects that for JavaScript, and is configured for it for Python.

use serde_json::Value;

use crate::cluster::Cluster;
use crate::program::{Program, node, python};
use crate::scratch::Scratch;
use crate::server::Server;

/// One work item holds several values of 3 MiB.
const LARGE_ITEMS: &[(&str, &str)] = &[("OUTLAST_WORK__ITEM_BYTES_MAX", "64MiB")];

#[test]
fn three_mebibyte_values_work_everywhere_in_python() {
    let scratch = Scratch::new();
    let server = Server::start_with(&scratch.join("data"), LARGE_ITEMS);
    Program::start(python("payloads.py").args(["everywhere", &server.grpc()])).succeeded();
}

#[test]
fn three_mebibyte_values_work_everywhere_in_javascript() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    Program::start(node("payloads.mjs").args([server.grpc().as_str()])).succeeded();
}

#[test]
fn value_over_the_message_limit_fails_without_blocking_other_work_in_python() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    Program::start(python("payloads.py").args(["beyond", &server.grpc()])).succeeded();
}

#[test]
fn hundreds_of_concurrent_large_reads_succeed_without_closing_a_session() {
    let mut cluster = Cluster::of_three_with(&[]);
    cluster.is_at_rest();
    cluster.move_leaders("n2");
    Program::start(python("greedy.py").args([cluster.grpc(0), cluster.nodes[1].server().http()])).succeeded();
    let log = cluster.nodes[1].log();
    assert!(!log.contains("OL-4006"), "{log}");
}

const ORDERS: usize = 12;

#[test]
fn large_values_survive_server_kills_intact() {
    let scratch = Scratch::new();
    let mut server = Server::start_with(&scratch.join("data"), LARGE_ITEMS);
    let mut shop =
        Program::start(python("payloads.py").args(["kills", &server.grpc()]).arg(ORDERS.to_string()));
    shop.wait_for_lines(ORDERS / 3, "acknowledged");
    server.kill_and_restart();
    shop.wait_for_lines(2 * ORDERS / 3, "acknowledged");
    server.kill_and_restart();
    shop.wait_for_lines(ORDERS / 4, "finished");
    server.kill_and_restart();
    let verdict = shop.wait_for("the verdict", |line| serde_json::from_str::<Value>(line).ok());
    assert_eq!(verdict["finished"], ORDERS, "{verdict}");
    assert_eq!(verdict["wrong"], Value::Array(Vec::new()), "{verdict}");
}
