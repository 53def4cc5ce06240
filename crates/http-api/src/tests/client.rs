//! Checks the typed client of the `api` crate against the declared routes.

use std::collections::BTreeSet;

use super::*;

/// Routes that serve probes, metrics or documentation, and have no client operation.
const UNTYPED: [&str; 7] = [
    "/healthz",
    "/readyz",
    "/readyz/hubs/{hub}",
    "/metrics",
    "/api/v1/openapi.json",
    "/api/v1/docs",
    "/api/v1/errors/{code}",
];

/// The schema that a request body or response refers to, possibly as an alternative to `null`.
fn schema_name(message: &Value) -> Option<&str> {
    let schema = &message["content"]["application/json"]["schema"];
    let mut candidates = schema["oneOf"].as_array().into_iter().flatten().chain([schema]);
    candidates.find_map(|it| it["$ref"].as_str()?.rsplit('/').next())
}

#[test]
fn client_operations_match_the_declared_routes() {
    let document: Value = serde_json::from_str(document()).unwrap();
    let operations = api::operations();
    let client: BTreeSet<_> = operations.iter().map(|it| (it.method.as_str(), it.path)).collect();
    let declared = routes::TABLE.permits.iter().map(|(method, path, _)| (*method, path.as_str()));
    assert_eq!(client, declared.filter(|(_, path)| !UNTYPED.contains(path)).collect());
    for operation in &operations {
        let route = &document["paths"][operation.path][operation.method.as_str().to_lowercase()];
        let parameters = route["parameters"].as_array().into_iter().flatten();
        let query: Vec<_> =
            parameters.filter(|it| it["in"] == "query").filter_map(|it| it["name"].as_str()).collect();
        assert_eq!(operation.query, query, "{operation:?}");
        assert_eq!(operation.body.as_deref(), schema_name(&route["requestBody"]), "{operation:?}");
        let success = route["responses"].as_object().unwrap().values().next().unwrap();
        assert_eq!(operation.response.as_deref(), schema_name(success), "{operation:?}");
    }
}

async fn call<T: serde::de::DeserializeOwned>(server: &Api, operation: api::Request<T>) -> T {
    let head =
        request(operation.method.as_str(), &operation.target()).header("content-type", "application/json");
    let response = server.send(head.body(operation.body.clone().unwrap_or_default().into()).unwrap()).await;
    assert!(response.status.is_success(), "{}", response.text);
    operation.decode(response.text.as_bytes()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_calls_the_router_in_process() {
    let server = Api::with_three_nodes().await;
    worker::create(&*server.hub("orders").await, "a/b c", Status::Running).await;
    assert_eq!(call(&server, api::show_instance("orders", "a/b c")).await.id, "a/b c");
    assert_eq!(call(&server, api::list_hubs()).await.hubs[0].name, "orders");
    let force = api::DrainQuery { force: true, dry_run: false };
    assert_eq!(call(&server, api::drain_node("n3", &force)).await.state, api::ClusterNodeState::Draining);
    let dry_run =
        api::NewLeaseMove { to: Some("east".to_owned()), mode: api::MoveMode::DryRun, ..Default::default() };
    assert_eq!(call(&server, api::move_lease("orders", &dry_run)).await.to, "east");
    server.plain("DELETE", "/api/v1/hubs/orders").await;
    let permanent =
        api::DeleteHubQuery { permanent: true, confirm: Some("orders".to_owned()), ..Default::default() };
    assert!(call(&server, api::delete_hub("orders", &permanent)).await.is_none());
}
