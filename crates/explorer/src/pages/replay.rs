//! The preview and the receipt of a replay.

use api::{ReplayOutcome, ReplayReceipt, ReplayedCommand};
use maud::{Markup, html};

use crate::actions;
use crate::context::Context;
use crate::shell::CommandLine;
use crate::view::format::{clip, exact, label, plural};
use crate::view::{self, Tone};

pub(crate) const AFTER_RESTORE: &str = "backup replay";
pub(crate) const AFTER_FAILOVER: &str = "link replay";
/// Rows of each table. A replay sends only the requests that its preview has shown.
const ROWS_MAX: usize = 200;

/// A link to the preview of what a hub's last restore or recovery has rolled back, or of what a failover has lost.
pub(super) fn button(ctx: &Context<'_>, hub: &str, failover: &str, text: &str) -> Markup {
    actions::button_with(ctx, verb(failover), text, &[("hub", hub), ("number", failover), ("dry-run", "on")])
}

fn verb(failover: &str) -> &'static str {
    if failover.is_empty() { AFTER_RESTORE } else { AFTER_FAILOVER }
}

pub(super) async fn receipt(ctx: &Context<'_>, it: &ReplayReceipt) -> Markup {
    let (failover, is_preview) = (ctx.params.get("number"), ctx.params.has("dry-run"));
    let failed = Vec::from_iter(it.commands.iter().filter(|it| it.error.is_some()));
    let (pending, applied) = (with(it, ReplayOutcome::Pending), with(it, ReplayOutcome::Applied));
    // The receipt covers only the positions that were sent, so its link says whether the preview had more.
    let is_complete = it.complete && !ctx.params.has("partial");
    let (tone, title, state) = if is_preview {
        let title = format!("{} can be replayed", plural(pending.len() as u64, "request"));
        (Tone::Neutral, title, "Nothing was changed.")
    } else {
        let title = format!("{} replayed", plural(applied.len() as u64, "request"));
        (Tone::Good, title, if is_complete { "" } else { "Others are left. Of those that were sent:" })
    };
    let counts = format!(
        "{state} {} already in the hub, {} without effect, {} refused or unconfirmed.",
        with(it, ReplayOutcome::Present).len(),
        with(it, ReplayOutcome::Unchanged).len(),
        failed.len()
    );
    let freezes = ctx.api.call(api::show_hub(&it.hub)).await.map(|hub| hub.freezes).unwrap_or_default();
    let command = CommandLine::new(verb(failover)).argument(&it.hub);
    html! {
        (view::notice(if is_complete { tone } else { Tone::Warning }, &title, counts.trim_start()))
        (view::frozen(ctx, &freezes))
        (omissions(it))
        div.buttons {
            @if !is_preview { (button(ctx, &it.hub, failover, "Preview what is left")) }
            @else if !pending.is_empty() && freezes.is_empty() { (confirmation(it, failover, &pending)) }
            @if !failover.is_empty() {
                a.button href=(ctx.url("link-receipt", &[("id", &it.hub), ("number", failover)])) { "Failover " (failover) }
            }
        }
        (table("Refused or unconfirmed", &failed))
        (table("Not sent yet", &pending))
        (table("Replayed", &applied))
        (if failover.is_empty() { command } else { command.argument(failover) })
    }
}

fn with(receipt: &ReplayReceipt, outcome: ReplayOutcome) -> Vec<&ReplayedCommand> {
    receipt.commands.iter().filter(|it| it.outcome == outcome).collect()
}

/// Sends the requests that the preview shows.
fn confirmation(preview: &ReplayReceipt, failover: &str, pending: &[&ReplayedCommand]) -> Markup {
    let positions = Vec::from_iter(pending.iter().take(ROWS_MAX).map(|it| it.position.as_str()));
    let is_cut = positions.len() < pending.len();
    html! {
        form method="post" action="./action" {
            input type="hidden" name="verb" value=(verb(failover));
            input type="hidden" name="hub" value=(preview.hub);
            input type="hidden" name="number" value=(failover);
            input type="hidden" name="position" value=(positions.join("\n"));
            @if is_cut || !preview.complete { input type="hidden" name="partial" value="on"; }
            button.button.danger {
                "Replay " @if is_cut { "the first " } (plural(positions.len() as u64, "request"))
            }
        }
    }
}

/// What no replay of this window sends.
fn omissions(it: &ReplayReceipt) -> Markup {
    html! {
        @for gap in &it.unknown {
            (view::notice(Tone::Unknown, "The backup does not account for every request", &gap.problem))
            @if let Some(remedy) = &gap.remedy { (view::command(remedy)) }
        }
        @for branch in &it.left_out {
            (view::notice(Tone::Neutral, "An earlier restore or failover has discarded other requests", ""))
            (view::command(&branch.remedy))
        }
        @for warning in &it.warnings { (view::notice(Tone::Warning, "Check before you replay", warning)) }
        @if it.other_kinds > 0 {
            @let title = format!("{} of other kinds left out", plural(it.other_kinds, "request"));
            (view::notice(Tone::Neutral, &title, "To replay a termination or a purge, use the command with `--kind`."))
        }
        @if !it.unsupported.is_empty() {
            div.notice.warning {
                strong { (plural(it.unsupported.len() as u64, "request")) " cannot be replayed; send them again yourself" }
                ul { @for lost in it.unsupported.iter().take(ROWS_MAX) {
                    li { (exact(&lost.at)) " " (lost.kind) " " (clip(&lost.id, 100)) " " (clip(&lost.name, 100)) }
                } }
            }
        }
    }
}

fn table(title: &str, commands: &[&ReplayedCommand]) -> Markup {
    let rows = html! {
        @for it in commands.iter().take(ROWS_MAX) { tr {
            td.id { (it.id) }
            td data-label="Kind" { (label(it.kind.as_str())) }
            td.wraps data-label="Name" { (clip(&it.name, 100)) }
            td data-label="Time" { (exact(&it.at)) }
            td data-label="Position" { (it.position) }
            td.wraps { @if let Some(error) = &it.error { (view::prose(error)) } }
        } }
    };
    html! {
        @if !commands.is_empty() {
            (view::card(title, &html! {
                @if commands.len() > ROWS_MAX { p.muted { "These are the first " (ROWS_MAX) " of " (commands.len()) "." } }
                (view::table(&["ID", "Kind", "Name", "Time", "Position", "Error"], &rows))
            }))
        }
    }
}
