//! Prints links and their receipts.

use api::{HubLink, LinkReceipt, LinkState};

use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

pub(in crate::commands) const LINK: &[Column<HubLink>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("ROLE", |it, _| cell::plain(&it.role)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("OWNER", |it, _| cell::plain(&it.owner_address)),
    wide("STANDBY", |it, _| cell::plain(&it.standby_address)),
    wide("LOCATION", |it, _| cell::plain(&it.url)),
    wide("LEASE", |it, _| seconds(it.lease_ms)),
    column("LAG", |it, _| seconds(it.lag_ms)),
    wide("ENTRIES BEHIND", |it, _| cell::plain(&it.entries_behind)),
    column("FAILOVER LOSES", |it, _| {
        it.complete_through
            .as_ref()
            .map_or_else(|| "unknown".to_owned(), |at| format!("writes after {}", cell::plain(at)))
    }),
    wide("PEER SEEN", |it, look| cell::time(&it.peer_seen_at, look)),
];

const RECEIPT: &[Column<LinkReceipt>] = &[
    column("RECEIPT", |it, _| cell::plain(&it.id)),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("FROM", |it, _| cell::plain(&it.from)),
    column("TO", |it, _| cell::plain(&it.to)),
    column("BY", |it, _| cell::plain(&it.by)),
    column("AGE", |it, look| cell::time(&it.at, look)),
    column("PAUSE", |it, _| seconds(it.pause_ms)),
    column("COMPLETE THROUGH", |it, _| cell::plain(&it.complete_through)),
    column("LOST REQUESTS", |it, _| match it.lost {
        Some(lost) if it.attested_by.is_some() => format!("{lost} (attested)"),
        Some(lost) if it.complete => lost.to_string(),
        Some(0) | None => "unknown".to_owned(),
        Some(lost) => format!("at least {lost}"),
    }),
];

const LOST: &[Column<api::LostRequest>] = &[
    column("POSITION", |it, _| cell::plain(&it.position)),
    column("TIME", |it, _| cell::plain(&it.at)),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("ID", |it, _| cell::plain(&it.id)),
    column("NAME", |it, _| cell::plain(&it.name)),
];

pub(super) fn seconds(millis: Option<u64>) -> String {
    cell::plain(&millis.map(|millis| format!("{}.{}s", millis / 1_000, millis % 1_000 / 100)))
}

pub(super) async fn run(client: &Client, hub: Option<String>, global: &Global) -> Result<Exit, Failed> {
    if let Some(hub) = hub.or_else(|| global.is_hub_typed.then(|| global.hub.clone())) {
        return print_link(&client.send(api::show_link(&hub)).await?, global);
    }
    let list = client.send(api::list_links()).await?;
    output::show_list(&list, "links", &list.links, LINK, global)?;
    list.links.iter().for_each(|link| hint_problems(link, global));
    hint_fences(&list.warnings, global);
    Ok(Exit::Done)
}

pub(in crate::commands) fn hint_problems(link: &HubLink, global: &Global) {
    let hub = &link.hub;
    if let Some(api::Warning { code, detail, next }) = &link.problem {
        global.hint(&format!("{hub}: {code}: {}\n  next: {next}", cell::plain(detail)));
    }
    if link.state == LinkState::Joining {
        global.hint(&format!(
            "{hub}: the owner has not accepted the link yet; it must run and reach the store"
        ));
    }
    if let Some(why) = &link.aborted {
        global.hint(&format!("{hub}: the last switchover was aborted: {}", cell::plain(why)));
    }
}

fn hint_fences(warnings: &[api::Warning], global: &Global) {
    for api::Warning { code, detail, .. } in warnings {
        global.hint(&format!("warning: {code}: {}", cell::plain(detail)));
    }
    if let Some(last) = warnings.last() {
        global.hint(&format!("  next: {}", last.next));
    }
}

pub(super) fn print_link(link: &Document<HubLink>, global: &Global) -> Result<Exit, Failed> {
    output::show(link, LINK, global)?;
    if global.is_table() && !link.receipts.is_empty() {
        output::print("\n")?;
        output::show_list(link, "receipts", &link.receipts, RECEIPT, global)?;
    }
    hint_problems(link, global);
    hint_fences(&link.warnings, global);
    Ok(Exit::Done)
}

pub(super) fn print_receipt(receipt: &Document<LinkReceipt>, global: &Global) -> Result<Exit, Failed> {
    output::show(receipt, RECEIPT, global)?;
    if global.is_table() && !receipt.lost_requests.is_empty() {
        output::print("\n")?;
        output::show_list(receipt, "lost_requests", &receipt.lost_requests, LOST, global)?;
        global.hint(&format!(
            "to resubmit the logged starts, events and signals, run on the owner: outlast link replay {} {}",
            receipt.hub, receipt.id
        ));
    }
    receipt.note.iter().chain(&receipt.scope).for_each(|note| global.hint(&cell::plain(note)));
    Ok(Exit::Done)
}
