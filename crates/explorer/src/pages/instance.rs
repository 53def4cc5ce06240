//! One instance: why it waits, its timeline or history, and its values.

use api::{BulkAction, Instance, WaitingFor, WaitingKind};
use maud::{Markup, html};

use super::{history, instances, topology};
use crate::client::Result;
use crate::context::Context;
use crate::shell::CommandLine;
use crate::view::format::{clip, exact, number, relative};
use crate::view::{self, Page, Tone, fact, value};
use crate::{actions, timeline};

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let id = ctx.params.required("id")?;
    let instance = ctx.read(api::show_instance(&ctx.hub, id)).await?;
    let shows_history = ctx.params.get("tab") == "history";
    let tab = if shows_history {
        history::render(ctx, &instance).await
    } else {
        timeline::render(ctx, &instance).await
    };
    let download = |part: &str| ctx.url("download", &[("id", id), ("part", part)]);
    let body = html! {
        div.banners {
            (view::staleness(instance.as_of.as_ref()))
            @if let Some(it) = &instance.waiting_for {
                div.notice.(if it.code.is_some() { Tone::Warning } else { Tone::Active }) {
                    strong {
                        (view::prose(&waiting(it))) " " (view::code(it.code.as_deref().unwrap_or_default()))
                    }
                }
            }
            @if let Some(failure) = &instance.failure {
                div.notice.bad { (value::failure(failure, &download("failure"), false)) }
            }
        }
        section.card { (facts(ctx, &instance)) }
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
    Ok(Page { badge: view::status(instance.status), buttons, ..Page::live(id, body) })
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
