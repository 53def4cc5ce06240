//! `outlast backup status` and `list`.

use serde::Serialize;

use super::config::{STORE_WAIT, location};
use super::source::Location;
use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, FormatOptions, cell, column, wide};

const STATUS: &[Column<api::HubBackupStatus>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("LOCATION", |it, _| cell::plain(&it.url.as_deref().unwrap_or("disabled"))),
    wide("ARCHIVE", |it, _| cell::plain(&it.archive)),
    wide("KEY", |it, _| cell::plain(&it.encryption_key)),
    column("KEEP", |it, _| cell::plain(&it.keep_days.map(|days| format!("{days}d")))),
    column("RPO", |it, _| or_unknown(it, it.rpo_ms.map(|millis| format!("{}s", millis.div_ceil(1_000))))),
    column("VERIFIED", |it, look| or_unknown(it, it.verification.as_ref().map(|last| verified(last, look)))),
    column("FROZEN", |it, _| cell::list(&it.freezes)),
    column("PROBLEM", |it, _| cell::list(problems(it).map(|problem| &problem.code))),
];

fn or_unknown(hub: &api::HubBackupStatus, value: Option<String>) -> String {
    cell::plain(&value.or_else(|| hub.url.is_some().then(|| "unknown".to_owned())))
}

fn verified(last: &api::BackupVerification, style: &FormatOptions) -> String {
    match (&last.at, &last.error) {
        (None, _) => "never".to_owned(),
        (Some(_), Some(_)) => "FAILED".to_owned(),
        (Some(at), None) => cell::time(at, style),
    }
}

fn problems(hub: &api::HubBackupStatus) -> impl Iterator<Item = &api::Warning> {
    hub.problem.iter().chain(hub.verification.iter().flat_map(|last| &last.error))
}

fn hint_problem(subject: &str, api::Warning { code, detail, next }: &api::Warning, global: &Global) {
    global.hint(&format!("{subject}: {code}: {}\n  next: {next}", cell::plain(detail)));
}

pub(super) async fn status(hub: Option<String>, global: &Global) -> Result<Exit, Failed> {
    let hub = hub.or_else(|| global.is_hub_typed.then(|| global.hub.clone()));
    let status = Client::of(global)
        .send(hub.as_deref().map_or_else(api::backup_status, api::hub_backup_status))
        .await?;
    output::show_list(&status, "hubs", &status.hubs, STATUS, global)?;
    if status.default.is_some() {
        global.hint(&format!("default for new hubs: {}", location(status.default.as_ref())));
    }
    for hub in &status.hubs {
        problems(hub).for_each(|problem| hint_problem(&hub.hub, problem, global));
    }
    Ok(Exit::Done)
}

/// A range or a gap, or an archive that has neither.
#[derive(Serialize)]
struct Row {
    archive: String,
    state: &'static str,
    #[serde(flatten)]
    range: Option<api::TimeRange>,
}

const RANGES: &[Column<Row>] = &[
    column("ARCHIVE", |it, _| cell::plain(&it.archive)),
    column("STATE", |it, _| it.state.to_owned()),
    column("FROM", |it, _| cell::plain(&it.range.as_ref().map(|range| &range.from))),
    column("TO", |it, _| cell::plain(&it.range.as_ref().map(|range| &range.to))),
];

fn rows(archive: &api::BackupArchive) -> Vec<Row> {
    let row = |state, range: Option<&api::TimeRange>| Row {
        archive: archive.archive.clone(),
        state,
        range: range.cloned(),
    };
    let mut rows = Vec::new();
    for (index, range) in archive.ranges.iter().enumerate() {
        rows.push(row("restorable", Some(range)));
        rows.extend(archive.gaps.get(index).map(|gap| row("gap", Some(gap))));
    }
    if rows.is_empty() {
        rows.push(row(if archive.problem.is_some() { "damaged" } else { "incomplete" }, None));
    }
    rows
}

pub(super) async fn list(
    hub: &str,
    Location { from, archive }: Location,
    global: &Global,
) -> Result<Exit, Failed> {
    let list = Client::of(global)
        .waiting(STORE_WAIT)
        .send(api::list_archives(hub, &api::ArchiveQuery { from, archive }))
        .await?;
    let rows = Vec::from_iter(list.archives.iter().rev().flat_map(rows).map(Document::new));
    output::print(&output::format_list(&list.json, &rows, RANGES, &FormatOptions::of(global)))?;
    for record in list.history.iter().filter(|_| list.history.len() > 1 && super::is_table(global)) {
        let api::BackupHistoryRecord { at, cause, archive, cluster, parent, restored_to } = record;
        let mut line = format!("{at} {cause}: archive {archive} of cluster {cluster}");
        line.extend(parent.as_ref().map(|it| format!(", from {it}")));
        line.extend(restored_to.as_ref().map(|it| format!(" at {it}")));
        global.hint(&cell::plain(&line));
    }
    if rows.is_empty() {
        global.hint(&format!("{} holds no backup of {hub:?}", list.url));
    }
    for archive in &list.archives {
        archive.problem.iter().for_each(|problem| hint_problem(&archive.archive, problem, global));
    }
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_listed_between_their_ranges() {
        let states = |ranges, gaps| {
            let (ranges, gaps) =
                (vec![api::TimeRange::default(); ranges], vec![api::TimeRange::default(); gaps]);
            cell::list(
                rows(&api::BackupArchive { ranges, gaps, ..Default::default() }).iter().map(|row| row.state),
            )
        };
        assert_eq!([states(2, 1), states(0, 0)], ["restorable, gap, restorable", "incomplete"]);
    }
}
