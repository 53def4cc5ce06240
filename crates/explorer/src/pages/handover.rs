//! A planned handover: preflight, progress and receipt.

use std::time::Duration;

use api::{LeaseMoved, MoveMode, NewLeaseMove};
use maud::{Markup, html};

use super::sites;
use super::topology::{self, Topology};
use crate::actions;
use crate::client::{Result, not_found};
use crate::context::Context;
use crate::routes::Reply;
use crate::shell::CommandLine;
use crate::view::format::{millis, relative, sentence};
use crate::view::{self, Page, Refresh, Tone, fact};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

fn request(ctx: &Context<'_>, mode: MoveMode) -> api::Request<LeaseMoved> {
    let [to, app, from] = ["to", "app", "from"].map(|name| ctx.params.optional(name));
    let by = "explorer".to_owned();
    api::move_lease(&ctx.hub, &NewLeaseMove { to, app, from, by, mode, ..NewLeaseMove::default() })
}

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    if ctx.params.has("after") {
        return progress(ctx, ctx.params.number("after")?).await;
    }
    let (mut result, mut refresh) = (Markup::default(), Refresh::Never);
    if ctx.params.has("to") || ctx.params.has("app") {
        let plan = ctx.api.call(request(ctx, MoveMode::DryRun)).await;
        // Blockers such as lag often clear on their own.
        if !plan.as_ref().is_ok_and(|plan| plan.allowed) {
            refresh = Refresh::Live;
        }
        result = plan.map_or_else(|problem| view::problem(&problem), |plan| preflight(ctx, &plan));
    }
    let body = html! {
        form.card.narrow action="./handover" {
            input type="hidden" name="hub" value=(ctx.hub);
            div.fields {
                label { "To site" input name="to" value=(ctx.params.get("to")) placeholder="Unchanged"; }
                label { "To app" input name="app" value=(ctx.params.get("app")) placeholder="Unchanged"; }
                button.button { "Run preflight" }
            }
        }
        (result)
    };
    Ok(Page { refresh, ..Page::fixed(&format!("Hand over {}", ctx.hub), body) })
}

fn preflight(ctx: &Context<'_>, plan: &LeaseMoved) -> Markup {
    let target = sites::party(&plan.to, &plan.app);
    html! {
        form.card.stack.narrow method="post" action="./handover" {
            h2 { (sites::party(&plan.from, &plan.lease.app)) " → " (target) }
            @if plan.allowed {
                (view::notice(Tone::Good, "Preflight passed", "No acknowledged write is lost in a handover."))
            }
            @for blocker in &plan.blockers { (view::notice(Tone::Bad, "Blocked", blocker)) }
            @for note in &plan.notes { p { (view::prose(&sentence(note))) } }
            @if let Some(it) = &plan.preflight {
                dl.facts {
                    (fact("Largest lag", &topology::lag(Some(it.entries_behind))))
                    (fact("Workers", &if it.has_workers { "Connected" } else { "None" }))
                    (fact("Running activities", &it.activities))
                    @if let Some(pause) = it.pause_ms { (fact("Previous downtime", &millis(pause))) }
                }
            }
            // With `from`, the API refuses the move if the owner has changed since this preflight.
            (view::hidden(&ctx.params.with(&[("from", &plan.from)])))
            @if plan.allowed { div.buttons { button.button.accent { "Hand over to " (target) } } }
            (CommandLine::new("lease handover").argument(&ctx.hub)
                .option("to", ctx.params.get("to")).option("app", ctx.params.get("app")))
        }
    }
}

/// Redirects to the progress page as soon as the catalog has the move, which then continues on its own.
pub(crate) async fn start(ctx: &Context<'_>) -> Result<Reply> {
    let before = ctx.api.call(api::show_lease(&ctx.hub)).await?;
    let started = async {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let lease = ctx.api.call(api::show_lease(&ctx.hub)).await;
            if before.moving.is_none() && lease.is_ok_and(|it| it.moving.is_some()) {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        moved = ctx.api.call(request(ctx, MoveMode::Checked)) => drop(moved?),
        () = started => {}
    }
    Ok(Reply::Redirect(ctx.url("handover", &[("after", &before.epoch.to_string())])))
}

/// Shows the first move after `epoch`.
async fn progress(ctx: &Context<'_>, epoch: u64) -> Result<Page> {
    let title = format!("Hand over {}", ctx.hub);
    // In this order, a move that ends between the reads is not missed.
    let lease = ctx.api.call(api::show_lease(&ctx.hub)).await?;
    let receipts = ctx.api.call(api::list_lease_changes(&ctx.hub)).await?.changes;
    if let Some(receipt) = receipts.into_iter().find(|it| it.epoch > epoch) {
        let (tone, outcome) = match receipt.cause.as_str() {
            "given_up" | "expired" => (Tone::Bad, "The move was rolled back"),
            _ => (Tone::Good, "The move is complete"),
        };
        let body = html! {
            (view::notice(tone, outcome, &format!("{} in {}", sites::route(&receipt), millis(receipt.took_ms))))
            (view::card("Receipt", &sites::receipt_table(ctx, &[receipt])))
        };
        return Ok(Page::fixed(&title, body));
    }
    let moving =
        lease.moving.ok_or_else(|| not_found(format!("the lease has not moved since epoch {epoch}")))?;
    let topology = Topology::of_hub(ctx).await;
    let body = html! {
        section.card.stack.narrow {
            h2 { "Moving to " (sites::party(&moving.to, &moving.app)) " with epoch " (moving.epoch) }
            @if let Ok(topology) = &topology {
                @let site = topology.nodes.iter().filter(|it| it.site.as_deref().unwrap_or_default() == moving.to);
                @let replicas = site.flat_map(|it| topology.replicas_on(it.id));
                @let led = replicas.filter(|it| it.1.leader == Some(it.2.node)).count();
                @let total = topology.hubs.first().map_or(0, |hub| hub.partitions.len());
                label {
                    (led) " of " (total) " partition leaders are at the target site"
                    progress value=(led) max=(total) {}
                }
            }
            p {
                "Started " (relative(&moving.began_at, ctx.now)) "."
                @if let Some(at) = &moving.expires_at {
                    " Unless it completes, it is rolled back " (relative(at, ctx.now)) "."
                }
            }
        }
    };
    Ok(Page { buttons: actions::button(ctx, "lease abort", ""), ..Page::progress(&title, body) })
}
