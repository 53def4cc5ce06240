//! The cluster map: fault domains by upgrade domains, with a simulated loss and a highlighted hub.

use std::collections::BTreeSet;

use api::ClusterNode;
use maud::{Markup, html};

use super::exposure::Exposure;
use super::topology::{self, Topology};
use crate::client::Result;
use crate::context::Context;
use crate::view::format::{or, plural};
use crate::view::{self, Page, Tone};

/// Fault domain levels as the API names them, outermost first.
const LEVELS: [&str; 3] = ["region", "zone", "rack"];
/// Replicas drawn on the whole map.
const REPLICAS_MAX: usize = 400;

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let (topology, loss) = tokio::join!(Topology::of_cluster(ctx), simulate_loss(ctx));
    let topology = topology?;
    let (lost, verdict) = loss.unwrap_or_else(|problem| (Vec::new(), view::problem(&problem)));
    let domains = |depth| topology.nodes.iter().map(|node| domain(node, depth)).collect::<BTreeSet<_>>();
    let depths: Vec<usize> =
        (0..LEVELS.len()).filter(|it| *it == 0 || domains(*it) != domains(it - 1)).collect();
    let chosen = LEVELS.iter().position(|level| *level == ctx.params.get("columns"));
    let depth = chosen.or(depths.iter().copied().find(|it| domains(*it).len() > 1)).unwrap_or(0);
    let link = |name: &str, value: &str| ctx.url_with("map", &[(name, value)]);
    let highlight = ctx.params.get("highlight");
    let body = html! {
        (topology.caveats)
        div.toolbar {
            div.segments {
                (view::tab(&link("highlight", ""), highlight.is_empty(), &"All hubs"))
                @for hub in &ctx.session.hubs { (view::tab(&link("highlight", hub), highlight == hub, hub)) }
            }
            @if depths.len() > 1 {
                div.segments {
                    @for it in depths {
                        (view::tab(&link("columns", LEVELS[it]), it == depth, &format!("By {}", LEVELS[it])))
                    }
                }
            }
        }
        (verdict)
        section.card {
            (grid(ctx, &topology, depth, &lost))
            p.legend {
                span { span.replica.leader { "0" } "Leader of partition 0" }
                span { span.replica { "0" } "Follower" }
                span { span.replica.learner { "0" } "Learner or witness" }
                span { span.replica.leaderless { "0" } "No leader" }
            }
        }
    };
    Ok(Page { badge: topology.health_of("cluster"), ..Page::live("Cluster map", body) })
}

/// The node's fault domain at `LEVELS[depth]`.
fn domain(node: &ClusterNode, depth: usize) -> &str {
    let path = node.fault_domain.as_deref().unwrap_or_default();
    path.match_indices('/').nth(depth + 1).map_or(path, |(end, _)| &path[..end])
}

/// The nodes of the selected domain, and the effect of losing them.
async fn simulate_loss(ctx: &Context<'_>) -> Result<(Vec<u64>, Markup)> {
    let (level, domain) = (ctx.params.get("level"), ctx.params.get("domain"));
    if level.is_empty() {
        return Ok(Default::default());
    }
    let (plan, backup) =
        tokio::join!(ctx.api.call(api::show_cluster_plan(&api::ClusterPlanQuery::default())), async {
            if ctx.session.serving { ctx.api.call(api::backup_status()).await.ok() } else { None }
        });
    let plan = plan?;
    let mut domains = plan.levels.iter().filter(|it| it.level == level).flat_map(|it| &it.domains);
    let Some(loss) = domains.find(|it| it.domain == domain) else {
        return Ok((Vec::new(), view::notice(Tone::Unknown, "The cluster has no such fault domain", "")));
    };
    let effect = Exposure { plan: &plan, backup: backup.as_ref() }.effect(loss);
    let verdict = html! {
        div.notice.(effect.tone) {
            strong { "If " (level) " " (domain) " failed now: " (effect.service) }
            @for reason in &effect.reasons { p { (view::prose(reason)) } }
            p {
                (effect.data) " if it never returns. "
                @if !loss.fits_elsewhere { "The other nodes cannot replace all of its replicas. " }
                a href=(ctx.url_with("map", &[("level", ""), ("domain", "")])) { "Clear" }
            }
        }
    };
    Ok((loss.impact.clone().unwrap_or_default().nodes, verdict))
}

fn grid(ctx: &Context<'_>, topology: &Topology, depth: usize, lost: &[u64]) -> Markup {
    let columns: BTreeSet<&str> = topology.nodes.iter().map(|node| domain(node, depth)).collect();
    let rows: BTreeSet<_> = topology.nodes.iter().map(|node| &node.upgrade_domain).collect();
    let has_upgrade_domains = rows.iter().any(|row| row.is_some());
    html! {
        div.scroll tabindex="0" { table.map {
            thead { tr {
                @if has_upgrade_domains { th.corner { "Upgrade domain" } }
                @for column in &columns {
                    th scope="col" {
                        strong { (or(column, "No fault domain")) }
                        @if !column.is_empty() {
                            a href=(ctx.url_with("map", &[("level", LEVELS[depth]), ("domain", column)])) {
                                "What if it fails?"
                            }
                        }
                    }
                }
            } }
            tbody {
                @for row in rows { tr {
                    @if has_upgrade_domains { th scope="row" { (row.as_deref().unwrap_or("None")) } }
                    @for column in &columns { td data-label=(column) { div.tiles {
                        @for node in &topology.nodes {
                            @if node.upgrade_domain == *row && domain(node, depth) == *column {
                                (tile(ctx, topology, node, lost.contains(&node.id)))
                            }
                        }
                    } } }
                } }
            }
        } }
    }
}

fn tile(ctx: &Context<'_>, topology: &Topology, node: &ClusterNode, is_lost: bool) -> Markup {
    let highlight = ctx.params.get("highlight");
    let mut replicas = topology.replicas_on(node.id);
    replicas.retain(|(hub, ..)| highlight.is_empty() || *hub == highlight);
    let leaders = replicas.iter().filter(|(_, partition, _)| partition.leader == Some(node.id)).count();
    let drawn = &replicas[..replicas.len().min(REPLICAS_MAX / topology.nodes.len())];
    let is_highlighted = !highlight.is_empty() && !replicas.is_empty();
    html! {
        div.tile.down[node.unresponsive_since.is_some()].lost[is_lost].highlighted[is_highlighted] {
            div.toolbar {
                a href=(ctx.url("node", &[("id", &node.id.to_string())])) { strong { (node.name) } }
                @if is_lost { (view::badge(Tone::Neutral, "Assumed lost")) } @else {
                    (topology.node_badge(node))
                }
            }
            p.muted {
                (plural(leaders as u64, "leader")) " · " (plural(replicas.len() as u64, "replica"))
                @if let Some(site) = &node.site { " · site " (site) }
            }
            @for of_hub in drawn.chunk_by(|a, b| a.0 == b.0) {
                div.replicas {
                    span.muted title=(of_hub[0].0) { (of_hub[0].0) }
                    @for (hub, partition, replica) in of_hub {
                        @let role = topology::role(partition, replica);
                        a.replica.(role).leaderless[partition.leader.is_none()]
                            href=(topology::partition_url(hub, partition.partition))
                            title={ (hub) "/" (partition.partition) ": " (role) } { (partition.partition) }
                    }
                }
            }
            @if drawn.len() < replicas.len() { p.muted { "and " (replicas.len() - drawn.len()) " more" } }
        }
    }
}
