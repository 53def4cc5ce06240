//! Wide fan-outs and derived ids, before and after the cluster version that allows them.

use engine::event::{Action, ActionKind, CreateSubOrchestration, ScheduleTask};
use engine::id::InstanceId;
use engine::partition::command::{Command, CompleteActivities, CompleteActivity};
use engine::partition::effect::Effect;
use engine::partition::view::{self, InstanceView, OpenTasks, Waiting};
use engine::rows::WriteSet;

use crate::payloads::{answer, completion, start, turn};
use crate::support::{Machine, Memory};

fn activities(width: i32) -> Vec<Action> {
    let task = ScheduleTask { name: "leaf".to_owned(), ..ScheduleTask::default() };
    (0..width).map(|id| Action { id, kind: Some(ActionKind::ScheduleTask(task.clone())) }).collect()
}

fn after_first_turn(cluster_version: u32, id: &str, actions: Vec<Action>) -> InstanceView {
    let mut machine = Machine { cluster_version, ..Machine::led(Memory::Keeps) };
    machine.apply(start(id, "1"));
    let id = InstanceId::parse(id).unwrap();
    let first = turn(&mut machine, &id, usize::MAX);
    let command = Some(completion(&machine, &first, actions));
    let entry = engine::partition::command::Entry { at: machine.at.into(), cluster_version, command };
    machine.id.index += 1;
    // `Machine::apply` loads the rows that the current cluster version needs, which differ here.
    while let Err(needs) = engine::partition::try_apply(&mut machine.rows, machine.id, &entry) {
        machine.load(&needs);
    }
    machine.submit(|rows| view::instance(rows, &id, false)).unwrap()
}

/// Runs a fan-out with a cold cache. Returns the passes over its first turn and the bytes written in all.
fn fan_out_cost(width: i32) -> (usize, usize) {
    let bytes = |writes: WriteSet| -> usize {
        writes.iter().map(|(key, value)| key.as_bytes().len() + value.as_ref().map_or(0, |it| it.len())).sum()
    };
    let (mut machine, id) = (Machine::led(Memory::Forgets), InstanceId::parse("wide").unwrap());
    machine.apply(start("wide", "1"));
    let first = turn(&mut machine, &id, usize::MAX);
    let command = completion(&machine, &first, activities(width));
    let passes = machine.rounds_of(&command);
    let (effects, writes) = machine.apply(command);
    let mut written = bytes(writes);
    let template = CompleteActivity {
        execution: first.execution.to_string(),
        epoch: machine.epoch(),
        ..Default::default()
    };
    let results = effects.into_iter().filter_map(|effect| {
        let Effect::OfferActivity { activity, .. } = effect else { return None };
        Some(CompleteActivity { activity, ..template.clone() })
    });
    for outcomes in Vec::from_iter(results).chunks(250) {
        let command = Command::CompleteActivities(CompleteActivities { outcomes: outcomes.to_vec() });
        written += bytes(machine.apply(command).1);
    }
    let last = turn(&mut machine, &id, usize::MAX);
    assert_eq!(last.delivered, width.cast_unsigned(), "one turn delivers all results");
    (passes, written + bytes(answer(&mut machine, &last, Vec::new())))
}

#[test]
fn a_fan_out_of_100_000_costs_in_proportion_to_its_width() {
    let ((narrow_passes, narrow), (wide_passes, wide)) = (fan_out_cost(2_000), fan_out_cost(100_000));
    assert_eq!(wide_passes, narrow_passes);
    assert!(wide <= narrow * 55, "50 times the width writes {wide} bytes instead of {narrow}");
}

#[test]
fn edition_4_keeps_its_action_limit() {
    let failure = after_first_turn(4, "wide", activities(20_001)).failure.unwrap();
    assert_eq!(failure.error_message, "the turn asks for 20001 actions, more than 20000");
}

#[test]
fn a_child_of_the_longest_root_id_starts_from_edition_5() {
    let root = "𝄞".repeat(100);
    let child = CreateSubOrchestration { instance_id: format!("{root}:0001"), ..Default::default() };
    let actions = vec![Action { id: 1, kind: Some(ActionKind::CreateSubOrchestration(child)) }];
    let one_child = Waiting::Tasks(OpenTasks { children: 1, ..OpenTasks::default() });
    assert_eq!(after_first_turn(5, &root, actions.clone()).waiting, one_child);
    assert_eq!(after_first_turn(4, &root, actions).inbox, 1, "the child's failure is in the inbox");
}
