//! The lease follows a hub's workers, and every node explains in the same words why it does not.
//!
//! Worker restarts and the flap budget depend on timing, so the simulator covers them (`--flapping`).

use super::receiver::Receiver;
use crate::cluster::Cluster;
use crate::program::{Program, python};
use crate::server::NOT_PASSED;
use crate::until::until_it_is;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn worker(cluster: &Cluster, node: usize, arguments: &str) -> Program {
    Program::start(python("standby.py").arg(cluster.grpc(node)).args(words(arguments)))
}

/// Waits until a command prints `text` on each node.
fn all_print(cluster: &Cluster, line: &str, text: &str) {
    for node in &cluster.nodes {
        until_it_is(|| node.server().outlast(&words(line)).succeeded_or(NOT_PASSED), |it| it.contains(text));
    }
}

fn all_warn(cluster: &Cluster, text: &str) {
    all_print(cluster, "status", text);
    all_print(cluster, "health show -o wide", text);
}

fn completes_at(cluster: &Cluster, id: &str, site: &str) {
    cluster.poll_json(2, &["instance", "show", id], |it| it["status"] == "completed");
    cluster
        .poll_json(2, &words("lease show default"), |it| it["owner"] == site && it["standby_app"] == "shop");
    let history = cluster.run_json(2, &words("lease history default"));
    let last = history["changes"].as_array().and_then(|all| all.last()).expect("the move has a receipt");
    assert!(last["cause"] == "failover" && last["reason"] == "no_workers", "{last}");
}

#[test]
fn the_lease_follows_the_workers_of_its_app_unless_an_operator_holds_it() {
    let events = Receiver::start();
    let cluster = Cluster::of_three_sites(events.url(), "5s");
    let run_json = |line| cluster.run_json(2, &words(line));

    // The first worker ever connects at a standby site.
    run_json("instance start hello --id first");
    all_warn(&cluster, r#"no worker handles 1 turn of orchestration "hello""#);
    let east = worker(&cluster, 1, "shop");
    all_warn(&cluster, "outlast lease follow-workers default on");
    all_print(&cluster, "instance show first", "the only connected worker is on standby");
    all_print(&cluster, "hub show default -o json", "stands_by");
    run_json("lease pause-failover default --for 1h");
    run_json("lease follow-workers default on");
    all_warn(&cluster, "has no workers; failover is paused");
    run_json("lease pause-failover default --for 0");
    completes_at(&cluster, "first", "east");

    // The owner's worker dies. Only a standby of the same app, at an undrained site, takes over.
    let _laptop = worker(&cluster, 2, "laptop");
    all_warn(&cluster, r#"the standby workers belong to app "laptop""#);
    drop(east);
    run_json("instance start hello --id second");
    all_warn(&cluster, r#"no standby worker belongs to app "shop""#);
    run_json("lease drain west --hub default");
    let _west = worker(&cluster, 0, "shop");
    all_warn(&cluster, "the sites with standby workers are drained");
    run_json("lease resume west --hub default");
    completes_at(&cluster, "second", "west");

    run_json("lease handover default --to east --force");
    run_json("instance start hello --id third");
    all_warn(&cluster, "a forced move keeps the hub there");
    let _east = worker(&cluster, 1, "shop");
    cluster.poll_json(2, &words("lease show default"), |it| {
        it["owner"] == "east" && it["awaits_worker"] == false
    });
}

#[test]
fn a_second_app_and_a_standby_without_a_version_are_named_on_every_node() {
    let mut events = Receiver::start();
    let cluster = Cluster::of_three_sites(events.url(), "10m");
    let run_json = |line| cluster.run_json(2, &words(line));

    let _shop = [worker(&cluster, 0, "shop 2.0"), worker(&cluster, 1, "shop 1.0")];
    all_warn(&cluster, r#"no standby worker at site "east" handles orchestration "hello" version "2.0""#);
    run_json("instance start hello --version 3.0 --at 2100-01-01T00:00:00Z");
    all_warn(&cluster, r#"version "2.0", orchestration "hello" version "3.0""#);

    let _laptop = worker(&cluster, 0, "laptop");
    all_warn(
        &cluster,
        r#"app "laptop", app "shop"; pin one with `outlast lease handover default --app APP`"#,
    );
    let (_, event) = events.wait_for("both apps", |event| event["type"] == "outlast.lease.several_apps");
    assert!(event["data"]["from_app"] == "laptop" && event["data"]["to_app"] == "shop", "{event}");
    assert_eq!(event["data"]["next"], "outlast lease handover default --app APP");
    run_json("lease handover default --app shop --force");
    all_print(&cluster, "status", "a worker of west/laptop was refused");
    assert!(!run_json("status").to_string().contains("OL-5051"));

    run_json("hub create pinned --partitions 1 --app shop");
    let lease = run_json("lease show pinned");
    assert!(lease["app"] == "shop" && lease["epoch"] == 1 && lease["follow_workers"] == true, "{lease}");
    run_json("hub create elastic --partitions 1 --follow-workers off");
    assert_eq!(run_json("lease show elastic")["follow_workers"], false);
    assert!(
        cluster.run_expecting_exit(2, &words("hub create other --app a/b"), 2).contains("invalid app name")
    );
}
