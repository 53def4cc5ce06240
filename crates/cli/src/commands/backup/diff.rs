//! `outlast backup diff`.

use api::Operation as _;
use serde::Serialize;

use super::progress;
use crate::args::{Form, Global};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, FormatOptions, cell, column};

/// The most that the server names.
const SAMPLES_MAX: usize = 1000;

const COLUMNS: &[Column<api::Difference>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("BEFORE", |it, _| side(it.before.as_deref())),
    column("AFTER", |it, _| side(it.after.as_deref())),
];

pub(crate) fn side(summary: Option<&str>) -> String {
    cell::plain(&summary.unwrap_or("(absent)"))
}

/// An indented table of the samples out of `count` items.
pub(crate) fn sample_table<T: Clone + Serialize>(samples: &[T], count: u64, columns: &[Column<T>]) -> String {
    if samples.is_empty() {
        return String::new();
    }
    let rows = Vec::from_iter(samples.iter().cloned().map(Document::new));
    let style = FormatOptions { form: Form::Table, is_utc: true, now: None };
    let mut table = output::format_list(&serde_json::Value::Null, &rows, columns, &style);
    let more = count.saturating_sub(samples.len() as u64);
    table.extend((more > 0).then(|| format!("… and {more} more")));
    table.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

/// The latest restore point may also hold writes from after its time.
fn point(requested: Option<&str>, at: &str) -> String {
    match requested {
        None | Some("latest") => format!("at its latest restore point, complete up to {at}"),
        Some(_) => format!("at {at}"),
    }
}

pub(super) async fn run(mut op: api::DiffBackup, global: &Global) -> Result<Exit, Failed> {
    let needs_all = matches!(global.output, Form::Ids | Form::Csv) && op.body.samples.is_none();
    if needs_all {
        op.body.samples = Some(SAMPLES_MAX);
    }
    let result = progress::run_task(op.request(), "comparing", global).await?;
    let api::DiffBackup { hub: name, body: request } = op;
    let diff = progress::part(&result, "diff", result.diff.as_ref())?;
    let before = point(request.source.at.as_deref(), &diff.point.at);
    let after = diff
        .against_at
        .as_ref()
        .map_or_else(|| "now".to_owned(), |at| point(request.against_at.as_deref(), at));
    let mut text = format!("before  {name} {before}\nafter   {} {after}\n", diff.against_hub);
    let collections = diff.collections.as_ref().map(|found| ("collections", found));
    let kinds = Vec::from_iter(
        [("instances", &diff.instances), ("entities", &diff.entities)].into_iter().chain(collections),
    );
    let is_cut = |it: &api::Differences| it.removed + it.changed + it.added > it.samples.len() as u64;
    if let Some((kind, _)) = kinds.iter().find(|(_, found)| needs_all && is_cut(found)) {
        return Err(Failed::local(format!("more {kind} differ than can be listed"))
            .next(format!("pass --samples {SAMPLES_MAX} for a part of them, or compare a shorter period")));
    }
    if global.output == Form::Csv {
        let rows = kinds.iter().flat_map(|(_, found)| &found.samples).cloned().map(Document::new);
        diff.point.warnings.iter().for_each(|it| global.hint(&cell::plain(it)));
        return output::show_rows(&Document::list("differences", rows.collect()), COLUMNS, global);
    }
    for (kind, found) in kinds {
        let api::Differences { unchanged, added, removed, changed, samples } = found;
        let count = removed + changed + added;
        text += &format!(
            "\n{kind}: {removed} removed, {changed} changed, {added} added, {unchanged} unchanged\n"
        );
        text += &sample_table(samples, count, COLUMNS);
        if global.output == Form::Ids {
            output::print(&String::from_iter(samples.iter().map(|it| cell::plain(&it.id) + "\n")))?;
            if count > samples.len() as u64 {
                global
                    .hint(&format!("listed {} of {count} {kind} that differ; see --samples", samples.len()));
            }
        }
    }
    diff.point.warnings.iter().for_each(|it| global.hint(&cell::plain(it)));
    output::print_report(&text, &diff.json, global)
}
