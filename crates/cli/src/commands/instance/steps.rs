//! The options of `outlast instance history` that show steps instead of events.

use std::time::Duration;

use api::{FanOut, Step, StepAttempt, StepQuery, StepValue};
use clap::Args;

use super::local::{Local, hint_age};
use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// The largest page that the server returns.
const PAGE_MAX: usize = 1_000;
/// Characters of a payload in a table cell.
const VALUE_LETTERS_MAX: usize = 40;

const COLUMNS: &[Column<Step>] = &[
    column("STEP", |it, _| cell::plain(&it.number)),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("NAME", |it, _| cell::plain(&it.name)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("ATTEMPTS", |it, _| cell::plain(&it.attempt_count)),
    column("DURATION", |it, _| duration(it.duration_ms)),
    wide("STARTED", |it, look| cell::time(&it.started_at, look)),
    wide("TARGET", |it, _| cell::plain(&it.target)),
    column("INPUT", |it, _| cell::short(&text(it.input.as_ref()), VALUE_LETTERS_MAX)),
    column("RESULT", |it, _| match (&it.fan_out, it.attempts.last().and_then(failure)) {
        (Some(fan_out), _) => summary(fan_out),
        (None, Some(failure)) => cell::short(&failure, 2 * VALUE_LETTERS_MAX),
        (None, None) => cell::short(&text(it.output.as_ref()), VALUE_LETTERS_MAX),
    }),
];

const FIELDS: &[Column<Step>] = &[
    column("STEP", |it, _| cell::plain(&it.number)),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("NAME", |it, _| cell::plain(&it.name)),
    column("TARGET", |it, _| cell::plain(&it.target)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("ATTEMPTS", |it, _| cell::plain(&it.attempt_count)),
    column("DURATION", |it, _| duration(it.duration_ms)),
    column("INPUT", |it, _| cell::value(&text(it.input.as_ref()))),
    column("OUTPUT", |it, _| cell::value(&text(it.output.as_ref()))),
];

const ATTEMPTS: &[Column<StepAttempt>] = &[
    column("STARTED", |it, look| cell::time(&it.started_at, look)),
    column("DURATION", |it, _| duration(it.duration_ms)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("FAILURE", |it, _| cell::value(&failure(it))),
];

fn duration(millis: Option<u64>) -> String {
    cell::plain(
        &millis.map(|it| if it == 0 { "0ms".to_owned() } else { format!("{:?}", Duration::from_millis(it)) }),
    )
}

fn text(value: Option<&StepValue>) -> Option<&str> {
    value.map(|it| it.text.as_str())
}

fn failure(attempt: &StepAttempt) -> Option<String> {
    attempt.failure.as_ref().map(|it| format!("{}: {}", it.kind, it.message))
}

fn summary(it: &FanOut) -> String {
    let counts =
        [(it.completed, "completed"), (it.failed, "failed"), (it.open, "open"), (it.retried, "retried")];
    let counts = counts.iter().filter(|it| it.0 > 0).map(|(count, state)| format!("{count} {state}"));
    format!("fan-out of {}: {}", it.count, cell::list(counts))
}

/// Follows a fan-out with indented rows for its failures and its slowest steps.
fn with_members(step: &Step) -> Vec<Step> {
    let mut rows = vec![step.clone()];
    if let Some(FanOut { failures, slowest, .. }) = &step.fan_out {
        rows.extend(failures.iter().map(|it| Step { name: "  (failed)".to_owned(), ..it.clone() }));
        rows.extend(slowest.iter().map(|it| Step { name: "  (slowest)".to_owned(), ..it.clone() }));
    }
    rows
}

#[derive(Debug, Args)]
pub(super) struct StepOptions {
    /// Show steps instead of events: each call with its attempts and result, and each fan-out as one row
    #[arg(long)]
    steps: bool,
    #[command(flatten)]
    query: StepQuery,
}

impl StepOptions {
    pub(super) fn is_given(&self) -> bool {
        self.steps || self.query.step.or(self.query.fan_out).is_some() || self.query.only.is_some()
    }

    pub(super) async fn show(
        &self,
        id: &str,
        limit: usize,
        local: Local,
        global: &Global,
    ) -> Result<Exit, Failed> {
        let rows = self.read(id, limit, local, global).await?;
        let is_table = global.is_table();
        if let Some(number) =
            self.query.step.or(self.query.fan_out).filter(|_| rows.is_empty() && self.query.only.is_none())
        {
            let (what, word) =
                (if self.query.step.is_some() { "step" } else { "fan-out" }, api::shell_word(id));
            return Err(Failed::usage(format!("instance {id:?} has no {what} {number}"))
                .next(format!("list the steps with `outlast instance history {word} --steps`")));
        }
        match rows.first().filter(|_| self.query.step.is_some()) {
            Some(step) if is_table => {
                output::show(step, FIELDS, global)?;
                output::print("\n")?;
                output::show_list(step, "attempts", &step.attempts, ATTEMPTS, global)
            }
            Some(step) => output::show(step, FIELDS, global),
            None if is_table => {
                let all = rows.iter().flat_map(|it| with_members(it));
                let all = all.map(|value| Document { value, json: serde_json::Value::Null });
                output::show_rows(&Document::list("steps", all.collect()), COLUMNS, global)
            }
            None => output::show_rows(&rows, COLUMNS, global),
        }
    }

    async fn read(
        &self,
        id: &str,
        limit: usize,
        local: Local,
        global: &Global,
    ) -> Result<Document<Vec<Document<Step>>>, Failed> {
        let (client, mut rows) = (Client::of(global), Vec::new());
        let mut query = self.query.clone();
        let mut execution = None;
        let last = loop {
            (query.offset, query.limit) = (Some(rows.len()), Some((limit - rows.len()).min(PAGE_MAX)));
            let page = client.send(local.apply(api::list_steps(&global.hub, id, &query))).await?;
            if *execution.get_or_insert_with(|| page.execution.clone()) != page.execution {
                return Err(Failed::local(format!(
                    "instance {id:?} started a new execution while it was read"
                ))
                .next("repeat the command"));
            }
            rows.extend(page.items("steps", &page.steps));
            if page.steps.is_empty() || rows.len() >= page.total.min(limit) {
                break page;
            }
        };
        if last.total > limit {
            global.hint(&format!("showing the first {limit} of {}; use --limit to see more", last.total));
        }
        if let Some(events) = last.truncated_after {
            output::note(&format!(
                "the history is too long: these steps cover only its first {events} events"
            ));
        }
        hint_age(last.as_of.as_ref(), global);
        let mut list = Document::list("steps", rows);
        for field in ["execution", "total", "truncated_after", "as_of"] {
            if let Some(value) = last.json.get(field) {
                list.annotate(field, value.clone());
            }
        }
        Ok(list)
    }
}
