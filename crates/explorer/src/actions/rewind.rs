//! The request of the rewind form, and its preview.

use std::collections::BTreeMap;

use api::{Done, RewindPlan, RewindQuery};
use maud::{Markup, html};

use crate::client::Result;
use crate::context::Context;
use crate::pages::history::HistoryReader;
use crate::params::Params;
use crate::view::format::{clip, label};
use crate::view::{self, Tone, value};

pub(super) const VERB: &str = "instance rewind";

const INPUT_SEARCH_MS_MAX: i64 = 5_000;

pub(super) fn request(hub: &str, form: &Params, dry_run: Option<bool>) -> Result<api::Request<Done>> {
    let to = form.has("to").then(|| form.number("to")).transpose()?;
    let query = RewindQuery {
        all_failures: form.has("all-failures"),
        relock: form.has("relock").then_some(true),
        to,
        allow_event_loss: form.has("allow-event-loss").then_some(true),
        allow_repeats: form.has("allow-repeats").then_some(true),
        execution: form.optional("execution"),
        digest: form.optional("digest"),
        dry_run,
    };
    Ok(api::rewind_instance(hub, form.get("id"), &query, &api::Reason { reason: form.optional("reason") }))
}

/// A reset needs its preview. A plain rewind shows why there is none, and stays available.
pub(super) async fn preview(ctx: &Context<'_>) -> Result<Markup> {
    match ctx.api.call(request(&ctx.hub, &ctx.params, Some(true))?).await {
        Ok(preview) => {
            let plan = preview.plan.unwrap_or_default();
            Ok(render(ctx, &plan, &inputs(ctx, &plan).await))
        }
        Err(problem) if ctx.params.has("to") => Err(problem),
        Err(problem) => Ok(view::problem(&problem)),
    }
}

/// The start of each activity's input by its event, which tells the steps of a fan-out apart.
async fn inputs(ctx: &Context<'_>, plan: &RewindPlan) -> BTreeMap<u64, String> {
    let activities = Vec::from_iter(plan.steps.iter().filter(|it| it.kind == "activity").map(|it| it.event));
    let (mut reader, mut inputs) = (HistoryReader::new(ctx, ctx.params.get("id")), BTreeMap::new());
    while !reader.is_done()
        && activities.iter().any(|it| *it > reader.position)
        && ctx.elapsed_ms() < INPUT_SEARCH_MS_MAX
    {
        let events = reader.next_page().await.unwrap_or_default().into_iter();
        let events = events.filter(|it| activities.contains(&it.number));
        inputs.extend(events.filter_map(|it| Some((it.number, value::readable(it.value?.get(), 60)))));
    }
    inputs
}

fn render(ctx: &Context<'_>, plan: &RewindPlan, inputs: &BTreeMap<u64, String>) -> Markup {
    let rows = html! {
        @for step in &plan.steps {
            tr {
                td data-label="Event" { (step.event) }
                td data-label="Step" {
                    (label(&step.kind)) " " strong { (clip(&step.name, 60)) }
                    @if let Some(input) = inputs.get(&step.event) { " " code.muted { (input) } }
                    @if let Some(target) = &step.target { " " (view::instance_link(ctx, target)) }
                }
                td data-label="Effect" { (label(&step.effect)) }
            }
        }
    };
    html! {
        @for warning in &plan.warnings { (view::notice(Tone::Warning, "Before you continue", warning)) }
        @if !plan.steps.is_empty() { (view::table(&["Event", "Step", "Effect"], &rows)) }
        @if ctx.params.has("to") { input type="hidden" name="digest" value=(plan.digest); }
    }
}
