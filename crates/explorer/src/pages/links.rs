//! Links to other clusters: owner and lag, the failover plan, and receipts.

use api::{HubLink, LinkReceipt, LinkRole, LinkState, TransferKind};
use futures_util::future::join_all;
use maud::{Markup, html};

use super::replay;
use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::params::url;
use crate::shell::CommandLine;
use crate::view::format::{bytes, exact, millis, number, or, relative};
use crate::view::{self, Page, Tone, fact};

/// The command line lists all lost requests.
const LOST_SHOWN: usize = 500;

pub(crate) async fn page(ctx: &Context<'_>) -> Page {
    let body = match visible(ctx).await {
        Err(problem) => view::problem(&problem),
        Ok(list) if list.links.is_empty() && list.warnings.is_empty() => view::empty(
            "No linked task hubs",
            "A link keeps a warm standby of a task hub in another cluster. Create it in the standby cluster.",
        ),
        Ok(list) => html! {
            @for it in &list.warnings { (view::warning(Tone::Warning, it)) }
            @for link in &list.links { (view::card(&link.hub, &summary(ctx, link))) }
        },
    };
    Page { buttons: actions::button(ctx, "link create", ""), ..Page::live("Links", body) }
}

/// A card with one row for each link, or nothing.
pub(crate) fn panel(links: &[HubLink]) -> Markup {
    let rows = html! {
        @for link in links { tr {
            td { a href=(url("links", &[("hub", &link.hub)])) { strong { (link.hub) } } }
            td data-label="This cluster" { @if link.role == LinkRole::Standby { "Standby" } @else { "Owner" } }
            td data-label="State" { (state(link)) }
            td data-label="Owner" { (or(&link.owner_address, "Unknown")) }
            td data-label="Lag" { (known(link.lag_ms.map(millis))) }
        } }
    };
    let table = view::table(&["Hub", "This cluster", "State", "Owner", "Lag"], &rows);
    html! { @if !links.is_empty() { (view::card("Linked task hubs", &table)) } }
}

/// The links that the user's credential may see.
pub(crate) async fn visible(ctx: &Context<'_>) -> Result<api::LinkList> {
    let Some(credential) = ctx.session.credential.as_ref().filter(|it| !it.hubs.is_empty()) else {
        return ctx.api.call(api::list_links()).await;
    };
    let mut list = api::LinkList::default();
    for link in join_all(credential.hubs.iter().map(|hub| ctx.api.call(api::show_link(hub)))).await {
        match link {
            Err(problem) if problem.status < 500 => {}
            link => list.links.push(link?),
        }
    }
    Ok(list)
}

fn state(link: &HubLink) -> Markup {
    let (tone, text) = match link.state {
        LinkState::Ready if link.problem.is_some() => (Tone::Warning, "Degraded"),
        LinkState::Ready => (Tone::Good, "Ready"),
        LinkState::Joining => (Tone::Warning, "Waiting for the owner"),
        LinkState::Syncing => (Tone::Warning, "Syncing"),
        LinkState::SwitchingOver => (Tone::Warning, "Switching over"),
        LinkState::FailingOver => (Tone::Warning, "Failing over"),
        LinkState::Promoting => (Tone::Warning, "Promoting"),
        LinkState::SteppingDown => (Tone::Warning, "Stepping down"),
        LinkState::Deleting => (Tone::Neutral, "Deleting"),
        LinkState::Unknown => return view::unknown(),
    };
    view::badge(tone, text)
}

fn known(text: Option<String>) -> Markup {
    text.map_or_else(view::unknown, |text| html! { (text) })
}

fn summary(ctx: &Context<'_>, link: &HubLink) -> Markup {
    let (hub, is_standby) = (link.hub.as_str(), link.role == LinkRole::Standby);
    let role = if is_standby { "Standby" } else { "Owner" };
    let at_risk = link.complete_through.as_deref().map(|at| format!("Writes after {}", exact(at)));
    let seen = link.peer_seen_at.as_deref().map_or_else(view::unknown, |at| relative(at, ctx.now));
    let receipts = html! {
        @for it in link.receipts.iter().rev() { tr {
            td { a href=(ctx.url("link-receipt", &[("id", hub), ("number", &it.id.to_string())])) { (title(it)) } }
            td data-label="To" { (it.to) }
            td data-label="By" { (it.by) }
            td data-label="When" { (relative(&it.at, ctx.now)) }
            td data-label="Lost requests" { (loss(it)) }
        } }
    };
    html! {
        @if let Some(problem) = &link.problem { (view::warning(Tone::Warning, problem)) }
        @if let Some(why) = &link.aborted { (view::notice(Tone::Warning, "The last switchover was aborted", why)) }
        div.stack {
            dl.facts {
                (fact("This cluster", &role))
                (fact("State", &state(link)))
                (fact("Owner", &or(&link.owner_address, "Unknown")))
                (fact("Standby", &or(&link.standby_address, "Unknown")))
                (fact("Lag", &known(link.lag_ms.map(millis))))
                (fact("A failover may lose", &known(at_risk)))
                (fact("Other cluster seen", &seen))
                (fact("Lease", &link.lease_ms.map_or_else(|| "None".to_owned(), millis)))
                (fact("Location", &html! { code { (link.url) } }))
                @if let Some(it) = &link.progress {
                    (fact("Downloaded", &format!("{} of {}", bytes(it.bytes), bytes(it.total_bytes))))
                }
            }
            div.buttons {
                @if is_standby {
                    (actions::button(ctx, "link switchover", hub))
                    @if actions::is_allowed(ctx, "link failover") {
                        a.button.risky href=(ctx.url("link-failover", &[("id", hub)])) { "Plan failover" }
                    }
                }
                (actions::button(ctx, "link delete", hub))
            }
            @if !link.receipts.is_empty() { (view::table(&["Receipt", "To", "By", "When", "Lost requests"], &receipts)) }
        }
    }
}

fn title(receipt: &LinkReceipt) -> String {
    format!(
        "{} {}",
        if receipt.kind == TransferKind::Failover { "Failover" } else { "Switchover" },
        receipt.id
    )
}

fn loss(receipt: &LinkReceipt) -> Markup {
    match receipt.lost {
        Some(0) if receipt.complete => view::badge(Tone::Good, "None"),
        Some(lost) if receipt.complete => view::badge(Tone::Bad, &number(lost)),
        Some(0) | None => view::unknown(),
        Some(lost) => view::badge(Tone::Bad, &format!("At least {}", number(lost))),
    }
}

pub(crate) async fn failover(ctx: &Context<'_>) -> Result<Page> {
    let plan =
        ctx.api.call(api::plan_failover(ctx.params.required("id")?, &api::FailoverQuery::default())).await?;
    let seen = plan.owner_seen_at.as_deref().map_or_else(view::unknown, |at| relative(at, ctx.now));
    let body = html! {
        section.card.stack {
            dl.facts {
                (fact("Task hub", &plan.hub))
                (fact("Owner", &or(&plan.owner_address, "Unknown")))
                (fact("Last heartbeat", &seen))
                @if plan.complete_through == api::UNKNOWN_TIME {
                    (fact("May lose", &"Unknown"))
                } @else {
                    (fact("May lose", &format!("Writes after {}", exact(&plan.complete_through))))
                }
                @if let Some(wait) = plan.lease_wait_ms { (fact("Wait for the lease", &millis(wait))) }
            }
            ul { @for warning in &plan.warnings { li { (view::prose(warning)) } } }
            div.buttons { (actions::button_with(ctx, "link failover", "Continue", &[("id", &plan.hub), ("plan", &plan.plan)])) }
        }
    };
    Ok(Page::fixed("Failover plan", body))
}

pub(crate) async fn receipt(ctx: &Context<'_>) -> Result<Page> {
    let id: u64 = ctx.params.number("number")?;
    let it = ctx.api.call(api::show_link_receipt(ctx.params.required("id")?, id)).await?;
    let command = CommandLine::new("link replay").argument(&it.hub).argument(&id.to_string()).to_string();
    let rows = html! {
        @for lost in it.lost_requests.iter().take(LOST_SHOWN) { tr {
            td data-label="Position" { (lost.position) } td data-label="Time" { (exact(&lost.at)) }
            td data-label="Kind" { (lost.kind) } td data-label="ID" { (lost.id) } td data-label="Name" { (lost.name) }
        } }
    };
    let lost = html! {
        (view::table(&["Position", "Time", "Kind", "ID", "Name"], &rows))
        @if it.lost_requests.len() > LOST_SHOWN { p { (view::prose("`outlast link receipt` lists the rest.")) } }
        (view::command(&command))
        // Only the owner has the hub.
        @if ctx.session.hubs.contains(&it.hub) { div.buttons { (replay::button(ctx, &it.hub, &id.to_string(), "")) } }
    };
    let body = html! {
        @if let Some(note) = &it.note { (view::notice(Tone::Warning, "This receipt is incomplete", note)) }
        section.card { dl.facts {
            (fact("Task hub", &it.hub))
            (fact("From", &it.from))
            (fact("To", &it.to))
            (fact("By", &it.by))
            (fact("When", &exact(&it.at)))
            @if let Some(pause) = it.pause_ms { (fact("Pause", &millis(pause))) }
            @if let Some(at) = &it.complete_through { (fact("Complete through", &exact(at))) }
            (fact("Lost requests", &loss(&it)))
            @if let Some(by) = &it.attested_by { (fact("Latest disk attested by", by)) }
        } }
        @if let Some(scope) = &it.scope { p { (scope) } }
        @if !it.lost_requests.is_empty() { (view::card("Lost requests", &lost)) }
    };
    Ok(Page::fixed(&title(&it), body))
}
