//! `outlast singleton`: named exclusive leases with fencing tokens.
//!
//! The token is the `number` field of the response.

use clap::Subcommand;
use serde_json::json;

use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, id_column};

/// Subcommands of `outlast singleton`.
#[derive(Debug, Subcommand)]
pub(crate) enum Singleton {
    /// Acquire or renew a singleton
    #[command(alias = "hold")]
    Acquire {
        /// Singleton name
        name: String,
        /// Unique name of the program that wants it
        #[arg(long, alias = "by", value_name = "NAME")]
        holder: String,
        /// Lease duration from now
        #[arg(long = "for", value_name = "DURATION", default_value = "30s", value_parser = crate::args::duration::seconds)]
        seconds: u32,
    },
    /// Show the holder of a singleton
    Show {
        /// Singleton name
        name: String,
    },
    /// Release a singleton before it expires
    Release {
        /// Singleton name
        name: String,
        /// Name of the current holder
        #[arg(long, alias = "by", value_name = "NAME")]
        holder: String,
    },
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
        let hub = &global.hub;
        let request = match self {
            Self::Acquire { name, holder, seconds } => {
                api::hold_singleton(hub, &name, &api::NewHolder { holder, seconds })
            }
            Self::Show { name } => api::show_singleton(hub, &name),
            Self::Release { name, holder } => {
                client
                    .send(api::release_singleton(hub, &name, &api::ReleaseSingletonQuery { holder }))
                    .await?;
                output::print_done(&json!({ "schema": 1, "name": name }), global)?;
                return Ok(Exit::Done);
            }
        };
        output::show(&client.send(request).await?, COLUMNS, global)
    }
}
