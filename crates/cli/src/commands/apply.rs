//! `outlast cluster apply`: declarative cluster configuration.
//!
//! The first run only prints a plan. A second run with `--plan` applies exactly that plan.

use std::path::{Path, PathBuf};

use clap::Args;
use runtime::observe::codes;

use crate::args::{Form, Global};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Arguments of `outlast cluster apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// Cluster specification (TOML)
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Apply the plan with this id. Without it, the command only prints the plan and its id
    #[arg(long, value_name = "PLAN")]
    plan: Option<String>,
}

const COLUMNS: &[Column<api::PlannedChange>] = &[
    column("CHANGE", |it, _| cell::plain(&it.verb)),
    column("TARGET", |it, _| cell::plain(&it.on)),
    column("DETAIL", |it, _| cell::plain(&it.detail)),
    column("RISK", |it, _| cell::plain(&it.danger)),
];

impl Apply {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { file, plan } = self;
        let client = Client::of(global).dry_if(plan.is_none());
        let request = api::ApplyRequest { specification: read(&file)?, plan };
        let planned = client.send(api::apply_specification(&request)).await?;
        let plan = cell::plain(&planned.plan);
        if global.output == Form::Ids {
            // The value for `--plan`.
            output::print(&format!("{plan}\n"))?;
            return Ok(Exit::Done);
        }
        output::show_list(&planned, "changes", &planned.changes, COLUMNS, global)?;
        global.hint(&if planned.applied {
            format!("applied plan {plan}")
        } else if planned.changes.is_empty() {
            "nothing to change".to_owned()
        } else {
            format!(
                "nothing was changed yet; to apply: outlast cluster apply {} --plan {plan}",
                file.display()
            )
        });
        Ok(Exit::Done)
    }
}

fn read(file: &Path) -> Result<api::Specification, Failed> {
    let wrong = |why: String| {
        let happened = format!("cannot read {}: {why}", file.display());
        Failed::new(Exit::Usage, &codes::BODY_INVALID, happened).not_happened("nothing was changed")
    };
    let text = crate::args::text_file::read(file).map_err(|error| wrong(error.to_string()))?;
    let mut value: toml::Value = toml::from_str(&text).map_err(|error| wrong(error.to_string()))?;
    // Decoding the text itself gives errors with line numbers.
    let specification = if quote_times(&mut value) > 0 { value.try_into() } else { toml::from_str(&text) };
    specification.map_err(|error| wrong(error.to_string()))
}

/// Turns TOML's unquoted dates and times into strings, and counts them.
fn quote_times(value: &mut toml::Value) -> usize {
    match value {
        toml::Value::Datetime(time) => {
            *value = toml::Value::String(time.to_string());
            1
        }
        toml::Value::Table(table) => table.iter_mut().map(|(_, value)| quote_times(value)).sum(),
        _ => 0,
    }
}
