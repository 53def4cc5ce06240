//! Tests SDK worker behaviour that the black-box tests cannot reproduce exactly: chunked responses, history streaming,
//! sessions and responses without tokens. The tests send the messages that an SDK would send.

use engine::partition::command::{Command, Rewind};

use super::*;

/// One chunk of a turn's response, as Java and .NET send it.
#[expect(deprecated, reason = "the fields are marked so, and in use")]
fn part(token: &str, index: i32, is_partial: bool) -> proto::OrchestratorResponse {
    let kind = task(&format!("part {index}"));
    proto::OrchestratorResponse {
        actions: vec![proto::OrchestratorAction { id: index, orchestrator_action_type: Some(kind) }],
        completion_token: token.into(),
        is_partial,
        chunk_index: Some(index),
        num_events_processed: (index > 0).then_some(0),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_chunked_response_restarts_from_the_first_chunk() {
    let bench = Bench::new().await;
    let mut breaking = bench.worker(everything()).await;
    bench.start("a", "hello").await;
    let (_, token) = breaking.turn().await;
    for index in 0..2 {
        breaking.client.complete_orchestrator_task(part(&token, index, true)).await.expect("kept");
    }
    drop(breaking);
    let mut worker = bench.worker(everything()).await;
    let (turn, token) = worker.turn().await;
    assert_eq!(turn.new_events.len(), 2);
    // Chunks from before the interruption are discarded.
    let skipping = worker.client.complete_orchestrator_task(part(&token, 2, false)).await;
    assert_eq!(skipping.expect_err("parts are missing").code(), Code::InvalidArgument);
    let (_, token) = worker.turn().await;
    for (index, is_partial) in [(0, true), (1, true), (1, true), (2, false)] {
        worker.client.complete_orchestrator_task(part(&token, index, is_partial)).await.expect("taken");
    }
    let mut names = Vec::new();
    for _ in 0..3 {
        names.push(worker.activity().await.0.name);
    }
    names.sort();
    assert_eq!(names, ["part 0", "part 1", "part 2"]);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn capable_worker_streams_a_long_history() {
    let bench = Bench::new().await;
    let streaming = proto::GetWorkItemsRequest {
        capabilities: vec![proto::WorkerCapability::HistoryStreaming as i32],
        ..Default::default()
    };
    let mut worker = bench.worker(streaming).await;
    bench.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![task("one"), task("two"), task("three")]).await.expect("accepted");
    for _ in 0..3 {
        let (_, token) = worker.activity().await;
        worker.answer_activity(&token, &"x".repeat(600 << 10)).await.expect("accepted");
    }
    let mut taken = 0;
    let (turn, token) = loop {
        let (turn, token) = worker.turn().await;
        taken += turn.new_events.len() - 1;
        if taken == 3 && turn.requires_history_streaming {
            break (turn, token);
        }
        worker.answer(&token, vec![]).await.expect("accepted");
        if taken == 3 {
            let raise =
                proto::RaiseEventRequest { instance_id: "a".into(), name: "go".into(), ..Default::default() };
            worker.client.raise_event(raise).await.expect("accepted");
            taken = 2;
        }
    };
    assert!(turn.past_events.is_empty());
    let request = proto::StreamInstanceHistoryRequest {
        instance_id: "a".into(),
        execution_id: turn.execution_id.clone(),
        for_work_item_processing: true,
    };
    let mut chunks = worker.client.stream_instance_history(request).await.expect("a stream").into_inner();
    let mut events = Vec::new();
    while let Some(chunk) = chunks.message().await.expect("the stream is open") {
        events.extend(chunk.events);
    }
    let completed = |event: &&proto::HistoryEvent| {
        matches!(event.event_type, Some(proto::history_event::EventType::TaskCompleted(_)))
    };
    assert!(events.iter().filter(completed).count() >= 2, "{} events", events.len());
    worker.answer(&token, vec![done("1")]).await.expect("accepted");
    assert_eq!(bench.wait("a").await.output.as_deref(), Some("1"));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_that_lost_the_history_receives_all_of_it() {
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    bench.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![task("one")]).await.expect("accepted");
    let (_, token) = worker.activity().await;
    worker.answer_activity(&token, "1").await.expect("accepted");
    let (first, token) = worker.turn().await;
    let without =
        proto::OrchestratorResponse { completion_token: token, requires_history: true, ..Default::default() };
    worker.client.complete_orchestrator_task(without).await.expect("heard");
    let (again, token) = worker.turn().await;
    assert_eq!(again.past_events, first.past_events);
    worker.answer(&token, vec![done("1")]).await.expect("accepted");
    bench.wait("a").await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_without_a_token_is_rejected_and_the_turn_redelivered() {
    let bench = Bench::new().await;
    let mut old = bench.worker(everything()).await;
    bench.start("a", "hello").await;
    old.turn().await;
    let mut other = bench.worker(everything()).await;
    let answer = proto::OrchestratorResponse { instance_id: "a".into(), ..Default::default() };
    let refused = Bench::refusal(old.client.complete_orchestrator_task(answer)).await;
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(refused.message().contains("the completion token is missing"), "{}", refused.message());
    assert_eq!(refused.metadata().get(status::CODE).map(|code| code.as_bytes()), Some(&b"OL-3002"[..]));
    let (_, token) = other.turn().await;
    other.answer(&token, vec![done("1")]).await.expect("accepted");
    bench.wait("a").await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_version_is_reported_and_redelivered_with_backoff() {
    let bench = Bench::new().await;
    let mut old = bench.worker(everything()).await;
    bench.start("a", "hello").await;
    for _ in 0..3 {
        let (_, token) = old.turn().await;
        let back = proto::AbandonOrchestrationTaskRequest { completion_token: token };
        old.client.abandon_task_orchestrator_work_item(back).await.expect("taken back");
    }
    let hub = bench.node.hubs().get_or_create("default").await.expect("the hub");
    let abandoned = hub.dispatch().abandoned_items(3);
    assert_eq!((abandoned.len(), abandoned[0].most), (1, 3));
    drop(old);
    let mut new = bench.worker(everything()).await;
    let (_, token) = new.turn().await;
    new.answer(&token, vec![done("1")]).await.expect("accepted");
    bench.wait("a").await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unregistered_task_goes_to_another_worker() {
    let bench = Bench::new().await;
    let mut other = bench.worker(everything()).await;
    bench.start("a", "hello").await;
    let lacks = |error_type: &str, message: &str| proto::TaskFailureDetails {
        error_type: error_type.into(),
        error_message: message.into(),
        ..Default::default()
    };
    let (_, token) = other.turn().await;
    let text = "A 'hello' orchestrator was not registered.";
    let failed = Asked::CompleteOrchestration(proto::CompleteOrchestrationAction {
        orchestration_status: Shown::Failed as i32,
        failure_details: Some(lacks("durabletask.worker.OrchestratorNotRegisteredError", text)),
        ..Default::default()
    });
    other.answer(&token, vec![failed]).await.expect("heard");
    let hub = bench.node.hubs().get_or_create("default").await.expect("the hub");
    assert!(hub.dispatch().queues().iter().any(|queue| !queue.taken && queue.name == "hello"));

    let mut own = bench.worker(everything()).await;
    let (_, token) = own.turn().await;
    own.answer(&token, vec![task("pay"), task("pay")]).await.expect("accepted");
    let (_, token) = other.activity().await;
    let failure_details = Some(lacks("ActivityTaskNotFound", "No activity task named 'pay' was found."));
    let failed = proto::ActivityResponse { failure_details, completion_token: token, ..Default::default() };
    other.client.complete_activity_task(failed).await.expect("heard");
    for _ in 0..2 {
        let (_, token) = own.activity().await;
        own.answer_activity(&token, "1").await.expect("accepted");
    }
    let (_, token) = own.turn().await;
    own.answer(&token, vec![done("1")]).await.expect("accepted");
    assert_eq!(bench.wait("a").await.output.as_deref(), Some("1"));
    bench.stop().await;
}

#[expect(deprecated, reason = "the old form of the span's id is passed through too")]
fn trace(n: u8) -> proto::TraceContext {
    proto::TraceContext {
        trace_parent: format!("00-{n:032x}-{n:016x}-01"),
        span_id: format!("{n:016x}"),
        trace_state: Some(format!("vendor=ü{n}")),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trace_contexts_and_spans_round_trip() {
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    let start = proto::CreateInstanceRequest {
        instance_id: "a".into(),
        name: "hello".into(),
        parent_trace_context: Some(trace(1)),
        ..Default::default()
    };
    bench.client.clone().start_instance(start).await.expect("it starts");
    let (turn, token) = worker.turn().await;
    let started = turn.new_events.iter().find_map(|event| match &event.event_type {
        Some(proto::history_event::EventType::ExecutionStarted(started)) => Some(started),
        _ => None,
    });
    assert_eq!(started.and_then(|started| started.parent_trace_context.clone()), Some(trace(1)));
    let span = proto::OrchestrationTraceContext {
        span_id: Some("span".into()),
        span_start_time: Some(prost_types::Timestamp { seconds: 5, nanos: 6 }),
    };
    let kind = Asked::ScheduleTask(proto::ScheduleTaskAction {
        name: "one".into(),
        parent_trace_context: Some(trace(2)),
        tags: [("k".to_owned(), "v".to_owned())].into(),
        ..Default::default()
    });
    let answer = proto::OrchestratorResponse {
        actions: vec![proto::OrchestratorAction { id: 0, orchestrator_action_type: Some(kind) }],
        completion_token: token,
        orchestration_trace_context: Some(span.clone()),
        ..Default::default()
    };
    worker.client.complete_orchestrator_task(answer).await.expect("accepted");
    let (activity, token) = worker.activity().await;
    assert_eq!((activity.parent_trace_context, activity.task_id), (Some(trace(2)), 0));
    assert_eq!(activity.tags["k"], "v");
    worker.answer_activity(&token, "1").await.expect("accepted");
    let (turn, token) = worker.turn().await;
    assert_eq!(turn.orchestration_trace_context, Some(span));
    assert!(turn.entity_parameters.is_some());
    worker.answer(&token, vec![done("1")]).await.expect("accepted");
    bench.stop().await;
}

/// Connects a worker that requests the given entity batch form.
async fn asking_for(bench: &Bench, form: &str, agent: &str) -> Result<Worker, Status> {
    let mut request = Request::new(everything());
    request.metadata_mut().insert("outlast-entity-request", form.parse().expect("a header"));
    request.metadata_mut().insert("user-agent", agent.parse().expect("a header"));
    let items = bench.client.clone().get_work_items(request).await?.into_inner();
    Ok(Worker { client: bench.client.clone(), items })
}

async fn signal(bench: &Bench, parent_trace_context: Option<proto::TraceContext>) {
    let signal = proto::SignalEntityRequest {
        instance_id: "@counter@a".into(),
        name: "add".into(),
        input: Some("5".into()),
        parent_trace_context,
        ..Default::default()
    };
    bench.client.clone().signal_entity(signal).await.expect("accepted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trace_contexts_of_signals_reach_a_worker_that_asks_for_the_older_form() {
    let bench = Bench::new().await;
    let too_long = proto::TraceContext { trace_state: Some("x".repeat(1 << 20)), ..trace(2) };
    for context in [Some(trace(1)), None, Some(too_long)] {
        signal(&bench, context).await;
    }
    let mut worker = asking_for(&bench, "v1", "any").await.expect("a stream");
    let (work, completion_token) = worker.next().await;
    let Work::EntityRequest(batch) = work else { panic!("not the older form: {work:?}") };
    assert_eq!((batch.instance_id.as_str(), batch.entity_state.as_deref()), ("@counter@a", None));
    let contexts: Vec<_> = batch.operations.iter().map(|it| it.trace_context.clone()).collect();
    assert_eq!(contexts, [Some(trace(1)), None, None]);
    let first = &batch.operations[0];
    assert_eq!(
        (first.operation.as_str(), first.input.as_deref(), first.request_id.len()),
        ("add", Some("5"), 32)
    );

    let again = proto::operation_action::OperationActionType::SendSignal(proto::SendSignalAction {
        instance_id: "@counter@a".into(),
        name: "add".into(),
        parent_trace_context: Some(trace(3)),
        ..Default::default()
    });
    let success = proto::operation_result::ResultType::Success(proto::OperationResultSuccess::default());
    let answer = proto::EntityBatchResult {
        results: vec![proto::OperationResult { result_type: Some(success) }; 3],
        actions: vec![proto::OperationAction { id: 0, operation_action_type: Some(again) }],
        entity_state: Some(String::new()),
        completion_token,
        ..Default::default()
    };
    worker.client.complete_entity_task(answer).await.expect("accepted");
    let (work, _) = worker.next().await;
    let Work::EntityRequest(batch) = work else { panic!("not the older form: {work:?}") };
    assert_eq!(batch.entity_state.as_deref(), Some(""), "empty is not absent");
    assert_eq!(batch.operations[0].trace_context, Some(trace(3)));
    bench.start("a", "hello").await;
    assert_eq!(worker.turn().await.0.instance_id, "a", "other work comes as it is");
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dotnet_worker_never_gets_the_older_form_and_unknown_forms_are_rejected() {
    let bench = Bench::new().await;
    let refused = asking_for(&bench, "v3", "any").await.err().map(|status| status.code());
    assert_eq!(refused, Some(Code::InvalidArgument));
    signal(&bench, Some(trace(1))).await;
    let mut worker = asking_for(&bench, "v1", "grpc-dotnet/2.67.0").await.expect("a stream");
    let (work, _) = worker.next().await;
    assert!(matches!(work, Work::EntityRequestV2(_)), "{work:?}");
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rewound_instance_hands_its_workers_the_safe_events_only() {
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    bench.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![task("one")]).await.expect("accepted");
    let (_, token) = worker.activity().await;
    let failure_details = Some(proto::TaskFailureDetails { error_type: "E".into(), ..Default::default() });
    let failed = proto::ActivityResponse {
        failure_details: failure_details.clone(),
        completion_token: token,
        ..Default::default()
    };
    worker.client.complete_activity_task(failed).await.expect("accepted");
    let (_, token) = worker.turn().await;
    let fail = Asked::CompleteOrchestration(proto::CompleteOrchestrationAction {
        orchestration_status: Shown::Failed as i32,
        failure_details,
        ..Default::default()
    });
    worker.answer(&token, vec![fail]).await.expect("accepted");
    assert_eq!(bench.wait("a").await.orchestration_status, Shown::Failed as i32);
    let hub = bench.node.hubs().get_or_create("default").await.expect("the hub");
    let id = engine::id::InstanceId::parse("a").expect("an id");
    let rewind = Rewind { instance: "a".into(), ..Rewind::default() };
    hub.submit(&id, Command::Rewind(rewind)).await.expect("an answer");
    let (turn, token) = worker.turn().await;
    use proto::history_event::EventType;
    let kinds: Vec<bool> = turn
        .past_events
        .iter()
        .chain(&turn.new_events)
        .map(|event| {
            matches!(
                event.event_type,
                Some(EventType::OrchestratorStarted(_) | EventType::ExecutionStarted(_))
            )
        })
        .collect();
    assert_eq!(kinds, [true; 3]);
    worker.answer(&token, vec![task("one")]).await.expect("accepted");
    let (_, token) = worker.activity().await;
    worker.answer_activity(&token, "1").await.expect("accepted");
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![done("1")]).await.expect("accepted");
    assert_eq!(bench.wait("a").await.output.as_deref(), Some("1"));
    bench.stop().await;
}

fn by_java<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("user-agent", "grpc-java-netty/1.59.0".parse().expect("a header"));
    request
}

/// Opens a stream like the published Java SDK, which echoes only an item's instance id.
async fn in_java(bench: &Bench) -> Worker {
    let items =
        bench.client.clone().get_work_items(by_java(everything())).await.expect("a stream").into_inner();
    Worker { client: bench.client.clone(), items }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn java_worker_identifies_a_delivery_by_the_echoed_instance_id() {
    let bench = Bench::new().await;
    let mut java = in_java(&bench).await;
    bench.start("a", "hello").await;
    let (turn, _) = java.turn().await;
    let action = |kind| proto::OrchestratorAction { id: 0, orchestrator_action_type: Some(kind) };
    let response = |instance_id: &str, kind| {
        by_java(proto::OrchestratorResponse {
            instance_id: instance_id.into(),
            actions: vec![action(kind)],
            custom_status: Some(String::new()),
            ..Default::default()
        })
    };
    java.client.complete_orchestrator_task(response(&turn.instance_id, task("one"))).await.expect("taken");
    let (activity, _) = java.activity().await;
    let instance_id = activity.orchestration_instance.expect("an instance").instance_id;
    let answer = proto::ActivityResponse { instance_id, result: Some("1".into()), ..Default::default() };
    java.client.complete_activity_task(by_java(answer.clone())).await.expect("taken");
    let (second, _) = java.turn().await;
    // Rejections are not reported: the SDK would stop reading its stream without closing it.
    java.client.complete_orchestrator_task(response(&turn.instance_id, done("0"))).await.expect("heard");
    java.client.complete_orchestrator_task(response(&second.instance_id, done("1"))).await.expect("taken");
    assert_eq!(bench.wait("a").await.output.as_deref(), Some("1"), "the first answer was to an earlier turn");
    java.client.complete_activity_task(by_java(answer)).await.expect("heard");
    bench.stop().await;
}
