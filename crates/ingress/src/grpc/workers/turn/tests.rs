//! Tests turn validation. User code must never cause endless redelivery.

use engine::event::{Array, EntityOperationSignaled, Object, OrchestrationInstance, RewindOrchestration};
use engine::event::{
    CreateSubOrchestration, CreateTimer, EntityOperationCalled, ScheduleTask, SendEntityMessage, SendEvent,
};
use engine::partition::command::{Command, CompleteActivities, CompleteActivity, Entry};

use super::*;

fn action(kind: ActionKind) -> Action {
    Action { id: 1, kind: Some(kind) }
}

fn checked(actions: Vec<Action>, bytes: usize) -> Result<Vec<Action>, String> {
    check(TurnAnswer { actions, ..TurnAnswer::default() }, bytes).map(|answer| answer.actions)
}

fn task(name: &str, input: &str) -> Action {
    let task = ScheduleTask { name: name.into(), input: Some(input.into()), ..ScheduleTask::default() };
    action(ActionKind::ScheduleTask(task))
}

fn ended(status: OrchestrationStatus) -> CompleteOrchestration {
    CompleteOrchestration { orchestration_status: status as i32, ..CompleteOrchestration::default() }
}

/// The error type with which this action fails the orchestration; empty if it does not.
fn failure_of(kind: Action) -> String {
    let checked = checked(vec![task("fine", "1"), kind.clone()], 10).expect("a usable answer");
    if checked == [task("fine", "1"), kind] {
        return String::new();
    }
    let [Action { id: -1, kind: Some(ActionKind::CompleteOrchestration(completion)) }] = checked.as_slice()
    else {
        panic!("neither unchanged nor failed: {checked:?}");
    };
    assert_eq!(completion.orchestration_status, OrchestrationStatus::Failed as i32);
    let failure = completion.failure_details.as_ref().expect("a failure has details");
    assert!(failure.is_non_retriable);
    failure.error_type.clone()
}

#[test]
fn valid_actions_pass_unchanged() {
    assert_eq!(failure_of(task("a", &"x".repeat(VALUE_BYTES_MAX))), "");
    let child = CreateSubOrchestration { name: "child".into(), ..CreateSubOrchestration::default() };
    assert_eq!(failure_of(action(ActionKind::CreateSubOrchestration(child))), "");
    for status in [OrchestrationStatus::Completed, OrchestrationStatus::ContinuedAsNew] {
        assert_eq!(failure_of(action(ActionKind::CompleteOrchestration(ended(status)))), "");
    }
}

#[test]
fn errors_caused_by_user_code_fail_the_orchestration() {
    assert_eq!(failure_of(task("a", &"x".repeat(VALUE_BYTES_MAX + 1))), "PayloadTooLarge");
    assert_eq!(failure_of(task("", "1")), "InvalidAction");
    let child = CreateSubOrchestration {
        name: "child".into(),
        instance_id: "x".repeat(1_001),
        ..CreateSubOrchestration::default()
    };
    assert_eq!(failure_of(action(ActionKind::CreateSubOrchestration(child))), "InvalidAction");
    let mut large = ended(OrchestrationStatus::Completed);
    large.result = Some("x".repeat(VALUE_BYTES_MAX + 1));
    assert_eq!(failure_of(action(ActionKind::CompleteOrchestration(large))), "PayloadTooLarge");
}

#[test]
fn events_to_entities_and_rewind_actions_fail_the_orchestration() {
    let target =
        OrchestrationInstance { instance_id: "@counter@a".into(), ..OrchestrationInstance::default() };
    let event = SendEvent { instance: Some(target), name: "go".into(), data: None };
    assert_eq!(failure_of(action(ActionKind::SendEvent(event))), "NotSupported");
    let rewind = ActionKind::RewindOrchestration(RewindOrchestration::default());
    assert_eq!(failure_of(action(rewind)), "NotSupported");
}

#[test]
fn maximum_size_turn_is_accepted_and_a_larger_one_fails_the_orchestration() {
    let largest = checked(vec![task("a", "1"); TURN_ACTIONS_MAX], TURN_BYTES_MAX).expect("a usable answer");
    assert_eq!(largest.len(), TURN_ACTIONS_MAX);
    for (actions, bytes) in
        [(vec![task("a", "1")], TURN_BYTES_MAX + 1), (vec![task("a", "1"); TURN_ACTIONS_MAX + 1], 9)]
    {
        let checked = checked(actions, bytes).expect("a usable answer");
        let [Action { kind: Some(ActionKind::CompleteOrchestration(completion)), .. }] = checked.as_slice()
        else {
            panic!("not failed");
        };
        let failure = completion.failure_details.as_ref().expect("details");
        assert_eq!(failure.error_type, "PayloadTooLarge");
        assert!(failure.error_message.ends_with("(OL-3007)"), "{}", failure.error_message);
    }
}

#[test]
fn responses_that_no_sdk_sends_are_invalid() {
    for kind in [
        None,
        Some(ActionKind::CreateTimer(CreateTimer::default())),
        Some(ActionKind::SendEvent(SendEvent::default())),
        Some(ActionKind::CompleteOrchestration(ended(OrchestrationStatus::Running))),
    ] {
        assert!(checked(vec![Action { id: 1, kind }], 10).is_err());
    }
}

#[test]
fn termination_drops_all_other_actions() {
    let asked =
        || vec![ActionKind::ScheduleTask(ScheduleTask { name: "charge".into(), ..ScheduleTask::default() })];
    for (status, left) in [(OrchestrationStatus::Terminated, 1), (OrchestrationStatus::Completed, 2)] {
        let kinds = asked().into_iter().chain([ActionKind::CompleteOrchestration(ended(status))]);
        let actions = kinds.map(|kind| Action { id: 1, kind: Some(kind) }).collect();
        let checked = checked(actions, 10).expect("usable");
        assert_eq!(checked.len(), left, "{status:?}: {checked:?}");
        assert!(matches!(&checked[left - 1].kind, Some(ActionKind::CompleteOrchestration(_))));
    }
}

#[test]
fn non_determinism_failure_drops_all_other_actions() {
    for (error_type, message, left) in [
        ("durabletask.task.NonDeterminismError", "Failed to restore orchestration state", 1),
        ("NonDeterminismError", "A previous execution called callActivity with ID=1", 1),
        ("DurableTask.Core.Exceptions.NonDeterministicOrchestrationException", "", 1),
        ("com.microsoft.durabletask.NonDeterministicOrchestratorException", "", 1),
        ("*errors.errorString", "a previous execution called CallActivity for 'reserve'", 1),
        ("*errors.errorString", "the card was declined", 2),
        ("durabletask.task.TaskFailedError", "a previous execution called a child", 2),
    ] {
        let fails = failed(FailureDetails::new(error_type, message.to_owned()));
        let checked = checked(vec![task("charge", "1"), fails.clone()], 10).expect("usable");
        assert_eq!((checked.len(), checked.last()), (left, Some(&fails)), "{error_type}: {message}");
    }
}

#[test]
fn input_that_could_block_a_later_message_is_not_accepted() {
    assert_eq!(failure_of(task("ends like a reference \u{10FFFF}0", "1")), INVALID);
    let huge = "\x1f".repeat(6 << 20);
    let call = EntityOperationCalled {
        operation: "add".into(),
        target_instance_id: Some(huge.clone()),
        ..EntityOperationCalled::default()
    };
    let kind = Some(EntityMessage::EntityOperationCalled(call));
    assert_eq!(failure_of(action(ActionKind::SendEntityMessage(SendEntityMessage { kind }))), INVALID);
    let child = |child| vec![action(ActionKind::CreateSubOrchestration(child))];
    let plain = CreateSubOrchestration { name: "child".into(), ..CreateSubOrchestration::default() };
    let tags = [("a".to_owned(), "x".repeat(NAME_BYTES_MAX + 1))].into();
    assert_eq!(failure_of(child(CreateSubOrchestration { tags, ..plain.clone() }).remove(0)), INVALID);
    let quoted = checked(child(CreateSubOrchestration { instance_id: huge.clone(), ..plain.clone() }), 10);
    assert!(quoted.expect("usable")[0].encoded_len() <= NOTE_BYTES_MAX);
    let parent_trace_context = Some(engine::event::TraceContext { span_id: huge, ..Default::default() });
    let traced = checked(child(CreateSubOrchestration { parent_trace_context, ..plain.clone() }), 10);
    assert_eq!(traced, Ok(child(plain)));
}

#[test]
fn orchestration_cannot_set_a_signals_trace_extension() {
    let signal = |trace| {
        let signal = EntityOperationSignaled { operation: "add".into(), trace, ..Default::default() };
        let kind = Some(EntityMessage::EntityOperationSignaled(signal));
        vec![action(ActionKind::SendEntityMessage(SendEntityMessage { kind }))]
    };
    assert_eq!(checked(signal(Some(Box::default())), 10), Ok(signal(None)));
}

#[test]
fn quoted_payload_reference_is_neutralised() {
    let quoted = format!("no such order: \u{10FFFF}{}", "0".repeat(72));
    let mut failure = FailureDetails::new("ValueError", quoted.clone());
    fit(&mut failure);
    let answer = TurnAnswer { custom_status: Some(quoted), ..TurnAnswer::default() };
    let status = check(answer, 10).expect("usable").custom_status.expect("a status");
    assert_eq!(status, failure.error_message);
    assert!(status.starts_with("no such order: ") && !engine::payload::has_reference(status.as_bytes()));
}

#[test]
fn failure_nesting_stays_within_the_log_decoders_limit() {
    let nested = |levels: usize| {
        (0..levels).fold(Value { kind: Some(ValueKind::Bool(true)) }, |value, level| {
            let fields = [("of".to_owned(), value.clone())].into();
            let array = ValueKind::Array(Array { values: vec![value] });
            Value { kind: Some(if level % 2 == 0 { ValueKind::Object(Object { fields }) } else { array }) }
        })
    };
    let properties = || [("kept".to_owned(), nested(8)), ("gone".to_owned(), nested(9))].into();
    let mut failure = FailureDetails { properties: properties(), ..FailureDetails::new("E", String::new()) };
    for _ in 0..40 {
        let inner = Some(Box::new(failure));
        failure =
            FailureDetails { inner_failure: inner, properties: properties(), ..FailureDetails::default() };
    }
    fit(&mut failure);
    assert_eq!(failure.properties.keys().collect::<Vec<_>>(), ["kept"]);
    let complete = CompleteActivity { failure: Some(failure), ..CompleteActivity::default() };
    let command = Some(Command::CompleteActivities(CompleteActivities { outcomes: vec![complete] }));
    let entry = Entry { command, ..Entry::default() };
    assert_eq!(Entry::decode(entry.encode_to_vec().as_slice()).as_ref(), Ok(&entry));
}

#[test]
fn huge_failure_is_truncated_at_a_character_boundary() {
    let mut failure = FailureDetails::new("E", "é".repeat(1 << 20));
    failure.stack_trace = Some("x".repeat(1 << 21));
    failure.inner_failure = Some(Box::new(FailureDetails::new("Inner", String::new())));
    fit(&mut failure);
    assert!(failure.encoded_len() <= NOTE_BYTES_MAX);
    assert!(failure.error_message.starts_with('é') && failure.error_type == "E");
}

#[test]
fn a_custom_status_that_is_too_large_fails_the_orchestration() {
    let status =
        |bytes: usize| TurnAnswer { custom_status: Some("x".repeat(bytes)), ..TurnAnswer::default() };
    assert_eq!(check(status(1 << 20), 10).expect("usable").actions, []);
    let failed = check(status((1 << 20) + 1), 10).expect("usable");
    assert_eq!((failed.actions.len(), failed.custom_status), (1, None));
}

#[test]
fn unstorable_entity_message_fails_the_orchestration() {
    let call = |operation: &str, input: usize| {
        let call = EntityOperationCalled {
            operation: operation.into(),
            input: Some("x".repeat(input)),
            target_instance_id: Some("@counter@a".into()),
            ..EntityOperationCalled::default()
        };
        let kind = Some(EntityMessage::EntityOperationCalled(call));
        action(ActionKind::SendEntityMessage(SendEntityMessage { kind }))
    };
    assert_eq!(failure_of(call("", 0)), "");
    assert_eq!(failure_of(call(&"x".repeat(NAME_BYTES_MAX + 1), 0)), "InvalidAction");
    assert_eq!(failure_of(call("add", VALUE_BYTES_MAX + 1)), "PayloadTooLarge");
    assert_eq!(failure_of(call("add", VALUE_BYTES_MAX)), "");
}

#[test]
fn payload_reference_is_not_accepted_as_a_sender_or_carryover_event_name() {
    let marked = || "\u{10FFFF}".to_owned();
    let unlock = engine::event::EntityUnlockSent { parent_instance_id: Some(marked()), ..Default::default() };
    let kind = Some(EntityMessage::EntityUnlockSent(unlock));
    assert_eq!(
        failure_of(action(ActionKind::SendEntityMessage(SendEntityMessage { kind }))),
        "InvalidAction"
    );
    let kind =
        Some(EventKind::EventRaised(engine::event::EventRaised { name: marked(), ..Default::default() }));
    let mut continued = ended(OrchestrationStatus::ContinuedAsNew);
    continued.carryover_events.push(engine::event::HistoryEvent { kind, ..Default::default() });
    assert_eq!(failure_of(action(ActionKind::CompleteOrchestration(continued))), "InvalidAction");
}

#[test]
fn only_events_to_an_instance_that_continues_as_new_are_carried_over() {
    let send = |to: &str, name: &str| {
        let instance = Some(OrchestrationInstance { instance_id: to.into(), execution_id: None });
        action(ActionKind::SendEvent(SendEvent { instance, name: name.into(), data: None }))
    };
    let now = engine::time::Timestamp::ZERO.into();
    let raised = |name: &str| {
        let kind = EventKind::EventRaised(engine::event::EventRaised { name: name.into(), input: None });
        engine::event::HistoryEvent { event_id: -1, timestamp: Some(now), kind: Some(kind) }
    };
    let converted = |status| {
        let end = CompleteOrchestration { carryover_events: vec![raised("4")], ..ended(status) };
        let end = action(ActionKind::CompleteOrchestration(end));
        let mut actions = vec![send("own", "1"), send("other", "2"), end, send("own", "3")];
        carry_over_own_events(&mut actions, "own", now);
        actions
    };
    assert_eq!(converted(OrchestrationStatus::Completed).len(), 4);
    let status = OrchestrationStatus::ContinuedAsNew;
    let end = CompleteOrchestration {
        carryover_events: vec![raised("1"), raised("3"), raised("4")],
        ..ended(status)
    };
    assert_eq!(converted(status), [send("other", "2"), action(ActionKind::CompleteOrchestration(end))]);
}
