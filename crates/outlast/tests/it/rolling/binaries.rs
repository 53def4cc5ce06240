//! `cluster upgrade` and the launcher. The second build is the binary under test with bytes appended.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::{ends_as, eventually, poll, start};
use crate::cluster::Cluster;
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::{NOT_PASSED, Server, Settings, dev, outlast};
use crate::until::until_it_is;
use crate::upgrade::work::Work;

/// Written by another process: a file cannot run while a child of a concurrent test holds a writable handle to it.
const MAKE_RELEASES: &str = r#"
set -e
cp "$0" next
echo next >> next
printf '#!/bin/sh\n[ "$1" = --version ] && echo outlast 9\n' > exits
printf '#!/bin/sh\n[ "$1" = --version ] && echo outlast 9 || exec sleep 100\n' > hangs
printf '#!/bin/sh\n' > other
chmod +x exits hangs other
ln -s "$0" link
"#;
const UPGRADE: &str = "cluster upgrade --yes --no-wait --observe 0s";

/// Fills a directory with releases, and returns the setting that names it.
fn releases(dir: &Path) -> Settings {
    fs::create_dir_all(dir).expect("the scratch directory is writable");
    Program::start(
        Command::new("sh").args(["-c", MAKE_RELEASES]).arg(outlast().get_program()).current_dir(dir),
    )
    .succeeded();
    vec![("OUTLAST_UPGRADE__BINARY_DIR", &*dir.display().to_string().leak())].leak()
}

/// The executable of the process that serves a data directory.
fn executable(data: &Path) -> Option<PathBuf> {
    let endpoints: Value = serde_json::from_slice(&fs::read(data.join("endpoints.json")).ok()?).ok()?;
    fs::read_link(format!("/proc/{}/exe", endpoints["pid"])).ok()
}

fn runs_next(data: &Path) -> bool {
    let size = |path: PathBuf| fs::metadata(path).expect("the binary exists").len();
    size(executable(data).expect("the node runs")) > size(outlast().get_program().into())
}

#[test]
fn outlast_is_upgraded_and_rolled_back_under_load() {
    let scratch = Scratch::new();
    let cluster = Cluster::of_three_with(releases(&scratch.join("releases")));
    let mut work = Work::at(&[0, 1, 2].map(|node| cluster.grpc(node)));
    let server = cluster.nodes[2].server();
    let upgraded = || cluster.nodes.iter().filter(|node| runs_next(&node.data)).count();

    start(server, 1, &format!("{UPGRADE} --binary exits"));
    let failure = ends_as(server, 1, "rolled_back");
    assert!(failure.contains("on n1: the launcher reverted"), "{failure}");
    assert!(!cluster.nodes[1].data.join("upgrade").exists(), "the second domain is untouched");

    start(server, 2, &format!("{UPGRADE} --binary next"));
    for node in 0..3 {
        poll(server, "upgrade status 2", |it| it["nodes"][node]["state"] != "previous");
        work.begin();
    }
    ends_as(server, 2, "awaiting_finalize");
    assert_eq!(upgraded(), 3);
    eventually(server, "upgrade status -o json", 0, "\"upgrade 2\"");

    eventually(server, "upgrade rollback --no-wait", 0, "requested by local");
    work.begin();
    ends_as(server, 2, "rolled_back");
    assert_eq!(upgraded(), 0);
    work.finish();
}

#[test]
fn an_external_manager_gets_one_safe_step_at_a_time() {
    let scratch = Scratch::new();
    let mut cluster = Cluster::of_three_with(releases(&scratch.join("releases")));
    let next = |cluster: &Cluster| {
        let step = poll(cluster.nodes[1].server(), "upgrade next", |_| true);
        json!([step["action"], step["nodes"]])
    };
    eventually(cluster.nodes[1].server(), "upgrade next --node n1", 0, "restart");
    start(cluster.nodes[1].server(), 1, &format!("{UPGRADE} --external"));
    assert_eq!(next(&cluster), json!(["upgrade", ["n1"]]));
    cluster.stop(2);
    eventually(cluster.nodes[1].server(), "upgrade next --timeout 0s", NOT_PASSED, "1 of 3 voters");
    cluster.start_again(2);
    assert_eq!(next(&cluster), json!(["upgrade", ["n1"]]));
    cluster.stop(0);
    cluster.nodes[0].start_as(Command::new(scratch.join("releases/next")), &[]);
    assert_eq!(next(&cluster), json!(["upgrade", ["n2"]]));
    eventually(cluster.nodes[1].server(), "upgrade finalize --yes", 1, "is still in progress");
    eventually(cluster.nodes[1].server(), "upgrade rollback", 0, "rolling_back");
    assert_eq!(next(&cluster), json!(["rollback", ["n1"]]));
    eventually(cluster.nodes[1].server(), "upgrade abort --yes", 0, "aborted");
    poll(cluster.nodes[1].server(), "upgrade status", |it| it["held_by"] == "local");
}

#[test]
fn the_launcher_reverts_a_hung_binary_and_keeps_a_finalized_one() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let server = Server::start_with(&data, releases(&scratch.join("releases")));
    let wrong_hash = format!("exits --sha256 {}", "0".repeat(64));
    for (binary, expected) in [
        ("missing", "is not a file in upgrade.binary_dir"),
        ("link", "is not a file in upgrade.binary_dir"),
        ("other", "did not print an Outlast version"),
        (wrong_hash.as_str(), "has SHA-256"),
        ("exits", "--allow-downtime"),
    ] {
        eventually(&server, &format!("{UPGRADE} --binary {binary}"), 1, expected);
    }
    start(&server, 1, &format!("{UPGRADE} --allow-downtime --binary hangs --ready-timeout 3s"));
    // On a slow machine, any step can miss so short a deadline and pause.
    poll(&server, "upgrade status 1", |it| {
        if it["state"] == "paused" {
            server.outlast(&["upgrade", "resume", "--no-wait"]).ended();
        }
        it["state"] == "rolled_back"
    });
    assert!(!runs_next(&data));

    server.run_json(&["hub", "create", "cache", "--volatile", "--partitions", "1"]);
    eventually(
        &server,
        &format!("{UPGRADE} --allow-downtime --binary exits"),
        5,
        "erases volatile hub cache",
    );
    start(&server, 2, &format!("{UPGRADE} --allow-downtime --erase-volatile --binary next"));
    ends_as(&server, 2, "awaiting_finalize");
    eventually(&server, "upgrade rollback 2", 5, "erases volatile hub cache");
    eventually(&server, "upgrade finalize --yes", 0, "completed");
    eventually(&server, "upgrade rollback", 1, "was finalized");
    server.kill();
    until_it_is(|| executable(&data), Option::is_none);

    let mut launcher = Program::start(&mut dev(&data, "127.0.0.1:0", "127.0.0.1:0"));
    until_it_is(|| executable(&data), Option::is_some);
    assert!(runs_next(&data), "the installed binary starts the selected one");
    launcher.signal("TERM");
    assert!(launcher.ended().success());
}
