//! A standby that `d9eafcd8` has promoted without its store fences the old owner when that store returns.
//!
//! The [record](super::points) holds two stores and two standalone nodes. `n2` owned `orders` and `bills`, and `n1` was
//! their standby, without a lease. Both had the instance `kept` when `store` was renamed to `store-lost`. `n2` then started
//! `lost` and was killed. `n1` ran `link failover --without-store` and started `promoted`. It moved the backup of `orders`
//! to `store-second` and started `moved`; `bills` still waits for `store`. Neither fence is written.

use serde_json::json;

use super::deployment::Deployment;
use super::points::{assert_all_restore, assert_continues, unpack};
use crate::backup::{instances, run, start, words};
use crate::server::Server;
use crate::until::until_it_is;

const HUBS: [&str; 2] = ["orders", "bills"];

fn rename(nodes: &Deployment, from: &str, to: &str) {
    std::fs::rename(nodes.scratch.join(from), nodes.scratch.join(to)).expect("the record has the folder");
}

fn wait_for_probe(server: &Server, hub: &str, status: &str) {
    let path = format!("/readyz/hubs/{hub}");
    until_it_is(|| server.get(&path), |answer| answer.split(' ').nth(1) == Some(status));
}

fn assert_one_owner(new: &Server, old: &Server) {
    new.poll_json(&words("link status"), |list| list["warnings"] == json!([]));
    for hub in HUBS {
        old.poll_json(&["link", "status", hub], |link| link["role"] == "standby" && link["state"] == "ready");
        wait_for_probe(old, hub, "503");
        assert_continues(new, hub, "upgraded");
    }
}

#[test]
fn a_released_pending_fence_is_written_when_its_store_returns() {
    let (mut nodes, points) = unpack(6, "promoted");
    nodes.start();
    let new = &nodes.servers[0];
    for hub in HUBS {
        start(new, hub, "waiting");
        assert_eq!(run(new, &format!("link status {hub}"))["warnings"][0]["code"], "OL-6038");
    }
    rename(&nodes, "store-lost", "store");
    new.poll_json(&words("link status"), |list| list["warnings"] == json!([]));

    nodes.start();
    let (new, old) = (&nodes.servers[0], &nodes.servers[1]);
    assert_one_owner(new, old);
    assert_eq!(instances(new, "orders"), ["kept", "moved", "promoted", "upgraded", "waiting"]);
    assert_eq!(instances(new, "bills"), ["kept", "promoted", "upgraded", "waiting"]);
    assert_all_restore(new, &points);
}

#[test]
fn a_released_pending_fence_stops_an_old_owner_that_reached_the_store_first() {
    let (mut nodes, _) = unpack(6, "promoted");
    for (from, to) in [("store-lost", "store"), ("n1", "aside"), ("n2", "n1"), ("aside", "n2")] {
        rename(&nodes, from, to);
    }
    nodes.start();
    for hub in HUBS {
        wait_for_probe(&nodes.servers[0], hub, "200");
        assert_continues(&nodes.servers[0], hub, "unfenced");
    }

    nodes.start();
    let (old, new) = (&nodes.servers[0], &nodes.servers[1]);
    assert_one_owner(new, old);
    assert_eq!(instances(new, "orders"), ["kept", "moved", "promoted", "upgraded"]);
    assert_eq!(instances(new, "bills"), ["kept", "promoted", "upgraded"]);
}
