//! `outlast queue`: adds, inspects and removes the items of reliable queues.

use api::args::not_empty;
use clap::{Args, Subcommand};
use runtime::observe::codes;

use super::{COLLECTIONS, Listing, VALUE_CHARS_MAX, items, json_line, print_item, write};
use crate::args::Global;
use crate::client::Client;
use crate::commands::instance::value;
use crate::failed::{Exit, Failed};
use crate::output::{Column, Document, cell, column, id_column, wide};

/// How often a dequeue may lose the head to another consumer.
const CONFLICTS_MAX: u32 = 100;

/// Subcommands of `outlast queue`.
#[derive(Debug, Subcommand)]
pub(crate) enum Queue {
    /// Append an item
    #[command(visible_alias = "push")]
    Enqueue {
        #[command(flatten)]
        target: Target,
        /// The item: JSON, @FILE, or - for standard input
        #[arg(allow_negative_numbers = true)]
        json: String,
    },
    /// Remove the first item, and print its JSON value
    #[command(visible_alias = "pop")]
    Dequeue(Target),
    /// Print the JSON value of the first item without removing it
    Peek(Target),
    /// List the queues, or the items of one
    List {
        /// Queue name
        #[arg(value_parser = not_empty())]
        name: Option<String>,
        #[command(flatten)]
        partition: api::PartitionChoice,
        #[command(flatten)]
        listing: Listing,
    },
}

/// Names one queue.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Queue name
    #[arg(value_parser = not_empty())]
    name: String,
    #[command(flatten)]
    partition: api::PartitionChoice,
}

const ITEMS: &[Column<api::CollectionItem>] = &[
    column("VALUE", |it, _| cell::short(&json_line(it), VALUE_CHARS_MAX)),
    column("PARTITION", |it, _| cell::plain(&it.partition)),
    column("ENQUEUED", |it, look| cell::time(&it.modified_at, look)),
    wide("VERSION", |it, _| cell::plain(&it.version)),
    id_column(|it, _| cell::plain(&it.version)),
];

impl Queue {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let hub = &global.hub;
        match self {
            Self::Enqueue { target, json } => {
                let item = value(&json)?;
                write(api::enqueue(hub, &target.name, &target.partition, Some(&*item)), "enqueued", global)
                    .await
            }
            Self::Dequeue(target) => print_item(&target.dequeue(&Client::of(global), hub).await?, global),
            Self::Peek(target) => print_item(&target.head(&Client::of(global), hub).await?, global),
            Self::List { name: None, listing, .. } => {
                listing.show(|page| api::list_queues(hub, &page), COLLECTIONS, global).await
            }
            Self::List { name: Some(name), partition, listing } => {
                listing
                    .show(|page| api::list_queue_items(hub, &name, &items(&partition, page)), ITEMS, global)
                    .await
            }
        }
    }
}

impl Target {
    async fn head(&self, client: &Client, hub: &str) -> Result<Document<api::CollectionItem>, Failed> {
        let mut query = items(&self.partition, api::PageQuery { limit: Some(1), cursor: None });
        if query.partition_key.is_none() {
            query.partition = query.partition.or(Some(0));
        }
        let page = client.send(api::list_queue_items(hub, &self.name, &query)).await?;
        let empty =
            || Failed::new(Exit::NotFound, &codes::QUEUE_EMPTY, format!("queue {:?} is empty", self.name));
        page.items("items", &page.value.items).pop().ok_or_else(empty)
    }

    async fn dequeue(&self, client: &Client, hub: &str) -> Result<Document<api::CollectionItem>, Failed> {
        let mut conflicts = 0;
        loop {
            let head = self.head(client, hub).await?;
            let operations = vec![api::TransactionOperation {
                op: api::TransactionVerb::Dequeue,
                queue: Some(self.name.clone()),
                version: Some(head.version.clone()),
                ..Default::default()
            }];
            let transaction = api::Transaction { operations, ..Default::default() };
            match client.send(api::transact(hub, &self.partition, &transaction)).await {
                Ok(_) => return Ok(head),
                Err(failed) if failed.is(&codes::TRANSACTION_CONFLICT) && conflicts < CONFLICTS_MAX => {
                    conflicts += 1
                }
                // This process may hold the only remaining copy of the item.
                Err(failed) if failed.exit() == Exit::OutcomeUnknown => {
                    let (version, item) = (&head.version, json_line(&head.value));
                    return Err(failed.next(format!(
                        "check whether `outlast queue list -o wide` still shows version {version}; its value is {item}"
                    )));
                }
                Err(failed) => return Err(failed),
            }
        }
    }
}
