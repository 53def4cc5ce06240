//! Tests what the Durable Functions storage provider needs from the worker protocol.

use proto::history_event::EventType;

use super::*;

fn with_history<T>(form: Option<&str>, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(form) = form {
        request.metadata_mut().insert("outlast-history", form.parse().expect("a header"));
    }
    request
}

/// Calls an operation without a name.
fn entity_call() -> Asked {
    Asked::SendEvent(proto::SendEventAction {
        instance: Some(proto::OrchestrationInstance { instance_id: "@counter@a".into(), execution_id: None }),
        name: "op".into(),
        data: Some(r#"{"op": "", "id": "request-1"}"#.into()),
    })
}

fn ends_with_the_call(events: &[proto::HistoryEvent]) -> bool {
    let last = events.last().and_then(|event| event.event_type.as_ref());
    matches!(last, Some(EventType::EntityOperationCalled(call)) if call.request_id == "request-1")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dotnet_caller_gets_entity_calls_as_stored_only_on_request() {
    for form in [None, Some("native")] {
        let bench = Bench::new().await;
        let endpoint = Channel::from_shared(format!("http://{}", bench.address)).expect("an address");
        let mut client = Client::new(endpoint.user_agent("grpc-dotnet/2").expect("a header").connect_lazy());
        let misspelt = Bench::refusal(client.get_work_items(with_history(Some("naive"), everything()))).await;
        assert_eq!(misspelt.code(), Code::InvalidArgument);
        let items = client.get_work_items(with_history(form, everything())).await.expect("a stream");
        let mut worker = Worker { client, items: items.into_inner() };
        bench.start("a", "hello").await;
        let (_, token) = worker.turn().await;
        worker.answer(&token, vec![entity_call()]).await.expect("accepted");
        assert!(matches!(worker.next().await, (Work::EntityRequestV2(_), _)));
        let event = proto::RaiseEventRequest { instance_id: "a".into(), name: "wake".into(), input: None };
        worker.client.raise_event(event).await.expect("accepted");
        assert_eq!(ends_with_the_call(&worker.turn().await.0.past_events), form.is_some());

        let past = proto::StreamInstanceHistoryRequest {
            instance_id: "a".into(),
            execution_id: None,
            for_work_item_processing: true,
        };
        let chunks = worker.client.stream_instance_history(with_history(form, past)).await.expect("a stream");
        let chunk = chunks.into_inner().message().await.expect("no error").expect("a chunk");
        assert_eq!(ends_with_the_call(&chunk.events), form.is_some());
        drop(worker);
        bench.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signal_needs_no_operation_name_and_creates_no_state() {
    let mut bench = Bench::new().await;
    let signal = proto::SignalEntityRequest { instance_id: "@counter@a".into(), ..Default::default() };
    bench.client.signal_entity(signal).await.expect("accepted");
    let (Work::EntityRequestV2(batch), _) = bench.worker(everything()).await.next().await else {
        panic!("not a batch")
    };
    let operation = &batch.operation_requests[0].event_type;
    assert!(matches!(operation, Some(EventType::EntityOperationSignaled(it)) if it.operation.is_empty()));
    let read = proto::GetEntityRequest { instance_id: "@counter@a".into(), include_state: true };
    assert!(!bench.client.get_entity(read).await.expect("an answer").into_inner().exists);
    bench.stop().await;
}
