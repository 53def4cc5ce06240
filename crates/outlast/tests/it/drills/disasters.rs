//! Every drill on three nodes at three sites, and the ways in which a drill must not pass.

use serde_json::{Value, json};

use super::{REFUSED, has_metric, run, says, words};
use crate::cluster::Cluster;
use crate::scratch::Scratch;
use crate::server::{NOT_PASSED, Server, Settings};

/// The machine is overloaded, and these tests assert no speed.
const PATIENT: &str = "--like orders --rto 2m";

fn site(name: &'static str) -> Settings {
    let settings = [
        ("OUTLAST_DRILLS__INTERVAL", "1s"),
        ("OUTLAST_DRILLS__TIMEOUT", if name == "east" { "5s" } else { "2m" }),
        ("OUTLAST_BACKUP__INTERVAL", "500ms"),
    ];
    super::site(name, &settings)
}

fn drill(server: &Server, scratch: &Scratch, arguments: &str, exit: i32) -> Value {
    let report = super::drill(server, scratch, &format!("{arguments} {PATIENT}"), exit);
    assert!(report["rto_ms"].as_u64() > Some(0) && report["acknowledged"].as_u64() > Some(6), "{report}");
    report
}

/// As in production: neither the change lock nor two-person approval may hold up a drill.
fn lock(server: &Server, scratch: &Scratch) {
    for name in ["ann", "bob"] {
        run(server, &format!("credential create {name} --role recovery-admin"));
    }
    let file = scratch.join("cluster.toml");
    std::fs::write(&file, "locked = true\ntwo_person_approval = true\n[hubs.attic]\n[hubs.orders]\n")
        .unwrap();
    let apply = format!("cluster apply {}", file.display());
    run(server, &format!("{apply} --plan {}", run(server, &apply)["plan"].as_str().unwrap()));
}

#[test]
fn every_drill_passes_on_three_nodes_and_a_planted_loss_fails() {
    let mut cluster = Cluster::of_each(&["west", "east", "south"].map(site));
    let (scratch, server) = (Scratch::new(), cluster.nodes[0].server());
    run(cluster.nodes[2].server(), "hub create orders --partitions 2");
    run(server, "lease failover-timeout orders 3s");
    lock(server, &scratch);
    let store = format!("--backup-to {}", scratch.join("store").display());
    for kind in ["node-loss", "zone-loss", "site-loss", "app-loss"] {
        assert_eq!(drill(server, &scratch, kind, 0)["lost"], 0);
        server.poll_json(&words("lease show orders"), |it| it["owner"] == "south");
    }
    for kind in ["quorum-loss", "data-loss", "restore"] {
        drill(server, &scratch, &format!("{kind} --rpo 2m {store}"), 0);
    }
    let recoveries = run(server, "recovery list");
    assert_eq!(
        [0, 1].map(|it| recoveries["recoveries"][it]["partitions"][0]["from_backup"].as_bool()),
        [Some(false), Some(true)]
    );

    let second = Server::start(&scratch.join("second"));
    assert_eq!(
        drill(server, &scratch, &format!("switchover --standby {} {store}", second.http()), 0)["lost"],
        0
    );
    second.poll_json(&words("hub list"), |it| it["hubs"] == json!([]));
    let hub = run(&second, "drill show 1")["hub"].as_str().unwrap().to_owned();
    // This node creates other hubs on first use.
    second.outlast(&["instance", "start", "late", "--hub", &hub]).failed_with(4);
    second.kill();
    says(server, "health show", "the node-loss drill last passed");
    has_metric(server, "outlast_drill_rto_seconds{kind=\"switchover\"}");

    // Even a generous RPO does not excuse the loss of a write that the backup had.
    let failed = drill(server, &scratch, &format!("restore --rpo 1h --plant-loss {store}"), NOT_PASSED);
    assert!(failed["lost"].as_u64() > Some(0), "{failed}");
    assert_eq!(run(server, "drill show 9")["report"], failed);
    says(server, "health show", "the last restore drill failed");
    has_metric(server, "outlast_drill_failed{kind=\"restore\"} 1");
    crate::until::until_it_is(|| server.get("/ui/drill?id=9"), |page| page.contains("was lost"));

    kill_the_client_during_its_fault(cluster.nodes[1].server());
    assert_eq!(run(server, "instance show keepsake --hub attic")["id"], "keepsake");

    cluster.kill(2);
    let server = cluster.nodes[0].server();
    says(server, "health show", "unreachable from all other nodes");
    assert_eq!(says(server, "drill run restore --settle 0", "is unhealthy"), Some(REFUSED));
}

fn kill_the_client_during_its_fault(server: &Server) {
    let mut client = server.outlast(&words(&format!("drill run quorum-loss --settle 1m {PATIENT}")));
    // With its short timeout, the cluster may even abort the drill first.
    client
        .wait_for("the fault", |line| (line.contains("(fault ") || line.contains("has ended")).then_some(()));
    client.kill();
    assert_eq!(server.poll_json(&words("drill show 10"), |it| it["cleaned_up"] == true)["state"], "aborted");
    assert_eq!(run(server, "fault list")["faults"], json!([]));
    assert!(!run(server, "hub list").to_string().contains("drill-"));
}
