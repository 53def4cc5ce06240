//! Entities and their locks.

use api::Entity;
use maud::{Markup, html};

use super::{filters, spreadsheet};
use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::shell::CommandLine;
use crate::view::format::{bytes, deadline, label, relative};
use crate::view::{self, Page, Tone, fact, value};

const WAITERS_MAX: usize = 5;

pub(super) fn query(ctx: &Context<'_>) -> api::EntityQuery {
    let show = ctx.params.get("show");
    api::EntityQuery {
        prefix: ctx.params.optional("prefix"),
        expression: ctx.params.optional("where").filter(|_| show != "locked"),
        locked: show == "locked",
        stuck: show == "stuck",
        cursor: ctx.params.optional("cursor"),
        ..Default::default()
    }
}

pub(crate) async fn list(ctx: &Context<'_>) -> Result<Page> {
    let (show, prefix) = (ctx.params.get("show"), ctx.params.get("prefix"));
    let query = query(ctx);
    let list = ctx.read(api::list_entities(&ctx.hub, &query)).await?;
    let rows = html! {
        @for it in &list.entities {
            tr {
                td {
                    (view::instance_link(ctx, &it.id))
                    @if it.stuck.is_some() { " " (view::badge(Tone::Bad, "Stuck")) }
                    @if it.stopped { " " (view::badge(Tone::Warning, "Stopped")) }
                }
                td data-label="State" { (it.state_bytes.map_or_else(|| "None".to_owned(), |size| bytes(size.into()))) }
                td data-label="Pending operations" { (it.backlog) }
                td data-label="Lock" { (lock(ctx, it)) }
                td data-label="Modified" { (relative(&it.modified_at, ctx.now)) }
            }
        }
    };
    let body = html! {
        form.card action="./entities" {
            (view::hidden(&ctx.params.with(&[("prefix", ""), ("where", ""), ("cursor", "")])))
            div.fields {
                label { "ID prefix" input name="prefix" value=(prefix) placeholder="@name@key"; }
                @if !query.locked {
                    label { "Where" input name="where" value=(ctx.params.get("where")) placeholder="state.balance < 0"; }
                }
                button.button.accent { "Search" }
            }
        }
        (view::staleness(list.as_of.as_ref()))
        (filters::unevaluated(list.scan.as_ref()))
        section.card {
            nav.tabs aria-label="State" {
                @for (it, text) in [("", "All"), ("locked", "Locked"), ("stuck", "Stuck")] {
                    (view::tab(&ctx.url_with("entities", &[("show", it), ("cursor", "")]), show == it, &text))
                }
            }
            @if list.entities.is_empty() && list.next.is_some() {
                (view::empty("No matches so far", "Part of the hub was searched. Continue with the next page."))
            } @else if list.entities.is_empty() {
                (view::empty(
                    "No entities match",
                    "An entity exists once a client or orchestration has signalled it.",
                ))
            } @else { (view::table(&["Entity", "State", "Pending operations", "Lock", "Modified"], &rows)) }
            (view::pager(ctx, "entities", list.next.as_deref()))
        }
        (CommandLine::new("entity list").option("hub", &ctx.hub).option("prefix", prefix)
            .option("where", query.expression.as_deref().unwrap_or_default())
            .flag("locked", query.locked).flag("stuck", query.stuck))
    };
    Ok(Page { buttons: spreadsheet::button(ctx, "entities"), ..Page::live("Entities and locks", body) })
}

pub(crate) async fn show(ctx: &Context<'_>) -> Result<Page> {
    let id = ctx.params.required("id")?;
    let entity = ctx.read(api::show_entity(&ctx.hub, id)).await?;
    let query = api::SignalsQuery { cursor: ctx.params.optional("cursor") };
    // A stale read means that the leader, which lists the signals, is unreachable.
    let signals = match entity.as_of {
        None => ctx.api.call(api::list_entity_signals(&ctx.hub, id, &query)).await.ok(),
        Some(_) => None,
    };
    let body = html! {
        (view::staleness(entity.as_of.as_ref()))
        @if let Some(why) = &entity.stuck { (view::notice(Tone::Bad, "No worker can run this entity", why)) }
        @if entity.stopped {
            (view::notice(Tone::Warning, "Stopped", "Its signals to itself are discarded until it is resumed."))
        }
        section.card { dl.facts {
            (fact("Name", &entity.name))
            (fact("Key", &entity.key))
            (fact("Modified", &relative(&entity.modified_at, ctx.now)))
            (fact("Pending operations", &entity.backlog))
            (fact("Lock", &lock(ctx, &entity)))
        } }
        (view::card(
            "State",
            &value::json(entity.state.as_deref(), &ctx.url("download", &[("id", id), ("part", "state")])),
        ))
        @if !entity.requests.is_empty() {
            (view::card("Last requests", &view::table(&["Time", "Request", "Caller"], &html! {
                @for it in &entity.requests { tr { td { (relative(&it.at, ctx.now)) } td { (it.name) } td { (it.caller) } } }
            })))
        }
        (view::card("Scheduled signals", &signals.as_ref().map_or_else(view::unknown, |it| scheduled(ctx, it))))
    };
    let buttons = html! {
        (actions::button(ctx, "entity signal", id))
        (actions::button(ctx, "entity call", id))
        (actions::button(ctx, "entity stop", id))
        @if entity.stuck.is_some() || entity.stopped { (actions::button(ctx, "entity resume", id)) }
    };
    Ok(Page { buttons, ..Page::live(id, body) })
}

fn scheduled(ctx: &Context<'_>, list: &api::ScheduledSignals) -> Markup {
    let rows = html! {
        @for it in &list.signals { tr { td { (it.operation) } td { (deadline(&it.due_at, ctx.now)) } } }
    };
    html! {
        @if list.signals.is_empty() && list.next.is_none() { p.muted { "None" } }
        @else { (view::table(&["Operation", "Due"], &rows)) }
        (view::pager(ctx, "entity", list.next.as_deref()))
    }
}

fn lock(ctx: &Context<'_>, entity: &Entity) -> Markup {
    let Some(lock) = &entity.locked_by else { return html! { span.muted { "Free" } } };
    html! {
        "Taken by " (view::instance_link(ctx, &lock.instance)) " " (relative(&lock.since, ctx.now))
        @for (issue, code) in lock.issues.iter().zip(&lock.codes) {
            " " (view::badge(Tone::Bad, &label(issue.as_str()))) " " (view::code(code))
        }
        @if !lock.waiting.is_empty() {
            p.muted {
                (lock.waiting.len()) " waiting:"
                @for id in lock.waiting.iter().take(WAITERS_MAX) { " " (view::instance_link(ctx, id)) }
            }
        }
    }
}
