//! Links that carry less than nodes have to say to each other.
//!
//! Not here: links that lose packets or are cut (`namespaces`).

use std::time::Duration;

use super::cluster;
use super::wires::Weather;
use crate::program::{Program, python};

const LINK_BYTES_A_SECOND: u32 = 3_000_000;

#[test]
fn a_burst_of_large_values_over_narrow_links_costs_another_hub_no_leader() {
    let delay = Duration::from_millis(2);
    let (wires, cluster) = cluster(Weather { delay: delay..delay, lost: 0, doubled: 0 });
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
