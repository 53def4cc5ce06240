//! Formats inspection reports and recovery plans.

use std::path::Path;

use operations::offline::{GroupOutcome, ReplicaSummary, Report, Summary};
use serde::Serialize;
use serde_json::Value;

use crate::args::{Form, Global};
use crate::commands::backup::omissions;
use crate::failed::Failed;
use crate::output::{self, Column, Document, FormatOptions, cell, column};

const REPLICAS: &[Column<ReplicaSummary>] = &[
    column("GROUP", |it, _| cell::plain(&it.group)),
    column("LINEAGE", |it, _| cell::plain(&it.lineage)),
    column("TERM", |it, _| cell::plain(&it.term)),
    column("LAST", |it, _| cell::plain(&it.last_index)),
    column("COMMIT", |it, _| cell::plain(&it.commit_index)),
    column("CONDITION", |it, _| cell::plain(&it.condition)),
];

const GROUPS: &[Column<GroupOutcome>] = &[
    column("GROUP", |it, _| cell::plain(&it.group)),
    column("FROM", |it, _| cell::plain(&it.source)),
    column("LAST", |it, _| cell::plain(&it.last_index)),
    column("DATA LOSS", |it, _| cell::plain(&it.data_loss)),
    column("REASON", |it, _| cell::plain(&it.reason)),
];

/// Prints a result in the requested format.
pub(super) fn show(mut json: Value, (id, text): (&str, &str), global: &Global) -> Result<(), Failed> {
    json["schema"] = api::SCHEMA.into();
    match global.output {
        Form::Json | Form::Jsonl => output::print_done(&json, global),
        Form::Table | Form::Wide | Form::Csv => output::print(text),
        Form::Ids => output::print(&format!("{id}\n")),
    }
}

fn table<T: Serialize>(rows: Vec<T>, columns: &[Column<T>], global: &Global) -> String {
    let rows = Vec::from_iter(rows.into_iter().map(Document::new));
    output::format_list(
        &Value::Null,
        &rows,
        columns,
        &FormatOptions { form: Form::Table, ..FormatOptions::of(global) },
    )
}

pub(super) fn report(report: &Report, global: &Global) -> String {
    let Report { cluster, node, name, has_ca_key, .. } = report;
    let (key, replicas) =
        (if *has_ca_key { "with" } else { "without" }, table(report.replicas(), REPLICAS, global));
    format!("Node {node} ({name}) of cluster {cluster}, {key} the CA key\n\n{replicas}")
}

pub(super) fn plan(summary: &Summary, global: &Global) -> String {
    let Summary { id, cluster, founder, .. } = summary;
    let mut text = format!(
        "Plan {id} for cluster {cluster}\n  survivors: {}\n  expelled:  {}\n  the catalog restarts on {founder}\n\n{}",
        cell::list(&summary.survivors),
        cell::list(summary.dead.iter().map(|it| &it.name)),
        table(summary.groups.clone(), GROUPS, global),
    );
    for (title, lines) in [
        ("Merged from what the survivors have heard", &summary.merged),
        ("Before you apply it", &summary.warnings),
    ] {
        text.extend((!lines.is_empty()).then(|| format!("\n{title}:\n")));
        text.extend(lines.iter().map(|line| format!("  - {}\n", cell::plain(line))));
    }
    text + &omissions::text(omissions::MISSED, &summary.missed)
}

/// A path as one shell word.
pub(super) fn quoted(path: &Path) -> String {
    api::shell_word(&path.to_string_lossy())
}
