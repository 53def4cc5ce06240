//! The request of the rewind form, and its preview.

use api::{Done, RewindPlan, RewindQuery};
use maud::{Markup, html};

use crate::client::Result;
use crate::context::Context;
use crate::params::Params;
use crate::view::format::{clip, label};
use crate::view::{self, Tone};

pub(super) const VERB: &str = "instance rewind";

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

/// A reset needs its preview. A plain rewind also works while older nodes cannot provide one.
pub(super) async fn preview(ctx: &Context<'_>) -> Result<Markup> {
    match ctx.api.call(request(&ctx.hub, &ctx.params, Some(true))?).await {
        Ok(preview) => Ok(render(ctx, &preview.plan.unwrap_or_default())),
        Err(problem) if ctx.params.has("to") => Err(problem),
        Err(problem) => Ok(view::problem(&problem)),
    }
}

fn render(ctx: &Context<'_>, plan: &RewindPlan) -> Markup {
    let rows = html! {
        @for step in &plan.steps {
            tr {
                td { (step.event) }
                td {
                    (label(&step.kind)) " " strong { (clip(&step.name, 60)) }
                    @if let Some(target) = &step.target { " " (view::instance_link(ctx, target)) }
                }
                td { (label(&step.effect)) }
            }
        }
    };
    html! {
        @for warning in &plan.warnings { (view::notice(Tone::Warning, "Before you continue", warning)) }
        @if !plan.steps.is_empty() { (view::table(&["Event", "Step", "Effect"], &rows)) }
        @if ctx.params.has("to") { input type="hidden" name="digest" value=(plan.digest); }
    }
}
