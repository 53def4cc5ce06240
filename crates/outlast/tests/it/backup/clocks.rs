//! Claims about times after a node's clock was wrong.

use jiff::Timestamp;

use super::linked::wait_until_ready;
use super::*;
use crate::program::given;
use crate::until::until_it_is;

/// `offset` is in seconds, with a sign.
pub(super) fn set_clock(scratch: &Scratch, offset: &str) {
    replace_file(&scratch.join("clock"), offset);
}

/// Starts the node `data` with a wall clock that can be set.
pub(super) fn start_at(bucket: &Bucket, scratch: &Scratch, offset: &str) -> Server {
    set_clock(scratch, offset);
    let faked = settings([
        ("LD_PRELOAD", given("OUTLAST_FAKETIME").display().to_string()),
        ("FAKETIME_TIMESTAMP_FILE", scratch.join("clock").display().to_string()),
        ("FAKETIME_NO_CACHE", "1".to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
    ]);
    start_on(bucket, scratch, "data", faked)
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

#[test]
fn an_owner_whose_clock_is_ahead_does_not_hide_the_loss_of_a_failover() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let (east, mut west) = (start_at(&bucket, &scratch, "+10"), start_on(&bucket, &scratch, "west", &[]));
    back_up(&east, 1, "s3://bucket");
    run(&west, "link create orders --from s3://bucket");
    wait_until_ready(&west, "standby");
    bucket.deny("data", &["put "]);
    start(&east, "orders", "lost");
    let lost = Timestamp::now();
    east.kill();
    let has_passed = |it: &Value| {
        it["peer_seen_at"].as_str().is_some_and(|at| at.parse::<Timestamp>().unwrap() < Timestamp::now())
    };
    west.poll_json(&words("link status orders"), has_passed);
    west.kill_and_restart();
    west.poll_json(&words("link status orders"), |it| it["complete_through"].is_string());
    for command in ["link status orders", "link failover orders --dry-run", "link failover orders --yes"] {
        let report = run(&west, command);
        let through: Timestamp = report["complete_through"].as_str().expect("a time").parse().unwrap();
        assert!(through < lost, "{command}: {report}");
    }
}
