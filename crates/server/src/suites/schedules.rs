//! Tests schedules with real partitions, listeners and clocks on a simulated disk. Tests wait for instances and never
//! sleep.

use std::sync::Arc;
use std::time::Duration;

use node::Platform;
use platform::fault::{SimDisk, SimEntropy};
use runtime::config::{Loader, Profile};
use runtime::testing::clock::Ahead;
use serde_json::{Value, json};

use crate::Server;
use crate::suites::Client;

const SCHEDULES: &str = "/api/v1/hubs/orders/schedules";
const DEADLINE: Duration = Duration::from_secs(30);

async fn server(disk: &SimDisk) -> (Server, Client) {
    server_with(disk, Ahead::new()).await
}

async fn server_with(disk: &SimDisk, clock: Arc<Ahead>) -> (Server, Client) {
    let loader = Loader::new(Profile::Serve)
        .flag("test", "node.data_dir", "/data")
        .flag("test", "grpc.listen", "127.0.0.1:0")
        .flag("test", "http.listen", "127.0.0.1:0")
        .flag("test", "hubs.partitions", "2")
        .flag("test", "runner.threads", "1");
    let config = loader.load().expect("the settings are allowed").config;
    let platform = Platform {
        disk: Arc::new(disk.clone()),
        entropy: Arc::new(SimEntropy::new(7)),
        clock,
        ..Platform::real()
    };
    let server = Server::start(config, platform).await.expect("it starts");
    let client = Client(server.http()[0]);
    client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await;
    (server, client)
}

/// Waits until a schedule has `count` runs, and returns them.
async fn runs(client: &Client, name: &str, count: usize) -> Vec<String> {
    let listing = async {
        loop {
            let path = format!("/api/v1/hubs/orders/instances?prefix={name}:&limit=1000");
            let (_, page) = client.get(&path).await;
            let found = page["instances"].as_array().expect("a list");
            if found.len() >= count {
                let mut ids: Vec<String> =
                    found.iter().map(|it| it["id"].as_str().expect("an id").to_owned()).collect();
                ids.sort();
                return ids;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, listing).await.expect("they start in time")
}

fn seconds(id: &str) -> i64 {
    let (_, tick) = id.split_once(':').expect("a schedule and a tick");
    tick.parse::<jiff::Timestamp>().expect("a time").as_second()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_tick_is_run_once_across_a_restart() {
    let disk = SimDisk::new(1);
    let (first, client) = server(&disk).await;
    let body = json!({"orchestration": "Tick", "every": "1s", "catch_up": "all", "overlap": "allow", "input": {"n": 1}});
    let (status, created) = client.call("POST", &format!("{SCHEDULES}/beat"), Some(body.clone())).await;
    assert_eq!((status, &created["state"]), (201, &json!("active")), "{created}");
    assert_eq!(client.call("POST", &format!("{SCHEDULES}/beat"), Some(body)).await.1["code"], "OL-2054");
    let before = runs(&client, "beat", 2).await;
    first.stop().await.expect("it stops");
    let (second, client) = server(&disk).await;
    // Runs that start together appear in any order, because each has its own partition.
    let whole = async {
        loop {
            let ids = runs(&client, "beat", before.len() + 2).await;
            if (seconds(&ids[0])..).zip(&ids).all(|(expected, id)| seconds(id) == expected) {
                return ids;
            }
        }
    };
    let ids = tokio::time::timeout(DEADLINE, whole).await.expect("one for each second, none left out");
    let (_, shown) =
        client.get(&format!("/api/v1/hubs/orders/instances/{}", ids[0].replace(':', "%3A"))).await;
    assert_eq!((&shown["name"], &shown["input"]["n"]), (&json!("Tick"), &json!(1)), "{shown}");
    second.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedules_waiting_for_their_previous_run_do_not_block_others() {
    let (server, client) = server(&SimDisk::new(1)).await;
    let body =
        |overlap| json!({"orchestration": "Tick", "every": "1s", "catch_up": "all", "overlap": overlap});
    // More than one scan covers, in each of two partitions. No worker completes their first runs.
    for number in 0..200 {
        let (status, _) =
            client.call("POST", &format!("{SCHEDULES}/held-{number}"), Some(body("wait"))).await;
        assert_eq!(status, 201);
    }
    for number in 0..200 {
        runs(&client, &format!("held-{number}"), 1).await;
    }
    client.call("POST", &format!("{SCHEDULES}/beat"), Some(body("allow"))).await;
    runs(&client, "beat", 3).await;
    assert_eq!(runs(&client, "held-7", 1).await.len(), 1, "its first run has not ended");
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticks_continue_after_a_single_nodes_clock_jumps_forward() {
    let clock = Ahead::new();
    let (server, client) = server_with(&SimDisk::new(1), Arc::clone(&clock)).await;
    let beat = format!("{SCHEDULES}/beat");
    client
        .call("POST", &beat, Some(json!({"orchestration": "Tick", "every": "1s", "overlap": "allow"})))
        .await;
    clock.jump(Duration::from_secs(60 * 60));
    let before = runs(&client, "beat", 0).await.len();
    runs(&client, "beat", before + 3).await;
    assert_eq!(client.get(&beat).await.1["skipped"], 0);
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manual_run_does_not_hide_a_scheduled_run() {
    let (server, client) = server(&SimDisk::new(1)).await;
    let beat = format!("{SCHEDULES}/beat");
    client.call("POST", &beat, Some(json!({"orchestration": "Tick", "every": "1s"}))).await;
    runs(&client, "beat", 1).await;
    let (_, triggered) = client.call("POST", &format!("{beat}/trigger"), None).await;
    runs(&client, "beat", 2).await;
    let id = triggered["id"].as_str().expect("an id").replace(':', "%3A");
    let (status, _) =
        client.call("POST", &format!("/api/v1/hubs/orders/instances/{id}/terminate"), None).await;
    assert!(status < 300, "{status}");
    let skipped = async || client.get(&beat).await.1["skipped"].as_u64().expect("a count");
    let before = skipped().await;
    let two_more = async { while skipped().await < before + 2 {} };
    tokio::time::timeout(DEADLINE, two_more).await.expect("ticks are skipped");
    assert_eq!(runs(&client, "beat", 2).await.len(), 2);
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_is_paused_triggered_changed_and_deleted() {
    let disk = SimDisk::new(2);
    let (server, client) = server(&disk).await;
    let one = format!("{SCHEDULES}/nightly");
    let body = json!({"orchestration": "Report", "cron": "30 2 * * *", "zone": "Europe/Berlin"});
    let (status, created) = client.call("POST", &one, Some(body)).await;
    assert_eq!((status, &created["overlap"]), (201, &json!("skip")), "{created}");
    let (_, paused) = client.call("POST", &format!("{one}/pause"), Some(json!({"reason": "audit"}))).await;
    assert_eq!((&paused["state"], &paused["next_at"]), (&json!("paused"), &Value::Null), "{paused}");
    let (status, triggered) = client.call("POST", &format!("{one}/trigger"), None).await;
    assert_eq!(status, 202, "{triggered}");
    assert_eq!(runs(&client, "nightly", 1).await, [triggered["id"].as_str().expect("an id")]);
    let (_, resumed) = client.call("POST", &format!("{one}/resume"), None).await;
    assert_eq!((&resumed["state"], &resumed["started"]), (&json!("active"), &json!(1)), "{resumed}");

    let (_, changed) =
        client.call("PUT", &one, Some(json!({"orchestration": "Report", "every": "1h"}))).await;
    assert_eq!((&changed["every_seconds"], &changed["started"]), (&json!(3_600), &json!(1)), "{changed}");
    let (_, list) = client.get(SCHEDULES).await;
    assert_eq!(list["schedules"].as_array().map(Vec::len), Some(1), "{list}");
    assert_eq!(client.call("DELETE", &one, None).await.0, 204);
    assert_eq!(client.get(&one).await.1["code"], "OL-2053");
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedules_pause_with_a_deleted_hub_and_vanish_with_a_removed_one() {
    let disk = SimDisk::new(4);
    let (server, client) = server(&disk).await;
    let beat = json!({"orchestration": "Tick", "every": "1s", "catch_up": "all", "overlap": "allow"});
    client.call("POST", &format!("{SCHEDULES}/beat"), Some(beat)).await;
    let before = runs(&client, "beat", 1).await.len();
    client.call("DELETE", "/api/v1/hubs/orders", None).await;
    assert_eq!(client.get(SCHEDULES).await.0, 410);
    client.call("POST", "/api/v1/hubs/orders/undelete", None).await;
    runs(&client, "beat", before + 1).await;

    client.call("DELETE", "/api/v1/hubs/orders", None).await;
    client.call("DELETE", "/api/v1/hubs/orders?final=true&confirm=orders", None).await;
    client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await;
    let (status, list) = client.get(SCHEDULES).await;
    assert_eq!((status, &list["schedules"]), (200, &json!([])), "{list}");
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_schedule_is_rejected() {
    let disk = SimDisk::new(3);
    let (server, client) = server(&disk).await;
    let long = format!("{} * * * *", "0,".repeat(128) + "0");
    let name = "n".repeat(65);
    for (name, body, wrong) in [
        ("a:b", json!({"orchestration": "Report", "every": "1h"}), "name"),
        (&name, json!({"orchestration": "Report", "every": "1h"}), "name"),
        ("a", json!({"orchestration": "Report"}), "cron, every:"),
        ("a", json!({"orchestration": "Report", "every": "1h", "cron": "* * * * *"}), "cron, every:"),
        ("a", json!({"orchestration": "Report", "every": "1ms"}), "every:"),
        ("a", json!({"orchestration": "Report", "cron": "61 * * * *"}), "cron: field 1, minute:"),
        ("a", json!({"orchestration": "Report", "cron": "0 0 30 2 *"}), "cron:"),
        ("a", json!({"orchestration": "Report", "cron": long}), "cron:"),
        ("a", json!({"orchestration": "Report", "cron": "* * * * *", "zone": "Europe/Bielefeld"}), "zone:"),
        ("a", json!({"orchestration": "Report", "every": "1h", "zone": "Europe/Berlin"}), "zone:"),
        ("a", json!({"orchestration": "Report", "every": "1h", "end_at": "2020-01-01T00:00:00Z"}), "end_at:"),
        (
            "a",
            json!({"orchestration": "Report", "every": "1h", "start_at": "2099-01-01T00:00:00Z"}),
            "start_at:",
        ),
    ] {
        let (status, refused) = client.call("POST", &format!("{SCHEDULES}/{name}"), Some(body)).await;
        assert_eq!((status, &refused["code"]), (422, &json!("OL-2055")), "{refused}");
        assert!(refused["detail"].as_str().is_some_and(|detail| detail.contains(wrong)), "{refused}");
    }
    let at_most = json!({"orchestration": "Report", "cron": "0 0 29 2 *"});
    let (status, created) =
        client.call("POST", &format!("{SCHEDULES}/{}", "n".repeat(64)), Some(at_most)).await;
    assert_eq!(status, 201, "{created}");
    assert_eq!(
        client
            .call("PUT", &format!("{SCHEDULES}/a"), Some(json!({"orchestration": "R", "every": "1h"})))
            .await
            .0,
        404
    );
    server.stop().await.expect("it stops");
}
