//! Instance search.

use api::{Hub, Instance, InstanceList, InstanceSort, Status};
use maud::{Markup, html};

use super::{failures, filters, overview, selection, spreadsheet};
use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::view::format::{between, clip, label, number, parse_time, relative, rfc3339};
use crate::view::{self, Page, value};

pub(super) const PAGE_SIZE: usize = 50;
/// After this long, a search returns what it has, with a link to continue.
const SEARCH_MS_MAX: i64 = 3_000;

pub(crate) async fn page(ctx: &Context<'_>) -> Page {
    let (hub, list, cause) =
        tokio::join!(ctx.read(api::show_hub(&ctx.hub)), search(ctx), failures::selected(ctx));
    let body = html! {
        div.banners {
            @if let Ok(hub) = &hub { (view::frozen(ctx, &hub.freezes)) }
            @if let Ok(list) = &list { (view::staleness(list.as_of.as_ref())) (filters::unevaluated(list.scan.as_ref())) }
            (cause)
        }
        (filters::form(ctx, "instances"))
        section.card {
            (status_tabs(ctx, hub.as_ref().ok().filter(|_| !filters::is_narrowed(&ctx.params))))
            (list.as_ref().map_or_else(|problem| view::problem(problem), |list| results(ctx, list)))
            @if sort(ctx) == InstanceSort::Newest && list.as_ref().is_err_and(|it| it.status == 504) {
                p {
                    "Sorting a large hub is slow until an upgrade is finalized and the hub is indexed. "
                    a href=(ctx.url_with("instances", &[("sort", "id"), ("cursor", "")])) { "List by ID instead" }
                }
            }
        }
        (filters::command("list", &ctx.params).option("sort", sort(ctx).as_str()))
    };
    let buttons = html! {
        @if matches!(ctx.params.get("status"), "failed" | "held" | "stuck") {
            a.button href=(ctx.url_with("failures", &[("cause", ""), ("cursor", "")])) { "Group by cause" }
        }
        (spreadsheet::button(ctx, "instances"))
        @let verbs = selection::verbs(ctx);
        @if !verbs.is_empty() { details.dropdown.end {
            summary.button { "Bulk action" }
            div {
                @for verb in verbs {
                    a href=(ctx.url_with("bulk", &[("verb", verb), ("cursor", "")])) {
                        (label(verb)) " all matches…"
                    }
                }
            }
        } }
        (actions::button(ctx, "instance start", ""))
    };
    Page { buttons, status: list.map_or_else(|it| it.status, |_| 200), ..Page::live("Instances", body) }
}

pub(super) fn sort(ctx: &Context<'_>) -> InstanceSort {
    ctx.params.get("sort").parse().unwrap_or(InstanceSort::Newest)
}

/// Fills a page. One API request examines a bounded number of rows, so it may return fewer.
async fn search(ctx: &Context<'_>) -> Result<InstanceList> {
    let (mut query, mut found) = (filters::query(&ctx.params), InstanceList::default());
    query.sort = Some(sort(ctx));
    loop {
        query.limit = Some(PAGE_SIZE - found.instances.len());
        let page = ctx.read(api::list_instances(&ctx.hub, &query)).await?;
        found.instances.extend(page.instances);
        api::Scan::add(&mut found.scan, page.scan);
        found.as_of = found.as_of.or(page.as_of);
        if page.next.is_none() || found.instances.len() >= PAGE_SIZE || ctx.elapsed_ms() > SEARCH_MS_MAX {
            found.next = page.next;
            break;
        }
        query.cursor = page.next;
    }
    add_failures(ctx, &mut found.instances).await;
    Ok(found)
}

/// A list has failures only together with all payloads, so just the failed rows are read again.
async fn add_failures(ctx: &Context<'_>, rows: &mut [Instance]) {
    let created: Vec<i64> = rows
        .iter()
        .filter(|it| it.status == Status::Failed)
        .filter_map(|it| parse_time(&it.created_at))
        .collect();
    let (Some(&first), Some(&last)) = (created.iter().min(), created.iter().max()) else { return };
    let query = api::InstanceQuery {
        status: Some("failed".to_owned()),
        created_from: Some(rfc3339(first)),
        created_before: Some(rfc3339(last + 1)),
        sort: Some(sort(ctx)),
        values: true,
        limit: Some(2 * PAGE_SIZE),
        cursor: None,
        ..filters::query(&ctx.params)
    };
    for failed in ctx.read(api::list_instances(&ctx.hub, &query)).await.unwrap_or_default().instances {
        if let Some(row) = rows.iter_mut().find(|it| it.id == failed.id && it.status == failed.status) {
            row.failure = failed.failure;
        }
    }
}

fn status_tabs(ctx: &Context<'_>, hub: Option<&Hub>) -> Markup {
    let tab = |status: &str, count: Option<u64>| {
        let text = html! {
            (label(view::format::or(status, "all"))) @if let Some(it) = count { small { (number(it)) } }
        };
        let is_current = ctx.params.get("status").split(',').any(|it| it == status);
        view::tab(&ctx.url_with("instances", &[("status", status), ("cursor", "")]), is_current, &text)
    };
    html! {
        nav.tabs aria-label="Status" {
            (tab("", hub.and_then(|hub| overview::instances(hub, &Status::ALL))))
            @for it in Status::ALL { (tab(it.as_str(), hub.and_then(|hub| overview::instances(hub, &[it])))) }
            (tab("stuck", hub.and_then(|hub| hub.stuck)))
            (tab("held", hub.and_then(|hub| hub.held)))
        }
    }
}

fn results(ctx: &Context<'_>, list: &InstanceList) -> Markup {
    html! {
        @if !list.instances.is_empty() {
            (table(ctx, &list.instances))
        } @else if list.next.is_some() {
            (view::empty("No matches so far", "Part of the hub was searched. Continue with the next page."))
        } @else if filters::is_narrowed(&ctx.params) || ctx.params.has("status") {
            (view::empty(
                "No instance matches",
                "Letter case matters in every filter, and names, versions and tags must be whole.",
            ))
        } @else {
            (view::empty("No instances yet", "Start one from an SDK client, or with the button above."))
        }
        (view::pager(ctx, "instances", list.next.as_deref()))
    }
}

fn table(ctx: &Context<'_>, instances: &[Instance]) -> Markup {
    let is_read_only = selection::verbs(ctx).is_empty();
    let rows = html! {
        @for it in instances {
            tr id={ "row-" (api::percent_encode(&it.id)) } {
                td { (selection::checkbox(it, is_read_only)) }
                td { (super::instance::badge(it)) }
                td { (view::instance_link(ctx, &it.id)) }
                td {
                    (clip(&it.name, 60))
                    @if let Some(version) = &it.version { " " span.muted { (clip(version, 20)) } }
                }
                td { (relative(&it.created_at, ctx.now)) }
                td.nowrap { (duration(it, ctx.now)) }
                td.muted {
                    @if let Some(failure) = &it.failure { (value::readable(&failure.message, 100)) " " }
                    @if let Some(waiting) = &it.waiting_for {
                        (clip(&super::instance::waiting(waiting), 70)) " "
                    }
                    (value::tags(ctx, &it.tags, 2))
                }
            }
        }
    };
    let column = |title: &str, order: InstanceSort, direction: &str| {
        let href = ctx.url_with("instances", &[("sort", order.as_str()), ("cursor", "")]);
        html! { th aria-sort=[(sort(ctx) == order).then_some(direction)] { a href=(href) { (title) } } }
    };
    html! {
        // A browser would restore the ticks by position, and rows move.
        form.selectable action="./selection" autocomplete="off" {
            div.scroll tabindex="0" { table.instances {
                thead { tr {
                    th { input.scripted type="checkbox" data-all disabled[is_read_only] aria-label="Select all rows"; }
                    th { "Status" }
                    (column("Instance", InstanceSort::Id, "other"))
                    th { "Name" }
                    (column("Created", InstanceSort::Newest, "descending"))
                    th { "Duration" } th { "Details" }
                } }
                tbody { (rows) }
            } }
            (selection::toolbar(ctx))
        }
    }
}

pub(super) fn duration(instance: &Instance, now: i64) -> String {
    let end = instance.completed_at.as_deref().and_then(parse_time).unwrap_or(now);
    between(parse_time(&instance.created_at).unwrap_or(end), end)
}
