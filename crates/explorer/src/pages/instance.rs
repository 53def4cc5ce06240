//! One instance: why it waits, its timeline or history, and its values.

use std::collections::BTreeMap;

use api::{BulkAction, Instance, WaitingFor, WaitingKind};
use maud::{Markup, html};

use super::history::{self, HistoryReader};
use super::{activities, instances, topology};
use crate::client::Result;
use crate::context::Context;
use crate::shell::CommandLine;
use crate::view::format::{clip, deadline, exact, number, relative};
use crate::view::{self, Page, Tone, fact, value};
use crate::{actions, timeline};

/// A larger history is not read on each refresh just to find its timers.
const TIMER_SEARCH_BYTES_MAX: u64 = 1 << 20;

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let id = ctx.params.required("id")?;
    let instance = match ctx.read(api::show_instance(&ctx.hub, id)).await {
        Err(problem) if problem.status == 404 && ctx.session.hubs.contains(&ctx.hub) => {
            let buttons = html! { a.button href=(ctx.url("purges", &[("id", id)])) { "Was it purged?" } };
            return Ok(Page { buttons, ..Page::failed(&problem) });
        }
        found => found?,
    };
    let shows_history = ctx.params.get("tab") == "history";
    let tab = if shows_history {
        history::render(ctx, &instance).await
    } else {
        timeline::render(ctx, &instance).await
    };
    let timer = next_timer(ctx, &instance).await;
    let download = |part: &str| ctx.url("download", &[("id", id), ("part", part)]);
    let body = html! {
        div.banners {
            (view::staleness(instance.as_of.as_ref()))
            @if let Some(it) = &instance.waiting_for { (wait_notice(ctx, it, timer.as_deref())) }
            @if let Some(failure) = &instance.failure {
                div.notice.bad { (value::failure(failure, &download("failure"), false)) }
            }
        }
        section.card { (facts(ctx, &instance)) }
        @if let Some(open) = instance.activities.as_ref().filter(|it| !it.items.is_empty()) {
            (activities::card(ctx, id, open))
        }
        section.card {
            nav.tabs aria-label="View" {
                (view::tab(&ctx.url("instance", &[("id", id)]), !shows_history, &"Timeline"))
                (view::tab(&ctx.url("instance", &[("id", id), ("tab", "history")]), shows_history,
                    &html! { "History" small { (number(instance.history_events)) } }))
                a.aside href=(download("history")) { "Download history" }
            }
            (tab.unwrap_or_else(|problem| view::problem(&problem)))
        }
        div.columns {
            (view::card("Input", &value::json(instance.input.as_deref(), &download("input"))))
            (view::card("Output", &value::json(instance.output.as_deref(), &download("output"))))
            @if instance.custom_status.is_some() {
                (view::card(
                    "Custom status",
                    &value::json(instance.custom_status.as_deref(), &download("status")),
                ))
            }
        }
        (CommandLine::new("instance show").argument(id).option("hub", &ctx.hub))
    };
    let buttons = html! {
        @if !instance.status.is_final() { (actions::button(ctx, "instance raise", id)) }
        @for action in BulkAction::ALL {
            @if allows(&instance, action) {
                (actions::button(ctx, &format!("instance {action}"), id))
            }
        }
    };
    Ok(Page { badge: badge(&instance), buttons, ..Page::live(id, body) })
}

fn wait_notice(ctx: &Context<'_>, it: &WaitingFor, timer: Option<&str>) -> Markup {
    html! {
        div.notice.(if it.code.is_some() { Tone::Warning } else { Tone::Active }) {
            strong { (view::prose(&waiting(it))) " " (view::code(it.code.as_deref().unwrap_or_default())) }
            @if let Some(due) = timer {
                p { "The next timer is due at " (deadline(due, ctx.now)) ". The code may also be waiting for an event." }
            }
            @if it.kind == WaitingKind::Worker || it.code.is_some() {
                p { a href=(ctx.url("workers", &[])) { "See the connected workers" } }
            }
        }
    }
}

/// The status, unless the instance cannot make progress.
pub(crate) fn badge(instance: &Instance) -> Markup {
    match instance.waiting_for.as_ref().map(|it| it.kind) {
        Some(WaitingKind::Held) => view::badge(Tone::Warning, "Held"),
        Some(WaitingKind::Stuck) => view::badge(Tone::Bad, "Stuck"),
        Some(_) | None => view::status(instance.status),
    }
}

/// The due time of the earliest timer that has not fired.
async fn next_timer(ctx: &Context<'_>, instance: &Instance) -> Option<String> {
    if instance.waiting_for.as_ref()?.kind != WaitingKind::Tasks
        || instance.history_bytes? > TIMER_SEARCH_BYTES_MAX
    {
        return None;
    }
    let (mut reader, mut open) = (HistoryReader::new(ctx, &instance.id), BTreeMap::new());
    while !reader.is_done() {
        for event in reader.next_page().await.ok()? {
            match event.kind.as_str() {
                "TimerCreated" => open.insert(event.task, event.fire_at),
                "TimerFired" => open.remove(&event.task),
                _ => None,
            };
        }
    }
    open.into_values().flatten().min_by_key(|at| view::format::parse_time(at))
}

pub(super) fn allows(instance: &Instance, action: BulkAction) -> bool {
    let kind = instance.waiting_for.as_ref().map(|it| &it.kind);
    action.applies_to(instance.status, matches!(kind, Some(WaitingKind::Stuck | WaitingKind::Held)))
}

pub(super) fn waiting(waiting: &WaitingFor) -> String {
    format!(
        "{} {}",
        if waiting.kind == WaitingKind::Stuck { "Stuck:" } else { "Waiting for" },
        waiting.detail
    )
}

fn facts(ctx: &Context<'_>, it: &Instance) -> Markup {
    html! {
        dl.facts {
            (fact("Orchestration", &html! {
                a href=(ctx.url("instances", &[("name", &it.name)])) { (clip(&it.name, 100)) }
            }))
            @if let Some(version) = it.version.as_ref().filter(|it| !it.is_empty()) {
                (fact("Version", version))
            }
            (fact("Created", &exact(&it.created_at)))
            (fact("Last progress", &relative(&it.updated_at, ctx.now)))
            (fact("Duration", &instances::duration(it, ctx.now)))
            @if let Some(count) = it.pending_events {
                (fact("For the next turn", &view::format::plural(count.into(), "event")))
            }
            @if let Some(bytes) = it.history_bytes { (fact("History size", &view::format::bytes(bytes))) }
            @if let Some(size) = &it.work_item {
                (fact("Work item", &html! {
                    (view::format::bytes(size.bytes)) " of " (view::format::bytes(size.limit_bytes))
                    @if let Some(code) = &size.code {
                        " " (view::badge(Tone::Warning, "Near the limit")) " " (view::code(code))
                    }
                }))
            }
            (fact("Partition", &html! {
                a href=(topology::partition_url(&ctx.hub, it.partition)) { (ctx.hub) "/" (it.partition) }
            }))
            @if let Some(parent) = &it.parent { (fact("Parent", &view::instance_link(ctx, parent))) }
            @if !it.tags.is_empty() { (fact("Tags", &value::tags(ctx, &it.tags, 50))) }
        }
    }
}
