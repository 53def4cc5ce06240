//! The overview: health, task hubs and exposure to failures. Each panel fails on its own.

use api::{
    BackupStatus, ClusterHealth, ClusterNodeState, HealthState, Hub, HubState, InstanceCount, NodeStatus,
    Status,
};
use futures_util::future::join_all;
use maud::{Markup, html};

use super::{approvals, backups, exposure, links, outage, sites, topology, trend};
use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::params::url;
use crate::view::format::{number, rfc3339};
use crate::view::{self, Page, Tone};

const HUBS_PER_PAGE: usize = 25;
const UNFOLDED_BYTES_MAX: usize = 160;
const WARNINGS_PER_GROUP: usize = 5;

pub(crate) async fn page(ctx: &Context<'_>) -> Page {
    let after = ctx.session.hubs.iter().filter(|hub| hub.as_str() > ctx.params.get("cursor"));
    let names: Vec<&String> = after.take(HUBS_PER_PAGE).collect();
    let rates = join_all(names.iter().map(|hub| finished_last_minute(ctx, hub)));
    if ctx.session.credential.as_ref().is_some_and(|it| !it.hubs.is_empty()) {
        return scoped(ctx, &names, &rates.await).await;
    }
    let (hubs, mut status, mut health, nodes, plan, backup, rates, trend, requests) = tokio::join!(
        active_hubs(ctx),
        ctx.api.call(api::status()),
        ctx.api.call(api::show_health(&api::HealthQuery::default())),
        ctx.api.call(api::list_nodes()),
        ctx.api.call(api::show_cluster_plan(&api::ClusterPlanQuery::default())),
        async { if ctx.session.serving { ctx.api.call(api::backup_status()).await.ok() } else { None } },
        rates,
        trend::panel(ctx),
        approvals::banner(ctx)
    );
    let nodes = nodes.ok().map(|it| it.nodes);
    if let (Ok(status), Ok(health)) = (&status, &mut health) {
        drop_duplicates(&status.warnings, health);
    }
    let codes =
        status.as_ref().map(|it| outage::codes(it, nodes.as_deref().unwrap_or_default())).unwrap_or_default();
    if !codes.is_empty()
        && let Ok(status) = &mut status
    {
        outage::drop_consequences(status, health.as_mut().ok());
        let findings = health.map_or_else(|it| view::problem(&it), |it| topology::findings(ctx, &it, ""));
        let other = html! { (warnings_by_advice(&status.warnings)) (findings) };
        return outage::page(ctx, &codes, nodes.as_deref().unwrap_or_default(), &other);
    }
    let total = |statuses: &[Status]| {
        view::count(hubs.as_ref().and_then(|hubs| hubs.iter().map(|hub| instances(hub, statuses)).sum()))
    };
    let hubs = hubs.as_deref().or(status.as_ref().ok().map(|it| it.hubs.as_slice())).unwrap_or_default();
    let linked = status.as_ref().map_or(&[][..], |it| &it.links[..]);
    let body = html! {
        (view::not_serving(ctx))
        (requests)
        div.stats {
            (view::stat("Nodes", &nodes.as_deref().map_or_else(view::unknown, reachable), "reachable"))
            (view::stat("Running", &total(&[Status::Running]), "instances"))
            (view::stat("Completed", &total(&[Status::Completed]), "retained"))
            (view::stat("Failed", &total(&[Status::Failed]), "retained"))
        }
        (view::card("Health", &health_panel(ctx, &status, &health)))
        @if !names.is_empty() || linked.is_empty() {
            (view::card("Task hubs", &hub_table(ctx, &names, hubs, &rates, backup.as_ref())))
        }
        (trend)
        (links::panel(linked))
        (view::card("If it failed now", &match &plan {
            Ok(plan) => exposure::Exposure { plan, backup: backup.as_ref() }.summary(ctx),
            Err(problem) => view::problem(problem),
        }))
    };
    let state = match (health.map(|it| it.health), &status) {
        (Ok(HealthState::Ok), Ok(status)) if !status.warnings.is_empty() => Some(HealthState::Warning),
        (Ok(HealthState::Ok), Err(_)) | (Err(_), _) => None,
        (Ok(state), _) => Some(state),
    };
    Page { badge: view::health(state), ..Page::live("Overview", body) }
}

/// The overview for a credential that is limited to some hubs.
async fn scoped(ctx: &Context<'_>, names: &[&String], rates: &[Option<InstanceCount>]) -> Page {
    let (trend, linked, hubs, backups) = tokio::join!(
        trend::panel(ctx),
        links::visible(ctx),
        join_all(names.iter().map(|hub| ctx.api.call(api::show_hub(hub)))),
        join_all(names.iter().map(|hub| ctx.api.call(api::hub_backup_status(hub))))
    );
    let hubs: Vec<Hub> = hubs.into_iter().flatten().collect();
    let backup = BackupStatus {
        hubs: backups.into_iter().flatten().flat_map(|it| it.hubs).collect(),
        ..Default::default()
    };
    let body = html! {
        (view::not_serving(ctx))
        (trend)
        (view::card("Task hubs", &hub_table(ctx, names, &hubs, rates, Some(&backup))))
        (links::panel(&linked.unwrap_or_default().links))
        p.muted { "Cluster health needs a credential for all task hubs." }
    };
    Page::live("Overview", body)
}

/// Waits longer for counts than the node status does, but needs the catalog.
pub(super) async fn active_hubs(ctx: &Context<'_>) -> Option<Vec<Hub>> {
    let list = if ctx.session.serving { ctx.api.call(api::list_hubs()).await.ok() } else { None };
    Some(list?.hubs.into_iter().filter(|hub| hub.state == HubState::Active).collect())
}

async fn finished_last_minute(ctx: &Context<'_>, hub: &str) -> Option<InstanceCount> {
    let query = api::InstanceQuery {
        status: Some("completed,failed,terminated".to_owned()),
        updated_from: Some(rfc3339(ctx.now - 60_000)),
        ..Default::default()
    };
    if ctx.session.serving { ctx.api.call(api::count_instances(hub, &query)).await.ok() } else { None }
}

pub(super) fn instances(hub: &Hub, statuses: &[Status]) -> Option<u64> {
    let counts = hub.instances.as_ref()?;
    Some(statuses.iter().filter_map(|status| counts.get(status)).sum())
}

fn reachable(nodes: &[api::ClusterNode]) -> Markup {
    let members = nodes.iter().filter(|node| node.state != ClusterNodeState::Removed);
    // A single node is not registered.
    let total = members.clone().count().max(1);
    html! { (total - members.filter(|node| node.unresponsive_since.is_some()).count()) " of " (total) }
}

fn health_panel(ctx: &Context<'_>, status: &Result<NodeStatus>, health: &Result<ClusterHealth>) -> Markup {
    let warnings = status.as_ref().map_or(&[][..], |it| &it.warnings[..]);
    html! {
        (warnings_by_advice(warnings))
        @match health {
            Ok(health) if health.health == HealthState::Ok && status.is_ok() && warnings.is_empty() => {
                (view::notice(Tone::Good, "Every node responds and every partition has a leader", ""))
            }
            Ok(health) => { (topology::findings(ctx, health, "")) }
            Err(problem) => { (view::problem(problem)) }
        }
        @match status {
            Ok(status) => { @for notice in &status.notices { (view::warning(Tone::Neutral, notice)) } }
            Err(problem) => { (view::problem(problem)) }
        }
    }
}

/// A hub's warnings are also health findings, but only the warning has the next step.
fn drop_duplicates(warnings: &[api::Warning], health: &mut ClusterHealth) {
    for subject in &mut health.subjects {
        let prefix = subject.subject.replace('/', " ") + ":";
        subject.findings.retain(|finding| {
            finding.source != "outlast"
                || !warnings.iter().any(|it| it.code == finding.property && it.detail.starts_with(&prefix))
        });
    }
}

/// One failure causes many warnings with the same next step.
fn warnings_by_advice(warnings: &[api::Warning]) -> Markup {
    let mut sorted = Vec::from_iter(warnings);
    sorted.sort_by_key(|warning| warnings.iter().position(|it| it.next == warning.next));
    html! {
        @for group in sorted.chunk_by(|a, b| a.next == b.next) {
            div.notice.warning {
                @for it in group.iter().take(WARNINGS_PER_GROUP) {
                    @let (first, rest) = it.detail.split_once("; ").unwrap_or_default();
                    @if rest.len() > UNFOLDED_BYTES_MAX {
                        strong { (view::prose(first)) " " (view::code(&it.code)) }
                        details { summary { "Details" } p { (view::prose(rest)) } }
                    } @else { strong { (view::prose(&it.detail)) " " (view::code(&it.code)) } br; }
                }
                @if group.len() > WARNINGS_PER_GROUP {
                    p { (group.len() - WARNINGS_PER_GROUP) " more: " code { "outlast status" } }
                }
                p { (view::prose(&group[0].next)) }
            }
        }
    }
}

/// Stands in for a hub's page in a cluster that owns none.
pub(crate) async fn without_hubs(ctx: &Context<'_>) -> Page {
    let linked = links::visible(ctx).await.unwrap_or_default().links;
    if linked.is_empty() {
        return Page::live("Get started", no_hubs(ctx));
    }
    Page::live(
        "Standby",
        html! { (links::panel(&linked)) p.muted { "The owner's explorer shows a task hub's contents." } },
    )
}

fn no_hubs(ctx: &Context<'_>) -> Markup {
    html! {
        div.empty {
            strong { "No task hubs to show" }
            p { "Connect a worker or start an instance, and the hub " code { "default" } " appears here." }
            (actions::button(ctx, "instance start", ""))
        }
    }
}

fn hub_table(
    ctx: &Context<'_>,
    names: &[&String],
    hubs: &[Hub],
    rates: &[Option<InstanceCount>],
    backup: Option<&BackupStatus>,
) -> Markup {
    if names.is_empty() {
        return no_hubs(ctx);
    }
    let rows = html! {
        @for (name, rate) in names.iter().zip(rates) {
            @let hub = hubs.iter().find(|hub| hub.name == **name);
            @let link = |page: &str, status: &str| url(page, &[("hub", name), ("status", status)]);
            @let count = |statuses: &[Status]| view::count(hub.and_then(|hub| instances(hub, statuses)));
            tr {
                td {
                    a href=(link("instances", "")) { strong { (name) } }
                    @if hub.is_some_and(|hub| !hub.freezes.is_empty()) {
                        " " (view::badge(Tone::Warning, "Frozen"))
                    }
                }
                td data-label="Owner" {
                    @if let Some(owner) = hub.and_then(|hub| hub.owner.as_ref()) {
                        a href=(link("sites", "")) { (sites::party(&owner.site, &owner.app)) }
                        span.muted { " epoch " (owner.epoch) " " }
                        @if let Some(to) = &owner.moving_to {
                            (view::badge(Tone::Active, &format!("Moving to {to}")))
                        }
                        @if owner.unowned_since.is_some() { (view::badge(Tone::Bad, "Down")) }
                    } @else { (view::unknown()) }
                }
                td data-label="Throughput" {
                    @if let Some(rate) = rate {
                        @if rate.next.is_some() { "at least " }
                        (number(rate.count)) span.muted { " finished/min" }
                    } @else { (view::unknown()) }
                }
                td data-label="Backlog" {
                    a href=(link("instances", "pending,running")) {
                        (count(&[Status::Pending, Status::Running]))
                    }
                    @if let Some(held) = hub.and_then(|hub| hub.held).filter(|held| *held > 0) {
                        " " a.badge.bad href=(link("failures", "held")) { (number(held)) " held" }
                    }
                    @if let Some(stuck) = hub.and_then(|hub| hub.stuck).filter(|stuck| *stuck > 0) {
                        " " a.badge.bad href=(link("failures", "stuck")) { (number(stuck)) " stuck" }
                    }
                }
                td data-label="Failed" { a href=(link("failures", "failed")) { (count(&[Status::Failed])) } }
                td data-label="Backup RPO" {
                    a href=(link("backups", "")) { (backups::rpo(backups::of_hub(backup, name))) }
                }
            }
        }
    };
    let next = names.last().filter(|last| ctx.session.hubs.last() != Some(**last));
    html! {
        (view::table(&["Hub", "Owner", "Throughput", "Backlog", "Failed", "Backup RPO"], &rows))
        (view::pager(ctx, "", next.map(|it| it.as_str())))
    }
}
