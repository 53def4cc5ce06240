//! The HTTP API of a whole server: real partitions and listeners, a simulated disk.
//!
//! No worker is connected, so instances stay pending and report why. Request validation is covered in `tests`.

use std::sync::Arc;

use engine::id::InstanceId;
use engine::partition::command::{Command, StartOrchestration};
use node::Platform;
use platform::Disk as _;
use platform::fault::{SimDisk, SimEntropy};
use runtime::config::{Config, Loader, Profile};
use runtime::observe::{codes, rfc3339};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::Server;
use crate::suites::Client;

fn config() -> Config {
    let loader = Loader::new(Profile::Serve)
        .flag("test", "node.data_dir", "/data")
        .flag("test", "grpc.listen", "127.0.0.1:0")
        .flag("test", "http.listen", "127.0.0.1:0")
        .flag("test", "hubs.partitions", "2")
        .flag("test", "runner.threads", "1");
    loader.load().expect("the settings are allowed").config
}

fn platform(disk: &SimDisk) -> Platform {
    Platform { disk: Arc::new(disk.clone()), entropy: Arc::new(SimEntropy::new(7)), ..Platform::real() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn instance_is_started_read_listed_counted_suspended_terminated_and_purged() {
    let disk = SimDisk::new(1);
    let server = Server::start(config(), platform(&disk)).await.expect("it starts");
    let client = Client(server.http()[0]);
    assert_eq!(client.get("/readyz").await.0, 200);
    assert_eq!(client.get("/api/v1/hubs/orders/instances/x").await.1["code"], "OL-2001");
    let (status, hub) = client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await;
    assert_eq!((status, hub["partitions"].as_u64()), (201, Some(2)), "{hub}");

    let instances = "/api/v1/hubs/orders/instances";
    let start = json!({"name": "Order", "id": "a/1", "input": {"n": 1}});
    let (status, started) = client.call("POST", instances, Some(start.clone())).await;
    assert_eq!((status, started["created"].as_bool()), (201, Some(true)), "{started}");
    assert_eq!(client.call("POST", instances, Some(start)).await.1["code"], "OL-2011");

    let one = format!("{instances}/a%2F1");
    let (_, shown) = client.get(&one).await;
    assert_eq!(
        (shown["status"].as_str(), shown["input"]["n"].as_u64()),
        (Some("pending"), Some(1)),
        "{shown}"
    );
    assert_eq!(shown["waiting_for"]["kind"], "worker", "{shown}");
    let (status, _) = client.get(&format!("{one}/wait?timeout=0")).await;
    assert_eq!(status, 202);

    assert_eq!(
        client.call("POST", &format!("{one}/suspend"), Some(json!({"reason": "audit"}))).await.1["changed"],
        true
    );
    assert_eq!(client.get(&one).await.1["waiting_for"]["detail"], "a resume request: audit");
    assert_eq!(client.call("POST", &format!("{one}/resume"), None).await.1["changed"], true);
    assert_eq!(client.call("DELETE", &one, None).await.1["code"], "OL-2013");
    for id in ["b", "c"] {
        client.call("POST", instances, Some(json!({"name": "Order", "id": id}))).await;
    }
    let (_, first) = client.get(&format!("{instances}?limit=2")).await;
    let cursor = first["next"].as_str().expect("there is more").to_owned();
    let (_, second) = client.get(&format!("{instances}?limit=2&cursor={cursor}")).await;
    let count = |page: &Value| page["instances"].as_array().map_or(0, Vec::len);
    assert_eq!(count(&first) + count(&second), 3, "{first} {second}");
    let (_, hubs) = client.get("/api/v1/hubs").await;
    assert_eq!(hubs["hubs"][0]["instances"]["pending"], 3, "{hubs}");

    let ended = client.call("POST", &format!("{one}/terminate"), Some(json!({"output": "gone"}))).await;
    assert_eq!(ended.1["changed"], true, "{ended:?}");
    let (status, terminated) = client.get(&format!("{one}/wait?timeout=20")).await;
    assert_eq!((status, terminated["status"].as_str()), (200, Some("terminated")), "{terminated}");
    let (_, purged) = client.call("DELETE", &one, None).await;
    assert_eq!(purged["purged"], 1, "{purged}");
    assert_eq!(client.get(&one).await.1["code"], "OL-2010");
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bulk_action_continues_by_cursor_and_spares_instances_newer_than_its_preview() {
    let server = Server::start(config(), platform(&SimDisk::new(3))).await.expect("it starts");
    let client = Client(server.http()[0]);
    client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await;
    let post = async |path: &str, body| {
        client.call("POST", &format!("/api/v1/hubs/orders/{path}"), Some(body)).await
    };
    for _ in 0..3 {
        post("instances", json!({"name": "Order"})).await;
    }
    let (_, preview) = post("instance-actions", json!({"action": "suspend", "dry_run": true})).await;
    assert_eq!(preview["matched"], 3, "{preview}");
    post("instances", json!({"name": "Order", "id": ".."})).await;
    assert_eq!(post("instance-actions", json!({"action": "suspend"})).await.0, 409);

    let path =
        format!("instance-actions?limit=2&created_before={}", preview["created_before"].as_str().unwrap());
    let (_, first) = post(&path, json!({"action": "suspend"})).await;
    let path = format!("{path}&cursor={}", first["next"].as_str().unwrap());
    assert_eq!(post(&path, json!({"action": "purge"})).await.1["code"], codes::CURSOR_INVALID.id);
    let (_, second) = post(&path, json!({"action": "suspend"})).await;
    assert!(first["changed"] == 2 && second["changed"] == 1 && second["next"].is_null(), "{first} {second}");
    assert_eq!(post("instances/-/suspend?id=..", json!({})).await.1["changed"], true);
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_repeated_after_a_restart_starts_nothing_new() {
    let disk = SimDisk::new(2);
    let body = || Some(json!({"name": "Order", "id": "once"}));
    for _ in 0..2 {
        let server = Server::start(config(), platform(&disk)).await.expect("it starts");
        let client = Client(server.http()[0]);
        client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await;
        let mut stream = TcpStream::connect(client.0).await.expect("the server listens");
        let body = body().expect("there is one").to_string();
        let request = format!(
            "POST /api/v1/hubs/orders/instances HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
             content-type: application/json\r\nidempotency-key: k1\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).await.expect("the server reads");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("the answer is text");
        // A retry gets the original response.
        assert!(answer.starts_with("HTTP/1.1 201 "), "{answer}");
        let (_, hubs) = client.get("/api/v1/hubs").await;
        assert_eq!(hubs["hubs"][0]["instances"]["pending"], 1, "{hubs}");
        server.stop().await.expect("it stops");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_hub_is_undeleted_with_its_instances_or_removed() {
    let disk = SimDisk::new(3);
    let server = Server::start(config(), platform(&disk)).await.expect("it starts");
    let client = Client(server.http()[0]);
    client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await;
    client.call("POST", "/api/v1/hubs/orders/instances", Some(json!({"name": "Order", "id": "x"}))).await;
    let (_, deleted) = client.call("DELETE", "/api/v1/hubs/orders", None).await;
    assert_eq!(
        (deleted["state"].as_str(), deleted["kept_until"].is_string()),
        (Some("deleted"), true),
        "{deleted}"
    );
    assert_eq!(client.get("/api/v1/hubs/orders/instances/x").await.1["code"], "OL-2002");
    let (_, back) = client.call("POST", "/api/v1/hubs/orders/undelete", None).await;
    assert_eq!(back["state"], "active", "{back}");
    assert_eq!(client.get("/api/v1/hubs/orders/instances/x").await.1["id"], "x");
    let final_removal = "/api/v1/hubs/orders?final=true&confirm=orders";
    assert_eq!(client.call("DELETE", final_removal, None).await.1["code"], "OL-2005");
    client.call("DELETE", "/api/v1/hubs/orders", None).await;
    assert_eq!(client.call("DELETE", final_removal, None).await.0, 204);
    assert_eq!(client.get("/api/v1/hubs/orders").await.1["code"], "OL-2001");
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_waits_do_not_delay_shutdown() {
    let disk = SimDisk::new(4);
    let server = Server::start(config(), platform(&disk)).await.expect("it starts");
    let client = Client(server.http()[0]);
    client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await;
    client.call("POST", "/api/v1/hubs/orders/instances", Some(json!({"name": "Order", "id": "x"}))).await;
    let waiting = client.get("/api/v1/hubs/orders/instances/x/wait?timeout=60");
    let is_waited_for = async {
        let hub = server.node.hubs().get_or_create("orders").await.expect("it is there");
        while hub.watchers().count() == 0 {
            tokio::task::yield_now().await;
        }
    };
    let is_waited_for = tokio::time::timeout(std::time::Duration::from_secs(60), is_waited_for);
    // Poll until the server has the request, so that it is in flight at shutdown.
    let mut waiting = std::pin::pin!(waiting);
    tokio::select! {
        biased;
        answered = &mut waiting => panic!("{answered:?}"),
        in_time = is_waited_for => in_time.expect("the request arrives"),
    }
    let (answer, stopped) = tokio::join!(waiting, server.stop());
    stopped.expect("it stops");
    assert_eq!(answer.0, 202, "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_ends_when_the_hub_is_deleted() {
    let server = Server::start(config(), platform(&SimDisk::new(4))).await.expect("it starts");
    let client = Client(server.http()[0]);
    client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await;
    client.call("POST", "/api/v1/hubs/orders/instances", Some(json!({"name": "Order", "id": "x"}))).await;
    let hub = server.node.hubs().get_or_create("orders").await.expect("it is there");
    let delete = async {
        while hub.watchers().count() == 0 {
            tokio::task::yield_now().await;
        }
        client.call("DELETE", "/api/v1/hubs/orders", None).await
    };
    let (answer, _) = tokio::join!(client.get("/api/v1/hubs/orders/instances/x/wait?timeout=60"), delete);
    assert_eq!(answer.0, 410, "{answer:?}");
    hub.metrics().turns_without_worker.set(1);
    server.node().measure();
    assert_eq!(hub.metrics().turns_without_worker.get(), 0, "a deletion clears its alerts");
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_half_created_on_a_full_disk_has_an_unknown_outcome_and_does_not_block_startup() {
    let disk = SimDisk::new(4);
    let mut small = config();
    (small.storage.segment_bytes, small.storage.checkpoint_bytes) = (1 << 20, 1 << 20);
    let config = || small.clone();
    disk.set_capacity(Some(1 << 30));
    let server = Server::start(config(), platform(&disk)).await.expect("it starts");
    let client = Client(server.http()[0]);
    let create = async |name: &str| {
        client.call("POST", "/api/v1/hubs", Some(json!({"name": name, "partitions": 40}))).await.1["code"]
            .clone()
    };
    let used = (1 << 30) - disk.free_bytes("/".as_ref()).expect("it responds");
    disk.set_capacity(Some(used));
    assert_eq!(create("none").await, codes::DISK_FULL.id);
    let apply = async |plan: &Value| {
        let wanted = json!({"specification": {"hubs": {"none": {}}}, "plan": plan});
        client.call("POST", "/api/v1/cluster/apply", Some(wanted)).await.1
    };
    let preview = apply(&Value::Null).await;
    assert!(preview["plan"].is_string(), "a preview uses no space: {preview}");
    assert_eq!(apply(&preview["plan"]).await["code"], codes::DISK_FULL.id);
    assert_eq!(client.get("/api/v1/hubs/none").await.0, 404);
    // The reserve of a log file and four checkpoints, and room for a few empty tables.
    disk.leave_free((5 << 20) + (128 << 10));
    assert_eq!(create("half").await, codes::OUTCOME_UNKNOWN.id);
    server.stop().await.expect("it stops");
    disk.leave_free(3 << 20);
    let server = Server::start(config(), platform(&disk)).await.expect("it starts again");
    let early = Client(server.http()[0]).get("/api/v1/hubs/half/instances").await;
    assert_eq!(early.1["code"], codes::DISK_FULL.id);
    disk.set_capacity(None);
    let mut changes = server.node().hub_registry().changes();
    changes
        .wait_for(|_| !server.node().hub_registry().list().is_empty())
        .await
        .expect("it opens without a call");
    let start = Some(json!({"name": "Order"}));
    assert_eq!(Client(server.http()[0]).call("POST", "/api/v1/hubs/half/instances", start).await.0, 201);
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_under_a_new_id_keeps_a_non_json_input() {
    let server = Server::start(config(), platform(&SimDisk::new(4))).await.expect("it starts");
    let client = Client(server.http()[0]);
    client.call("POST", "/api/v1/hubs", Some(json!({"name": "default"}))).await;
    let hub = server.node.hubs().get_or_create("default").await.expect("it is there");
    let id = |text: &str| InstanceId::parse(text).expect("an id");
    let (name, input) = ("Order".to_owned(), Some("plain text".to_owned()));
    let start =
        StartOrchestration { instance: "x".into(), execution: "e".into(), name, input, ..Default::default() };
    hub.submit(&id("x"), Command::StartOrchestration(start)).await.expect("it is started");
    let (_, again) = client.call("POST", "/runtime/webhooks/durabletask/instances/x/restart", None).await;
    let found = hub.instance(&id(again["id"].as_str().expect("an id")), true).await.expect("an answer");
    assert_eq!(found.and_then(|it| it.input).as_deref(), Some("plain text"));
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_holds_all_replicas_and_tolerates_no_zone_loss() {
    let disk = SimDisk::new(5);
    let server = Server::start(config(), platform(&disk)).await.expect("it starts");
    let client = Client(server.http()[0]);
    let new = json!({"name": "orders", "replicas": 5});
    let (_, hub) = client.call("POST", "/api/v1/hubs", Some(new)).await;
    assert_eq!((&hub["survive"], &hub["replicas"]), (&json!("host"), &json!(5)), "{hub}");
    let (_, shown) = client.get("/api/v1/hubs/orders/partitions/1").await;
    assert_eq!(shown["replicas"], json!([{"replica": 1, "node": 1, "witness": false, "lag": 0}]), "{shown}");
    assert_eq!(shown["leader"], 1, "{shown}");
    let zone = json!({"name": "zoned", "survive": "zone"});
    let (status, refused) = client.call("POST", "/api/v1/hubs", Some(zone)).await;
    assert_eq!((status, &refused["code"]), (409, &json!("OL-2063")), "{refused}");
    let fine = json!({"name": "zoned", "survive": "zone", "one_domain_is_fine": true});
    assert_eq!(client.call("POST", "/api/v1/hubs", Some(fine)).await.1["survive"], "zone");
    let (_, status) = client.get("/api/v1/status").await;
    let warning = status["warnings"].as_array().expect("a list").iter().find(|it| it["code"] == "OL-4014");
    assert_eq!(warning.expect("it is notified")["detail"], "hub zoned: all nodes are in one zone");
    let (_, plan) = client.get("/api/v1/cluster/plan").await;
    let losses: Vec<&Value> = plan["hubs"].as_array().expect("hubs").iter().map(|it| &it["losses"]).collect();
    assert_eq!(losses, [1, 1, 1], "{plan}");
    assert_eq!((&plan["moves"], &plan["blocked"]), (&json!([]), &json!([])), "{plan}");
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_creation_is_audited_with_its_caller() {
    let server = Server::start(config(), platform(&SimDisk::new(10))).await.expect("it starts");
    let client = Client(server.http()[0]);
    for code in [201, 409] {
        assert_eq!(client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await.0, code);
    }
    let (_, log) = client.get("/api/v1/audit").await;
    let audit_events = log["deeds"].as_array().expect("a list");
    let describe = |audit_event: &Value| ["by", "verb", "on"].map(|field| audit_event[field].clone());
    assert_eq!(
        audit_events.iter().map(describe).collect::<Vec<_>>(),
        [["local", "create-hub", "orders"], ["local", "admin-request", "POST /api/v1/hubs"]]
    );
    server.stop().await.expect("everything is on disk");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_by_filter_is_in_the_audit_log_before_it_begins_and_with_its_outcome() {
    let server = Server::start(config(), platform(&SimDisk::new(10))).await.expect("it starts");
    let client = Client(server.http()[0]);
    assert_eq!(client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await.0, 201);
    let all = "/runtime/webhooks/durabletask/instances?taskHub=orders&createdTimeFrom=2020-01-01T00:00:00Z";
    assert_eq!(client.call("DELETE", all, None).await.0, 404, "nothing has ended");
    let (_, log) = client.get("/api/v1/audit").await;
    let verbs: Vec<&Value> =
        log["deeds"].as_array().expect("a list").iter().map(|audit_event| &audit_event["verb"]).collect();
    assert_eq!(verbs, ["create-hub", "purge", "purged"]);
    server.stop().await.expect("everything is on disk");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plan_applies_as_previewed_or_not_at_all_and_a_locked_cluster_requires_one() {
    let disk = SimDisk::new(1);
    let server = Server::start(config(), platform(&disk)).await.expect("it starts");
    let client = Client(server.http()[0]);
    let apply = async |specification: Value, plan: Option<&str>| {
        let body = json!({"specification": specification, "plan": plan});
        client.call("POST", "/api/v1/cluster/apply", Some(body)).await
    };
    let fire = json!({"reason": "fire"});
    let break_lock = async || client.call("POST", "/api/v1/cluster/break-lock", Some(fire.clone())).await;
    assert_eq!(break_lock().await.1["changed"], false, "it is not locked");
    let wanted = json!({"locked": true, "hubs": {"orders": {"lease": {"other_apps": "stand_by"}}}});
    let (status, planned) = apply(wanted.clone(), None).await;
    assert_eq!((status, &planned["applied"]), (200, &json!(false)), "{planned}");
    let verbs = |planned: &Value| -> Vec<Value> {
        planned["changes"].as_array().expect("a list").iter().map(|change| change["verb"].clone()).collect()
    };
    assert_eq!(verbs(&planned), ["create-hub", "set-charter"]);
    assert_eq!(client.get("/api/v1/hubs/orders").await.0, 404, "a read changes nothing");
    let plan = planned["plan"].as_str().expect("a name");

    let other = json!({"hubs": {"orders": {"partitions": 3}}});
    assert_eq!(apply(other.clone(), Some(plan)).await.1["code"], "OL-2081", "the plan is of another file");
    let (status, done) = apply(wanted.clone(), Some(plan)).await;
    assert_eq!((status, &done["applied"], verbs(&done).len()), (200, &json!(true), 2), "{done}");
    assert_eq!(client.get("/api/v1/hubs/orders/lease").await.1["other_apps"], "stand_by");
    let start = json!({"name": "Order", "id": "a"});
    assert_eq!(client.call("POST", "/api/v1/hubs/orders/instances", Some(start)).await.0, 201, "it is open");
    let (status, again) = apply(wanted, Some(plan)).await;
    assert_eq!((status, &again["applied"], verbs(&again).len()), (200, &json!(true), 0), "{again}");
    let more = json!({"hubs": {"mails": {}}});
    assert_eq!(apply(more, Some(plan)).await.1["code"], "OL-2081", "the executed plan did not include this");
    assert_eq!(apply(other, None).await.1["code"], "OL-2082", "a hub keeps its partitions");

    let delete = json!({"hubs": {"orders": {"deleted": true}}});
    let (_, planned) = apply(delete.clone(), None).await;
    assert!(planned["changes"][0]["danger"].is_string(), "{planned}");
    assert_eq!(client.call("DELETE", "/api/v1/hubs/orders", None).await.1["code"], "OL-2080");
    assert_eq!(
        client.call("POST", "/api/v1/hubs", Some(json!({"name": "mails"}))).await.1["code"],
        "OL-2080"
    );
    let moved = client.call("POST", "/api/v1/hubs/orders/partitions/0/add-replica?on=1", None).await;
    assert_eq!(moved.1["code"], "OL-2080");
    assert_eq!(break_lock().await.1["changed"], true);
    assert_eq!(break_lock().await.1["changed"], false, "it is broken already");
    assert_eq!(client.call("POST", "/api/v1/hubs", Some(json!({"name": "mails"}))).await.0, 201);
    let (_, state) = client.get("/api/v1/status").await;
    assert!(state["warnings"].to_string().contains("OL-4020"), "{state}");
    let plan = planned["plan"].as_str();
    assert_eq!(apply(delete.clone(), plan).await.1["code"], "OL-2081", "something has changed since");
    let (_, planned) = apply(delete.clone(), None).await;
    assert_eq!(planned["unnamed"], json!(["mails"]));
    assert_eq!(apply(delete, planned["plan"].as_str()).await.0, 200);
    assert_eq!(client.get("/api/v1/hubs/orders").await.1["state"], "deleted");
    server.stop().await.expect("everything is on disk");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locked_cluster_takes_drains_pauses_and_trust_from_its_specification() {
    let server = Server::start(config(), platform(&SimDisk::new(9))).await.expect("it starts");
    let client = Client(server.http()[0]);
    let call = async |specification: &Value, plan: Option<&str>| {
        let body = json!({"specification": specification, "plan": plan});
        client.call("POST", "/api/v1/cluster/apply", Some(body)).await.1
    };
    let apply = async |specification: Value| {
        let planned = call(&specification, None).await;
        let done = call(&specification, planned["plan"].as_str()).await;
        assert_eq!(done["applied"], true, "{done}");
        assert_eq!(call(&specification, None).await["changes"], json!([]), "it means the same afterwards");
    };
    let now = server.node().platform().clock.wall().as_secs().cast_signed();
    let until = |days: i64| rfc3339::format(now + days * 86_400, 0);
    let lease = json!({
        "drained": ["west", "north"], "failover_paused_until": until(2), "silence_max": "5s", "grants": [{"app": "shop"}],
    });
    apply(json!({"locked": true, "hubs": {"orders": {"lease": lease}}})).await;
    let (_, shown) = client.get("/api/v1/hubs/orders/lease").await;
    assert_eq!((&shown["drained"], &shown["silence_ms"]), (&json!(["north", "west"]), &json!(5_000)));
    assert_eq!((&shown["grants"], &shown["failover_paused_until"]), (&lease["grants"], &json!(until(2))));

    let policy =
        async |body: Value| client.call("POST", "/api/v1/hubs/orders/lease/policy", Some(body)).await;
    assert_eq!(policy(json!({"resume": "west"})).await.1["code"], "OL-2080");
    assert_eq!(policy(json!({"resume": "west", "dry_run": true})).await.1["code"], "OL-2080");
    let dry = client.call("PUT", "/api/v1/hubs/orders/placement?dry_run=true", Some(json!({}))).await;
    assert_eq!(dry.1["code"], "OL-2080");
    assert_eq!(policy(json!({"drain": "west"})).await.0, 200, "a drain can hand over what it owns");
    let none = json!({"drained": [], "failover_paused_until": "", "silence_max": "0", "grants": []});
    apply(json!({"hubs": {"orders": {"lease": none}}})).await;
    let (_, shown) = client.get("/api/v1/hubs/orders/lease").await;
    for field in ["drained", "failover_paused_until", "silence_ms", "grants"] {
        assert_eq!(shown[field], Value::Null, "{shown}");
    }
    let late = json!({"hubs": {"orders": {"lease": {"failover_paused_until": until(31)}}}});
    assert_eq!(call(&late, None).await["code"], "OL-2021");

    server.stop().await.expect("everything is on disk");
}

mod locks;
mod ready;
