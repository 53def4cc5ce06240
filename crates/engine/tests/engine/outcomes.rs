//! Activity results that the leader batches into one entry must act as if each were applied alone.

use engine::event::{Action, ActionKind, ScheduleTask};
use engine::id::InstanceId;
use engine::partition::command::{Command, CompleteActivities, CompleteActivity};
use engine::partition::effect::{Effect, Effects, Refusal, Reply};

use crate::payloads::{answer, start, turn};
use crate::support::{Machine, Memory};

/// A machine with two instances that wait for two activities each, and the outcomes of all four.
fn waiting(memory: Memory) -> (Machine, Vec<CompleteActivity>) {
    let mut machine = Machine::led(memory);
    for id in ["a", "b"] {
        machine.apply(start(id, "1"));
        let first = turn(&mut machine, &InstanceId::parse(id).unwrap(), 4 << 20);
        let task = |id| Action { id, kind: Some(ActionKind::ScheduleTask(ScheduleTask::default())) };
        answer(&mut machine, &first, vec![task(1), task(2)]);
    }
    let epoch = machine.epoch();
    let outcome = |effect: Effect| match effect {
        Effect::OfferActivity { activity, .. } => Some(CompleteActivity {
            epoch,
            execution: "0".repeat(32),
            task: i32::try_from(activity.ordinal).unwrap() + 1,
            activity,
            result: Some("2".to_owned()),
            ..CompleteActivity::default()
        }),
        _ => None,
    };
    let outcomes = machine.outstanding().into_iter().filter_map(outcome).collect();
    (machine, outcomes)
}

fn replies(effects: Effects) -> Vec<Reply> {
    let reply = |effect: Effect| if let Effect::Reply(reply) = effect { Some(reply) } else { None };
    effects.into_iter().filter_map(reply).collect()
}

#[test]
fn batched_activity_results_act_as_if_applied_separately() {
    let (mut alone, mut outcomes) = waiting(Memory::Keeps);
    assert_eq!(outcomes.len(), 4);
    let mut foreign = outcomes[1].clone();
    foreign.epoch.lineage += 1;
    outcomes.extend([outcomes[0].clone(), foreign]);
    // Interleave the results of the two instances.
    outcomes.swap(1, 2);
    let one_by_one: Vec<Reply> = outcomes
        .iter()
        .flat_map(|one| replies(alone.apply(Command::CompleteActivity(one.clone())).0))
        .collect();
    let stale = Reply::Refused(Refusal::StaleWorkItem);
    assert_eq!(one_by_one, [Reply::Done, Reply::Done, Reply::Done, Reply::Done, Reply::Unchanged, stale]);
    for memory in [Memory::Keeps, Memory::Forgets] {
        let (mut machine, _) = waiting(memory);
        let command = CompleteActivities { outcomes: outcomes.clone() };
        let (effects, _) = machine.apply(Command::CompleteActivities(command));
        assert_eq!(replies(effects), one_by_one);
        machine.check();
        for id in ["a", "b"] {
            let id = InstanceId::parse(id).unwrap();
            let (one, other) = (turn(&mut alone, &id, 4 << 20), turn(&mut machine, &id, 4 << 20));
            assert_eq!((one.delivered, one.new_events.len()), (2, 3));
            assert_eq!((other.delivered, other.new_events.len()), (2, 3));
        }
    }
}
