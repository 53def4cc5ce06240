//! `outlast approval`: deeds that need a second person.
//!
//! Not here: asking for one. Whoever wants to do such a thing does it as always, is told that it waits, and does it
//! again once it is approved.

use clap::Subcommand;
use serde_json::json;

use crate::cli::Global;
use crate::client::{Api, note};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, cell, column};

/// The verbs of `outlast approval`.
#[derive(Debug, Subcommand)]
pub(crate) enum Approval {
    /// What waits for a second person
    List,
    /// Approve what another wants to do
    Give {
        /// Its number
        number: u64,
    },
}

const COLUMNS: &[Column] = &[
    column("NUMBER", |it, _| cell::plain(&it["number"])),
    column("BY", |it, _| cell::plain(&it["by"])),
    column("WANTS TO", |it, _| cell::plain(&it["verb"])),
    column("ON", |it, _| cell::plain(&it["on"])),
    column("DETAIL", |it, _| super::detail(it)),
    column("UNTIL", |it, look| cell::time(&it["expires_at"], look)),
    column("APPROVED BY", |it, _| cell::plain(&it["approved_by"])),
];

impl Approval {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let api = Api::of(global);
        match self {
            Self::List => {
                let document = api.get("/api/v1/approvals").await?;
                let items = document["approvals"].as_array().map_or(&[][..], Vec::as_slice);
                let list = List { document: &document, items, columns: COLUMNS, id: "number" };
                output::print(&list.text(&Look::of(global)))?;
            }
            Self::Give { number } => {
                api.post(&format!("/api/v1/approvals/{number}"), None).await?;
                output::print_done(&json!({ "schema": 1, "number": number }), global)?;
                if !global.quiet {
                    note("approved; it is done when the one who asked gives the command again");
                }
            }
        }
        Ok(Exit::Done)
    }
}
