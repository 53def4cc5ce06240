//! Transcript syntax for rewinds: `rewind a to=3 of=EXECUTION`, and `preview` with the same words.

use engine::partition::command::{RequestId, ResetPoint, Rewind};
use engine::partition::reset_descendants::{Collector, received};
use engine::partition::rewind_preview;

use crate::support::Machine;
use crate::words::Words;

/// Builds the command as the HTTP API does. Also returns the gaps in the events of descendants.
pub(crate) fn prepare(
    machine: &mut Machine,
    words: &Words,
    request: Option<RequestId>,
) -> (Rewind, Vec<String>) {
    let mut command = command(words, request);
    let Some(root) = machine.submit(|rows| rewind_preview::preview(rows, &command)).discarded else {
        return (command, Vec::new());
    };
    let mut collector = Collector::new(*root);
    while let Some(child) = collector.unread().first() {
        collector.add(vec![machine.submit(|rows| received(rows, child))]);
    }
    let gaps = collector.finish(command.to.as_mut().unwrap());
    (command, gaps)
}

fn command(words: &Words, request: Option<RequestId>) -> Rewind {
    let execution = words.get("of").unwrap_or_default();
    let to = words.get("to").map(|event| ResetPoint {
        event: event.parse().unwrap(),
        execution,
        ..ResetPoint::default()
    });
    Rewind {
        instance: words.id().to_owned(),
        request,
        reason: words.get("reason"),
        all_failures: words.has("all"),
        relock: words.has("relock"),
        to,
        caller: String::new(),
    }
}

pub(crate) fn preview(machine: &mut Machine, words: &Words) -> String {
    let (command, gaps) = prepare(machine, words, None);
    let preview = machine.submit(|rows| rewind_preview::preview(rows, &command));
    let steps = preview
        .steps
        .iter()
        .map(|it| format!("{} {} {:?}: {:?}\n", it.event, it.kind, it.name, it.outcome()));
    steps
        .chain(preview.blocked.map(|it| format!("{it:?}\n")))
        .chain(preview.unlocked.iter().map(|it| format!("unlocks {it}\n")))
        .chain(gaps.iter().map(|it| format!("gap: {it}\n")))
        .chain(preview.reordered.iter().map(|it| format!("may reorder {it}\n")))
        .chain(
            preview.ambiguous.iter().map(|it| format!("may have caught {:?}; ends at {}\n", it.name, it.end)),
        )
        .chain(preview.only_replays.then(|| "only replays\n".to_owned()))
        .collect()
}
