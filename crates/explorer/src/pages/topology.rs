//! Nodes, replicas and their health, as the cluster pages need them.

use std::collections::BTreeMap;

use api::{ClusterHealth, ClusterNode, ClusterNodeState, HealthState, Partition, PartitionList, Replica};
use maud::{Markup, html};

use crate::client::Result;
use crate::context::Context;
use crate::params::url;
use crate::view::format::{clip, exact, number};
use crate::view::{self, Tone};

const FINDINGS_MAX: usize = 12;
const SUBJECTS_MAX: usize = 6;

pub(super) struct Topology {
    /// Without removed nodes.
    pub(super) nodes: Vec<ClusterNode>,
    pub(super) hubs: Vec<PartitionList>,
    pub(super) health: Option<ClusterHealth>,
    /// The state of each subject in `health`.
    states: BTreeMap<String, HealthState>,
    /// Says which of the data is cached or missing.
    pub(super) caveats: Markup,
}

impl Topology {
    /// With the partitions of all hubs, from one call.
    pub(super) async fn of_cluster(ctx: &Context<'_>) -> Result<Self> {
        Self::read(ctx, async { Ok(ctx.api.call(api::list_all_partitions()).await?.hubs) }).await
    }

    /// With the partitions of the selected hub.
    pub(super) async fn of_hub(ctx: &Context<'_>) -> Result<Self> {
        Self::read(ctx, async { Ok(vec![ctx.api.call(api::list_partitions(&ctx.hub)).await?]) }).await
    }

    async fn read(ctx: &Context<'_>, hubs: impl Future<Output = Result<Vec<PartitionList>>>) -> Result<Self> {
        let (list, health, hubs) = tokio::join!(
            ctx.api.call(api::list_nodes()),
            ctx.api.call(api::show_health(&api::HealthQuery::default())),
            hubs
        );
        let api::ClusterNodeList { mut nodes, cached_at, .. } = list?;
        let caveats = html! {
            @if let Some(at) = cached_at {
                (view::notice(Tone::Warning, "The catalog is unavailable",
                    &format!("Placement is as of {}. Reachability is current.", exact(&at))))
            }
            @if let Err(problem) = &hubs { (view::problem(problem)) }
        };
        let (hubs, health) = (hubs.unwrap_or_default(), health.ok());
        if nodes.is_empty() {
            // A single node is not registered, and hosts every replica.
            let replica = hubs.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.replicas).next();
            let (id, name) = (replica.map_or(1, |it| it.node), "This node".to_owned());
            nodes.push(ClusterNode { id, name, ..ClusterNode::default() });
        }
        nodes.retain(|node| node.state != ClusterNodeState::Removed);
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let subjects = health.iter().flat_map(|it| &it.subjects);
        let states = subjects.map(|it| (it.subject.clone(), it.health)).collect();
        Ok(Self { nodes, hubs, health, states, caveats })
    }

    pub(super) fn replicas_on(&self, node: u64) -> Vec<(&str, &Partition, &Replica)> {
        let partitions =
            self.hubs.iter().flat_map(|hub| hub.partitions.iter().map(|it| (hub.hub.as_str(), it)));
        partitions
            .filter_map(|(hub, it)| Some((hub, it, it.replicas.iter().find(|it| it.node == node)?)))
            .collect()
    }

    pub(super) fn health_of(&self, subject: &str) -> Markup {
        view::health(self.states.get(subject).copied())
    }

    pub(super) fn node_badge(&self, node: &ClusterNode) -> Markup {
        if node.unresponsive_since.is_some() {
            return view::badge(Tone::Bad, "Unreachable");
        }
        // Without the catalog, the node's health reports cannot be read.
        if self.health.as_ref().is_some_and(|it| it.cached_at.is_some()) {
            return view::badge(Tone::Neutral, "Reachable");
        }
        html! {
            (self.health_of(&node_subject(node)))
            @if node.state == ClusterNodeState::Draining { (view::badge(Tone::Warning, "Draining")) }
        }
    }
}

/// A single node that is not registered reports its health as the cluster's.
pub(super) fn node_subject(node: &ClusterNode) -> String {
    if node.address.is_empty() { "cluster".to_owned() } else { format!("node/{}", node.name) }
}

pub(super) fn partition_url(hub: &str, partition: u32) -> String {
    url("partition", &[("hub", hub), ("id", &partition.to_string())])
}

pub(super) fn role(partition: &Partition, replica: &Replica) -> &'static str {
    match &partition.voters {
        _ if partition.leader == Some(replica.node) => "leader",
        _ if replica.witness => "witness",
        Some(voters) if voters.contains(&replica.replica) => "follower",
        Some(_) => "learner",
        None => "replica",
    }
}

pub(super) fn lag(entries: Option<u64>) -> Markup {
    entries.map_or_else(
        view::unknown,
        |lag| html! { (number(lag)) @if lag == 1 { " entry" } @else { " entries" } },
    )
}

/// The warnings and errors of `subject`, or of all subjects if it is empty.
pub(super) fn findings(ctx: &Context<'_>, health: &ClusterHealth, subject: &str) -> Markup {
    let subjects = health.subjects.iter().filter(|it| subject.is_empty() || it.subject == subject);
    let all = subjects.flat_map(|it| it.findings.iter().map(|finding| (&it.subject, finding)));
    let mut all: Vec<_> = all.filter(|(_, finding)| finding.health != HealthState::Ok).collect();
    let key = |it: &api::HealthFinding| {
        (it.health != HealthState::Error, it.source.clone(), it.description.clone())
    };
    all.sort_by_cached_key(|it| key(it.1));
    let all: Vec<_> = all.chunk_by(|a, b| key(a.1) == key(b.1)).collect();
    let rows = html! {
        @for group in all.iter().take(FINDINGS_MAX) {
            @let finding = group[0].1;
            tr {
                td { (view::health(Some(finding.health))) }
                td {
                    @if finding.source == "outlast" && finding.property == "replicas" { "Replicas: " }
                    (view::prose(&finding.description))
                    @if finding.source != "outlast" {
                        p.muted { (clip(&finding.source, 40)) ": " (clip(&finding.property, 40)) }
                    }
                }
                td data-label="Affects" {
                    @for (subject, _) in group.iter().take(SUBJECTS_MAX) {
                        a.tag href=(subject_url(ctx, subject)) { (subject) }
                    }
                    @if group.len() > SUBJECTS_MAX { "+" (group.len() - SUBJECTS_MAX) }
                }
            }
        }
    };
    html! {
        @if !all.is_empty() { (view::table(&["Severity", "Finding", "Affects"], &rows)) }
        @if all.len() > FINDINGS_MAX {
            p.muted { (all.len() - FINDINGS_MAX) " more: " code { "outlast health show" } }
        }
    }
}

fn subject_url(ctx: &Context<'_>, subject: &str) -> String {
    match subject.split('/').collect::<Vec<_>>()[..] {
        ["node", name] => ctx.url("node", &[("id", name)]),
        ["hub", hub, partition] => url("partition", &[("hub", hub), ("id", partition)]),
        ["hub", hub] => url("map", &[("hub", hub), ("highlight", hub)]),
        ["catalog"] => ctx.url("recovery", &[]),
        _ => ctx.url("map", &[]),
    }
}
