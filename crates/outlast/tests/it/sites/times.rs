//! Measures downtime when a task hub moves between sites with an 80 ms round trip.
//!
//! `cargo xtask bench sites` prints it, and `docs/reference/performance.md` has the results. Epochs are asserted. Times
//! depend on the machine, and are only reported.

use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::runtime::Runtime;

use super::receiver::Receiver;
use super::{has_one_owner, is, wait_until_connected};
use crate::cluster::Cluster;
use crate::links::{offering, three_hosts};
use crate::program::{DEADLINE, Program, python};

const ONE_WAY: Duration = Duration::from_millis(40);
const HAND_OVERS: usize = 20;
const SITE_LOSSES: usize = 4;

/// Starts an orchestration from the third site, and returns the time from `since` until it finishes.
fn first_ends_after(cluster: &Cluster, since: Instant, id: &str) -> Duration {
    cluster.run_json(2, &["instance", "start", "hello", "--id", id]);
    cluster.run_json(2, &["instance", "wait", id]);
    since.elapsed()
}

/// The pauses of handovers in both directions, in milliseconds, in ascending order.
fn pauses(cluster: &Cluster) -> Vec<u64> {
    let sites = ["east", "west"].into_iter().cycle();
    let mut epoch = cluster.run_json(2, &["lease", "show", "default"])["epoch"].as_u64();
    let hand_over = |to| {
        let receipt: Value = cluster.run_json(2, &["lease", "handover", "default", "--to", to]);
        assert_eq!(receipt["epoch_before"].as_u64(), epoch, "{receipt}");
        epoch = receipt["epoch"].as_u64();
        receipt["pause_ms"].as_u64().expect("it was checked")
    };
    let mut pauses: Vec<u64> = sites.take(HAND_OVERS).map(hand_over).collect();
    pauses.sort_unstable();
    pauses
}

#[test]
fn downtime_of_a_site_change_is_measured() {
    let (mut webhook, runtime) = (Receiver::start(), Runtime::new().expect("threads can be started"));
    let (net, reached) = three_hosts(&runtime, ONE_WAY);
    let is_up = offering(&net);
    let mut cluster = Cluster::of_three_sites_at(reached, (webhook.url(), "10s"), &is_up);
    let worker = |cluster: &Cluster, node| Program::start(python("apps.py").arg(cluster.grpc(node)));
    let (west, east) = (worker(&cluster, 0), worker(&cluster, 1));
    first_ends_after(&cluster, Instant::now(), "first");
    let pauses = pauses(&cluster);
    eprintln!(
        "hand-over: median {} ms, longest of {HAND_OVERS} {} ms",
        pauses[HAND_OVERS / 2],
        pauses[HAND_OVERS - 1]
    );
    has_one_owner(&cluster, "west");

    let stopped = Instant::now();
    cluster.nodes[0].signal("TERM");
    while cluster.run_json(2, &["lease", "show", "default"])["owner"] != "east" {
        assert!(stopped.elapsed() < DEADLINE, "it has no owner");
    }
    eprintln!("clean stop: another site owned it after {:?}", stopped.elapsed());
    cluster.stop(0);
    webhook.wait_for("it is told", |event| {
        is(event, "acquired", "east") && event["data"]["cause"] == "failover"
    });
    drop(west);

    for (failure_timeout, id) in [(None, "by-default"), (Some("3s"), "soon")] {
        cluster.start_again(0);
        is_up(0, cluster.nodes[0].peers());
        wait_until_connected(&cluster);
        cluster.has_leaders();
        let west = worker(&cluster, 0);
        if let Some(failure_timeout) = failure_timeout {
            cluster.run_json(2, &["lease", "failover-timeout", "default", failure_timeout]);
        }
        cluster.run_json(2, &["lease", "handover", "default", "--to", "west", "--force"]);
        let killed = Instant::now();
        cluster.kill(0);
        let after = first_ends_after(&cluster, killed, id);
        eprintln!("owner killed, silence {failure_timeout:?}: the first orchestration ended after {after:?}");
        has_one_owner(&cluster, "east");
        drop(west);
    }

    let _south = worker(&cluster, 2);
    cluster.run_json(2, &["lease", "failover-timeout", "default", "0"]);
    cluster.run_json(2, &["lease", "follow-workers", "default", "on"]);
    drop(east);
    let after = first_ends_after(&cluster, Instant::now(), "deserted");
    eprintln!("owner's worker killed: the first orchestration ended after {after:?}");
    has_one_owner(&cluster, "south");
}

/// Starts orchestrations in all partitions at once, and returns when the last of them finished, counted from `since`.
fn all_end_after(cluster: &Cluster, since: Instant, round: &str) -> Duration {
    let start = |number| {
        let id = format!("{round}-{number}");
        cluster.nodes[2].server().outlast(&["instance", "start", "hello", "--id", &id, "--wait"])
    };
    for program in Vec::from_iter((0..16).map(start)) {
        let output = program.succeeded();
        assert!(output.contains("completed"), "{output}");
    }
    since.elapsed()
}

#[test]
fn pause_of_an_active_active_hub_is_measured() {
    let (webhook, runtime) = (Receiver::start(), Runtime::new().expect("threads can be started"));
    let (net, reached) = three_hosts(&runtime, ONE_WAY);
    let is_up = offering(&net);
    let mut cluster = Cluster::of_three_sites_at(reached, (webhook.url(), "10s"), &is_up);
    cluster.run_json(2, &["lease", "ownership", "default", "every-site"]);
    let _workers = [0, 1, 2].map(|node| Program::start(python("apps.py").arg(cluster.grpc(node))));
    for (round, lost) in [0, 1].into_iter().cycle().take(SITE_LOSSES).enumerate() {
        wait_until_connected(&cluster);
        cluster.poll_json(2, &["partition", "list", "default"], |listed| {
            listed["partitions"].as_array().into_iter().flatten().any(|it| it["leader"] == lost + 1)
        });
        let usual = all_end_after(&cluster, Instant::now(), &format!("before-{round}"));
        let killed = Instant::now();
        cluster.kill(lost);
        let after = all_end_after(&cluster, killed, &format!("after-{round}"));
        eprintln!(
            "active-active, site killed: 16 orchestrations ended after {after:?}, and before in {usual:?}"
        );
        cluster.start_again(lost);
        is_up(lost, cluster.nodes[lost].peers());
    }
}
