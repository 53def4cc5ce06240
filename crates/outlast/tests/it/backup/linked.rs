//! Linked clusters: switchover, failover and failback between real clusters that share a directory.

use std::collections::BTreeSet;

use super::*;
use crate::cluster::Cluster;
use crate::until::until_it_is;

const EVENTS: Settings = &[("OUTLAST_EVENTS__HUBS", "orders")];
const EAST: Settings = &[EVENTS[0], ("OUTLAST_LINK__ADDRESS", "east.example:4001")];

/// A directory behind a symbolic link, so that an outage begins and ends atomically.
pub(super) struct SharedStore(pub(super) Scratch);

impl SharedStore {
    pub(super) fn new() -> Self {
        let store = Self(Scratch::new());
        std::fs::create_dir_all(store.0.join("up")).expect("a directory can be created");
        std::fs::write(store.0.join("down"), "").expect("a file can be created");
        store.set("up");
        store
    }

    pub(super) fn set(&self, state: &str) {
        std::os::unix::fs::symlink(self.0.join(state), self.0.join("next")).expect("a link can be created");
        std::fs::rename(self.0.join("next"), self.0.join("mount")).expect("it can be renamed");
    }

    pub(super) fn url(&self) -> String {
        file_url(&self.0.join("mount/store"))
    }

    pub(super) fn link(&self, owner: &Server, standby: &Server) {
        run(owner, "hub create orders --partitions 2");
        run(owner, &format!("backup enable orders --to {}", self.url()));
        create(owner, "orders");
        run(standby, &format!("link create orders --from {}", self.url()));
        wait_until_ready(standby, "standby");
    }
}

pub(super) fn wait_until_ready(server: &Server, role: &str) -> Value {
    server.poll_json(&words("link status orders"), |link| link["role"] == role && link["state"] == "ready")
}

pub(super) fn wait_for_probe(server: &Server, status: &str) {
    until_it_is(|| server.get("/readyz/hubs/orders"), |answer| answer.split(' ').nth(1) == Some(status));
}

fn wait_for_event(server: &Server, kind: &str) {
    server.poll_json(&words("--hub orders events list --limit 1000"), |list| {
        list["events"].as_array().into_iter().flatten().any(|it| it["type"] == format!("outlast.link.{kind}"))
    });
}

fn switch_over(standby: &Server) {
    wait_until_ready(standby, "standby");
    let receipt = run(standby, "link switchover orders --abort-after 2m");
    assert!(
        receipt["kind"] == "switchover" && receipt["lost"] == 0 && receipt["complete"] == true,
        "{receipt}"
    );
}

#[test]
fn orders_survive_switchover_failover_and_failback_and_the_receipt_equals_the_loss() {
    let (cluster, store) = (Cluster::of_each(&[EAST; 3]), SharedStore::new());
    cluster.is_at_rest();
    let (east, mut west) = (cluster.nodes[1].server(), Server::start_with(&store.0.join("west"), EVENTS));
    store.link(east, &west);
    let output = refused(&west, "--hub orders instance start unhandled", "OL-6030");
    assert!(output.contains("east.example:4001"), "{output}");
    wait_for_probe(east, "200");
    wait_for_probe(&west, "503");

    let program =
        |role: &str| Program::start(python("link_orders.py").args([role, &east.grpc(), &west.grpc()]));
    let (_workers, mut orders) = (program("work"), Orders(program("place")));
    orders.0.write_line("run");
    orders.advance(3);
    switch_over(&west);
    // Only the worker that waited on the standby can complete these.
    orders.advance(3);
    orders.0.write_line("stop");
    orders.0.wait_for_lines(1, "stopped");
    wait_for_probe(&west, "200");
    wait_for_probe(east, "503");
    wait_until_ready(east, "standby");
    wait_for_event(&west, "switchover_completed");

    // The owner acknowledges orders that it cannot archive, and then dies.
    store.set("down");
    let acknowledged = orders.advance(0) + 3;
    (0..3).for_each(|_| orders.0.write_line("add"));
    orders.0.wait_for_lines(acknowledged, "acknowledged");
    west.signal("KILL");
    store.set("up");
    refused(east, "link failover orders", "--yes");
    let receipt = run(east, "link failover orders --yes");
    assert!(
        receipt["kind"] == "failover" && receipt["complete"] == false && receipt["lost"].is_null(),
        "{receipt}"
    );
    wait_for_probe(east, "200");
    let kept = instances(east, "orders");
    let lost: BTreeSet<_> =
        (0..acknowledged).map(|it| format!("order-{it}")).filter(|it| !kept.contains(it)).collect();
    assert!((3..acknowledged).contains(&lost.len()), "{lost:?}");

    west.kill_and_restart();
    refused(&west, "--hub orders instance start unhandled", "OL-603");
    let receipt = east.poll_json(&words("link receipt orders"), |receipt| receipt["complete"] == true);
    assert_eq!(field(&receipt["lost_requests"], "id"), Vec::from_iter(lost.clone()));
    let replayed = run(east, "link replay orders --yes");
    assert_eq!(field(&replayed["commands"], "outcome"), vec!["applied"; lost.len()]);
    wait_for_event(east, "loss_reported");

    switch_over(&west);
    assert_eq!(Orders::finish(&west, "orders", acknowledged), acknowledged);
    until_it_is(|| west.get("/metrics"), |text| text.contains("outlast_link_owner{hub=\"orders\"} 1"));
}

#[test]
fn an_owner_serves_only_while_it_can_confirm_its_ownership() {
    let store = SharedStore::new();
    let mut east = Server::start(&store.0.join("east"));
    let west = Server::start(&store.0.join("west"));
    refused(&west, &format!("link create orders --from {}", store.url()), "holds no backup");
    refused(&west, "link switchover orders", "OL-6032");
    store.link(&east, &west);
    for command in ["link switchover orders", "link failover orders --yes", "hub delete orders --yes"] {
        refused(&east, command, "OL-6033");
    }
    refused(&east, "backup disable orders --yes", "OL-6033");
    refused(&east, "hub restore orders --replace --yes", "outlast link delete orders");
    refused(&west, "link failover orders --plan stale --yes", "OL-6033");
    refused(&west, "hub create orders", "already exists");
    refused(&west, "hub delete orders --yes", "outlast link delete orders");
    assert_eq!(run(&west, "backup verify orders")["instances"], 0);

    start(&east, "orders", "first");
    east.signal("KILL");
    refused(&west, "link switchover orders --abort-after 1s", "OL-6035");
    store.set("down");
    east.kill_and_restart();
    refused(&east, "--hub orders instance start unhandled", "OL-6031");
    start(&east, "unlinked", "other");
    store.set("up");
    wait_for_probe(&east, "200");
    start(&east, "orders", "second");

    run(&west, "link delete orders --yes");
    east.poll_json(&words("link status"), |list| list["links"] == json!([]));
    until_it_is(
        || std::fs::read_dir(store.0.join("west/standby")).map_or(0, Iterator::count),
        |files| *files == 0,
    );

    // With a lease, a running owner stops automatically, until an operator overrides that.
    let north = Server::start_with(&store.0.join("north"), &[("OUTLAST_LINK__LEASE", "3s")]);
    east.signal("STOP");
    run(&north, &format!("link create orders --no-wait --from {}", store.url()));
    refused(&north, "link failover orders --yes", "never accepted");
    east.signal("CONT");
    wait_until_ready(&north, "standby");
    refused(&west, &format!("link create orders --from {}", store.url()), "already has a standby");
    store.set("down");
    wait_for_probe(&east, "503");
    refused(&east, "--hub orders instance start unhandled", "OL-6031");
    run(&east, "link delete orders --force --yes");
    wait_for_probe(&east, "200");
    start(&east, "orders", "third");
    assert_eq!(instances(&east, "orders"), ["first", "second", "third"]);
}

#[test]
fn a_standby_at_a_gap_keeps_its_copy_and_resynchronises_and_retired_copies_are_pruned() {
    let store = SharedStore::new();
    let (east, mut west) =
        (Server::start_with(&store.0.join("east"), EAST), Server::start(&store.0.join("west")));
    store.link(&east, &west);
    let shown = run(&west, "hub show orders");
    assert!(shown["state"] == "standby" && shown["link"]["owner_address"] == "east.example:4001", "{shown}");
    west.poll_json(&["status"], |it| {
        it["links"][0]["role"] == "standby" && it["links"][0]["lag_ms"].is_u64()
    });
    for page in ["/ui/", "/ui/instances"] {
        until_it_is(
            || west.get(page),
            |html| html.contains("Linked task hubs") && html.contains("east.example"),
        );
    }

    // The owner has no reason to read this segment again, and is stopped so that it cannot help yet.
    west.signal("KILL");
    start(&east, "orders", "first");
    create(&east, "orders");
    let mut segments = objects(&store.0.join("up/store"), "log");
    segments.retain(|path| path.file_name().is_some_and(|name| name.len() == 20));
    create(&east, "orders");
    east.signal("STOP");
    replace_file(segments.last().expect("a segment"), "damaged");
    west.kill_and_restart();
    west.poll_json(&words("link status orders"), |link| {
        assert_ne!(link["state"], "ready");
        link["problem"]["code"] == "OL-6006" && link["complete_through"].is_string()
    });
    refused(&west, "link switchover orders", "is corrupt");
    east.signal("CONT");
    for standby in [&west, &east, &west] {
        switch_over(standby);
    }
    assert_eq!(instances(&west, "orders"), ["first"]);
    let held = run(&west, "--hub orders singleton acquire nightly --holder a --for 30");
    assert_eq!(held["number_text"], held["number"].to_string());
    wait_until_ready(&east, "standby");
    east.poll_json(&words("hub list"), |list| {
        field(&list["hubs"], "name").iter().filter(|name| name.starts_with("orders-retired-")).count() == 1
    });
}

#[test]
fn an_old_owner_steps_down_after_its_archive_has_expired() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let [east, west] = ["east", "west"].map(|name| start_on(&bucket, &scratch, name, &[]));
    back_up(&east, 1, "s3://bucket");
    let archive = own_archive(&east);
    run(&west, "link create orders --from s3://bucket");
    wait_until_ready(&west, "standby");
    bucket.deny("east", &["put "]);
    start(&east, "orders", "lost");
    east.kill();
    run(&west, "link failover orders --yes");
    create(&west, "orders");
    west.poll_json(&words("backup expire orders --dry-run"), |it| {
        !it.to_string().contains("standby follows")
    });
    run(&west, &format!("backup expire orders --archive {archive} --yes"));

    bucket.deny("east", &[]);
    let east = start_on(&bucket, &scratch, "east", &[]);
    wait_until_ready(&east, "standby");
    let receipt =
        west.poll_json(&words("link receipt orders"), |it| it["note"].to_string().contains("expired"));
    assert_eq!(receipt["complete"], false);
    run(&east, "hub undelete orders-retired-1");
    assert_eq!(instances(&east, "orders-retired-1"), ["first", "lost"]);
}

#[test]
fn by_default_a_failover_stops_an_owner_that_has_lost_only_the_store() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let east = start_on(&bucket, &scratch, "east", &[]);
    let data = scratch.join("west");
    let mut command = crate::server::dev(&data, "127.0.0.1:0", "127.0.0.1:0");
    command.env_remove("OUTLAST_LINK__LEASE").envs(access_to(&bucket, "west").iter().copied());
    let west = Server::ready(&data, Program::start(&mut command));
    back_up(&east, 1, "s3://bucket");
    let output = west.outlast(&words("link create orders --from s3://bucket")).succeeded();
    assert!(output.contains("lease 30.0s: a failover never leaves two owners"), "{output}");

    bucket.deny("east", &[""]);
    let failover = west.outlast(&words("link failover orders --yes"));
    failover.may_take(std::time::Duration::from_secs(180)).succeeded();
    refused(&east, "--hub orders instance start unhandled", "OL-6031");
    start(&west, "orders", "taken-over");
}
