//! Tests starts, idempotency keys, waits and lists.

use api::Status;
use axum::body::Body;
use engine::id::InstanceId;
use http::{Request, StatusCode};
use serde_json::{Value, json};

use crate::tests::{Api, request};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_stores_the_input_as_it_was_sent() {
    let api = Api::start().await;
    let body = r#"{"name": "Order", "id": "注文/1", "input": {"b": 1.50, "a": 2}, "start_at": "2026-11-21T12:00:00Z"}"#;
    let request = request("POST", "/api/v1/hubs/orders/instances").header("content-type", "application/json");
    let reached = api.send(request.body(Body::from(body)).expect("a request")).await;
    assert_eq!(reached.status, StatusCode::CREATED, "{}", reached.text);
    assert_eq!(reached.headers["location"], "/api/v1/hubs/orders/instances/%E6%B3%A8%E6%96%87%2F1");
    assert_eq!(reached.json(), json!({"schema": 1, "id": "注文/1", "created": true}));
    let start =
        api.hub("orders").await.instance(&InstanceId::parse("注文/1").unwrap(), true).await.unwrap().unwrap();
    assert_eq!(start.input.as_deref(), Some(r#"{"b": 1.50, "a": 2}"#));
    assert_eq!(start.execution.len(), 32);
    assert_eq!(
        start.scheduled_start.map(operations::admin::convert::time).unwrap(),
        "2026-11-21T12:00:00.000000Z"
    );
}

async fn post_with_key(api: &Api, path: &str, body: Value) -> Value {
    let request = request("POST", &format!("/api/v1/hubs/orders/{path}"))
        .header("content-type", "application/json")
        .header("idempotency-key", "4711");
    let response = api.send(request.body(Body::from(body.to_string())).unwrap()).await;
    assert!(response.status.is_success(), "{}", response.text);
    response.json()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_with_the_same_key_targets_the_same_instance() {
    let api = Api::start().await;
    let start = || post_with_key(&api, "instances", json!({"name": "Order"}));
    assert_eq!(start().await["id"], start().await["id"]);
    assert_eq!(api.instances("orders").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_key_on_another_path_is_another_request() {
    let api = Api::with(&[("x", Status::Running)]).await;
    for (verb, status) in [("suspend", "suspended"), ("resume", "running"), ("suspend", "running")] {
        post_with_key(&api, &format!("instances/x/{verb}"), json!({})).await;
        assert_eq!(api.instances("orders").await[0]["status"], status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_key_for_another_instance_is_another_start() {
    let api = Api::start().await;
    for id in ["a", "b"] {
        post_with_key(&api, "instances", json!({"name": "Order", "id": id})).await;
    }
    assert_eq!(api.instances("orders").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_distinguishes_finished_from_unfinished() {
    let api = Api::with(&[("done", Status::Failed), ("open", Status::Suspended)]).await;
    let status =
        async |id: &str| api.get(&format!("/api/v1/hubs/orders/instances/{id}/wait?timeout=1")).await.status;
    assert_eq!(status("done").await, StatusCode::OK);
    assert_eq!(status("open").await, StatusCode::ACCEPTED);
    assert_eq!(status("gone").await, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_are_paged_by_cursors_of_their_own() {
    let api = Api::with(&[("a", Status::Running), ("b", Status::Running), ("c", Status::Running)]).await;
    let list = "/api/v1/hubs/orders/instances?limit=2";
    let first = api.get(list).await.json();
    assert_eq!(first["instances"].as_array().map(Vec::len), Some(2));
    let cursor = first["next"].as_str().expect("there is more").to_owned();
    let second = api.get(&format!("{list}&cursor={cursor}")).await.json();
    assert_eq!(second["instances"][0]["id"], "c");
    assert!(second.get("next").is_none());
    let other = api.get(&format!("{list}&prefix=a&cursor={cursor}")).await;
    assert_eq!(other.code().as_deref(), Some("OL-2029"));

    let history = "/api/v1/hubs/orders/instances/a/history?limit=1";
    let first = api.get(history).await.json();
    let cursor = first["next"].as_str().expect("there is more").to_owned();
    let second = api.get(&format!("{history}&cursor={cursor}")).await.json();
    let numbers: Vec<u64> = second["events"]
        .as_array()
        .expect("events")
        .iter()
        .filter_map(|event| event["number"].as_u64())
        .collect();
    assert_eq!(numbers, [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_response_has_browser_security_headers() {
    let api = Api::start().await;
    for path in ["/healthz", "/api/v1/docs", "/nowhere"] {
        let headers = api.get(path).await.headers;
        assert_eq!(headers["x-content-type-options"], "nosniff", "{path}");
        let policy = headers["content-security-policy"].to_str().unwrap_or_default();
        assert!(policy.contains("default-src 'none'"), "{policy}");
        assert!(!headers.contains_key("access-control-allow-origin"), "{path}");
    }
    let rebound = Request::builder().uri("/api/v1/status").header("host", "evil.example");
    let reached = api.send(rebound.body(Body::empty()).expect("a request")).await;
    assert_eq!(reached.code().as_deref(), Some("OL-2026"));
}
