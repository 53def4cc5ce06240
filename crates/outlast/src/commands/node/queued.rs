//! `outlast node queued`: writes that the node that is asked keeps until their partitions have a leader.
//!
//! Not here: queueing one (`--queue-when-unreachable` of `instance` and `entity`).

use clap::Subcommand;

use crate::cli::Global;
use crate::client::Api;
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, Single, cell, column, wide};

/// The verbs of `outlast node queued`.
#[derive(Debug, Subcommand)]
pub(crate) enum Queued {
    /// What waits on the node that is asked, and what came of the last that do not any more
    List,
    /// Send a write that was not carried out, though nobody but you could find out
    Send {
        /// Its number
        number: u64,
        #[command(flatten)]
        consent: Consent,
    },
    /// Send a write no more
    Drop {
        /// Its number
        number: u64,
        #[command(flatten)]
        consent: Consent,
    },
}

const COLUMNS: &[Column] = &[
    column("NUMBER", |it, _| cell::plain(&it["number"])),
    column("HUB", |it, _| cell::plain(&it["hub"])),
    column("ID", |it, _| cell::plain(&it["id"])),
    column("VERB", |it, _| cell::plain(&it["verb"])),
    column("STATE", |it, _| cell::plain(&it["state"])),
    column("QUEUED", |it, look| cell::time(&it["queued_at"], look)),
    column("REFUSED", |it, _| cell::plain(&it["refused"])),
    wide("BYTES", |it, _| cell::plain(&it["bytes"])),
];

impl Queued {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (api, look) = (Api::of(global), Look::of(global));
        let write = match self {
            Self::List => {
                let document = api.get("/api/v1/queued").await?;
                let items = document["queued"].as_array().map_or(&[][..], Vec::as_slice);
                let list = List { document: &document, items, columns: COLUMNS, id: "number" };
                output::print(&list.text(&look))?;
                return Ok(Exit::Done);
            }
            Self::Send { number, consent } => {
                consent.check(&format!("send write {number}, which is done twice if it was carried out,"))?;
                api.post(&format!("/api/v1/queued/{number}/send"), None).await?
            }
            Self::Drop { number, consent } => {
                consent.check(&format!("drop write {number}"))?;
                api.delete(&format!("/api/v1/queued/{number}")).await?
            }
        };
        output::print(&Single { item: &write, columns: COLUMNS, id: "number" }.text(&look))?;
        Ok(Exit::Done)
    }
}
