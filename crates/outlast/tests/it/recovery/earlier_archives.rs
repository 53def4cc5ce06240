//! A recovery uses the archive from before a move while the new one has no snapshot.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::online::{SETTINGS, holders, instances, items, run, says, words};
use crate::cluster::Cluster;
use crate::model::store::Store;
use crate::server::{Server, Settings};

const WRITES: usize = 6;

fn settings(store: &Store) -> Settings {
    let access = [
        ("AWS_ENDPOINT", &*format!("http://{}", store.address).leak()),
        ("OUTLAST_BACKUP__ALLOW_UNENCRYPTED", "true"),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_USER_AGENT", "east"),
    ];
    [SETTINGS, &access].concat().leak()
}

fn write(server: &Server, prefix: &str) {
    for number in 0..WRITES {
        run(server, &format!("--hub orders instance start unhandled --id {prefix}{number}"));
    }
}

fn ids(server: &Server) -> BTreeSet<String> {
    instances(server, "orders").into_keys().collect()
}

/// Moves the backup of a new hub to a store that accepts no snapshot, and writes before and after that.
fn move_without_snapshot(cluster: &Cluster, store: &Store, layout: &str) {
    let server = cluster.nodes[0].server();
    run(server, &format!("hub create orders {layout}"));
    holders(cluster, "orders");
    run(server, "backup enable orders --to s3://first");
    write(server, "before");
    run(server, "backup create orders");
    store.deny("east", &["put", "second", "snapshots"]);
    run(server, "backup enable orders --to s3://second");
}

/// Waits until the stores hold this many starts.
fn wait_for_uploads(server: &Server, since: &str, count: usize) {
    let replay = format!("backup replay orders --since {since} --again --dry-run");
    server.poll_json(&words(&replay), |it| items(&it["commands"]).len() == count);
}

fn recover(server: &Server, partitions: &str) -> Value {
    says(server, &format!("partition recover orders {partitions} --yes"), "recovery decide");
    run(server, "recovery decide orders keep --yes")
}

#[test]
fn a_partition_continues_from_both_locations() {
    let store = Store::start();
    let mut cluster = Cluster::of_each(&[settings(&store); 3]);
    move_without_snapshot(&cluster, &store, "--partitions 1 --replicas 1");
    let lost = holders(&cluster, "orders")[0][0];
    let (server, since) = (cluster.nodes[(lost + 1) % 3].server(), jiff::Timestamp::now().to_string());
    write(server, "after");
    wait_for_uploads(server, &since, WRITES);
    let before = ids(server);
    cluster.kill(lost);

    let server = cluster.nodes[(lost + 1) % 3].server();
    store.deny("east", &["first"]);
    says(server, "partition recover orders 0 --dry-run", "s3://first cannot be read");
    store.deny("east", &[]);
    assert_eq!(recover(server, "0")["partitions"][0]["from_backup"], true);
    assert_eq!(ids(server), before);
    assert_eq!(run(server, "backup create orders")["url"], "s3://second");

    // The recovered partition has another lineage than its hub.
    cluster.start_again(lost);
    let lost = holders(&cluster, "orders")[0][0];
    let server = cluster.nodes[(lost + 1) % 3].server();
    write(server, "recovered");
    run(server, "backup create orders");
    store.deny("east", &["put", "third", "snapshots"]);
    run(server, "backup enable orders --to s3://third");
    let since = jiff::Timestamp::now().to_string();
    write(server, "again");
    wait_for_uploads(server, &since, WRITES);
    let before = ids(server);
    cluster.kill(lost);
    let server = cluster.nodes[(lost + 1) % 3].server();
    recover(server, "0");
    assert_eq!(ids(server), before);
}

#[test]
fn a_hub_continues_from_the_last_cut_before_the_move_and_replays_the_rest() {
    let store = Store::start();
    let mut cluster = Cluster::of_each(&[settings(&store); 5]);
    move_without_snapshot(&cluster, &store, "--partitions 2 --replicas 1");
    let lost = holders(&cluster, "orders").concat();
    let other = (0..5).find(|it| !lost.contains(it)).unwrap();
    let (server, since) = (cluster.nodes[other].server(), jiff::Timestamp::now().to_string());
    let kept = ids(server);
    write(server, "after");
    wait_for_uploads(server, &since, WRITES);
    let before = ids(server);
    BTreeSet::from_iter(lost).into_iter().for_each(|node| cluster.kill(node));

    let server = cluster.nodes[other].server();
    store.deny("east", &[]);
    assert_eq!(recover(server, "0 1")["data_loss"], "certain");
    assert_eq!(ids(server), kept);
    says(server, "backup replay orders --yes", "applied");
    assert_eq!(ids(server), before);
}

#[test]
fn a_replay_finds_what_a_survivor_lacks_from_before_the_move() {
    let store = Store::start();
    let mut cluster = Cluster::of_each(&[settings(&store); 5]);
    let server = cluster.nodes[0].server();
    run(server, "hub create orders --partitions 1");
    let [survivor, lost @ ..] = <[usize; 3]>::try_from(holders(&cluster, "orders").concat()).unwrap();
    let other = (0..5).find(|it| *it != survivor && !lost.contains(it)).unwrap();
    run(server, "backup enable orders --to s3://first");
    run(server, "backup create orders");
    cluster.stop(survivor);
    let server = cluster.nodes[other].server();
    write(server, "before");
    run(server, "backup create orders");
    run(server, "backup enable orders --to s3://second");
    write(server, "after");
    let closed = run(server, "backup create orders")["archive"].as_str().unwrap().to_owned();
    let before = ids(server);
    lost.into_iter().for_each(|node| cluster.kill(node));
    cluster.start_again(survivor);

    let server = cluster.nodes[other].server();
    store.deny("east", &["get", "second"]);
    recover(server, "0");
    assert_eq!(ids(server), BTreeSet::new());
    store.deny("east", &[]);
    for window in [String::new(), format!(" --archive {closed}")] {
        let receipt = run(server, &format!("backup replay orders --dry-run{window}"));
        let outcomes = Vec::from_iter(items(&receipt["commands"]).iter().map(|it| &it["outcome"]));
        assert_eq!(json!(outcomes), json!(vec!["pending"; 2 * WRITES]), "{receipt}");
    }
    says(server, "backup replay orders --yes", "applied");
    assert_eq!(ids(server), before);
}
