//! `outlast entity`: entity state, locks and signals.
//!
//! An entity id is `@name@key`.

use api::Operation as _;
use clap::{Args, Subcommand};

use super::batch::{self, CHANGED};
use super::instance::local::{Local, hint_age};
use super::instance::queue::Queue;
use super::instance::restore::Restore;
use super::instance::value;
use super::pages::{self, at_least_one};
use crate::args::{Confirmed, Form, Global, MaybeLocal};
use crate::client::Client;
use crate::driver::{self, Consent};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// Characters of a state in a table cell.
const VALUE_LETTERS_MAX: usize = 60;

/// Subcommands of `outlast entity`.
#[derive(Debug, Subcommand)]
pub(crate) enum Entity {
    /// List the entities of the task hub
    List(List),
    /// Show an entity and its state
    Show(MaybeLocal<api::ShowEntity>),
    /// Send a one-way operation to an entity
    Signal(Signal),
    /// Run an operation and print its result. Exits with 1 if it fails, 7 on timeout
    Call(super::entity_call::Call),
    /// List the signals that are scheduled for an entity
    Signals {
        /// Entity id: @name@key
        id: String,
    },
    /// Cancel the scheduled signals of entities, and discard those that they send to themselves until they are resumed
    Stop {
        /// Entity ids, or - to read them from standard input
        #[arg(required = true)]
        ids: Vec<String>,
        #[command(flatten)]
        consent: Consent,
    },
    /// Retry stuck entities, and let stopped ones signal themselves again
    Resume {
        /// Entity ids, or - to read them from standard input
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Release a lock that data loss has orphaned
    Unlock(Confirmed<api::UnlockEntity>),
    /// Delete the state of entities. Pending operations then run without state, or are discarded if the entity is stopped
    Delete(super::entity_delete::Delete),
    /// Restore the state of an entity from the backup
    Restore(Restore),
}

/// Arguments of `outlast entity list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only entities with this name
    #[arg(long, conflicts_with = "prefix")]
    name: Option<String>,
    #[command(flatten)]
    filter: api::EntityQuery,
    /// Maximum number of entities [default: 100; all with -o csv, ids or jsonl]
    #[arg(long, value_parser = at_least_one())]
    limit: Option<usize>,
    /// List all matches
    #[arg(long, conflicts_with = "limit")]
    all: bool,
    #[command(flatten)]
    local: Local,
}

/// Arguments of `outlast entity signal`.
#[derive(Debug, Args)]
pub(crate) struct Signal {
    /// Entity id: @name@key
    id: String,
    /// Operation name
    operation: String,
    /// Operation input: JSON, @FILE, or - for standard input
    #[arg(long, value_name = "JSON")]
    data: Option<String>,
    #[command(flatten)]
    query: api::SignalQuery,
    #[command(flatten)]
    queue: Queue,
}

const COLUMNS: &[Column<api::Entity>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("MODIFIED", |it, look| cell::time(&it.modified_at, look)),
    column("BACKLOG", |it, _| cell::plain(&it.backlog)),
    column("LOCKED BY", |it, _| cell::plain(&it.locked_by.as_ref().map(|it| &it.instance))),
    column("STUCK", |it, _| cell::short(&it.stuck, VALUE_LETTERS_MAX)),
    wide("STATE", |it, _| cell::short(&it.state, VALUE_LETTERS_MAX)),
    wide("BYTES", |it, _| cell::plain(&it.state_bytes)),
    wide("PARTITION", |it, _| cell::plain(&it.partition)),
    wide("STOPPED", |it, _| cell::plain(&it.stopped)),
];

const LOCKS: &[Column<api::Entity>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("LOCKED BY", |it, _| cell::plain(&it.locked_by.as_ref().map(|it| &it.instance))),
    column("SINCE", |it, look| cell::time(&it.locked_by.as_ref().map(|it| &it.since), look)),
    column("WAITERS", |it, _| {
        cell::short(&cell::list(it.locked_by.iter().flat_map(|it| &it.waiting)), VALUE_LETTERS_MAX)
    }),
    column("PROBLEM", |it, _| cell::list(it.locked_by.iter().flat_map(|it| &it.issues))),
    column("CODE", |it, _| cell::list(it.locked_by.iter().flat_map(|it| &it.codes))),
];

const FIELDS: &[Column<api::Entity>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("STATE", |it, _| cell::value(&it.state)),
    column("MODIFIED", |it, look| cell::time(&it.modified_at, look)),
    column("BACKLOG", |it, _| cell::plain(&it.backlog)),
    column("LOCKED BY", |it, _| cell::plain(&it.locked_by.as_ref().map(|it| &it.instance))),
    column("LOCKED SINCE", |it, look| cell::time(&it.locked_by.as_ref().map(|it| &it.since), look)),
    column("STUCK", |it, _| cell::plain(&it.stuck)),
    column("STOPPED", |it, _| cell::plain(&it.stopped)),
    column("LAST REQUESTS", |it, _| {
        cell::list(it.requests.iter().map(|it| format!("{} by {}", it.name, it.caller)))
    }),
    wide("LOCKED BY EXECUTION", |it, _| cell::plain(&it.locked_by.as_ref().map(|it| &it.execution))),
    wide("BYTES", |it, _| cell::plain(&it.state_bytes)),
    wide("PARTITION", |it, _| cell::plain(&it.partition)),
];

const SIGNALS: &[Column<api::ScheduledSignal>] = &[
    column("OPERATION", |it, _| cell::plain(&it.operation)),
    column("DUE", |it, _| cell::plain(&it.due_at)),
];

impl Entity {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let hub = &global.hub;
        match self {
            Self::List(list) => list.run(global).await,
            Self::Restore(restore) => restore.run("@", global).await,
            Self::Show(show) => {
                let entity = Client::of(global).send(show.request()).await?;
                hint_age(entity.as_of.as_ref(), global);
                output::show(&entity, FIELDS, global)
            }
            Self::Signal(Signal { id, operation, data, mut query, queue }) => {
                let data = data.as_deref().map(value).transpose()?;
                super::relative_times::fix([&mut query.at], global).await?;
                let request = api::signal_entity(hub, &id, &operation, &query, data.as_deref());
                let done =
                    batch::write(&Client::of(global), queue.apply(request), |it| it.id.clone(), global)
                        .await?;
                output::show_rows(&Document::list("entities", vec![done]), CHANGED, global)
            }
            Self::Call(call) => call.run(global).await,
            Self::Signals { id } => signals(&id, global).await,
            Self::Stop { ids, consent } => {
                let ids = batch::entity_ids(ids)?;
                let question = format!("stop {}, cancelling all scheduled signals", ids.join(", "));
                let stop = async |id: &str| api::stop_entity(hub, id).or_queue(false);
                let apply = async || batch::each(&ids, stop, "entities", CHANGED, global).await;
                driver::confirm_and(consent, question, global, apply).await
            }
            Self::Resume { ids } => {
                let resume = async |id: &str| api::resume_entity(hub, id).or_queue(false);
                batch::each(&batch::entity_ids(ids)?, resume, "entities", CHANGED, global).await
            }
            Self::Unlock(Confirmed { op, consent }) => {
                let question = format!("unlock {:?} without notifying {:?}", op.id, op.query.holder);
                let (ids, unlock) = ([op.id.clone()], async |_: &str| op.request().or_queue(false));
                let apply = async || batch::each(&ids, unlock, "entities", CHANGED, global).await;
                driver::confirm_and(consent, question, global, apply).await
            }
            Self::Delete(delete) => delete.run(global).await,
        }
    }
}

async fn signals(id: &str, global: &Global) -> Result<Exit, Failed> {
    let (client, mut query, mut rows) = (Client::of(global), api::SignalsQuery::default(), Vec::new());
    let stopped = loop {
        let page = client.send(api::list_entity_signals(&global.hub, id, &query)).await?.value;
        rows.extend(page.signals.into_iter().map(Document::new));
        query.cursor = page.next;
        if query.cursor.is_none() {
            break page.stopped;
        }
    };
    if stopped {
        global.hint("the entity is stopped: its signals to itself are discarded until it is resumed");
    }
    let mut list = Document::list("signals", rows);
    list.annotate("stopped", stopped);
    output::show_rows(&list, SIGNALS, global)
}

impl List {
    async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, mut filter, limit, all, local } = self;
        filter.prefix = name.map(|name| format!("@{}@", name.to_ascii_lowercase())).or(filter.prefix);
        let request = |api::PageQuery { limit, cursor }| {
            local
                .apply(api::list_entities(&global.hub, &api::EntityQuery { limit, cursor, ..filter.clone() }))
        };
        let list = pages::read(pages::limit(limit, all, global), request, global).await?;
        output::show_rows(&list, &if filter.locked { LOCKS.to_vec() } else { columns(filter.values) }, global)
    }
}

/// The columns of a list. With `--values`, the state is shown without `-o wide`.
fn columns(has_values: bool) -> Vec<Column<api::Entity>> {
    let mut columns = COLUMNS.to_vec();
    columns.iter_mut().filter(|it| has_values && it.title == "STATE").for_each(|it| it.form = Form::Table);
    columns
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_that_were_asked_for_are_in_the_table() {
        let has_state =
            |has_values| columns(has_values).iter().any(|it| it.title == "STATE" && it.form == Form::Table);
        assert_eq!((has_state(true), has_state(false)), (true, false));
    }
}
