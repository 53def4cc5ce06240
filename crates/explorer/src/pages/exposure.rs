//! What would stop or be lost if a node or fault domain failed now.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::{
    BackupStatus, ClusterNode, ClusterNodeState, ClusterPlan, DomainImpact, DomainLoss, Hub, HubOwnership,
};
use maud::{Markup, html};

use super::backups;
use crate::context::Context;
use crate::view::format::{clip, label, millis, or};
use crate::view::{self, Tone};

const DOMAINS_PER_ROW: usize = 12;
const ROWS_PER_LEVEL: usize = 6;

pub(super) struct Exposure<'a> {
    pub(super) plan: &'a ClusterPlan,
    pub(super) nodes: &'a [ClusterNode],
    pub(super) hubs: &'a [Hub],
    pub(super) backup: Option<&'a BackupStatus>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Effect {
    pub(super) tone: Tone,
    pub(super) service: String,
    pub(super) data: String,
}

impl Exposure<'_> {
    pub(super) fn effect(&self, loss: &DomainLoss) -> Effect {
        let Some(impact) = &loss.impact else {
            return Effect { tone: Tone::Unknown, service: "Unknown".to_owned(), data: String::new() };
        };
        let stopped = self.plan.hubs.iter().filter(|hub| hub.losses == 0);
        let stopped: Vec<&str> = stopped.filter_map(|it| it.hub.as_deref()).collect();
        let ownerless: Vec<&str> = self
            .hubs
            .iter()
            .filter(|hub| self.loses_owner(hub, impact))
            .map(|hub| hub.name.as_str())
            .collect();
        let has_stopped = self.plan.hubs.iter().any(|it| it.hub.is_none() && it.losses == 0);
        let (tone, service) = if has_stopped {
            (Tone::Bad, "Already without quorum".to_owned())
        } else if impact.stops_cluster {
            (Tone::Bad, "The whole cluster stops".to_owned())
        } else if !impact.stopped_hubs.is_empty() {
            (Tone::Bad, format!("Stops {}", impact.stopped_hubs.join(", ")))
        } else if !stopped.is_empty() {
            (Tone::Bad, format!("Already without quorum: {}", stopped.join(", ")))
        } else if self.is_uncertain() {
            (Tone::Unknown, "Unknown".to_owned())
        } else if !ownerless.is_empty() {
            (Tone::Warning, format!("Pauses {} until failover", ownerless.join(", ")))
        } else {
            (Tone::Good, "Keeps running".to_owned())
        };
        let data = if !impact.destroyed_hubs.is_empty() {
            self.destruction(&impact.destroyed_hubs)
        } else if tone == Tone::Bad {
            "The latest writes may be lost".to_owned()
        } else if tone == Tone::Unknown {
            "The effect on data is unknown".to_owned()
        } else {
            "Nothing is lost".to_owned()
        };
        Effect { tone, service: clip(&service, 120), data }
    }

    /// Whether a fact is missing that could make a loss worse than the plan says.
    fn is_uncertain(&self) -> bool {
        let lacks_owners = self.hubs.iter().any(|hub| hub.owner.is_none())
            || (self.hubs.is_empty() && self.plan.hubs.iter().any(|it| it.hub.is_some()));
        lacks_owners || self.nodes.is_empty() || self.plan.hubs.iter().any(|hub| hub.uncertain)
    }

    fn loses_owner(&self, hub: &Hub, impact: &DomainImpact) -> bool {
        let Some(owner) = hub.owner.as_ref().filter(|it| it.ownership == HubOwnership::OneSite) else {
            return false;
        };
        let is_up = |node: &&ClusterNode| {
            node.unresponsive_since.is_none() && node.state != ClusterNodeState::Removed
        };
        let mut site =
            self.nodes.iter().filter(is_up).filter(|it| it.site.as_ref() == Some(&owner.site)).peekable();
        site.peek().is_some() && site.all(|node| impact.nodes.contains(&node.id))
    }

    fn destruction(&self, hubs: &[String]) -> String {
        let describe = |hub: &String| match backups::of_hub(self.backup, hub).map(|it| (&it.url, it.rpo_ms)) {
            Some((None, _)) => format!("{hub} loses whole partitions and has no backup"),
            Some((Some(_), Some(rpo))) => {
                format!("{hub} needs a restore and loses {} of writes", millis(rpo))
            }
            Some((Some(_), None)) | None => {
                format!("{hub} loses whole partitions, and its backup state is unknown")
            }
        };
        clip(&hubs.iter().map(describe).collect::<Vec<_>>().join("; "), 400)
    }

    /// A table that groups the domains of each level by effect, worst first.
    pub(super) fn summary(&self, ctx: &Context<'_>) -> Markup {
        let rows = html! {
            @if self.plan.nodes == 0 {
                tr {
                    td { "Node" } td { "This node" } td { (view::badge(Tone::Bad, "All work stops")) }
                    td data-label="If it never returns" {
                        (or(&self.destruction(&ctx.session.hubs), "There is no data yet"))
                    }
                }
            }
            @for level in &self.plan.levels {
                @for (Reverse(effect), domains) in self.group(&level.domains).iter().take(ROWS_PER_LEVEL) {
                    tr {
                        td { (label(&level.level)) }
                        td {
                            @for domain in domains.iter().take(DOMAINS_PER_ROW) {
                                a.tag href=(ctx.url("map", &[("level", &level.level), ("domain", domain)])) {
                                    (or(domain, "unassigned"))
                                }
                            }
                            @if domains.len() > DOMAINS_PER_ROW { "+" (domains.len() - DOMAINS_PER_ROW) }
                        }
                        td { (view::badge(effect.tone, &effect.service)) }
                        td data-label="If it never returns" { (effect.data) }
                    }
                }
            }
        };
        html! {
            (view::table(&["Level", "Any one of", "Service", "Data, if it never returns"], &rows))
            @for warning in self.plan.warnings.iter().take(5) {
                p.muted { (view::prose(&view::format::sentence(warning))) }
            }
        }
    }

    fn group<'d>(&self, domains: &'d [DomainLoss]) -> BTreeMap<Reverse<Effect>, Vec<&'d str>> {
        let mut groups: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for loss in domains {
            groups.entry(Reverse(self.effect(loss))).or_default().push(&loss.domain);
        }
        groups
    }
}
