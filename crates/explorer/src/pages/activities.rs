//! The open activities of an instance: whether each is queued or running, where, and its progress.

use api::{ActivityState, OpenActivities};
use maud::{Markup, html};

use crate::actions;
use crate::context::Context;
use crate::view::format::{clip, relative};
use crate::view::{self, Tone, value};

const PROGRESS_CHARACTERS_MAX: usize = 200;

pub(super) fn card(ctx: &Context<'_>, id: &str, open: &OpenActivities) -> Markup {
    let time = |at: &Option<String>| at.as_ref().map_or_else(|| html! { "–" }, |at| relative(at, ctx.now));
    let rows = html! {
        @for it in &open.items {
            @let task = it.task.to_string();
            tr {
                td { (clip(&it.name, 100)) " " span.muted { "#" (task) } }
                td data-label="State" {
                    (match it.state {
                        ActivityState::Queued => view::badge(Tone::Neutral, "Queued"),
                        ActivityState::Running => view::badge(Tone::Active, "Running"),
                        ActivityState::Unknown => view::unknown(),
                    })
                }
                td data-label="Since" { (time(&it.since)) }
                td data-label="Worker" {
                    @if let Some(worker) = &it.worker { (worker) " " }
                    @if let Some(node) = &it.node { "at " (view::node_link(ctx, node, node)) }
                }
                td data-label="Heartbeat" { (time(&it.heartbeat_at)) }
                td data-label="Progress" {
                    @if let Some(it) = &it.progress { code { (value::readable(it.get(), PROGRESS_CHARACTERS_MAX)) } }
                }
                td {
                    @if it.cancelled { (view::badge(Tone::Warning, "Cancelled")) }
                    @else if actions::is_allowed(ctx, "instance cancel-activity") {
                        a href=(ctx.url("action", &[("verb", "instance cancel-activity"), ("id", id), ("task", &task)])) {
                            "Cancel…"
                        }
                    }
                }
            }
        }
    };
    let body = html! {
        (view::table(&["Activity", "State", "Since", "Worker", "Heartbeat", "Progress", "Action"], &rows))
        @if open.truncated { p.muted { "More are open. These are the oldest." } }
    };
    view::card("Open activities", &body)
}
