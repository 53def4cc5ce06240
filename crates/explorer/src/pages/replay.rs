//! The preview and the receipt of a replay.

use api::{ReplayOutcome, ReplayReceipt, ReplayedCommand};
use maud::{Markup, html};

use crate::actions;
use crate::context::Context;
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

pub(super) fn receipt(ctx: &Context<'_>, it: &ReplayReceipt) -> Markup {
    let (failover, is_preview) = (ctx.params.get("number"), ctx.params.has("dry-run"));
    let with = |outcome| Vec::from_iter(it.commands.iter().filter(|it| it.outcome == outcome));
    let (pending, failed) =
        (with(ReplayOutcome::Pending), Vec::from_iter(it.commands.iter().filter(|it| it.error.is_some())));
    let (count, verb_phrase) = if is_preview {
        (pending.len(), "can be replayed")
    } else {
        (with(ReplayOutcome::Applied).len(), "replayed")
    };
    let tone = if !it.complete {
        Tone::Warning
    } else if is_preview {
        Tone::Neutral
    } else {
        Tone::Good
    };
    let counts = format!(
        "{}{} already in the hub, {} without effect, {} refused or unconfirmed.",
        if is_preview { "Nothing was changed. " } else { "" },
        with(ReplayOutcome::Present).len(),
        with(ReplayOutcome::Unchanged).len(),
        failed.len()
    );
    html! {
        (view::notice(tone, &format!("{} {verb_phrase}", plural(count as u64, "request")), &counts))
        (omissions(it))
        (table("Refused or unconfirmed", &failed))
        (table("Not sent yet", &pending))
        (table("Replayed", &with(ReplayOutcome::Applied)))
        @if !is_preview {
            div.buttons { (button(ctx, &it.hub, failover, "Preview what is left")) }
        } @else if !pending.is_empty() {
            @let positions = Vec::from_iter(pending.iter().take(ROWS_MAX).map(|it| it.position.as_str()));
            form.buttons method="post" action="./action" {
                input type="hidden" name="verb" value=(verb(failover));
                input type="hidden" name="hub" value=(it.hub);
                input type="hidden" name="number" value=(failover);
                input type="hidden" name="position" value=(positions.join("\n"));
                button.button.danger { "Replay " (plural(positions.len() as u64, "request")) }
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
                (view::table(&["ID", "Kind", "Name", "Time", "Position", "Error"], &rows))
                @if commands.len() > ROWS_MAX { p.muted { "These are the first " (ROWS_MAX) " of " (commands.len()) "." } }
            }))
        }
    }
}
