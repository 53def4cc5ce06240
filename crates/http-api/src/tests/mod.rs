//! Tests routing, errors and response formats.

mod client;
mod fixture;
pub(crate) mod worker;

use api::Status;
use axum::body::Body;
use http::StatusCode;
use serde_json::{Value, json};

pub(crate) use self::fixture::{Api, Reached, request};
use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openapi_document_matches_the_routes() {
    let api = Api::start().await;
    // A draining node still routes requests, but runs no operation.
    api.app.api.drain();
    let document: Value = serde_json::from_str(document()).expect("the description is JSON");
    assert_eq!(document["openapi"].as_str().map(|version| &version[..3]), Some("3.1"));
    let described = document["paths"].as_object().expect("there are paths");
    for path in routes::TABLE.routes.iter().map(|it| it.path) {
        assert!(described.contains_key(path), "{path} is not described");
    }
    for (path, item) in described {
        let id = if path.contains("/entities/") { "@counter@a" } else { "x" };
        let concrete = path.replace("{hub}", "orders").replace("{id}", id).replace("{code}", "OL-2001");
        let concrete = concrete.replace("{name}", "approved");
        for method in ["get", "post", "delete", "put", "patch"] {
            let reached = api.plain(&method.to_uppercase(), &concrete).await;
            let unknown = reached.code().is_some_and(|code| code == "OL-2024" || code == "OL-2025");
            // A verb after a colon shares its route with the hub, which has other methods.
            let shared = path.contains(':') && item.get(method).is_none();
            assert_eq!(
                !shared && item.get(method).is_none(),
                !shared && unknown,
                "{method} {path}: {} {}",
                reached.status,
                reached.text
            );
            assert!(shared || unknown || item[method]["responses"]["default"].is_object(), "{method} {path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_refusal_is_a_problem_with_code_and_next_step() {
    let api = Api::start().await;
    let reached = api.plain("POST", "/api/v1/hubs/orders/instances/x/suspend").await;
    assert_eq!(reached.status, StatusCode::NOT_FOUND);
    assert_eq!(reached.headers["content-type"], "application/problem+json");
    let body = reached.json();
    assert_eq!(body["code"], "OL-2010");
    assert_eq!(body["title"], "instance not found");
    assert_eq!(body["status"], 404);
    assert_eq!(body["type"], "/api/v1/errors/OL-2010");
    assert!(body["next"].as_str().is_some_and(|next| !next.is_empty()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_get_distinct_errors() {
    let api = Api::start().await;
    let start = "/api/v1/hubs/orders/instances";
    let body = |kind: &'static str, text: String| {
        let request = request("POST", start).header("content-type", kind);
        api.send(request.body(Body::from(text)).expect("a request"))
    };
    let packed = request("POST", start).header("content-type", "application/json");
    let packed = packed.header("content-encoding", "gzip").body(Body::from("{}")).expect("a request");
    let packed = api.send(packed);
    let large = json!({"name": "Order", "input": "x".repeat(10 << 20)}).to_string();
    let deep = "[".repeat(100_000);
    let cases = [
        (api.get("/api/v2").await, 404, "OL-2024"),
        (api.get("/api/v1/hubs/orders/instances/nobody").await, 404, "OL-2010"),
        (api.get("/api/v1/hubs/nobody").await, 404, "OL-2001"),
        (api.plain("PUT", "/api/v1/hubs").await, 405, "OL-2025"),
        (api.plain("POST", "/api/v1/hubs/orders/lease/move?dry_run=true").await, 400, "OL-2023"),
        (api.plain("POST", &format!("{start}/a/terminate?recursive=false")).await, 400, "OL-2023"),
        (api.post("/api/v1/nodes/n1/drain", json!({"dry_run": true})).await, 422, "OL-2021"),
        (api.plain("POST", "/api/v1/hubs/orders").await, 405, "OL-2025"),
        (api.plain("POST", "/api/v1/hubs/orders/rename").await, 404, "OL-2024"),
        (body("text/plain", "{}".to_owned()).await, 415, "OL-2022"),
        (packed.await, 415, "OL-2022"),
        (body("application/json", "{".to_owned()).await, 422, "OL-2021"),
        (body("application/json", deep).await, 422, "OL-2021"),
        (body("application/json", "[\"Order\"]".to_owned()).await, 422, "OL-2021"),
        (api.post(start, json!({"name": "Order", "nmae": 1})).await, 422, "OL-2021"),
        (api.post(start, json!({"name": ""})).await, 422, "OL-2014"),
        (api.post(start, json!({"name": "Order", "id": "x".repeat(101)})).await, 422, "OL-2012"),
        (api.post(start, json!({"name": "Order", "tags": {"": "1"}})).await, 422, "OL-2015"),
        (api.post(start, json!({"name": "Order", "start_at": "soon"})).await, 400, "OL-2023"),
        (body("application/json", large).await, 413, "OL-2020"),
        (body("application/json", "x".repeat(api.app.http.body_bytes_max + 1)).await, 413, "OL-2020"),
        (api.get(&format!("{start}?limit=0")).await, 400, "OL-2023"),
        (api.get(&format!("{start}?status=runing")).await, 400, "OL-2023"),
        (api.get(&format!("{start}?page=2")).await, 400, "OL-2023"),
        (api.get(&format!("{start}?cursor=00")).await, 400, "OL-2029"),
        (api.get(&format!("{start}/a%0Ab")).await, 422, "OL-2012"),
        (api.get(&format!("{start}/a%FFb")).await, 400, "OL-2023"),
        (api.get(&format!("{start}/x/wait?timeout=1y")).await, 400, "OL-2023"),
    ];
    for (reached, status, code) in cases {
        assert_eq!(
            (reached.status.as_u16(), reached.code().as_deref()),
            (status, Some(code)),
            "{}",
            reached.text
        );
    }
    assert_eq!(api.plain("PUT", "/api/v1/hubs").await.headers["allow"], "GET,HEAD,POST");
    assert!(api.instances("orders").await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_with_a_slash_is_one_segment() {
    let api = Api::with(&[("a/b", Status::Running)]).await;
    assert_eq!(api.get("/api/v1/hubs/orders/instances/a%2Fb").await.json()["id"], "a/b");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_values_are_returned_verbatim() {
    let api = Api::with(&[("x", Status::Completed)]).await;
    let reached = api.get("/api/v1/hubs/orders/instances/x").await;
    assert!(reached.text.contains(r#""input":{"big": 12345678901234567890123}"#), "{}", reached.text);
    assert!(reached.text.contains(r#""output":"not json""#), "{}", reached.text);
    assert!(reached.text.contains(r#""status":"completed""#), "{}", reached.text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permanent_hub_removal_requires_repeating_the_name() {
    let api = Api::start().await;
    assert_eq!(api.plain("DELETE", "/api/v1/hubs/orders").await.json()["state"], "deleted");
    assert_eq!(api.plain("POST", "/api/v1/hubs/orders/undelete").await.json()["state"], "active");
    api.plain("DELETE", "/api/v1/hubs/orders").await;
    let refused = api.plain("DELETE", "/api/v1/hubs/orders?final=true&confirm=order").await;
    assert_eq!((refused.status, refused.code().as_deref()), (StatusCode::CONFLICT, Some("OL-2006")));
    let removed = api.plain("DELETE", "/api/v1/hubs/orders?final=true&confirm=orders").await;
    assert_eq!(removed.status, StatusCode::NO_CONTENT);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_purges_get_distinct_errors() {
    let api = Api::with(&[("open", Status::Running)]).await;
    let code =
        async |id: &str| api.plain("DELETE", &format!("/api/v1/hubs/orders/instances/{id}")).await.code();
    assert_eq!(code("open").await.as_deref(), Some("OL-2013"));
    assert_eq!(code("gone").await.as_deref(), Some("OL-2010"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn surplus_requests_get_a_retryable_refusal_and_probes_pass() {
    let api = Api::with(&[("open", Status::Running), ("done", Status::Completed)]).await;
    let api = api.limited(admission::Admission::new(32 << 10, 2, 1));
    let (instances, hub) = ("/api/v1/hubs/orders/instances", api.hub("orders").await);
    let wait = async |id: &str| api.get(&format!("{instances}/{id}/wait?timeout=60")).await;
    let others = async {
        node::testing::cluster::until(async || hub.watchers().count() == 1).await;
        let start = json!({ "name": "Order", "input": "x".repeat(33 << 10) });
        for refused in [wait("open").await, api.post(instances, start).await] {
            assert_eq!((refused.status.as_u16(), refused.code().as_deref()), (503, Some("OL-4006")));
            assert!(refused.headers.contains_key("retry-after") && refused.headers["connection"] == "close");
        }
        assert_eq!(wait("done").await.status, StatusCode::OK);
        let _last = api.app.admission.admit_request().unwrap();
        assert_eq!(wait("done").await.code().as_deref(), Some("OL-4006"));
        for probe in ["/healthz", "/metrics"] {
            assert_eq!(api.get(probe).await.status, StatusCode::OK, "{probe}");
        }
    };
    tokio::select! {
        biased;
        ended = wait("open") => panic!("the first request did not wait: {}", ended.text),
        () = others => {}
    }
    assert!(api.app.admission.admit_waiter().is_some());
}
