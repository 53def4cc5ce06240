//! Transcript syntax for rewinds: `rewind a to=3 of=EXECUTION`, and `preview` with the same words.

use engine::partition::command::{RequestId, ResetPoint, Rewind};
use engine::partition::rewind_preview;

use crate::support::Machine;
use crate::words::Words;

pub(crate) fn command(words: &Words, request: Option<RequestId>) -> Rewind {
    let execution = words.get("of").unwrap_or_default();
    let to = words.get("to").map(|event| ResetPoint { event: event.parse().unwrap(), execution });
    Rewind {
        instance: words.id().to_owned(),
        request,
        reason: words.get("reason"),
        all_failures: words.has("all"),
        relock: words.has("relock"),
        to,
    }
}

pub(crate) fn preview(machine: &mut Machine, words: &Words) -> String {
    let preview = machine.submit(|rows| rewind_preview::preview(rows, &command(words, None)));
    let steps =
        preview.steps.iter().map(|it| format!("{} {} {:?}: {:?}\n", it.event, it.kind, it.name, it.fate()));
    steps
        .chain(preview.blocked.map(|it| format!("{it:?}\n")))
        .chain(preview.unlocked.iter().map(|it| format!("unlocks {it}\n")))
        .chain(preview.only_replays.then(|| "only replays\n".to_owned()))
        .collect()
}
