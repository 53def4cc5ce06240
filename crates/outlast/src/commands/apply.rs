//! `outlast cluster apply`: the cluster as a file says it should be.
//!
//! Without a plan nothing is changed: one looks first, and then carries out exactly what one has seen. Not here:
//! comparing (the server).

use std::path::{Path, PathBuf};

use clap::Args;
use ingress::http::Specification;
use serde_json::{Value, json};
use server::observe::codes;

use crate::cli::{Form, Global};
use crate::client::{Api, note};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, cell, column};

/// Arguments of `outlast cluster apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// What the cluster should be, as TOML
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Carry out this plan, as the command without it has named it
    #[arg(long, value_name = "PLAN")]
    plan: Option<String>,
}

const COLUMNS: &[Column] = &[
    column("CHANGE", |it, _| cell::plain(&it["verb"])),
    column("ON", |it, _| cell::plain(&it["on"])),
    column("DETAIL", |it, _| cell::plain(&it["detail"])),
    column("DANGER", |it, _| cell::plain(&it["danger"])),
];

impl Apply {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { file, plan } = self;
        let mut body = json!({ "specification": read(&file)? });
        let api = Api::of(global).dry_if(plan.is_none());
        if let Some(plan) = plan {
            body["plan"] = plan.into();
        }
        let planned = api.post("/api/v1/cluster/apply", Some(&body)).await?;
        let items = planned["changes"].as_array().map_or(&[][..], Vec::as_slice);
        if global.output == Form::Ids {
            // What `--plan` wants.
            output::print(&format!("{}\n", cell::plain(&planned["plan"])))?;
            return Ok(Exit::Done);
        }
        output::print(
            &List { document: &planned, items, columns: COLUMNS, id: "on" }.text(&Look::of(global)),
        )?;
        if !global.quiet {
            tell(&planned, items, &file);
        }
        Ok(Exit::Done)
    }
}

fn tell(planned: &Value, changes: &[Value], file: &Path) {
    let plan = cell::plain(&planned["plan"]);
    note(&match (planned["applied"].as_bool(), changes.len()) {
        (Some(true), _) => format!("plan {plan} is carried out"),
        (_, 0) => "nothing to change".to_owned(),
        _ => format!(
            "nothing was changed yet; to do exactly this: outlast cluster apply {} --plan {plan}",
            file.display()
        ),
    });
}

fn read(file: &Path) -> Result<Value, Failed> {
    let wrong = |why: String| {
        let happened = format!("read {}: {why}", file.display());
        Failed::new(Exit::Usage, &codes::BODY_INVALID, happened).not_happened("nothing was changed")
    };
    let text = std::fs::read_to_string(file).map_err(|error| wrong(error.to_string()))?;
    // The server would point into JSON, which nobody has written.
    toml::from_str::<Specification>(&text)
        .and_then(|_| toml::from_str(&text))
        .map_err(|error| wrong(error.to_string()))
}
