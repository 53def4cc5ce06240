//! The workers of a task hub, individually and by site and app, its backlog and its activity limits.

use api::{HubLimits, HubWorkers, WorkerList, WorkerState};
use maud::{Markup, html};

use crate::client::Result;
use crate::context::Context;
use crate::shell::CommandLine;
use crate::view::format::{millis, or, relative};
use crate::view::{self, Page, Tone};

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    if !ctx.session.serving {
        return Ok(Page::live(
            "Workers",
            view::empty("No work is dispatched here", "Open this page on a node that is serving."),
        ));
    }
    let (hub, list, limits, backlog) = tokio::join!(
        ctx.api.call(api::show_hub(&ctx.hub)),
        ctx.api.call(api::list_workers(&ctx.hub)),
        ctx.api.call(api::show_limits(&ctx.hub)),
        ctx.api.call(api::show_backlog(&ctx.hub, &api::BacklogQuery { tenant: None, limit: Some(20) }))
    );
    let list = list?;
    let body = html! {
        section.card {
            (view::missing_nodes(&list.missing_nodes))
            @if list.workers.is_empty() {
                (view::empty("No connected workers",
                    "Point a Durable Task SDK worker at the gRPC address of any node. `outlast status` shows it."))
            } @else { (worker_table(ctx, &list)) }
        }
        @match &hub {
            Ok(hub) if hub.workers.is_empty() => {}
            Ok(hub) => { (view::card("By site and app", &group_table(&hub.workers))) }
            Err(problem) => { (view::problem(problem)) }
        }
        (view::card("Backlog by tenant", &match &backlog {
            Ok(backlog) => super::backlog::table(&ctx.hub, backlog, limits.as_ref().ok()),
            Err(problem) => view::problem(problem),
        }))
        (view::card("Activity limits", &match &limits {
            Ok(limits) => limit_table(limits),
            Err(problem) => view::problem(problem),
        }))
    };
    Ok(Page::live("Workers", body))
}

/// A badge, and the work that such a worker receives.
fn describe(state: WorkerState) -> (Markup, &'static str) {
    let (tone, label, meaning) = match state {
        WorkerState::Works => (Tone::Good, "Active", "All work"),
        WorkerState::RunsActivities => {
            (Tone::Active, "Activities", "Activities that the lease policy allows")
        }
        WorkerState::StandsBy => (Tone::Neutral, "Standby", "Nothing until it owns the hub"),
        WorkerState::Refused => (Tone::Bad, "Rejected", "Nothing, because another app owns the hub"),
        WorkerState::Unknown => (Tone::Unknown, "Unknown", ""),
    };
    (view::badge(tone, label), meaning)
}

fn worker_table(ctx: &Context<'_>, list: &WorkerList) -> Markup {
    let rows = html! {
        @for it in &list.workers {
            @let (address, agent) = it.label.split_once(", ").unwrap_or(("", &it.label));
            tr {
                td {
                    @if let Some(time) = it.unresponsive_ms {
                        (view::badge(Tone::Bad, &format!("No response for {}", millis(time))))
                    } @else { (describe(it.state.unwrap_or(WorkerState::Unknown)).0) }
                }
                td { code { (address) } p.muted { (agent) } }
                td.nowrap data-label="Node" {
                    @if it.node.is_empty() { "This node" } @else { (view::node_link(ctx, &it.node, &it.node)) }
                }
                td data-label="Site" { (or(&it.site, "–")) }
                td data-label="App" { (or(&it.app, "–")) }
                td data-label="Connected" { (relative(&it.connected_at, ctx.now)) }
                td data-label="Running" { (it.running) } td data-label="Slots" { (it.activity_slots) }
                td data-label="Accepts" {
                    @for name in &it.names { span.tag { (name) } }
                    @match it.name_count {
                        None => { span.muted { "Any name" } }
                        Some(count) if count > it.names.len() => { span.muted { "+" (count - it.names.len()) } }
                        Some(_) => {}
                    }
                }
            }
        }
    };
    html! {
        (view::table(&["State", "Worker", "Node", "Site", "App", "Connected", "Running", "Slots", "Accepts"], &rows))
        @if list.total > list.workers.len() { p.muted { (list.total - list.workers.len()) " more are connected." } }
    }
}

fn group_table(groups: &[HubWorkers]) -> Markup {
    let rows = html! {
        @for it in groups {
            @let (badge, meaning) = describe(it.state);
            tr {
                td { (badge) } td data-label="Site" { (or(&it.site, "–")) }
                td data-label="App" { (or(&it.app, "–")) }
                td data-label="Connected" { (it.connected) } td.muted data-label="Receives" { (meaning) }
            }
        }
    };
    view::table(&["State", "Site", "App", "Connected", "Receives"], &rows)
}

fn limit_table(limits: &HubLimits) -> Markup {
    let rows = html! {
        @for it in &limits.activities {
            tr {
                td { (it.name) }
                td data-label="Concurrency" { @if let Some(count) = it.max_concurrent { (count) } @else { "Unlimited" } }
                td data-label="Rate" { (it.rate.as_deref().unwrap_or("Unlimited")) }
                td data-label="Timeout" { (it.timeout.as_deref().unwrap_or("Default")) }
                td data-label="Heartbeat timeout" { (it.heartbeat_timeout.as_deref().unwrap_or("None")) }
            }
        }
    };
    let example = CommandLine::new("hub limit").argument(&limits.hub).option("activity", "NAME");
    html! {
        @if limits.activities.is_empty() {
            (view::empty("No limits", "A limit caps an activity's concurrency or rate across all workers."))
        } @else { (view::table(&["Activity", "Concurrency", "Rate", "Timeout", "Heartbeat timeout"], &rows)) }
        (example.option("max-concurrent", "20"))
    }
}
