//! Links whose store is lost or moved.

use super::copies::copy;
use super::history::causes;
use super::linked::{SharedStore, wait_for_probe, wait_until_ready};
use super::*;

/// Writes an instance and waits until the standby has it.
fn replicate(owner: &Server, standby: &Server, id: &str) {
    start(owner, "orders", id);
    let written = jiff::Timestamp::now();
    standby.poll_json(&words("link status orders"), |link| {
        link["complete_through"].as_str().and_then(|it| it.parse::<jiff::Timestamp>().ok()) > Some(written)
    });
}

fn wait_for_fences(server: &Server) {
    server.poll_json(&words("link status"), |list| list["warnings"] == json!([]));
}

#[test]
fn a_standby_takes_over_without_the_store_and_fences_the_owner_when_it_returns() {
    let (old, new) = (SharedStore::new(), SharedStore::new());
    let [mut east, mut west] = ["east", "west"].map(|name| Server::start(&old.0.join(name)));
    old.link(&east, &west);
    replicate(&east, &west, "kept");
    old.set("down");
    start(&east, "orders", "lost");
    east.signal("KILL");
    west.kill_and_restart();

    refused(&west, "link failover orders --yes", "--without-store");
    refused(&west, "link delete orders --force --yes", "--discard-copy");
    refused(&west, "link failover orders --without-store", "attest");
    let receipt = run(&west, "link failover orders --without-store --yes");
    assert!(receipt["complete"] == false && receipt["lost"].is_null(), "{receipt}");
    start(&west, "orders", "later");
    run(&west, &format!("backup enable orders --to {} --allow-incomplete-backup", new.url()));
    create(&west, "orders");
    west.kill_and_restart();
    let link = run(&west, "link status orders");
    assert!(link["warnings"][0]["code"] == "OL-6038" && link["receipts"][0]["lost"].is_null(), "{link}");

    old.set("up");
    wait_for_fences(&west);
    east.kill_and_restart();
    refused(&east, "--hub orders instance start unhandled", "OL-603");
    assert_eq!(wait_until_ready(&east, "standby")["url"], link["url"]);
    let receipt = west.poll_json(&words("link receipt orders"), |it| it["complete"] == true);
    assert_eq!(field(&receipt["lost_requests"], "id"), ["lost"]);
    run(&west, "link replay orders --yes");
    assert_eq!(instances(&west, "orders"), ["kept", "later", "lost"]);
}

#[test]
fn a_hub_promoted_without_the_store_freezes_if_its_owner_has_left_the_copied_archive() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let [east, west] = ["east", "west"].map(|name| start_on(&bucket, &scratch, name, &[]));
    back_up(&east, 1, "s3://bucket");
    run(&west, "link create orders --from s3://bucket");
    wait_until_ready(&west, "standby");
    bucket.deny("west", &[""]);
    run(&west, "link failover orders --without-store --yes");
    start(&west, "orders", "west");

    run(&east, "link delete orders --yes");
    east.poll_json(&words("link status"), |list| list["links"] == json!([]));
    run(&east, "hub restore orders --replace --no-preview --yes");
    run(&east, "hub thaw orders --yes");
    create(&east, "orders");
    bucket.deny("west", &[]);
    wait_for_probe(&west, "503");
    refused(&west, "--hub orders instance start unhandled", "OL-6");
    start(&east, "orders", "east");
    create(&east, "orders");
}

#[test]
fn a_link_follows_its_backup_and_an_owner_that_left_by_force_yields_to_a_takeover() {
    let [first, second, third] = [(); 3].map(|()| SharedStore::new());
    let [mut east, west] = ["east", "west"].map(|name| Server::start(&first.0.join(name)));
    first.link(&east, &west);
    run(&east, &format!("backup enable orders --to {}", second.url()));
    let url = run(&east, "link status orders")["url"].clone();
    west.poll_json(&words("link status orders"), |link| link["url"] == url && link["state"] == "ready");
    first.set("down");
    replicate(&east, &west, "moved");

    second.set("down");
    let enable = format!("backup enable orders --to {} --allow-incomplete-backup", third.url());
    refused(&east, &enable, "link delete orders --force");
    let output = east.outlast(&words("link delete orders --force --yes")).succeeded();
    assert!(output.contains("two owners"), "{output}");
    run(&east, &enable);
    assert_eq!(run(&east, "link status")["warnings"][0]["code"], "OL-6038");
    east.stop();

    run(&west, "link failover orders --without-store --yes");
    second.set("up");
    wait_for_fences(&west);
    east.restart();
    wait_for_fences(&east);
    wait_for_probe(&east, "503");
    refused(&east, "hub thaw orders --yes", "OL-6016");
    wait_for_probe(&west, "200");
    start(&west, "orders", "taken");
    assert_eq!(instances(&west, "orders"), ["moved", "taken"]);
}

#[test]
fn a_pending_fence_travels_with_the_hub_until_it_is_written_or_dismissed() {
    let (old, new) = (SharedStore::new(), SharedStore::new());
    let [mut east, west, north, south] =
        ["east", "west", "north", "south"].map(|it| Server::start_with(&old.0.join(it), FREQUENT));
    old.link(&east, &west);
    east.stop();
    old.set("down");
    run(&west, "link failover orders --without-store --yes");
    let forget = format!("link delete orders --forget-store {} --yes", old.url());
    refused(&west, &forget, "backup enable");
    run(&west, &format!("backup enable orders --to {} --allow-incomplete-backup", new.url()));
    create(&west, "orders");
    assert_eq!(causes(&west), "enabled");
    run(&north, &format!("link create orders --from {}", new.url()));
    wait_until_ready(&north, "standby");
    run(&north, "link switchover orders --abort-after 2m");
    wait_until_ready(&west, "standby");
    run(&west, &forget);
    assert_eq!(run(&west, "link status orders")["warnings"], json!([]));
    west.kill();
    assert_eq!(run(&north, "link status orders")["warnings"][0]["code"], "OL-6038");
    create(&north, "orders");
    north.kill();

    run(&south, &format!("hub restore orders --from {} --as orders --no-preview --yes", new.url()));
    run(&south, "hub thaw orders --yes --force");
    assert_eq!(run(&south, "link status")["warnings"][0]["code"], "OL-6038");
    old.set("up");
    wait_for_fences(&south);
    east.restart();
    east.says("another cluster owns the task hub");
    start(&south, "orders", "later");
}

#[test]
fn the_real_owner_corrects_a_receipt_that_an_old_disk_has_completed() {
    let store = SharedStore::new();
    let [mut east, west] = ["data", "west"].map(|name| Server::start(&store.0.join(name)));
    store.link(&east, &west);
    // The copy lacks nothing that the store has.
    east.stop();
    store.set("down");
    east.restart();
    copy(&east, &store.0, "old");
    run(&east, "link delete orders --force --yes");
    start(&east, "orders", "lost");
    east.stop();
    store.set("up");
    run(&west, "link failover orders --yes");
    let attest = "link receipt orders --attest-latest-disk";
    refused(&west, attest, "has not returned");
    let old = Server::start(&store.0.join("old"));
    let receipt = west.poll_json(&words("link receipt orders"), |it| it["lost"] == 0);
    assert!(receipt["complete"] == true && receipt["scope"] == api::DISK_ASSUMPTION, "{receipt}");
    assert_eq!(run(&west, attest)["attested_by"], Value::Null);
    assert_eq!(run(&west, "link replay orders --yes")["scope"], api::DISK_ASSUMPTION);
    old.kill();
    east.restart();
    let receipt = west.poll_json(&words("link receipt orders"), |it| it["complete"] == false);
    assert!(receipt["note"].to_string().contains("Another copy"), "{receipt}");
    refused(&west, attest, "Another copy");
}

#[test]
fn a_failback_that_loses_its_store_before_its_history_record_writes_that_later() {
    let (new, bucket) = (SharedStore::new(), Bucket::start());
    let [mut east, west] = ["east", "west"].map(|name| start_on(&bucket, &new.0, name, &[]));
    back_up(&east, 1, "s3://bucket");
    run(&west, "link create orders --from s3://bucket");
    wait_until_ready(&west, "standby");
    run(&west, "link switchover orders --abort-after 2m");
    start(&west, "orders", "west");
    wait_until_ready(&east, "standby");
    bucket.deny("east", &["put ", "histories/"]);
    let failback = east.outlast(&words("link switchover orders --abort-after 2m"));
    east.poll_json(&words("hub list"), |it| field(&it["hubs"], "name").iter().any(|it| it == "orders"));
    drop(failback);
    bucket.deny("east", &["bucket"]);

    run(&east, "link delete orders --force --yes");
    run(&east, &format!("backup enable orders --to {}", new.url()));
    run(&east, "hub thaw orders --yes");
    // Now only the pending fence remembers the old store.
    east.kill_and_restart();
    bucket.deny("east", &[]);
    wait_for_fences(&east);
    start(&east, "orders", "later");
    assert_eq!(instances(&east, "orders"), ["first", "later", "west"]);
    let listed = run(&east, "backup list orders --from s3://bucket");
    assert!(listed["history"].to_string().contains("detached"), "{listed}");
    west.poll_json(&words("link status"), |list| list["links"] == json!([]));
}
