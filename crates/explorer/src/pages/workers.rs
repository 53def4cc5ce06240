//! The workers of a task hub, by site and app, and its activity limits.

use api::{HubLimits, WorkerState};
use maud::{Markup, html};

use crate::client::Result;
use crate::context::Context;
use crate::shell::CommandLine;
use crate::view::format::or;
use crate::view::{self, Page, Tone};

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let (hub, limits) =
        tokio::join!(ctx.api.call(api::show_hub(&ctx.hub)), ctx.api.call(api::show_limits(&ctx.hub)));
    let hub = hub?;
    let rows = html! {
        @for it in &hub.workers {
            @let (tone, state, meaning) = match it.state {
                WorkerState::Works => (Tone::Good, "Active", "All work"),
                WorkerState::RunsActivities => (
                    Tone::Active,
                    "Activities",
                    "Activities that the lease policy allows",
                ),
                WorkerState::StandsBy => (Tone::Neutral, "Standby", "Nothing until it owns the hub"),
                WorkerState::Refused => (Tone::Bad, "Rejected", "Nothing, because another app owns the hub"),
                WorkerState::Unknown => (Tone::Unknown, "Unknown", ""),
            };
            tr {
                td { (view::badge(tone, state)) } td { (or(&it.site, "–")) } td { (or(&it.app, "–")) }
                td { (it.connected) } td.muted { (meaning) }
            }
        }
    };
    let body = html! {
        section.card {
            @if hub.workers.is_empty() {
                (view::empty("No workers are known to this node",
                    "Point a Durable Task SDK worker at the gRPC address of any node. `outlast status` shows it."))
            } @else { (view::table(&["State", "Site", "App", "Connected", "Receives"], &rows)) }
        }
        (view::card("Activity limits", &match &limits {
            Ok(limits) => limit_table(limits),
            Err(problem) => view::problem(problem),
        }))
    };
    Ok(Page::live("Workers", body))
}

fn limit_table(limits: &HubLimits) -> Markup {
    let rows = html! {
        @for it in &limits.activities {
            tr {
                td { (it.name) }
                td { @if let Some(count) = it.max_concurrent { (count) } @else { "Unlimited" } }
                td { (it.rate.as_deref().unwrap_or("Unlimited")) }
                td { (it.timeout.as_deref().unwrap_or("Default")) }
            }
        }
    };
    let example = CommandLine::new("hub limit").argument(&limits.hub).option("activity", "NAME");
    html! {
        @if limits.activities.is_empty() {
            (view::empty("No limits", "A limit caps an activity's concurrency or rate across all workers."))
        } @else { (view::table(&["Activity", "Concurrency", "Rate", "Timeout"], &rows)) }
        (example.option("max-concurrent", "20"))
    }
}
