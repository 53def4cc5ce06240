//! `outlast events`: the lifecycle event feed, subscriptions and dead letters.
//!
//! Subscriptions are created in the node's configuration (`[events.NAME]`).

use clap::Subcommand;
use serde::Deserialize;
use serde_json::Value;

use super::pages;
use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, id_column, wide};

/// Subcommands of `outlast events`.
#[derive(Debug, Subcommand)]
pub(crate) enum Events {
    /// List the task hub's lifecycle events
    List {
        /// Continue from the `next` cursor of an earlier page
        #[arg(long)]
        after: Option<String>,
        /// Maximum number of events [default: 100; all with -o ids or -o jsonl]
        #[arg(long)]
        limit: Option<usize>,
    },
    /// List subscriptions and their delivery progress
    Subscriptions,
    /// List events that could not be delivered to a subscription
    #[command(alias = "dead")]
    DeadLetters {
        /// Subscription name
        subscription: String,
        /// Continue from the `next` cursor of an earlier page
        #[arg(long)]
        cursor: Option<String>,
        /// Maximum number of events [default: 100; all with -o ids or -o jsonl]
        #[arg(long)]
        limit: Option<usize>,
    },
    /// Resend dead letters
    Resend {
        /// Subscription name
        subscription: String,
        /// Event ids [default: all]
        ids: Vec<String>,
    },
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

impl Events {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let hub = &global.hub;
        match self {
            Self::List { mut after, limit } => loop {
                let list = client.send(api::list_events(hub, &api::EventQuery { after, limit })).await?;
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
                after = Some(list.value.next);
            },
            Self::Subscriptions => {
                let list = client.send(api::list_subscriptions(hub)).await?;
                output::show_list(&list, "subscriptions", &list.subscriptions, SUBSCRIPTIONS, global)?;
            }
            Self::DeadLetters { subscription, mut cursor, limit } => loop {
                let query = api::DeadLetterQuery { subscription: subscription.clone(), cursor, limit };
                let list = client.send(api::list_dead_letters(hub, &query)).await?;
                output::show_list(&list, "letters", &list.letters, LETTERS, global)?;
                cursor = list.value.next;
                if cursor.is_none() || !pages::lists_all(limit, global) {
                    pages::hint_cursor(cursor.as_deref(), global);
                    break;
                }
            },
            Self::Resend { subscription, ids } => {
                let done = client.send(api::resend_events(hub, &api::Resend { subscription, ids })).await?;
                output::print_done(&done.json, global)?;
                global.hint(if done.changed { "resending the dead letters" } else { "nothing to resend" });
            }
        }
        Ok(Exit::Done)
    }
}
