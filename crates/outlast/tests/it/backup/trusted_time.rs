//! A wrong clock deletes nothing, fires nothing and dates nothing, and is reported with its remedy.

use jiff::Timestamp;

use super::clocks::{set_clock, with_clock};
use super::*;
use crate::cluster::Cluster;
use crate::until::until_it_is;

fn days(count: u32) -> String {
    format!("+{}", count * 86_400)
}

/// A single node with a clock that can be set, and the downtime limit of `serve`.
fn start_node(scratch: &Scratch) -> Server {
    let more = [("OUTLAST_NODE__DOWNTIME_MAX", "30d"), ("OUTLAST_LOG__LEVEL", "info,operations=debug")];
    Server::start_with(&scratch.join("data"), [with_clock(scratch, "+0"), &more].concat().leak())
}

fn restart_at(server: &mut Server, scratch: &Scratch, offset: &str) {
    server.stop();
    set_clock(scratch, offset);
    server.restart();
}

/// Waits until status and health both show the code, or both do not.
fn until_reported(server: &Server, code: &str, is_reported: bool) {
    let reported = || ["status", "health"].map(|it| server.get(&format!("/api/v1/{it}")).contains(code));
    until_it_is(reported, |both| *both == [is_reported; 2]);
}

/// Starts an instance, and returns the time of its log entry.
fn log_time(server: &Server, id: &str) -> Timestamp {
    start(server, "default", id);
    run(server, &format!("instance show {id}"))["created_at"].as_str().unwrap().parse().unwrap()
}

fn days_ahead(at: Timestamp) -> i64 {
    (at.duration_since(Timestamp::now()).as_hours() + 12) / 24
}

#[test]
fn a_clock_jump_deletes_no_restore_point_until_it_is_confirmed() {
    let scratch = Scratch::new();
    let mut server = start_node(&scratch);
    let first = back_up(&server, 1, &file_url(&scratch.join("store")));
    start(&server, "orders", "second");
    run(&server, "backup create orders --snapshot");
    let restore = format!("hub restore orders --at {first} --as earlier --dry-run");

    set_clock(&scratch, &days(8));
    server.says("backup retention ran");
    run(&server, &restore);
    until_reported(&server, "OL-1030", true);

    run(&server, "node confirm-clock --yes");
    until_reported(&server, "OL-1030", false);
    start(&server, "orders", "third");
    run(&server, "backup verify orders");
    until_it_is(|| server.outlast(&words(&restore)).ended().success(), |is_kept| !is_kept);
}

#[test]
fn a_node_that_starts_weeks_ahead_deletes_no_restore_point() {
    let scratch = Scratch::new();
    let mut server = start_node(&scratch);
    let first = back_up(&server, 1, &file_url(&scratch.join("store")));
    start(&server, "orders", "second");
    run(&server, "backup create orders --snapshot");

    restart_at(&mut server, &scratch, &days(20));
    start(&server, "orders", "third");
    server.says("backup retention ran");
    let restore = format!("hub restore orders --at {first} --as earlier --dry-run");
    run(&server, &restore);

    // By now the log has the wrong time too.
    restart_at(&mut server, &scratch, &days(20));
    server.says("backup retention ran");
    run(&server, &restore);

    run(&server, "node confirm-clock --yes");
    run(&server, "backup verify orders");
    until_it_is(|| server.outlast(&words(&restore)).ended().success(), |is_kept| !is_kept);
}

#[test]
fn a_node_that_starts_far_past_its_log_holds_timers_until_the_clock_is_corrected_or_confirmed() {
    let scratch = Scratch::new();
    let mut server = start_node(&scratch);
    let pending = |server: &Server| field(&run(server, "entity signals @lamp@hall")["signals"], "operation");
    server.run_json(&["entity", "signal", "@lamp@hall", "tomorrow", "--at", "in 1d"]);

    restart_at(&mut server, &scratch, &days(365));
    until_reported(&server, "OL-1200", true);
    let held = log_time(&server, "held");
    assert_eq!(days_ahead(held), 0);
    let due = held + jiff::SignedDuration::from_secs(2);
    run(&server, &format!("entity signal @lamp@hall soon --at {due}"));
    let mut ids = (0..).map(|number| format!("held-{number}"));
    until_it_is(|| log_time(&server, &ids.next().unwrap()), |at| at.duration_since(due).as_secs() >= 1);
    assert_eq!(pending(&server), ["soon", "tomorrow"]);

    set_clock(&scratch, "+0");
    until_reported(&server, "OL-1200", false);
    until_it_is(|| pending(&server), |left| *left == ["tomorrow"]);

    // The data of earlier releases has no record of the last run.
    server.stop();
    std::fs::remove_file(scratch.join("data/log/last-run")).unwrap();
    set_clock(&scratch, &days(40));
    server.restart();
    until_reported(&server, "OL-1200", true);
    refused(&server, "node confirm-clock", "--yes");
    assert_eq!(pending(&server), ["tomorrow"]);
    run(&server, "node confirm-clock --yes");
    until_it_is(|| pending(&server), Vec::is_empty);
    assert_eq!(days_ahead(log_time(&server, "confirmed")), 40);
    assert!(run(&server, "audit list").to_string().contains("confirm-clock"));

    restart_at(&mut server, &scratch, "+0");
    until_reported(&server, "OL-1201", true);
}

#[test]
fn relative_times_count_from_the_time_of_the_server() {
    let scratch = Scratch::new();
    let mut server = start_node(&scratch);
    // From here on, the clock of the CLI is a year ahead of the log.
    server.stop();
    std::fs::remove_dir_all(scratch.join("data")).unwrap();
    set_clock(&scratch, &format!("-{}", 365 * 86_400));
    server.restart();
    let created = log_time(&server, "recent");
    let preview = server.run_json(&["instance", "suspend", "--created-before", "30d ago", "--dry-run"]);
    assert_eq!(preview["matched"], 0, "{preview}");
    server.run_json(&[
        "schedule",
        "create",
        "daily",
        "--orchestration",
        "job",
        "--every",
        "1h",
        "--start-at",
        "in 2d",
    ]);
    let begins: Timestamp =
        run(&server, "schedule show daily")["start_at"].as_str().unwrap().parse().unwrap();
    assert_eq!(begins.duration_since(created).as_hours(), 48);
}

#[test]
fn a_node_with_the_ca_key_that_boots_years_ahead_keeps_its_certificate_and_is_in_health() {
    let scratch = Scratch::new();
    let mut cluster = Cluster::of_each(&[with_clock(&scratch, "+0"), FREQUENT, FREQUENT]);
    let file = cluster.nodes[0].data.join("cluster/node.pem");
    let certificate = std::fs::read(&file).unwrap();
    (0..3).for_each(|node| cluster.kill(node));
    set_clock(&scratch, &days(15 * 365));
    (0..3).for_each(|node| cluster.start_again(node));

    until_it_is(|| cluster.nodes[1].server().get("/api/v1/health"), |health| health.contains("OL-1032"));
    assert_eq!(std::fs::read(&file).unwrap(), certificate);
    let server = cluster.nodes[0].server();
    assert!(!server.get("/api/v1/health").contains("OL-1200"), "the seed nodes have settled the time");
    refused(server, "node confirm-clock --yes", "OL-1032");
    let created = run(server, "hub create orders --partitions 1");
    assert_eq!(days_ahead(created["created_at"].as_str().unwrap().parse().unwrap()), 0);
}
