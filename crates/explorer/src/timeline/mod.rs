//! The timeline of an instance: a page of its steps on a time axis.

mod detail;
mod rows;

use api::{Instance, LeaseReceipt, Step, StepList, StepQuery};
use maud::{Markup, html};

use crate::client::Result;
use crate::context::Context;
use crate::view::chart::Scale;
use crate::view::format::{between, number, parse_time, plural, rfc3339};
use crate::view::{self, Tone};

const ROWS_PER_PAGE: usize = 100;

struct Chart<'a> {
    ctx: &'a Context<'a>,
    instance: &'a Instance,
    list: &'a StepList,
    /// The step that the URL names, with its whole values.
    focus: Option<&'a Step>,
    whole: Scale,
    visible: Scale,
    /// Lease changes in the visible interval, with their times.
    moves: Vec<(i64, &'a LeaseReceipt)>,
}

pub(crate) async fn render(ctx: &Context<'_>, instance: &Instance) -> Result<Markup> {
    let page = usize::from(ctx.params.number("page").unwrap_or(0_u16));
    let read = |query: StepQuery| ctx.read(api::list_steps(&ctx.hub, &instance.id, &query));
    let list = read(StepQuery {
        fan_out: ctx.params.number("fan_out").ok(),
        only: ctx.params.get("show").parse().ok(),
        from: ctx.params.number("from").ok().map(rfc3339),
        to: ctx.params.number("to").ok().map(rfc3339),
        offset: Some(page * ROWS_PER_PAGE),
        limit: Some(ROWS_PER_PAGE),
        ..StepQuery::default()
    });
    let focus = async {
        let Ok(step) = ctx.params.number::<u64>("step") else { return Ok(StepList::default()) };
        read(StepQuery { step: Some(step), ..StepQuery::default() }).await
    };
    let (list, focused, receipts) = tokio::join!(list, focus, ctx.read(api::list_lease_changes(&ctx.hub)));
    let (list, receipts) = (list?, receipts.ok());
    let times = list.steps.iter().flat_map(|it| it.ended_at.iter().chain([&it.started_at]));
    let times: Vec<i64> = times.filter_map(|at| parse_time(at)).collect();
    let from = times.iter().copied().fold(parse_time(&instance.created_at).unwrap_or(ctx.now), i64::min);
    let to = instance.completed_at.as_deref().and_then(parse_time).unwrap_or(ctx.now);
    let to = times.into_iter().fold(to.max(from + 1), i64::max);
    let left = ctx.params.number("from").unwrap_or(from).clamp(from, to - 1);
    let visible = Scale { from: left, to: ctx.params.number("to").unwrap_or(to).clamp(left + 1, to) };
    let moves =
        receipts.iter().flat_map(|it| &it.changes).filter_map(|it| Some((parse_time(&it.ended_at)?, it)));
    let moves = moves.filter(|(at, it)| visible.overlaps(*at, *at) && it.cause != "created").collect();
    let focus = focused.as_ref().ok().and_then(|it| it.steps.first());
    let chart = Chart { ctx, instance, list: &list, focus, whole: Scale { from, to }, visible, moves };
    Ok(html! {
        @if instance.as_of.is_none() { (view::staleness(list.as_of.as_ref())) }
        @if let Err(problem) = &focused { (view::problem(problem)) }
        @if let Some(events) = list.truncated_after {
            (view::notice(Tone::Warning, "The timeline is incomplete",
                &format!("It covers the first {} events. The history has all of them.", number(events))))
        }
        (chart.toolbar())
        (chart.table())
        (chart.pager(page))
        @if receipts.is_none() {
            p.muted { "Failovers are not marked, because the lease history is unavailable." }
        }
    })
}

impl Chart<'_> {
    /// A link to the first page of another selection of steps.
    fn url(&self, changes: &[(&str, &str)]) -> String {
        self.ctx.url_with("instance", &[&[("page", ""), ("step", "")], changes].concat())
    }

    fn table(&self) -> Markup {
        let Self { instance, list, whole, visible, .. } = *self;
        let steps = list.steps.iter().map(|step| (self.time(Some(&step.started_at)), self.row_group(step)));
        let mut rows: Vec<(i64, Markup)> = steps.collect();
        rows.extend(self.moves.iter().map(|(at, receipt)| (*at, self.lease_change(*at, receipt))));
        rows.sort_by_key(|row| row.0);
        html! {
            div.scroll id="timeline" tabindex="0" {
                table.chart.timeline data-from=(visible.from) data-to=(visible.to) {
                    thead { tr {
                        th { "Step" }
                        th { (visible.axis(&|at| between(whole.from, at))) } th { "Duration" } th { "Result" }
                    } }
                    tbody { tr {
                        td { strong { (instance.name) } }
                        td { (self.lane(&visible.bar(whole.from, whole.to, instance.status.into(), ""))) }
                        td { (between(whole.from, whole.to)) }
                        td { (crate::pages::instance::badge(instance)) }
                    } }
                    @for (_, row) in &rows { (row) }
                }
            }
            @if list.steps.is_empty() {
                (view::empty("No steps to show", "Activities, timers and events appear here."))
            }
        }
    }

    fn pager(&self, page: usize) -> Markup {
        let last = self.list.total.saturating_sub(1) / ROWS_PER_PAGE;
        let url = |page: usize| self.url(&[("page", &page.min(last).to_string())]);
        html! {
            @if last.max(page) > 0 {
                div.pager {
                    span.muted { (plural(self.list.total as u64, "row")) ", page " (page + 1) " of " (last + 1) }
                    @if page > 0 { a.button href=(url(page - 1)) { "Previous" } }
                    @if page < last { a.button href=(url(page + 1)) { "Next" } a.button href=(url(last)) { "Last" } }
                }
            }
        }
    }

    fn toolbar(&self) -> Markup {
        let (ctx, Scale { from, to }, half) = (self.ctx, self.visible, self.visible.length() / 2);
        let zoom = |from: i64, to: i64| self.url(&[("from", &from.to_string()), ("to", &to.to_string())]);
        html! {
            div.toolbar {
                div.segments {
                    @for (show, label) in [("", "All steps"), ("open", "Open"), ("failed", "With failures")] {
                        (view::tab(&self.url(&[("show", show)]), ctx.params.get("show") == show, &label))
                    }
                }
                @if ctx.params.has("fan_out") {
                    p { "Steps of one fan-out. " a href=(self.url(&[("fan_out", ""), ("show", "")])) { "Whole timeline" } }
                } @else {
                    span.muted.scripted.wide { "Click a step to open it. Drag across the chart to zoom." }
                }
                div.segments {
                    @if from > self.whole.from { a href=(zoom(from - half, to - half)) { "Earlier" } }
                    @if to < self.whole.to { a href=(zoom(from + half, to + half)) { "Later" } }
                    a href=(zoom(from, from + half)) { "Zoom in" }
                    a href=(self.url(&[("from", ""), ("to", "")])) { "Fit" }
                }
            }
        }
    }
}
