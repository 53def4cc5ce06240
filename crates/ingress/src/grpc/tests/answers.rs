//! Tests that an unusable worker response fails or redelivers its work item and affects no other work.

use engine::limits::{VALUE_BYTES_MAX, WORK_ITEM_BYTES_MAX};
use peers::gateway::Gateway;

use super::*;

/// A value of this size does not fit in a message.
const NO_MESSAGE: usize = OPTIONS.message_bytes_max;

async fn signal(bench: &Bench, operations: &[&str]) {
    for name in operations {
        let (instance_id, name) = ("@list@a".into(), (*name).into());
        let signal = proto::SignalEntityRequest { instance_id, name, ..Default::default() };
        bench.client.clone().signal_entity(signal).await.expect("accepted");
    }
}

/// Completes the next batch as an entity that appends each operation's name, or `bytes` bytes for `!`. Returns the
/// previous state and the names.
async fn append(worker: &mut Worker, bytes: usize) -> String {
    let (Work::EntityRequestV2(batch), completion_token) = worker.next().await else { panic!("no batch") };
    let name = |event: proto::HistoryEvent| match event.event_type {
        Some(proto::history_event::EventType::EntityOperationSignaled(signal)) => signal.operation,
        other => panic!("no signal: {other:?}"),
    };
    let names: String = batch.operation_requests.into_iter().map(name).collect();
    let state = batch.entity_state.unwrap_or_default();
    let success = proto::operation_result::ResultType::Success(proto::OperationResultSuccess::default());
    let answer = proto::EntityBatchResult {
        results: vec![proto::OperationResult { result_type: Some(success) }; names.len()],
        entity_state: Some(state.clone() + &names.replace('!', &"x".repeat(bytes))),
        completion_token,
        ..Default::default()
    };
    let is_refused = worker.client.complete_entity_task(answer).await.is_err();
    assert_eq!(is_refused, names.len() > 1 && names.contains('!'), "{names}");
    format!("{state}+{names}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unstorable_outcome_fails_only_its_own_operation() {
    for bytes in [VALUE_BYTES_MAX, NO_MESSAGE] {
        let bench = Bench::new().await;
        signal(&bench, &["a", "!", "b"]).await;
        let mut worker = bench.worker(everything()).await;
        for batch in ["+a!b", "+a", "a+!", "a+b"] {
            assert_eq!(append(&mut worker, bytes).await, batch);
        }
        drop(worker);
        bench.stop().await;
    }
}

/// A worker that has the only activity of instance `a`, and its token.
async fn at_activity(bench: &Bench) -> (Worker, String) {
    let mut worker = bench.worker(everything()).await;
    bench.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![task("one")]).await.expect("accepted");
    let (_, token) = worker.activity().await;
    (worker, token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_response_fails_its_activity_or_orchestration() {
    let bench = Bench::new().await;
    let ((mut worker, token), result) = (at_activity(&bench).await, "x".repeat(NO_MESSAGE));
    worker.answer_activity(&token, &result).await.expect("accepted");
    let (turn, token) = worker.turn().await;
    assert!(format!("{:?}", turn.new_events).contains("PayloadTooLarge"), "{turn:?}");
    worker.answer(&token, vec![done(&result)]).await.expect("accepted");
    assert_eq!(bench.wait("a").await.failure_details.expect("it has failed").error_type, "PayloadTooLarge");
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undecodable_response_redelivers_the_activity() {
    let bench = Bench::new().await;
    let (mut worker, completion_token) = at_activity(&bench).await;
    let caused = |cause: Option<_>, _| {
        Some(proto::TaskFailureDetails { inner_failure: cause.map(Box::new), ..Default::default() })
    };
    let failure_details = (0..101).fold(None, caused);
    let answer = proto::ActivityResponse { failure_details, completion_token, ..Default::default() };
    let refusal = Bench::refusal(worker.client.complete_activity_task(answer)).await;
    assert!(refusal.message().contains("recursion limit"), "{refusal}");
    assert_eq!(worker.activity().await.0.name, "one");
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_over_the_memory_budget_redelivers_the_activity() {
    let bench = Bench::with(Gateway::alone(""), Options { arriving_bytes_max: 1 << 20, ..OPTIONS }).await;
    let (mut worker, token) = at_activity(&bench).await;
    let refusal =
        worker.answer_activity(&token, &"x".repeat(1 << 20)).await.expect_err("the budget is exhausted");
    assert_eq!(refusal.code(), Code::Unavailable);
    let (_, token) = worker.activity().await;
    worker.answer_activity(&token, &"x".repeat(1_000_000)).await.expect("the budget is released");
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_is_limited_to_the_operations_that_fit_with_the_entity_state() {
    let (bench, name) = (Bench::new().await, "n".repeat(1_000));
    let mut worker = bench.worker(everything()).await;
    signal(&bench, &["!"]).await;
    append(&mut worker, WORK_ITEM_BYTES_MAX - 20_000).await;
    // All signals arrive before the next worker connects. This worker may already hold the first.
    drop(worker);
    signal(&bench, &[name.as_str(); 30]).await;
    let mut worker = bench.worker(everything()).await;
    let (Work::EntityRequestV2(batch), _) = worker.next().await else { panic!("no batch") };
    assert!((10..20).contains(&batch.operation_requests.len()), "{}", batch.operation_requests.len());
    drop(worker);
    bench.stop().await;
}
