//! `outlast dictionary`: reads and writes the entries of reliable dictionaries.

use api::TransactionVerb;
use api::args::not_empty;
use clap::{Args, Subcommand};
use serde_json::value::RawValue;

use super::{COLLECTIONS, Listing, VALUE_CHARS_MAX, items, json_line, print_item, write};
use crate::args::Global;
use crate::client::Client;
use crate::commands::instance::local::{Local, hint_age};
use crate::commands::instance::value;
use crate::failed::{Exit, Failed};
use crate::output::{Column, cell, column, wide};

/// Subcommands of `outlast dictionary`.
#[derive(Debug, Subcommand)]
pub(crate) enum Dictionary {
    /// Print the JSON value of a key. With -o json, also its version
    Get {
        #[command(flatten)]
        entry: Entry,
        #[command(flatten)]
        local: Local,
    },
    /// Set a key
    Put {
        #[command(flatten)]
        entry: Entry,
        /// The value: JSON, @FILE, or - for standard input
        #[arg(allow_negative_numbers = true)]
        json: String,
        /// Only if the key has this version, or does not exist for "absent"
        #[arg(long, value_name = "VERSION")]
        if_version: Option<String>,
    },
    /// Delete a key
    Delete {
        #[command(flatten)]
        entry: Entry,
        /// Only if the key has this version
        #[arg(long, value_name = "VERSION")]
        if_version: Option<String>,
        /// Has no effect: like `put`, deleting one key needs no confirmation
        #[arg(short = 'y', long = "yes", hide = true)]
        _yes: bool,
    },
    /// List the dictionaries, or the entries of one
    List {
        /// Dictionary name
        #[arg(value_parser = not_empty())]
        name: Option<String>,
        /// Only keys with this prefix
        #[arg(long, requires = "name")]
        prefix: Option<String>,
        #[command(flatten)]
        partition: api::PartitionChoice,
        #[command(flatten)]
        listing: Listing,
    },
}

/// Names one entry.
#[derive(Debug, Args)]
pub(crate) struct Entry {
    /// Dictionary name
    #[arg(value_parser = not_empty())]
    name: String,
    /// Key in the dictionary
    #[arg(value_parser = not_empty())]
    key: String,
    #[command(flatten)]
    partition: api::PartitionChoice,
}

const ENTRIES: &[Column<api::CollectionItem>] = &[
    column("KEY", |it, _| cell::plain(&it.key)),
    column("VALUE", |it, _| cell::short(&json_line(it), VALUE_CHARS_MAX)),
    column("PARTITION", |it, _| cell::plain(&it.partition)),
    column("MODIFIED", |it, look| cell::time(&it.modified_at, look)),
    wide("VERSION", |it, _| cell::plain(&it.version)),
];

impl Dictionary {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let hub = &global.hub;
        match self {
            Self::Get { entry, local } => {
                let request = api::show_dictionary_entry(hub, &entry.name, &entry.key, &entry.partition);
                let item = Client::of(global).send(local.apply(request)).await?;
                hint_age(item.as_of.as_ref(), global);
                print_item(&item, global)
            }
            Self::Put { entry, json, if_version } => {
                write(entry.change(hub, Some(value(&json)?), if_version), "stored", global).await
            }
            Self::Delete { entry, if_version, .. } => {
                write(entry.change(hub, None, if_version), "deleted", global).await
            }
            Self::List { name: None, listing, .. } => {
                listing.show(|page| api::list_dictionaries(hub, &page), COLLECTIONS, global).await
            }
            Self::List { name: Some(name), prefix, partition, listing } => {
                let request = |page| {
                    let query =
                        api::CollectionItemQuery { prefix: prefix.clone(), ..items(&partition, page) };
                    api::list_dictionary_entries(hub, &name, &query)
                };
                listing.show(request, ENTRIES, global).await
            }
        }
    }
}

impl Entry {
    /// A transaction that sets the entry, or deletes it if there is no value.
    fn change(
        &self,
        hub: &str,
        value: Option<Box<RawValue>>,
        if_version: Option<String>,
    ) -> api::Request<api::TransactionResult> {
        let (dictionary, key) = (Some(self.name.clone()), Some(self.key.clone()));
        let check =
            api::TransactionOperation { op: TransactionVerb::Check, dictionary, key, ..Default::default() };
        let op = if value.is_some() { TransactionVerb::Put } else { TransactionVerb::Delete };
        let mut operations = vec![api::TransactionOperation { op, value, ..check.clone() }];
        if if_version.is_some() {
            let version = if_version.filter(|it| it != "absent");
            operations.insert(0, api::TransactionOperation { version, ..check });
        }
        api::transact(hub, &self.partition, &api::Transaction { operations, ..Default::default() })
    }
}
