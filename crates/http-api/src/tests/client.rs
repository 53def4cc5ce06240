//! Sends requests of the typed client through the router.

use super::*;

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
