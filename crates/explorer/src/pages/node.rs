//! One node: its location, health and replicas.

use maud::{Markup, html};

use super::topology::{self, Topology};
use crate::actions;
use crate::client::{Result, not_found};
use crate::context::Context;
use crate::view::format::{label, or, plural, relative};
use crate::view::{self, Page, Tone, fact};

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let id = ctx.params.required("id")?;
    let topology = Topology::of_cluster(ctx).await?;
    let node = topology.nodes.iter().find(|node| node.name == id || node.id.to_string() == id);
    let node = node.ok_or_else(|| not_found(format!("the cluster has no node {id:?}")))?;
    let rows = html! {
        @for (hub, partition, replica) in topology.replicas_on(node.id) {
            @let number = partition.partition;
            tr {
                td { a href=(topology::partition_url(hub, number)) { (hub) "/" (number) } }
                td data-label="Role" { (label(topology::role(partition, replica))) }
                td data-label="Lag" { (topology::lag(replica.lag)) }
                td data-label="Partition health" { (topology.health_of(&format!("hub/{hub}/{number}"))) }
            }
        }
    };
    let is_draining = node.state == api::ClusterNodeState::Draining;
    let progress = if is_draining { drain_progress(ctx, &topology, node).await } else { Markup::default() };
    let body = html! {
        (topology.caveats)
        (progress)
        section.card {
            dl.facts {
                (fact("Peer address", &or(&node.address, "None")))
                (fact("Site", &node.site.as_deref().unwrap_or("None")))
                (fact("Fault domain", &node.fault_domain.as_deref().unwrap_or("None")))
                (fact("Upgrade domain", &node.upgrade_domain.as_deref().unwrap_or("None")))
                (fact("Joined", &relative(&node.joined_at, ctx.now)))
                @if let Some(at) = &node.unresponsive_since { (fact("Last reachable", &relative(at, ctx.now))) }
                @if let Some(at) = &node.replaced_at { (fact("Replacement starts", &relative(at, ctx.now))) }
                @if let Some(limit) = node.capacity { (fact("Replica limit", &limit)) }
                @if let Some(reserve) = node.reserve { (fact("Reserved for failover", &reserve)) }
                @if let Some(queued) = node.queued { (fact("Queued writes", &queued)) }
                @for (name, value) in &node.labels { (fact(name, value)) }
            }
            @if let Some(health) = &topology.health {
                (topology::findings(ctx, health, &topology::node_subject(node)))
            }
        }
        (view::card("Replicas", &view::table(&["Partition", "Role", "Lag", "Partition health"], &rows)))
    };
    let buttons = html! {
        @if !node.address.is_empty() {
            a.button href=(ctx.url("map", &[("level", "node"), ("domain", &node.name)])) { "What if it fails?" }
            (actions::button(ctx, if is_draining { "node resume" } else { "node drain" }, &node.name))
        }
    };
    Ok(Page { badge: topology.node_badge(node), buttons, ..Page::live(&node.name, body) })
}

async fn drain_progress(ctx: &Context<'_>, topology: &Topology, node: &api::ClusterNode) -> Markup {
    if node.replicas > 0 {
        let title = format!("Draining: {} left", plural(node.replicas.into(), "replica"));
        return view::notice(Tone::Active, &title, "`outlast cluster plan` shows the next moves.");
    }
    // A replica may still vote after it has left the placement.
    let is_settled = |it: &api::Partition| {
        it.voters
            .as_ref()
            .is_some_and(|voters| voters.iter().all(|id| it.replicas.iter().any(|it| it.replica == *id)))
    };
    if !topology.hubs.iter().flat_map(|it| &it.partitions).all(is_settled) {
        return view::notice(Tone::Active, "Draining: waiting for partitions to confirm their voters", "");
    }
    let services = match ctx.api.call(api::list_services()).await {
        Ok(list) => list.services,
        Err(problem) => return view::problem(&problem),
    };
    match services.iter().find(|it| it.instances.iter().any(|it| it.node_id == node.id)) {
        Some(it) => view::notice(Tone::Active, &format!("Draining: service {} still runs here", it.name), ""),
        None => view::notice(
            Tone::Good,
            "Drained: no partitions or services are left",
            "The node may still hold a replica of the catalog. To retire it, run `outlast node remove`.",
        ),
    }
}
