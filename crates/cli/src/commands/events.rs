//! `outlast events`: the lifecycle event feed, subscriptions and dead letters.

use api::Operation as _;
use clap::Subcommand;
use serde::Deserialize;
use serde_json::{Value, json};

use super::pages;
use crate::args::{Confirmed, Global, Op};
use crate::client::Client;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, id_column, wide};

/// Subcommands of `outlast events`.
#[derive(Debug, Subcommand)]
pub(crate) enum Events {
    /// List the task hub's lifecycle events
    List(Op<api::ListEvents>),
    /// Post the task hub's events to a webhook, or replace a subscription
    Subscribe {
        #[command(flatten)]
        op: Op<api::Subscribe>,
        /// Send a header whose value is in a file within each node's `events.secrets_dir`. Repeatable
        #[arg(long = "header-file", value_name = "HEADER=NAME", value_parser = header_file)]
        header_files: Vec<(String, String)>,
    },
    /// Remove a subscription, with its backlog and dead letters
    Unsubscribe(Confirmed<api::Unsubscribe>),
    /// List subscriptions and their delivery progress
    Subscriptions,
    /// List events that could not be delivered to a subscription
    DeadLetters(Op<api::ListDeadLetters>),
    /// Resend dead letters
    Resend(Op<api::ResendEvents>),
}

fn header_file(text: &str) -> Result<(String, String), &'static str> {
    let (header, file) = text.split_once('=').ok_or("expected a header name, `=` and a file name")?;
    Ok((header.to_owned(), file.to_owned()))
}

/// The attributes of a CloudEvents envelope that tables show.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct CloudEvent {
    id: String,
    #[serde(rename = "type")]
    kind: String,
    time: Option<String>,
    subject: Option<String>,
    data: EventData,
}

#[derive(Clone, Default, Deserialize)]
struct EventData {
    name: Option<String>,
    reason: Option<Value>,
    execution: Option<String>,
}

impl CloudEvent {
    fn of(envelope: &Value) -> Self {
        Self::deserialize(envelope).unwrap_or_default()
    }
}

const EVENTS: &[Column<CloudEvent>] = &[
    id_column(|it, _| cell::plain(&it.id)),
    column("TIME", |it, look| cell::time(&it.time, look)),
    column("EVENT", |it, _| cell::plain(&it.kind)),
    column("INSTANCE", |it, _| cell::plain(&it.subject)),
    column("NAME", |it, _| cell::plain(&it.data.name)),
    column("REASON", |it, _| cell::short(&it.data.reason, 60)),
    wide("ID", |it, _| cell::plain(&it.id)),
    wide("EXECUTION", |it, _| cell::plain(&it.data.execution)),
];

const SUBSCRIPTIONS: &[Column<api::SubscriptionStatus>] = &[
    column("SUBSCRIPTION", |it, _| cell::plain(&it.name)),
    column("PROCESSED", |it, _| cell::plain(&it.settled)),
    column("BACKLOG", |it, _| cell::plain(&it.waiting)),
    column("DEAD LETTERS", |it, _| cell::plain(&it.dead)),
    column("MISSED", |it, _| cell::plain(&it.missed)),
    column("URL", |it, _| cell::plain(&it.definition.as_ref().map(|it| &it.url))),
    wide("SET ON", |it, _| if it.definition.is_some() { "hub" } else { "node" }.to_owned()),
    wide("TYPES", |it, _| cell::list(it.definition.iter().flat_map(|it| &it.types))),
    wide("SECRET FILE", |it, _| cell::plain(&it.definition.as_ref().map(|it| &it.secret_file))),
];

const LETTERS: &[Column<api::DeadLetter>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("EVENT", |it, _| cell::plain(&CloudEvent::of(&it.event).kind)),
    column("INSTANCE", |it, _| cell::plain(&CloudEvent::of(&it.event).subject)),
    column("REASON", |it, _| cell::short(&it.why, 60)),
    column("ATTEMPTS", |it, _| cell::plain(&it.attempts)),
    column("FAILED", |it, look| cell::time(&it.at, look)),
    wide("RESENDING", |it, _| cell::plain(&it.again)),
];

async fn remove(
    Confirmed { op, consent }: Confirmed<api::Unsubscribe>,
    global: &Global,
) -> Result<Exit, Failed> {
    let subject = format!("subscription {} of task hub {}", cell::plain(&op.name), cell::plain(&op.hub));
    let show = async |_| {
        output::print_done(&json!({ "schema": api::SCHEMA, "changed": true }), global)?;
        global.hint(&format!("removed {subject}"));
        Ok(Exit::Done)
    };
    let question = format!("remove {subject}, with its backlog and dead letters");
    driver::send(op.request()).confirm(consent, question).then(global, show).await
}

impl Events {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        match self {
            Self::List(mut op) => loop {
                let (limit, list) = (op.query.limit, client.send(op.request()).await?);
                let events: Vec<CloudEvent> = list.events.iter().map(CloudEvent::of).collect();
                output::show_list(&list, "events", &events, EVENTS, global)?;
                // The feed has a cursor even at its end.
                if events.len() < limit.unwrap_or(pages::LIMIT_DEFAULT) {
                    break;
                }
                if !pages::lists_all(limit, global) {
                    global.hint(&format!(
                        "there may be more; continue with --after '{}'",
                        cell::plain(&list.next)
                    ));
                    break;
                }
                op.query.after = Some(list.value.next);
            },
            Self::Subscribe { mut op, header_files } => {
                op.body.header_files.extend(header_files);
                let done = client.send(op.request()).await?;
                output::print_done(&done.json, global)?;
                let state =
                    if done.active { "is active" } else { "starts once the hub is thawed and available" };
                global.hint(&format!("subscription {} of task hub {} {state}", op.name, op.hub));
            }
            Self::Unsubscribe(unsubscribe) => return remove(unsubscribe, global).await,
            Self::Subscriptions => {
                let list = client.send(api::list_subscriptions(&global.hub)).await?;
                output::show_list(&list, "subscriptions", &list.subscriptions, SUBSCRIPTIONS, global)?;
            }
            Self::DeadLetters(mut op) => loop {
                let list = client.send(op.request()).await?;
                output::show_list(&list, "letters", &list.letters, LETTERS, global)?;
                op.query.cursor = list.value.next;
                if op.query.cursor.is_none() || !pages::lists_all(op.query.limit, global) {
                    pages::hint_cursor(op.query.cursor.as_deref(), global);
                    break;
                }
            },
            Self::Resend(op) => {
                let done = client.send(op.request()).await?;
                output::print_done(&done.json, global)?;
                global.hint(if done.changed { "resending the dead letters" } else { "nothing to resend" });
            }
        }
        Ok(Exit::Done)
    }
}
