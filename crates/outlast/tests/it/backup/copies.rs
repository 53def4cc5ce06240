//! Two copies of one data directory on one archive.

use super::history::causes;
use super::linked::wait_until_ready;
use super::*;

/// Copies the data directory of a running node, as a disk snapshot does.
pub(super) fn copy(server: &Server, scratch: &Scratch, to: &str) {
    server.signal("STOP");
    Program::start(Command::new("cp").arg("-a").args([scratch.join("data"), scratch.join(to)])).succeeded();
    server.signal("CONT");
}

/// The commands that a text prints, without `outlast`.
fn commands(text: &Value) -> Vec<String> {
    let spans = text.as_str().expect("a text").split('`');
    spans.filter_map(|it| it.strip_prefix("outlast ")).map(str::to_owned).collect()
}

/// Waits until a copy is frozen and has its own archive. Returns its remedies: thaw, replace, and restore as a copy.
fn wait_for_loss(server: &Server, hub: &str) -> Vec<String> {
    let status = server.poll_json(&["backup", "status", hub], |it| {
        it["hubs"][0]["problem"]["detail"].to_string().contains("--archive")
    });
    refused(server, &format!("backup create {hub}"), "OL-6008");
    refused(server, &format!("--hub {hub} instance start unhandled"), "OL-6");
    commands(&status["hubs"][0]["problem"]["detail"])
}

#[test]
fn an_old_disk_freezes_all_its_hubs_and_can_take_over_with_its_own_data() {
    let BackedUp { mut server, store, scratch, .. } = BackedUp::start(2, FREQUENT);
    run(&server, "hub create idle --partitions 1");
    run(&server, &format!("backup enable idle --to {}", file_url(&store)));
    create(&server, "idle");
    // Without a restart, the copy lags in one partition only.
    copy(&server, &scratch, "old");
    copy(&server, &scratch, "again");
    start(&server, "orders", "original");
    server.poll_json(&words("backup status orders"), |it| it["hubs"][0]["rpo_ms"] == 0);

    let old = Server::start_with(&scratch.join("old"), FREQUENT);
    let remedies = wait_for_loss(&old, "orders");
    wait_for_loss(&old, "idle");
    wait_for_loss(&Server::start_with(&scratch.join("again"), FREQUENT), "orders");
    server.stop();
    server.restart();
    for hub in ["orders", "idle"] {
        start(&server, hub, "later");
        create(&server, hub);
    }
    assert_eq!(causes(&server), "enabled abandoned abandoned");

    let save = format!("hub restore orders --archive {} --as orders-copy", own_archive(&old));
    assert_eq!(remedies, ["hub thaw orders", "hub restore orders --replace", save.as_str()]);
    refused(&old, "hub thaw orders", "--yes");
    create(&server, "orders");
    refused(&old, "hub thaw orders --yes --timeout 1s", "OL-6050");
    assert!(run(&old, "hub thaw orders --yes --force")["supersedes"].is_string());
    assert_fenced(&server);
    assert_eq!(instances(&old, "orders"), ["first"]);
    assert_eq!(causes(&old), "enabled abandoned abandoned taken-over");
    create(&server, "orders");
    run(&old, "backup replay orders --yes");
    assert_eq!(instances(&old, "orders"), ["first", "later", "original"]);
    create(&old, "orders");
}

/// A node, its old disk that has lost the fork, and their first restore point. Both have `shared`, which only the
/// original has uploaded to their archive. The original also has `original`, and the copy `copied`.
fn fork_with_shared_request(bucket: &Bucket, scratch: &Scratch) -> (Server, Server, String) {
    let server = start_on(bucket, scratch, "data", &[]);
    let first = back_up(&server, 1, "s3://bucket");
    bucket.deny("data", &["put "]);
    start(&server, "orders", "shared");
    copy(&server, scratch, "old");
    bucket.deny("data", &[]);
    start(&server, "orders", "original");
    create(&server, "orders");
    bucket.deny("old", &[""]);
    let old = start_on(bucket, scratch, "old", &[]);
    start(&old, "orders", "copied");
    bucket.deny("old", &[]);
    wait_for_loss(&old, "orders");
    old.poll_json(&words("backup status orders"), |it| it["hubs"][0]["rpo_ms"] == 0);
    (server, old, first)
}

fn outcomes(receipt: &Value) -> Vec<String> {
    let commands = receipt["commands"].as_array().expect("a list").iter();
    commands.map(|it| format!("{} {}", it["id"], it["outcome"]).replace('"', "")).collect()
}

#[test]
fn a_replay_onto_the_frozen_copys_data_skips_what_both_copies_had() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let (server, old, _) = fork_with_shared_request(&bucket, &scratch);
    let branch = own_archive(&old);
    run(&old, "hub thaw orders --yes --force");
    assert_fenced(&server);
    create(&server, "orders");
    let plan = "backup replay orders --dry-run";
    assert_eq!(outcomes(&run(&old, plan)), ["shared present", "original pending"]);
    let receipt = run(&old, "backup replay orders --yes");
    assert_eq!(outcomes(&receipt), ["shared present", "original applied"]);
    assert_eq!(instances(&old, "orders"), ["copied", "first", "original", "shared"]);

    bucket
        .keys()
        .iter()
        .filter(|it| it.contains(&branch) && it.contains("/log/"))
        .for_each(|it| bucket.lose(it));
    assert_eq!(outcomes(&run(&old, plan)), ["shared refused", "original present"]);
}

#[test]
fn the_running_copy_can_replay_what_only_the_frozen_one_accepted() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let (server, old, first) = fork_with_shared_request(&bucket, &scratch);
    let branch = own_archive(&old);
    let replay = format!("backup replay orders --archive {branch} --yes");
    old.kill();
    let window = run(&server, &format!("backup replay orders --since {first} --dry-run"));
    assert_eq!(outcomes(&window), ["shared present", "original present"]);
    assert_eq!(field(&window["left_out"], "archive"), [&*branch]);
    for _ in 0..2 {
        let receipt = run(&server, &replay);
        assert_eq!(outcomes(&receipt), ["shared present", "copied applied"]);
        assert_eq!(receipt["complete"], true);
    }
    assert_eq!(instances(&server, "orders"), ["copied", "first", "original", "shared"]);

    // This hub has no backup, and has the original of the request that `orders` has replayed.
    run(&server, &format!("hub restore orders --archive {branch} --as other --no-preview --yes"));
    run(&server, "hub thaw other --yes");
    let into = run(&server, &format!("backup replay orders --since {first} --into other --dry-run"));
    assert_eq!(outcomes(&into), ["shared present", "original pending", "copied present"]);
}

#[test]
fn a_clone_without_a_backup_does_not_take_the_originals_later_requests_for_its_own() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", &[]);
    let first = back_up(&server, 1, "s3://bucket");
    start(&server, "orders", "shared");
    create(&server, "orders");
    copy(&server, &scratch, "clone");
    bucket.deny("clone", &[""]);
    let clone = start_on(&bucket, &scratch, "clone", &[]);
    run(&clone, "backup disable orders --yes --allow-incomplete-backup");
    start(&server, "orders", "original");
    create(&server, "orders");

    bucket.deny("clone", &["put "]);
    let replay = format!("backup replay orders --since {first} --from s3://bucket --dry-run");
    assert_eq!(outcomes(&run(&clone, &replay)), ["shared present", "original refused"]);
}

#[test]
fn a_new_hub_with_the_name_of_a_lost_one_freezes_only_if_it_backs_up_to_that_store() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let (other, url) = (Server::start_with(&scratch.join("other"), FREQUENT), file_url(&store));
    run(&other, &format!("cluster restore --from {url} --yes"));
    run(&other, "hub thaw orders --yes --force");
    assert_fenced(&server);

    run(&server, "hub delete orders --yes");
    run(&server, "hub remove orders --confirm orders");
    run(&server, "hub create orders --partitions 1");
    start(&server, "orders", "unrelated");
    run(&server, &format!("backup enable orders --to {url}"));
    wait_for_problem(&server, &json!("OL-6016"));
    refused(&server, "--hub orders instance start unhandled", "OL-6");
    start(&other, "orders", "later");
    create(&other, "orders");

    run(&server, "hub restore orders --replace --no-preview --yes");
    run(&server, "hub thaw orders --yes --force");
    assert_fenced(&other);
    assert_eq!(instances(&server, "orders"), ["first", "later"]);
}

#[test]
fn both_copies_freeze_until_one_is_thawed_if_each_was_first_in_a_partition() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", &[]);
    let (first, shared) = (back_up(&server, 2, "s3://bucket"), own_archive(&server));
    bucket.deny("data", &[&format!("{shared}/1/")]);
    copy(&server, &scratch, "clone");
    bucket.deny("clone", &["put ", &format!("{shared}/1/1/")]);
    let clone = start_on(&bucket, &scratch, "clone", &[]);
    start(&clone, "orders", "cloned");
    refused(&clone, "backup create orders", "OL-6004");
    start(&server, "orders", "original");
    refused(&server, "backup create orders", "OL-6004");
    bucket.deny("data", &[&format!("{shared}/1/0/")]);
    let remedies = wait_for_loss(&clone, "orders");

    bucket.deny("data", &[]);
    wait_for_loss(&server, "orders");
    // Neither copy uploads to the shared archive any more, so this needs no force.
    run(&server, "hub thaw orders --yes");
    wait_for_problem(&server, &Value::Null);
    start(&server, "orders", "later");
    create(&server, "orders");
    assert_eq!(causes(&server), "enabled abandoned abandoned taken-over");
    assert_eq!(run(&server, &format!("backup verify orders --at {first}"))["instances"], 1);
    run(&server, &format!("hub restore orders --archive {shared} --as shared --no-preview --yes"));
    assert_ne!(instances(&server, "shared"), ["cloned", "first", "original"]);
    run(
        &server,
        &format!("hub restore orders --archive {} --as kept --no-preview --yes", own_archive(&clone)),
    );
    assert_eq!(instances(&server, "kept"), ["cloned", "first"]);
    let replay = format!("backup replay orders --archive {} --dry-run", own_archive(&clone));
    assert_eq!(outcomes(&run(&server, &replay)), ["cloned pending"]);
    run(&clone, &format!("{} --no-preview --yes", remedies[1]));
    assert_eq!(instances(&clone, "orders"), ["first", "later", "original"]);
    assert!(run(&clone, "hub thaw orders --yes --force")["supersedes"].is_string());
    assert_fenced(&server);
}

#[test]
fn restore_points_hold_one_copy_if_both_stop_before_they_notice() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", &[]);
    back_up(&server, 2, "s3://bucket");
    let shared = own_archive(&server);
    let segments = || bucket.keys().iter().filter(|it| it.contains("/1/1/log/")).count();
    bucket.deny("data", &[&format!("{shared}/1/")]);
    copy(&server, &scratch, "clone");
    bucket.deny("clone", &["put ", &format!("{shared}/1/1/")]);
    let clone = start_on(&bucket, &scratch, "clone", &[]);
    ["a", "b", "c", "d"].into_iter().for_each(|id| start(&clone, "orders", id));
    refused(&clone, "backup create orders", "OL-6004");
    clone.kill();
    ["e", "f", "g", "h"].into_iter().for_each(|id| start(&server, "orders", id));
    let before = segments();
    bucket.deny("data", &[&format!("{shared}/1/0/")]);
    crate::until::until_it_is(segments, |it| *it > before);
    server.kill();

    let reader = start_on(&bucket, &scratch, "reader", &[]);
    let restore = |name: &str| {
        let command = format!("hub restore orders --from s3://bucket --as {name} --no-preview");
        assert!(run(&reader, &format!("{command} --dry-run")).to_string().contains("another copy"));
        run(&reader, &format!("{command} --yes"));
        let found = instances(&reader, name);
        let is_within =
            |ids: [&str; 4]| found.iter().all(|it| it == "first" || ids.iter().any(|id| it == id));
        assert!(is_within(["a", "b", "c", "d"]) || is_within(["e", "f", "g", "h"]), "{found:?}");
        found
    };
    let found = restore("unnoticed");
    run(&reader, "hub thaw unnoticed --yes");
    refused(&reader, "backup replay unnoticed --yes", "may lack requests");
    assert!(instances(&reader, "unnoticed").len() > found.len());

    // Its uploads are older than its process, as those of an old disk are.
    bucket.deny("data", &[]);
    let server = start_on(&bucket, &scratch, "data", &[]);
    wait_for_loss(&server, "orders");
    restore("noticed");
    run(&server, "hub thaw orders --yes");
    create(&server, "orders");
    assert_eq!(instances(&server, "orders"), ["e", "f", "first", "g", "h"]);
}

#[test]
fn a_forked_old_owner_shows_the_corrected_receipt_and_can_become_the_standby() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let [east, west] = ["data", "west"].map(|name| start_on(&bucket, &scratch, name, &[]));
    back_up(&east, 1, "s3://bucket");
    run(&west, "link create orders --from s3://bucket");
    wait_until_ready(&west, "standby");
    bucket.deny("data", &["put "]);
    copy(&east, &scratch, "old");
    start(&east, "orders", "lost");
    east.kill();
    run(&west, "link failover orders --yes");
    let (old, receipt) = (start_on(&bucket, &scratch, "old", &[]), words("link receipt orders"));
    assert_eq!(west.poll_json(&receipt, |it| it["lost"].is_number())["complete"], true);
    old.kill();

    bucket.deny("data", &[]);
    let east = start_on(&bucket, &scratch, "data", &[]);
    let corrected = west.poll_json(&receipt, |it| it["complete"] == false);
    let link = east.poll_json(&words("link status orders"), |it| {
        assert_ne!(it["receipts"][0]["complete"], true, "{it}");
        it["receipts"][0]["note"] == corrected["note"] && it["problem"]["code"] == "OL-6008"
    });
    let save = wait_for_loss(&east, "orders").pop().unwrap();
    east.poll_json(&words("backup status orders"), |it| it["hubs"][0]["rpo_ms"] == 0);
    run(&east, &format!("{save} --no-preview --yes"));
    assert_eq!(instances(&east, "orders-copy"), ["first", "lost"]);
    for command in commands(&link["problem"]["next"]) {
        run(&east, &command);
    }
    assert_eq!(wait_until_ready(&east, "standby")["receipts"][0]["complete"], false);
    start(&west, "orders", "later");
}
