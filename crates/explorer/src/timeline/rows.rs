//! The rows of a timeline. The stylesheet shows a row's details while its `details` element is open.

use api::{FanOut, LeaseReceipt, Step, StepKind, StepState};
use maud::{Markup, html};

use super::Chart;
use crate::pages::sites;
use crate::view::chart::lane;
use crate::view::format::{between, clip, label, millis, number, parse_time, plural};
use crate::view::{self, Tone};

impl Chart<'_> {
    /// What has not ended reaches to the end of the chart.
    pub(super) fn time(&self, at: Option<&String>) -> i64 {
        at.and_then(|at| parse_time(at)).unwrap_or(self.whole.to)
    }

    pub(super) fn lane(&self, shapes: &Markup) -> Markup {
        lane(&html! { (shapes) @for (at, _) in &self.moves { (self.visible.marker(*at)) } })
    }

    pub(super) fn result(&self, kind: StepKind, state: StepState) -> (Tone, &'static str) {
        match (state, kind) {
            (StepState::Failed, _) => (Tone::Bad, "Failed"),
            (StepState::Unknown, _) => (Tone::Unknown, "Unknown"),
            (StepState::Open, _) if self.list.truncated_after.is_some() => (Tone::Unknown, "Unknown"),
            (StepState::Open, StepKind::Timer) if self.instance.status.is_final() => {
                (Tone::Neutral, "Not fired")
            }
            (StepState::Open, _) if self.instance.status.is_final() => (Tone::Unknown, "Left open"),
            (StepState::Open, _) => (Tone::Active, "Waiting"),
            (StepState::Completed, StepKind::Timer) => (Tone::Neutral, "Fired"),
            (StepState::Completed, StepKind::Event) => (Tone::Active, "Received"),
            (StepState::Completed, StepKind::Signal) => (Tone::Neutral, "Sent"),
            (StepState::Completed, StepKind::Request) => (Tone::Warning, "Applied"),
            (StepState::Completed, _) => (Tone::Good, "Completed"),
        }
    }

    pub(super) fn duration(&self, step: &Step) -> String {
        step.duration_ms.map_or_else(|| between(self.time(Some(&step.started_at)), self.whole.to), millis)
    }

    pub(super) fn row_group(&self, step: &Step) -> Markup {
        html! {
            @if let Some(fan_out) = &step.fan_out {
                tbody.fan id={ "fan-" (step.number) } { (self.fan_out(step, fan_out)) }
            } @else {
                tbody id={ "rows-" (step.number) } { (self.step(step, &label(step.kind.as_str()))) }
            }
        }
    }

    fn step(&self, step: &Step, caption: &str) -> Markup {
        let focus = self.focus.filter(|it| it.number == step.number);
        let (tone, result) = self.result(step.kind, step.state);
        let shapes = html! {
            @for attempt in &step.attempts {
                @let (tone, result) = self.result(step.kind, attempt.state);
                @let start = self.time(Some(&attempt.started_at));
                @if step.kind.is_instant() { (self.visible.point(start, tone)) } @else {
                    (self.visible.bar(start, self.time(attempt.ended_at.as_ref()), tone, result))
                }
            }
        };
        html! {
            tr.step id={ "step-" (step.number) } {
                td { details open[focus.is_some()] { summary {
                    span.kind { (caption) } (clip(&step.name, 60))
                    @if step.attempt_count > 1 { " " span.tag { (step.attempt_count) " attempts" } }
                    @if let Some(hint) = step.target.as_ref().or(step.input.as_ref().map(|it| &it.text)) {
                        " " code.muted { (clip(hint, 60)) }
                    }
                } } }
                td { (self.lane(&shapes)) }
                td { @if !step.kind.is_instant() { (self.duration(step)) } }
                td { (view::badge(tone, result)) }
            }
            tr.detail id={ "detail-" (step.number) } {
                td colspan="4" { (self.detail(focus.unwrap_or(step), focus.is_some())) }
            }
        }
    }

    fn fan_out(&self, step: &Step, it: &FanOut) -> Markup {
        let (tone, result) = self.result(step.kind, step.state);
        let bar = |step: &Step, tone: Tone| {
            self.visible.bar(self.time(Some(&step.started_at)), self.time(step.ended_at.as_ref()), tone, "")
        };
        let others = if it.open > 0 {
            StepState::Open
        } else if it.completed > 0 {
            StepState::Completed
        } else {
            step.state
        };
        let ends = it.failures.iter().map(|it| self.time(it.ended_at.as_ref()));
        let shapes = html! {
            (bar(step, self.result(step.kind, others).0))
            @for at in ends.filter(|at| self.visible.overlaps(*at, *at)) { (self.visible.point(at, Tone::Bad)) }
        };
        let counts =
            [(it.completed, "completed"), (it.failed, "failed"), (it.open, "open"), (it.retried, "retried")];
        let counts =
            counts.iter().filter(|it| it.0 > 0).map(|it| format!("{} {}", number(it.0 as u64), it.1));
        let has_focus = self.focus.is_some_and(|focus| it.slowest.iter().any(|it| it.number == focus.number));
        let slowest = it.slowest.iter().filter(|slow| it.failures.iter().all(|it| it.number != slow.number));
        let members = |show: &str| self.url(&[("fan_out", &step.number.to_string()), ("show", show)]);
        html! {
            tr.step {
                td { details open[it.failed > 0 || has_focus] { summary {
                    span.kind { "Fan-out" } (clip(&step.name, 60)) " " span.tag { "× " (number(it.count as u64)) }
                    small { (Vec::from_iter(counts).join(" · ")) }
                } } }
                td { (self.lane(&shapes)) }
                td { (self.duration(step)) }
                td {
                    @if it.failed > 0 { (view::badge(tone, &format!("{} failed", number(it.failed as u64)))) }
                    @else { (view::badge(tone, result)) }
                }
            }
            @for failed in &it.failures { (self.step(failed, "Failed")) }
            @for slow in slowest { (self.step(slow, "Slowest")) }
            tr.more { td colspan="4" { div.links {
                a href=(members("")) { "All " (plural(it.count as u64, "step")) }
                @if it.failed + it.retried > 0 { a href=(members("failed")) { "All with failures" } }
                @if it.open > 0 { a href=(members("open")) { "All open" } }
            } } }
        }
    }

    pub(super) fn lease_change(&self, at: i64, receipt: &LeaseReceipt) -> Markup {
        html! {
            tbody { tr.lease {
                td { span.kind { "Lease" } a href=(self.ctx.url("sites", &[])) { (sites::route(receipt)) } }
                td { (self.lane(&self.visible.point(at, Tone::Warning))) }
                td { @if let Some(pause) = receipt.pause_ms { (millis(pause)) } }
                td { (view::badge(Tone::Warning, &sites::cause(&receipt.cause))) }
            } }
        }
    }
}
