//! What an operator can see and do on the one survivor of three nodes, and the restart of single replicas.

use std::time::SystemTime;

use serde_json::{Value, json};

use crate::cluster::{Cluster, free};
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::{Server, UNAVAILABLE, outlast};
use crate::sites::receiver::Receiver;
use crate::until::{until, until_it_is};

const NOT_FOUND: i32 = 4;
const UNHEALTHY: i32 = 8;

/// Each stale read, with text that its result contains.
const STALE_READS: [(&str, &str); 9] = [
    ("instance list", "order-1"),
    ("instance show order-1", "pending"),
    ("entity list", "@counter@a"),
    ("entity show @counter@a", "backlog"),
    ("schedule list", "yearly"),
    ("schedule show yearly", "report"),
    ("lease show default", "epoch"),
    ("lease history default", "changes"),
    ("audit list", "watcher"),
];

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn health(server: &Server) -> String {
    server.outlast(&words("health show")).succeeded_or(UNHEALTHY)
}

fn await_events(receiver: &mut Receiver, kind: &str, subjects: [&str; 2]) {
    for subject in subjects {
        let (_, event) =
            receiver.wait_for(kind, |event| event["type"] == kind && event["subject"] == subject);
        assert!(event["data"]["since"].is_string(), "{event}");
    }
}

/// Starts the first node with an additional listener that requires a token.
fn start_guarded(cluster: &mut Cluster, address: &str) {
    let (mut command, node) = (outlast(), &mut cluster.nodes[0]);
    command.env("OUTLAST_HTTP__LISTEN_TLS", address);
    command.env("OUTLAST_TLS__CERTIFICATE", node.data.join("tls/server.pem"));
    command.env("OUTLAST_TLS__KEY", node.data.join("tls/server.key"));
    node.start_as(command, &[]);
}

#[test]
fn a_lone_survivor_declares_quorum_loss_and_stays_readable() {
    let mut receiver = Receiver::start();
    let settings = vec![
        ("OUTLAST_EVENTS__OPS__URL", &*receiver.url().to_owned().leak()),
        ("OUTLAST_EVENTS__OPS__SECRET", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"),
        ("OUTLAST_EVENTS__OPS__TYPES", "node_down,node_up,quorum_lost,quorum_restored"),
    ];
    let (mut cluster, guarded) = (Cluster::of_three_with(settings.leak()), free());
    cluster.run_json(0, &words("instance start order --id order-1"));
    cluster.run_json(0, &words("entity signal @counter@a add"));
    cluster.run_json(0, &words("schedule create yearly --orchestration report --every 8760h"));
    let credential = cluster.run_json(0, &words("credential create watcher --role viewer"));
    replicas_restart_on_every_node(&cluster);

    let data = cluster.nodes[0].data.clone();
    let certify = words("cluster certificate 127.0.0.1 --data");
    Program::start(outlast().args(certify).arg(&data).arg("--out").arg(data.join("tls"))).succeeded();
    let at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    let panic = json!({"hub": 1, "partition": 0, "at": at, "message": "panicked at apply.rs"});
    std::fs::create_dir(data.join("panics")).unwrap();
    std::fs::write(data.join("panics/hub-1-partition-0.txt"), format!("{panic}\nbacktrace")).unwrap();
    stale_reads_work(cluster.nodes[0].server());
    cluster.stop(0);
    start_guarded(&mut cluster, &guarded);
    let authenticated = || {
        let mut command = outlast();
        command
            .env("OUTLAST_TOKEN", credential["token"].as_str().unwrap())
            .env("OUTLAST_CA", data.join("tls/ca.pem"));
        command.args(["--server", &format!("https://{guarded}"), "recovery", "status"]);
        Program::start(&mut command).succeeded_unless(UNAVAILABLE).unwrap_or_default()
    };
    until_it_is(authenticated, |text| text.contains("every partition has a leader"));
    until_it_is(|| health(cluster.nodes[1].server()), |text| text.contains("on n1 panicked at apply.rs"));

    cluster.stop(1);
    cluster.kill(2);
    quorum_loss_is_declared(cluster.nodes[0].server());
    await_events(&mut receiver, "outlast.node.down", ["node/n2", "node/n3"]);
    await_events(&mut receiver, "outlast.quorum.lost", ["catalog", "hub/default"]);

    cluster.kill(0);
    start_guarded(&mut cluster, &guarded);
    let survivor = cluster.nodes[0].server();
    // No waiting: the first answer has the verdict, even before the hubs are open.
    let first = survivor.run_json(&words("recovery status"));
    assert!(
        items(&first["partitions"]).iter().any(|it| it["hub"] == "default" && it["data_loss"].is_string()),
        "{first}"
    );
    quorum_loss_is_declared(survivor);
    until_it_is(authenticated, |text| text.contains("QUORUM LOST"));
    survivor.run_json(&words("partition restart default 0 --yes"));
    assert!(
        cluster
            .run_expecting_exit(0, &words("partition restart default 0 --node n2 --yes"), 1)
            .contains("unreachable")
    );
    stale_reads_work(survivor);
    assert!(
        cluster.run_expecting_exit(0, &words("audit list --max-age 1s"), UNAVAILABLE).contains("OL-4022")
    );

    cluster.start_again(1);
    cluster.start_again(2);
    cluster.poll_json(0, &words("recovery status"), |it| it["state"] == "ok" && it["next"] == json!([]));
    cluster.run_json(0, &words("instance start order --id order-2"));
    await_events(&mut receiver, "outlast.node.up", ["node/n2", "node/n3"]);
    await_events(&mut receiver, "outlast.quorum.restored", ["catalog", "hub/default"]);
}

fn replicas_restart_on_every_node(cluster: &Cluster) {
    let number =
        cluster.run_json(0, &words("partition resolve default order-1"))["partitions"][0]["partition"]
            .to_string();
    for node in ["n1", "n2", "n3"] {
        cluster.run_json(0, &["partition", "restart", "default", &number, "--node", node, "--yes"]);
        cluster.run_json(0, &words("instance raise order-1 poke"));
    }
    cluster.poll_json(1, &["partition", "dump", "default", &number], |dump| {
        let applied = Vec::from_iter(
            items(&dump["replicas"]).iter().filter_map(|it| it["log"]["applied_index"].as_u64()),
        );
        dump["leader"].is_string() && applied.len() == 3 && applied.iter().all(|index| *index == applied[0])
    });
    assert!(cluster.run_json(0, &words("audit list")).to_string().contains("restart-replica"));
}

fn stale_reads_work(server: &Server) {
    for (read, expected) in STALE_READS {
        let arguments = [words(read), vec!["--local"]].concat();
        let result = server.poll_json(&arguments, |result| result.to_string().contains(expected));
        assert!(result["as_of"]["index"].is_u64(), "{read}: {result}");
    }
    assert!(server.run_json(&words("audit verify --local"))["number"].as_u64() > Some(0));
}

fn quorum_loss_is_declared(survivor: &Server) {
    let hubs =
        ["default", "attic"].map(|hub| survivor.poll_json(&["partition", "list", hub], Value::is_object));
    let partitions: usize = hubs.iter().map(|hub| items(&hub["partitions"]).len()).sum();
    let is_lost = |it: &&Value| it["quorum_lost_since"].is_string() && it["data_loss"] == "possible";
    let status = survivor.poll_json(&words("recovery status"), |it| {
        items(&it["partitions"]).iter().filter(is_lost).count() > partitions
    });
    assert_eq!((&status["state"], &status["nodes_down"]), (&json!("quorum_lost"), &json!(["n2", "n3"])));
    for replica in items(&status["partitions"]).iter().flat_map(|it| items(&it["replicas"])) {
        assert_eq!(replica["log"]["commit_index"].as_u64() > Some(0), replica["node"] == "n1", "{replica}");
        assert_eq!(replica["state"] == "unreachable", replica["node"] != "n1", "{replica}");
    }
    assert!(status["next"][0]["advice"].as_str().unwrap().starts_with("Wait"), "{status}");
    assert!(status["next"][1]["command"].as_str().unwrap().contains("--dead n2,n3"), "{status}");

    let warnings = &survivor.status()["warnings"];
    assert_eq!(warnings[0]["code"], "OL-7040", "{warnings}");
    assert!(!warnings.to_string().contains("new node"), "no node can join: {warnings}");
    assert_eq!(health(survivor).matches("OL-7040").count(), partitions + 1);
    let metrics = survivor.metrics();
    for line in
        [format!("outlast_partitions_quorum_lost {partitions}"), "outlast_catalog_quorum_lost 1".to_owned()]
    {
        assert!(metrics.contains(&line), "{line}");
    }
    for read in ["node show n2", "partition show default 0", "cluster plan"] {
        assert!(survivor.run_json(&words(read))["heard_at"].is_string(), "{read}");
    }
    assert_eq!(survivor.run_json(&words("cluster plan"))["levels"][0]["survived"], 0);
    // Only a request that failed fast names the quorum loss.
    let commands = ["node remove n2 --force --yes", "hub delete default --yes", "instance show order-1"];
    for program in commands.map(|command| survivor.outlast(&words(command))) {
        let error = program.failed_with(UNAVAILABLE);
        assert!(error.contains("OL-7040") && error.contains("outlast recovery status"), "{error}");
    }
}

#[test]
fn a_single_node_keeps_its_writes_across_replica_restarts() {
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    server.run_json(&words("hub create one --partitions 1"));
    let term = |server: &Server| {
        until(|| {
            let dump = server.run_json(&words("partition dump one 0"));
            dump["replicas"][0]["log"]["term"]
                .as_u64()
                .filter(|_| dump["leader"] == "1")
                .ok_or(dump.to_string())
        })
    };
    let first = term(&server);
    server.run_json(&words("partition restart one 0 --dry-run"));
    server.outlast(&words("partition restart one 1 --yes")).failed_with(NOT_FOUND);
    assert_eq!(term(&server), first);
    for id in ["a", "b", "c"] {
        server.run_json(&["--hub", "one", "instance", "start", "counts", "--input", "0", "--id", id]);
        server.run_json(&words("partition restart one 0 --yes"));
    }
    assert_eq!(term(&server), first + 3);
    server.poll_json(&words("recovery status"), |status| status["state"] == "ok");

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let worker = runtime.block_on(crate::rust::worker(&server, "one"));
    server.run_json(&words("--hub one instance raise a go --data 4"));
    server.run_json(&words("partition restart one 0 --yes"));
    server.run_json(&words("--hub one instance raise a go --data 6"));
    assert_eq!(server.run_json(&words("--hub one instance wait a"))["output"], 10);
    runtime.block_on(worker.stop());
    server.kill_and_restart();
    assert_eq!(items(&server.run_json(&words("--hub one instance list"))["instances"]).len(), 3);
}
