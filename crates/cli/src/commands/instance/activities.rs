//! `outlast instance cancel-activity`, and the table of open activities that `show` prints.

use api::Operation as _;

use crate::args::{Confirmed, Global};
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Characters of an activity's progress in a table cell.
const PROGRESS_LETTERS_MAX: usize = 60;

const COLUMNS: &[Column<api::OpenActivity>] = &[
    column("TASK", |it, _| cell::plain(&it.task)),
    column("ACTIVITY", |it, _| cell::plain(&it.name)),
    column("STATE", |it, _| format!("{}{}", it.state, if it.cancelled { ", cancelled" } else { "" })),
    column("SINCE", |it, look| cell::time(&it.since, look)),
    column("HEARTBEAT", |it, look| cell::time(&it.heartbeat_at, look)),
    column("PROGRESS", |it, _| cell::short(&it.progress, PROGRESS_LETTERS_MAX)),
    column("NODE", |it, _| cell::plain(&it.node)),
    column("WORKER", |it, _| cell::plain(&it.worker)),
];

/// Follows the instance's fields. The other formats already have the activities.
pub(super) fn show(instance: &Document<api::Instance>, global: &Global) -> Result<Exit, Failed> {
    let is_table = global.is_table();
    let Some(open) = instance.activities.as_ref().filter(|it| is_table && !it.items.is_empty()) else {
        return Ok(Exit::Done);
    };
    output::print("\n")?;
    output::show_list(&instance.field("activities", open), "items", &open.items, COLUMNS, global)?;
    if open.truncated {
        global.hint("more activities are open; `outlast instance history ID --steps` lists all");
    }
    Ok(Exit::Done)
}

pub(super) async fn cancel(
    Confirmed { op, consent }: Confirmed<api::CancelActivity>,
    global: &Global,
) -> Result<Exit, Failed> {
    const FIELDS: &[Column<api::Done>] =
        &[column("ID", |it, _| cell::plain(&it.id)), column("CHANGED", |it, _| cell::plain(&it.changed))];
    let question = format!("cancel activity {:?} of instance {:?}", op.task_id, op.id);
    let show = async |done| {
        global.hint("the orchestration sees the activity fail once it has stopped or timed out");
        output::show(&done, FIELDS, global)
    };
    driver::send(op.request()).confirm(consent, question).then(global, show).await
}
