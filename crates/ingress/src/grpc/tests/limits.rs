//! Tests the boundaries of limits, and unusual but valid input.
//!
//! Field limits are tested in `check`, and turn limits in `workers::turn`.

use engine::limits::{INSTANCE_ID_CHARS_MAX, NAME_BYTES_MAX, TAGS_MAX, VALUE_BYTES_MAX};
use outlast_proto::codec::Codec;

use super::*;

fn start(id: &str) -> proto::CreateInstanceRequest {
    proto::CreateInstanceRequest { instance_id: id.into(), name: "n".into(), ..Default::default() }
}

pub(super) fn code_of(refused: &Status) -> &str {
    refused.metadata().get(status::CODE).and_then(|code| code.to_str().ok()).unwrap_or("none")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_limit_accepts_its_maximum_and_rejects_more_with_a_code() {
    let bench = Bench::new().await;
    let mut client = bench.client.clone();
    let sized = |part: &str, over: usize| {
        let text = |max: usize| Some("x".repeat(max + over));
        let mut request = start(&format!("{part}-{over}"));
        match part {
            "id" => request.instance_id = "ü".repeat(INSTANCE_ID_CHARS_MAX + over),
            "name" => request.name = "x".repeat(NAME_BYTES_MAX + over),
            "version" => request.version = text(NAME_BYTES_MAX),
            "input" => request.input = text(VALUE_BYTES_MAX),
            _ => request.tags = (0..TAGS_MAX + over).map(|n| (n.to_string(), String::new())).collect(),
        }
        request
    };
    for (part, code) in [
        ("id", "OL-2012"),
        ("name", "OL-2014"),
        ("version", "OL-2014"),
        ("input", "OL-2020"),
        ("tags", "OL-2015"),
    ] {
        client.start_instance(sized(part, 0)).await.unwrap_or_else(|error| panic!("{part}: {error}"));
        let refused = Bench::refusal(client.start_instance(sized(part, 1))).await;
        assert_eq!((refused.code(), code_of(&refused)), (Code::InvalidArgument, code), "{part}");
    }
    let whole = bench.get("input-0").await.and_then(|state| state.input).map(|input| input.len());
    assert_eq!(whole, Some(VALUE_BYTES_MAX));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_and_absent_values_stay_distinct() {
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    let mut client = bench.client.clone();
    for (id, text) in [("unset", None), ("empty", Some(String::new()))] {
        let request =
            proto::CreateInstanceRequest { input: text.clone(), version: text.clone(), ..start(id) };
        client.start_instance(request).await.expect("it starts");
        let (_, token) = worker.turn().await;
        let kind = proto::ScheduleTaskAction { name: "t".into(), input: text.clone(), ..Default::default() };
        worker.answer(&token, vec![Asked::ScheduleTask(kind)]).await.expect("accepted");
        let (activity, token) = worker.activity().await;
        assert_eq!(activity.input, text);
        let result =
            proto::ActivityResponse { result: text.clone(), completion_token: token, ..Default::default() };
        worker.client.complete_activity_task(result).await.expect("accepted");
        let (turn, token) = worker.turn().await;
        let completed = turn.new_events.iter().find_map(|event| match &event.event_type {
            Some(proto::history_event::EventType::TaskCompleted(completed)) => Some(completed.result.clone()),
            _ => None,
        });
        assert_eq!(completed, Some(text.clone()));
        let end = proto::CompleteOrchestrationAction {
            orchestration_status: Shown::Completed as i32,
            result: text.clone(),
            ..Default::default()
        };
        worker.answer(&token, vec![Asked::CompleteOrchestration(end)]).await.expect("accepted");
        let state = bench.wait(id).await;
        assert_eq!((&state.input, &state.version, &state.output), (&text, &text, &text), "{id}");
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failure_keeps_its_causes_and_properties() {
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    bench.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![task("one")]).await.expect("accepted");
    let (_, token) = worker.activity().await;
    let value = |kind| prost_types::Value { kind: Some(kind) };
    let list = prost_types::ListValue {
        values: vec![
            value(prost_types::value::Kind::NumberValue(2.5)),
            value(prost_types::value::Kind::BoolValue(true)),
            value(prost_types::value::Kind::NullValue(0)),
        ],
    };
    let failure = |depth: u32, inner: Option<proto::TaskFailureDetails>| proto::TaskFailureDetails {
        error_type: format!("E{depth}"),
        error_message: "ü".into(),
        stack_trace: Some(String::new()),
        inner_failure: inner.map(Box::new),
        is_non_retriable: depth == 1,
        properties: [("list".to_owned(), value(prost_types::value::Kind::ListValue(list.clone())))].into(),
    };
    let nested = (0..20).fold(None, |inner, depth| Some(failure(depth, inner)));
    let answer = proto::ActivityResponse {
        failure_details: nested.clone(),
        completion_token: token,
        ..Default::default()
    };
    worker.client.complete_activity_task(answer).await.expect("accepted");
    let (turn, token) = worker.turn().await;
    let failed = turn.new_events.iter().find_map(|event| match &event.event_type {
        Some(proto::history_event::EventType::TaskFailed(failed)) => failed.failure_details.clone(),
        _ => None,
    });
    assert_eq!(failed, nested);
    let end = proto::CompleteOrchestrationAction {
        orchestration_status: Shown::Failed as i32,
        failure_details: nested.clone(),
        ..Default::default()
    };
    worker.answer(&token, vec![Asked::CompleteOrchestration(end)]).await.expect("accepted");
    assert_eq!(bench.wait("a").await.failure_details, nested);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ids_of_actions_may_be_anything_and_may_repeat() {
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    bench.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    let ids = [i32::MIN, -1, 0, 7, 7, i32::MAX];
    let action = |id: i32| proto::OrchestratorAction { id, orchestrator_action_type: Some(task("t")) };
    let answer = proto::OrchestratorResponse {
        actions: ids.into_iter().map(action).collect(),
        completion_token: token,
        ..Default::default()
    };
    worker.client.complete_orchestrator_task(answer).await.expect("accepted");
    let (mut seen, mut delivered) = (Vec::new(), 0);
    for _ in ids {
        let (activity, token) = loop {
            match worker.next().await {
                (Work::ActivityRequest(activity), token) => break (activity, token),
                (Work::OrchestratorRequest(turn), token) => {
                    delivered += turn.new_events.len() - 1;
                    worker.answer(&token, vec![]).await.expect("accepted");
                }
                (other, _) => panic!("not asked for: {other:?}"),
            }
        };
        seen.push(activity.task_id);
        worker.answer_activity(&token, "1").await.expect("accepted");
    }
    seen.sort_unstable();
    assert_eq!(seen, ids);
    while delivered < ids.len() {
        let (turn, token) = worker.turn().await;
        delivered += turn.new_events.len() - 1;
        let kinds = if delivered == ids.len() { vec![done("1")] } else { vec![] };
        worker.answer(&token, kinds).await.expect("accepted");
    }
    assert_eq!(bench.wait("a").await.output.as_deref(), Some("1"));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_without_an_id_gives_the_same_instance_to_the_same_idempotency_key() {
    let bench = Bench::new().await;
    let mut client = bench.client.clone();
    let keyed = |key: &str| {
        let mut request = Request::new(start(""));
        request.metadata_mut().insert("idempotency-key", key.parse().expect("a header"));
        request
    };
    let first = client.start_instance(keyed("k1")).await.expect("it starts").into_inner();
    let again = client.start_instance(keyed("k1")).await.expect("the same answer").into_inner();
    let other = client.start_instance(keyed("k2")).await.expect("it starts").into_inner();
    assert_eq!(first, again);
    assert_ne!(first, other);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idempotency_key_is_scoped_to_method_and_instance() {
    fn keyed<T>(message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("idempotency-key", "order-17".parse().expect("a header"));
        request
    }
    let bench = Bench::new().await;
    let mut client = bench.client.clone();
    for id in ["a", "b", "c", "d"] {
        client.start_instance(keyed(start(id))).await.expect("it starts");
        assert!(bench.get(id).await.is_some(), "{id} is there");
    }
    let shown = async || bench.get("a").await.expect("it exists").orchestration_status();
    let suspend = proto::SuspendRequest { instance_id: "a".into(), reason: None };
    client.suspend_instance(keyed(suspend)).await.expect("it is held");
    assert_eq!(shown().await, proto::OrchestrationStatus::Suspended);
    let resume = proto::ResumeRequest { instance_id: "a".into(), reason: None };
    client.resume_instance(keyed(resume)).await.expect("it continues");
    assert_eq!(shown().await, proto::OrchestrationStatus::Pending);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_event_with_the_key_of_an_earlier_one_is_refused() {
    let bench = Bench::new().await;
    bench.client.clone().start_instance(start("a")).await.expect("it starts");
    let raise = async |key: &str, name: &str, input: String| {
        let event =
            proto::RaiseEventRequest { instance_id: "a".into(), name: name.into(), input: Some(input) };
        let mut request = Request::new(event);
        request.metadata_mut().insert("idempotency-key", key.parse().expect("a header"));
        bench.client.clone().raise_event(request).await.map_or_else(|status| status.code(), |_| Code::Ok)
    };
    for (key, digits) in [("small", 1), ("held-apart", 1 << 20)] {
        assert_eq!(raise(key, "paid", "1".repeat(digits)).await, Code::Ok);
        assert_eq!(raise(key, "shipped", "1".repeat(digits)).await, Code::InvalidArgument);
        assert_eq!(raise(key, "paid", "2".repeat(digits)).await, Code::InvalidArgument);
        assert_eq!(raise(key, "paid", "1".repeat(digits)).await, Code::Ok, "a repeat");
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purge_stops_at_its_timeout_and_continues_when_repeated() {
    let bench = Bench::new().await;
    let mut client = bench.client.clone();
    for number in 0..150 {
        let id = format!("a{number}");
        bench.start(&id, "n").await;
        let end = proto::TerminateRequest { instance_id: id, ..Default::default() };
        client.terminate_instance(end).await.expect("it ends");
    }
    bench.start("stays", "n").await;
    let mut counts = Vec::new();
    loop {
        let filter = proto::PurgeInstanceFilter {
            runtime_status: vec![Shown::Terminated as i32],
            timeout: Some(prost_types::Duration { seconds: 0, nanos: 1 }),
            ..Default::default()
        };
        let request = proto::PurgeInstancesRequest {
            request: Some(proto::purge_instances_request::Request::PurgeInstanceFilter(filter)),
            ..Default::default()
        };
        let purged = client.purge_instances(request).await.expect("an answer").into_inner();
        counts.push(purged.deleted_instance_count);
        if purged.is_complete == Some(true) {
            break;
        }
    }
    assert_eq!(counts.iter().sum::<i32>(), 150);
    assert!(counts.len() > 2 && counts.iter().all(|count| *count <= 64), "{counts:?}");
    assert!(counts.iter().rev().skip(1).all(|count| *count > 0), "each gets further: {counts:?}");
    assert!(bench.get("stays").await.is_some());
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sparse_matches_are_each_listed_once_across_pages() {
    let bench = Bench::new().await;
    let mut client = bench.client.clone();
    let mut worker = bench.worker(everything()).await;
    for number in 0..40 {
        bench.start(&format!("done-{number:02}"), "n").await;
        let (_, token) = worker.turn().await;
        worker.answer(&token, vec![done("1")]).await.expect("accepted");
    }
    drop(worker);
    for number in 0..7 {
        bench.start(&format!("open-{number}"), "n").await;
    }
    let (mut seen, mut token) = (Vec::new(), None);
    loop {
        let query = proto::InstanceQuery {
            max_instance_count: 3,
            continuation_token: token.take(),
            runtime_status: vec![Shown::Pending as i32, Shown::Failed as i32],
            ..Default::default()
        };
        let page = client.query_instances(proto::QueryInstancesRequest { query: Some(query) }).await;
        let page = page.expect("a page").into_inner();
        seen.extend(page.orchestration_state.into_iter().map(|state| state.instance_id));
        token = page.continuation_token;
        if token.is_none() {
            break;
        }
    }
    seen.sort();
    assert_eq!(seen, (0..7).map(|number| format!("open-{number}")).collect::<Vec<_>>());
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_streams_are_limited_to_ten_thousand() {
    let bench = Bench::new().await;
    let mut streams = tokio::task::JoinSet::new();
    for _ in 0..10_000 {
        let mut items =
            bench.client.clone().get_work_items(everything()).await.expect("a stream").into_inner();
        // The client's HTTP/2 library closes a connection on which many health pings are unread.
        streams.spawn(async move { while let Ok(Some(_)) = items.message().await {} });
    }
    let refused = Bench::refusal(bench.client.clone().get_work_items(everything())).await;
    assert_eq!((refused.code(), code_of(&refused)), (Code::ResourceExhausted, "OL-3011"));
    // The node still serves other calls.
    bench.start("a", "n").await;
    streams.shutdown().await;
    bench.stop().await;
}

/// Begins a call and never sends its message.
async fn half_open(channel: Channel, path: &'static str) -> Status {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.expect("it is connected");
    let codec = Codec::<proto::CreateInstanceRequest, proto::CreateInstanceResponse>::default();
    let path = http::uri::PathAndQuery::from_static(path);
    let never = Request::new(tokio_stream::pending());
    client.client_streaming(never, path, codec).await.expect_err("there is nothing to answer")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_stalled_calls_time_out_without_blocking_others() {
    let options = Options { message_wait: Duration::from_secs(2), ..OPTIONS };
    let bench = Bench::with(peers::gateway::Gateway::alone(""), options).await;
    let mut silent = tokio::task::JoinSet::new();
    for path in ["/TaskHubSidecarService/StartInstance", "/TaskHubSidecarService/GetWorkItems"] {
        (0..5_000).for_each(|_| drop(silent.spawn(half_open(bench.channel.clone(), path))));
    }
    silent.spawn(half_open(bench.channel.clone(), "/grpc.health.v1.Health/Check"));
    bench.start("a", "n").await;
    while let Some(refused) = silent.join_next().await {
        let refused = refused.expect("no panic");
        assert_eq!((refused.code(), code_of(&refused)), (Code::DeadlineExceeded, "OL-2034"));
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_ends_with_its_hub() {
    let bench = Bench::new().await;
    bench.start("a", "n").await;
    let (mut client, mut waits) = (bench.client.clone(), bench.client.clone());
    let get = proto::GetInstanceRequest { instance_id: "a".into(), get_inputs_and_outputs: false };
    let waiting = tokio::spawn(async move { waits.wait_for_instance_completion(get).await });
    let hub = bench.node.hubs().get_or_create("default").await.expect("it is there");
    while hub.watchers().count() == 0 {
        tokio::task::yield_now().await;
    }
    client.delete_task_hub(proto::DeleteTaskHubRequest {}).await.expect("deleted");
    let ended =
        tokio::time::timeout(Duration::from_secs(30), waiting).await.expect("it ends").expect("no panic");
    assert_eq!(ended.expect_err("there is no such hub").code(), Code::NotFound);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_with_too_many_empty_messages_is_not_decoded() {
    let bench = Bench::new().await;
    let list = prost_types::ListValue { values: vec![prost_types::Value::default(); 600_000] };
    let value = prost_types::Value { kind: Some(prost_types::value::Kind::ListValue(list)) };
    let properties = [("a".to_owned(), value)].into();
    let failure_details = Some(proto::TaskFailureDetails { properties, ..Default::default() });
    let answer = proto::ActivityResponse { failure_details, ..Default::default() };
    let mut client = bench.client.clone();
    let refused = Bench::refusal(client.complete_activity_task(answer)).await;
    assert_eq!((refused.code(), code_of(&refused)), (Code::OutOfRange, "OL-2020"));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reason_of_a_rewind_or_a_suspension_is_short() {
    let bench = Bench::new().await;
    let mut client = bench.client.clone();
    for (bytes, code) in [(NAME_BYTES_MAX, Code::NotFound), (NAME_BYTES_MAX + 1, Code::InvalidArgument)] {
        let request =
            proto::RewindInstanceRequest { instance_id: "a".into(), reason: Some("x".repeat(bytes)) };
        assert_eq!(Bench::refusal(client.rewind_instance(request)).await.code(), code);
        let request = proto::SuspendRequest { instance_id: "a".into(), reason: Some("x".repeat(bytes)) };
        assert_eq!(Bench::refusal(client.suspend_instance(request)).await.code(), code);
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_post_with_the_grpc_content_type_is_a_call() {
    use tonic::client::GrpcService as _;

    let bench = Bench::new().await;
    let mut channel = bench.channel.clone();
    for (method, kind, status) in [
        ("POST", "text/plain", 415),
        ("GET", "application/grpc", 405),
        ("POST", "application/grpc+proto", 200),
    ] {
        let request = http::Request::builder().method(method).uri("/TaskHubSidecarService/Hello");
        let request = request.header("content-type", kind).body(tonic::body::Body::empty()).unwrap();
        std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
        assert_eq!(channel.call(request).await.unwrap().status().as_u16(), status, "{method} {kind}");
    }
    drop(channel);
    bench.stop().await;
}
