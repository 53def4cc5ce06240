//! Tests links with too little bandwidth or high latency.
//!
//! The parent module covers packet loss and partitions.

use std::time::Duration;

use super::wires::NetworkConditions;
use super::{cluster, first_leads, until_warned};
use crate::cluster::{Node, Shop};
use crate::program::{Program, python};
use crate::until::until_it_is;

const LINK_BYTES_A_SECOND: u32 = 3_000_000;

fn healthy_network() -> NetworkConditions {
    let delay = Duration::from_millis(2);
    NetworkConditions { delay: delay..delay, lost: 0, doubled: 0 }
}

#[test]
fn burst_of_large_values_over_narrow_links_does_not_depose_another_hubs_leader() {
    let (wires, cluster) = cluster(healthy_network());
    cluster.run_json(0, &["hub", "create", "heavy", "--partitions", "16"]);
    cluster.move_leaders("n1");
    let probes = ["a", "b", "c", "d", "e", "f", "g", "h"];
    probes.iter().for_each(|id| drop(cluster.run_json(0, &["instance", "start", "unhosted", "--id", id])));
    let terms = || {
        probes.map(|id| {
            let shown = cluster.run_json(0, &["instance", "show", id, "--local"]);
            shown["as_of"]["term"].as_u64().unwrap_or_else(|| panic!("no term in {shown}"))
        })
    };
    let before = terms();
    wires.narrow(LINK_BYTES_A_SECOND);
    let mut burst = python("burst.py");
    burst.arg(cluster.grpc(0));
    Program::start(&mut wires.host(0).run(burst)).succeeded();
    assert_eq!(terms(), before);
}

#[test]
fn node_with_slow_links_gives_up_leadership() {
    let (wires, cluster) = cluster(healthy_network());
    cluster.poll_json(1, &["partition", "list", "default"], first_leads);
    wires.detain(0, Duration::from_millis(300));
    let shop = Shop::open(&cluster, (1, 2));
    until_warned(&cluster, 1, "OL-5004");
    cluster.poll_json(1, &["partition", "list", "default"], |listed| !first_leads(listed));
    shop.close();
    // Its replicas must be usable again afterwards.
    wires.detain(0, Duration::ZERO);
    cluster.move_leaders("n1");
}

#[test]
fn nodes_relay_through_a_third_when_their_link_drops_large_packets() {
    let (wires, mut cluster) = cluster(healthy_network());
    cluster.move_leaders("n1");
    wires.limit_packets(1, 0, 1_400);
    let input = format!("{:?}", runtime::testing::noise(1, 3_000));
    cluster.run_json(1, &["instance", "start", "unhosted", "--input", &input]);
    until_it_is(
        || cluster.nodes.iter_mut().map(Node::log).collect::<String>(),
        |logs| logs.contains("OL-5003"),
    );
}
