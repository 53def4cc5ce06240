//! `outlast cluster apply`: declarative cluster configuration.
//!
//! The first run only prints a plan. A second run with `--plan` applies exactly that plan.

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};

use super::upgrade;
use crate::args::{Form, Global};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Arguments of `outlast cluster apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// Cluster specification (TOML), or - for standard input. Its keys are in docs/reference/cluster-file.md
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Apply the plan with this id. Without it, the command only prints the plan and its id
    #[arg(long, value_name = "PLAN")]
    plan: Option<String>,
    /// Return at once instead of following the rolling upgrades that the plan starts
    #[arg(long)]
    no_wait: bool,
}

const COLUMNS: &[Column<api::PlannedChange>] = &[
    column("CHANGE", |it, _| cell::plain(&it.verb)),
    column("TARGET", |it, _| cell::plain(&it.on)),
    column("DETAIL", |it, _| cell::plain(&it.detail)),
    column("RISK", |it, _| cell::plain(&it.danger)),
];

impl Apply {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { file, plan, no_wait } = self;
        let client = Client::of(global);
        let request = api::ApplyRequest { specification: super::cluster_file::read(&file)?, plan };
        let mut planned = client.send(api::apply_specification(&request)).await?;
        let plan = cell::plain(&planned.plan);
        if global.output == Form::Ids {
            // The value for `--plan`.
            output::print(&format!("{plan}\n"))?;
        } else {
            if global.output != Form::Json {
                output::show_list(&planned, "changes", &planned.changes, COLUMNS, global)?;
            }
            global.hint(&if planned.applied {
                format!("applied plan {plan}")
            } else if planned.changes.is_empty() {
                "nothing to change".to_owned()
            } else {
                format!(
                    "nothing was changed yet; to apply: outlast cluster apply {} --plan {plan}",
                    api::shell_word(&file.to_string_lossy())
                )
            });
        }
        for warning in &planned.warnings {
            global.hint(&format!("warning: {warning}"));
        }
        let mut result = Ok(Exit::Done);
        if planned.applied && !planned.upgrades.is_empty() {
            let mut ended = Vec::new();
            if !no_wait {
                result = follow(&client, &planned.upgrades, &mut ended, global).await;
            }
            let state =
                ended.last().map(|it| &it["state"]).filter(|it| result.is_ok() || **it != "completed");
            planned.json["outcome"] = state.cloned().unwrap_or_else(|| json!("unknown"));
            planned.json["upgrade_results"] = ended.into();
        }
        if global.output == Form::Json {
            output::show_list(&planned, "changes", &planned.changes, COLUMNS, global)?;
        }
        result
    }
}

/// Follows the upgrades until one does not complete, and adds the last status of each to `results`.
async fn follow(
    client: &Client,
    ids: &[u32],
    results: &mut Vec<Value>,
    global: &Global,
) -> Result<Exit, Failed> {
    for id in ids {
        let ended = upgrade::wait(client, *id, global).await?;
        let mut result = ended.json.clone();
        // The server omits an empty list.
        result["unjudged_domains"] = json!(ended.unjudged_domains);
        results.push(result);
        if matches!(ended.state, api::UpgradeState::RolledBack | api::UpgradeState::Aborted) {
            for later in ids.iter().filter(|it| *it > id) {
                global.hint(&format!("upgrade {later} of this plan is cancelled"));
            }
        }
        upgrade::check_outcome(&ended)?;
        let note = upgrade::unjudged(&ended).map_or_else(String::new, |it| format!(", with {it}"));
        global.hint(&format!("upgrade {id} is completed{note}"));
    }
    Ok(Exit::Done)
}
