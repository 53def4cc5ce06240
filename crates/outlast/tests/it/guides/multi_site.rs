//! The three multi-site guides, in sequence on one cluster.

use serde_json::json;

use super::reader::Reader;
use super::{FIRST_ORCHESTRATION, items, output, wait_for_owner, wait_until_redundant};
use crate::until::until;

#[test]
fn setup_handover_and_drills_work_in_sequence() {
    let mut reader = Reader::new();
    reader.save_files(FIRST_ORCHESTRATION);
    reader.follow("docs/operations/multi-site.md", set_up);
    reader.follow("docs/operations/handover-and-failover.md", hand_over);
    reader.follow("docs/operations/drills.md", drill);
}

fn set_up(reader: &mut Reader) {
    reader.section("Start the nodes");
    wait_until_redundant(reader.server("west"));
    reader.section("Create the task hub");
    wait_until_redundant(reader.server("west"));
    wait_for_owner(reader.server("west"), "west");
    let list = reader.server("west").run_json(&["partition", "list", "orders"]);
    let replicas = items(&list["partitions"]).iter().flat_map(|partition| items(&partition["replicas"]));
    let witnesses: Vec<_> = replicas.filter(|it| it["witness"] == true).map(|it| &it["node_name"]).collect();
    assert_eq!(witnesses, ["third-1", "third-1"]);
    reader.section("Connect workers at both sites");
    reader.section("Work at every site");
}

fn hand_over(reader: &mut Reader) {
    wait_until_ready(reader, "east");
    reader.section("Hand over a hub");
    wait_for_owner(reader.server("west"), "east");
    wait_until_ready(reader, "west");
    reader.section("Drain a site for maintenance");
    wait_for_owner(reader.server("west"), "west");
    reader.section("Fail back automatically");
    reader.section("Run activities at other sites");
}

fn drill(reader: &mut Reader) {
    wait_until_ready(reader, "east");
    reader.skip_to("Check first");
    reader.section("Check first");
    reader.kill("west");
    wait_for_owner(reader.server("east"), "east");
    reader.section("Lose a site");
    assert_eq!(output(reader.server("west"), "orders", "greet-1"), json!(["hello sites", "from east"]));

    signal_other_sites(reader, "STOP");
    reader.section("Isolate a site");
    let queued = reader.server("east").run_json(&["node", "queued", "list"]);
    assert_eq!(items(&queued["queued"]).len(), 1, "{queued}");
    signal_other_sites(reader, "CONT");
    reader.server("east").poll_json(&["instance", "list", "--hub", "orders"], |list| {
        items(&list["instances"]).iter().any(|it| it["id"] == "drill-1")
    });
    reader.section("Reconnect");
}

fn signal_other_sites(reader: &Reader, signal: &str) {
    reader.server("west").signal(signal);
    reader.server("third").signal(signal);
}

/// Waits until leaders have followed the last move and nothing blocks a handover to `site`.
fn wait_until_ready(reader: &Reader, site: &str) {
    let server = reader.server("west");
    let owner_node = if site == "east" { 1 } else { 2 };
    server.poll_json(&["partition", "list", "orders"], |list| {
        items(&list["partitions"]).iter().filter(|it| it["leader"] == owner_node).count() == 2
    });
    until(|| {
        let mut dry_run = server.outlast(&["lease", "handover", "orders", "--to", site, "--dry-run"]);
        if dry_run.ended().success() { Ok(()) } else { Err(dry_run.transcript()) }
    });
}
