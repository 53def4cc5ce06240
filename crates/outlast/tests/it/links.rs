//! Tests network partitions under load: two-way, one-way, and of a whole region.
//!
//! An isolated node keeps running. Its leaders must move elsewhere, it must serve its local data, and it must do no
//! harm when it reconnects. Links are cut with the demo's `net`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cli::net::Net;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, ORDERS, Reached, Shop, orders_at};
use crate::namespaces::host::Host;
use crate::program::{Program, python};
use crate::server::Settings;

/// The peer port in the emulated network.
const PEERS: u16 = 4003;
const DELAY: Duration = Duration::from_millis(5);
/// The node lease expires after 5 s of isolation.
const LAPSES: Settings = &[
    ("OUTLAST_SERVING__LEASE", "4s"),
    ("OUTLAST_SERVING__RENEW", "400ms"),
    ("OUTLAST_SERVING__MARGIN", "40ms"),
];

/// A network of three hosts with this latency, and their nodes' locations in it.
pub(crate) fn three_hosts(runtime: &Runtime, delay: Duration) -> (Arc<Net>, [Reached; 3]) {
    let names = ["n1", "n2", "n3"];
    let delay = |from, to| if from == to { Duration::ZERO } else { delay };
    let net = Net::new(names.map(str::to_owned).into(), delay);
    let proxy = |node| runtime.block_on(net.proxy(node)).expect("loopback can be listened on").to_string();
    let reached = [0, 1, 2].map(|node| Reached {
        address: format!("{}:{PEERS}", names[node]),
        proxy: Some(proxy(node)),
        host: Host::default(),
    });
    (net, reached)
}

/// Returns a callback that registers a node's peer address.
pub(crate) fn offering(net: &Arc<Net>) -> impl Fn(usize, Option<SocketAddr>) + use<> {
    let net = Arc::clone(net);
    move |node, listens| {
        let listens = listens.expect("a node of a cluster listens for others");
        net.offer(node, BTreeMap::from([(PEERS, listens)]));
    }
}

/// Runs orders before, during and after a partition, with the worker and the client at different nodes.
fn check((worker, client): (usize, usize), cut: impl Fn(&Net, bool)) {
    let (runtime, net, cluster) = connected(&[]);
    let mut shop = Shop::open(&cluster, (worker, client));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    cut(&net, true);
    shop.client.wait_for_lines(ORDERS / 2, "acknowledged");
    shop.client.wait_for_lines(ORDERS / 4, "finished");
    cut(&net, false);
    shop.close();
    cluster.has_leaders();
    drop(runtime);
}

/// Three nodes, and the network between them, which lives as long as its runtime.
fn connected(settings: Settings) -> (Runtime, Arc<Net>, Cluster) {
    let runtime = Runtime::new().expect("threads can be started");
    let (net, reached) = three_hosts(&runtime, DELAY);
    let cluster = Cluster::start(reached, settings, offering(&net));
    (runtime, net, cluster)
}

#[test]
fn orders_continue_between_two_nodes_partitioned_from_each_other() {
    check((0, 1), |net, is_cut| {
        net.cut(0, 1, is_cut);
        net.cut(1, 0, is_cut);
    });
}

#[test]
fn orders_continue_through_a_one_way_partition() {
    check((0, 1), |net, is_cut| net.cut(0, 1, is_cut));
}

#[test]
fn orders_continue_when_a_region_is_isolated_and_returns() {
    check((2, 2), |net, is_cut| net.isolate(&[0], is_cut));
}

#[test]
fn isolated_node_disconnects_its_workers_so_their_balancer_reroutes() {
    let (runtime, net, cluster) = connected(LAPSES);
    let _within = runtime.enter();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).expect("loopback is there");
    let address = listener.local_addr().expect("it is bound").to_string();
    let balancer = Net::new(vec!["chosen".to_owned()], |_, _| Duration::ZERO);
    let choose = |node| balancer.offer(0, [(0, cluster.grpc(node).parse().expect("an address"))].into());
    choose(0);
    balancer.load_balance(listener, 0, vec![0]);
    let mut health = Program::start(python("health.py").arg(cluster.grpc(0)));
    let mut shop = Shop::open_with(&cluster, orders_at(&cluster, "worker", &address), 1, "order");
    shop.worker.wait_for("its first turn", |line| line.contains("order-").then_some(()));
    net.isolate(&[0], true);
    health.wait_for_lines(1, "refuses");
    choose(2);
    shop.worker.wait_for("it is sent away", |line| {
        line.contains("cannot reach a quorum of seed nodes").then_some(())
    });
    shop.close();
}

/// Repeats a local read of an instance until it satisfies `wanted`.
fn seen(cluster: &Cluster, node: usize, more: &[&str], wanted: impl Fn(&Value) -> bool) -> Value {
    cluster.poll_json(node, &[&["instance", "list", "--local"], more].concat(), wanted)
}

#[test]
fn isolated_node_serves_stale_reads_with_their_age() {
    let (_runtime, net, cluster) = connected(LAPSES);
    let ids = |shown: &Value| -> Vec<String> {
        let all = shown["instances"].as_array().expect("a list").iter();
        all.map(|instance| instance["id"].as_str().expect("an id").to_owned()).collect()
    };
    let age = |shown: &Value| shown["as_of"]["age_ms"].as_u64();
    cluster.run_json(1, &["instance", "start", "order", "--id", "before"]);
    seen(&cluster, 0, &[], |shown| {
        age(shown).is_some() && shown["as_of"]["missing"].is_null() && ids(shown) == ["before"]
    });
    net.isolate(&[0], true);
    cluster.run_json(1, &["instance", "start", "order", "--id", "meanwhile"]);
    let old = seen(&cluster, 0, &[], |shown| age(shown).is_some_and(|age| age > 5_000));
    assert_eq!(ids(&old), ["before"], "{old}");
    // A list has the age of its stalest partition, which may be a different one.
    let show = ["instance", "show", "before", "--local"];
    let shown = cluster.poll_json(0, &show, |shown| age(shown).is_some_and(|age| age > 5_000));
    assert_eq!(shown["status"], "pending", "{shown}");
    let hub = cluster.run_json(0, &["hub", "show", "default", "--local"]);
    assert_eq!((&hub["instances"]["pending"], age(&hub).is_some()), (&1.into(), true), "{hub}");
    let output = cluster.run_expecting_exit(0, &["instance", "show", "before", "--max-age", "4s"], 6);
    assert!(output.contains("OL-4022"), "{output}");
    net.isolate(&[0], false);
    let healed_at = Instant::now();
    let is_since = |age: u64| Duration::from_millis(age) < healed_at.elapsed();
    seen(&cluster, 0, &[], |shown| age(shown).is_some_and(is_since) && ids(shown).len() == 2);
}
