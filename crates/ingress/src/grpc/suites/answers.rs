//! Workers' answers that cannot be taken as they are: their work ends or comes again, and no other is hurt.
//!
//! Not here: what a turn may ask for (`workers::turn`).

use engine::limits::VALUE_BYTES_MAX;

use super::*;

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
    for bytes in [VALUE_BYTES_MAX, VALUE_BYTES_MAX + 1] {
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
