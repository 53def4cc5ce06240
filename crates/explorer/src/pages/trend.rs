//! Charts of the selected hub's starts, failures and backlog.

use api::{Trend, TrendPoint, TrendQuery, TrendRange};
use maud::{Markup, html};

use crate::context::Context;
use crate::view::format::{millis, number};
use crate::view::{self, Tone, zone};

pub(super) async fn panel(ctx: &Context<'_>) -> Markup {
    // Reading the hub `default` would create it.
    if !ctx.session.serving || !ctx.session.hubs.contains(&ctx.hub) {
        return Markup::default();
    }
    let range: TrendRange = ctx.params.get("range").parse().unwrap_or_default();
    let trend = ctx.api.call(api::show_trend(&ctx.hub, &TrendQuery { range })).await;
    html! {
        section.card {
            div.toolbar {
                h2 { "Load of " (ctx.hub) }
                div.segments {
                    @for it in TrendRange::ALL {
                        (view::tab(&ctx.url_with("", &[("range", it.as_str())]), it == range, &it.as_str()))
                    }
                }
            }
            (trend.map_or_else(|problem| view::problem(&problem), |trend| charts(ctx, &trend, range)))
        }
    }
}

fn charts(ctx: &Context<'_>, Trend { points, missing_nodes, .. }: &Trend, range: TrendRange) -> Markup {
    let pattern = match range {
        TrendRange::TenMinutes => "%H:%M:%S",
        TrendRange::Hour => "%H:%M",
        TrendRange::Day => "%a %H:%M",
    };
    let first = points.iter().find(|it| it.backlog.is_some() || it.started + it.failed > 0);
    let since = first.map(|it| format!("since {}", zone::show(&it.at, pattern))).unwrap_or_default();
    let sum = |value: fn(&TrendPoint) -> u64| first.map(|_| points.iter().map(value).sum::<u64>());
    let caption = |title: &str, href: String, count: Option<u64>, note: &str| {
        html! { figcaption { a href=(href) { (title) } strong { (view::count(count)) } small { (note) } } }
    };
    html! {
        div.trends {
            figure.(Tone::Active) {
                (caption("Starts", ctx.url("instances", &[]), sum(|it| it.started), &since))
                (plot(points, |it| it.started, pattern))
            }
            figure.(Tone::Bad) {
                (caption("Failures", ctx.url("failures", &[]), sum(|it| it.failed), &since))
                (plot(points, |it| it.failed, pattern))
            }
            figure.(Tone::Warning) {
                (caption("Backlog", ctx.url("instances", &[("status", "pending,running")]),
                    points.last().and_then(|it| it.backlog), "pending or running"))
                (plot(points, |it| it.backlog.unwrap_or(0), pattern))
            }
        }
        small {
            "Each bar is " (millis(u64::from(range.step_seconds()) * 1_000)) "."
            @if points.iter().any(|it| it.backlog.is_none()) { " Shaded intervals were not fully observed." }
        }
        (view::missing_nodes(missing_nodes))
    }
}

fn plot(points: &[TrendPoint], value: fn(&TrendPoint) -> u64, pattern: &str) -> Markup {
    let peak = points.iter().map(value).max().unwrap_or(0);
    html! {
        small.peak { "peak " (number(peak)) }
        svg viewBox={ "0 0 " (points.len() * 10) " 100" } preserveAspectRatio="none" aria-hidden="true" {
            @for (index, point) in points.iter().enumerate() {
                @let height = (value(point) * 100).div_ceil(peak.max(1));
                rect.slot.gap[point.backlog.is_none()] x=(index * 10) width="10" height="100" {
                    title {
                        (zone::show(&point.at, pattern)) ": "
                        @if point.backlog.is_some() { (number(value(point))) }
                        @else if height > 0 { "at least " (number(value(point))) }
                        @else { "unknown" }
                    }
                }
                @if height > 0 { rect.bar x=(index * 10 + 1) y=(100 - height) width="8" height=(height) {} }
            }
        }
        div.toolbar {
            @for point in points.iter().step_by((points.len() / 2).max(1)) { small { (zone::show(&point.at, pattern)) } }
            small { "now" }
        }
    }
}
