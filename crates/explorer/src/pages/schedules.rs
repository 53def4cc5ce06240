//! The schedules of a task hub.

use api::{Schedule, ScheduleState};
use maud::{Markup, html};

use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::shell::CommandLine;
use crate::view::format::{clip, deadline, label, millis, number};
use crate::view::{self, Page, Tone};

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let query = api::ScheduleQuery { cursor: ctx.params.optional("cursor"), limit: None };
    let list = ctx.read(api::list_schedules(&ctx.hub, &query)).await?;
    let columns = ["State", "Schedule", "Orchestration", "When", "Next run", "Runs", "Actions"];
    let body = html! {
        (view::staleness(list.as_of.as_ref()))
        section.card {
            @if list.schedules.is_empty() {
                (view::empty("No schedules", "A schedule starts an orchestration repeatedly. For example:"))
                (CommandLine::new("schedule create nightly").option("hub", &ctx.hub)
                    .option("orchestration", "report").option("cron", "0 2 * * *"))
            } @else { (view::table(&columns, &html! { @for it in &list.schedules { (row(ctx, it)) } })) }
            (view::pager(ctx, "schedules", list.next.as_deref()))
        }
    };
    Ok(Page::live("Schedules", body))
}

fn row(ctx: &Context<'_>, it: &Schedule) -> Markup {
    let (tone, toggle) = match it.state {
        ScheduleState::Active => (Tone::Active, Some("schedule pause")),
        ScheduleState::Paused => (Tone::Warning, Some("schedule resume")),
        ScheduleState::Over => (Tone::Neutral, None),
        ScheduleState::Unknown => (Tone::Unknown, None),
    };
    html! {
        tr {
            td { (view::badge(tone, &label(it.state.as_str()))) }
            td { strong { (it.name) } @if let Some(why) = &it.paused_because { p.muted { (clip(why, 100)) } } }
            td data-label="Orchestration" {
                a href=(ctx.url("instances", &[("name", &it.orchestration)])) { (clip(&it.orchestration, 60)) }
            }
            td data-label="When" {
                @if let Some(cron) = &it.cron { code { (cron) } " " (it.zone.as_deref().unwrap_or("UTC")) }
                @if let Some(seconds) = it.every_seconds { "Every " (millis(seconds.saturating_mul(1_000))) }
            }
            td data-label="Next run" { @if let Some(at) = &it.next_at { (deadline(at, ctx.now)) } @else { "–" } }
            td data-label="Runs" {
                (number(it.started))
                @if it.skipped > 0 { ", " (number(it.skipped)) " skipped" }
                @if let Some(id) = &it.last_instance {
                    " " a.tag href=(ctx.url("instance", &[("id", id)])) { "latest" }
                }
            }
            td { div.buttons {
                (actions::button(ctx, "schedule trigger", &it.name))
                @if let Some(verb) = toggle { (actions::button(ctx, verb, &it.name)) }
            } }
        }
    }
}
