//! `outlast recovery parked`: messages whose delivery a recovery could not confirm.

use api::ParkedAction;
use clap::Args;

use crate::args::Global;
use crate::driver::{self, Consent};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

const COLUMNS: &[Column<api::ParkedMessage>] = &[
    column("MESSAGE", |it, _| cell::plain(&it.id)),
    column("FROM", |it, _| cell::plain(&it.from)),
    column("TO", |it, _| cell::plain(&it.to)),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("TARGET", |it, _| cell::plain(&it.target)),
];

/// Arguments of `outlast recovery parked`.
#[derive(Debug, Args)]
pub(crate) struct Parked {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Deliver these messages, possibly a second time
    #[arg(long, value_name = "MESSAGE", value_delimiter = ',', conflicts_with = "drop")]
    resend: Vec<String>,
    /// Delete these messages
    #[arg(long, value_name = "MESSAGE", value_delimiter = ',')]
    drop: Vec<String>,
    /// Show the chosen messages without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Parked {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, resend, drop, dry_run, consent } = self;
        let (action, ids) =
            if drop.is_empty() { (ParkedAction::Resend, resend) } else { (ParkedAction::Drop, drop) };
        let request = if ids.is_empty() {
            driver::send(api::list_parked_messages(&name))
        } else {
            let question = format!("{} {} parked messages of {name:?}", cell::plain(&action), ids.len());
            let body = api::ResolveParkedRequest { ids, action, dry_run };
            driver::send(api::resolve_parked_messages(&name, &body)).confirm(consent, question)
        };
        request
            .then(global, async |list| output::show_list(&list, "messages", &list.messages, COLUMNS, global))
            .await
    }
}
