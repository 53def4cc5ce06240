//! A task hub's backup: its state, restorable ranges and restores.

use api::{ArchiveList, BackupStatus, HubBackupStatus, RestoreList};
use maud::{Markup, html};

use super::restore;
use crate::actions;
use crate::context::Context;
use crate::view::chart::{Scale, lane};
use crate::view::format::{clip, exact, millis, parse_time, plural, relative};
use crate::view::{self, Page, Tone, fact};

pub(super) fn of_hub<'a>(status: Option<&'a BackupStatus>, hub: &str) -> Option<&'a HubBackupStatus> {
    status?.hubs.iter().find(|it| it.hub == hub)
}

pub(super) fn rpo(status: Option<&HubBackupStatus>) -> Markup {
    match status {
        Some(HubBackupStatus { url: None, .. }) => view::badge(Tone::Warning, "No backup"),
        Some(HubBackupStatus { rpo_ms: Some(rpo), problem, .. }) => {
            view::badge(if problem.is_some() { Tone::Warning } else { Tone::Good }, &millis(*rpo))
        }
        Some(_) | None => view::unknown(),
    }
}

pub(crate) async fn page(ctx: &Context<'_>) -> Page {
    let query = api::ArchiveQuery { presence_only: Some(true), ..api::ArchiveQuery::default() };
    let (status, archives, restores) = tokio::join!(
        ctx.api.call(api::hub_backup_status(&ctx.hub)),
        ctx.api.call(api::list_archives(&ctx.hub, &query)),
        ctx.api.call(api::list_restores())
    );
    let hub = of_hub(status.as_ref().ok(), &ctx.hub);
    let is_disabled = hub.is_some_and(|hub| hub.url.is_none());
    let body = html! {
        @if let Err(problem) = &status { (view::problem(problem)) }
        @if let Some(hub) = hub { (view::frozen(ctx, &hub.freezes)) (summary(ctx, hub)) }
        @if archives.is_ok() || !is_disabled {
            (view::card(
                "Restorable range",
                &archives.as_ref().map_or_else(|it| view::problem(it), |it| ranges(ctx, it)),
            ))
        }
        @if let Some(list) = archives.as_ref().ok().filter(|it| it.history.len() > 1) {
            (view::card("History", &history_table(list)))
        }
        @if ctx.may_read_cluster() {
            (view::card("Restores", &restores.map_or_else(|it| view::problem(&it), |it| restore_table(ctx, &it))))
        }
    };
    let buttons = html! {
        @if hub.is_some_and(|hub| can_thaw(&hub.freezes)) { (actions::button(ctx, "hub thaw", "")) }
        (actions::button(ctx, if is_disabled { "backup enable" } else { "backup create" }, ""))
        @if archives.is_ok() {
            (actions::button(ctx, "backup verify", "")) (actions::button(ctx, "hub restore", ""))
        }
    };
    Page { buttons, ..Page::live("Backups", body) }
}

/// Other freezes, such as that of a recovery, have their own next step.
fn can_thaw(freezes: &[String]) -> bool {
    !freezes.is_empty() && freezes.iter().all(|it| matches!(it.as_str(), "manual" | "restored" | "imported"))
}

fn summary(ctx: &Context<'_>, hub: &HubBackupStatus) -> Markup {
    let Some(url) = &hub.url else {
        let advice = "Replicas do not protect against a mistaken purge or the loss of the whole cluster.";
        return view::notice(Tone::Warning, &format!("Task hub {} has no backup", hub.hub), advice);
    };
    let verified = hub.verification.as_ref().map_or_else(view::unknown, |it| match (&it.error, &it.at) {
        (Some(_), _) => view::badge(Tone::Bad, "Failed"),
        (None, Some(at)) => relative(at, ctx.now),
        (None, None) => view::badge(Tone::Warning, "Never"),
    });
    html! {
        @if let Some(problem) = &hub.problem { (view::warning(Tone::Warning, problem)) }
        section.card { dl.facts {
            (fact("Location", &html! { code { (url) } }))
            (fact("RPO", &rpo(Some(hub))))
            @if let Some(days) = hub.keep_days { (fact("Retention", &plural(days.into(), "day"))) }
            (fact("Verified", &verified))
        } }
    }
}

fn ranges(ctx: &Context<'_>, list: &ArchiveList) -> Markup {
    let time = |text: &str| parse_time(text).unwrap_or(ctx.now);
    let earliest = list.archives.iter().flat_map(|it| &it.ranges).map(|it| time(&it.from)).min();
    html! {
        @for problem in list.archives.iter().filter_map(|it| it.problem.as_ref()) {
            (view::warning(Tone::Bad, problem))
        }
        @if let Some(scale) = earliest.map(|from| Scale { from, to: ctx.now }) {
            div.scroll tabindex="0" { table.chart {
                thead { tr { th { "Archive" } th { (scale.clock_axis()) } } }
                tbody { @for archive in &list.archives { tr {
                    td title=(archive.archive) { code { (clip(&archive.archive, 16)) } }
                    td { (lane(&html! {
                        @for it in &archive.ranges {
                            (scale.bar(time(&it.from), time(&it.to), Tone::Good, "Restorable"))
                        }
                        @for it in &archive.gaps { (scale.bar(time(&it.from), time(&it.to), Tone::Bad, "Gap")) }
                    })) }
                } } }
            } }
            @for archive in list.archives.iter().filter(|it| !it.ranges.is_empty()) {
                @for it in &archive.ranges {
                    p { "Any time from " code { (it.from) } " to " code { (it.to) } }
                }
                @if let Some(checked) = &archive.checked { p { (checked.summary()) } }
                @for text in &archive.warnings { p { (text) } }
            }
        } @else {
            (view::empty(
                "No restore point yet",
                "The first one appears when every partition has uploaded a snapshot.",
            ))
        }
    }
}

fn history_table(list: &ArchiveList) -> Markup {
    let rows = html! {
        @for it in list.history.iter().rev() {
            tr {
                td data-label="Time" { (exact(&it.at)) }
                td data-label="Event" { (it.cause) @if let Some(url) = &it.moved_to { " to " code { (url) } } }
                td data-label="Archive" { code { (it.archive) } } td data-label="Cluster" { code { (it.cluster) } }
                td data-label="Data from" {
                    @if let Some(parent) = &it.parent { code { (parent) } }
                    @if let Some(at) = &it.restored_to { " at " (exact(at)) }
                }
            }
        }
    };
    view::table(&["Time", "Event", "Archive", "Cluster", "Data from"], &rows)
}

fn restore_table(ctx: &Context<'_>, list: &RestoreList) -> Markup {
    if list.restores.is_empty() {
        return view::empty(
            "No restores",
            "Restoring as a new hub tests a backup without touching the live hub.",
        );
    }
    let rows = html! {
        @for it in list.restores.iter().rev() {
            tr {
                td { (restore::badge(it.state)) }
                td { a href=(ctx.url("restore", &[("id", &it.id.to_string())])) { "Restore " (it.id) } }
                td data-label="Hub" { (it.hub) } td data-label="Restore point" { (exact(&it.at)) }
                td data-label="By" { (it.by) } td data-label="Started" { (relative(&it.started_at, ctx.now)) }
            }
        }
    };
    view::table(&["State", "Restore", "Hub", "Restore point", "By", "Started"], &rows)
}
