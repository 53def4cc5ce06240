//! `outlast singleton`: a right that one program at a time holds, with a number that fences others.
//!
//! Not here: who gets it; the server says.

use clap::Subcommand;
use serde_json::json;

use crate::cli::Global;
use crate::client::{Api, path};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Look, Single, cell, column};

/// The verbs of `outlast singleton`.
#[derive(Debug, Subcommand)]
pub(crate) enum Singleton {
    /// Hold it if nobody else does, or for longer
    Hold {
        /// Its name
        name: String,
        /// Who wants it: a name that no other program has
        #[arg(long, value_name = "WHO")]
        by: String,
        /// For so many seconds from now on
        #[arg(long = "for", value_name = "SECONDS", default_value_t = 30)]
        seconds: u32,
    },
    /// Who holds it
    Show {
        /// Its name
        name: String,
    },
    /// Let it go before its time is over
    Release {
        /// Its name
        name: String,
        /// Who holds it
        #[arg(long, value_name = "WHO")]
        by: String,
    },
}

const COLUMNS: &[Column] = &[
    column("NAME", |it, _| cell::plain(&it["name"])),
    column("HOLDER", |it, _| cell::plain(&it["holder"])),
    column("NUMBER", |it, _| cell::plain(&it["number"])),
    column("SINCE", |it, look| cell::time(&it["since"], look)),
    column("UNTIL", |it, look| cell::time(&it["until"], look)),
];

impl Singleton {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let api = Api::of(global);
        let at = |name: &str| format!("{}/singletons/{}", path::hub(&global.hub), path::encoded(name));
        let held = match self {
            Self::Hold { name, by, seconds } => {
                api.post(&at(&name), Some(&json!({ "holder": by, "seconds": seconds }))).await?
            }
            Self::Show { name } => api.get(&at(&name)).await?,
            Self::Release { name, by } => {
                api.delete(&(at(&name) + &path::query(&[("holder", Some(by))]))).await?;
                output::print_done(&json!({ "schema": 1, "name": name }), global)?;
                return Ok(Exit::Done);
            }
        };
        output::print(&Single { item: &held, columns: COLUMNS, id: "number" }.text(&Look::of(global)))?;
        Ok(Exit::Done)
    }
}
