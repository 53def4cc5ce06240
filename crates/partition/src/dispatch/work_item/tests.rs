//! Tests of work item encoding, as a worker decodes it.

use engine::event::{EventKind, EventRaised, HistoryEvent, OrchestrationTraceContext, OrchestratorStarted};
use engine::id::InstanceId;
use engine::id::{LeaseEpoch, Lineage, PartitionId};
use engine::limits::WORK_ITEM_BYTES_MAX;
use engine::partition::command::ActivityKey;
use engine::time::Timestamp;
use outlast_proto::Keep;
use outlast_proto::durable_task as wire;

use super::*;

fn epoch() -> Epoch {
    Epoch { lineage: Lineage(1), lease: LeaseEpoch(0), term: 3 }
}

fn event(kind: EventKind) -> HistoryEvent {
    HistoryEvent { event_id: -1, timestamp: Some(Timestamp::new(7, 123_456_789).into()), kind: Some(kind) }
}

fn raised(name: &str, input: &str) -> HistoryEvent {
    event(EventKind::EventRaised(EventRaised { name: name.into(), input: Some(input.into()) }))
}

fn stored(events: &[HistoryEvent]) -> Bytes {
    let mut chunk = Vec::new();
    for event in events {
        put_message(&mut chunk, 3, event);
    }
    chunk.into()
}

fn turn(past: Vec<Bytes>, new: &[HistoryEvent]) -> Item {
    let turn = view::Turn {
        instance: InstanceId::parse("order-1").expect("an id"),
        execution: "e1".into(),
        turn: 2,
        started_at: Timestamp::new(7, 1),
        follows: Some(Timestamp::new(6, 2)),
        delivered: 1,
        name: "order".into(),
        version: None,
        bytes: 0,
        packed: (0, 0),
        past_bytes: past.iter().map(Bytes::len).sum(),
        past,
        new_events: new.iter().map(|event| event.encode_to_vec().into()).collect(),
        trace_parent: None,
        trace: Some(OrchestrationTraceContext { span_id: Some("s".into()), span_start_time: None }),
    };
    Item::Turn(turn, epoch())
}

fn decode(item: &Item, counts: &Counts) -> wire::WorkItem {
    match item.encode("the-token", (Past::Inline, WORK_ITEM_BYTES_MAX), counts) {
        Encoded::Bytes(bytes, _) => wire::WorkItem::decode(bytes).expect("a work item"),
        Encoded::TooLarge { bytes } => panic!("{bytes} bytes are not too large"),
    }
}

#[test]
fn a_turn_is_spliced_from_stored_chunks_and_new_events() {
    let counts = Counts::default();
    let past = vec![stored(&[raised("a", "1"), raised("b", "")]), stored(&[raised("c", "3")])];
    let spliced: usize = past.iter().map(Bytes::len).sum();
    let new = vec![event(EventKind::OrchestratorStarted(OrchestratorStarted::default())), raised("d", "4")];
    let item = decode(&turn(past, &new), &counts);
    assert_eq!(item.completion_token, "the-token");
    let Some(wire::work_item::Request::OrchestratorRequest(request)) = item.request else {
        panic!("not a turn: {item:?}");
    };
    assert_eq!((request.instance_id.as_str(), request.execution_id.as_deref()), ("order-1", Some("e1")));
    assert_eq!(request.past_events.len(), 3);
    let sent: Vec<Vec<u8>> = request.new_events.iter().map(Message::encode_to_vec).collect();
    let expected: Vec<Vec<u8>> = new.iter().map(Message::encode_to_vec).collect();
    assert_eq!(sent, expected);
    assert_eq!(request.orchestration_trace_context.and_then(|trace| trace.span_id).as_deref(), Some("s"));
    let view = counts.view();
    assert_eq!((view.turns, view.events_new), (1, 2));
    assert_eq!(usize::try_from(view.bytes_spliced), Ok(spliced));
}

#[test]
fn a_history_of_fifty_thousand_events_is_copied_without_reencoding() {
    let counts = Counts::default();
    let chunk = stored(&(0..1_000).map(|number| raised("a", &format!("{number:04}"))).collect::<Vec<_>>());
    let new = [raised("b", "1")];
    for chunks in 1..=50 {
        let before = counts.view();
        let Encoded::Bytes(_, _) =
            turn(vec![chunk.clone(); chunks], &new).encode("t", (Past::Inline, WORK_ITEM_BYTES_MAX), &counts)
        else {
            panic!("{chunks} thousand events are not too large")
        };
        let after = counts.view();
        let (bytes, spliced) = (after.bytes - before.bytes, after.bytes_spliced - before.bytes_spliced);
        assert_eq!(usize::try_from(spliced), Ok(chunks * chunk.len()), "{chunks} thousand events");
        assert_eq!(after.events_new - before.events_new, 1, "only what is new was encoded");
        assert!(bytes - spliced < 200, "{} bytes besides the past of {chunks} thousand", bytes - spliced);
    }
}

#[test]
fn entity_parameters_are_always_there_with_a_window_of_zero() {
    let item = decode(&turn(Vec::new(), &[raised("a", "1")]), &Counts::default());
    let Some(wire::work_item::Request::OrchestratorRequest(request)) = item.request else {
        panic!("not a turn: {item:?}");
    };
    let window = request.entity_parameters.expect("entity parameters").entity_message_reorder_window;
    assert_eq!(window, Some(prost_types::Duration { seconds: 0, nanos: 0 }));
}

fn sent(turn: &Item, past: Past) -> wire::OrchestratorRequest {
    let encoded = turn.encode("t", (past, WORK_ITEM_BYTES_MAX), &Counts::default());
    let Encoded::Bytes(bytes, _) = encoded else { panic!("it is small enough") };
    match wire::WorkItem::decode(bytes).expect("a work item").request {
        Some(wire::work_item::Request::OrchestratorRequest(request)) => request,
        other => panic!("not a turn: {other:?}"),
    }
}

#[test]
fn a_long_history_is_cached_by_the_worker_and_then_omitted() {
    let [short, long] = [10, 20 << 10]
        .map(|bytes| turn(vec![stored(&[raised("a", &"x".repeat(bytes))])], &[raised("b", "1")]));
    let sizes = |turn: &Item, past| {
        let request = sent(turn, past);
        (request.past_events.len(), request.new_events.len(), Keep::of(&request))
    };
    assert_eq!(sizes(&long, Past::Streamed), (1, 1, None), "this worker keeps nothing");
    assert_eq!(sizes(&long, Past::Kept), (1, 1, Some(Keep::FromNow)));
    let last = prost_types::Timestamp { seconds: 6, nanos: 2 };
    assert_eq!(sizes(&long, Past::Known), (0, 1, Some(Keep::Since(last))));
    assert_eq!(sizes(&short, Past::KeptShort), (1, 1, None));
    assert_eq!(sizes(&short, Past::KnownShort), (0, 1, None));
}

#[test]
fn a_short_history_is_cached_by_busy_workers_and_omitted_only_after_a_call() {
    let result = || event(EventKind::TaskCompleted(Default::default()));
    // Bytes of history and of the whole turn, the new event, what the worker supports, stickiness, turns held.
    for ((past_bytes, bytes), new, worker, is_sticky, held, expected) in [
        ((100, 200), result(), Past::KeptShort, false, 1, Past::Streamed),
        ((100, 200), result(), Past::KeptShort, false, 99, Past::KeptShort),
        ((100, 200), result(), Past::KeptShort, true, 1, Past::KnownShort),
        ((100, 200), raised("a", "1"), Past::KeptShort, true, 1, Past::Streamed),
        ((0, 200), result(), Past::KeptShort, true, 99, Past::KeptShort),
        ((100, 20_000), result(), Past::KeptShort, true, 99, Past::Streamed),
        ((100, 200), result(), Past::Kept, true, 99, Past::Streamed),
        ((20_000, 20_100), result(), Past::KeptShort, false, 1, Past::Kept),
        ((20_000, 20_100), raised("a", "1"), Past::Kept, true, 1, Past::Known),
        ((20_000, 20_100), result(), Past::Inline, true, 99, Past::Inline),
    ] {
        let Item::Turn(base, _) = turn(Vec::new(), &[new]) else { panic!("not a turn") };
        let sized = view::Turn { past_bytes, bytes, ..base };
        assert_eq!(
            worker.choose(&sized, is_sticky, held),
            expected,
            "{worker:?} {is_sticky} {held} {sized:?}"
        );
        let after_reset = view::Turn { turn: 1, ..sized };
        assert!(!worker.choose(&after_reset, is_sticky, held).is_omitted());
    }
}

#[test]
fn a_long_history_is_omitted_for_workers_that_stream_it() {
    let large = raised("a", &"x".repeat(1 << 20));
    let new = vec![raised("b", "1")];
    for (past, streamed) in [(stored(&[large]), true), (stored(&[raised("a", "1")]), false)] {
        let request = sent(&turn(vec![past], &new), Past::Streamed);
        assert_eq!(request.requires_history_streaming, streamed);
        assert_eq!((request.past_events.len(), request.new_events.len()), (usize::from(!streamed), 1));
    }
}

#[test]
fn a_short_history_is_streamed_if_it_does_not_fit() {
    let past = stored(&[raised("a", &"x".repeat(900_000))]);
    let item = turn(vec![past], &[raised("b", &"x".repeat(3_500_000))]);
    assert!(sent(&item, Past::Streamed).requires_history_streaming);
    let whole = item.encode("t", (Past::Inline, WORK_ITEM_BYTES_MAX), &Counts::default());
    assert!(matches!(whole, Encoded::TooLarge { .. }));
}

fn activity(input: Option<&str>, version: Option<&str>) -> Item {
    let key = ActivityKey { instance: "order-1".into(), term: 3, index: 9, ordinal: 0 };
    let task = view::ActivityTask {
        key,
        execution: "e1".into(),
        task: 4,
        name: "charge".into(),
        version: version.map(Into::into),
        input: input.map(str::to_owned),
        tags: [("team".to_owned(), "pay".to_owned())].into(),
        trace: None,
    };
    Item::Activity(task, epoch())
}

#[test]
fn an_activity_keeps_absent_and_empty_values_apart() {
    for (input, version) in [(None, None), (Some(""), Some("")), (Some("{}"), Some("2"))] {
        let item = decode(&activity(input, version), &Counts::default());
        let Some(wire::work_item::Request::ActivityRequest(request)) = item.request else {
            panic!("not an activity: {item:?}");
        };
        assert_eq!((request.name.as_str(), request.task_id), ("charge", 4));
        assert_eq!((request.input.as_deref(), request.version.as_deref()), (input, version));
        let instance = request.orchestration_instance.expect("an instance");
        assert_eq!(
            (instance.instance_id.as_str(), instance.execution_id.as_deref()),
            ("order-1", Some("e1"))
        );
        assert_eq!(request.tags.get("team").map(String::as_str), Some("pay"));
    }
}

#[test]
fn a_turn_larger_than_workers_accept_is_not_sent() {
    let large = raised("a", &"x".repeat(1 << 20));
    let past = (0..4).map(|_| stored(std::slice::from_ref(&large))).collect();
    let item = turn(past, &[raised("b", "1")]);
    let Encoded::TooLarge { bytes } =
        item.encode("t", (Past::Inline, WORK_ITEM_BYTES_MAX), &Counts::default())
    else {
        panic!("it was encoded");
    };
    let Command::MarkStuck(stuck) = item.mark_stuck(too_large(bytes, WORK_ITEM_BYTES_MAX)) else {
        panic!("a turn is marked")
    };
    assert_eq!((stuck.instance.as_str(), stuck.execution.as_str()), ("order-1", "e1"));
    assert!(stuck.reason.starts_with("a work item of 5 MiB, with its history and large values, exceeds"));
}

#[test]
fn a_turn_is_sent_up_to_the_last_byte_that_workers_accept_beside_a_second_token() {
    let item = turn(vec![stored(&[raised("a", &"x".repeat(WORK_ITEM_BYTES_MAX))])], &[raised("b", "1")]);
    let too_large = |bytes_max| match item.encode("t", (Past::Inline, bytes_max), &Counts::default()) {
        Encoded::TooLarge { bytes } => Some(bytes),
        Encoded::Bytes(_, _) => None,
    };
    let bytes = too_large(WORK_ITEM_BYTES_MAX).expect("it has more than its one value");
    assert_eq!([bytes - 1, bytes].map(too_large), [Some(bytes), None]);
    let sent = item.encode("t", (Past::Inline, bytes), &Counts::default());
    assert!(matches!(sent, Encoded::Bytes(sent, _) if sent.len() + "t".len() + ECHO_BYTES_MAX == bytes));
}

#[test]
fn a_token_names_the_work_it_was_made_for() {
    let assignment = |work| Assignment {
        hand_out: super::super::matcher::DeliveryId(8),
        stream: super::super::lanes::StreamId(1),
        partition: PartitionId(2),
        work: std::sync::Arc::new(work),
        attempt: 3,
        is_cached: false,
        turns_held: 1,
        verdict: None,
    };
    for item in [turn(Vec::new(), &[]), activity(None, None), batch(None, &[])] {
        let work = match &item {
            Item::Turn(turn, _) => super::super::Work::Turn { instance: turn.instance.clone() },
            Item::Activity(activity, _) => super::super::Work::Activity { key: activity.key.clone() },
            Item::Batch(batch, _) => super::super::Work::Batch { entity: batch.entity.clone() },
        };
        let token = item.token(HubId(1), &assignment(work.clone())).to_token();
        assert_eq!((token.work(), token.attempt, token.epoch), (work, 3, epoch()));
    }
}

fn batch(state: Option<&str>, operations: &[HistoryEvent]) -> Item {
    let batch = view::Batch {
        entity: EntityId::parse("@counter@a").expect("an id"),
        execution: "e7".into(),
        built_at: 0,
        turn: 9,
        state: state.map(str::to_owned),
        operations: operations.iter().map(|event| Bytes::from(event.encode_to_vec())).collect(),
    };
    Item::Batch(batch, epoch())
}

#[test]
fn a_batch_carries_its_state_and_its_operations_as_they_are_stored() {
    let signaled = engine::event::EntityOperationSignaled {
        operation: "add".into(),
        input: Some("5".into()),
        ..Default::default()
    };
    let kind = Some(EventKind::EntityOperationSignaled(signaled));
    let event = HistoryEvent { event_id: -1, timestamp: None, kind };
    for state in [None, Some(""), Some("7")] {
        let item = batch(state, &[event.clone(), event.clone()]);
        let Encoded::Bytes(bytes, _) =
            item.encode("t", (Past::Inline, WORK_ITEM_BYTES_MAX), &Counts::default())
        else {
            panic!("it is small");
        };
        let sent = wire::WorkItem::decode(bytes).expect("a work item");
        assert_eq!(sent.completion_token, "t");
        let Some(wire::work_item::Request::EntityRequestV2(request)) = sent.request else {
            panic!("not an entity's: {:?}", sent.request);
        };
        assert_eq!((request.instance_id.as_str(), request.execution_id.as_str()), ("@counter@a", "e7"));
        assert_eq!(request.entity_state.as_deref(), state, "absent is not empty");
        assert_eq!(request.operation_requests.len(), 2);
        assert_eq!(request.operation_requests[0].encode_to_vec(), event.encode_to_vec());
    }
}

#[test]
fn a_stored_operation_without_an_id_gets_a_stable_id_that_dotnet_can_parse() {
    let event = |request_id: &str, operation: &str| {
        let signaled = engine::event::EntityOperationSignaled {
            request_id: request_id.into(),
            operation: operation.into(),
            ..Default::default()
        };
        let kind = Some(EventKind::EntityOperationSignaled(signaled));
        HistoryEvent { event_id: -1, timestamp: Some(Timestamp::new(7, 0).into()), kind }
    };
    let handed_out = |events: &[HistoryEvent]| -> Vec<String> {
        let Item::Batch(kept, epoch) = batch(None, events) else { panic!("a batch") };
        let Item::Batch(batch, _) = Item::batch(kept, epoch) else { panic!("a batch") };
        let read = |event: Bytes| match HistoryEvent::decode(event).expect("an event").kind {
            Some(EventKind::EntityOperationSignaled(signaled)) => signaled.request_id,
            other => panic!("not a signal: {other:?}"),
        };
        batch.operations.into_iter().map(read).collect()
    };
    let ids = handed_out(&[event("", "add"), event("own", "add"), event("", "get")]);
    let is_guid = |id: &String| id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    assert!(is_guid(&ids[0]) && is_guid(&ids[2]), "{ids:?}");
    assert_ne!(ids[0], ids[2]);
    assert_eq!(ids[1], "own");
    assert_eq!(handed_out(&[event("", "get")]), ids[2..], "wherever it stands in a batch");
}
