//! Pauses a quorum of the seed nodes. The remaining node must stop serving in time, and all must resume afterwards.

use std::time::{Duration, Instant};

use crate::cluster::{Cluster, ORDERS, Shop};
use crate::server::Settings;

const LEASE: Duration = Duration::from_secs(2);
const SETTINGS: Settings = &[
    ("OUTLAST_SERVING__LEASE", "2s"),
    ("OUTLAST_SERVING__RENEW", "200ms"),
    ("OUTLAST_SERVING__MARGIN", "20ms"),
];
/// Time allowed for the node to report it, even on a busy machine.
const SLACK: Duration = Duration::from_secs(8);

#[test]
fn node_stops_serving_in_time_when_most_seed_nodes_pause_and_orders_finish_once() {
    let cluster = Cluster::of_three_with(SETTINGS);
    let mut shop = Shop::open(&cluster, (0, 0));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    let seeds = &cluster.nodes[1..];
    seeds.iter().for_each(|node| node.signal("STOP"));
    let stopped = Instant::now();
    loop {
        let status = cluster.nodes[0].server().status();
        let warnings = status["warnings"].as_array().cloned().unwrap_or_default();
        if warnings.iter().any(|warning| warning["code"] == "OL-4009") {
            assert_eq!(status["ready"], false, "{status}");
            break;
        }
        assert!(stopped.elapsed() < LEASE + SLACK, "it still serves: {status}");
    }
    seeds.iter().for_each(|node| node.signal("CONT"));
    shop.close();
}
