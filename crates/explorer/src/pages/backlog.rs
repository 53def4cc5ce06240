//! A task hub's waiting work by tenant.

use api::{Backlog, HubLimits};
use maud::{Markup, html};

use crate::shell::CommandLine;
use crate::view;
use crate::view::format::{clip, millis, number, or};

pub(super) fn table(hub: &str, backlog: &Backlog, limits: Option<&HubLimits>) -> Markup {
    let rows = html! {
        @for it in &backlog.tenants {
            @let count = |count: usize| html! { @if it.estimated && count > 0 { "~" } (number(count as u64)) };
            tr {
                td { (clip(or(&it.tenant, "–"), 100)) } td data-label="Priority" { (it.priority) }
                td data-label="Turns" { (count(it.turns)) } td data-label="Activities" { (count(it.activities)) }
                td data-label="Running" { (it.running) } td data-label="Longest wait" { (millis(it.waited_ms)) }
            }
        }
    };
    html! {
        @if let Some(limits) = limits {
            p.muted {
                "Fair by tag: " (limits.fair_by_tag.as_deref().unwrap_or("not set")) ". "
                "Priority by tag: " (limits.priority_by_tag.as_deref().unwrap_or("not set")) "."
            }
        }
        (view::missing_nodes(&backlog.missing_nodes))
        @if backlog.tenants.is_empty() { (view::empty("No backlog", "No turn or activity is waiting or running.")) }
        @else { (view::table(&["Tenant", "Priority", "Turns", "Activities", "Running", "Longest wait"], &rows)) }
        @if backlog.truncated { p.muted { "Tenants with shorter backlogs are left out." } }
        (CommandLine::new("hub backlog").argument(hub))
    }
}
