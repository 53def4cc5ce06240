//! `outlast health`: the cluster's health tree, and reports from external watchdogs.
//!
//! `status` covers a single node.

use api::Operation as _;
use clap::Subcommand;

use crate::args::{Form, Global, Op};
use crate::client::Client;
use crate::commands::node::hint_cached;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, FormatOptions, cell, column, id_column};

/// Subcommands of `outlast health`.
#[derive(Debug, Subcommand)]
pub(crate) enum Health {
    /// Show the health of the cluster, nodes, task hubs and partitions. Exits with 8 if the cluster is in
    /// error
    Show(Op<api::ShowHealth>),
    /// Submit a health report
    Report(Op<api::ReportHealth>),
    /// Withdraw a health report
    Withdraw(Op<api::WithdrawReport>),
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
            Self::Show(op) => return show(&client.send(op.request()).await?, global),
            Self::Report(Op(op)) => {
                client.send(op.request()).await?;
                let expiry = if op.body.remove_when_expired { "is removed" } else { "becomes an error" };
                (op.query, format!("report submitted; unless renewed, it {expiry} after {}", op.body.ttl))
            }
            Self::Withdraw(Op(op)) => {
                client.send(op.request()).await?;
                (op.query, "report withdrawn".to_owned())
            }
        };
        let mut done = Document::new(key);
        done.annotate("schema", 1);
        output::print_done(&done.json, global)?;
        global.hint(&hint);
        Ok(Exit::Done)
    }
}

fn show(cluster: &Document<api::ClusterHealth>, global: &Global) -> Result<Exit, Failed> {
    let mut subjects = cluster.items("subjects", &cluster.subjects);
    if global.output == Form::Table {
        // There may be thousands of healthy partitions.
        subjects.retain(|it| depth(it) < PARTITION_DEPTH || !it.findings.is_empty());
    }
    output::print(&output::format_list(&cluster.json, &subjects, COLUMNS, &FormatOptions::of(global)))?;
    hint_cached(cluster.cached_at.as_deref(), global);
    Ok(if cluster.health == api::HealthState::Error { Exit::NotPassed } else { Exit::Done })
}
