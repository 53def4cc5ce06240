//! `outlast node queued`: writes that the contacted node stores until their partition has a leader.
//!
//! They come from `--queue-when-unreachable`.

use api::Operation as _;
use clap::Subcommand;

use crate::args::{Confirmed, Global};
use crate::client::Client;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, wide};

/// Subcommands of `outlast node queued`.
#[derive(Debug, Subcommand)]
pub(crate) enum Queued {
    /// List the queued writes of the contacted node, and recent outcomes
    List,
    /// Resend a queued write whose outcome is unknown. Check first that it was not applied
    Resend(Confirmed<api::SendQueued>),
    /// Discard a queued write
    Drop(Confirmed<api::DropQueued>),
}

const COLUMNS: &[Column<api::QueuedWrite>] = &[
    column("NUMBER", |it, _| cell::plain(&it.number)),
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("ID", |it, _| cell::plain(&it.id)),
    column("OPERATION", |it, _| cell::plain(&it.verb)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("QUEUED", |it, look| cell::time(&it.queued_at, look)),
    column("ERROR", |it, _| cell::plain(&it.refused)),
    wide("BYTES", |it, _| cell::plain(&it.bytes)),
];

impl Queued {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        match self {
            Self::List => {
                let list = Client::of(global).send(api::list_queued()).await?;
                output::show_hub_list(&list, "queued", &list.queued, COLUMNS, global)
            }
            Self::Resend(Confirmed { op, consent }) => {
                let question = format!("resend write {}, at the risk of applying it twice", op.number);
                driver::send(op.request()).confirm(consent, question).show(COLUMNS, global).await
            }
            Self::Drop(Confirmed { op, consent }) => {
                let question = format!("drop write {}", op.number);
                driver::send(op.request()).confirm(consent, question).show(COLUMNS, global).await
            }
        }
    }
}
