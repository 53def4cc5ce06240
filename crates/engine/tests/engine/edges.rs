//! Cases that transcripts cannot express, such as messages of a later version and histories at the size limit.

use engine::event::{Action, ActionKind, CompleteOrchestration, CreateSubOrchestration, ScheduleTask};
use engine::id::{InstanceId, PartitionId};
use engine::limits::{NOTE_BYTES_MAX, REWIND_BYTES_MAX};
use engine::partition::StatusName;
use engine::partition::command::*;
use engine::partition::effect::{Effect, Refusal, Reply};
use engine::partition::view;

use crate::payloads::{answer, completion, name, start, store, turn};
use crate::support::{LINEAGE, Machine, Memory, raise_epoch};

#[test]
fn a_message_of_an_unknown_kind_behind_a_gap_acknowledges_nothing() {
    let mut machine = Machine::led(Memory::Keeps);
    let mut acknowledged = |first| {
        let messages = vec![Message::default()];
        let command = ReceiveMessages {
            from: 0,
            from_lineage: LINEAGE,
            to_lineage: LINEAGE,
            first,
            messages,
            from_index: 0,
        };
        machine.apply(Command::ReceiveMessages(command)).0.into_iter().collect::<Vec<_>>()
    };
    for (first, upto) in [(2, 0), (1, 1), (2, 2)] {
        assert_eq!(acknowledged(first), [Effect::Acknowledge { to: PartitionId(0), upto }]);
    }
}

/// Fails an instance with an input of this size. Returns its history size and the reply to a rewind.
fn rewound(input_bytes: u64) -> (u64, Option<Reply>) {
    let (mut machine, id) = (Machine::led(Memory::Keeps), InstanceId::parse("a").unwrap());
    machine.apply(start("a", "1"));
    let input = Some("x".repeat(usize::try_from(input_bytes).unwrap()));
    let schedule = ActionKind::ScheduleTask(ScheduleTask { input, ..ScheduleTask::default() });
    let fails = ActionKind::CompleteOrchestration(CompleteOrchestration {
        orchestration_status: 3,
        ..Default::default()
    });
    let first = turn(&mut machine, &id, 4 << 20);
    answer(
        &mut machine,
        &first,
        vec![Action { id: 1, kind: Some(schedule) }, Action { id: 2, kind: Some(fails) }],
    );
    let bytes = machine.submit(|rows| view::instance(rows, &id, false)).unwrap().history_bytes;
    let (effects, _) =
        machine.apply(Command::Rewind(Rewind { instance: "a".to_owned(), ..Rewind::default() }));
    (bytes, effects.into_iter().find_map(|it| if let Effect::Reply(reply) = it { Some(reply) } else { None }))
}

#[test]
fn a_history_is_rewound_up_to_its_limit_and_not_a_byte_beyond() {
    let (bytes, _) = rewound(REWIND_BYTES_MAX);
    let fits = REWIND_BYTES_MAX - (bytes - REWIND_BYTES_MAX);
    assert_eq!(rewound(fits), (REWIND_BYTES_MAX, Some(Reply::Done)));
    assert_eq!(rewound(fits + 1), (REWIND_BYTES_MAX + 1, Some(Reply::Refused(Refusal::HistoryTooLarge))));
}

/// Whether an activity that accompanies a failure is scheduled, given an input of this size.
fn runs_beside_a_failure(input_bytes: u64) -> bool {
    let (mut machine, id) = (Machine::led(Memory::Keeps), InstanceId::parse("a").unwrap());
    machine.apply(start("a", "1"));
    let input = Some("x".repeat(usize::try_from(input_bytes).unwrap()));
    let long = ActionKind::ScheduleTask(ScheduleTask { input, ..ScheduleTask::default() });
    let first = turn(&mut machine, &id, 4 << 20);
    answer(&mut machine, &first, vec![Action { id: 1, kind: Some(long) }]);
    machine.apply(Command::RaiseEvent(RaiseEvent { instance: "a".to_owned(), ..RaiseEvent::default() }));
    let schedule =
        ActionKind::ScheduleTask(ScheduleTask { name: "last".to_owned(), ..ScheduleTask::default() });
    let fails = ActionKind::CompleteOrchestration(CompleteOrchestration {
        orchestration_status: 3,
        ..Default::default()
    });
    let second = turn(&mut machine, &id, 4 << 20);
    answer(
        &mut machine,
        &second,
        vec![Action { id: 2, kind: Some(schedule) }, Action { id: 3, kind: Some(fails) }],
    );
    assert_eq!(machine.submit(|rows| view::instance(rows, &id, false)).unwrap().status, StatusName::Failed);
    machine.outstanding().iter().any(|it| matches!(it, Effect::OfferActivity { name, .. } if name == "last"))
}

#[test]
fn actions_sent_with_a_failure_are_dropped_if_the_history_is_too_long_to_check() {
    assert!(runs_beside_a_failure(REWIND_BYTES_MAX - 1_024));
    assert!(!runs_beside_a_failure(REWIND_BYTES_MAX));
}

#[test]
fn a_page_of_instances_with_long_reasons_ends_early_and_can_be_continued() {
    let mut machine = Machine::led(Memory::Keeps);
    for id in ["a", "b", "c", "d", "e"] {
        machine.apply(start(id, "1"));
        let reason = Some("x".repeat(NOTE_BYTES_MAX));
        machine.apply(Command::Suspend(Suspend {
            instance: id.to_owned(),
            request: None,
            reason,
            caller: String::new(),
        }));
    }
    for statuses in [Vec::new(), vec![StatusName::Suspended]] {
        let filter = view::InstancesFilter { statuses, ..Default::default() };
        let first = machine.submit(|rows| view::instances(rows, &filter, None, 100));
        let second = machine.submit(|rows| view::instances(rows, &filter, first.next.as_ref(), 100));
        assert_eq!((first.instances.len(), second.instances.len(), second.next), (3, 2, None), "{filter:?}");
    }
}

#[test]
fn a_long_inbox_is_not_loaded_chunk_by_chunk() {
    let (mut machine, id) = (Machine::led(Memory::Keeps), InstanceId::parse("a").unwrap());
    machine.apply(start("a", "1"));
    let event = RaiseEvent { instance: "a".into(), input: Some("x".repeat(5_000)), ..Default::default() };
    (0..200).for_each(|_| drop(machine.apply(Command::RaiseEvent(event.clone()))));
    let due = turn(&mut machine, &id, 4 << 20);
    let answer = completion(&machine, &due, Vec::new());
    let rounds = machine.rounds_of(&answer);
    assert!(due.delivered == 201 && rounds < 30, "{rounds}");
}

#[test]
fn a_large_turn_does_not_restart_per_child_partition() {
    let mut machine = Machine::new(Memory::Keeps);
    let Command::RaiseEpoch(first) = raise_epoch() else { panic!("an epoch") };
    let id = InstanceId::parse("a").unwrap();
    machine.apply(Command::RaiseEpoch(RaiseEpoch {
        partition: id.partition(256).0,
        partitions: 256,
        ..first
    }));
    machine.apply(start("a", "1"));
    let due = turn(&mut machine, &id, 4 << 20);
    let action = |id| {
        let child =
            CreateSubOrchestration { instance_id: format!("c{id}"), name: "n".into(), ..Default::default() };
        let task = ScheduleTask { name: "n".into(), ..Default::default() };
        let kind =
            if id < 300 { ActionKind::ScheduleTask(task) } else { ActionKind::CreateSubOrchestration(child) };
        Action { id, kind: Some(kind) }
    };
    let answer = completion(&machine, &due, (1..1_000).map(action).collect());
    let rounds = machine.rounds_of(&answer);
    assert!(machine.apply(answer).1.len() > 1_500 && rounds < 20, "{rounds}");
}

/// A machine whose instance `a` has received 26 events, each with a distinct large payload.
fn with_large_values() -> Machine {
    let mut machine = Machine::led(Memory::Keeps);
    machine.apply(start("a", "1"));
    for letter in 'a'..='z' {
        machine.apply(store(letter.try_into().unwrap(), 9, 0..9, 1_000));
        let mut input = format!("big.{letter}9");
        name(&mut input);
        let event = RaiseEvent { instance: "a".into(), input: Some(input), ..Default::default() };
        machine.apply(Command::RaiseEvent(event));
    }
    machine
}

#[test]
fn a_history_page_loads_its_large_payloads_at_once() {
    let (mut machine, id) = (with_large_values(), InstanceId::parse("a").unwrap());
    let due = turn(&mut machine, &id, 4 << 20);
    answer(&mut machine, &due, Vec::new());
    assert!(machine.submit(|rows| view::history(rows, &id, 0, 100)).unwrap().events.len() > 26);
    let rounds = machine.rounds(|rows| view::history(rows, &id, 0, 100));
    assert!(rounds < 10, "{rounds}");
}

#[test]
fn releasing_many_large_payloads_does_not_restart_the_entry_for_each() {
    let mut machine = with_large_values();
    let end = Command::Terminate(Terminate { instance: "a".into(), ..Default::default() });
    let follows = |effect| if let Effect::FollowUp(command) = effect { Some(*command) } else { None };
    let sweep = machine.apply(end).0.into_iter().find_map(follows).unwrap();
    let rounds = machine.rounds_of(&sweep);
    assert!(machine.apply(sweep).1.len() > 2 * 26 && rounds < 20, "{rounds}");
}

#[test]
fn a_page_of_new_children_does_not_restart_the_entry_for_each() {
    let child = |number| StartChild { instance: format!("c{number}"), ..Default::default() };
    let messages =
        (0..256).map(|number| Message { body: Some(MessageBody::StartChild(child(number))) }).collect();
    let page = ReceiveMessages {
        from: 0,
        from_lineage: LINEAGE,
        to_lineage: LINEAGE,
        first: 1,
        messages,
        from_index: 0,
    };
    let rounds = Machine::led(Memory::Keeps).rounds_of(&Command::ReceiveMessages(page));
    assert!(rounds < 10, "{rounds}");
}

#[test]
fn a_page_for_instances_that_are_not_in_memory_takes_as_many_attempts_as_one_message() {
    let mut machine = Machine::led(Memory::Keeps);
    (0..256).for_each(|number| drop(machine.apply(start(&format!("c{number}"), "1"))));
    let end = |number| TerminateInstance { instance: format!("c{number}"), ..Default::default() };
    let [one, all] = [1, 256].map(|count| {
        let messages = (0..count).map(|it| Message { body: Some(MessageBody::TerminateInstance(end(it))) });
        let messages = messages.collect();
        let page = ReceiveMessages {
            from: 0,
            from_lineage: LINEAGE,
            to_lineage: LINEAGE,
            first: 1,
            messages,
            from_index: 0,
        };
        machine.rounds_of(&Command::ReceiveMessages(page))
    });
    assert_eq!(one, all);
}

#[test]
fn due_timers_load_their_instances_together_and_then_the_short_histories() {
    let mut machine = Machine::led(Memory::Forgets);
    // If a large payload exists, the same entry also scans for unreferenced ones.
    machine.apply(store(b'p', 9, 0..9, 1_000));
    for number in 0..100 {
        let id = InstanceId::parse(&format!("t{number}")).unwrap();
        machine.apply(start(id.as_str(), &"1".repeat(if number < 90 { 1 } else { 9_000 })));
        let (first, timer) = (turn(&mut machine, &id, 4 << 20), ActionKind::CreateTimer(Default::default()));
        answer(&mut machine, &first, vec![Action { id: 1, kind: Some(timer) }]);
    }
    let missed = std::iter::from_fn(|| {
        let needs = engine::partition::needs(&Command::FireTimers(FireTimers {}), machine.at, &machine.rows);
        (!needs.is_empty()).then(|| machine.load(&needs)).map(|()| needs.keys.len())
    });
    let missed: Vec<usize> = missed.take(20).collect();
    assert!(missed.ends_with(&[200, 90]), "an instance and a timer each, and no long history: {missed:?}");
}

#[test]
fn a_turn_with_a_streamed_history_includes_all_pending_events() {
    let (mut machine, id) = (Machine::led(Memory::Keeps), InstanceId::parse("a").unwrap());
    machine.apply(start("a", &"x".repeat(5 << 20)));
    let first = turn(&mut machine, &id, 4 << 20);
    answer(&mut machine, &first, Vec::new());
    let event = RaiseEvent { instance: "a".into(), ..Default::default() };
    (0..10).for_each(|_| drop(machine.apply(Command::RaiseEvent(event.clone()))));
    assert_eq!(turn(&mut machine, &id, 4 << 20).delivered, 10);
}

#[test]
fn a_rewind_is_refused_if_the_children_do_not_fit_one_entry() {
    let (mut machine, id) = (Machine::led(Memory::Keeps), InstanceId::parse("a").unwrap());
    let Command::StartOrchestration(mut begin) = start("a", "1") else { panic!("it is a start") };
    (begin.name, begin.version) = ("n".repeat(1_024), Some("v".repeat(1_024)));
    machine.apply(Command::StartOrchestration(begin));
    let fails = CompleteOrchestration { orchestration_status: 3, ..Default::default() };
    let children = std::iter::repeat_n(ActionKind::CreateSubOrchestration(Default::default()), 8_000);
    let kinds = children.chain([ActionKind::CompleteOrchestration(fails)]);
    let first = turn(&mut machine, &id, 4 << 20);
    answer(&mut machine, &first, (1..).zip(kinds).map(|(id, it)| Action { id, kind: Some(it) }).collect());
    let (effects, _) = machine.apply(Command::Rewind(Rewind { instance: "a".into(), ..Default::default() }));
    assert!(effects.into_iter().any(|it| it == Effect::Reply(Reply::Refused(Refusal::HistoryTooLarge))));
}
