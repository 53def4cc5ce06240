//! `outlast singleton`: named exclusive leases with fencing tokens.
//!
//! The token is the `number` field of the response.

use api::Operation as _;
use clap::Subcommand;
use serde_json::json;

use crate::args::{Global, Op};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, id_column};

/// Subcommands of `outlast singleton`.
#[derive(Debug, Subcommand)]
pub(crate) enum Singleton {
    /// Acquire or renew a singleton
    Acquire(Op<api::HoldSingleton>),
    /// Show the holder of a singleton
    Show(Op<api::ShowSingleton>),
    /// Release a singleton before it expires. If it has another holder or none, nothing changes
    Release(Op<api::ReleaseSingleton>),
}

const COLUMNS: &[Column<api::Singleton>] = &[
    column("NAME", |it, _| cell::plain(&it.name)),
    column("HOLDER", |it, _| cell::plain(&it.holder)),
    column("FENCING TOKEN", |it, _| cell::plain(&it.number)),
    id_column(|it, _| cell::plain(&it.number)),
    column("SINCE", |it, look| cell::time(&it.since, look)),
    column("EXPIRES", |it, look| cell::time(&it.until, look)),
];

impl Singleton {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let request = match self {
            Self::Acquire(op) => op.request(),
            Self::Show(op) => op.request(),
            Self::Release(op) => {
                client.send(op.request()).await?;
                output::print_done(&json!({ "schema": 1, "name": op.id }), global)?;
                return Ok(Exit::Done);
            }
        };
        output::show(&client.send(request).await?, COLUMNS, global)
    }
}
