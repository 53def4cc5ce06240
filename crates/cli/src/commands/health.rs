//! `outlast health`: the cluster's health tree, and reports from external watchdogs.
//!
//! `status` covers a single node.

use clap::builder::RangedI64ValueParser;
use clap::{Args, Subcommand};

use crate::args::{Form, Global, choice};
use crate::client::Client;
use crate::commands::node::hint_cached;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, FormatOptions, cell, column, id_column};

/// Subcommands of `outlast health`.
#[derive(Debug, Subcommand)]
pub(crate) enum Health {
    /// Show the health of the cluster, nodes, task hubs and partitions. Exits with 8 if the cluster is in
    /// error
    Show(Policy),
    /// Submit a health report
    Report {
        #[command(flatten)]
        name: Name,
        /// Health state
        #[arg(value_parser = choice::<api::HealthState>(&["ok", "warning", "error"]))]
        health: api::HealthState,
        /// One-line description
        description: Option<String>,
        /// Lifetime of the report. Unless renewed, it then becomes an error
        #[arg(long, value_name = "DURATION", default_value = "5m")]
        ttl: String,
        /// Remove the report when it expires, instead of turning it into an error
        #[arg(long)]
        remove_when_expired: bool,
        /// Sequence number. A report with a lower number than the previous one is rejected
        #[arg(long, value_name = "NUMBER")]
        sequence: Option<u32>,
    },
    /// Withdraw a health report
    Withdraw(Name),
}

/// Thresholds for aggregating health.
#[derive(Debug, Args)]
pub(crate) struct Policy {
    /// Treat warnings as errors
    #[arg(long)]
    warning_is_error: bool,
    /// Percentage of nodes (rounded up) that may be in error before the cluster is
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = percent())]
    unhealthy_nodes: u8,
    /// Percentage of task hubs that may be in error before the cluster is
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = percent())]
    unhealthy_hubs: u8,
    /// Percentage of a task hub's partitions that may be in error before the hub is
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = percent())]
    unhealthy_partitions: u8,
}

fn percent() -> RangedI64ValueParser<u8> {
    clap::value_parser!(u8).range(..=100)
}

/// The key of a report.
#[derive(Debug, Args)]
pub(crate) struct Name {
    /// cluster, catalog, node/NAME, hub/NAME or hub/NAME/PARTITION
    subject: String,
    /// Name of the reporting watchdog
    #[arg(long, value_name = "NAME")]
    source: String,
    /// Aspect of the subject, such as disk
    #[arg(long, value_name = "NAME")]
    property: String,
}

impl Name {
    fn query(self) -> api::HealthReportQuery {
        api::HealthReportQuery { subject: self.subject, source: self.source, property: self.property }
    }
}

const COLUMNS: &[Column<api::SubjectHealth>] = &[
    id_column(|it, _| cell::plain(&it.subject)),
    column("SUBJECT", |it, _| "  ".repeat(depth(it)) + &cell::plain(&it.subject)),
    column("HEALTH", |it, _| health(it)),
    column("FINDINGS", |it, _| findings(it)),
];

/// How far below the cluster a partition is.
const PARTITION_DEPTH: usize = 2;

fn depth(it: &api::SubjectHealth) -> usize {
    it.subject.matches('/').count().max(usize::from(it.subject != "cluster"))
}

fn health(subject: &api::SubjectHealth) -> String {
    let sign = match subject.health {
        api::HealthState::Ok => '●',
        api::HealthState::Warning => '▲',
        api::HealthState::Error => '✗',
    };
    format!("{sign} {}", subject.health)
}

fn findings(subject: &api::SubjectHealth) -> String {
    let line = |api::HealthFinding { source, property, health, description, .. }: &api::HealthFinding| {
        let text = if description.is_empty() { health.as_str() } else { description };
        let source = if source == "outlast" { String::new() } else { format!(" ({source})") };
        cell::plain(&format!("{property}{source}: {text}"))
    };
    subject.findings.iter().map(line).collect::<Vec<_>>().join("\n")
}

impl Health {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let (key, hint) = match self {
            Self::Show(policy) => return show(&client, policy, global).await,
            Self::Report { name, health, description, ttl, remove_when_expired, sequence } => {
                let (key, description) = (name.query(), description.unwrap_or_default());
                let report = api::NewHealthReport { health, ttl, description, remove_when_expired, sequence };
                client.send(api::report_health(&key, &report)).await?;
                let expiry = if remove_when_expired { "is removed" } else { "becomes an error" };
                (key, format!("report submitted; unless renewed, it {expiry} after {}", report.ttl))
            }
            Self::Withdraw(name) => {
                let key = name.query();
                client.send(api::withdraw_report(&key)).await?;
                (key, "report withdrawn".to_owned())
            }
        };
        let mut done = Document::new(key);
        done.annotate("schema", 1);
        output::print_done(&done.json, global)?;
        global.hint(&hint);
        Ok(Exit::Done)
    }
}

async fn show(client: &Client, policy: Policy, global: &Global) -> Result<Exit, Failed> {
    let Policy { warning_is_error, unhealthy_nodes, unhealthy_hubs, unhealthy_partitions } = policy;
    let query = api::HealthQuery { warning_is_error, unhealthy_nodes, unhealthy_hubs, unhealthy_partitions };
    let cluster = client.send(api::show_health(&query)).await?;
    let mut subjects = cluster.items("subjects", &cluster.subjects);
    if global.output == Form::Table {
        // There may be thousands of healthy partitions.
        subjects.retain(|it| depth(it) < PARTITION_DEPTH || !it.findings.is_empty());
    }
    output::print(&output::format_list(&cluster.json, &subjects, COLUMNS, &FormatOptions::of(global)))?;
    hint_cached(cluster.cached_at.as_deref(), global);
    Ok(if cluster.health == api::HealthState::Error { Exit::NotPassed } else { Exit::Done })
}
