//! Tests that a full server reports deadlocked and orphaned locks, and can release them.
//!
//! The lock requests are injected as if they came from a restored partition.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::command::{Command, LockEntities, Message, MessageBody, ReceiveMessages, Section};
use outlast_proto::durable_task as proto;
use platform::Clock;
use proto::task_hub_sidecar_service_client::TaskHubSidecarServiceClient;

use super::*;

const LOCKED: &str = "/api/v1/hubs/default/entities?locked=true";

fn asks(instance: &str, entities: [&str; 2]) -> Message {
    let section = Section { instance: instance.to_owned(), execution: "e".repeat(32), id: "s".to_owned() };
    let request =
        LockEntities { section, entities: entities.map(str::to_owned).into(), ..LockEntities::default() };
    Message { body: Some(MessageBody::LockEntities(request)) }
}

async fn until_locked(client: &Client, wanted: &Value) {
    let of_each = |it: &Value| json!([it["id"], it["locked_by"]["waiting"], it["locked_by"]["troubles"]]);
    let fetch = async || -> Value {
        client.get(LOCKED).await.1["entities"].as_array().into_iter().flatten().map(of_each).collect()
    };
    let so = tokio::time::timeout(Duration::from_secs(30), async { while fetch().await != *wanted {} }).await;
    assert!(so.is_ok(), "{}", fetch().await);
}

/// Lock requests of two nonexistent executions that wait for each other.
fn circle() -> Vec<Message> {
    vec![asks("x", ["@k@a", "@k@b"]), asks("y", ["@k@b", "@k@a"])]
}

/// Starts a server with a one-partition hub, and injects the messages.
async fn planted(platform: Platform, messages: &[Message]) -> (Server, Client) {
    let server = Server::start(config(), platform).await.expect("it starts");
    let client = Client(server.http()[0]);
    client.call("POST", "/api/v1/hubs", Some(json!({"name": "default", "partitions": 1}))).await;
    let hub = server.node().hubs().get_or_create("default").await.expect("it is there");
    let lineage = hub.feed(PartitionId(0)).await.expect("it is led").lineage;
    let mut requests = Vec::new();
    // Small batches, because applying an entry restarts for each row that is not loaded.
    for (first, some) in (1_u64..).step_by(40).zip(messages.chunks(40)) {
        let (hub, messages) = (Arc::clone(&hub), some.to_vec());
        let sent = ReceiveMessages {
            from: 9,
            from_lineage: lineage,
            to_lineage: lineage,
            first,
            messages,
            from_index: 0,
        };
        requests.push(async move {
            hub.submit_to_partition(PartitionId(0), Command::ReceiveMessages(sent)).await
        });
    }
    // Messages are acknowledged to their sender, not answered.
    tokio::spawn(futures_util::future::join_all(requests));
    (server, client)
}

/// Starts a server with the deadlock from [`circle`].
async fn deadlocked(platform: Platform) -> (Server, Client) {
    let (server, client) = planted(platform, &circle()).await;
    let both = ["orphaned", "deadlock"];
    until_locked(&client, &json!([["@k@a", ["y"], both], ["@k@b", ["x"], both]])).await;
    (server, client)
}

/// The system clock, with wall time advanced by a number of seconds.
#[derive(Debug)]
struct Ahead(Arc<dyn Clock>, AtomicU64);

impl Clock for Ahead {
    fn wall(&self) -> Duration {
        self.0.wall() + Duration::from_secs(self.1.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }
}

/// Waits until status, health and metrics all report `count` locks with each issue.
async fn until_reported(server: &Server, client: &Client, count: usize) {
    let fetch = async || {
        let status = client.get("/api/v1/status").await.1["warnings"].to_string();
        let health = client.get("/api/v1/health").await.1;
        let mut subjects = health["subjects"].as_array().into_iter().flatten();
        let of_hub = subjects.find(|it| it["subject"] == "hub/default").expect("it is there").to_string();
        client.get("/metrics").await;
        let metrics = server.node().metrics().open_metrics();
        [("OL-3014", "orphaned"), ("OL-3015", "deadlock")].map(|(code, condition)| {
            let line =
                format!("outlast_entity_locks_troubled{{hub=\"default\",trouble=\"{condition}\"}} {count}");
            (status.contains(code), of_hub.contains(code), metrics.lines().any(|it| it == line))
        })
    };
    let wanted = [(count > 0, count > 0, true); 2];
    let so = tokio::time::timeout(Duration::from_secs(30), async { while fetch().await != wanted {} }).await;
    assert!(so.is_ok(), "{:?}", fetch().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn troubled_locks_reach_status_health_and_metrics_once_they_are_a_minute_old() {
    let usual = platform(&SimDisk::new(1));
    let clock = Arc::new(Ahead(Arc::clone(&usual.clock), AtomicU64::new(0)));
    let (server, client) = deadlocked(Platform { clock: clock.clone(), ..usual }).await;
    until_reported(&server, &client, 0).await;
    clock.1.store(120, Ordering::Relaxed);
    until_reported(&server, &client, 2).await;
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deadlocked_and_orphaned_locks_are_reported_and_released() {
    let (server, client) = deadlocked(platform(&SimDisk::new(1))).await;
    let (_, first) = client.get(&format!("{LOCKED}&limit=1")).await;
    assert_eq!(first["entities"][0]["locked_by"]["codes"], json!(["OL-3014", "OL-3015"]));
    let next = first["next"].as_str().expect("there is another");
    assert_eq!(client.get(&format!("{LOCKED}&limit=1&cursor={next}")).await.1["entities"][0]["id"], "@k@b");

    let grpc = TaskHubSidecarServiceClient::connect(format!("http://{}", server.grpc()[0])).await;
    let mut grpc = grpc.expect("it listens");
    let clean = proto::CleanEntityStorageRequest { release_orphaned_locks: true, ..Default::default() };
    // Each released lock passes to its waiter.
    for released in [2, 2, 0] {
        let cleaned = grpc.clean_entity_storage(clean.clone()).await.expect("it is answered").into_inner();
        assert_eq!(cleaned.orphaned_locks_released, released);
    }
    until_locked(&client, &json!([])).await;
    until_reported(&server, &client, 0).await;
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deadlock_is_found_behind_a_thousand_other_locks() {
    // These entities sort before those of the deadlock.
    let other = |it: usize| asks(&format!("i{it}"), [&format!("@a@{it}"), &format!("@b@{it}")]);
    let messages: Vec<Message> = (0..1_000).map(other).chain(circle()).collect();
    let (server, client) = planted(platform(&SimDisk::new(1)), &messages).await;
    let path = format!("{LOCKED}&prefix=%40k");
    let fetch = async || client.get(&path).await.1["entities"][0]["locked_by"]["troubles"].clone();
    let both = json!(["orphaned", "deadlock"]);
    let so = tokio::time::timeout(Duration::from_secs(300), async { while fetch().await != both {} }).await;
    assert!(so.is_ok(), "{}", fetch().await);
    let hub = server.node().hubs().get_or_create("default").await.expect("it is there");
    let first = hub.locks_until(|| std::future::ready(())).await.expect("it answers");
    assert_eq!(first.len(), 1_000, "a scan that times out still returns some");
    drop(hub);
    server.stop().await.expect("it stops");
}
