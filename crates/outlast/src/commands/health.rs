//! `outlast health`: how the cluster and its parts are, as a tree; and what watchdogs say of them.
//!
//! Not here: how one node is and what it works on (`status`).

use clap::builder::RangedI64ValueParser;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::cli::{Form, Global};
use crate::client::{Api, note, path};
use crate::commands::node::tell_heard;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, cell, column};

/// The verbs of `outlast health`.
#[derive(Debug, Subcommand)]
pub(crate) enum Health {
    /// How the cluster, its nodes, task hubs and partitions are; ends with 8 where the cluster is in error
    Show(Policy),
    /// Say how something is, for a time
    Report {
        #[command(flatten)]
        name: Name,
        /// How it is
        #[arg(value_parser = ["ok", "warning", "error"])]
        health: String,
        /// For people; one line
        description: Option<String>,
        /// For how long it holds; then it becomes an error, unless it was reported again
        #[arg(long, value_name = "TIME", default_value = "5m")]
        ttl: String,
        /// Forget it after that time
        #[arg(long)]
        remove_when_expired: bool,
        /// Its number, where reports may overtake each other: a lower one than the last is refused
        #[arg(long, value_name = "NUMBER")]
        sequence: Option<u32>,
    },
    /// Take a report back
    Withdraw(Name),
}

/// How much is put up with.
#[derive(Debug, Args)]
pub(crate) struct Policy {
    /// Count a warning as an error
    #[arg(long)]
    warning_is_error: bool,
    /// So many nodes, rounded up, may be in error while the cluster has a warning only
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = percent())]
    unhealthy_nodes: u8,
    /// The same of task hubs
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = percent())]
    unhealthy_hubs: u8,
    /// The same of the partitions of each task hub
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = percent())]
    unhealthy_partitions: u8,
}

fn percent() -> RangedI64ValueParser<u8> {
    clap::value_parser!(u8).range(..=100)
}

/// Which report is meant.
#[derive(Debug, Args)]
pub(crate) struct Name {
    /// cluster, catalog, node/NAME, hub/NAME or hub/NAME/PARTITION
    subject: String,
    /// Who says so
    #[arg(long, value_name = "NAME")]
    source: String,
    /// Which side of the subject is meant, such as disk
    #[arg(long, value_name = "NAME")]
    property: String,
}

impl Name {
    fn path(&self) -> String {
        let names = [
            ("subject", Some(self.subject.clone())),
            ("source", Some(self.source.clone())),
            ("property", Some(self.property.clone())),
        ];
        format!("/api/v1/health/report{}", path::query(&names))
    }
}

const COLUMNS: &[Column] = &[
    column("SUBJECT", |it, _| "  ".repeat(depth(it)) + &cell::plain(&it["subject"])),
    column("HEALTH", |it, _| health(it)),
    column("FINDINGS", |it, _| findings(it)),
];

/// How far below the cluster a partition is.
const PARTITION_DEPTH: usize = 2;

fn depth(subject: &Value) -> usize {
    let name = subject["subject"].as_str().unwrap_or_default();
    name.matches('/').count().max(usize::from(name != "cluster"))
}

fn health(subject: &Value) -> String {
    let sign = match subject["health"].as_str() {
        Some("ok") => '●',
        Some("warning") => '▲',
        _ => '✗',
    };
    format!("{sign} {}", cell::plain(&subject["health"]))
}

/// One a line.
fn findings(subject: &Value) -> String {
    let told = |finding: &Value| {
        let part = |name: &str| cell::plain(&finding[name]);
        let said = part(if finding["description"] == "" { "health" } else { "description" });
        let by =
            if finding["source"] == "outlast" { String::new() } else { format!(" ({})", part("source")) };
        format!("{}{by}: {said}", part("property"))
    };
    subject["findings"].as_array().into_iter().flatten().map(told).collect::<Vec<_>>().join("\n")
}

impl Health {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let api = Api::of(global);
        let (Name { subject, source, property }, done) = match self {
            Self::Show(policy) => return show(&api, &policy, global).await,
            Self::Report { name, health, description, ttl, remove_when_expired, sequence } => {
                let report = json!({
                    "health": health,
                    "description": description.unwrap_or_default(),
                    "ttl": ttl,
                    "remove_when_expired": remove_when_expired,
                    "sequence": sequence,
                });
                api.put(&name.path(), &report).await?;
                let then = if remove_when_expired {
                    "is forgotten"
                } else {
                    "is an error, unless it was reported again"
                };
                (name, format!("reported; after {ttl} it {then}"))
            }
            Self::Withdraw(name) => {
                api.delete(&name.path()).await?;
                (name, "the report is withdrawn".to_owned())
            }
        };
        let item = json!({ "schema": 1, "subject": subject, "source": source, "property": property });
        output::print_done(&item, global)?;
        if !global.quiet {
            note(&done);
        }
        Ok(Exit::Done)
    }
}

async fn show(api: &Api, policy: &Policy, global: &Global) -> Result<Exit, Failed> {
    let query = path::query(&[
        ("warning_is_error", Some(policy.warning_is_error.to_string())),
        ("unhealthy_nodes", Some(policy.unhealthy_nodes.to_string())),
        ("unhealthy_hubs", Some(policy.unhealthy_hubs.to_string())),
        ("unhealthy_partitions", Some(policy.unhealthy_partitions.to_string())),
    ]);
    let (document, look) = (api.get(&format!("/api/v1/health{query}")).await?, Look::of(global));
    let mut items = document["subjects"].as_array().cloned().unwrap_or_default();
    if look.form == Form::Table {
        // There may be thousands, of which nothing is to be said.
        items.retain(|it| depth(it) < PARTITION_DEPTH || !findings(it).is_empty());
    }
    output::print(&List { document: &document, items: &items, columns: COLUMNS, id: "subject" }.text(&look))?;
    tell_heard(&document, global);
    Ok(if document["health"] == "error" { Exit::NotPassed } else { Exit::Done })
}
