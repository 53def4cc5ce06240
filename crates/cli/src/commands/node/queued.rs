//! `outlast node queued`: writes that the contacted node stores until their partition has a leader.
//!
//! They come from `--queue-when-unreachable`.

use clap::Subcommand;

use crate::args::Global;
use crate::client::Client;
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, wide};

/// Subcommands of `outlast node queued`.
#[derive(Debug, Subcommand)]
pub(crate) enum Queued {
    /// List the queued writes of the contacted node, and recent outcomes
    List,
    /// Resend a queued write whose outcome is unknown. Check first that it was not applied
    #[command(alias = "send")]
    Resend {
        /// Number of the write
        number: u64,
        #[command(flatten)]
        consent: Consent,
    },
    /// Discard a queued write
    Drop {
        /// Number of the write
        number: u64,
        #[command(flatten)]
        consent: Consent,
    },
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
        let client = Client::of(global);
        let request = match self {
            Self::List => {
                let list = client.send(api::list_queued()).await?;
                return output::show_hub_list(&list, "queued", &list.queued, COLUMNS, global);
            }
            Self::Resend { number, consent } => {
                consent.check(&format!("resend write {number}, at the risk of applying it twice"))?;
                api::send_queued(number)
            }
            Self::Drop { number, consent } => {
                consent.check(&format!("drop write {number}"))?;
                api::drop_queued(number)
            }
        };
        output::show(&client.send(request).await?, COLUMNS, global)
    }
}
