//! The timeline of an instance: `steps` folds the history into rows, and this module draws them.

mod steps;

use api::{Instance, LeaseReceipt};
use maud::{Markup, html};

use self::steps::{Kind, Outcome, Step, Steps};
use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::pages::history::HistoryReader;
use crate::pages::sites;
use crate::view::chart::{Scale, lane};
use crate::view::format::{between, clip, number, parse_time};
use crate::view::{self, Tone};

const ROWS_PER_PAGE: usize = 100;
/// Bounds on the part of a history that one page view reads.
const EVENTS_MAX: u64 = 250_000;
const READ_MS_MAX: i64 = 10_000;

struct Chart<'a> {
    ctx: &'a Context<'a>,
    instance: &'a Instance,
    whole: Scale,
    visible: Scale,
    /// Lease changes in the visible interval, with their times.
    moves: Vec<(i64, &'a LeaseReceipt)>,
    /// Whether the whole history was read.
    is_complete: bool,
}

pub(crate) async fn render(ctx: &Context<'_>, instance: &Instance) -> Result<Markup> {
    let receipts = ctx.read(api::list_lease_changes(&ctx.hub));
    let mut reader = HistoryReader::new(ctx, &instance.id);
    let (steps, receipts) = tokio::join!(read_steps(ctx, &mut reader), receipts);
    let (steps, receipts) = (steps?, receipts.ok());
    let from = parse_time(&instance.created_at).unwrap_or(ctx.now);
    let from = steps.first().map_or(from, |step| step.start().min(from));
    let to = instance.completed_at.as_deref().and_then(parse_time).unwrap_or(ctx.now);
    let to = steps.iter().map(|step| step.end().unwrap_or(step.start())).fold(to.max(from + 1), i64::max);
    let left = ctx.params.number("from").unwrap_or(from).clamp(from, to - 1);
    let visible = Scale { from: left, to: ctx.params.number("to").unwrap_or(to).clamp(left + 1, to) };
    let moves =
        receipts.iter().flat_map(|it| &it.changes).filter_map(|it| Some((parse_time(&it.ended_at)?, it)));
    let moves = moves.filter(|(at, it)| visible.overlaps(*at, *at) && it.cause != "created").collect();
    let chart =
        Chart { ctx, instance, whole: Scale { from, to }, visible, moves, is_complete: reader.is_done() };
    Ok(html! {
        @if instance.as_of.is_none() { (view::staleness(reader.as_of.as_ref())) }
        @if !chart.is_complete {
            (view::notice(Tone::Warning, "The timeline is incomplete",
                &format!(
                    "It covers the first {} events. The history has all of them.",
                    number(reader.position),
                )))
        }
        (chart.render(&steps))
        @if receipts.is_none() {
            p.muted { "Failovers are not marked, because the lease history is unavailable." }
        }
    })
}

async fn read_steps(ctx: &Context<'_>, reader: &mut HistoryReader<'_>) -> Result<Vec<Step>> {
    let mut steps = Steps::default();
    loop {
        reader.next_page().await?.iter().for_each(|event| steps.add(event));
        if reader.is_done() || reader.position >= EVENTS_MAX || ctx.elapsed_ms() > READ_MS_MAX {
            return Ok(steps.rows);
        }
    }
}

impl Chart<'_> {
    fn render(&self, steps: &[Step]) -> Markup {
        let Self { ctx, instance, whole, visible, .. } = *self;
        let is_shown = |step: &&Step| match ctx.params.get("show") {
            "failed" => step.attempts.iter().any(|it| matches!(it.outcome, Outcome::Failed(_))),
            "open" => step.end().is_none(),
            _ => true,
        };
        let in_view =
            steps.iter().filter(|step| visible.overlaps(step.start(), step.end().unwrap_or(whole.to)));
        let steps: Vec<&Step> = in_view.filter(is_shown).collect();
        let last_page = steps.len().saturating_sub(1) / ROWS_PER_PAGE;
        let page = ctx.params.number("page").unwrap_or(0_usize).min(last_page);
        let on_page = steps.iter().skip(page * ROWS_PER_PAGE).take(ROWS_PER_PAGE);
        let mut rows: Vec<(i64, Markup)> = on_page.map(|step| (step.start(), self.step(step))).collect();
        rows.extend(self.moves.iter().map(|(at, receipt)| (*at, self.lease_change(*at, receipt))));
        rows.sort_by_key(|row| row.0);
        let page_url = |page: usize| ctx.url_with("instance", &[("page", &page.to_string())]);
        html! {
            (self.toolbar())
            div.scroll tabindex="0" { table.chart.timeline data-from=(visible.from) data-to=(visible.to) {
                thead { tr {
                    th { "Step" }
                    th { (visible.axis(&|at| between(whole.from, at))) } th { "Duration" } th { "Result" }
                } }
                tbody {
                    tr {
                        td { strong { (instance.name) } }
                        td { (self.lane(&visible.bar(whole.from, whole.to, instance.status.into(), ""))) }
                        td { (between(whole.from, whole.to)) }
                        td { (view::status(instance.status)) }
                    }
                    @for (_, row) in &rows { (row) }
                }
            } }
            @if steps.is_empty() {
                (view::empty("No steps to show", "Activities, timers and events appear here."))
            }
            @if last_page > 0 {
                div.pager {
                    span.muted {
                        (number(steps.len() as u64)) " steps, page " (page + 1) " of " (last_page + 1)
                    }
                    @if page > 0 { a.button href=(page_url(page - 1)) { "Previous" } }
                    @if page < last_page {
                        a.button href=(page_url(page + 1)) { "Next" }
                        a.button href=(page_url(last_page)) { "Last" }
                    }
                }
            }
        }
    }

    fn toolbar(&self) -> Markup {
        let (ctx, Scale { from, to }, half) = (self.ctx, self.visible, self.visible.length() / 2);
        let zoom = |from: i64, to: i64| {
            ctx.url_with("instance", &[("from", &from.to_string()), ("to", &to.to_string()), ("page", "")])
        };
        html! {
            div.toolbar {
                div.segments {
                    @for (show, label) in [("", "All steps"), ("open", "Open"), ("failed", "With failures")] {
                        @let href = ctx.url_with("instance", &[("show", show), ("page", "")]);
                        (view::tab(&href, ctx.params.get("show") == show, &label))
                    }
                }
                span.muted.scripted { "Drag across the chart to zoom" }
                div.segments {
                    @if from > self.whole.from { a href=(zoom(from - half, to - half)) { "Earlier" } }
                    @if to < self.whole.to { a href=(zoom(from + half, to + half)) { "Later" } }
                    a href=(zoom(from, from + half)) { "Zoom in" }
                    a href=(ctx.url_with("instance", &[("from", ""), ("to", "")])) { "Fit" }
                }
            }
        }
    }

    fn lane(&self, shapes: &Markup) -> Markup {
        lane(&html! { (shapes) @for (at, _) in &self.moves { (self.visible.marker(*at)) } })
    }

    fn result(&self, kind: Kind, outcome: &Outcome) -> (Tone, &'static str) {
        match (outcome, kind) {
            (Outcome::Failed(_), _) => (Tone::Bad, "Failed"),
            (Outcome::Open, _) if !self.is_complete => (Tone::Unknown, "Unknown"),
            (Outcome::Open, Kind::Timer) if self.instance.status.is_final() => (Tone::Neutral, "Not fired"),
            (Outcome::Open, _) if self.instance.status.is_final() => (Tone::Unknown, "Left open"),
            (Outcome::Open, _) => (Tone::Active, "Waiting"),
            (Outcome::Done, Kind::Timer) => (Tone::Neutral, "Fired"),
            (Outcome::Done, Kind::Event) => (Tone::Active, "Received"),
            (Outcome::Done, Kind::Message) => (Tone::Neutral, "Sent"),
            (Outcome::Done, Kind::Control) => (Tone::Warning, "Applied"),
            (Outcome::Done, Kind::Activity | Kind::Child | Kind::Entity) => (Tone::Good, "Completed"),
        }
    }

    fn step(&self, step: &Step) -> Markup {
        let shapes = html! {
            @for attempt in step.attempts.iter().rev().take(ROWS_PER_PAGE) {
                @let (tone, label) = self.result(step.kind, &attempt.outcome);
                @let title = if let Outcome::Failed(why) = &attempt.outcome { why.as_str() } else { label };
                @if step.kind.is_instant() {
                    (self.visible.point(attempt.start, tone))
                } @else {
                    (self.visible.bar(attempt.start, attempt.end.unwrap_or(self.whole.to), tone, title))
                }
            }
        };
        let event: [(&str, &str); 3] =
            [("id", self.instance.id.as_str()), ("tab", "history"), ("event", &step.event.to_string())];
        html! {
            tr {
                td title=(step.name) {
                    span.kind { (step.kind.label()) }
                    a href=(self.ctx.url("instance", &event)) { (clip(&step.name, 60)) }
                    @if let Some(target) = &step.target { " " (view::instance_link(self.ctx, target)) }
                    @if step.attempts.len() > 1 { " " span.tag { (step.attempts.len()) " attempts" } }
                }
                td { (self.lane(&shapes)) }
                td {
                    @if !step.kind.is_instant() { (between(step.start(), step.end().unwrap_or(self.whole.to))) }
                }
                td {
                    @if let Some((tone, label)) = step.attempts.last().map(|it| self.result(step.kind, &it.outcome)) {
                        (view::badge(tone, label))
                    }
                    " " (actions::reset_link(self.ctx, self.instance, step.event))
                }
            }
        }
    }

    fn lease_change(&self, at: i64, receipt: &LeaseReceipt) -> Markup {
        html! {
            tr {
                td { span.kind { "Lease" } a href=(self.ctx.url("sites", &[])) { (sites::route(receipt)) } }
                td { (self.lane(&self.visible.point(at, Tone::Warning))) }
                td { @if let Some(pause) = receipt.pause_ms { (view::format::millis(pause)) } }
                td { (view::badge(Tone::Warning, &sites::cause(&receipt.cause))) }
            }
        }
    }
}
