//! Automatic recovery, the sample handler and broken relations, after three hubs lose a partition's only replica.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Value, json};

use super::online::{holders, instances, items, run, says, words};
use crate::cluster::Cluster;
use crate::program::{Program, given, python};
use crate::scratch::Scratch;
use crate::server::{Server, Settings};

const SETTINGS: Settings = &[
    ("OUTLAST_PLACEMENT__REPLACE_AFTER", "1h"),
    ("OUTLAST_SERVING__LEASE", "6s"),
    ("OUTLAST_SERVING__RENEW", "500ms"),
    // The backups must not contain the writes that the test loses.
    ("OUTLAST_BACKUP__INTERVAL", "10m"),
];
const HUBS: [&str; 3] = ["orders", "unattended", "restored"];
const PARENTS: usize = 12;

#[test]
fn policies_recover_hubs_and_the_receipt_names_broken_relations() {
    let (mut cluster, store) = (Cluster::of_each(&[SETTINGS; 3]), Scratch::new());
    prepare(cluster.nodes[0].server(), &store);
    let held = HUBS.map(|hub| holders(&cluster, hub).concat());
    let lost =
        (1..3).find(|node| held.iter().all(|it| it.contains(node))).unwrap_or_else(|| panic!("{held:?}"));
    let server = cluster.nodes[0].server();
    for hub in HUBS {
        run(server, &format!("--hub {hub} instance start unhandled --id saved"));
        run(server, &format!("backup create {hub}"));
        run(server, &format!("recovery policy {hub} --quorum-loss-wait 1s --accept-data-loss"));
    }
    says(server, "health show", "quorum_loss_wait");
    let _worker = Program::start(python("relations.py").arg(server.grpc()));
    for number in 0..PARENTS {
        run(server, &format!("--hub orders instance start parent --id p{number}"));
        run(server, &format!("--hub orders instance start payment --id pay{number}"));
        run(server, &format!("--hub restored instance start unhandled --id p{number}"));
    }
    server.poll_json(&words("--hub orders instance list --custom-status locked"), |it| {
        items(&it["instances"]).len() == PARENTS
    });
    server.poll_json(&words("--hub orders instance list --status completed"), |it| {
        items(&it["instances"]).len() == PARENTS
    });
    cluster.kill(lost);

    let server = cluster.nodes[0].server();
    assert_eq!(recovery(server, "unattended", |it| it["stage"] == "done")["decided_by"], "quorum_loss_wait");
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../samples/data_loss_handler/handler.py");
    let mut handler = Program::start(
        Command::new(given("OUTLAST_PYTHON")).args(["-B", sample]).arg(server.grpc()).arg(server.http()),
    );
    handler.wait_for("the comparison", |line| {
        line.starts_with("ALERT orders: a restore would drop").then_some(())
    });
    keep_and_repair(server);
    restore_after_the_handler_failed(server);
}

fn prepare(server: &Server, store: &Scratch) {
    let url = format!("file://{}", store.join("store").display()).replace(' ', "%20");
    for hub in HUBS {
        run(server, &format!("hub create {hub} --partitions 3 --replicas 1"));
        run(server, &format!("backup enable {hub} --to {url}"));
    }
    says(server, "recovery policy orders", "infinite");
    says(server, "recovery policy orders --quorum-loss-wait 1s", "--accept-data-loss");
    says(server, "recovery decide orders keep --yes", "has no recovery");
    run(server, "hub create ops --partitions 1");
    for hub in ["orders", "restored"] {
        run(server, &format!("recovery policy {hub} --handler ops/on_data_loss"));
    }
}

fn recovery(server: &Server, hub: &str, is_ready: impl Fn(&Value) -> bool) -> Value {
    let find =
        |list: &Value| items(&list["recoveries"]).iter().find(|it| it["hub"] == hub && is_ready(it)).cloned();
    find(&server.poll_json(&words("recovery list"), |list| find(list).is_some())).unwrap()
}

fn is_blocked_by(text: &str) -> impl Fn(&Value) -> bool {
    move |job| {
        job["stage"] == "awaiting_decision" && job["blocked"].as_str().is_some_and(|why| why.contains(text))
    }
}

/// The relations that must be broken, given which parents, children and locks have survived.
fn expected_relations(server: &Server) -> BTreeSet<(String, String)> {
    let (alive, locked) = (instances(server, "orders"), run(server, "--hub orders entity list --locked"));
    let mut expected = BTreeSet::new();
    for parent in (0..PARENTS).map(|number| format!("p{number}")) {
        let child = format!("{parent} child");
        let has_lock = items(&locked["entities"]).iter().any(|it| it["id"] == format!("@shelf@{child}"));
        let (has_parent, has_child) = (alive.contains_key(&parent), alive.contains_key(&child));
        let cases = [
            (has_parent && !has_child, "lost_child", &parent),
            (has_child && !has_parent, "lost_parent", &parent),
            (has_child && !has_lock, "lost_lock", &child),
            (has_lock && !has_child, "orphaned_lock", &child),
        ];
        expected
            .extend(cases.into_iter().filter(|it| it.0).map(|(_, kind, id)| (kind.to_owned(), id.clone())));
    }
    expected
}

/// The receipt names exactly the completed payments whose account was lost.
fn check_lost_effects(server: &Server, effects: &[Value]) {
    let (alive, accounts) =
        (instances(server, "orders"), run(server, "--hub orders entity list").to_string());
    let is_half = |id: &&str| id.starts_with("pay") && !accounts.contains(&format!("@account@{id}\""));
    let half = BTreeSet::from_iter(alive.keys().map(String::as_str).filter(is_half));
    let named =
        effects.iter().filter(|it| it["kind"] == "lost_effect").filter_map(|it| it["instance"].as_str());
    assert_eq!(BTreeSet::from_iter(named), half);
}

fn keep_and_repair(server: &Server) {
    let id = recovery(server, "orders", is_blocked_by("has not decided yet"))["id"].clone();
    let show = format!("recovery show {id}");
    let receipt = server.poll_json(&words(&show), |it| it["broken_relations"].is_object());
    let (relations, text) =
        (items(&receipt["broken_relations"]["relations"]), |it: &Value| it.as_str().unwrap().to_owned());
    let found = BTreeSet::from_iter(relations.iter().map(|it| (text(&it["kind"]), text(&it["instance"]))));
    assert_eq!(found, expected_relations(server));
    check_lost_effects(server, items(&receipt["broken_relations"]["lost_effects"]));
    assert!(found.iter().any(|(kind, _)| kind == "orphaned_lock"), "{found:?}");

    let (_, frozen) = found.iter().find(|(kind, _)| kind == "lost_parent").unwrap();
    let start = |key: &str| post_instance(server, key, &json!({ "id": frozen, "name": "repaired" }));
    assert_eq!(
        [start("plain"), start("recovery-999:a"), start(&format!("recovery-{id}:a"))],
        [false, false, true]
    );
    run(server, &format!("--hub ops instance raise recovery-{id} decision --data \"keep\""));
    assert_eq!(recovery(server, "orders", |it| it["stage"] == "done")["decided_by"], "data_loss_handler");
    assert!(instances(server, "orders").contains_key(frozen));
    says(server, "recovery decide orders restore --yes", "takes no decision");

    for relation in relations {
        let split = Program::start(
            Command::new("sh").args(["-c", &format!("printf '%s\\n' {}", text(&relation["remedy"]))]),
        )
        .succeeded();
        let mut remedy = Vec::from_iter(split.lines().skip(1));
        remedy.insert(2, "--yes");
        // An earlier remedy may already have ended the instance.
        server.outlast(&remedy).ended();
    }
    server.poll_json(&words(&show), |it| it["broken_relations"]["count"] == 0);
}

/// Returns whether the server accepted the start.
fn post_instance(server: &Server, key: &str, body: &Value) -> bool {
    use std::io::{Read, Write};
    let (body, host) = (body.to_string(), server.http().replace("http://", ""));
    let (mut stream, mut answer) = (std::net::TcpStream::connect(&host).unwrap(), String::new());
    let headers = format!(
        "Host: {host}\r\nConnection: close\r\nContent-Type: application/json\r\nIdempotency-Key: {key}"
    );
    write!(
        stream,
        "POST /api/v1/hubs/orders/instances HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 2") || answer.contains("frozen"), "{answer}");
    answer.starts_with("HTTP/1.1 2")
}

fn restore_after_the_handler_failed(server: &Server) {
    let id = recovery(server, "restored", is_blocked_by("has not decided yet"))["id"].clone();
    run(server, &format!("--hub ops instance terminate recovery-{id} --yes"));
    recovery(server, "restored", is_blocked_by("failed or was terminated"));
    says(server, "recovery decide restored restore", "--yes");
    assert_eq!(recovery(server, "restored", |_| true)["decision"], Value::Null);
    run(server, "recovery decide restored restore --yes");
    assert_eq!(recovery(server, "restored", |it| it["stage"] == "superseded")["decision"], "restore");
    assert!(instances(server, "restored").contains_key("saved"));
    assert!(run(server, "backup restores")["restores"][0]["replaced"].is_string());
    assert_eq!(run(server, "recovery policy restored")["handler"], "ops/on_data_loss");
}
