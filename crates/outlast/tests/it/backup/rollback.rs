//! Rollbacks that lack nothing which the store has, and so look like a restart or a pause.

use jiff::Timestamp;

use super::clocks::{set_clock, start_at};
use super::copies::copy;
use super::*;

fn restarts(report: &Value) -> Vec<std::ops::Range<Timestamp>> {
    let time = |it: &Value| it.as_str().expect("a text").parse().expect("a time");
    report["unverified_restarts"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|it| time(&it["from"])..time(&it["to"]))
        .collect()
}

fn listed_restarts(server: &Server, archive: &str) -> Vec<std::ops::Range<Timestamp>> {
    restarts(&run(server, &format!("backup list orders --archive {archive}"))["archives"][0])
}

#[test]
fn lists_plans_and_replays_name_the_interval_that_an_older_disk_has_erased() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let mut server = start_on(&bucket, &scratch, "data", &[]);
    let (first, archive) = (back_up(&server, 2, "s3://bucket"), own_archive(&server));
    server.kill_and_restart();
    create(&server, "orders");
    assert_eq!(listed_restarts(&server, &archive), []);

    bucket.deny("data", &["put "]);
    copy(&server, &scratch, "old");
    start(&server, "orders", "erased");
    let erased = Timestamp::now();
    server.kill();
    bucket.deny("old", &["put ", "/restarts/"]);
    let old = start_on(&bucket, &scratch, "old", &[]);
    refused(&old, "backup create orders", "OL-6004");
    bucket.deny("old", &[]);
    let later = create(&old, "orders");

    let listed = listed_restarts(&old, &archive);
    assert!(matches!(&listed[..], [only] if only.contains(&erased)), "{erased}: {listed:?}");
    assert_eq!(restarts(&run(&old, "backup verify orders")), listed);
    let warns = |command: &str| run(&old, command).to_string().contains("may lack writes acknowledged from");
    assert!(warns("hub restore orders --replace --no-preview --dry-run"));
    let earlier = format!("hub restore orders --replace --no-preview --at {first}");
    assert!(!warns(&format!("{earlier} --dry-run")));
    run(&old, &format!("{earlier} --yes"));
    run(&old, "hub thaw orders --yes");
    refused(&old, "backup replay orders --yes", "is exact through");

    // The interval is now in a part of the first archive that a restore has kept.
    for at in [later, first] {
        run(&old, &format!("hub restore orders --replace --no-preview --archive {archive} --at {at} --yes"));
        run(&old, "hub thaw orders --yes");
        create(&old, "orders");
    }
    refused(&old, "backup replay orders --yes", &format!("{archive} is exact through"));
    assert_eq!(run(&old, "backup replay orders --attest-latest-disk --yes")["complete"], true);
}

/// A machine that is resumed from a snapshot has a clock that lags until it is set.
#[test]
fn an_old_owner_whose_clock_lags_or_has_jumped_needs_an_attestation() {
    for (offset, later, is_complete) in [("+0", "+0", true), ("-10", "-10", false), ("-10", "+0", false)] {
        let (scratch, bucket) = (Scratch::new(), Bucket::start());
        let (east, west) = (start_at(&bucket, &scratch, offset), start_on(&bucket, &scratch, "west", &[]));
        back_up(&east, 1, "s3://bucket");
        let archive = own_archive(&east);
        run(&west, "link create orders --from s3://bucket");
        west.poll_json(&words("link status orders"), |it| it["complete_through"].is_string());
        east.signal("STOP");
        run(&west, "link failover orders --yes");
        set_clock(&scratch, later);
        east.signal("CONT");

        let receipt = west.poll_json(&words("link receipt orders"), |it| it["lost"] == 0);
        assert_eq!(receipt["complete"], is_complete, "{offset} {later}: {receipt}");
        assert_eq!(receipt["scope"].is_string(), is_complete);
        assert_eq!(listed_restarts(&west, &archive).len(), usize::from(offset != later));
        assert_eq!(run(&west, "link receipt orders --attest-latest-disk")["complete"], true);
    }
}
