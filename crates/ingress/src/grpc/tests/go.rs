//! Tests that responses without completion tokens still identify their work item.
//!
//! Only messages are imitated, as Microsoft's Go SDK sends them; the SDK itself runs in the black-box tests.

use super::*;

/// Connects a worker like that SDK.
async fn unaware(bench: &Bench) -> Worker {
    let mut request = Request::new(everything());
    request.metadata_mut().insert("user-agent", "grpc-go/1.56.3".parse().expect("a header"));
    let items = bench.client.clone().get_work_items(request).await.expect("a stream").into_inner();
    Worker { client: bench.client.clone(), items }
}

/// That SDK's response to a turn: it echoes a termination's text and has no token field.
fn answer(turn: &proto::OrchestratorRequest, mut kinds: Vec<Asked>) -> proto::OrchestratorResponse {
    use proto::history_event::EventType;
    for event in turn.past_events.iter().chain(&turn.new_events) {
        if let Some(EventType::ExecutionTerminated(terminated)) = &event.event_type {
            kinds.push(Asked::CompleteOrchestration(proto::CompleteOrchestrationAction {
                orchestration_status: Shown::Terminated as i32,
                result: terminated.input.clone(),
                ..Default::default()
            }));
        }
    }
    let action = |(id, kinds)| proto::OrchestratorAction { id, orchestrator_action_type: Some(kinds) };
    let mut actions: Vec<_> = (0..).zip(kinds).map(action).collect();
    // That SDK's actions come in any order.
    actions.reverse();
    proto::OrchestratorResponse { instance_id: turn.instance_id.clone(), actions, ..Default::default() }
}

fn result(activity: &proto::ActivityRequest, result: &str) -> proto::ActivityResponse {
    let instance = activity.orchestration_instance.as_ref().expect("it names one");
    proto::ActivityResponse {
        instance_id: instance.instance_id.clone(),
        task_id: activity.task_id,
        result: Some(result.into()),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokenless_response_identifies_its_work_item() {
    let bench = Bench::new().await;
    let mut go = unaware(&bench).await;
    bench.start("a", "hello").await;
    let (turn, _) = go.turn().await;
    assert_eq!(turn.instance_id, "a", "orchestrations see it");
    go.client.complete_orchestrator_task(answer(&turn, vec![task("pay")])).await.expect("taken");
    let (activity, _) = go.activity().await;
    go.client.complete_activity_task(result(&activity, "7")).await.expect("taken");
    let (turn, _) = go.turn().await;
    assert_eq!((turn.past_events.len(), turn.new_events.len()), (3, 3), "one is the server's own");
    go.client.complete_orchestrator_task(answer(&turn, vec![done("7")])).await.expect("taken");
    let state = bench.wait("a").await;
    assert_eq!((state.orchestration_status, state.output.as_deref()), (Shown::Completed as i32, Some("7")));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requested_termination_is_distinguished_from_the_synthetic_one() {
    let bench = Bench::new().await;
    let mut go = unaware(&bench).await;
    bench.start("a", "hello").await;
    let (turn, _) = go.turn().await;
    go.client.complete_orchestrator_task(answer(&turn, vec![])).await.expect("taken");
    let terminate = proto::TerminateRequest {
        instance_id: "a".into(),
        output: Some("\"enough\"".into()),
        ..Default::default()
    };
    go.client.terminate_instance(terminate).await.expect("taken");
    let (turn, _) = go.turn().await;
    go.client.complete_orchestrator_task(answer(&turn, vec![])).await.expect("taken");
    let state = bench.wait("a").await;
    let wanted = (Shown::Terminated as i32, Some("\"enough\""));
    assert_eq!((state.orchestration_status, state.output.as_deref()), wanted);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokenless_response_applies_to_its_own_delivery() {
    let bench = Bench::new().await;
    let mut go = unaware(&bench).await;
    bench.start("a", "hello").await;
    let (first, _) = go.turn().await;
    // Only the stream is lost. The worker continues the turn, which is also redelivered with one more event.
    go.items = unaware(&bench).await.items;
    let event = proto::RaiseEventRequest { instance_id: "a".into(), name: "go".into(), ..Default::default() };
    go.client.raise_event(event).await.expect("kept");
    let (second, _) = go.turn().await;
    go.client.complete_orchestrator_task(answer(&first, vec![task("pay")])).await.expect("taken");
    let late = go.client.complete_orchestrator_task(answer(&second, vec![done("1")])).await;
    assert_eq!(late.expect_err("another answer has counted").code(), Code::NotFound);
    // The accepted response did not cover the event, so it is redelivered.
    let mut seen = false;
    while !seen {
        match go.next().await.0 {
            Work::OrchestratorRequest(turn) => {
                use proto::history_event::EventType::EventRaised;
                seen = turn.new_events.iter().any(|event| matches!(event.event_type, Some(EventRaised(_))));
                go.client.complete_orchestrator_task(answer(&turn, vec![done("2")])).await.expect("taken");
            }
            other => assert!(matches!(other, Work::ActivityRequest(_)), "{other:?}"),
        }
    }
    assert_eq!(bench.wait("a").await.output.as_deref(), Some("2"));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_without_an_echo_is_rejected_and_its_failure_reported() {
    let bench = Bench::new().await;
    let mut go = unaware(&bench).await;
    bench.start("a", "hello").await;
    let (turn, _) = go.turn().await;
    let failed = Asked::CompleteOrchestration(proto::CompleteOrchestrationAction {
        orchestration_status: Shown::Failed as i32,
        failure_details: Some(proto::TaskFailureDetails {
            error_message: "a previous execution called".into(),
            ..Default::default()
        }),
        ..Default::default()
    });
    let nothing = proto::OrchestratorRequest { instance_id: turn.instance_id, ..Default::default() };
    let refused = Bench::refusal(go.client.complete_orchestrator_task(answer(&nothing, vec![failed]))).await;
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(
        refused.message().ends_with("The worker reported: a previous execution called"),
        "{}",
        refused.message()
    );
    let (turn, _) = go.turn().await;
    go.client.complete_orchestrator_task(answer(&turn, vec![done("1")])).await.expect("taken");
    bench.wait("a").await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_unsupported_by_a_tokenless_worker_is_redelivered() {
    let bench = Bench::new().await;
    let mut go = unaware(&bench).await;
    bench.start("a", "hello").await;
    let (turn, _) = go.turn().await;
    let lacks = Asked::CompleteOrchestration(proto::CompleteOrchestrationAction {
        orchestration_status: Shown::Failed as i32,
        failure_details: Some(proto::TaskFailureDetails {
            error_type: "*errors.errorString".into(),
            error_message: "orchestrator named 'hello' is not registered".into(),
            ..Default::default()
        }),
        ..Default::default()
    });
    // The SDK reads no events after the start, so it echoes nothing.
    let nothing = proto::OrchestratorRequest { instance_id: turn.instance_id, ..Default::default() };
    go.client.complete_orchestrator_task(answer(&nothing, vec![lacks])).await.expect("heard");
    let signal = proto::SignalEntityRequest {
        instance_id: "@counter@a".into(),
        name: "add".into(),
        request_id: "1".into(),
        ..Default::default()
    };
    go.client.signal_entity(signal).await.expect("kept");
    let hub = bench.node.hubs().get_or_create("default").await.expect("the hub");
    let lacked = || hub.dispatch().queues().iter().filter(|queue| !queue.taken).count();
    while lacked() < 2 {
        tokio::select! {
            biased;
            item = go.next() => panic!("handed out again: {item:?}"),
            () = tokio::task::yield_now() => {}
        }
    }
    let mut python = bench.worker(everything()).await;
    let kinds = [python.next().await.0, python.next().await.0];
    assert!(kinds.iter().any(|work| matches!(work, Work::OrchestratorRequest(_))), "{kinds:?}");
    assert!(kinds.iter().any(|work| matches!(work, Work::EntityRequestV2(_))), "{kinds:?}");
    drop((go, python, hub));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reuse_policy_replaces_from_version_1_and_refuses_before() {
    let bench = Bench::new().await;
    for (id, version, is_replaced) in
        [("early", None, false), ("current", Some("durabletask-go/v1.0.0"), true)]
    {
        bench.start(id, "hello").await;
        let replaceable_status = vec![Shown::Pending as i32, Shown::Terminated as i32];
        let mut request = Request::new(proto::CreateInstanceRequest {
            instance_id: id.into(),
            name: "hello".into(),
            orchestration_id_reuse_policy: Some(proto::OrchestrationIdReusePolicy {
                replaceable_status,
                action: 0,
            }),
            ..Default::default()
        });
        request.metadata_mut().insert("user-agent", "grpc-go/1.79.0".parse().expect("a header"));
        if let Some(version) = version {
            request.metadata_mut().insert("x-user-agent", version.parse().expect("a header"));
        }
        assert_eq!(bench.client.clone().start_instance(request).await.is_ok(), is_replaced, "{id}");
    }
    bench.stop().await;
}
