//! The audit log.

use api::{AuditEvent, AuditEventList, AuditQuery, RoleName};
use maud::html;

use super::spreadsheet;
use crate::client::Result;
use crate::context::Context;
use crate::view::format::{clip, exact, label};
use crate::view::{self, Page, Tone};

const PAGE_SIZE: u16 = 50;
/// The API has no filter, so a search reads the log backwards in pages of this size.
const SCAN_SIZE: u16 = 1_000;
const SEARCH_MS_MAX: i64 = 3_000;
/// Roles by the numbers that events store. Those are part of each event's hash, so they never change.
const ROLES: [(&str, RoleName); 8] = [
    ("1", RoleName::Viewer),
    ("2", RoleName::Worker),
    ("3", RoleName::Client),
    ("4", RoleName::Operator),
    ("5", RoleName::RecoveryAdmin),
    ("6", RoleName::SecurityAdmin),
    ("8", RoleName::Deployer),
    ("9", RoleName::Monitor),
];

/// The event's details, with a new credential's roles by name.
pub(super) fn detail(event: &AuditEvent) -> String {
    let granted = event.detail.strip_prefix("roles ").filter(|_| event.verb == "create-credential");
    let Some((roles, rest)) = granted.and_then(|it| it.split_once(' ')) else { return event.detail.clone() };
    let names = roles
        .split(',')
        .map(|number| ROLES.iter().find(|it| it.0 == number).map_or(number, |it| it.1.as_str()));
    format!("roles {} {rest}", Vec::from_iter(names).join(","))
}

/// Whether the event contains the page's filter, in any letter case.
pub(super) fn matches(ctx: &Context<'_>, it: &AuditEvent) -> bool {
    let text = ctx.params.get("contains").trim().to_lowercase();
    let detail = detail(it);
    let fields = [&it.by, &it.verb, it.on_name.as_ref().unwrap_or(&it.on), &detail, &it.outcome];
    fields.iter().any(|field| field.to_lowercase().contains(&text))
}

/// A page of matches, newest first, and the number at which the next page begins.
async fn search(ctx: &Context<'_>) -> Result<(AuditEventList, u64)> {
    let read = |after, limit: u16| {
        ctx.read(api::list_audit_events(&AuditQuery { after, limit: Some(limit.into()) }))
    };
    let mut newest = match ctx.params.number::<u64>("cursor") {
        Ok(number) => number,
        Err(_) => read(None, 1).await?.last.number,
    };
    let size = if ctx.params.has("contains") { SCAN_SIZE } else { PAGE_SIZE };
    let mut found = AuditEventList::default();
    loop {
        let after = newest.saturating_sub(size.into());
        let page = read(Some(after), size).await?;
        found.as_of = found.as_of.or(page.as_of);
        found
            .events
            .extend(page.events.into_iter().rev().filter(|it| it.number <= newest && matches(ctx, it)));
        found.events.truncate(PAGE_SIZE.into());
        let last = found.events.get(usize::from(PAGE_SIZE) - 1);
        newest = last.map_or(after, |it| it.number.saturating_sub(1));
        if last.is_some() || newest == 0 || ctx.elapsed_ms() > SEARCH_MS_MAX {
            return Ok((found, newest));
        }
    }
}

pub(crate) async fn log(ctx: &Context<'_>) -> Result<Page> {
    let (list, next) = search(ctx).await?;
    let rows = html! {
        @for it in &list.events {
            @let tone = match it.outcome.as_str() {
                "done" => Tone::Good,
                "refused" => Tone::Bad,
                "asked" => Tone::Warning,
                _ => Tone::Neutral,
            };
            tr {
                td.nowrap data-label="#" { (it.number) } td.nowrap data-label="Time" { (exact(&it.at)) } td data-label="Actor" { (it.by) }
                td.nowrap data-label="Operation" { code { (it.verb) } } td.wraps data-label="Target" { (it.on_name.as_ref().unwrap_or(&it.on)) }
                td.muted.wraps { (clip(&detail(it), 1_000)) } td data-label="Outcome" { (view::badge(tone, &label(&it.outcome))) }
            }
        }
    };
    let body = html! {
        (view::staleness(list.as_of.as_ref()))
        (view::search(ctx, "audit", "contains", "Actor, operation, target, details or outcome"))
        section.card {
            @if list.events.is_empty() {
                (view::empty(
                    if next > 0 { "No matches so far" } else { "No audit events found" },
                    "Changes to hubs, nodes, leases and credentials are recorded here.",
                ))
            } @else {
                (view::table(&["#", "Time", "Actor", "Operation", "Target", "Details", "Outcome"], &rows))
            }
            (view::pager(ctx, "audit", (next > 0).then(|| next.to_string()).as_deref()))
        }
        (view::command("outlast audit verify"))
    };
    let page = if ctx.params.has("contains") { Page::fixed } else { Page::live };
    Ok(Page { buttons: spreadsheet::button(ctx, "audit"), ..page("Audit log", body) })
}
