//! Workers' answers that cannot be taken as they are: their work ends or comes again, and no other is hurt.
//!
//! Not here: what a turn may ask for (`workers::turn`).

use engine::limits::{VALUE_BYTES_MAX, WORK_ITEM_BYTES_MAX};
use server::peers::gateway::Gateway;

use super::*;

/// Bytes of a value that is more than a message may be.
const NO_MESSAGE: usize = OPTIONS.message_bytes_max;

async fn signal(bench: &Bench, operations: &[&str]) {
    for name in operations {
        let (instance_id, name) = ("@list@a".into(), (*name).into());
        let signal = proto::SignalEntityRequest { instance_id, name, ..Default::default() };
        bench.client.clone().signal_entity(signal).await.expect("accepted");
    }
}

/// Answers the next batch for an entity that appends each operation's name, and so many bytes for `!`. Gives the state
/// that it found, and the names.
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
async fn an_operation_whose_outcome_cannot_be_kept_takes_no_other_of_its_batch_along() {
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
async fn an_answer_that_is_more_than_a_message_fails_its_activity_or_its_orchestration() {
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
async fn an_activity_whose_answer_cannot_be_decoded_comes_again() {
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
async fn an_activity_whose_answer_finds_no_room_comes_again() {
    let bench = Bench::with(Gateway::alone(""), Options { arriving_bytes_max: 1 << 20, ..OPTIONS }).await;
    let (mut worker, token) = at_activity(&bench).await;
    let refusal = worker.answer_activity(&token, &"x".repeat(1 << 20)).await.expect_err("there is no room");
    assert_eq!(refusal.code(), Code::Unavailable);
    let (_, token) = worker.activity().await;
    worker.answer_activity(&token, &"x".repeat(1_000_000)).await.expect("the room is free again");
    drop(worker);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_has_only_as_many_operations_as_fit_beside_its_entitys_state() {
    let (bench, name) = (Bench::new().await, "n".repeat(1_000));
    let mut worker = bench.worker(everything()).await;
    signal(&bench, &["!"]).await;
    append(&mut worker, WORK_ITEM_BYTES_MAX - 20_000).await;
    // All have come before another worker asks; this one may take the first along.
    drop(worker);
    signal(&bench, &[name.as_str(); 30]).await;
    let mut worker = bench.worker(everything()).await;
    let (Work::EntityRequestV2(batch), _) = worker.next().await else { panic!("no batch") };
    assert!((10..20).contains(&batch.operation_requests.len()), "{}", batch.operation_requests.len());
    drop(worker);
    bench.stop().await;
}
