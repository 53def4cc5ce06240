//! Drills, their reports, and injected faults.

use api::{DrillKind, DrillList, DrillReport, DrillState, DrillVerdict, FaultList, FaultState};
use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::client::Result;
use crate::context::Context;
use crate::view::chart::{Scale, lane};
use crate::view::format::{exact, label, millis, relative, sentence};
use crate::view::{self, Page, Tone, fact};
use crate::{actions, assets};

/// The kind of span, its label and its colour.
const LANES: [(&str, &str, Tone); 4] = [
    ("outage", "Outage", Tone::Active),
    ("completed", "Orders completed", Tone::Good),
    ("failed", "Requests failed", Tone::Warning),
    ("lost", "Writes lost", Tone::Bad),
];

pub(crate) async fn list(ctx: &Context<'_>) -> Page {
    let (drills, faults) = tokio::join!(ctx.api.call(api::list_drills()), ctx.api.call(api::list_faults()));
    let body = html! {
        @match &drills {
            Ok(list) => {
                @for warning in &list.warnings { (view::warning(Tone::Warning, warning)) }
                (view::card("Last passed", &readiness(ctx, list)))
                @if !list.drills.is_empty() { (view::card("Recent drills", &history(ctx, list))) }
            },
            Err(problem) => { (view::problem(problem)) },
        }
        (view::card("Injected faults", &faults.map_or_else(|it| view::problem(&it), |it| fault_table(ctx, &it))))
    };
    Page::live("Drills and faults", body)
}

fn time(ms: Option<u32>) -> Markup {
    html! { (ms.map_or_else(|| "–".to_owned(), |it| millis(it.into()))) }
}

fn badge(state: DrillState) -> Markup {
    let tone = match state {
        DrillState::Running => Tone::Active,
        DrillState::Passed => Tone::Good,
        DrillState::Failed => Tone::Bad,
        DrillState::Aborted | DrillState::Unknown => Tone::Neutral,
    };
    view::badge(tone, &label(state.as_str()))
}

fn outcome(has_passed: bool) -> Markup {
    badge(if has_passed { DrillState::Passed } else { DrillState::Failed })
}

fn title(kind: &str) -> String {
    label(&kind.replace('-', "_"))
}

fn readiness(ctx: &Context<'_>, list: &DrillList) -> Markup {
    let rows = html! {
        @for kind in DrillKind::ALL.map(DrillKind::as_str) {
            @let last = list.drills.iter().rfind(|it| it.kind == kind && it.state == DrillState::Passed);
            tr {
                td { (title(kind)) }
                td data-label="Passed" { (last.map_or_else(|| view::badge(Tone::Neutral, "Never"), |it| relative(&it.started_at, ctx.now))) }
                td data-label="RTO" { (time(last.and_then(|it| it.rto_ms))) }
                td data-label="RPO" { (time(last.and_then(|it| it.rpo_ms))) }
                td { code { "outlast drill run " (kind) } }
            }
        }
    };
    view::table(&["Drill", "Passed", "RTO", "RPO", "Command"], &rows)
}

fn history(ctx: &Context<'_>, list: &DrillList) -> Markup {
    let rows = html! {
        @for it in list.drills.iter().rev() {
            tr {
                td { (badge(it.state)) }
                td { a href=(ctx.url("drill", &[("id", &it.id.to_string())])) { "Drill " (it.id) } }
                td data-label="Kind" { (title(&it.kind)) }
                td data-label="RTO" { (time(it.rto_ms)) } td data-label="RPO" { (time(it.rpo_ms)) }
                td data-label="By" { (it.by) } td data-label="Started" { (relative(&it.started_at, ctx.now)) }
            }
        }
    };
    view::table(&["State", "Report", "Kind", "RTO", "RPO", "By", "Started"], &rows)
}

fn fault_table(ctx: &Context<'_>, list: &FaultList) -> Markup {
    let enabled = list.nodes.iter().filter(|it| it.enabled == Some(true)).count();
    let advice = format!(
        "{enabled} of {} nodes set `faults.enabled`. See `outlast fault start --help`.",
        list.nodes.len()
    );
    let rows = html! {
        @for it in list.faults.iter().rev() {
            @let is_active = it.state == FaultState::Active;
            tr {
                td { (view::badge(if is_active { Tone::Warning } else { Tone::Neutral }, &label(it.state.as_str()))) }
                td data-label="ID" { (it.id) } td data-label="Kind" { (title(&it.kind)) }
                td data-label="Target" { (it.target) } td data-label="By" { (it.by) }
                td data-label="End" { (relative(&it.ends_at, ctx.now)) }
                td { @if is_active { (actions::button(ctx, "fault stop", &it.id.to_string())) } }
            }
        }
    };
    html! {
        @if list.partial {
            (view::notice(Tone::Warning, "The catalog is unavailable", "Only faults on reachable nodes are listed."))
        }
        @if list.faults.is_empty() { (view::empty("No faults", &advice)) }
        @else { (view::table(&["State", "ID", "Kind", "Target", "By", "End", "Action"], &rows)) }
    }
}

pub(crate) async fn show(ctx: &Context<'_>) -> Result<Page> {
    let drill = ctx.api.call(api::show_drill(ctx.params.number("id")?)).await?;
    let heading = format!("Drill {}: {}", drill.id, title(&drill.kind));
    if let Some(found) = &drill.report {
        let save = view::command(&format!("outlast drill show {} --report drill.html", drill.id));
        return Ok(Page::fixed(&heading, html! { (report(found)) (view::card("Save this report", &save)) }));
    }
    let body = html! {
        section.card { dl.facts {
            (fact("State", &badge(drill.state))) (fact("Step", &drill.stage)) (fact("Scratch hub", &drill.hub))
        } }
    };
    let buttons = html! { @if drill.state == DrillState::Running { (actions::button(ctx, "drill abort", &drill.id.to_string())) } };
    Ok(Page { buttons, ..Page::live(&heading, body) })
}

fn report(report: &DrillReport) -> Markup {
    let checks = html! {
        @for it in &report.checks {
            tr {
                td { (outcome(it.passed)) } td { (sentence(&it.name)) }
                td data-label="At most" { (it.target) } td data-label="Measured" { (it.measured) }
            }
        }
    };
    let bullets = |items: &[String]| html! { ul { @for item in items { li { (view::prose(item)) } } } };
    html! {
        section.card { dl.facts {
            (fact("Verdict", &outcome(report.verdict == DrillVerdict::Pass)))
            (fact("Started", &exact(&report.started_at)))
            (fact("Cluster", &report.server)) (fact("Scratch hub", &report.hub))
        } }
        div.stats {
            (view::stat("RTO", &time(report.rto_ms), "")) (view::stat("RPO", &time(report.rpo_ms), ""))
            (view::stat("Writes lost", &view::count(report.lost.map(u64::from)), &format!("of {}", report.acknowledged)))
            (view::stat("Activities repeated", &view::count(Some(report.repeated.into())), ""))
        }
        (view::card("Pass marks", &view::table(&["Result", "Check", "At most", "Measured"], &checks)))
        (view::card("Timeline", &timeline(report)))
        @if !report.findings.is_empty() { (view::card("Findings", &bullets(&report.findings))) }
        @if !report.warnings.is_empty() { (view::card("Warnings", &bullets(&report.warnings))) }
        (view::card("Not tested", &bullets(&report.not_tested)))
    }
}

fn timeline(report: &DrillReport) -> Markup {
    let end = report.timeline.iter().map(|it| it.at_ms).chain(report.spans.iter().map(|it| it.to_ms)).max();
    let scale = Scale { from: 0, to: i64::from(end.unwrap_or(0)) };
    let steps =
        html! { @for it in &report.timeline { tr { td { (time(Some(it.at_ms))) } td { (it.text) } } } };
    html! {
        div.scroll tabindex="0" { table.chart {
            thead { tr { th { "Seen by the client" } th { (scale.axis(&|at| millis(at.unsigned_abs()))) } } }
            tbody { @for (kind, name, tone) in LANES { tr {
                td { (name) }
                td { (lane(&html! {
                    @for it in report.spans.iter().filter(|it| it.kind == kind) {
                        (scale.bar(it.from_ms.into(), it.to_ms.into(), tone, name))
                    }
                })) }
            } } }
        } }
        (view::table(&["Time", "Step"], &steps))
    }
}

/// Renders a drill's report as an HTML document that needs no other file and no script.
pub fn drill_report(found: &DrillReport) -> String {
    let heading = format!("Outlast drill: {}", title(&found.kind));
    let styles = assets::find("explorer.css").map_or("", |it| it.1);
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (heading) }
                style { (PreEscaped(styles)) "body { display: block; } main { max-width: 64rem; margin: auto; }" }
            }
            body { main { h1 { (heading) } (report(found)) } }
        }
    };
    document.into_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_report_is_escaped() {
        let text = "<script>`<script>`".to_owned();
        let page =
            drill_report(&DrillReport { kind: text.clone(), findings: vec![text], ..DrillReport::default() });
        assert!(page.contains("&lt;script&gt;") && !page.contains("<script"), "{page}");
    }
}
