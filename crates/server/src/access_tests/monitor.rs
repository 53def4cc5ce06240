//! The monitor role sees nothing that an application has stored.

use engine::event::{Action, ActionKind, CompleteOrchestration, FailureDetails};
use engine::id::InstanceId;
use engine::partition::command::{
    Command as Request, CompleteOrchestrationTurn, MarkStuck, StartOrchestration, TokenEpoch,
};
use partition::query;

use super::*;

const MARKER: &str = "ann@example";

/// Leaves one instance failed and one stuck, with the marker in every text that the application writes.
async fn plant(hub: &node::Hub) {
    let (marked, execution) = (|| Some(format!("{MARKER:?}")), "e".repeat(32));
    for instance in ["failed", "stuck"].map(str::to_owned) {
        let id = InstanceId::parse(&instance).expect("an id");
        let start = StartOrchestration {
            instance: instance.clone(),
            execution: execution.clone(),
            name: "order".to_owned(),
            input: marked(),
            tags: [(MARKER.to_owned(), MARKER.to_owned())].into(),
            ..StartOrchestration::default()
        };
        hub.submit(&id, Request::StartOrchestration(start)).await.expect("it starts");
        let execution = execution.clone();
        let end = if instance == "stuck" {
            Request::MarkStuck(MarkStuck {
                instance,
                execution,
                activity: None,
                reason: "no worker".to_owned(),
            })
        } else {
            let epoch = hub.query(id.partition(hub.partitions()), query::Meta).await.expect("it leads").epoch;
            let failure_details = Some(FailureDetails::new(MARKER, MARKER.to_owned()));
            let end =
                CompleteOrchestration { orchestration_status: 3, failure_details, ..Default::default() };
            Request::CompleteOrchestrationTurn(CompleteOrchestrationTurn {
                instance,
                execution,
                epoch: TokenEpoch { lineage: epoch.lineage.0, lease: epoch.lease.0, term: epoch.term },
                turn: 1,
                delivered: 1,
                custom_status: marked(),
                actions: vec![Action { id: 1, kind: Some(ActionKind::CompleteOrchestration(end)) }],
                ..CompleteOrchestrationTurn::default()
            })
        };
        let reply = hub.submit(&id, end).await.expect("it is applied");
        assert_eq!(reply, engine::partition::effect::Reply::Done);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_route_or_call_shows_a_monitor_a_payload_a_tag_or_a_failure() {
    let guarded = Guarded::start().await;
    plant(&guarded.server.node.hubs().get_or_create(OWN).await.expect("a hub")).await;
    guarded.add_credential("prometheus", Role::Monitor, &[]).await;
    guarded.add_credential("support", Role::Viewer, &[]).await;
    let (grpc, mut http) = (guarded.grpc().await, guarded.http().await);
    for rpc in Rpc::ALL {
        let status = call(&grpc, *rpc, Some("prometheus"), OWN).await.expect_err("it is denied");
        assert_eq!(status.code(), Code::PermissionDenied, "{rpc:?}");
    }
    let mut shown = async |token| {
        let mut routes = Vec::new();
        for (method, path, _) in PERMITS.iter().filter(|it| token == "prometheus" || it.1.ends_with("/{id}"))
        {
            for id in ["failed", "stuck"] {
                let answer = submit(&mut http, (method, &path.replace("{id}", id)), Some(token), OWN).await;
                routes.extend(String::from_utf8_lossy(answer.body()).contains(MARKER).then_some(*path));
            }
        }
        routes
    };
    assert_eq!(shown("prometheus").await, [""; 0]);
    assert!(!shown("support").await.is_empty(), "a viewer sees the marker");
    guarded.server.stop().await.expect("an orderly stop");
}
