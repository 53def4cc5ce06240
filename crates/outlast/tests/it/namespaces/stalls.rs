//! Tests a disk that hangs or is slow while its node stays reachable.
//!
//! The parent module covers failing and full disks, and paused processes.

use super::{cluster, degraded_network, first_leads, inject, until_warned, warns};
use crate::cluster::{ORDERS, Shop};
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::Server;

const STALLED: &str = "OL-S016";
const SLOW: &str = "OL-S008";
const SILENT: &str = "OL-5033";

/// Blocks all of a server's file reads, writes and syncs while the returned program runs.
fn hang_disk(server: &Server) -> Program {
    inject(server, "pread64,pwrite64,fdatasync,fsync", "delay_enter=600s")
}

#[test]
fn orders_continue_through_a_leader_whose_disk_hangs() {
    let (_wires, mut cluster) = cluster(degraded_network());
    cluster.has_leaders();
    cluster.move_leaders("n1");
    let mut shop = Shop::open(&cluster, (1, 0));
    shop.client.wait_for_lines(ORDERS / 8, "acknowledged");
    let hangs = hang_disk(cluster.nodes[0].server());
    cluster.run_json(1, &["instance", "start", "unhosted", "--id", "meanwhile"]);
    shop.close();
    until_warned(&cluster, 0, STALLED);
    until_warned(&cluster, 1, SILENT);
    drop(hangs);
    cluster.poll_json(1, &["status"], |status| !warns(status, SILENT));
    // The node forms a quorum with one other again.
    cluster.kill(1);
    cluster.run_json(2, &["instance", "start", "unhosted", "--id", "afterwards"]);
}

#[test]
fn node_with_a_slow_disk_gives_up_leadership() {
    let (_wires, cluster) = cluster(degraded_network());
    cluster.poll_json(1, &["partition", "list", "default"], first_leads);
    let _slow = inject(cluster.nodes[0].server(), "fdatasync", "delay_enter=600ms");
    let shop = Shop::open(&cluster, (1, 0));
    until_warned(&cluster, 1, SLOW);
    shop.close();
    cluster.poll_json(1, &["partition", "list", "default"], |listed| !first_leads(listed));
}

#[test]
fn single_node_reports_a_hung_disk_and_recovers() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    server.run_json(&["hub", "create", "default"]);
    let hangs = hang_disk(&server);
    let sequence = Program::start(python("scenarios.py").args([server.grpc().as_str(), "sequence"]));
    server.poll_json(&["status"], |status| warns(status, STALLED));
    drop(hangs);
    sequence.succeeded();
    server.poll_json(&["status"], |status| !warns(status, STALLED));
}

#[test]
fn node_with_a_hung_disk_stops_on_request_and_loses_nothing() {
    let scratch = Scratch::new();
    let short_timeout = &[("OUTLAST_NODE__DRAIN_TIMEOUT", "1s"), ("OUTLAST_STORAGE__STALL_AFTER", "1s")];
    let mut server = Server::start_with(&scratch.join("data"), short_timeout);
    server.run_json(&["instance", "start", "unhosted", "--id", "before"]);
    let hangs = hang_disk(&server);
    server.signal("TERM");
    server.says("shutdown timed out");
    // A traced process does not exit until its tracer detaches.
    drop(hangs);
    assert_eq!(server.stop().code(), Some(1));
    server.restart();
    assert_eq!(server.run_json(&["instance", "show", "before"])["status"], "pending");
}
