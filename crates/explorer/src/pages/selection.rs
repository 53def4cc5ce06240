//! An action on the instances that the user has ticked: a preview, then the result for each.

use api::BulkAction;
use futures_util::future::join_all;
use maud::{Markup, html};

use super::instances::PAGE_SIZE;
use crate::actions;
use crate::client::{Result, invalid};
use crate::context::Context;
use crate::params::Params;
use crate::shell::CommandLine;
use crate::view::format::{clip, label, plural};
use crate::view::{self, Page, Tone};

/// Each read holds an instance's payloads.
const CONCURRENT_READS: usize = 5;

pub(super) fn checkbox(instance: &api::Instance) -> Markup {
    let allowed = BulkAction::ALL.into_iter().filter(|action| super::instance::allows(instance, *action));
    let verbs = Vec::from_iter(allowed.map(BulkAction::as_str)).join(" ");
    html! {
        input type="checkbox" name="id" value=(instance.id) data-verbs=(verbs)
            aria-label={ "Select " (instance.id) };
    }
}

/// The buttons of the form that holds the checkboxes.
pub(super) fn toolbar(ctx: &Context<'_>) -> Markup {
    html! {
        div.selection {
            input type="hidden" name="hub" value=(ctx.hub);
            strong { "selected" }
            @for verb in BulkAction::ALL.map(BulkAction::as_str) {
                button.button name="verb" value=(verb) { (label(verb)) "…" }
            }
            button.quiet type="reset" { "Clear selection" }
        }
    }
}

fn requested(ctx: &Context<'_>) -> Result<(BulkAction, Vec<String>)> {
    let action = ctx.params.get("verb").parse().map_err(|error| invalid(format!("`verb`: {error}")))?;
    let mut ids = ctx.params.all("id");
    ids.sort();
    ids.dedup();
    if ids.is_empty() || ids.len() > PAGE_SIZE {
        return Err(invalid(format!("select 1 to {PAGE_SIZE} instances, or use a bulk action")));
    }
    Ok((action, ids))
}

/// Why the action leaves an instance out, if it does.
async fn obstacle(ctx: &Context<'_>, action: BulkAction, id: &str) -> Option<String> {
    match ctx.api.call(api::show_instance(&ctx.hub, id)).await {
        Err(problem) => Some(problem.detail),
        Ok(it) if !super::instance::allows(&it, action) => Some(format!("it is {}", it.status)),
        Ok(it) if action.is_for_roots() => {
            it.parent.map(|parent| format!("it is a sub-orchestration of {parent}"))
        }
        Ok(_) => None,
    }
}

pub(crate) async fn preview(ctx: &Context<'_>) -> Result<Page> {
    let (action, ids) = requested(ctx)?;
    let mut obstacles = Vec::new();
    for ids in ids.chunks(CONCURRENT_READS) {
        obstacles.extend(join_all(ids.iter().map(|id| obstacle(ctx, action, id))).await);
    }
    let affected = Vec::from_iter(ids.iter().zip(&obstacles).filter(|it| it.1.is_none()).map(|it| it.0));
    let (verb, name) = (format!("instance {action}"), label(action.as_str()));
    let (count, effect) = (plural(affected.len() as u64, "instance"), actions::effect(&verb)?);
    let rows = html! {
        @for (id, obstacle) in ids.iter().zip(&obstacles) {
            tr {
                td { (view::instance_link(ctx, id)) }
                @if let Some(why) = obstacle { td.muted { "Skipped: " (clip(why, 200)) } } @else { td { (name) } }
            }
        }
    };
    let body = html! {
        form.card.stack.narrow method="post" action="./selection" {
            h2 { "This affects " (count) " in " (ctx.hub) }
            p { (effect) @if action == BulkAction::Terminate { " Its sub-orchestrations end too." } }
            (view::table(&["Instance", "Effect"], &rows))
            (view::hidden(&ctx.params.with(&[("id", ""), ("key", &ctx.api.host.fresh_id())])))
            @for id in &affected { input type="hidden" name="id" value=(id); }
            div.buttons {
                @if !affected.is_empty() { button.button.danger { (name) " " (count) } }
                button.button.scripted type="button" data-back { "Back" }
            }
            @if !affected.is_empty() {
                (affected.iter().fold(CommandLine::new(&verb), |line, id| line.argument(id)).option("hub", &ctx.hub))
            }
        }
    };
    Ok(Page::fixed(&format!("{name} selected instances"), body))
}

pub(crate) async fn apply(ctx: &Context<'_>) -> Result<Page> {
    let (action, ids) = requested(ctx)?;
    let (verb, key) = (format!("instance {action}"), ctx.params.required("key")?);
    let forms = ids.iter().enumerate();
    let forms: Vec<Params> = forms
        .map(|(index, id)| Params::default().with(&[("id", id), ("key", &format!("{key}-{index}"))]))
        .collect();
    let results = join_all(forms.iter().map(|form| actions::apply(ctx, &verb, form))).await;
    let changed = results.iter().filter(|it| matches!(it, Ok(true))).count();
    let failed = results.iter().filter(|it| it.is_err()).count();
    let rows = html! {
        @for (id, result) in ids.iter().zip(&results) {
            tr {
                td { (view::instance_link(ctx, id)) }
                td { @match result {
                    Ok(true) => { (view::badge(Tone::Good, "Changed")) }
                    Ok(false) => { (view::badge(Tone::Neutral, "Unchanged")) }
                    Err(problem) => { (view::problem(problem)) }
                } }
            }
        }
    };
    let summary = format!("{} changed, {failed} failed", plural(changed as u64, "instance"));
    let body = html! {
        (view::notice(if failed == 0 { Tone::Good } else { Tone::Warning }, &summary, ""))
        section.card { (view::table(&["Instance", "Result"], &rows)) }
    };
    let status = results.iter().find_map(|it| it.as_ref().err()).map_or(200, |it| it.status);
    Ok(Page { status, ..Page::fixed(&format!("{} selected instances", label(action.as_str())), body) })
}
