//! Backup tasks and restores: preview, confirmation, progress and receipt.

use api::{
    BackupProgress, Differences, PlannedRestore, ProblemBody, RepeatedWork, RestorePlan, RestoreState,
};
use maud::{Markup, html};

use super::{purges, replay};
use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::params::url;
use crate::routes::Reply;
use crate::shell::CommandLine;
use crate::view::format::{bytes, exact, millis, number, sentence};
use crate::view::{self, Page, Tone, fact};

/// The refusal of a plan whose hub has changed since its preview.
const PLAN_OUTDATED: &str = "OL-6240";
const COUNT_COLUMNS: [&str; 5] = ["Kind", "Unchanged", "Rolled back", "Left out", "Brought back"];

pub(super) fn badge(state: RestoreState) -> Markup {
    match state {
        RestoreState::Staging => view::badge(Tone::Active, "Restoring"),
        RestoreState::Done => view::badge(Tone::Good, "Restored"),
        RestoreState::Aborting => view::badge(Tone::Warning, "Aborting"),
        RestoreState::Failed => view::badge(Tone::Bad, "Failed"),
        RestoreState::Unknown => view::unknown(),
    }
}

fn progress(it: &BackupProgress) -> Markup {
    html! {
        label {
            (bytes(it.bytes)) " of " (bytes(it.total_bytes)) " read"
            @if let Some(seconds) = it.eta_seconds {
                ", about " (millis(seconds.saturating_mul(1_000))) " left"
            }
            progress value=[(it.total_bytes > 0).then_some(it.bytes)] max=(it.total_bytes) {}
        }
    }
}

/// The progress or result of a task. `refusal` is why its plan could not be started.
pub(crate) async fn task(ctx: &Context<'_>, refusal: Option<&ProblemBody>) -> Result<Page> {
    let task = ctx.api.call(api::show_backup_task(ctx.params.required("id")?)).await?;
    let Some(result) = task.result else {
        let body = html! {
            section.card.narrow { (progress(&task.progress)) p.muted { "Closing this page cancels the task." } }
        };
        return Ok(Page::progress("Backup task", body));
    };
    let body = html! {
        @if let Some(refusal) = refusal { (view::problem(refusal)) }
        @if let Some(plan) = &result.plan {
            @if refusal.is_some_and(|it| it.code == PLAN_OUTDATED) {
                @for it in &plan.hubs {
                    @let again = [("verb", "hub restore"), ("hub", it.hub.as_str())];
                    a.button href=(url("action", &again)) { "Preview again" }
                }
            } @else {
                (confirmation(ctx, plan))
            }
        }
        @if let Some(it) = &result.instance { (purges::one(ctx, it)) }
        @if let Some(it) = &result.purged { (purges::many(ctx, it)) }
        @if let Some(it) = &result.replay { (replay::receipt(ctx, it).await) }
        @if let Some(point) = &result.point {
            @let verified = point.instances.map(|count| format!("Instances verified: {}", number(count)));
            (view::notice(
                Tone::Good,
                &format!("{} is restorable to {}", point.hub, point.at),
                &verified.unwrap_or_default(),
            ))
        }
    };
    let title = if result.plan.is_some() {
        "Restore preview"
    } else if result.replay.is_some() {
        "Replay"
    } else if result.instance.is_some() || result.purged.is_some() {
        "Undo of a purge"
    } else {
        "Backup task"
    };
    Ok(Page { status: refusal.map_or(200, |it| it.status), ..Page::fixed(title, body) })
}

fn confirmation(ctx: &Context<'_>, plan: &RestorePlan) -> Markup {
    html! {
        @for hub in &plan.hubs { (preview(hub)) }
        @if !plan.warnings.is_empty() {
            div.notice.warning {
                strong { "Before you restore" }
                ul { @for warning in &plan.warnings { li { (view::prose(&sentence(warning))) } } }
            }
        }
        form.card.stack method="post" action="./task" {
            (view::hidden(&ctx.params))
            @for it in &plan.hubs {
                @if it.replaces {
                    label.check { input type="checkbox" required; "Replace the live task hub " (it.hub) }
                }
                (CommandLine::new("hub restore").argument(&it.point.hub).option("at", &it.point.at)
                    .option("as", if it.replaces { "" } else { &it.hub }).flag("replace", it.replaces))
            }
            div.buttons {
                button.button.danger { "Start restore" } a.button href=(ctx.url("backups", &[])) { "Cancel" }
            }
        }
    }
}

fn preview(plan: &PlannedRestore) -> Markup {
    html! {
        section.card {
            h2 { (plan.point.hub) " at " (exact(&plan.point.at)) " → " (plan.hub) }
            p { "The restored hub starts frozen, so you can inspect it before any work runs." }
            @if let Some(preview) = &plan.preview {
                @for gap in &preview.incomplete { (view::notice(Tone::Unknown, "Not examined", gap)) }
                (view::table(&COUNT_COLUMNS, &html! {
                    (counts("Instances", preview.instances.as_ref()))
                    (counts("Entities", preview.entities.as_ref()))
                    @if preview.collections.is_some() { (counts("Collections", preview.collections.as_ref())) }
                }))
                details {
                    summary { "Examples of differences" }
                    (view::table(&["ID", "At the restore point", "Now"], &html! {
                        @for it in preview.instances.iter().chain(&preview.entities).chain(&preview.collections)
                            .flat_map(|it| &it.samples) {
                            tr {
                                td.id { (it.id) }
                                td data-label="At the restore point" { (it.before.as_deref().unwrap_or("Absent")) }
                                td data-label="Now" { (it.after.as_deref().unwrap_or("Absent")) }
                            }
                        }
                    }))
                }
            }
        }
        @if let Some(preview) = &plan.preview {
            div.columns {
                (repeated("Activities that may run again", &preview.activities))
                (repeated("Timers that fire at once", &preview.timers))
            }
        }
    }
}

fn counts(name: &str, differences: Option<&Differences>) -> Markup {
    let counts =
        differences.map_or([None; 4], |it| [it.unchanged, it.changed, it.added, it.removed].map(Some));
    html! {
        tr {
            td { (name) }
            @for (column, count) in COUNT_COLUMNS[1..].iter().zip(counts) {
                td data-label=(column) { (view::count(count)) }
            }
        }
    }
}

fn repeated(title: &str, work: &RepeatedWork) -> Markup {
    html! {
        div.stat {
            span { (title) }
            strong { (number(work.count)) }
            @if !work.samples.is_empty() {
                details {
                    summary { "Examples" }
                    @for it in &work.samples { p { code { (it.instance) } " " (it.detail) } }
                }
            }
        }
    }
}

pub(crate) async fn start(ctx: &Context<'_>) -> Result<Reply> {
    let plan = api::StartRestores { plan: ctx.params.required("id")?.to_owned(), discard_later_writes: None };
    match ctx.api.call(api::start_restores(&plan)).await {
        Ok(started) => Ok(Reply::Redirect(match &started.restores[..] {
            [restore] => ctx.url("restore", &[("id", &restore.id.to_string())]),
            _ => ctx.url("backups", &[]),
        })),
        // The form stays, because the same plan must be submitted again after a two-person approval.
        Err(problem) => task(ctx, Some(&problem)).await.map(Reply::Page).or(Err(problem)),
    }
}

pub(crate) async fn job(ctx: &Context<'_>) -> Result<Page> {
    let it = ctx.api.call(api::show_restore(ctx.params.number("id")?)).await?;
    let is_running = matches!(it.state, RestoreState::Staging | RestoreState::Aborting);
    let hub =
        if it.state == RestoreState::Done { ctx.api.call(api::show_hub(&it.hub)).await.ok() } else { None };
    let hub = hub.filter(|hub| hub.state == api::HubState::Active);
    let is_frozen = hub.as_ref().is_some_and(|hub| !hub.freezes.is_empty());
    let body = html! {
        @if let Some(error) = &it.error { (view::warning(Tone::Bad, error)) }
        @if let Some(loss) = &it.unarchived { (view::warning(Tone::Warning, loss)) }
        @if it.state == RestoreState::Done {
            (view::notice(
                Tone::Good,
                &format!("Task hub {} is restored", it.hub),
                if is_frozen { "It stays frozen until it is thawed." } else { "" },
            ))
        }
        @if is_frozen && it.replaced.is_some() {
            p { "Once it is thawed, a recovery-admin can replay the client requests that the restore rolled back." }
        }
        section.card {
            @if is_running { (progress(&it.progress)) }
            dl.facts {
                (fact("Task hub", &it.hub))
                (fact("Restore point", &exact(&it.at)))
                (fact("Started", &exact(&it.started_at)))
                (fact("By", &it.by))
                (fact("Lineage", &it.lineage))
                (fact("Source", &it.url))
                @if let Some(name) = &it.replaced { (fact("Previous hub kept as", name)) }
            }
        }
    };
    let buttons = html! {
        @if it.state == RestoreState::Staging { (actions::button(ctx, "backup cancel", &it.id.to_string())) }
        @if hub.is_some() { a.button href=(url("instances", &[("hub", &it.hub)])) { "Inspect instances" } }
        @if is_frozen { (actions::button_with(ctx, "hub thaw", "", &[("hub", &it.hub)])) }
        @if hub.is_some() && it.replaced.is_some() { (replay::button(ctx, &it.hub, "", "")) }
    };
    let title = format!("Restore {}", it.id);
    let page = if is_running { Page::progress(&title, body) } else { Page::live(&title, body) };
    Ok(Page { badge: badge(it.state), buttons, ..page })
}
