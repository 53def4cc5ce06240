//! Tests three real nodes at three sites, with workers at two. Orders follow the task hub, and subscribers are notified
//! of its moves.
//!
//! In-process tests in `server` check that only the owner's workers get work. The workload is
//! `tests/sdk/python/orders.py`.

mod active_active;
mod apps;
mod closed;
mod drained;
mod following;
mod outages;
mod predictions;
pub(crate) mod receiver;
mod restarts;
mod times;
mod witness;

use std::time::Instant;

use receiver::Receiver;
use serde_json::Value;

use crate::cluster::{Cluster, ORDERS, Shop, orders};
use crate::program::Program;
use crate::server::NOT_PASSED;
use crate::until::{until, until_it_is};

/// Whether this is the given lease event of `default` for a site.
fn is(event: &Value, what: &str, site: &str) -> bool {
    event["type"] == format!("outlast.lease.{what}") && event["data"]["site"] == site
}

/// Waits until the live nodes together report this site as the hub's only owner.
fn has_one_owner(cluster: &Cluster, site: &str) {
    let wanted = vec![format!("outlast_hub_owner{{hub=\"default\",site=\"{site}\"}} 1")];
    let owns = |line: &String| line.starts_with("outlast_hub_owner{hub=\"default\"") && !line.ends_with(" 0");
    until_it_is(
        || cluster.metrics().into_iter().filter(owns).collect::<Vec<_>>(),
        |owners| *owners == wanted,
    );
}

/// Waits until each node has a session with every other. Until then, a restarted node counts as down.
fn wait_until_connected(cluster: &Cluster) {
    let is_silent = |line: &String| line.starts_with("outlast_nodes_silent ") && !line.ends_with(" 0");
    until_it_is(|| cluster.metrics().into_iter().filter(is_silent).collect::<Vec<_>>(), Vec::is_empty);
}

/// Dry-runs a handover, once the target's worker has connected.
fn could_go(cluster: &Cluster, to: &str) -> Value {
    let dry = ["--quiet", "-o", "json", "lease", "handover", "default", "--to", to, "--dry-run"];
    until(|| {
        let output = cluster.nodes[2].server().outlast(&dry).succeeded_or(NOT_PASSED);
        serde_json::from_str::<Value>(&output).ok().filter(|dry| dry["go"] == true).ok_or(output)
    })
}

#[test]
fn orders_continue_through_a_handover_and_a_kill_of_the_owner() {
    let mut webhook = Receiver::start();
    let mut cluster = Cluster::of_three_sites(webhook.url(), "2s");
    let mut shop = Shop::open(&cluster, (0, 2));
    let standby = Program::start(&mut orders(&cluster, "worker", 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    has_one_owner(&cluster, "west");
    // A site without a worker is rejected only while there is work, and the orders may finish early.
    cluster.run_json(2, &["instance", "start", "order", "--id", "later", "--at", "2100-01-01T00:00:00Z"]);
    let handover = ["lease", "handover", "default", "--to", "south"];
    let refused = cluster.run_expecting_exit(2, &[&handover[..], &["--dry-run"]].concat(), NOT_PASSED);
    assert!(refused.contains("no worker at site \"south\" handles"), "{refused}");
    assert!(cluster.run_expecting_exit(2, &handover, 1).contains("OL-2065"));
    for (from, to) in [("west", "east"), ("east", "west")] {
        let dry = could_go(&cluster, to);
        assert_eq!(dry["prospect"]["has_workers"], true, "{dry}");
        let receipt = cluster.run_json(2, &["lease", "handover", "default", "--to", to]);
        assert_eq!((&receipt["from"], &receipt["to"]), (&from.into(), &to.into()), "{receipt}");
        eprintln!("{receipt}");
        assert!(receipt["pause_ms"].as_u64().is_some_and(|pause| pause < 10_000), "{receipt}");
        let of_it = |event: &Value| event["data"]["operation"] == receipt["operation"];
        for (what, site) in
            [("handover_started", to), ("released", from), ("acquired", to), ("handover_completed", to)]
        {
            webhook.wait_for(what, |event| is(event, what, site) && of_it(event));
        }
        has_one_owner(&cluster, to);
        shop.client.wait_for_lines(ORDERS / 8, "acknowledged");
    }
    // The remaining orders continue after the owner dies, and the live nodes report the failover.
    let killed = Instant::now();
    cluster.kill(0);
    let by_loss = |event: &Value| event["data"]["cause"] == "failover";
    for (what, site) in [("failover", "east"), ("lost", "west"), ("acquired", "east")] {
        let (at, event) = webhook.wait_for(what, |event| is(event, what, site) && by_loss(event));
        eprintln!("{what} came {:?} after the kill: {event}", at.duration_since(killed));
    }
    has_one_owner(&cluster, "east");
    // The policy triggers a failback once the site and its worker are back, the probe succeeds, and an operator
    // approves.
    let mut probe = Receiver::start();
    probe.agrees(false);
    cluster.run_json(2, &["lease", "prefer", "default", "west"]);
    let back =
        ["lease", "failback", "default", "--after", "2", "--probe-url", probe.url(), "--require-approval"];
    cluster.run_json(2, &back);
    cluster.start_again(0);
    probe.wait_for("somebody asks for west", |request| request["to"] == "west");
    let approve = ["lease", "approve", "default"];
    assert!(cluster.run_expecting_exit(2, &approve, 1).contains("OL-2078"));
    probe.agrees(true);
    cluster.poll_json(2, &["lease", "show", "default"], |lease| !lease["returning"].is_null());
    has_one_owner(&cluster, "east");
    cluster.run_json(2, &approve);
    webhook.wait_for("it is back", |event| {
        is(event, "acquired", "west") && event["data"]["cause"] == "fail_back"
    });
    shop.close();
    drop(standby);
}

/// The failure timeout never expires here, so every change results from a site announcing its shutdown.
#[test]
fn stopping_site_hands_over_at_once_or_leaves_the_hub_unowned_if_failover_is_paused() {
    let mut webhook = Receiver::start();
    let mut cluster = Cluster::of_three_sites(webhook.url(), "10m");
    has_one_owner(&cluster, "west");
    cluster.run_json(1, &["lease", "prefer", "default", "east"]);
    cluster.run_json(1, &["lease", "pause-failover", "default", "--for", "1h"]);
    cluster.stop(0);
    webhook.wait_for("nobody has it", |event| is(event, "unowned", "west"));
    cluster.start_again(0);
    webhook.wait_for("it is back", |event| is(event, "acquired", "west"));
    has_one_owner(&cluster, "west");
    wait_until_connected(&cluster);
    cluster.run_json(1, &["lease", "pause-failover", "default", "--for", "0"]);
    let stopped = Instant::now();
    cluster.stop(0);
    let (at, event) = webhook.wait_for("another has it", |event| is(event, "acquired", "east"));
    eprintln!("{:?} after the stop began: {event}", at.duration_since(stopped));
    has_one_owner(&cluster, "east");
}
