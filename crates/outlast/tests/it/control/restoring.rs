//! Tests a cluster with intact data that has lost a node, its CA key or its peer addresses.
//!
//! `broken_disk` covers torn and corrupt logs.

use std::path::Path;

use crate::cluster::{Cluster, free};
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::outlast;
use crate::until::until_it_is;

fn with_an_order() -> Cluster {
    let cluster = Cluster::of_three_with(&[]);
    cluster.is_at_rest();
    cluster.run_json(0, &["instance", "start", "order", "--id", "before"]);
    cluster
}

fn has_the_order(cluster: &Cluster, node: usize) {
    cluster.poll_json(node, &["instance", "show", "before"], |shown| shown["id"] == "before");
}

fn on_disk(data: &Path, arguments: &[&str]) -> Program {
    Program::start(outlast().arg("cluster").args(arguments).arg("--data").arg(data))
}

#[test]
fn node_joins_under_a_new_ca_after_the_only_ca_key_is_lost() {
    let (mut cluster, scratch) = (with_an_order(), Scratch::new());
    cluster.kill(0);
    cluster.nodes.rotate_left(1);
    let (data, file) = (cluster.nodes[0].data.clone(), scratch.join("authority.pem").display().to_string());
    assert!(on_disk(&data, &["token"]).failed_with(1).contains("create-ca"));
    on_disk(&data, &["create-ca", &file]).succeeded();
    assert!(on_disk(&data, &["create-ca", &file]).failed_with(2).contains("already exists"));
    assert!(on_disk(&data, &["install-ca", &file]).failed_with(1).contains("stop it first"));
    for (node, more) in [(0, &["--keep-key"][..]), (1, &[])] {
        cluster.stop(node);
        on_disk(&cluster.nodes[node].data, &[&["install-ca", &file], more].concat()).succeeded();
        cluster.start_again(node);
    }
    has_the_order(&cluster, 0);
    on_disk(&cluster.nodes[1].data, &["token"]).failed_with(1);
    cluster.add_with(&[]);
    cluster.does_without("n1", 3);
    has_the_order(&cluster, 3);

    // The old key is no longer trusted.
    cluster.start_again(2);
    until_it_is(|| cluster.nodes[2].log(), |log| log.contains("OL-5010"));
}

#[test]
fn nodes_that_all_moved_need_the_new_addresses_only_once() {
    let (mut cluster, addresses) = (with_an_order(), [free(), free(), free()]);
    let moved: Vec<_> = (1..).zip(&addresses).map(|(id, address)| format!("{id}={address}")).collect();
    for peers in [Some(moved.join(",")), None] {
        (0..3).for_each(|node| cluster.kill(node));
        for (node, address) in cluster.nodes.iter_mut().zip(&addresses) {
            let mut command = outlast();
            command.env("OUTLAST_PEERS__ADVERTISE", address);
            command.envs(peers.iter().map(|moved| ("OUTLAST_PEERS__MOVED", moved)));
            node.start_as(command, &[]);
        }
        for node in 0..3 {
            has_the_order(&cluster, node);
            let kept = cluster.nodes[node].data.join("cluster/identity.json");
            until_it_is(
                || std::fs::read_to_string(&kept).expect("it is a node"),
                |kept| addresses.iter().all(|address| kept.contains(address)),
            );
        }
    }
}

#[test]
fn replica_that_the_partition_needs_is_not_evicted() {
    let mut cluster = with_an_order();
    cluster.kill(2);
    let rebuild = ["partition", "rebuild", "default", "0", "--node", "n2", "--dry-run"];
    let output = || {
        let mut program = cluster.nodes[0].server().outlast(&rebuild);
        program.ended();
        program.transcript()
    };
    until_it_is(output, |output| output.contains("only 1 of the 2 others are reachable"));
}
