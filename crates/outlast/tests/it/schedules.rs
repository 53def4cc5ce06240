//! Schedules as an operator sees them: ticks across kills, every verb, refusals that name the field.
//!
//! Most tests need no worker, because a started instance can be listed. `node::schedules` tests tick times and missed
//! ticks.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::until::{until, until_it_is};

const FAILURE: i32 = 1;
const USAGE: i32 = 2;
const NOT_FOUND: i32 = 4;

/// Waits until a schedule has `count` runs, and returns their ids.
fn runs(server: &Server, name: &str, count: usize) -> Vec<String> {
    let found = |page: &Value| page["instances"].as_array().expect("a list").clone();
    let (prefix, all_exist) = (format!("{name}:"), |page: &Value| found(page).len() >= count);
    let arguments = ["instance", "list", "--prefix", &prefix, "--limit", "1000"];
    let page = server.poll_json(&arguments, all_exist);
    found(&page).iter().map(|it| it["id"].as_str().expect("an id").to_owned()).collect()
}

/// Minute and second of a run's tick.
fn second_of(id: &str) -> u32 {
    let (_, tick) = id.split_once(':').expect("a name and a tick");
    let digits = |from: usize| tick[from..from + 2].parse::<u32>().expect("two digits");
    digits(14) * 60 + digits(17)
}

fn seconds_of(ids: &[String]) -> BTreeSet<u32> {
    ids.iter().map(|id| second_of(id)).collect()
}

/// Whether the seconds are consecutive, allowing for a wrap at the hour.
fn is_without_gap(seconds: &BTreeSet<u32>) -> bool {
    seconds.iter().filter(|second| !seconds.contains(&((**second + 1) % 3_600))).count() == 1
}

#[test]
fn dropped_and_blocked_ticks_are_reported_until_the_schedule_changes() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    for (name, overlap) in [("drops", "skip"), ("waits", "wait")] {
        let line =
            format!("schedule create {name} --orchestration ship --every 1s --grace 1s --overlap {overlap}");
        assert_eq!(server.run_json(&Vec::from_iter(line.split(' ')))["catch_up"], "one");
    }
    let reported = |health: &str| ["OL-3220", "OL-3221"].map(|code| health.contains(code));
    until_it_is(|| server.get("/api/v1/health"), |it| reported(it) == [true, true]);
    let metrics = server.get("/metrics");
    assert!(!metrics.contains(r#"outlast_schedule_ticks_blocked{hub="default"} 0"#), "{metrics}");
    assert!(metrics.contains(r#"outlast_schedule_ticks_dropped_total{hub="default"} "#), "{metrics}");
    assert!(!metrics.contains(r#"outlast_schedule_ticks_dropped_total{hub="default"} 0"#), "{metrics}");
    for name in ["drops", "waits"] {
        server.run_json(&["schedule", "pause", name]);
    }
    until_it_is(|| server.get("/api/v1/health"), |it| reported(it) == [false, false]);
}

#[test]
fn every_tick_is_run_once_across_two_kills_of_the_server() {
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    let effects = scratch.join("effects");
    let mut worker = Program::start(python("orders.py").args(["worker", &server.grpc()]).arg(&effects));
    let policies = ["--catch-up", "all", "--overlap", "allow"];
    let create = ["schedule", "create", "beat", "--orchestration", "ship", "--every", "1s"];
    server.run_json(&[&create[..], &policies[..]].concat());
    let before = runs(&server, "beat", 2).len();
    server.kill_and_restart();
    let between = runs(&server, "beat", before + 2).len();
    server.kill_and_restart();
    runs(&server, "beat", between + 2);
    server.run_json(&["schedule", "pause", "beat"]);
    // Runs go to different partitions, so a later one may be listed while an earlier one is in flight.
    let ids = until(|| {
        let page = server.run_json(&["instance", "list", "--prefix", "beat:", "--limit", "1000"]);
        let listed = page["instances"].as_array().expect("a list");
        let ids: Vec<_> = listed.iter().map(|it| it["id"].as_str().expect("an id").to_owned()).collect();
        if !is_without_gap(&seconds_of(&ids)) {
            return Err(format!("a tick was left out: {ids:?}"));
        }
        let have_ended = listed.iter().all(|it| it["status"] == "completed");
        if have_ended { Ok(ids) } else { Err(format!("a run has not ended: {page}")) }
    });
    assert!(ids.len() >= between + 2, "a run is gone: {ids:?}");
    assert_eq!(seconds_of(&ids).len(), ids.len(), "a tick was run twice: {ids:?}");
    worker.close_stdin();
}

#[test]
fn a_schedule_is_driven_from_the_command_line() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let cron = ["--cron", "30 2 * * mon-fri", "--zone", "Europe/Berlin"];
    let create = ["schedule", "create", "nightly", "--orchestration", "report", "--input", "{\"n\":1}"];
    let created = server.run_json(&[&create[..], &cron[..]].concat());
    assert_eq!((&created["state"], &created["zone"]), (&json!("active"), &json!("Europe/Berlin")));
    server.outlast(&[&create[..], &cron[..]].concat()).failed_with(FAILURE);
    let list = server.run_json(&["schedule", "list"]);
    assert_eq!(list["schedules"][0]["name"], "nightly", "{list}");
    let page = server.outlast(&["schedule", "list", "--limit", "1"]).succeeded();
    assert!(page.contains("there may be more; continue with --cursor "), "{page}");

    let paused = server.run_json(&["schedule", "pause", "nightly", "--reason", "audit"]);
    assert_eq!((&paused["state"], &paused["next_at"]), (&json!("paused"), &Value::Null), "{paused}");
    let triggered = server.run_json(&["schedule", "trigger", "nightly"]);
    assert_eq!(runs(&server, "nightly", 1), [triggered["id"].as_str().expect("an id")]);
    let resumed = server.run_json(&["schedule", "resume", "nightly"]);
    assert_eq!((&resumed["state"], &resumed["started"]), (&json!("active"), &json!(1)), "{resumed}");
    let changed = server.run_json(&["schedule", "update", "nightly", "--every", "1h"]);
    assert_eq!((&changed["every_seconds"], &changed["started"]), (&json!(3_600), &json!(1)), "{changed}");
    assert_eq!((&changed["input"], &changed["zone"]), (&json!({ "n": 1 }), &Value::Null), "{changed}");
    let shown = server.run_json(&["schedule", "show", "nightly"]);
    assert_eq!(shown["next_at"], changed["next_at"], "{shown}");

    assert_eq!(server.run_json(&["schedule", "delete", "nightly", "--yes"])["name"], "nightly");
    server.outlast(&["schedule", "show", "nightly"]).failed_with(NOT_FOUND);
    assert_eq!(runs(&server, "nightly", 1).len(), 1, "its instances keep running");
}

#[test]
fn invalid_schedule_error_names_the_field() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    for (when, wrong) in [
        (["--cron", "0 24 * * *"], "cron: field 2, hour: \"24\""),
        (["--cron", "0 0 * *"], "cron: \"0 0 * *\" has 4 fields"),
        (["--cron", "0 0 31 2 *"], "cron: \"0 0 31 2 *\" matches no calendar date"),
        (["--every=2s", "--grace=900ms"], "grace: with less than 1s"),
        (["--every", "1ms"], "every: \"1ms\""),
    ] {
        let create = ["schedule", "create", "wrong", "--orchestration", "report"];
        let output = server.outlast(&[&create[..], &when[..]].concat()).failed_with(USAGE);
        assert!(output.contains(wrong) && output.contains("OL-2055"), "`{wrong}` is not in:\n{output}");
    }
    assert_eq!(server.run_json(&["schedule", "list"])["schedules"], json!([]));
}

#[test]
fn concurrent_updates_all_apply() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    server.run_json(&["schedule", "create", "beat", "--orchestration", "ship", "--every", "1h"]);
    for round in 101..=105 {
        let changes = [("--every", "s"), ("--grace", "s"), ("--input", "")];
        let update =
            |(flag, unit)| server.outlast(&["schedule", "update", "beat", flag, &format!("{round}{unit}")]);
        for running in changes.map(update) {
            running.succeeded();
        }
        let shown = server.run_json(&["schedule", "show", "beat"]);
        assert!(
            ["every_seconds", "grace_seconds", "input"].iter().all(|field| shown[field] == round),
            "{shown}"
        );
    }
}
