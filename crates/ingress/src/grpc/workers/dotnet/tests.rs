//! Tests both forms of the .NET entity protocol, with messages as its SDK writes them.

use engine::event::{EntityLockGranted, OrchestrationInstance};
use outlast_proto::durable_task as wire;

use super::*;

fn sent(name: &str, data: &str) -> Option<EntityMessage> {
    let instance = OrchestrationInstance { instance_id: "@counter@a".into(), ..Default::default() };
    let event = SendEvent { instance: Some(instance), name: name.into(), data: Some(data.into()) };
    match message(&event)? {
        ActionKind::SendEntityMessage(message) => message.kind,
        other => panic!("no entity message: {other:?}"),
    }
}

#[test]
fn events_sent_to_entities_become_entity_messages() {
    let (target, id) = (Some("@counter@a".to_owned()), "2c9c4e1e-6f4a-5e0f-8d55-9f1a1f6d0b11");
    let call =
        format!(r#"{{"op":"add","input":"5","id":"{id}","parent":"p","parentExecution":"e","pos":0}}"#);
    let called = EntityOperationCalled {
        request_id: id.into(),
        operation: "add".into(),
        input: Some("5".into()),
        target_instance_id: target.clone(),
        ..Default::default()
    };
    assert_eq!(sent("op", &call), Some(EntityMessage::EntityOperationCalled(called)));
    let later = format!(r#"{{"op":"get","signal":true,"id":"{id}","due":"2026-11-21T12:00:00.1234567Z"}}"#);
    let signaled = EntityOperationSignaled {
        request_id: id.into(),
        operation: "get".into(),
        scheduled_time: Some(Timestamp::new(1_795_262_400, 123_456_700).into()),
        input: None,
        target_instance_id: target.clone(),
        trace: None,
    };
    let name = "op@2026-11-21T12:00:00.1234567Z";
    assert_eq!(sent(name, &later), Some(EntityMessage::EntityOperationSignaled(signaled)));
    let lock = format!(r#"{{"op":null,"id":"{id}","lockset":[{{"name":"counter","key":"a@b"}}]}}"#);
    let lock_set = vec!["@counter@a@b".to_owned()];
    let locks = EntityLockRequested { critical_section_id: id.into(), lock_set, ..Default::default() };
    assert_eq!(sent("op", &lock), Some(EntityMessage::EntityLockRequested(locks)));
    let unlock = EntityUnlockSent {
        critical_section_id: id.into(),
        parent_instance_id: None,
        target_instance_id: target,
    };
    let release = format!(r#"{{"parent":"p","id":"{id}"}}"#);
    assert_eq!(sent("release", &release), Some(EntityMessage::EntityUnlockSent(unlock)));
}

#[test]
fn other_events_are_not_converted() {
    let others = [("go", r#"{"id":"1"}"#), ("op", "no json"), ("op", "{}"), ("opera", r#"{"id":"1"}"#)];
    for (name, data) in others {
        assert_eq!(sent(name, data), None, "{name} {data}");
    }
    let instance = OrchestrationInstance { instance_id: "counter".into(), ..Default::default() };
    let data = Some(r#"{"op":"add","id":"1"}"#.to_owned());
    assert_eq!(message(&SendEvent { instance: Some(instance), name: "op".into(), data }), None);
}

fn event(event_id: i32, kind: EventKind) -> HistoryEvent {
    HistoryEvent { event_id, timestamp: Some(Timestamp::new(9, 1).into()), kind: Some(kind) }
}

fn on_the_wire(event: &HistoryEvent) -> wire::HistoryEvent {
    wire::HistoryEvent::decode(event.encode_to_vec().as_slice()).expect("the same numbers")
}

#[test]
fn worker_receives_its_original_events_and_everything_else_unchanged() {
    let target_instance_id = Some("@counter@a".to_owned());
    let called =
        EntityOperationCalled { target_instance_id: target_instance_id.clone(), ..Default::default() };
    let requested = EntityLockRequested { lock_set: vec!["@counter@a".to_owned()], ..Default::default() };
    let unlock = EntityUnlockSent { target_instance_id, ..Default::default() };
    let granted = event(-1, EventKind::EntityLockGranted(EntityLockGranted::default()));
    let past = [
        event(0, EventKind::EntityOperationCalled(called)),
        granted.clone(),
        event(1, EventKind::EntityLockRequested(requested)),
        event(2, EventKind::EntityUnlockSent(unlock)),
        granted.clone(),
    ];
    let sent = |id, name: &str| {
        let sent = EventSent { instance_id: "@counter@a".into(), name: name.into(), input: None };
        event(id, EventKind::EventSent(sent))
    };
    let expected = [sent(0, "op"), granted.clone(), sent(1, "op"), sent(2, "release"), granted.clone()];
    let expected: Vec<_> = expected.iter().map(on_the_wire).collect();
    let past: Vec<_> = past.iter().map(on_the_wire).collect();

    let item = |past_events| {
        let request = wire::OrchestratorRequest {
            instance_id: "i".into(),
            past_events,
            new_events: vec![on_the_wire(&granted)],
            ..Default::default()
        };
        let request = Some(wire::work_item::Request::OrchestratorRequest(request));
        Bytes::from(wire::WorkItem { completion_token: "t".into(), request }.encode_to_vec())
    };
    assert_eq!(work_item(item(past.clone()), QUIRKS_SINCE), item(expected.clone()));
    let untouched = item(vec![on_the_wire(&granted)]);
    assert_eq!(work_item(untouched.clone(), QUIRKS_SINCE).as_ptr(), untouched.as_ptr(), "not even copied");
    let chunk_of = |events| Bytes::from(wire::HistoryChunk { events }.encode_to_vec());
    assert_eq!(chunk(chunk_of(past), QUIRKS_SINCE), chunk_of(expected));
}

#[test]
fn distant_signals_are_omitted_once_the_partition_ignores_repeats() {
    let signal = |days: i64| {
        let scheduled_time = Some(Timestamp::new(days * 86_400, 0).into());
        let signal =
            EntityOperationSignaled { request_id: "id".into(), scheduled_time, ..Default::default() };
        on_the_wire(&event(0, EventKind::EntityOperationSignaled(signal)))
    };
    let chunk_of = |events| Bytes::from(wire::HistoryChunk { events }.encode_to_vec());
    let both = chunk_of(vec![signal(30), signal(1)]);
    assert_eq!(chunk(both.clone(), QUIRKS_SINCE), chunk_of(vec![signal(1)]));
    assert_eq!(chunk(both.clone(), QUIRKS_SINCE - 1), both);
}
