//! A task hub's app lease: its owner, ownership over time, and receipts.

use std::collections::BTreeSet;

use api::{HubLease, LeaseReceipt};
use maud::{Markup, html};

use super::topology::{self, Topology};
use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::permissions::need;
use crate::view::chart::{Scale, lane};
use crate::view::format::{exact, label, millis, or, parse_time, plural, relative};
use crate::view::{self, Page, Tone, fact};

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let (lease, receipts, hub, topology) = tokio::join!(
        ctx.read(api::show_lease(&ctx.hub)),
        ctx.read(api::list_lease_changes(&ctx.hub)),
        ctx.read(api::show_hub(&ctx.hub)),
        Topology::of_hub(ctx)
    );
    let (lease, receipts) = (lease?, receipts?.changes);
    let created = hub.ok().and_then(|hub| parse_time(&hub.created_at?));
    let body = html! {
        (view::staleness(lease.as_of.as_ref()))
        @if let Some(since) = &lease.unowned_since {
            (view::notice(
                Tone::Bad,
                "The owner is down and the hub has not failed over",
                &format!("Since {}", exact(since)),
            ))
        }
        @if let Some(moving) = &lease.moving {
            div.notice.active { p {
                "Moving to " (party(&moving.to, &moving.app)) ". "
                a href=(ctx.url("handover", &[("after", &lease.epoch.to_string())])) { "Show progress" }
            } }
        }
        section.card { dl.facts {
            (fact("Owner", &party(&lease.owner, &lease.app)))
            (fact("Acquired", &relative(&lease.since, ctx.now)))
            (fact("Epoch", &lease.epoch))
            (fact("Work runs at", &label(lease.ownership.as_str())))
            (fact("Preferred site", &lease.preferred.as_deref().unwrap_or("None")))
            (fact("Fails over when", &match lease.follow_workers {
                Some(true) if lease.awaits_worker => "The site is down; a forced move awaits its first worker",
                Some(true) => "The site is down or has no workers",
                Some(false) | None => "The site is down",
            }))
            (fact("Failback", &if lease.fail_back.is_some() { "Automatic" } else { "Manual" }))
            @if let Some(until) = &lease.failover_paused_until {
                (fact("Failover paused until", &exact(until)))
            }
        } }
        @if let Ok(topology) = &topology { (site_cards(ctx, &lease, topology)) }
        (view::card("Ownership over time", &ownership(ctx, &lease, &receipts, created)))
        (view::card("Receipts", &receipt_table(ctx, &receipts)))
    };
    let buttons = html! {
        @if lease.pending_failback.is_some() { (actions::button(ctx, "lease approve", "")) }
        @if ctx.may(need::<api::MoveLease>()) { a.button href=(ctx.url("handover", &[])) { "Hand over…" } }
    };
    Ok(Page { buttons, ..Page::live("Sites and lease", body) })
}

pub(super) fn party(site: &str, app: &str) -> String {
    match (site, app) {
        (site, "") => or(site, "Any worker").to_owned(),
        ("", app) => format!("app {app}"),
        (site, app) => format!("{site} (app {app})"),
    }
}

pub(crate) fn route(receipt: &LeaseReceipt) -> String {
    format!("{} → {}", party(&receipt.from, &receipt.from_app), party(&receipt.to, &receipt.to_app))
}

pub(crate) fn cause(name: &str) -> String {
    label(match name {
        "hand_over" => "handover",
        "take_over" => "takeover",
        "fail_back" => "failback",
        "given_up" => "aborted",
        other => other,
    })
}

fn site_cards(ctx: &Context<'_>, lease: &HubLease, topology: &Topology) -> Markup {
    let sites: BTreeSet<&String> = topology.nodes.iter().filter_map(|node| node.site.as_ref()).collect();
    html! {
        div.columns {
            @for site in sites {
                @let nodes = Vec::from_iter(topology.nodes.iter().filter(|node| node.site.as_ref() == Some(site)));
                @let up = nodes.iter().filter(|node| node.unresponsive_since.is_none()).count();
                @let replicas = Vec::from_iter(nodes.iter().flat_map(|node| topology.replicas_on(node.id)));
                @let (tone, state) = match up {
                    0 => (Tone::Bad, "Down"),
                    _ if *site == lease.owner => (Tone::Active, "Owner"),
                    _ if lease.drained.contains(site) => (Tone::Warning, "Drained"),
                    _ if nodes.iter().all(|node| node.witness) => (Tone::Neutral, "Witness"),
                    _ => (Tone::Neutral, "Standby"),
                };
                section.card.highlighted[*site == lease.owner] {
                    div.toolbar { h2 { (site) } (view::badge(tone, state)) }
                    dl.facts {
                        (fact("Nodes up", &format!("{up} of {}", nodes.len())))
                        (fact("Replicas", &replicas.len()))
                        (fact(
                            "Largest lag",
                            &topology::lag(replicas.iter().try_fold(0, |max, it| Some(it.2.lag?.max(max)))),
                        ))
                    }
                    @if state == "Standby" && ctx.may(need::<api::MoveLease>()) {
                        a.button href=(ctx.url("handover", &[("to", site)])) { "Hand over to " (site) }
                    }
                }
            }
        }
    }
}

fn ownership(ctx: &Context<'_>, lease: &HubLease, receipts: &[LeaseReceipt], created: Option<i64>) -> Markup {
    let time = |text: &str| parse_time(text).unwrap_or(ctx.now);
    let first = match receipts.first() {
        // The API keeps the latest 100 receipts, so the owner before a full list is not known to be the first.
        Some(it) => (
            party(&it.from, &it.from_app),
            created.filter(|_| receipts.len() < 100).unwrap_or(time(&it.began_at)),
        ),
        None => (party(&lease.owner, &lease.app), time(&lease.since)),
    };
    let scale = Scale { from: first.1, to: ctx.now };
    let later = receipts.iter().map(|it| (party(&it.to, &it.to_app), time(&it.ended_at)));
    let periods: Vec<(String, i64)> = [first].into_iter().chain(later).collect();
    html! {
        div.scroll tabindex="0" { table.chart {
            thead { tr { th { "Owner" } th { (scale.clock_axis()) } } }
            tbody {
                @for owner in periods.iter().map(|it| &it.0).collect::<BTreeSet<_>>() {
                    tr { td { (owner) } td { (lane(&html! {
                        @for (index, (_, from)) in periods.iter().enumerate().filter(|(_, it)| it.0 == *owner) {
                            (scale.bar(
                                *from,
                                periods.get(index + 1).map_or(ctx.now, |it| it.1),
                                Tone::Active,
                                owner,
                            ))
                        }
                        @for (_, at) in &periods[1..] { (scale.marker(*at)) }
                    })) } }
                }
            }
        } }
    }
}

pub(super) fn receipt_table(ctx: &Context<'_>, receipts: &[LeaseReceipt]) -> Markup {
    if receipts.is_empty() {
        return view::empty("The lease has not moved", "Each handover and failover leaves a receipt here.");
    }
    let rows = html! {
        @for it in receipts.iter().rev() {
            tr {
                td data-label="Epoch" { (it.epoch) }
                td data-label="Cause" {
                    (view::badge(
                        if it.cause == "failover" { Tone::Warning } else { Tone::Neutral },
                        &cause(&it.cause),
                    ))
                }
                td data-label="Move" { (route(it)) @if let Some(reason) = &it.reason { " " span.tag { (label(reason)) } } }
                td data-label="When" { (relative(&it.ended_at, ctx.now)) }
                td data-label="By" { (or(&it.by, "–")) }
                td data-label="Downtime" { @if let Some(pause) = it.pause_ms { (millis(pause)) } @else { (view::unknown()) } }
                td data-label="Open activities" { (view::count(it.activities_open)) }
                td data-label="Unknown outcomes" {
                    @if it.unknown_writes.is_empty() { "None recorded" } @else {
                        details {
                            summary { (plural(it.unknown_writes.len() as u64, "write")) }
                            @for write in &it.unknown_writes {
                                p { (write.verb) " " (view::instance_link(ctx, &write.instance)) }
                            }
                        }
                    }
                }
            }
        }
    };
    view::table(
        &["Epoch", "Cause", "Move", "When", "By", "Downtime", "Open activities", "Unknown outcomes"],
        &rows,
    )
}
