//! Tests lifecycle event delivery, with real partitions and listeners on a simulated disk.
//!
//! Tests wait for received events and never sleep.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::routing::post;
use http::StatusCode;
use http_api::serve;
use http_body_util::BodyExt as _;
use ingress::auth::ListenerAuth;
use node::Platform;
use platform::fault::{SimDisk, SimEntropy};
use runtime::config::{Loader, Profile};
use runtime::webhook::signature::Secret;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::Server;
use crate::suites::Client;

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const INSTANCES: &str = "/api/v1/hubs/orders/instances";
const EVENTS: &str = "/api/v1/hubs/orders/events";
const DEADLINE: Duration = Duration::from_secs(30);

/// A webhook receiver that returns the scripted statuses, then 200.
#[derive(Clone)]
struct Receiver {
    answers: Arc<Mutex<VecDeque<StatusCode>>>,
    taken: watch::Sender<Vec<Value>>,
}

impl Receiver {
    async fn start(answers: &[StatusCode]) -> (Self, String) {
        let answers = Arc::new(Mutex::new(answers.iter().copied().collect()));
        let receiver = Self { answers, taken: watch::channel(Vec::new()).0 };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}/hook", listener.local_addr().expect("it is bound"));
        let router = Router::new().route("/hook", post(take)).with_state(receiver.clone());
        tokio::spawn(serve(listener, router, ListenerAuth::Open, std::future::pending()));
        (receiver, url)
    }

    /// Waits for `count` events and returns those received.
    async fn took(&self, count: usize) -> Vec<Value> {
        let mut taken = self.taken.subscribe();
        let there = taken.wait_for(|taken| taken.len() >= count);
        tokio::time::timeout(DEADLINE, there).await.expect("they come in time").expect("it runs").clone()
    }
}

async fn take(State(receiver): State<Receiver>, request: Request) -> StatusCode {
    let (parts, body) = request.into_parts();
    let body = body.collect().await.expect("the body arrives").to_bytes();
    let text = String::from_utf8(body.to_vec()).expect("events are text");
    let header = |name: &str| parts.headers[name].to_str().expect("headers are text").to_owned();
    let seconds = header("webhook-timestamp").parse().expect("a time");
    let signed = Secret::parse(SECRET).expect("a secret").sign(&header("webhook-id"), seconds, &text);
    assert_eq!(header("webhook-signature"), signed);
    let answer = receiver.answers.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
    let answer = answer.unwrap_or(StatusCode::OK);
    if answer == StatusCode::OK {
        let event = serde_json::from_str(&text).expect("events are JSON");
        receiver.taken.send_modify(|taken| taken.push(event));
    }
    answer
}

async fn start(disk: &SimDisk, settings: &[(&'static str, &str)]) -> (Server, Client) {
    let loader = Loader::new(Profile::Serve)
        .flag("test", "node.data_dir", "/data")
        .flag("test", "grpc.listen", "127.0.0.1:0")
        .flag("test", "http.listen", "127.0.0.1:0")
        .flag("test", "runner.threads", "1");
    let loader = settings.iter().fold(loader, |loader, (key, value)| loader.flag("test", key, value));
    let config = loader.load().expect("the settings are allowed").config;
    let platform =
        Platform { disk: Arc::new(disk.clone()), entropy: Arc::new(SimEntropy::new(7)), ..Platform::real() };
    let server = Server::start(config, platform).await.expect("it starts");
    let client = Client(server.http()[0]);
    client.call("POST", "/api/v1/hubs", Some(json!({"name": "orders"}))).await;
    (server, client)
}

/// Waits until the subscriptions satisfy `wanted`.
async fn until(client: &Client, wanted: impl Fn(&Value) -> bool) {
    let so = async {
        while !wanted(&client.get(&format!("{EVENTS}/subscriptions")).await.1["subscriptions"]) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, so).await.expect("the condition holds in time");
}

/// Waits until the health findings about webhooks have exactly these codes.
async fn until_findings(client: &Client, expected: &[&str]) {
    let so = async {
        loop {
            let health = client.get("/api/v1/health").await.1.to_string();
            if ["OL-3024", "OL-3280"].iter().all(|code| health.contains(code) == expected.contains(code)) {
                return;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, so).await.expect("the findings appear in time");
}

async fn server(disk: &SimDisk, url: &str, format: &str) -> (Server, Client) {
    let mail = [
        ("hubs.partitions", "2"),
        ("events.mail.hub", "orders"),
        ("events.mail.url", url),
        ("events.mail.format", format),
        ("events.mail.secret", SECRET),
    ];
    let (server, client) = start(disk, &mail).await;
    // A subscription added to an existing feed starts slightly later.
    until(&client, |all| all[0]["name"] == "mail").await;
    (server, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_that_creates_its_hub_publishes_an_event() {
    let (receiver, url) = Receiver::start(&[]).await;
    let settings = [
        ("hubs.create_on_use", "true"),
        ("events.mail.hub", "fresh"),
        ("events.mail.url", &url),
        ("events.mail.secret", SECRET),
    ];
    let (server, client) = start(&SimDisk::new(1), &settings).await;
    client.call("POST", "/api/v1/hubs/fresh/instances", Some(json!({"name": "Order", "id": "a"}))).await;
    client.call("POST", "/api/v1/hubs/fresh/instances/a/suspend", None).await;
    let first = summarize(&receiver.took(1).await).remove(0);
    assert!(first.1.contains("started"), "{first:?}");
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receiver_that_hangs_delays_no_other() {
    let (receiver, url) = Receiver::start(&[]).await;
    let unresponsive = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let deaf_url = format!("http://{}/", unresponsive.local_addr().expect("it is bound"));
    let settings = [
        ("events.posts_max", "1"),
        ("events.timeout", "1m"),
        ("events.deaf.hub", "orders"),
        ("events.deaf.url", &deaf_url),
        ("events.deaf.secret", SECRET),
        ("events.mail.hub", "orders"),
        ("events.mail.url", &url),
        ("events.mail.secret", SECRET),
    ];
    let (server, client) = start(&SimDisk::new(1), &settings).await;
    start_and_end(&client, "a").await;
    assert_eq!(receiver.took(3).await.len(), 3);
    server.stop().await.expect("it stops");
}

/// A disk with the hub on it, all of whose events are in one feed.
async fn one_partition() -> SimDisk {
    let disk = SimDisk::new(3);
    start(&disk, &[("hubs.partitions", "1")]).await.0.stop().await.expect("it stops");
    disk
}

async fn start_and_end(client: &Client, id: &str) {
    client.call("POST", INSTANCES, Some(json!({"name": "Order", "id": id}))).await;
    client.call("POST", &format!("{INSTANCES}/{id}/suspend"), Some(json!({"reason": "audit"}))).await;
    client.call("POST", &format!("{INSTANCES}/{id}/terminate"), None).await;
}

fn summarize(events: &[Value]) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    events.iter().map(|event| (text(&event["subject"]), text(&event["type"]))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_event_arrives_in_order_although_the_receiver_fails_and_the_server_restarts() {
    let disk = SimDisk::new(1);
    let down = StatusCode::SERVICE_UNAVAILABLE;
    let (receiver, url) = Receiver::start(&[down, down]).await;
    let (first, client) = server(&disk, &url, "cloudevents").await;
    start_and_end(&client, "a").await;
    first.stop().await.expect("it stops, whether the events are out or not");
    let (second, client) = server(&disk, &url, "cloudevents").await;
    start_and_end(&client, "b").await;

    let seen = |events: &[Value], id: &str| -> Vec<String> {
        let mut seen = Vec::new();
        for (_, what) in summarize(events).into_iter().filter(|(subject, _)| subject == id) {
            // At least once: a repeat is allowed.
            if !seen.contains(&what) {
                seen.push(what);
            }
        }
        seen
    };
    let expected = ["outlast.instance.started", "outlast.instance.suspended", "outlast.instance.terminated"];
    let mut count = 6;
    let all = loop {
        let all = receiver.took(count).await;
        if seen(&all, "a").len() == 3 && seen(&all, "b").len() == 3 {
            break all;
        }
        count = all.len() + 1;
    };
    assert_eq!(seen(&all, "a"), expected);
    assert_eq!(seen(&all, "b"), expected);
    let suspended = all.iter().find(|event| event["type"] == expected[1]).expect("it is there");
    assert_eq!((&suspended["specversion"], &suspended["data"]["reason"]), (&json!("1.0"), &json!("audit")));

    let (_, feed) = client.get(&format!("{EVENTS}?limit=4")).await;
    assert_eq!(feed["events"].as_array().map(Vec::len), Some(4), "{feed}");
    let next = feed["next"].as_str().expect("there is always more to come");
    let (_, rest) = client.get(&format!("{EVENTS}?after={next}")).await;
    assert_eq!(rest["events"].as_array().map(Vec::len), Some(2), "{rest}");
    let ids = |page: &Value| -> Vec<Value> {
        page["events"].as_array().expect("events").iter().map(|event| event["id"].clone()).collect()
    };
    let mut of_feed = [ids(&feed), ids(&rest)].concat();
    of_feed.sort_by_key(Value::to_string);
    of_feed.dedup();
    assert_eq!(of_feed.len(), 6, "ids are unique");
    assert!(all.iter().all(|event| of_feed.contains(&event["id"])), "the feed has the same events");
    second.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_events_become_dead_letters_that_can_be_resent() {
    let disk = SimDisk::new(2);
    let (receiver, url) = Receiver::start(&[StatusCode::BAD_REQUEST]).await;
    let (server, client) = server(&disk, &url, "event-grid").await;
    start_and_end(&client, "a").await;
    let events = receiver.took(2).await;
    let subjects: Vec<&Value> = events.iter().map(|event| &event[0]["subject"]).collect();
    assert_eq!(subjects, ["durable/orchestrator/Suspended", "durable/orchestrator/Terminated"]);
    assert_eq!(events[1][0]["data"]["runtimeStatus"], "Terminated");

    let dead = format!("{EVENTS}/dead?subscription=mail");
    let dead_lettered = async {
        loop {
            let (_, page) = client.get(&dead).await;
            if page["letters"].as_array().is_some_and(|letters| letters.len() == 1) {
                return page;
            }
            tokio::task::yield_now().await;
        }
    };
    let page = tokio::time::timeout(DEADLINE, dead_lettered).await.expect("it is kept in time");
    assert_eq!(page["letters"][0]["why"], "answered 400 Bad Request", "{page}");
    until_findings(&client, &["OL-3280"]).await;
    assert_eq!(client.get(&format!("{EVENTS}/dead?subscription=post")).await.1["code"], "OL-2052");
    let resend = json!({"subscription": "mail", "ids": [page["letters"][0]["id"]]});
    let (status, resent) = client.call("POST", &format!("{EVENTS}/resend"), Some(resend)).await;
    assert_eq!((status, &resent["changed"]), (200, &json!(true)), "{resent}");
    let events = receiver.took(3).await;
    assert_eq!(events[2][0]["subject"], "durable/orchestrator/Running");
    until_findings(&client, &[]).await;
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_receiver_is_a_health_finding_until_it_recovers() {
    let (receiver, url) = Receiver::start(&[StatusCode::SERVICE_UNAVAILABLE; 100]).await;
    let (server, client) = server(&SimDisk::new(1), &url, "cloudevents").await;
    client.call("POST", INSTANCES, Some(json!({"name": "Order"}))).await;
    until_findings(&client, &["OL-3024"]).await;
    receiver.answers.lock().unwrap_or_else(PoisonError::into_inner).clear();
    until_findings(&client, &[]).await;
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resend_covers_any_number_of_dead_letters() {
    const MANY: usize = 600;
    let (receiver, url) = Receiver::start(&[StatusCode::BAD_REQUEST; MANY]).await;
    let (server, client) = server(&one_partition().await, &url, "cloudevents").await;
    for _ in 0..MANY {
        client.call("POST", INSTANCES, Some(json!({"name": "Order"}))).await;
    }
    until(&client, |all| all[0]["dead"] == MANY).await;
    client.call("POST", &format!("{EVENTS}/resend"), Some(json!({"subscription": "mail"}))).await;
    assert_eq!(receiver.took(MANY).await.len(), MANY);
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_does_not_know_a_subscription_keeps_its_events_until_it_is_retired() {
    let disk = one_partition().await;
    let (receiver, url) = Receiver::start(&[]).await;
    server(&disk, &url, "cloudevents").await.0.stop().await.expect("it stops");
    let another = [
        ("events.post.hub", "orders"),
        ("events.post.url", "http://127.0.0.1:1/"),
        ("events.post.secret", SECRET),
    ];
    let (unsubscribed, client) = start(&disk, &another).await;
    until(&client, |all| all.to_string().contains("post")).await;
    start_and_end(&client, "a").await;
    unsubscribed.stop().await.expect("it stops");
    let (subscribed, _) = server(&disk, &url, "cloudevents").await;
    assert_eq!(summarize(&receiver.took(3).await)[0].0, "a");
    subscribed.stop().await.expect("it stops");
    let (last, client) = start(&disk, &[("events.hubs", "orders"), ("events.retired", "mail,post")]).await;
    until(&client, |all| *all == json!([])).await;
    last.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lowering_the_limit_drops_no_pending_event_and_dropped_events_are_counted() {
    for (keep, missed) in [("1000", 0), ("100", 64)] {
        let (disk, (receiver, url)) = (one_partition().await, Receiver::start(&[]).await);
        let mail = |keep, hub| {
            [
                ("events.keep", keep),
                ("events.mail.hub", hub),
                ("events.mail.url", url.as_str()),
                ("events.mail.secret", SECRET),
            ]
        };
        let (server, client) = start(&disk, &mail(keep, "orders")).await;
        until(&client, |all| all[0]["name"] == "mail").await;
        server.stop().await.expect("it stops");
        // With a typo in the hub name, nothing is sent and the subscription remains.
        let (server, client) = start(&disk, &mail("100", "ordres")).await;
        for _ in 0..200 {
            client.call("POST", INSTANCES, Some(json!({"name": "Order"}))).await;
        }
        server.stop().await.expect("it stops");

        let (server, client) = start(&disk, &mail("100", "orders")).await;
        until(&client, |all| all[0]["waiting"] == 0 && all[0]["missed"] == missed).await;
        assert_eq!(receiver.took(200 - missed).await.len(), 200 - missed);
        let hub = server.node().hubs().get_or_create("orders").await.expect("it is open");
        assert_eq!(hub.metrics().events_missed.get(), missed as u64);
        let feed = hub.feed(engine::id::PartitionId(0)).await.expect("an answer");
        assert_eq!(feed.keep.to_string(), keep);
        server.stop().await.expect("it stops");
    }
}
