//! Links that carry less than nodes have to say to each other, or carry it late.
//!
//! Not here: links that lose packets at random or are cut (`namespaces`).

use std::time::Duration;

use super::wires::Weather;
use super::{cluster, first_leads, until_warned};
use crate::cluster::{Node, Shop};
use crate::program::{Program, python};
use crate::until::until_it_is;

const LINK_BYTES_A_SECOND: u32 = 3_000_000;

fn fair_weather() -> Weather {
    let delay = Duration::from_millis(2);
    Weather { delay: delay..delay, lost: 0, doubled: 0 }
}

#[test]
fn a_burst_of_large_values_over_narrow_links_costs_another_hub_no_leader() {
    let (wires, cluster) = cluster(fair_weather());
    cluster.ask(0, &["hub", "create", "heavy", "--partitions", "16"]);
    cluster.move_leaders("n1");
    let probes = ["a", "b", "c", "d", "e", "f", "g", "h"];
    probes.iter().for_each(|id| drop(cluster.ask(0, &["instance", "start", "unhosted", "--id", id])));
    let terms = || {
        probes.map(|id| {
            let shown = cluster.ask(0, &["instance", "show", id, "--local"]);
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
fn a_node_whose_links_are_slow_lets_others_lead() {
    let (wires, cluster) = cluster(fair_weather());
    cluster.ask_until(1, &["partition", "list", "default"], first_leads);
    wires.detain(0, Duration::from_millis(300));
    let shop = Shop::open(&cluster, (1, 2));
    until_warned(&cluster, 1, "OL-5004");
    cluster.ask_until(1, &["partition", "list", "default"], |listed| !first_leads(listed));
    shop.close();
    // Its replicas have not fallen silent for good.
    wires.detain(0, Duration::ZERO);
    cluster.move_leaders("n1");
}

#[test]
fn two_nodes_between_which_large_packets_are_lost_speak_through_the_third() {
    let (wires, mut cluster) = cluster(fair_weather());
    cluster.move_leaders("n1");
    wires.limit_packets(1, 0, 1_400);
    let input = format!("{:?}", "x".repeat(3_000));
    cluster.ask(1, &["instance", "start", "unhosted", "--input", &input]);
    until_it_is(
        || cluster.nodes.iter_mut().map(Node::log).collect::<String>(),
        |logs| logs.contains("OL-5003"),
    );
}
