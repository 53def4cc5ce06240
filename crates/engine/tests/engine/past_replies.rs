//! A later state shows the replies to earlier requests, and never a wrong one.

use std::time::Duration;

use engine::partition::command::{Command, RaiseEvent, RequestId, ReusePolicy, StartOrchestration};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::view;

use crate::support::{Machine, Memory};

fn start(instance: &str, execution: &str, replaces: bool) -> Command {
    Command::StartOrchestration(StartOrchestration {
        instance: instance.to_owned(),
        execution: execution.repeat(32),
        name: "order".to_owned(),
        reuse: replaces.then(|| ReusePolicy { replaceable: (0..8).collect() }),
        ..StartOrchestration::default()
    })
}

fn raise(instance: &str, source: &str, counter: u64) -> Command {
    let request = Some(RequestId { source: source.to_owned(), counter });
    Command::RaiseEvent(RaiseEvent {
        instance: instance.to_owned(),
        request,
        name: "paid".into(),
        input: None,
        or_start: None,
        caller: String::new(),
    })
}

fn outcomes(machine: &mut Machine, first: usize) -> Vec<&'static str> {
    let entries = machine.log[first..].to_vec();
    let replies = entries.iter().map(|(id, entry)| machine.submit(|rows| view::past_reply(rows, *id, entry)));
    Vec::from_iter(replies.map(|reply| match reply {
        Some(Reply::Started { .. } | Reply::Done) => "accepted",
        Some(Reply::Refused(Refusal::InstanceExists | Refusal::InstanceNotFound)) => "refused",
        Some(Reply::Unchanged) => "retry",
        None => "unknown",
        Some(other) => panic!("{other:?}"),
    }))
}

#[test]
fn a_later_state_shows_replies_until_they_expire() {
    let mut machine = Machine::led(Memory::Forgets);
    let first = machine.log.len();
    let (commands, expected): (Vec<_>, Vec<_>) = [
        (raise("a", "gateway", 1), ["refused", "unknown"]),
        (start("a", "1", false), ["accepted", "accepted"]),
        (start("a", "1", false), ["retry", "retry"]),
        (start("a", "2", false), ["refused", "refused"]),
        (raise("a", "gateway", 2), ["accepted", "unknown"]),
        (raise("a", "key:x", 0), ["accepted", "unknown"]),
        (start("b", "3", false), ["accepted", "unknown"]),
        (start("b", "4", false), ["unknown", "unknown"]),
        (start("b", "5", true), ["accepted", "accepted"]),
        (start("d", "3", false), ["unknown", "unknown"]),
        (start("d", "7", true), ["accepted", "accepted"]),
        (raise("c", "key:y", 0), ["refused", "unknown"]),
    ]
    .into_iter()
    .unzip();
    for command in commands {
        machine.apply(command);
    }
    assert_eq!(outcomes(&mut machine, first), Vec::from_iter(expected.iter().map(|it| it[0])));

    // The second use of a key says nothing about the first.
    machine.at = machine.at.plus(Duration::from_secs(3_600));
    machine.apply(raise("a", "gateway", 3));
    machine.apply(start("c", "6", false));
    machine.apply(raise("c", "key:y", 0));
    let expected = expected.iter().map(|it| it[1]).chain(["accepted"; 3]);
    assert_eq!(outcomes(&mut machine, first), Vec::from_iter(expected));
}
