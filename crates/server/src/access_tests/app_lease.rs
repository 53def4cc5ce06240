//! Tests who can make an app the owner of a hub, and what each app sees of the lease and the backlog.

use outlast_proto::worker::app_lease_client::AppLeaseClient;
use outlast_proto::worker::{GetBacklogRequest, MakePrimaryRequest, WatchLeaseRequest};
use serde_json::{Value, json};

use super::*;

const MAKE_PRIMARY: &str = "/runtime/webhooks/durabletask/makeprimary?taskHub=own";

async fn post(guarded: &Guarded, token: &str, path: &str, body: Value) -> u16 {
    send(&mut guarded.http().await, ("POST", path), Some(token), body.to_string()).await.status().as_u16()
}

fn request<T>(token: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("taskhub", OWN.parse().unwrap());
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    request
}

/// The app `blue` owns the hub. It and `green` each have a worker credential, and one that is also an operator.
async fn owned_by_blue() -> Guarded {
    let guarded = Guarded::start().await;
    for app in ["blue", "green"] {
        for (name, roles) in [
            (app.to_owned(), vec![Role::Worker]),
            (format!("{app}-admin"), vec![Role::Worker, Role::Operator]),
        ] {
            let (secret_hash, roles) =
                (token_hash(&name).to_vec().into(), roles.into_iter().map(i32::from).collect());
            let credential =
                CreateCredential { app: app.to_owned(), name, secret_hash, roles, ..Default::default() };
            guarded.server.node.catalog().propose(Command::CreateCredential(credential)).await.unwrap();
        }
    }
    guarded.add_credential("ann", Role::Operator, &[]).await;
    assert_eq!(post(&guarded, "ann", "/api/v1/hubs", json!({ "name": OWN, "app": "blue" })).await, 201);
    guarded
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn taking_a_hub_from_another_app_needs_the_standby_policy_and_an_operator() {
    let guarded = owned_by_blue().await;
    let mut client = AppLeaseClient::new(guarded.grpc().await);
    let mut changes = client.watch_lease(request("green", WatchLeaseRequest {})).await.unwrap().into_inner();
    let mut green_sees = async || {
        let state = tokio::time::timeout(DEADLINE, changes.message()).await.unwrap().unwrap().unwrap();
        (state.epoch, state.is_primary)
    };
    let mut claim = async |token| {
        let result = client.make_primary(request(token, MakePrimaryRequest {})).await;
        result.map(|state| state.get_ref().epoch).map_err(|status| status.code())
    };
    assert_eq!(green_sees().await, (1, false));
    assert_eq!(claim("green-admin").await, Err(Code::FailedPrecondition));
    assert_eq!(post(&guarded, "green-admin", MAKE_PRIMARY, json!({})).await, 400);
    let stand_by = json!({ "other_apps": "stand_by" });
    assert_eq!(post(&guarded, "ann", "/api/v1/hubs/own/lease/policy", stand_by).await, 200);
    assert_eq!(claim("green").await, Err(Code::PermissionDenied));
    assert_eq!(post(&guarded, "ann", MAKE_PRIMARY, json!({})).await, 200);
    assert_eq!(claim("blue").await, Ok(1), "an operator without an app leaves the owner app alone");

    assert_eq!(claim("green-admin").await, Ok(2));
    assert_eq!(green_sees().await, (2, true));
    assert_eq!(post(&guarded, "blue-admin", MAKE_PRIMARY, json!({})).await, 200);
    assert_eq!(green_sees().await, (3, false));
    guarded.server.stop().await.unwrap();
    assert!(changes.message().await.is_err(), "the stream ends with the server");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_owner_app_has_a_backlog() {
    let guarded = owned_by_blue().await;
    for id in ["a", "b"] {
        let start = json!({ "name": "Order", "id": id });
        assert_eq!(post(&guarded, "ann", "/api/v1/hubs/own/instances", start).await, 201);
    }
    let mut client = AppLeaseClient::new(guarded.grpc().await);
    let mut backlog = async |token| {
        let counts = client.get_backlog(request(token, GetBacklogRequest {})).await.unwrap().into_inner();
        [counts.orchestrations, counts.activities, counts.entities]
    };
    let counted = async { while (backlog("blue").await, backlog("green").await) != ([2, 0, 0], [0; 3]) {} };
    tokio::time::timeout(DEADLINE, counted).await.expect("both turns are offered to blue alone");
    guarded.server.stop().await.unwrap();
}
