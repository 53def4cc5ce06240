//! The change lock, two-person approval and the scratch hubs of drills, on a real node.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::backup::{file_url, refused, run, start, words};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::until::until;

const LOCKED: &str = "OL-2080";
const NEEDS_APPROVAL: &str = "OL-2083";

/// A node whose hub `orders` has one instance and a backup in `store`.
fn backed_up(scratch: &Scratch, store: &str) -> Server {
    let server = Server::start(&scratch.join("data"));
    run(&server, "hub create orders --partitions 1");
    run(&server, &format!("backup enable orders --to {store}"));
    start(&server, "orders", "order-1");
    run(&server, "backup create orders");
    server
}

/// Plans a specification, and returns the command that applies it.
pub(crate) fn plan(server: &Server, scratch: &Scratch, specification: &str) -> String {
    let file = scratch.join("cluster.toml");
    std::fs::write(&file, specification).expect("the directory is writable");
    let command = format!("cluster apply {}", file.display());
    format!("{command} --plan {}", run(server, &command)["plan"].as_str().expect("a plan has an id"))
}

fn audited(server: &Server, outcome: &str) -> Vec<Value> {
    let list = run(server, "audit list");
    let events = list["deeds"].as_array().expect("a list").iter();
    events.filter(|it| it["outcome"] == outcome).map(|it| it["verb"].clone()).collect()
}

#[test]
fn a_locked_cluster_audits_direct_changes_and_accepts_plans_and_emergency_actions() {
    let scratch = Scratch::new();
    let server = backed_up(&scratch, &file_url(&scratch.join("store")));
    run(&server, &plan(&server, &scratch, "locked = true\n[hubs.ops]\npartitions = 1"));
    let automatic = "recovery policy orders --quorum-loss-wait 30m --accept-data-loss";
    let relocate = format!("backup enable orders --to {}", file_url(&scratch.join("other")));
    let attempts = [
        (automatic, "set-recovery-policy"),
        ("recovery policy orders --handler ops/decide", "set-recovery-policy"),
        ("hub limit orders --id-reuse-policy replace_finished", "set-limits"),
        ("hub restore orders --as copy --yes", "restore-hub"),
        ("backup disable orders --yes", "disable-backup"),
        (&relocate, "enable-backup"),
    ];
    for (command, _) in attempts {
        refused(&server, command, LOCKED);
    }
    refused(&server, &format!("{automatic} --dry-run"), LOCKED);
    assert_eq!(audited(&server, "refused"), attempts.map(|(_, verb)| verb));
    assert!(!scratch.join("other").exists(), "the store was probed");

    let policies = "[hubs.orders]\nid_reuse_policy = 'reject'\n\
                    recovery = { quorum_loss_wait = '30m', accept_data_loss = true, handler = 'ops/decide' }";
    run(&server, &plan(&server, &scratch, policies));
    assert_eq!(run(&server, "recovery policy orders")["quorum_loss_wait_seconds"], 1_800);
    assert_eq!(run(&server, "hub limit orders")["id_reuse_policy"], "reject");
    assert_eq!(run(&server, &plan(&server, &scratch, policies))["changes"], json!([]));

    for command in [
        "recovery policy orders --quorum-loss-wait infinite",
        "hub limit orders --activity charge --max-concurrent 1",
        "hub freeze orders --yes",
        "hub thaw orders --yes",
    ] {
        run(&server, command);
    }
}

#[test]
fn reducing_a_backup_or_replacing_histories_waits_for_a_second_person() {
    let scratch = Scratch::new();
    let store = file_url(&scratch.join("store"));
    let server = backed_up(&scratch, &store);
    run(&server, "--hub orders instance terminate order-1 --yes");
    server.poll_json(&words("--hub orders instance show order-1"), |it| it["status"] == "terminated");
    run(&server, &plan(&server, &scratch, "two_person_approval = true"));
    run(&server, &format!("backup enable orders --to {store} --keep 8d"));
    let shorter = format!("[hubs.orders]\nbackup = {{ to = '{store}', keep = '2d' }}");
    let attempts = [
        "backup disable orders --yes",
        &format!("backup enable orders --to {store} --keep 1d"),
        &format!("backup enable orders --to {store}-other"),
        &plan(&server, &scratch, &shorter),
        "--hub orders instance restart --prefix order --yes",
    ];
    for command in attempts {
        refused(&server, command, NEEDS_APPROVAL);
    }
    assert_eq!(audited(&server, "asked").len(), attempts.len());
    assert!(!scratch.join("store-other").exists(), "a refused change has set up a store");
    assert_eq!(run(&server, "approval list")["approvals"].as_array().map(Vec::len), Some(attempts.len()));
}

/// Calls the admin API, with a token if one is given. Returns the response's JSON, or null if it has none.
pub(crate) fn call(server: &Server, token: Option<&str>, line: &str, body: Option<Value>) -> Value {
    let body = body.map(|it| it.to_string()).unwrap_or_default();
    let credential = token.map(|it| format!("Authorization: Bearer {it}\r\n")).unwrap_or_default();
    let head = format!("{line} HTTP/1.0\r\nHost: localhost\r\n{credential}Content-Type: application/json");
    let mut stream = TcpStream::connect(server.http().trim_start_matches("http://")).expect("it listens");
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).expect("it reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("it responds");
    serde_json::from_str(response.split_once("\r\n\r\n").expect("it has a head").1).unwrap_or_default()
}

#[test]
fn a_restore_whose_hub_changed_while_it_waited_for_approval_needs_a_new_preview() {
    let scratch = Scratch::new();
    let server = backed_up(&scratch, &file_url(&scratch.join("store")));
    let [ann, bob] = ["ann", "bob"].map(|name| {
        let created =
            run(&server, &format!("credential create {name} --role operator --role recovery-admin"));
        created["token"].as_str().expect("a token").to_owned()
    });
    run(&server, &plan(&server, &scratch, "two_person_approval = true"));
    let by_ann = |line: &str, body| call(&server, Some(ann.as_str()), line, body);
    let preview = || {
        let hubs = json!({ "hubs": [{ "hub": "orders", "replace": true }] });
        let task = by_ann("POST /api/v1/restore-plans/hubs", Some(hubs));
        let id = task["id"].as_str().unwrap_or_else(|| panic!("no task: {task}"));
        until(|| {
            let task = by_ann(&format!("GET /api/v1/backup/tasks/{id}"), None);
            if task["result"].is_object() { Ok(json!({ "plan": id })) } else { Err(task.to_string()) }
        })
    };
    let begin = |plan: &Value| by_ann("POST /api/v1/restores", Some(plan.clone()));
    let first = preview();
    assert_eq!(begin(&first)["code"], NEEDS_APPROVAL);
    let start = |id: &str| {
        let started =
            by_ann("POST /api/v1/hubs/orders/instances", Some(json!({ "name": "order", "id": id })));
        assert_eq!(started["id"], id, "{started}");
    };
    start("order-2");
    call(&server, Some(bob.as_str()), "POST /api/v1/approvals/1", None);
    assert_eq!(begin(&first)["code"], "OL-6240");

    // The approval covers a new plan. However soon that is confirmed, it discards only what it has shown.
    let mut second = preview();
    start("order-3");
    assert_eq!(begin(&second)["code"], "OL-6240");
    second["discard_later_writes"] = json!(true);
    let begun = begin(&second);
    assert_eq!(begun["restores"][0]["hub"], "orders", "{begun}");
}

/// Registers a drill without running it.
fn begin_drill(server: &Server, hub: &str, store: &str) {
    let body = json!({ "kind": "restore", "hub": hub, "store": store });
    let drill = call(server, None, "POST /api/v1/drills", Some(body)).to_string();
    assert!(drill.contains("\"running\""), "{drill}");
}

#[test]
fn drill_cleanup_removes_its_renamed_hub_but_not_a_similar_hub_or_its_backup() {
    let (scratch, hub) = (Scratch::new(), "drill-0123456789ab");
    let server = Server::start_with(&scratch.join("data"), &[("OUTLAST_DRILLS__TIMEOUT", "10m")]);
    let (store, similar) = (file_url(&scratch.join(hub)), format!("{hub}-copy"));
    begin_drill(&server, hub, &store);
    for name in [hub, &similar] {
        run(&server, &format!("hub create {name} --partitions 1"));
        run(&server, &format!("backup enable {name} --to {store}"));
        run(&server, &format!("backup create {name}"));
    }
    run(&server, &format!("hub restore {hub} --replace --yes"));
    run(&server, &plan(&server, &scratch, "locked = true\ntwo_person_approval = true"));
    refused(&server, &format!("hub delete {similar} --yes"), LOCKED);

    run(&server, "drill abort 1");
    server.poll_json(&words("drill show 1"), |it| it["cleaned_up"] == true);
    let hubs = run(&server, "hub list");
    let names = hubs["hubs"].as_array().expect("a list").iter().filter_map(|it| it["name"].as_str());
    assert_eq!(Vec::from_iter(names.filter(|it| it.starts_with(hub))), [&similar]);
    run(&server, &format!("backup verify {similar}"));
}
