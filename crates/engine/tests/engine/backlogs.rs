//! The cost of an orchestration that works through waiting events, and continues as new with the rest.

use engine::event::{Action, ActionKind, CompleteOrchestration, EventKind, HistoryEvent};
use engine::id::InstanceId;
use engine::partition::command::{CarriedEvents, Command, RaiseEvent};
use prost::Message as _;

use crate::payloads::{bytes_of, completion, start, turn};
use crate::support::{Machine, Memory};

const CONTINUED_AS_NEW: i32 = 2;

/// Does what a leader does to a turn's result before logging it.
pub(crate) fn as_logged(machine: &mut Machine, mut command: Command) -> Command {
    let version = machine.cluster_version;
    if let Command::CompleteOrchestrationTurn(turn) = &mut command
        && let Some(carried) = machine.submit(|rows| CarriedEvents::find(rows, version, turn))
    {
        carried.replace_in(turn);
    }
    command
}

/// An instance with a worker that buffers events as the SDKs do.
struct Loop {
    machine: Machine,
    buffered: Vec<HistoryEvent>,
    /// Bytes logged, written and sent.
    bytes: [usize; 3],
    turns: usize,
}

impl Loop {
    /// Each event has its position as its input.
    fn with(names: impl Iterator<Item = &'static str>) -> Self {
        let mut machine = Machine::led(Memory::Forgets);
        machine.apply(start("a", "1"));
        for (position, name) in names.enumerate() {
            let (instance, name, input) = ("a".to_owned(), name.to_owned(), Some(format!("{position:300}")));
            machine.apply(Command::RaiseEvent(RaiseEvent { instance, name, input, ..RaiseEvent::default() }));
        }
        Self { machine, buffered: Vec::new(), bytes: [0; 3], turns: 0 }
    }

    /// Runs an execution that waits for one event, and returns that event's position.
    fn take(&mut self, name: &str) -> usize {
        loop {
            let turn = turn(&mut self.machine, &InstanceId::parse("a").unwrap(), 4 << 20);
            let events = turn.new_events.iter().map(|it| HistoryEvent::decode(it.clone()).unwrap());
            self.buffered.extend(events.filter(|it| matches!(it.kind, Some(EventKind::EventRaised(_)))));
            let found = self.buffered.iter().enumerate().find_map(|(index, event)| match &event.kind {
                Some(EventKind::EventRaised(it)) if it.name == name => Some((index, it.input.clone()?)),
                _ => None,
            });
            let actions = Vec::from_iter(found.iter().map(|(index, _)| {
                self.buffered.remove(*index);
                let end = CompleteOrchestration {
                    orchestration_status: CONTINUED_AS_NEW,
                    carryover_events: std::mem::take(&mut self.buffered),
                    ..CompleteOrchestration::default()
                };
                Action { id: 1, kind: Some(ActionKind::CompleteOrchestration(end)) }
            }));
            let command = completion(&self.machine, &turn, actions);
            let command = as_logged(&mut self.machine, command);
            self.bytes[0] += command.encoded_len();
            self.bytes[1] += bytes_of(&self.machine.apply(command).1);
            self.bytes[2] += turn.bytes;
            self.turns += 1;
            if let Some((_, input)) = found {
                return input.trim().parse().unwrap();
            }
        }
    }
}

#[test]
fn bytes_logged_written_and_sent_are_linear_in_the_waiting_events() {
    let [few, many] = [100, 1_000].map(|count| {
        let mut instance = Loop::with(std::iter::repeat_n("item", count));
        (0..count).for_each(|position| assert_eq!(instance.take("item"), position));
        assert_eq!(instance.turns, count);
        instance.machine.check();
        instance.bytes
    });
    assert!(few.iter().zip(many).all(|(few, many)| many <= few * 11), "{few:?} became {many:?}");
}

#[test]
fn an_event_far_back_arrives_in_a_few_turns_and_the_others_keep_their_order() {
    let mut instance = Loop::with((0..=1_000).map(|position| if position == 900 { "stop" } else { "item" }));
    assert_eq!([instance.take("item"), instance.take("stop")], [0, 900]);
    assert!(instance.turns <= 8, "{} turns", instance.turns);
    for position in (1..=1_000).filter(|it| *it != 900) {
        assert_eq!(instance.take("item"), position);
    }
}
