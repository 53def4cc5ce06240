//! Failed, held and stuck instances, grouped by cause.

use api::{BulkAction, Cause, CauseList, InstanceQuery};
use maud::{Markup, html};

use super::{filters, selection, spreadsheet};
use crate::client::Result;
use crate::context::Context;
use crate::view::format::{clip, label, number, or, plural, relative};
use crate::view::{self, Page, Tone, value};

const CAUSES_MAX: usize = 50;
const SEARCH_MS_MAX: i64 = 5_000;

/// Searches until it has `enough` causes or runs out of time.
async fn search(ctx: &Context<'_>, mut query: InstanceQuery, enough: usize) -> Result<CauseList> {
    let mut all = CauseList::default();
    loop {
        all.merge(ctx.read(api::list_causes(&ctx.hub, &query)).await?);
        if all.next.is_none() || all.causes.len() >= enough || ctx.elapsed_ms() > SEARCH_MS_MAX {
            return Ok(all);
        }
        query.cursor.clone_from(&all.next);
    }
}

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let list = search(ctx, filters::query(&ctx.params), usize::MAX).await?;
    let body = html! {
        div.banners {
            (view::staleness(list.as_of.as_ref()))
            (filters::unevaluated(list.scan.as_ref()))
            @if list.next.is_some() || ctx.params.has("cursor") {
                (view::notice(Tone::Warning, "These counts cover part of the task hub",
                    "A repair counts its whole group before it starts."))
            }
        }
        (filters::form(ctx, "failures"))
        section.card {
            nav.tabs aria-label="Status" {
                @for status in ["", "failed", "held", "stuck"] {
                    (view::tab(&ctx.url_with("failures", &[("status", status), ("cursor", "")]),
                        ctx.params.get("status") == status, &label(or(status, "all"))))
                }
            }
            @for cause in list.causes.iter().take(CAUSES_MAX) { (group(ctx, cause)) }
            @if list.causes.is_empty() {
                (view::empty("No failures found", "Failed, held and stuck instances appear here, grouped by cause."))
            } @else if list.causes.len() > CAUSES_MAX {
                p.muted { (list.causes.len() - CAUSES_MAX) " rarer causes are left out. Add a filter to see them." }
            }
            (view::pager(ctx, "failures", list.next.as_deref()))
        }
        (filters::command("list", &ctx.params).flag("by-cause", true))
    };
    Ok(Page { buttons: spreadsheet::button(ctx, "failures"), ..Page::live("Failures", body) })
}

fn error(cause: &Cause) -> Markup {
    let unqualified = cause.error_type.rsplit('.').next().unwrap_or_default();
    html! {
        @if !unqualified.is_empty() { strong title=(cause.error_type) { (clip(unqualified, 100)) } ": " }
        (value::readable(cause.message.trim_start_matches("*: "), 280))
    }
}

fn group(ctx: &Context<'_>, it: &Cause) -> Markup {
    let url = |page: &str, verb: &str| {
        ctx.url_with(page, &[("status", &it.status), ("cause", &it.id), ("verb", verb), ("cursor", "")])
    };
    let repairable = if it.repair.is_for_roots() { it.roots } else { it.count };
    let (tone, discard) = if it.status == "failed" {
        (Tone::Bad, BulkAction::Purge)
    } else {
        (Tone::Warning, BulkAction::Terminate)
    };
    html! {
        div.cause id={ "cause-" (it.id) } {
            a.total href=(url("instances", "")) title={ "List " (plural(it.count, "instance")) } {
                strong { (number(it.count)) } (view::badge(tone, &label(&it.status)))
            }
            div {
                h2 { (clip(&it.name, 100)) }
                p { (error(it)) }
                p.muted {
                    "Latest: " (view::instance_link(ctx, &it.example)) ", " (relative(&it.last_at, ctx.now)) "."
                    @if it.count > 1 { " First: " (relative(&it.first_at, ctx.now)) "." }
                    @if repairable < it.count { " To repair a sub-orchestration, rewind its root." }
                    @if it.status == "held" { " Deploy code that matches their history, and they continue." }
                }
            }
            div.buttons {
                @if repairable > 0 && selection::is_allowed(ctx, it.repair) {
                    a.button.accent href=(url("bulk", it.repair.as_str())) {
                        (label(it.repair.as_str())) " " (number(repairable)) "…"
                    }
                }
                @if selection::is_allowed(ctx, discard) {
                    a.button.risky href=(url("bulk", discard.as_str())) { (label(discard.as_str())) "…" }
                }
            }
        }
    }
}

/// Spells out the `cause` filter, if it is set.
pub(super) async fn selected(ctx: &Context<'_>) -> Markup {
    if !ctx.params.has("cause") {
        return Markup::default();
    }
    let found = search(ctx, InstanceQuery { cursor: None, ..filters::query(&ctx.params) }, 1).await.ok();
    html! {
        div.notice.neutral {
            @if let Some(cause) = found.as_ref().and_then(|it| it.causes.first()) {
                strong { "Only " (clip(&cause.name, 100)) " with this cause" } p { (error(cause)) }
            } @else { strong { "Only instances with the selected cause" } }
        }
    }
}
