//! Recent purges, and the results of undoing them.

use api::{InstanceRestore, PurgeListQuery, PurgedRestore};
use futures_util::future::join_all;
use maud::{Markup, html};

use super::backups;
use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::shell::CommandLine;
use crate::view::format::{exact, plural};
use crate::view::{self, Page, Tone, fact};

pub(super) const UNDO: &str = "instance restore --purged-since";
/// Each row costs a read of its instance.
const ROWS_MAX: u16 = 20;

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let query = PurgeListQuery { id: ctx.params.typed("id"), limit: Some(ROWS_MAX) };
    let (list, backup) = tokio::join!(
        ctx.api.call(api::list_purges(&ctx.hub, &query)),
        ctx.api.call(api::hub_backup_status(&ctx.hub))
    );
    let purges = list?.purges;
    let lacks_backup = backups::of_hub(backup.as_ref().ok(), &ctx.hub).is_some_and(|it| it.url.is_none());
    let present = join_all(purges.iter().map(|it| exists(ctx, &it.id))).await;
    let rows = html! {
        @for (it, is_present) in purges.iter().zip(present) { tr {
            td.id { (it.id) @if it.with_children { " " span.tag { "with sub-orchestrations" } } }
            td data-label="Purged" { (exact(&it.at)) }
            td data-label="By" { (it.by) }
            td {
                @if is_present { p { "Exists again: " (view::instance_link(ctx, &it.id)) } }
                @else if !lacks_backup { (actions::button(ctx, "instance restore", &it.id)) }
            }
        } }
    };
    let body = html! {
        @if lacks_backup {
            div.notice.warning {
                strong { "This task hub has no backup" }
                p { "Earlier purges cannot be undone, even if you enable one. " (actions::button(ctx, "backup enable", "")) }
            }
        }
        (view::search(ctx, "purges", "id", "Whole ID"))
        section.card {
            @if purges.is_empty() { (view::empty("No purges found", "")) }
            @else { (view::table(&["ID", "Purged", "By", "Undo"], &rows)) }
            p.muted {
                "These are the last " (ROWS_MAX) " purges by ID. Purges by filter are in the audit log. "
                "A recovery-admin can undo both."
            }
        }
        (CommandLine::new("instance purges").option("hub", &ctx.hub))
    };
    let preview = [("since", "1h ago"), ("dry-run", "on")];
    let buttons = html! {
        @if !lacks_backup { (actions::button_with(ctx, UNDO, "", &preview)) }
    };
    Ok(Page { buttons, ..Page::fixed("Purges", body) })
}

async fn exists(ctx: &Context<'_>, id: &str) -> bool {
    if view::is_entity(id) {
        ctx.read(api::show_entity(&ctx.hub, id)).await.is_ok_and(|it| it.state.is_some())
    } else {
        ctx.read(api::show_instance(&ctx.hub, id)).await.is_ok()
    }
}

fn previewed() -> Markup {
    view::notice(Tone::Neutral, "This is a preview", "Nothing was changed.")
}

pub(super) fn one(ctx: &Context<'_>, it: &InstanceRestore) -> Markup {
    html! {
        @if it.restored { (view::notice(Tone::Good, &format!("{} is restored", it.id), "")) } @else { (previewed()) }
        @if it.status.is_some_and(|it| !it.is_final()) {
            (view::notice(Tone::Warning, "It comes back suspended", "Resuming it repeats all work after the restore point."))
        }
        @for warning in &it.warnings { (view::notice(Tone::Warning, "Check the restored state", warning)) }
        section.card { dl.facts {
            (fact("ID", &if it.restored { view::instance_link(ctx, &it.id) } else { html! { (it.id) } }))
            (fact("Restore point", &exact(&it.at)))
            @if let Some(status) = it.status { (fact("Status", &view::status(status))) }
            @if !it.children.is_empty() { (fact("Sub-orchestrations, not restored", &it.children.join(", "))) }
        } }
        @if !it.restored { div.buttons { (actions::button(ctx, "instance restore", &it.id)) } }
    }
}

pub(super) fn many(ctx: &Context<'_>, it: &PurgedRestore) -> Markup {
    let is_preview = ctx.params.has("dry-run");
    let tone = if it.failed == 0 && it.unknown.is_empty() { Tone::Good } else { Tone::Warning };
    let outcome = if is_preview { "can be restored" } else { "restored" };
    let counts = format!(
        "{} purged from {} to {}: {} already present, {} failed.",
        it.purged,
        exact(&it.since),
        exact(&it.until),
        it.present,
        it.failed
    );
    // The resolved times, because `1h ago` would select other purges by now.
    let previewed_set = [
        ("since", it.since.as_str()),
        ("purged-until", it.until.as_str()),
        ("prefix", ctx.params.get("prefix")),
    ];
    html! {
        @if is_preview { (previewed()) }
        (view::notice(tone, &format!("{} {outcome}", plural(it.restored, "instance")), &counts))
        @for gap in &it.unknown { (view::notice(Tone::Unknown, "Not examined", &gap.problem)) }
        @for failure in &it.failures {
            (view::notice(Tone::Bad, "Cannot be restored", &failure.problem))
            @if let Some(remedy) = &failure.remedy { (view::command(remedy)) }
        }
        @if is_preview && it.restored > 0 { div.buttons { (actions::button_with(ctx, UNDO, "", &previewed_set)) } }
    }
}
