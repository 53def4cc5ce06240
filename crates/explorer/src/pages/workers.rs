//! The workers of a task hub, by site and app.

use api::WorkerState;
use maud::html;

use crate::client::Result;
use crate::context::Context;
use crate::view::format::or;
use crate::view::{self, Page, Tone};

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let hub = ctx.api.call(api::show_hub(&ctx.hub)).await?;
    let rows = html! {
        @for it in &hub.workers {
            @let (tone, state, meaning) = match it.state {
                WorkerState::Works => (Tone::Good, "Active", "All work"),
                WorkerState::RunsActivities => (Tone::Active, "Activities", "Activities that the lease policy allows"),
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
    };
    Ok(Page::live("Workers", body))
}
