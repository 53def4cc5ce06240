//! Tests starts, idempotency keys, waits and lists against a fake node.

use api::Status;
use axum::body::Body;
use engine::id::{InstanceId, LogId};
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use http::{Request, StatusCode};
use serde_json::json;

use crate::tests::{Api, request};

#[tokio::test]
async fn a_start_is_one_command_with_the_input_as_it_was_sent() {
    let by = LogId { term: 1, index: 7 };
    let id = InstanceId::parse("注文/1").expect("an id");
    let api = Api::replying(Reply::Started { instance: id, by });
    let body = r#"{"name": "Order", "id": "注文/1", "input": {"b": 1.50, "a": 2}, "start_at": "2026-11-21T12:00:00Z"}"#;
    let request = request("POST", "/api/v1/hubs/orders/instances").header("content-type", "application/json");
    let reached = api.send(request.body(Body::from(body)).expect("a request")).await;
    assert_eq!(reached.status, StatusCode::CREATED, "{}", reached.text);
    assert_eq!(reached.headers["location"], "/api/v1/hubs/orders/instances/%E6%B3%A8%E6%96%87%2F1");
    assert_eq!(reached.json(), json!({"schema": 1, "id": "注文/1", "created": true}));
    let asked = api.asked();
    let [Command::StartOrchestration(start)] = asked.as_slice() else { panic!("it is no start") };
    assert_eq!(start.input.as_deref(), Some(r#"{"b": 1.50, "a": 2}"#));
    assert_eq!(start.execution.len(), 32);
    assert_eq!(start.scheduled_start.map(|at| at.seconds), Some(1_795_262_400));
}

#[tokio::test]
async fn retry_with_the_same_key_targets_the_same_instance() {
    let api = Api::replying(Reply::Done);
    for _ in 0..2 {
        let request = request("POST", "/api/v1/hubs/orders/instances")
            .header("content-type", "application/json")
            .header("idempotency-key", "4711");
        let reached = api.send(request.body(Body::from(r#"{"name": "Order"}"#)).expect("a request")).await;
        assert_eq!(reached.status, StatusCode::CREATED);
    }
    let ids: Vec<(String, Option<String>)> = api
        .asked()
        .into_iter()
        .map(|command| match command {
            Command::StartOrchestration(start) => {
                (start.instance, start.request.map(|request| request.source))
            }
            other => panic!("{other:?} is no start"),
        })
        .collect();
    assert_eq!(ids[0], ids[1]);
    assert!(ids[0].1.as_ref().is_some_and(|source| source.starts_with("key:")), "{ids:?}");
}

#[tokio::test]
async fn the_same_key_on_another_path_is_another_request() {
    let api = Api::replying(Reply::Done);
    for verb in ["suspend", "resume"] {
        let request = request("POST", &format!("/api/v1/hubs/orders/instances/x/{verb}"));
        let request = request.header("idempotency-key", "4711");
        assert_eq!(api.send(request.body(Body::empty()).expect("a request")).await.status, StatusCode::OK);
    }
    let asked = api.asked();
    let [Command::Suspend(first), Command::Resume(second)] = asked.as_slice() else { panic!("{asked:?}") };
    assert!(first.request.is_some() && first.request != second.request, "{asked:?}");
}

#[tokio::test]
async fn the_same_key_for_another_instance_is_another_start() {
    let api = Api::replying(Reply::Done);
    for id in ["a", "b"] {
        let request = request("POST", "/api/v1/hubs/orders/instances")
            .header("content-type", "application/json")
            .header("idempotency-key", "4711");
        let body = Body::from(json!({"name": "Order", "id": id}).to_string());
        assert_eq!(api.send(request.body(body).expect("a request")).await.status, StatusCode::CREATED);
    }
    let asked = api.asked();
    let [Command::StartOrchestration(a), Command::StartOrchestration(b)] = asked.as_slice() else {
        panic!("{asked:?}")
    };
    assert!(a.request.is_some() && a.request != b.request, "{asked:?}");
}

#[tokio::test]
async fn wait_distinguishes_finished_from_unfinished() {
    let api = Api::with(&[("done", Status::Failed), ("open", Status::Suspended)]);
    let status =
        async |id: &str| api.get(&format!("/api/v1/hubs/orders/instances/{id}/wait?timeout=1")).await.status;
    assert_eq!(status("done").await, StatusCode::OK);
    assert_eq!(status("open").await, StatusCode::ACCEPTED);
    assert_eq!(status("gone").await, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn lists_are_paged_by_cursors_of_their_own() {
    let api = Api::with(&[("a", Status::Running), ("b", Status::Running), ("c", Status::Running)]);
    let list = "/api/v1/hubs/orders/instances?limit=2";
    let first = api.get(list).await.json();
    assert_eq!(first["instances"].as_array().map(Vec::len), Some(2));
    let cursor = first["next"].as_str().expect("there is more").to_owned();
    let second = api.get(&format!("{list}&cursor={cursor}")).await.json();
    assert_eq!(second["instances"][0]["id"], "c");
    assert!(second.get("next").is_none());
    let other = api.get(&format!("{list}&prefix=a&cursor={cursor}")).await;
    assert_eq!(other.code().as_deref(), Some("OL-2029"));

    let history = "/api/v1/hubs/orders/instances/a/history?limit=3";
    let first = api.get(history).await.json();
    let cursor = first["next"].as_str().expect("there is more").to_owned();
    let second = api.get(&format!("{history}&cursor={cursor}")).await.json();
    let numbers: Vec<u64> = second["events"]
        .as_array()
        .expect("events")
        .iter()
        .filter_map(|event| event["number"].as_u64())
        .collect();
    assert_eq!(numbers, [4, 5]);
}

#[tokio::test]
async fn every_response_has_browser_security_headers() {
    let api = Api::with(&[]);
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
