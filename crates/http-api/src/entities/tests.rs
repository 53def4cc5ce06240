//! Tests the entity routes.

use engine::id::EntityId;
use engine::partition::effect::Refusal;
use http::StatusCode;
use serde_json::{Value, json};

use crate::tests::{Api, worker};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entities_are_listed_shown_signalled_and_resumed() {
    let api = Api::start().await;
    worker::create_entity(&api, "orders", "@counter@a", Some("41")).await;
    worker::create_entity(&api, "orders", "@counter@b", None).await;
    let at = |rest: &str| format!("/api/v1/hubs/orders/entities{rest}");
    let page = api.get(&at("?limit=1&values=true")).await.json();
    assert_eq!(
        (page["entities"][0]["key"].clone(), page["entities"][0]["state"].clone()),
        (json!("a"), json!(41))
    );
    let next = page["next"].as_str().expect("there is another").to_owned();
    let page = api.get(&at(&format!("?limit=1&values=true&cursor={next}"))).await.json();
    assert_eq!(
        (page["entities"][0]["stuck"].clone(), page["next"].clone()),
        (json!("ten attempts"), Value::Null)
    );
    assert_eq!(api.get(&at("?stuck=true")).await.json()["entities"].as_array().map(Vec::len), Some(1));
    let other = api.get(&at(&format!("?stuck=true&cursor={next}"))).await;
    assert_eq!(other.code().as_deref(), Some("OL-2029"), "a cursor of another list");
    assert_eq!(api.get(&at("/@Counter@a")).await.json()["state"], 41, "names are in lower case");
    assert_eq!(api.get(&at("/@counter@c")).await.code().as_deref(), Some("OL-2043"));
    assert_eq!(api.get(&at("/counter")).await.code().as_deref(), Some("OL-2012"));
    let path = at("/@counter@a/signals/add?at=2026-11-21T12:00:00Z");
    assert_eq!(
        api.post(&path, json!(1.50)).await.json(),
        json!({"schema": 1, "id": "@counter@a", "changed": true})
    );
    assert_eq!(api.get(&at("/@counter@a")).await.json()["backlog"], 0, "the signal is not due");
    api.post(&at("/@counter@d/signals/add"), json!(1.50)).await;
    let (_, batch) = worker::take(&*api.hub("orders").await, "@counter@d", 1).await.remove(0);
    assert!(batch.contains(r#"operation: "add""#) && batch.contains(r#""1.5""#), "{batch}");
    assert!(
        !batch.contains(r#"request_id: """#),
        "a .NET worker loses its stream with a signal that has no id"
    );
    assert_eq!(api.plain("POST", &at("/@counter@b/resume")).await.status, StatusCode::OK);
    assert_eq!(api.plain("DELETE", &at("/@counter@a")).await.json()["purged"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_mailbox_and_missing_entity_give_different_errors() {
    let full = super::routes::refused_of(Refusal::MailboxFull, &EntityId::parse("@counter@a").unwrap());
    assert_eq!((full.status(), full.code().id), (StatusCode::TOO_MANY_REQUESTS, "OL-2044"));
    let path = "/api/v1/hubs/orders/entities/@counter@a/resume";
    let missing = Api::start().await.plain("POST", path).await;
    assert_eq!((missing.status, missing.code().as_deref()), (StatusCode::NOT_FOUND, Some("OL-2043")));
}
