//! The loss of the cluster's quorum as one finding, in place of the many that follow from it.

use api::{ClusterHealth, ClusterNode, ClusterNodeState, NodeStatus};
use maud::{Markup, html};

use crate::context::Context;
use crate::params::url;
use crate::view::format::relative;
use crate::view::{self, Page, Tone};

const NOT_SERVING: &str = "OL-4009";
const CATALOG_UNAVAILABLE: &str = "OL-5031";
const QUORUM_LOST: &str = "OL-7040";
const NODE_UNRESPONSIVE: &str = "OL-5033";
const NO_LEADER: &str = "OL-5032";
const OWNER_DOWN: &str = "OL-5040";
/// Warning codes and health properties that only restate the loss.
const CONSEQUENCES: [&str; 10] = [
    NOT_SERVING,
    CATALOG_UNAVAILABLE,
    QUORUM_LOST,
    NODE_UNRESPONSIVE,
    NO_LEADER,
    OWNER_DOWN,
    "leader",
    "replicas",
    "silence",
    "voters",
];

/// The codes that show the loss. Empty if the node has a quorum, or its status does not explain why not.
pub(super) fn codes(status: &NodeStatus, nodes: &[ClusterNode]) -> Vec<&'static str> {
    let count = |code: &str| status.warnings.iter().filter(|it| it.code == code).count();
    let members = nodes.iter().filter(|it| it.state != ClusterNodeState::Removed).count();
    // The node takes some seconds to declare the loss.
    let is_minority = count(QUORUM_LOST) > 0 || (members > 0 && 2 * count(NODE_UNRESPONSIVE) >= members);
    let is_lost = count(NOT_SERVING) > 0 || (is_minority && count(CATALOG_UNAVAILABLE) > 0);
    [NOT_SERVING, QUORUM_LOST, CATALOG_UNAVAILABLE]
        .into_iter()
        .filter(|code| is_lost && count(code) > 0)
        .take(2)
        .collect()
}

/// Keeps the findings that have another cause, such as a full disk.
pub(super) fn drop_consequences(status: &mut NodeStatus, health: Option<&mut ClusterHealth>) {
    status.warnings.retain(|it| !CONSEQUENCES.contains(&it.code.as_str()));
    for subject in health.into_iter().flat_map(|it| &mut it.subjects) {
        subject.findings.retain(|it| it.source != "outlast" || !CONSEQUENCES.contains(&it.property.as_str()));
    }
}

/// Stands in for the overview. `other` holds the remaining findings.
pub(super) fn page(ctx: &Context<'_>, codes: &[&str], nodes: &[ClusterNode], other: &Markup) -> Page {
    let members = Vec::from_iter(nodes.iter().filter(|it| it.state != ClusterNodeState::Removed));
    let down = Vec::from_iter(members.iter().filter(|it| it.unresponsive_since.is_some()));
    let body = html! {
        div.notice.bad.outage {
            strong {
                "No quorum: "
                @if down.is_empty() { "too few seed nodes respond" } @else {
                    "this node cannot reach " (Vec::from_iter(down.iter().map(|it| it.name.as_str())).join(", "))
                }
            }
            p {
                @if let Some(at) = down.iter().filter_map(|it| it.unresponsive_since.as_ref()).max() {
                    "That leaves " (members.len() - down.len()) " of " (members.len()) " nodes. The last contact was "
                    (relative(at, ctx.now)) ". "
                }
                @if codes.contains(&NOT_SERVING) { "This node is not serving. " }
                "If the others are running, use one of them and check the network. Otherwise, start them again."
                @for code in codes { " " (view::code(code)) }
            }
            div.buttons {
                a.button.accent href=(ctx.url("recovery", &[])) { "See how to recover" }
                a.button href=(ctx.url("map", &[])) { "Cluster map" }
            }
        }
        @if !other.0.is_empty() { (view::card("Other findings", other)) }
        (view::card("Task hubs", &html! {
            p.muted { "You can still read the replicas that this node holds." }
            div.buttons { @for hub in &ctx.session.hubs { a.button href=(url("instances", &[("hub", hub)])) { (hub) } } }
        }))
        (view::command("outlast recovery status"))
    };
    Page { badge: view::badge(Tone::Bad, "Error"), ..Page::live("Overview", body) }
}
