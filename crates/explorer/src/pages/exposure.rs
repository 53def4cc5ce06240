//! What would stop or be lost if a node or fault domain failed now.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::{BackupStatus, ClusterPlan, DomainImpact, DomainLoss, HubOutcome};
use maud::{Markup, html};

use super::backups;
use crate::context::Context;
use crate::view::format::{clip, label, millis, or};
use crate::view::{self, Tone};

const DOMAINS_PER_ROW: usize = 12;
const ROWS_PER_LEVEL: usize = 6;
const REASONS_MAX: usize = 5;
/// More than fit into the clipped text.
const DESTROYED_MAX: usize = 20;

pub(super) struct Exposure<'a> {
    pub(super) plan: &'a ClusterPlan,
    pub(super) backup: Option<&'a BackupStatus>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Effect {
    pub(super) tone: Tone,
    pub(super) service: String,
    pub(super) reasons: Vec<String>,
    pub(super) data: String,
}

/// The hubs that do not keep running, by outcome, the worst first.
fn outcomes(impact: &DomainImpact) -> String {
    let mut hubs: BTreeMap<HubOutcome, Vec<&str>> = BTreeMap::new();
    impact.hubs.iter().for_each(|it| hubs.entry(it.outcome).or_default().push(&it.hub));
    let parts =
        hubs.iter().rev().map(|(outcome, hubs)| format!("{}: {}", label(&outcome.words()), hubs.join(", ")));
    parts.collect::<Vec<_>>().join(". ")
}

impl Exposure<'_> {
    pub(super) fn effect(&self, loss: &DomainLoss) -> Effect {
        let Some(impact) = &loss.impact else {
            return Effect {
                tone: Tone::Unknown,
                service: "Unknown".to_owned(),
                reasons: Vec::new(),
                data: String::new(),
            };
        };
        let has_stopped = self.plan.hubs.iter().any(|it| it.hub.is_none() && it.losses == 0);
        let worst = impact.hubs.iter().map(|it| it.outcome).max().unwrap_or(HubOutcome::KeepsRunning);
        let (tone, service) = match worst {
            _ if has_stopped => (Tone::Bad, "Already without quorum".to_owned()),
            _ if impact.stops_cluster => (Tone::Bad, "The whole cluster stops".to_owned()),
            HubOutcome::AlreadyStopped | HubOutcome::Stops => (Tone::Bad, outcomes(impact)),
            HubOutcome::Unknown => (Tone::Unknown, outcomes(impact)),
            HubOutcome::Pauses => (Tone::Warning, outcomes(impact)),
            HubOutcome::NoWorkers => (Tone::Neutral, outcomes(impact)),
            HubOutcome::KeepsRunning => (Tone::Good, "Keeps running".to_owned()),
        };
        let reasons = impact.hubs.iter().filter(|it| it.outcome != HubOutcome::NoWorkers).take(REASONS_MAX);
        let reasons = reasons.map(|it| format!("{}: {}", it.hub, it.reason)).collect();
        let data = if !impact.destroyed_hubs.is_empty() {
            self.destruction(&impact.destroyed_hubs)
        } else if impact.stops_cluster || !impact.stopped_hubs.is_empty() {
            "The latest writes may be lost".to_owned()
        } else if tone == Tone::Unknown {
            "The effect on data is unknown".to_owned()
        } else {
            "Nothing is lost".to_owned()
        };
        Effect { tone, service: clip(&service, 120), reasons, data }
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
        clip(&hubs.iter().take(DESTROYED_MAX).map(describe).collect::<Vec<_>>().join("; "), 400)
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
                        td {
                            (view::badge(effect.tone, &effect.service))
                            @for reason in &effect.reasons { p.muted { (view::prose(reason)) } }
                        }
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
