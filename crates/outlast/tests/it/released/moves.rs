//! Hubs whose backup the released binary has moved or disabled keep one owner. It recorded neither in any store.
//!
//! The record holds three standalone nodes. `n1` moved `orders` from the location `first` to `second`, disabled the backup
//! of `bills`, and moved `stock` from `third` to `second`. `n2` restored a copy of `orders` under the same name. `n3`
//! took `stock` over in `third`, which did not stop `n1`.

use std::path::Path;

use serde_json::Value;

use super::backup::STORE;
use super::deployment::Deployment;
use crate::backup::{instances, refused, run, start, words};
use crate::server::Server;
use crate::until::until_it_is;

fn write_archive(archive: &Path) {
    let mut nodes = Deployment::new(1);
    (0..3).for_each(|_| nodes.start());
    let [source, copy, rival] = &nodes.servers[..] else { unreachable!() };
    run(source, &format!("backup enable --default --to {STORE}-first --keep 3650d"));
    for hub in ["orders", "bills", "stock"] {
        run(source, &format!("hub create {hub} --partitions 1"));
    }
    run(source, "backup disable --default --yes");
    run(source, &format!("backup enable stock --to {STORE}-third"));
    for (hub, change) in [("orders", "enable"), ("stock", "enable"), ("bills", "disable")] {
        write_and_back_up(source, hub, "before");
        let to = if change == "enable" { format!("--to {STORE}-second") } else { "--yes".to_owned() };
        run(source, &format!("backup {change} {hub} {to}"));
    }
    for hub in ["orders", "stock"] {
        write_and_back_up(source, hub, "after");
    }
    run(copy, &format!("hub restore orders --from {STORE}-second --as orders --yes"));
    run(copy, "hub thaw orders --yes");
    run(rival, &format!("cluster restore --from {STORE}-third --yes"));
    run(rival, "hub thaw stock --yes");
    write_and_back_up(rival, "stock", "rival");
    nodes.pack(&[], archive);
}

fn write_and_back_up(server: &Server, hub: &str, id: &str) {
    start(server, hub, id);
    run(server, &format!("backup create {hub}"));
}

fn unpack() -> Deployment {
    let mut nodes = Deployment::unpack(1, &super::record("edition-5-moved-backup.tar.gz", write_archive));
    nodes.more = &[("OUTLAST_BACKUP__INTERVAL", "500ms")];
    nodes
}

/// Waits until the last record of a hub in a location satisfies `is`.
fn wait_for_head(server: &Server, hub: &str, location: &str, is: impl Fn(&Value) -> bool) {
    server.poll_json(&words(&format!("backup list {hub} --from {STORE}-{location}")), |list| {
        list["history"].as_array().and_then(|it| it.last()).is_some_and(&is)
    });
}

fn wait_until_superseded(server: &Server, hub: &str) {
    server.poll_json(&words(&format!("backup status {hub}")), |it| {
        it["hubs"][0]["freezes"].to_string().contains("superseded")
    });
}

/// Waits until a node warns that another cluster runs one of its hubs. Returns the command that reads the other's data.
fn wait_for_duplicate(server: &Server) -> String {
    let find = |status: &Value| {
        let warning = status["warnings"].as_array()?.iter().find(|it| it["code"] == "OL-6052")?;
        Some(warning["detail"].as_str()?.split('`').nth(1)?.strip_prefix("outlast ")?.to_owned())
    };
    find(&server.poll_json(&["status"], |it| find(it).is_some())).unwrap()
}

fn wait_for_no_duplicate(server: &Server) {
    server.poll_json(&["status"], |it| !it["warnings"].to_string().contains("OL-6052"));
}

#[test]
fn a_released_copy_warns_of_its_running_source_until_it_is_a_rehearsal() {
    let mut nodes = unpack();
    (0..2).for_each(|_| nodes.start());
    let [source, copy] = &nodes.servers[..] else { unreachable!() };
    write_and_back_up(source, "orders", "upgraded");
    run(copy, &format!("{} --yes", wait_for_duplicate(copy)));
    assert_eq!(instances(copy, "orders-other"), ["after", "before", "upgraded"]);
    start(copy, "orders", "copied");

    run(copy, &format!("hub restore orders --from {STORE}-second --replace --rehearsal --yes"));
    run(copy, "hub thaw orders --yes");
    wait_for_no_duplicate(copy);
    write_and_back_up(source, "orders", "last");
    assert!(!source.status()["warnings"].to_string().contains("OL-6052"));
}

#[test]
fn a_released_takeover_warns_of_an_owner_that_cannot_read_its_location() {
    let (mut source, mut rival) = (unpack(), unpack());
    std::fs::remove_dir_all(source.scratch.join("store-third")).unwrap();
    for name in ["n1", "store-second"] {
        std::fs::remove_dir_all(rival.scratch.join(name)).unwrap();
    }
    std::fs::rename(rival.scratch.join("n3"), rival.scratch.join("n1")).unwrap();
    std::os::unix::fs::symlink(source.scratch.join("store-second"), rival.scratch.join("store-second"))
        .unwrap();
    source.start();
    rival.start();
    let (source, rival) = (&source.servers[0], &rival.servers[0]);
    write_and_back_up(source, "stock", "upgraded");
    run(rival, &format!("{} --yes", wait_for_duplicate(rival)));
    assert_eq!(instances(rival, "stock-other"), ["after", "before", "upgraded"]);
    write_and_back_up(source, "stock", "unaffected");

    run(source, "hub delete stock --yes");
    wait_for_no_duplicate(rival);
    write_and_back_up(rival, "stock", "owner");
}

#[test]
fn a_forced_takeover_leaves_a_claim_where_the_released_binary_has_moved_the_backup() {
    let mut nodes = unpack();
    let (original, aside) = (nodes.scratch.join("n1"), nodes.scratch.join("aside"));
    std::fs::rename(&original, &aside).unwrap();
    std::fs::remove_dir_all(nodes.scratch.join("n2")).unwrap();
    nodes.start();
    let new = &nodes.servers[0];
    let list = run(new, &format!("backup list orders --from {STORE}-second"));
    let archive = list["history"][0]["archive"].as_str().unwrap();
    run(new, &format!("hub restore orders --from {STORE}-first --as orders --yes"));
    run(new, "hub thaw orders --yes --force");
    // That release reads no history.
    let claim = nodes.scratch.join(&format!("store-second/data/{archive}/superseded"));
    until_it_is(|| claim.exists(), |exists| *exists);
    write_and_back_up(new, "orders", "taken");

    std::fs::rename(&aside, nodes.scratch.join("n2")).unwrap();
    nodes.start();
    let [new, source] = &nodes.servers[..] else { unreachable!() };
    wait_until_superseded(source, "orders");
    run(source, &format!("hub restore orders --from {STORE}-first --replace --no-preview --yes"));
    run(source, "hub thaw orders --yes --force");
    write_and_back_up(source, "orders", "back");
    wait_until_superseded(new, "orders");
    assert_eq!(instances(source, "orders"), ["back", "before", "taken"]);
    write_and_back_up(source, "orders", "last");
}

#[test]
fn an_upgraded_hub_ends_its_history_in_the_locations_that_it_has_left() {
    let mut nodes = unpack();
    std::fs::remove_dir_all(nodes.scratch.join("n3")).unwrap();
    nodes.is_held = true;
    (0..2).for_each(|_| nodes.start());
    nodes.is_held = false;
    nodes.start();
    let [source, copy, new] = &nodes.servers[..] else { unreachable!() };
    let second = format!("{STORE}-second");
    wait_for_head(source, "orders", "first", |it| it["moved_to"] == second);
    wait_for_head(source, "bills", "first", |it| it["cause"] == "detached");

    for (hub, cause) in [("orders", "has moved to"), ("bills", "has disabled its backup")] {
        run(new, &format!("hub restore {hub} --from {STORE}-first --as {hub} --yes"));
        refused(new, &format!("hub thaw {hub} --yes"), cause);
    }
    run(new, "hub thaw bills --yes --force");
    wait_until_superseded(source, "bills");

    // The copy and its source do not affect each other.
    start(copy, "orders", "copied");
    write_and_back_up(source, "orders", "upgraded");
    wait_for_head(source, "orders", "second", |it| it["cause"] == "resumed");
    run(new, &format!("hub restore orders --from {second} --replace --yes"));
    run(new, "hub thaw orders --yes --force");
    assert_eq!(instances(new, "orders"), ["after", "before", "upgraded"]);
    wait_until_superseded(source, "orders");
    start(copy, "orders", "last");
}

#[test]
fn a_replay_repeats_nothing_from_before_a_move_that_has_no_record() {
    let mut nodes = unpack();
    nodes.start();
    let source = &nodes.servers[0];
    let own = run(source, "backup create orders")["archive"].as_str().unwrap().to_owned();
    for options in [format!("--from {STORE}-first"), format!("--archive {own}")] {
        run(source, &format!("hub restore orders {options} --replace --no-preview --yes"));
        run(source, "hub thaw orders --yes");
        run(source, "backup create orders");
    }
    assert_eq!(instances(source, "orders"), ["after", "before"]);
    let receipt = run(source, "backup replay orders --dry-run");
    assert_eq!(receipt["commands"].as_array().map(Vec::len), Some(0), "{receipt}");
    assert!(receipt["unknown"].to_string().contains("no readable record shows"), "{receipt}");
    let list = run(source, &format!("backup list orders --from {STORE}-first"));
    let since = list["archives"][0]["ranges"][0]["from"].as_str().unwrap();
    let receipt =
        run(source, &format!("backup replay orders --from {STORE}-first --since {since} --dry-run"));
    let commands = receipt["commands"].to_string();
    assert!(commands.contains("refused") && !commands.contains("pending"), "{receipt}");
}

#[test]
fn an_upgraded_hub_yields_to_a_released_takeover_only_if_that_cluster_runs() {
    let mut nodes = unpack();
    nodes.start();
    wait_for_head(&nodes.servers[0], "orders", "first", |it| it["cause"] == "detached");
    write_and_back_up(&nodes.servers[0], "stock", "alone");

    (0..2).for_each(|_| nodes.start());
    let [source, _, rival] = &nodes.servers[..] else { unreachable!() };
    wait_until_superseded(source, "stock");
    write_and_back_up(rival, "stock", "owner");
    wait_for_head(source, "stock", "second", |it| it["cause"] == "detached");
}

#[test]
fn a_takeover_from_a_released_test_cluster_stops_for_the_hub_that_still_runs() {
    let mut nodes = unpack();
    std::fs::remove_dir_all(nodes.scratch.join("n2")).unwrap();
    (0..2).for_each(|_| nodes.start());
    let [source, new] = &nodes.servers[..] else { unreachable!() };
    wait_for_head(source, "stock", "third", |it| it["cause"] == "resumed");
    write_and_back_up(source, "stock", "upgraded");
    run(new, &format!("cluster restore --from {STORE}-third --yes"));
    refused(new, "hub thaw stock --yes", &format!("has backed it up to {STORE}-second"));
    write_and_back_up(source, "stock", "last");
}

#[test]
fn restores_from_two_locations_of_a_cluster_that_was_never_upgraded_leave_one_owner() {
    let mut nodes = unpack();
    for name in ["n1", "n2", "n3"] {
        std::fs::remove_dir_all(nodes.scratch.join(name)).unwrap();
    }
    (0..2).for_each(|_| nodes.start());
    let [east, west] = &nodes.servers[..] else { unreachable!() };
    // This store names no other location.
    let plan = run(west, &format!("hub restore stock --from {STORE}-second --as stock --dry-run"));
    assert!(plan.to_string().contains("did not record moves"), "{plan}");

    let restore = format!("hub restore orders --from {STORE}-first");
    let plan = run(west, &format!("{restore} --as orders --dry-run"));
    assert!(plan.to_string().contains(&format!("pass --from {STORE}-second")), "{plan}");
    run(west, &format!("{restore} --as orders --yes"));
    refused(west, "hub thaw orders --yes", &format!("has backed it up to {STORE}-second"));

    run(east, &format!("cluster restore --from {STORE}-second --skip bills --yes"));
    run(east, "hub thaw orders --yes");
    write_and_back_up(east, "orders", "east");
    refused(west, "hub thaw orders --yes --force", "OL-6016");
    run(west, &format!("{restore} --replace --yes"));
    run(west, "hub thaw orders --yes --force");
    wait_until_superseded(east, "orders");
    start(west, "orders", "west");

    // The third store names the second only as the location of another hub.
    run(east, "hub thaw stock --yes");
    write_and_back_up(east, "stock", "east");
    run(west, &format!("hub restore stock --from {STORE}-third --as stock --yes"));
    refused(west, "hub thaw stock --yes", &format!("has backed it up to {STORE}-second"));
    run(west, "hub thaw stock --yes --force");
    wait_until_superseded(east, "stock");
}
