//! The audit log and two-person approvals.

use api::AuditQuery;
use maud::html;

use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::view::format::{clip, exact, label, relative};
use crate::view::{self, Page, Tone};

const PAGE_SIZE: u16 = 50;

pub(crate) async fn log(ctx: &Context<'_>) -> Result<Page> {
    let newest = match ctx.params.number::<u64>("cursor") {
        Ok(number) => number,
        Err(_) => {
            ctx.read(api::list_audit_events(&AuditQuery { after: None, limit: Some(1) })).await?.last.number
        }
    };
    let after = newest.saturating_sub(PAGE_SIZE.into());
    let query = AuditQuery { after: Some(after), limit: Some(PAGE_SIZE.into()) };
    let list = ctx.read(api::list_audit_events(&query)).await?;
    let rows = html! {
        @for it in list.events.iter().rev().filter(|it| it.number <= newest) {
            @let tone = match it.outcome.as_str() {
                "done" => Tone::Good,
                "refused" => Tone::Bad,
                "asked" => Tone::Warning,
                _ => Tone::Neutral,
            };
            tr {
                td.nowrap { (it.number) } td.nowrap { (exact(&it.at)) } td.nowrap { (it.by) }
                td.nowrap { code { (it.verb) } } td { (it.on_name.as_ref().unwrap_or(&it.on)) }
                td.muted { (clip(&it.detail, 1_000)) } td { (view::badge(tone, &label(&it.outcome))) }
            }
        }
    };
    let body = html! {
        (view::staleness(list.as_of.as_ref()))
        section.card {
            @if list.events.is_empty() {
                (view::empty(
                    "No audit events",
                    "Changes to hubs, nodes, leases and credentials are recorded here.",
                ))
            } @else {
                (view::table(&["#", "Time", "Actor", "Operation", "Target", "Details", "Outcome"], &rows))
            }
            (view::pager(ctx, "audit", (after > 0).then(|| after.to_string()).as_deref()))
        }
        (view::command("outlast audit verify"))
    };
    Ok(Page::live("Audit log", body))
}

pub(crate) async fn approvals(ctx: &Context<'_>) -> Result<Page> {
    let list = ctx.api.call(api::list_approvals()).await?;
    let rows = html! {
        @for it in &list.approvals {
            tr {
                td { (it.number) } td { (it.by) } td { code { (it.verb) } } td { (it.on) } td { (it.detail) }
                td { (relative(&it.expires_at, ctx.now)) }
                td {
                    @if it.approved_by.is_empty() {
                        (actions::button(ctx, "approval approve", &it.number.to_string()))
                    } @else { (view::badge(Tone::Good, &format!("Approved by {}", it.approved_by))) }
                }
            }
        }
    };
    let body = html! {
        section.card {
            @if list.approvals.is_empty() {
                (view::empty("Nothing awaits approval",
                    "With `two_person_approval = true` in the cluster specification, irreversible operations wait here."))
            } @else {
                (view::table(
                    &["#", "Requester", "Operation", "Target", "Details", "Expires", "Approval"],
                    &rows,
                ))
            }
        }
    };
    Ok(Page::live("Approvals", body))
}
