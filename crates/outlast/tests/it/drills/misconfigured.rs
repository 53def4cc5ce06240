//! Each check of a report fails on a cluster that deserves it, and a real failure aborts a drill.
//!
//! Every pass mark here is below a configured wait, so a faster machine cannot meet it.

use std::time::Duration;

use cli::net::Net;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::{drill, run, says, site, words};
use crate::cluster::Cluster;
use crate::model::store::Store;
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::{NOT_PASSED, Server, Settings};

const SETTINGS: Settings = &[("OUTLAST_BACKUP__INTERVAL", "1h"), ("OUTLAST_DRILLS__TIMEOUT", "10m")];
const RTO: &str = "recovery time (RTO)";
const RPO: &str = "age of the oldest lost write (RPO)";
const LAG: &str = "longest backup lag (RPO)";
const LOST: &str = "writes lost that had to survive";

fn three_sites() -> Cluster {
    Cluster::of_each(&["west", "east", "south"].map(|name| site(name, SETTINGS)))
}

#[track_caller]
fn assert_fails(report: &Value, names: &[&str]) {
    let checks = report["checks"].as_array().unwrap();
    for name in names {
        assert!(checks.iter().any(|it| it["name"] == *name && it["passed"] == false), "{name}: {report:#}");
    }
}

/// Starts a drill that cannot recover by itself, and returns its client and record once the outage has begun.
fn stuck_drill(server: &Server, arguments: &str, step: &str) -> (Program, Value) {
    let mut client =
        server.outlast(&words(&format!("drill run {arguments} --like paused --settle 1m --rto 10m")));
    client.wait_for("the outage", |line| line.contains(step).then_some(()));
    (client, run(server, "drill list")["drills"].as_array().unwrap().last().unwrap().clone())
}

#[test]
fn slow_failover_fails_the_outage_drills_and_a_real_failure_aborts_them() {
    let (mut cluster, scratch) = (three_sites(), Scratch::new());
    let (server, south) = (cluster.nodes[0].server(), cluster.nodes[2].server());
    for hub in ["slow", "paused"] {
        run(south, &format!("hub create {hub} --partitions 1"));
        run(server, &format!("lease failover-timeout {hub} 3s"));
    }
    run(server, "lease pause-failover paused --for 1h");
    says(
        server,
        "drill run site-loss --dry-run",
        "paused would stop while south is down: its failover is paused",
    );
    for kind in ["node-loss", "zone-loss", "site-loss", "app-loss"] {
        let arguments = format!("{kind} --like slow --rto 2s --plant-loss");
        assert_fails(&drill(server, &scratch, &arguments, NOT_PASSED), &[RTO, RPO, LOST]);
    }
    tamper_with_orders(server);

    for is_manual in [true, false] {
        let server = cluster.nodes[0].server();
        let (mut client, record) = stuck_drill(server, "node-loss --target n3", "(fault ");
        client.kill();
        server.poll_json(&words("lease show slow"), |it| it["owner"] != "south");
        cluster.kill(1);
        let (server, id) = (cluster.nodes[0].server(), &record["id"]);
        if is_manual {
            run(server, &format!("drill abort {id}"));
        }
        let ended = server.poll_json(&words(&format!("drill show {id}")), |it| it["state"] == "aborted");
        assert!(is_manual || ended["stage"].as_str().unwrap().ends_with("lost its quorum"), "{ended}");
        server.poll_json(&words("lease show slow"), |it| it["owner"] == "south");
        cluster.start_again(1);
        cluster.poll_json(0, &words(&format!("drill show {id}")), |it| it["cleaned_up"] == true);
    }
}

/// No setting causes a wrong result or a second charge, so an operator does.
fn tamper_with_orders(server: &Server) {
    let (client, record) = stuck_drill(server, "app-loss", "killed the owner's worker");
    let hub = record["hub"].as_str().unwrap();
    assert_eq!(run(server, &format!("lease show {hub}"))["silence_ms"], 3_000);
    let done = run(server, &format!("instance list --hub {hub} --status completed --name fulfil-order"));
    let ids = done["instances"].as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap());
    // The others complete without an event, so their start may be unacknowledged.
    let ids = Vec::from_iter(ids.filter(|it| !it.ends_with('9')));
    for (verb, id) in [("restart", ids[0]), ("restart", ids[1]), ("terminate", ids[1])] {
        run(server, &format!("instance {verb} {id} --hub {hub} --yes"));
    }
    run(server, &format!("lease pause-failover {hub} --for 0"));
    client.failed_with(NOT_PASSED);
    let report = &run(server, &format!("drill show {}", record["id"]))["report"];
    assert_fails(report, &["wrong results or histories", "orders charged twice"]);
}

#[test]
fn a_long_fence_rare_uploads_and_a_single_replica_fail_the_recovery_drills() {
    let (cluster, scratch) = (three_sites(), Scratch::new());
    let server = cluster.nodes[0].server();
    run(server, "hub create orders --partitions 3");
    let fail = |arguments: &str, checks: &[&str]| {
        let arguments = format!("{arguments} --backup-to {}", scratch.join("store").display());
        assert_fails(&drill(server, &scratch, &arguments, NOT_PASSED), checks);
    };
    // Declaring the quorum loss takes 5 s, and the fence 6 s.
    fail("quorum-loss --like orders --rto 10s --rpo 1ms --plant-loss", &[RTO, RPO, LOST]);
    fail("data-loss --like orders --rto 10s --rpo 1s --plant-loss", &[RTO, RPO, LAG, LOST]);
    assert_eq!(run(server, "recovery list")["recoveries"][0]["partitions"][2]["partition"], 2);
    run(server, "hub create single --partitions 1 --replicas 1");
    fail("quorum-loss --like single", &[RTO, "failed steps and health errors"]);
}

#[test]
fn a_distant_store_fails_the_restore_and_switchover_drills() {
    let (runtime, store, scratch) = (Runtime::new().unwrap(), Store::start(), Scratch::new());
    // Each recovery makes more than ten requests in sequence.
    let net = Net::new(vec!["store".to_owned()], |_, _| Duration::from_millis(25));
    net.offer(0, [(80, store.address)].into());
    let address = runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        net.load_balance(listener, 80, vec![0]);
        address
    });
    let access = [
        ("AWS_ENDPOINT", &*format!("http://{address}").leak()),
        ("AWS_ALLOW_HTTP", "true"),
        ("OUTLAST_BACKUP__ALLOW_UNENCRYPTED", "true"),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("OUTLAST_FAULTS__ENABLED", "true"),
    ];
    let settings: Settings = [SETTINGS, &access].concat().leak();
    let [server, standby] = ["first", "second"].map(|it| Server::start_with(&scratch.join(it), settings));
    run(&server, "hub create orders --partitions 1");
    let fail = |kind: &str, checks: &[&str]| {
        let arguments =
            format!("{kind} --like orders --rto 500ms --plant-loss --backup-to s3://bucket/drills");
        let report = drill(&server, &scratch, &arguments, NOT_PASSED);
        assert_fails(&report, checks);
        assert_ne!(report["checks"][0]["measured"], "unknown", "{report:#}");
    };
    fail("restore --rpo 1s", &[RTO, RPO, LAG, LOST]);
    fail(&format!("switchover --standby {}", standby.http()), &[RTO, RPO, LOST]);
}
