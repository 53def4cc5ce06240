//! Tests that separate storage of large payloads is invisible to workers and clients.
//!
//! The `outlast` crate tests values of several MiB with the published SDKs.

use engine::id::InstanceId;
use engine::limits::PAYLOAD_BYTES_MIN;
use engine::partition::view::Waiting;
use outlast_proto::durable_task::history_event::EventType;

use super::*;

fn large(letter: &str, bytes: usize) -> Option<String> {
    Some(letter.repeat(bytes))
}

fn start(id: &str, input: Option<String>) -> proto::CreateInstanceRequest {
    proto::CreateInstanceRequest { instance_id: id.into(), name: "n".into(), input, ..Default::default() }
}

/// The texts of events, in order.
fn texts(events: &[proto::HistoryEvent]) -> Vec<String> {
    let text = |event: &proto::HistoryEvent| match event.event_type.clone()? {
        EventType::ExecutionStarted(event) => event.input,
        EventType::TaskScheduled(event) => event.input,
        EventType::TaskCompleted(event) => event.result,
        EventType::EventRaised(event) => event.input,
        _ => None,
    };
    events.iter().filter_map(text).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_reach_workers_and_clients_whole() {
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    let mut client = bench.client.clone();
    let input = large("i", 1_200_000).expect("a text");
    let input_text = large("a", PAYLOAD_BYTES_MIN + 1).expect("a text");
    let (result, event) = ("r".repeat(700_000), "e".repeat(600_000));
    client.start_instance(start("a", Some(input.clone()))).await.expect("it starts");
    let (turn, token) = worker.turn().await;
    assert_eq!(texts(&turn.new_events), [input.as_str()]);
    let schedule =
        proto::ScheduleTaskAction { name: "t".into(), input: Some(input_text.clone()), ..Default::default() };
    worker.answer(&token, vec![Asked::ScheduleTask(schedule)]).await.expect("accepted");
    let (activity, token) = worker.activity().await;
    assert_eq!(activity.input.as_deref(), Some(input_text.as_str()));
    worker.answer_activity(&token, &result).await.expect("accepted");
    let (turn, token) = worker.turn().await;
    assert_eq!(texts(&turn.past_events), [input.as_str(), input_text.as_str()]);
    assert_eq!(texts(&turn.new_events), [result.as_str()]);
    worker.answer(&token, Vec::new()).await.expect("accepted");
    let raise =
        proto::RaiseEventRequest { instance_id: "a".into(), name: "go".into(), input: Some(event.clone()) };
    client.raise_event(raise).await.expect("it is kept");
    let (turn, token) = worker.turn().await;
    assert_eq!(texts(&turn.past_events), [input.as_str(), input_text.as_str(), result.as_str()]);
    assert_eq!(texts(&turn.new_events), [event.as_str()]);
    worker.answer(&token, vec![done(&result)]).await.expect("accepted");
    let state = bench.wait("a").await;
    assert_eq!((state.input.as_deref(), state.output.as_deref()), (Some(&*input), Some(&*result)));
    let request = proto::StreamInstanceHistoryRequest { instance_id: "a".into(), ..Default::default() };
    let mut chunks = client.stream_instance_history(request).await.expect("a stream").into_inner();
    let mut delivered = Vec::new();
    while let Some(chunk) = chunks.message().await.expect("the stream is open") {
        delivered.extend(texts(&chunk.events));
    }
    assert_eq!(delivered, [input, input_text, result, event]);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_resembling_a_reference_is_a_valid_value_but_an_invalid_name() {
    let bench = Bench::new().await;
    let mut client = bench.client.clone();
    let secret = "s".repeat(100_000);
    client.start_instance(start("victim", Some(secret.clone()))).await.expect("it starts");
    let hash: String = blake3::hash(secret.as_bytes()).to_hex().to_string();
    let reference = format!("\u{10FFFF}{hash}{:08x}", secret.len());
    client.start_instance(start("thief", Some(reference.clone()))).await.expect("it starts");
    assert_eq!(bench.get("thief").await.and_then(|state| state.input), Some(reference.clone()));
    let unknown = format!("\u{10FFFF}{}", "0".repeat(72));
    let named = proto::CreateInstanceRequest { name: unknown, ..start("named", None) };
    let refused = Bench::refusal(client.start_instance(named)).await;
    assert_eq!(refused.code(), Code::InvalidArgument);
    let code = refused.metadata().get(status::CODE).and_then(|code| code.to_str().ok());
    assert_eq!(code, Some("OL-2016"));
    assert!(bench.get("named").await.is_none(), "nothing was changed");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_texts_resembling_references_do_not_each_need_a_commit() {
    const COUNT: u64 = 600;
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    bench.start("a", "n").await;
    let (_, token) = worker.turn().await;
    let task = |number| {
        let input = Some(format!("\u{10FFFF}{number}"));
        Asked::ScheduleTask(proto::ScheduleTaskAction { name: "t".into(), input, ..Default::default() })
    };
    let commits = || bench.node.metrics().log.syncs.get();
    let before = commits();
    worker.answer(&token, (0..COUNT).map(task).collect()).await.expect("accepted");
    assert!(commits() - before < COUNT / 2, "{} commits", commits() - before);
    assert!(
        worker
            .activity()
            .await
            .0
            .input
            .is_some_and(|input| input.starts_with('\u{10FFFF}') && input.len() < 9)
    );
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_exceeding_the_work_item_limit_block_the_instance_with_a_reason() {
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    let mut client = bench.client.clone();
    client.start_instance(start("a", large("i", 3 << 20))).await.expect("it starts");
    let (_, token) = worker.turn().await;
    let task = Asked::ScheduleTask(proto::ScheduleTaskAction { name: "fetch".into(), ..Default::default() });
    worker.answer(&token, vec![task]).await.expect("accepted");
    let (_, token) = worker.activity().await;
    worker.answer_activity(&token, &"r".repeat(3 << 20)).await.expect("accepted");
    let hub = bench.node.hubs().get_or_create("default").await.expect("the hub");
    let id = InstanceId::parse("a").expect("an id");
    let reason = loop {
        let watch = hub.watch(&id, partition::watch::Until::Changed);
        let view = hub.instance(&id, false).await.expect("an answer").expect("it exists");
        if let Waiting::Stuck { reason } = view.waiting {
            break reason;
        }
        watch.changed().await;
    };
    assert!(reason.contains("a work item of 7 MiB") && reason.contains("work.item_bytes_max"), "{reason}");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_worker_gets_past_inputs_until_they_do_not_fit() {
    let bench = Bench::new().await;
    let mut worker = bench.worker(everything()).await;
    bench.client.clone().start_instance(start("a", None)).await.expect("it starts");
    let (_, mut token) = worker.turn().await;
    for expected in [2 << 20, 1] {
        let input = large("i", 2 << 20);
        let task = proto::ScheduleTaskAction { name: "ask".into(), input, ..Default::default() };
        worker.answer(&token, vec![Asked::ScheduleTask(task)]).await.expect("accepted");
        let (_, activity) = worker.activity().await;
        worker.answer_activity(&activity, "1").await.expect("accepted");
        let (turn, next) = worker.turn().await;
        assert_eq!(texts(&turn.past_events).concat().len(), expected);
        token = next;
    }
    bench.stop().await;
}
