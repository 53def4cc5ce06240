//! Commands that read instances: `list`, `count`, `show`, `history`, `wait`.
//!
//! Lists are fetched page by page up to `--limit`.

use std::time::{Duration, Instant};

use api::args::{choice, duration};
use clap::Args;
use runtime::observe::codes;

use super::filter::Filter;
use super::local::{Local, hint_age};
use super::steps::StepOptions;
use crate::args::Global;
use crate::client::Client;
use crate::commands::pages::{self, at_least_one};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, wide};

/// Characters of a value in a table cell.
const VALUE_LETTERS_MAX: usize = 60;
/// Characters of an instance's waiting reason in a list.
const WAITING_LETTERS_MAX: usize = 48;
/// Events or steps in a history without `--limit`.
const EVENTS_DEFAULT: usize = 10_000;
/// How long one request waits before the next is made.
const WAIT_PIECE: Duration = Duration::from_secs(30);
/// Delay before retrying an unavailable server.
const AGAIN: Duration = Duration::from_millis(500);

const COLUMNS: &[Column<api::Instance>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("NAME", |it, _| cell::plain(&it.name)),
    column("STATUS", |it, _| cell::plain(&it.status)),
    column("CREATED", |it, look| cell::time(&it.created_at, look)),
    column("UPDATED", |it, look| cell::time(&it.updated_at, look)),
    column("WAITING FOR", |it, _| {
        cell::short(&it.waiting_for.as_ref().map(|it| &it.detail), WAITING_LETTERS_MAX)
    }),
    wide("VERSION", |it, _| cell::plain(&it.version)),
    wide("EVENTS", |it, _| cell::plain(&it.history_events)),
    wide("PARTITION", |it, _| cell::plain(&it.partition)),
    wide("PARENT", |it, _| cell::plain(&it.parent)),
    wide("CUSTOM STATUS", |it, _| cell::short(&it.custom_status, VALUE_LETTERS_MAX)),
    wide("TAGS", |it, _| cell::short(&cell::pairs(&it.tags), VALUE_LETTERS_MAX)),
];

/// What `--values` adds to a list.
const VALUES: &[Column<api::Instance>] = &[
    column("INPUT", |it, _| cell::short(&it.input, VALUE_LETTERS_MAX)),
    column("OUTPUT", |it, _| cell::short(&it.output, VALUE_LETTERS_MAX)),
];

fn work_item(api::WorkItemSize { bytes, limit_bytes, code }: &api::WorkItemSize) -> String {
    let warning = code.as_ref().map(|code| format!("; near the limit, see `outlast explain {code}`"));
    format!("{bytes} of {limit_bytes} bytes{}", warning.unwrap_or_default())
}

const FIELDS: &[Column<api::Instance>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("NAME", |it, _| cell::plain(&it.name)),
    column("VERSION", |it, _| cell::plain(&it.version)),
    column("STATUS", |it, _| cell::plain(&it.status)),
    column("WAITING FOR", |it, _| cell::plain(&it.waiting_for.as_ref().map(|it| &it.detail))),
    column("FAILURE", |it, _| cell::plain(&it.failure.as_ref().map(failure))),
    column("INPUT", |it, _| cell::value(&it.input)),
    column("OUTPUT", |it, _| cell::value(&it.output)),
    column("CUSTOM STATUS", |it, _| cell::value(&it.custom_status)),
    column("CREATED", |it, look| cell::time(&it.created_at, look)),
    column("UPDATED", |it, look| cell::time(&it.updated_at, look)),
    column("COMPLETED", |it, look| cell::time(&it.completed_at, look)),
    column("EVENTS", |it, _| cell::plain(&it.history_events)),
    column("HISTORY SIZE", |it, _| cell::plain(&it.history_bytes.map(|bytes| format!("{bytes} bytes")))),
    column("WORK ITEM", |it, _| cell::plain(&it.work_item.as_ref().map(work_item))),
    wide("SCHEDULED", |it, look| cell::time(&it.scheduled_at, look)),
    wide("EXECUTION", |it, _| cell::plain(&it.execution)),
    wide("PARTITION", |it, _| cell::plain(&it.partition)),
    wide("PARENT", |it, _| cell::plain(&it.parent)),
    wide("TAGS", |it, _| cell::pairs(&it.tags)),
];

const EVENTS: &[Column<api::HistoryEvent>] = &[
    column("NUMBER", |it, _| cell::plain(&it.number)),
    column("TIME", |it, look| cell::time(&it.at, look)),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("TASK", |it, _| cell::plain(&it.task)),
    column("NAME", |it, _| cell::plain(&it.name)),
    column("VALUE", |it, _| {
        let caller = it.caller.as_ref().map(|it| format!("by {}", cell::plain(it)));
        caller
            .or(it.failure.as_ref().map(failure))
            .unwrap_or_else(|| cell::short(&it.value, VALUE_LETTERS_MAX))
    }),
    wide("FIRE AT", |it, look| cell::time(&it.fire_at, look)),
    wide("INSTANCE", |it, _| cell::plain(&it.instance)),
    wide("SITE", |it, _| cell::plain(&it.site)),
];

fn failure(failure: &api::Failure) -> String {
    format!("{}: {}", cell::plain(&failure.kind), cell::plain(&failure.message))
}

/// Arguments of `outlast instance list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    filter: Filter,
    /// Order: by partition and id (the default), or newest first
    #[arg(long, value_name = "ORDER", value_parser = choice::<api::InstanceSort>(&["id", "newest"]))]
    sort: Option<api::InstanceSort>,
    /// Group failed, held and stuck instances by cause
    #[arg(long, conflicts_with_all = ["sort", "values"])]
    by_cause: bool,
    /// Include inputs and outputs
    #[arg(long)]
    values: bool,
    /// Maximum number of instances [default: 100; all with -o csv, ids or jsonl]
    #[arg(long, value_parser = at_least_one())]
    limit: Option<usize>,
    /// List all matches
    #[arg(long, conflicts_with = "limit")]
    all: bool,
    #[command(flatten)]
    local: Local,
}

impl List {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { filter, sort, by_cause, values, limit, all, local } = self;
        let limit = pages::limit(limit, all, global);
        if by_cause {
            return super::causes::list(filter.into(), limit, local, global).await;
        }
        let filter = api::InstanceQuery { values, sort, ..filter.into() };
        let request = |api::PageQuery { limit, cursor }| {
            let query = api::InstanceQuery { limit, cursor, ..filter.clone() };
            local.apply(api::list_instances(&global.hub, &query))
        };
        let list = pages::read(limit, request, global).await?;
        output::show_rows(&list, &columns(values), global)
    }
}

/// Arguments of `outlast instance count`.
#[derive(Debug, Args)]
pub(crate) struct Count {
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    local: Local,
}

impl Count {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        const FIELDS: &[Column<api::InstanceCount>] = &[column("COUNT", |it, _| cell::plain(&it.count))];
        let (client, mut query) = (Client::of(global), api::InstanceQuery::from(self.filter));
        let mut total = api::InstanceCount { schema: api::SCHEMA, ..Default::default() };
        loop {
            let part = client.send(self.local.apply(api::count_instances(&global.hub, &query))).await?.value;
            total.count += part.count;
            total.as_of =
                total.as_of.into_iter().chain(part.as_of).max_by_key(|it| it.age_ms.unwrap_or(u64::MAX));
            query.cursor = part.next;
            pages::add_scan(&mut total.scan, part.scan, query.cursor.is_some(), global);
            if query.cursor.is_none() {
                hint_age(total.as_of.as_ref(), global);
                return output::show(&output::Document::new(total), FIELDS, global);
            }
            if total.scan.is_none() {
                global.hint(&format!("counted {} so far", total.count));
            }
        }
    }
}

fn columns(with_values: bool) -> Vec<Column<api::Instance>> {
    if with_values { [COLUMNS, VALUES].concat() } else { COLUMNS.to_vec() }
}

pub(super) async fn show(request: api::Request<api::Instance>, global: &Global) -> Result<Exit, Failed> {
    let instance = Client::of(global).send(request).await?;
    hint_age(instance.as_of.as_ref(), global);
    output::show(&instance, FIELDS, global)?;
    super::activities::show(&instance, global)
}

/// Arguments of `outlast instance history`.
#[derive(Debug, Args)]
pub(crate) struct History {
    /// Instance id
    id: String,
    #[command(flatten)]
    steps: StepOptions,
    /// Maximum number of events or steps [default: 10000; all with -o csv, ids or jsonl]
    #[arg(long, value_parser = at_least_one())]
    limit: Option<usize>,
    #[command(flatten)]
    local: Local,
}

impl History {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let limit = if pages::lists_all(self.limit, global) {
            usize::MAX
        } else {
            self.limit.unwrap_or(EVENTS_DEFAULT)
        };
        if self.steps.is_given() {
            return self.steps.show(&self.id, limit, self.local, global).await;
        }
        let request = |page| self.local.apply(api::show_history(&global.hub, &self.id, &page));
        output::show_rows(&pages::read(limit, request, global).await?, EVENTS, global)
    }
}

/// Arguments of `outlast instance wait`.
#[derive(Debug, Args)]
pub(crate) struct Wait {
    /// Instance id
    id: String,
    /// Maximum time to wait, such as 30s or 5m
    #[arg(long, value_parser = duration::parse, default_value = "60s", value_name = "DURATION")]
    timeout: Duration,
}

impl Wait {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        wait(&Client::of(global), &self.id, self.timeout, global).await
    }
}

/// Long-polls in short requests, because a connection may not last for hours. An unavailable server is
/// retried until the timeout.
pub(super) async fn wait(
    client: &Client,
    id: &str,
    timeout: Duration,
    global: &Global,
) -> Result<Exit, Failed> {
    let begun = Instant::now();
    let mut has_warned = false;
    loop {
        let piece = timeout.saturating_sub(begun.elapsed()).min(WAIT_PIECE);
        let query = api::WaitQuery { timeout: Some(format!("{}ms", piece.as_millis())) };
        let mut request = api::wait_for_instance(&global.hub, id, &query);
        request.wait = piece;
        let instance = match client.send(request).await {
            Err(why) if why.exit() == Exit::Unavailable && begun.elapsed() < timeout => {
                if !std::mem::replace(&mut has_warned, true) {
                    global.hint(&format!("{}; still waiting", why.happened()));
                }
                tokio::time::sleep(AGAIN).await;
                continue;
            }
            response => response?,
        };
        if instance.status.is_final() {
            output::show(&instance, FIELDS, global)?;
            // Termination is deliberate, so it counts as success.
            return Ok(if instance.status == api::Status::Failed { Exit::Failure } else { Exit::Done });
        }
        if begun.elapsed() >= timeout {
            let happened = format!("instance {id:?} is still {} after {timeout:?}", instance.status);
            return Err(Failed::new(Exit::OutcomeUnknown, &codes::INSTANCE_RUNNING, happened).next(format!(
                "see what it is waiting for with `outlast instance show {id}`, or raise --timeout"
            )));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Form;
    use crate::output::FormatOptions;

    #[test]
    fn a_table_shows_the_values_that_were_asked_for() {
        let [input, output] = ["41", "42"].map(|json| serde_json::from_str(json).unwrap());
        let instance = output::Document::new(api::Instance { input, output, ..Default::default() });
        let text = output::format_item(
            &instance,
            &columns(true),
            &FormatOptions { form: Form::Table, is_utc: false, now: None },
        );
        assert!(["41", "42"].into_iter().all(|value| text.contains(value)), "{text}");
    }
}
