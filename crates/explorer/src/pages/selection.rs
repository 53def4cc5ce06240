//! An action on the instances that the user has ticked: a preview, then the result for each.

use api::BulkAction;
use futures_util::future::join_all;
use maud::{Markup, html};

use super::instances::PAGE_SIZE;
use crate::actions;
use crate::client::{Result, invalid, problem};
use crate::context::Context;
use crate::params::Params;
use crate::shell::CommandLine;
use crate::view::format::{clip, label, plural};
use crate::view::{self, Page, Tone};

/// Each read holds an instance's payloads.
const CONCURRENT_READS: usize = 5;
/// The form field with a previewed execution and its instance.
const EXECUTION: &str = "execution";

pub(super) fn is_allowed(ctx: &Context<'_>, action: BulkAction) -> bool {
    actions::is_allowed(ctx, &format!("instance {action}"))
}

/// The actions that the user's roles allow.
pub(super) fn verbs(ctx: &Context<'_>) -> Vec<&'static str> {
    BulkAction::ALL.into_iter().filter(|it| is_allowed(ctx, *it)).map(BulkAction::as_str).collect()
}

pub(super) fn checkbox(instance: &api::Instance, is_read_only: bool) -> Markup {
    let allowed = BulkAction::ALL.into_iter().filter(|action| super::instance::allows(instance, *action));
    let verbs = Vec::from_iter(allowed.map(BulkAction::as_str)).join(" ");
    html! {
        input type="checkbox" name="id" value=(instance.id) data-verbs=(verbs) disabled[is_read_only]
            aria-label={ "Select " (instance.id) };
    }
}

/// The buttons of the form that holds the checkboxes.
pub(super) fn toolbar(ctx: &Context<'_>) -> Markup {
    html! {
        div.selection {
            input type="hidden" name="hub" value=(ctx.hub);
            strong { "selected" }
            @for verb in verbs(ctx) {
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

/// The instance's execution, or why the action leaves it out.
async fn examine(ctx: &Context<'_>, action: BulkAction, id: &str) -> std::result::Result<String, String> {
    let it = ctx.api.call(api::show_instance(&ctx.hub, id)).await.map_err(|problem| problem.detail)?;
    if !super::instance::allows(&it, action) {
        return Err(format!("it is {}", it.status));
    }
    match it.parent.filter(|_| action.is_for_roots()) {
        Some(parent) => Err(format!("it is a sub-orchestration of {parent}")),
        None => Ok(it.execution),
    }
}

async fn examine_all(
    ctx: &Context<'_>,
    action: BulkAction,
    ids: &[String],
) -> Vec<std::result::Result<String, String>> {
    let mut found = Vec::new();
    for ids in ids.chunks(CONCURRENT_READS) {
        found.extend(join_all(ids.iter().map(|id| examine(ctx, action, id))).await);
    }
    found
}

/// Refuses to discard the history of an execution that the preview did not show.
async fn check_previewed(ctx: &Context<'_>, action: BulkAction, ids: &[String]) -> Result<()> {
    if !matches!(action, BulkAction::Purge | BulkAction::Restart) {
        return Ok(());
    }
    let previewed = ctx.params.all(EXECUTION);
    for (id, found) in ids.iter().zip(examine_all(ctx, action, ids).await) {
        if found.is_ok_and(|execution| !previewed.contains(&format!("{execution} {id}"))) {
            let detail = format!("instance {id:?} was started again since the preview");
            let next = "Nothing was changed. Select the instances again.";
            return Err(problem(409, "Instance has changed since the preview", detail, next));
        }
    }
    Ok(())
}

pub(crate) async fn preview(ctx: &Context<'_>) -> Result<Page> {
    let (action, ids) = requested(ctx)?;
    let examined = examine_all(ctx, action, &ids).await;
    let affected =
        Vec::from_iter(ids.iter().zip(&examined).filter_map(|(id, it)| Some((id, it.as_ref().ok()?))));
    let (verb, name) = (format!("instance {action}"), label(action.as_str()));
    let (count, effect) = (plural(affected.len() as u64, "instance"), actions::effect(&verb)?);
    let rows = html! {
        @for (id, found) in ids.iter().zip(&examined) {
            tr {
                td { (view::instance_link(ctx, id)) }
                @if let Err(why) = found { td.muted { "Skipped: " (clip(why, 200)) } } @else { td { (name) } }
            }
        }
    };
    let body = html! {
        form.card.stack.narrow method="post" action="./selection" {
            h2 { "This affects " (count) " in " (ctx.hub) }
            p { (effect) @if action == BulkAction::Terminate { " Its sub-orchestrations end too." } }
            (view::table(&["Instance", "Effect"], &rows))
            (view::hidden(&ctx.params.with(&[("id", ""), ("key", &ctx.api.host.fresh_id())])))
            @for (id, execution) in &affected {
                input type="hidden" name="id" value=(id);
                input type="hidden" name=(EXECUTION) value={ (execution) " " (id) };
            }
            div.buttons {
                @if !affected.is_empty() { button.button.danger { (name) " " (count) } }
                button.button.scripted type="button" data-back { "Back" }
            }
            @if !affected.is_empty() {
                (affected.iter().fold(CommandLine::new(&verb), |line, it| line.argument(it.0)).option("hub", &ctx.hub))
            }
        }
    };
    Ok(Page::fixed(&format!("{name} selected instances"), body))
}

pub(crate) async fn apply(ctx: &Context<'_>) -> Result<Page> {
    let (action, ids) = requested(ctx)?;
    let (verb, key) = (format!("instance {action}"), ctx.params.required("key")?);
    check_previewed(ctx, action, &ids).await?;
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
