//! An opened step: its times, input, output or failure, and attempts.

use api::{Step, StepValue};
use maud::{Markup, html};

use super::Chart;
use crate::actions;
use crate::view::format::{millis, precise};
use crate::view::{self, fact, value, zone};

impl Chart<'_> {
    /// Unless the step `is_whole`, it has shortened values and no stack trace.
    pub(super) fn detail(&self, step: &Step, is_whole: bool) -> Markup {
        let (ctx, id, number) = (self.ctx, self.instance.id.as_str(), step.number.to_string());
        let download = |part: &str, event: u64| {
            ctx.url("download", &[("id", id), ("part", part), ("event", &event.to_string())])
        };
        let payload = |title: &str, it: &StepValue| {
            html! { div { h3 { (title) } (value::excerpt(&it.text, it.truncated, &download("value", it.event))) } }
        };
        let failure = step.attempts.last().and_then(|it| it.failure.as_ref().zip(it.result_event));
        let is_shortened = step.input.iter().chain(&step.output).any(|it| it.truncated)
            || step.attempt_count > step.attempts.len();
        html! {
            div.panel {
                dl.facts {
                    @if step.kind.is_instant() { (fact("Time", &precise(&step.started_at))) } @else {
                        (fact("Scheduled", &precise(&step.started_at)))
                        @if let Some(at) = &step.ended_at { (fact("Ended", &precise(at))) }
                        (fact("Duration", &self.duration(step)))
                        (fact("Attempts", &step.attempt_count))
                    }
                    @if let Some(target) = &step.target { (fact("Target", &view::instance_link(ctx, target))) }
                }
                div.columns {
                    @if let Some(input) = &step.input { (payload("Input", input)) }
                    @if let Some(output) = &step.output { (payload("Output", output)) }
                    @if let Some((failure, event)) = failure {
                        div {
                            h3 { "Failure" }
                            div.notice.bad { (value::failure(failure, &download("failure", event), is_whole)) }
                        }
                    }
                }
                @if step.attempt_count > 1 { (self.attempts(step)) }
                div.links {
                    a href={ (ctx.url_with("instance", &[("step", &number)])) "#step-" (number) } {
                        @if !is_whole && failure.is_some() { "Show stack trace" }
                        @else if !is_whole && is_shortened { "Show more" }
                        @else { "Link to this step" }
                    }
                    a href=(ctx.url("instance", &[("id", id), ("tab", "history"), ("event", &number)])) {
                        "History event " (number)
                    }
                    (actions::reset_link(ctx, self.instance, step.number))
                }
            }
        }
    }

    fn attempts(&self, step: &Step) -> Markup {
        html! {
            ol.attempts start=(step.attempt_count.saturating_sub(step.attempts.len()) + 1) aria-label="Attempts" {
                @for it in &step.attempts {
                    @let (tone, result) = self.result(step.kind, it.state);
                    li {
                        (view::badge(tone, result))
                        span.muted title=(precise(&it.started_at)) { (zone::show(&it.started_at, "%T%.3f")) }
                        @if let Some(duration) = it.duration_ms { span { (millis(duration)) } }
                        @if let Some(failure) = &it.failure { span { (value::readable(&failure.message, 200)) } }
                    }
                }
            }
        }
    }
}
