//! Claims about times after a node's clock was wrong.

use jiff::Timestamp;

use super::linked::wait_until_ready;
use super::*;
use crate::cluster::Cluster;
use crate::program::given;
use crate::until::until_it_is;

/// `offset` is in seconds, with a sign.
pub(super) fn set_clock(scratch: &Scratch, offset: &str) {
    replace_file(&scratch.join("clock"), offset);
}

/// The settings of a node whose wall clock can be set.
pub(super) fn with_clock(scratch: &Scratch, offset: &str) -> Settings {
    set_clock(scratch, offset);
    settings([
        ("LD_PRELOAD", given("OUTLAST_FAKETIME").display().to_string()),
        ("FAKETIME_TIMESTAMP_FILE", scratch.join("clock").display().to_string()),
        ("FAKETIME_NO_CACHE", "1".to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
    ])
}

/// Starts the node `data` with a wall clock that can be set.
pub(super) fn start_at(bucket: &Bucket, scratch: &Scratch, offset: &str) -> Server {
    start_on(bucket, scratch, "data", with_clock(scratch, offset))
}

#[test]
fn the_time_of_a_backup_selects_the_writes_of_a_leader_whose_clock_is_ahead() {
    let scratch = Scratch::new();
    let cluster = Cluster::of_each(&[FREQUENT, with_clock(&scratch, "+0.8"), FREQUENT]);
    let server = cluster.nodes[0].server();
    run(server, "hub create default --partitions 2");
    cluster.has_leaders();
    cluster.move_leader("0", "n1");
    cluster.move_leader("1", "n2");
    run(server, &format!("backup enable default --to {}", file_url(&scratch.join("store"))));
    // First a snapshot is ahead of the other partition, and then the writes are.
    for round in 0..2 {
        (0..4).for_each(|number| start(server, "default", &format!("order-{round}-{number}")));
        let point = run(server, "backup create default");
        assert_eq!(point["warnings"], Value::Null);
        let verified = run(server, &format!("backup verify default --at {}", point["at"].as_str().unwrap()));
        assert_eq!(verified["instances"], 4 * (round + 1));
    }
}

#[test]
fn a_backup_warns_if_log_times_differ_too_much_for_its_time_to_select_it() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let mut server = start_at(&bucket, &scratch, "+3600");
    run(&server, "hub create orders --partitions 2");
    // After the correction, each partition continues from the time of its last entry.
    let created = Timestamp::now();
    until_it_is(Timestamp::now, |now| now.duration_since(created).as_secs() >= 8);
    start(&server, "orders", "ahead");
    server.stop();
    set_clock(&scratch, "+0");
    server.restart();
    run(&server, "backup enable orders --to s3://bucket");
    let point = run(&server, "backup create orders");
    assert_eq!(run(&server, "backup verify orders")["instances"], 1);
    // On a slow machine, the other partition has caught up meanwhile.
    if !point["warnings"].to_string().contains("A restore without --at") {
        let verify = format!("backup verify orders --at {}", point["at"].as_str().unwrap());
        assert_eq!(run(&server, &verify)["instances"], 1);
    }
}

#[test]
fn a_plan_warns_while_log_time_differs_from_the_clock_and_the_rpo_still_grows() {
    for (offset, warning) in [("+3600", "ahead of the clock"), ("-3600", "behind the clock")] {
        let (scratch, bucket) = (Scratch::new(), Bucket::start());
        let server = start_at(&bucket, &scratch, offset);
        back_up(&server, 1, "s3://bucket");
        assert_eq!(run(&server, "backup verify orders")["warnings"], Value::Null);
        set_clock(&scratch, "+0");
        let restore = format!("hub restore orders --as copy --at {} --dry-run", create(&server, "orders"));
        for command in ["backup list orders", "backup verify orders", &restore] {
            let output = run(&server, command).to_string();
            assert!(output.contains(warning), "{command}: {output}");
        }

        bucket.deny("data", &["put "]);
        start(&server, "orders", "exposed");
        assert_ne!(run(&server, "backup status orders")["hubs"][0]["rpo_ms"], 0);
        let has_grown = |it: &String| it.starts_with("outlast_backup_rpo_seconds") && !it.ends_with(" 0");
        until_it_is(|| server.metrics(), |all| all.iter().any(has_grown));
    }
}

#[test]
fn a_clock_change_during_a_store_outage_is_reported_after_a_restart() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let mut server = start_at(&bucket, &scratch, "-3600");
    back_up(&server, 1, "s3://bucket");
    bucket.deny("data", &["put "]);
    set_clock(&scratch, "+0");
    start(&server, "orders", "late");
    server.says("times differ from the clock");
    server.kill_and_restart();
    bucket.deny("data", &[]);
    create(&server, "orders");
    let listed = run(&server, "backup list orders").to_string();
    assert!(listed.contains("behind the clock"), "{listed}");
}

/// Returns the owner and the standby.
fn link_at(bucket: &Bucket, scratch: &Scratch, offset: &str) -> (Server, Server) {
    let (east, west) = (start_at(bucket, scratch, offset), start_on(bucket, scratch, "west", &[]));
    back_up(&east, 1, "s3://bucket");
    run(&west, "link create orders --from s3://bucket");
    wait_until_ready(&west, "standby");
    (east, west)
}

/// Kills an owner that is 10 s ahead, and starts its stopped standby when none of its times is in the future anymore.
fn assert_loss_is_reported(bucket: &Bucket, east: Server, mut west: Server) {
    bucket.deny("data", &["put "]);
    start(&east, "orders", "lost");
    let lost = Timestamp::now();
    east.kill();
    until_it_is(Timestamp::now, |now| now.duration_since(lost).as_secs() >= 10);
    west.restart();
    west.poll_json(&words("link status orders"), |it| it["entries_behind"].is_number());
    let through =
        |command| run(&west, command)["complete_through"].as_str().map(|it| it.parse::<Timestamp>().unwrap());
    assert!(through("link failover orders --dry-run").unwrap() < lost);
    for command in ["link status orders", "link failover orders --yes"] {
        let at = through(command);
        assert!(at.is_none_or(|at| Timestamp::UNIX_EPOCH < at && at < lost), "{command}: {at:?}, {lost}");
    }
}

#[test]
fn an_owner_whose_clock_is_ahead_does_not_hide_the_loss_of_a_failover() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let (east, mut west) = link_at(&bucket, &scratch, "+10");
    west.stop();
    assert_loss_is_reported(&bucket, east, west);
}

#[test]
fn an_owner_reports_a_clock_change_that_its_standby_has_missed() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let (east, mut west) = link_at(&bucket, &scratch, "+0");
    west.stop();
    set_clock(&scratch, "+10");
    let heartbeats = || Vec::from_iter(bucket.keys().into_iter().filter(|key| key.contains("/heartbeats/")));
    // The first heartbeat may have been in flight when the clock changed.
    for _ in 0..2 {
        for key in heartbeats() {
            bucket.lose(&key);
        }
        until_it_is(heartbeats, |keys| !keys.is_empty());
    }
    assert_loss_is_reported(&bucket, east, west);
}
