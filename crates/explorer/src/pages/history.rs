//! Reads an instance's history page by page, and shows it as a table.

use api::{AsOf, HistoryEvent, Instance, PageQuery};
use maud::{Markup, html};

use crate::client::Result;
use crate::context::Context;
use crate::view::format::{clip, exact};
use crate::view::{self, value, zone};

const ROWS_PER_PAGE: u64 = 100;
/// Longer values are folded.
const INLINE_BYTES_MAX: usize = 60;

pub(crate) struct HistoryReader<'a> {
    ctx: &'a Context<'a>,
    id: &'a str,
    /// `None` after the last page.
    next: Option<PageQuery>,
    /// Number of events read.
    pub(crate) position: u64,
    pub(crate) as_of: Option<AsOf>,
}

impl<'a> HistoryReader<'a> {
    pub(crate) fn new(ctx: &'a Context<'a>, id: &'a str) -> Self {
        Self { ctx, id, next: Some(PageQuery { limit: Some(1_000), cursor: None }), position: 0, as_of: None }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.next.is_none()
    }

    pub(crate) async fn next_page(&mut self) -> Result<Vec<HistoryEvent>> {
        let Some(query) = self.next.take() else { return Ok(Vec::new()) };
        let page = self.ctx.read(api::show_history(&self.ctx.hub, self.id, &query)).await?;
        self.next = page.next.map(|cursor| PageQuery { cursor: Some(cursor), ..query });
        self.position += page.events.len() as u64;
        self.as_of = page.as_of;
        Ok(page.events)
    }
}

pub(super) async fn render(ctx: &Context<'_>, instance: &Instance) -> Result<Markup> {
    let first = u64::from(ctx.params.number("event").unwrap_or(1_u32)).max(1);
    let shown = first..first + ROWS_PER_PAGE;
    let (mut reader, mut rows) = (HistoryReader::new(ctx, &instance.id), Vec::new());
    while !reader.is_done() && reader.position < shown.end {
        let events = reader.next_page().await?;
        rows.extend(
            events.iter().filter(|it| shown.contains(&it.number)).map(|it| row(ctx, &instance.id, it)),
        );
    }
    let from = |event: u64| ctx.url_with("instance", &[("event", &event.to_string())]);
    Ok(html! {
        @if instance.as_of.is_none() { (view::staleness(reader.as_of.as_ref())) }
        @if rows.is_empty() {
            (view::empty("No events here", "The history begins when a worker runs the first turn."))
        } @else {
            (view::table(&["#", "Time", "Event", "Task", "Name", "Value"], &html! {
                @for row in rows { (row) }
            }))
        }
        div.pager {
            @if first > 1 { a.button href=(from(first.saturating_sub(ROWS_PER_PAGE))) { "Previous" } }
            @if reader.position >= shown.end {
                a.button href=(from(shown.end)) { "Next" }
                a.button href=(from(instance.history_events.saturating_sub(ROWS_PER_PAGE - 1))) { "Last" }
            }
        }
    })
}

fn row(ctx: &Context<'_>, id: &str, event: &HistoryEvent) -> Markup {
    let download =
        |part: &str| ctx.url("download", &[("id", id), ("part", part), ("event", &event.number.to_string())]);
    html! {
        tr.muted[event.kind.starts_with("Orchestrator")] {
            td.nowrap data-label="#" { (event.number) }
            td data-label="Time" { time datetime=(event.at) title=(event.at) { (zone::show(&event.at, "%T%.3f")) } }
            td.nowrap data-label="Event" { (event.kind) }
            td.nowrap data-label="Task" { @if let Some(task) = event.task { (task) } }
            td {
                @if let Some(name) = &event.name { (clip(name, 80)) " " }
                @if let Some(other) = event.instance.as_ref().filter(|it| *it != id) {
                    (view::instance_link(ctx, other))
                }
                @if let Some(caller) = &event.caller { "by " strong { (clip(caller, 80)) } }
                @if let Some(site) = &event.site { " at " (site) }
            }
            td {
                @if let Some(due) = &event.fire_at { "Due " (exact(due)) }
                @if let Some(json) = event.value.as_deref() {
                    @if json.get().len() <= INLINE_BYTES_MAX {
                        code { (api::readable_json(json.get())) }
                    } @else {
                        details {
                            summary { code { (value::readable(json.get(), INLINE_BYTES_MAX - 10)) } }
                            (value::json(Some(json), &download("value")))
                        }
                    }
                }
                @if let Some(failure) = &event.failure {
                    details {
                        summary.bad { "Failed: " (value::readable(&failure.message, INLINE_BYTES_MAX)) }
                        (value::failure(failure, &download("failure"), false))
                    }
                }
            }
        }
    }
}
