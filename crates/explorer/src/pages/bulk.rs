//! Bulk actions: a preview, then batches. Each response holds the form that runs the next batch, with the previewed
//! instances that remain.

use api::{BulkAction, BulkRequest, BulkResult, BulkTarget};
use maud::{Markup, html};

use super::{failures, filters};
use crate::client::{Result, invalid};
use crate::context::Context;
use crate::params::url;
use crate::view::format::{clip, label, number, plural};
use crate::view::{self, Page, Tone};

const PREVIEW_MS_MAX: i64 = 20_000;
const BATCH_SIZE: usize = 500;
/// The form field of a previewed instance.
const TARGET: &str = "match";
/// The share of a form that those fields may take.
const TARGETS_BYTES_MAX: usize = crate::FORM_BYTES_MAX / 4 * 3;

fn encode(target: &BulkTarget) -> String {
    format!("{} {}", target.execution, target.id)
}

fn decode(field: &str) -> Option<BulkTarget> {
    let (execution, id) = field.split_once(' ')?;
    Some(BulkTarget { id: id.to_owned(), execution: execution.to_owned() })
}

fn hidden(targets: &[BulkTarget]) -> Markup {
    html! { @for target in targets { input type="hidden" name=(TARGET) value=(encode(target)); } }
}

fn request(ctx: &Context<'_>, dry_run: bool) -> Result<BulkRequest> {
    let action = ctx.params.get("verb").parse().map_err(|error| invalid(format!("`verb`: {error}")))?;
    Ok(BulkRequest { action, dry_run, ..BulkRequest::default() })
}

fn scope(action: BulkAction) -> &'static str {
    match action {
        BulkAction::Suspend => "Suspends the matching instances that are pending or running.",
        BulkAction::Resume => {
            "Resumes the matching instances that are suspended or stuck, and retries held ones."
        }
        BulkAction::Terminate => "Ends the unfinished matches and all of their sub-orchestrations.",
        BulkAction::Rewind => {
            "Runs the failed steps of the failed root matches again, with those of their sub-orchestrations."
        }
        BulkAction::Restart => {
            "Deletes the histories of the finished root matches, ends their sub-orchestrations and runs every step again."
        }
        BulkAction::Purge => {
            "Deletes the finished matches, except sub-orchestrations whose ancestors stay. Only a backup can bring them back."
        }
    }
}

pub(crate) async fn preview(ctx: &Context<'_>) -> Result<Page> {
    let (request, params) = (request(ctx, true)?, ctx.params.with(&[("cursor", "")]));
    let (mut query, cause) = (filters::query(&params), failures::selected(ctx).await);
    let (mut targets, mut bytes, mut scan) = (Vec::new(), 0, None);
    let (cutoff, is_partial) = loop {
        let mut part = ctx.api.call(api::act_on_instances(&ctx.hub, &query, &request)).await?;
        for target in std::mem::take(&mut part.instances) {
            bytes += url("", &[(TARGET, &encode(&target))]).len();
            targets.extend((bytes <= TARGETS_BYTES_MAX).then_some(target));
        }
        api::Scan::add(&mut scan, part.scan);
        let is_full = bytes > TARGETS_BYTES_MAX;
        if is_full || part.next.is_none() || ctx.elapsed_ms() > PREVIEW_MS_MAX {
            break (part.created_before, is_full || part.next.is_some());
        }
        query.cursor = part.next;
    };
    let total = targets.len() as u64;
    let params = params.with(&[
        ("created_before", &cutoff),
        ("total", &total.to_string()),
        ("partial", if is_partial { "true" } else { "" }),
        (TARGET, ""),
    ]);
    let (verb, count) = (request.action.as_str(), plural(total, "instance"));
    let body = html! {
        form.card.stack.narrow method="post" action="./bulk" {
            h2 { "This affects " (count) " in " (ctx.hub) }
            p { (scope(request.action)) " Instances that begin to match from now on are left out." }
            @if is_partial {
                (view::notice(Tone::Warning, "More instances may match", "Repeat the action for the rest, or run the command below."))
            }
            (cause)
            (filters::unevaluated(scan.as_ref()))
            @if !filters::is_narrowed(&ctx.params) && !ctx.params.has("status") {
                (view::notice(Tone::Warning, "No filter is set", "The action applies to the whole task hub."))
            }
            (view::hidden(&params))
            (hidden(&targets))
            div.buttons {
                @if total > 0 { button.button.danger { (label(verb)) " " (count) } }
                a.button href=(ctx.url_with("instances", &[("verb", "")])) { "Back to the matches" }
            }
            (filters::command(verb, &params))
        }
    };
    Ok(Page::fixed(&format!("Bulk {verb}"), body))
}

pub(crate) async fn apply(ctx: &Context<'_>) -> Result<Page> {
    let (request, total) = (request(ctx, false)?, ctx.params.number::<u64>("total")?);
    let targets: Option<Vec<_>> = ctx.params.all(TARGET).iter().map(|field| decode(field)).collect();
    let targets = targets.ok_or_else(|| invalid(format!("`{TARGET}` does not come from a preview")))?;
    let (first, rest) = targets.split_at(targets.len().min(BATCH_SIZE));
    let request = BulkRequest { instances: Some(first.to_vec()), more: Some(!rest.is_empty()), ..request };
    let query = filters::query(&ctx.params);
    let (batch, error) = match ctx.api.call(api::act_on_instances(&ctx.hub, &query, &request)).await {
        Ok(batch) => (batch, None),
        Err(problem) => {
            (BulkResult { next: Some(query.cursor.unwrap_or_default()), ..Default::default() }, Some(problem))
        }
    };
    let add = |name: &str, count: u64| ctx.params.number(name).unwrap_or(0_u64).saturating_add(count);
    let (changed, failed) = (add("changed", batch.changed), add("failed", batch.failures.len() as u64));
    let summary = format!("{} changed, {} failed", plural(changed, "instance"), number(failed));
    let failures = html! {
        @for it in &batch.failures {
            tr {
                td { (view::instance_link(ctx, &it.id)) }
                td { (clip(&it.detail, 300)) " " (view::code(&it.code)) }
            }
        }
    };
    let body = html! {
        @if let Some(problem) = &error { (view::problem(problem)) }
        @if let Some(cursor) = &batch.next {
            // The script continues on its own only while nothing needs the user's attention.
            form.card.stack.narrow method="post" action="./bulk"
                data-continue[error.is_none() && batch.failures.is_empty()] {
                label { (summary) progress value=(changed.saturating_add(failed)) max=(total) {} }
                (view::hidden(&ctx.params.with(&[
                    ("cursor", cursor), ("changed", &changed.to_string()), ("failed", &failed.to_string()),
                    (TARGET, ""),
                ])))
                (hidden(if error.is_some() { &targets } else { rest }))
                div.buttons {
                    button.button.danger { "Continue" } a.button href=(ctx.url("instances", &[])) { "Stop" }
                }
            }
        } @else {
            (view::notice(if failed == 0 { Tone::Good } else { Tone::Warning }, "Finished", &summary))
            @if ctx.params.has("partial") {
                @let done = [TARGET, "cursor", "changed", "failed"].map(|name| (name, ""));
                a.button href=(ctx.params.with(&done).url("bulk")) { "Preview the remaining matches" }
            }
        }
        @if !batch.failures.is_empty() {
            (view::card("Failures in this batch", &view::table(&["Instance", "Cause"], &failures)))
        }
    };
    Ok(Page {
        status: error.map_or(200, |it| it.status),
        ..Page::fixed(&format!("Bulk {}", request.action), body)
    })
}
