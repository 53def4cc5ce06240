//! `outlast backup status` and `list`.

use api::Operation as _;
use serde::Serialize;

use super::config::location;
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
    checked: Option<&'static str>,
    #[serde(flatten)]
    range: Option<api::TimeRange>,
}

const RANGES: &[Column<Row>] = &[
    column("ARCHIVE", |it, _| cell::plain(&it.archive)),
    column("STATE", |it, _| it.state.to_owned()),
    column("FROM", |it, _| cell::plain(&it.range.as_ref().map(|range| &range.from))),
    column("TO", |it, _| cell::plain(&it.range.as_ref().map(|range| &range.to))),
    column("CHECKED", |it, _| cell::plain(&it.checked)),
];

/// The part of a range that the server has not checked, and the rest.
fn split(
    range: &api::TimeRange,
    check: Option<&api::ArchiveCheck>,
) -> (Option<api::TimeRange>, Option<api::TimeRange>) {
    let time = |text: &str| text.parse::<jiff::Timestamp>().ok();
    let part = |from: &str, to: &str| Some(api::TimeRange { from: from.to_owned(), to: to.to_owned() });
    match check.and_then(|it| it.from.as_ref()) {
        Some(from) if time(from) <= time(&range.from) => (None, Some(range.clone())),
        Some(from) if time(from) <= time(&range.to) => (part(&range.from, from), part(from, &range.to)),
        Some(_) | None => (Some(range.clone()), None),
    }
}

fn rows(archive: &api::BackupArchive) -> Vec<Row> {
    let row = |state, range: Option<&api::TimeRange>| Row {
        archive: archive.archive.clone(),
        state,
        checked: None,
        range: range.cloned(),
    };
    let mut rows = Vec::new();
    for (index, range) in archive.ranges.iter().enumerate() {
        let (unchecked, rest) = split(range, archive.checked.as_ref());
        let checked = archive.checked.as_ref().map(|it| if it.contents { "contents" } else { "presence" });
        rows.extend(unchecked.map(|it| row("unchecked", Some(&it))));
        rows.extend(rest.map(|it| Row { checked, ..row("restorable", Some(&it)) }));
        rows.extend(archive.gaps.get(index).map(|gap| row("gap", Some(gap))));
    }
    if rows.is_empty() {
        rows.push(row(if archive.problem.is_some() { "damaged" } else { "incomplete" }, None));
    }
    rows
}

pub(super) async fn list(op: &api::ListArchives, global: &Global) -> Result<Exit, Failed> {
    let (hub, list) = (&op.hub, Client::of(global).send(op.request()).await?);
    let rows = Vec::from_iter(list.archives.iter().rev().flat_map(rows).map(Document::new));
    output::print(&output::format_list(&list.json, &rows, RANGES, &FormatOptions::of(global)))?;
    for record in list.history.iter().filter(|_| list.history.len() > 1 && global.is_table()) {
        let api::BackupHistoryRecord { at, cause, archive, cluster, parent, restored_to, moved_to } = record;
        let mut line = format!("{at} {cause}: archive {archive} of cluster {cluster}");
        line.extend(parent.as_ref().map(|it| format!(", from {it}")));
        line.extend(restored_to.as_ref().map(|it| format!(" at {it}")));
        line.extend(moved_to.as_ref().map(|it| format!(", continues in {it}")));
        global.hint(&cell::plain(&line));
    }
    if rows.is_empty() {
        global.hint(&format!("{} holds no backup of {hub:?}", list.url));
    }
    for archive in &list.archives {
        if let Some(checked) = archive.checked.as_ref().filter(|_| global.is_table()) {
            global.hint(&cell::plain(&format!("{}: {}", archive.archive, checked.summary())));
        }
        for warning in &archive.warnings {
            global.hint(&cell::plain(&format!("{}: {warning}", archive.archive)));
        }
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
            let checked = Some(api::ArchiveCheck { from: Some(String::new()), ..Default::default() });
            let archive = api::BackupArchive { ranges, gaps, checked, ..Default::default() };
            cell::list(rows(&archive).iter().map(|row| row.state))
        };
        assert_eq!([states(2, 1), states(0, 0)], ["restorable, gap, restorable", "incomplete"]);
    }

    #[test]
    fn only_checked_times_are_called_restorable() {
        let states = |from: Option<u32>| {
            let time = |second| format!("2027-01-01T00:00:0{second}Z");
            let ranges = vec![api::TimeRange { from: time(2), to: time(4) }];
            let checked = Some(api::ArchiveCheck { from: from.map(time), ..Default::default() });
            cell::list(
                rows(&api::BackupArchive { ranges, checked, ..Default::default() })
                    .iter()
                    .map(|row| row.state),
            )
        };
        assert_eq!(
            [Some(2), Some(3), Some(5), None].map(states),
            ["restorable", "unchecked, restorable", "unchecked", "unchecked"]
        );
    }
}
