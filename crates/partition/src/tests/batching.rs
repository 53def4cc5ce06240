//! Tests which turn results share a log entry.

use engine::partition::effect::Refusal;

use super::*;

impl Solo {
    fn first_turn(&mut self, instance: &str, actions: Vec<Action>) -> Command {
        self.start_named(instance);
        self.answer_to_turn_of(instance, actions)
    }

    /// Submits commands in one round. Returns the number of new entries, and the replies in log order.
    fn submit_batch(&mut self, commands: Vec<Command>) -> (u64, Vec<Reply>) {
        let before = self.partition.applied().index;
        let to_event = |(command, ticket)| Event::asked(Request::Partition(command), Some(Ticket(ticket)));
        let mut events: Vec<Event> = commands.into_iter().zip(1..).map(to_event).collect();
        self.settled.clear();
        while !events.is_empty() {
            events = self.round(events);
        }
        let replies = self.settled.drain(..).map(|settled| match settled {
            Settled::Reply(Ok(Outcome::Partition(reply))) => reply,
            other => panic!("no reply but {other:?}"),
        });
        (self.partition.applied().index - before, replies.collect())
    }
}

#[test]
fn turns_share_an_entry_despite_a_stale_turn_and_an_activity_between_them() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    solo.complete_turn(vec![charge()]);
    let activity = solo.answer_to_activity(solo.offered_activity());
    let [a, b] = ["a", "b"].map(|id| solo.first_turn(id, vec![charge()]));
    let stale = CompleteOrchestrationTurn { instance: "purged".to_owned(), ..Default::default() };

    let found = solo.submit_batch(vec![a, Command::CompleteOrchestrationTurn(stale), activity, b]);

    let replies = vec![Reply::Done, Reply::Refused(Refusal::StaleWorkItem), Reply::Done, Reply::Done];
    assert_eq!(found, (2, replies));
    for (id, ended) in [("a", Ended::Accepted), ("purged", Ended::Refused), ("b", Ended::Accepted)] {
        assert!(
            solo.performed.contains(&ReleasedEffect::TurnEnded(InstanceId::parse(id).unwrap(), ended)),
            "{id}"
        );
    }
}

#[test]
fn a_fan_out_or_failure_gets_its_own_entry() {
    let failed =
        CompleteOrchestration { orchestration_status: StatusName::Failed.wire(), ..Default::default() };
    for actions in [vec![charge(); 17], vec![action(1, ActionKind::CompleteOrchestration(failed))]] {
        let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
        let turns = vec![solo.first_turn("a", vec![charge()]), solo.first_turn("b", actions)];
        assert_eq!(solo.submit_batch(turns), (2, vec![Reply::Done; 2]));
    }
}
