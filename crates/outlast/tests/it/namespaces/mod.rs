//! Tests three real nodes, each with its own network and clock, under lossy links, one-way partitions, paused or killed
//! processes, clock jumps, and failing, hanging or full disks.
//!
//! `cargo xtask test namespaces` runs these if the kernel allows unprivileged namespaces. Every acknowledged order is
//! checked (`tests/sdk/python/orders.py`). `wires` emulates the hosts and network.

mod full_disk;
pub(crate) mod host;
mod names;
mod narrow;
mod smoke;
mod stalls;
mod wires;

use std::process::Command;
use std::time::Duration;

use crate::cluster::{Cluster, ORDERS, Reached, Shop};
use crate::program::{Program, given};
use crate::server::Server;
use wires::{NetworkConditions, Wires};

/// The peer port.
const PEERS: u16 = 4003;

fn degraded_network() -> NetworkConditions {
    NetworkConditions { delay: Duration::from_millis(1)..Duration::from_millis(9), lost: 10, doubled: 10 }
}

/// A three-node cluster under these network conditions.
fn cluster(conditions: NetworkConditions) -> (Wires, Cluster) {
    let wires = Wires::new(3, conditions);
    let reached = [0, 1, 2].map(|host| Reached {
        address: format!("{}:{PEERS}", Wires::address(host)),
        proxy: None,
        host: wires.host(host),
    });
    let cluster = Cluster::start(reached, &[], |_, _| {});
    (wires, cluster)
}

/// Tests start in name order, so this one, the longest, must sort first.
#[test]
fn a_cluster_finishes_all_orders_once_through_a_series_of_faults() {
    smoke::run();
}

#[test]
fn orders_finish_once_over_bad_links_while_one_node_is_paused_and_another_killed() {
    let (wires, mut cluster) = cluster(degraded_network());
    let mut shop = Shop::open(&cluster, (1, 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    cluster.nodes[0].signal("STOP");
    shop.client.wait_for_lines(ORDERS / 2, "acknowledged");
    cluster.nodes[0].signal("CONT");
    shop.client.wait_for_lines(ORDERS / 8, "finished");
    cluster.has_leaders();
    cluster.kill(2);
    shop.client.wait_for_lines(ORDERS / 2, "finished");
    cluster.start_again(2);
    shop.close();
    let counts = wires.counts();
    assert!(counts.lost > 0 && counts.doubled > 0 && counts.overtaken > 0, "{counts:?}");
}

#[test]
fn orders_finish_once_through_one_way_partitions_and_clock_jumps() {
    let (wires, cluster) = cluster(degraded_network());
    let mut shop = Shop::open(&cluster, (0, 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    wires.cut(0, 1, true);
    wires.set_clock(0, 300);
    shop.client.wait_for_lines(ORDERS / 2, "acknowledged");
    wires.set_clock(1, -300);
    shop.client.wait_for_lines(ORDERS / 4, "finished");
    wires.cut(0, 1, false);
    wires.set_clock(0, -300);
    shop.close();
}

/// Waits until a node reports a warning with this code.
fn until_warned(cluster: &Cluster, node: usize, code: &str) {
    cluster.poll_json(node, &["status"], |status| warns(status, code));
}

fn first_leads(listed: &serde_json::Value) -> bool {
    listed["partitions"].as_array().expect("a list").iter().any(|partition| partition["leader"] == 1)
}

fn warns(status: &serde_json::Value, code: &str) -> bool {
    status["warnings"].as_array().into_iter().flatten().any(|warning| warning["code"] == code)
}

#[test]
fn a_leader_whose_clock_is_an_hour_ahead_uses_its_peers_time() {
    let (wires, mut cluster) = cluster(degraded_network());
    let mut shop = Shop::open(&cluster, (1, 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    cluster.kill(0);
    wires.set_clock(0, 3600);
    cluster.start_again(0);
    until_warned(&cluster, 0, "OL-1032");
    cluster.has_leaders();
    cluster.move_leaders("n1");
    cluster.run_json(1, &["instance", "start", "unhosted", "--id", "stamped"]);
    let stamped = cluster.run_json(1, &["instance", "show", "stamped"])["created_at"].clone();
    let soon = Program::start(Command::new("date").args(["-u", "-d", "+5 minutes", "+%FT%T"])).succeeded();
    assert!(stamped.as_str().is_some_and(|at| at < soon.trim()), "{stamped} is not before {soon}");
    for (killed, finished) in [(2, ORDERS / 4), (0, ORDERS / 2)] {
        cluster.kill(killed);
        shop.client.wait_for_lines(finished, "finished");
        cluster.start_again(killed);
        cluster.has_leaders();
    }
    shop.close();
}

#[test]
fn a_node_whose_clock_is_behind_runs_schedules_on_its_peers_time() {
    let (wires, cluster) = cluster(degraded_network());
    cluster.has_leaders();
    wires.set_clock(2, -300);
    until_warned(&cluster, 2, "OL-1032");
    cluster.move_leaders("n3");
    cluster.run_json(0, &["schedule", "create", "beat", "--orchestration", "tick", "--every", "1s"]);
    cluster.poll_json(0, &["instance", "list", "--prefix", "beat:"], |page| page["instances"][0].is_object());
}

/// While this runs, the next sync of each thread of a node fails.
fn fail_a_sync(cluster: &Cluster, node: usize) -> Program {
    inject(cluster.nodes[node].server(), "fdatasync", "error=EIO:when=1")
}

/// Injects an `strace` fault into these system calls while the returned program runs.
fn inject(server: &Server, calls: &str, fault: &str) -> Program {
    let mut strace = Command::new(given("OUTLAST_STRACE"));
    strace.args(["-f", "-e", &format!("trace={calls}"), "-e", &format!("inject={calls}:{fault}"), "-p"]);
    let mut strace = Program::start(strace.arg(server.id().to_string()));
    strace.wait_for("it is attached", |line| line.contains("attached").then_some(()));
    strace
}

#[test]
fn orders_continue_when_one_nodes_disk_fails_to_sync() {
    let (_wires, mut cluster) = cluster(degraded_network());
    let mut shop = Shop::open(&cluster, (1, 2));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    let mut fails = fail_a_sync(&cluster, 0);
    // Force a sync regardless of the orders' progress. The outcome does not matter.
    let write = cluster.nodes[1].server().outlast(&["instance", "start", "unhosted", "--id", "synced"]);
    fails.wait_for("a sync has failed", |line| line.contains("INJECTED").then_some(()));
    until_warned(&cluster, 0, "OL-S001");
    drop((fails, write));
    shop.client.wait_for_lines(ORDERS / 4, "finished");
    cluster.kill(0);
    cluster.start_again(0);
    shop.close();
    cluster.has_leaders();
}

#[test]
fn orders_continue_when_one_nodes_disk_is_full() {
    let (_wires, mut cluster) = cluster(degraded_network());
    cluster.stop(0);
    let data = cluster.nodes[0].data.clone();
    let small = "mv \"$1\" \"$1.old\" && mkdir \"$1\" && mount -t tmpfs -o size=512m,mode=700 none \"$1\" && cp -a \"$1.old/.\" \"$1\"";
    Program::start(Command::new("sh").args(["-c", small, "sh"]).arg(&data)).succeeded();
    cluster.start_again(0);
    cluster.has_leaders();
    let mut shop = Shop::open(&cluster, (1, 2));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    let ballast = data.join("ballast");
    full_disk::fill(&ballast);
    shop.close();
    std::fs::remove_file(&ballast).expect("our own file can be removed");
    // With free space again, the node forms a quorum with one other.
    cluster.kill(1);
    cluster.run_json(2, &["instance", "start", "counts", "--id", "afterwards", "--input", "0"]);
    cluster.kill(0);
    Program::start(Command::new("umount").arg("--lazy").arg(&data)).succeeded();
}
