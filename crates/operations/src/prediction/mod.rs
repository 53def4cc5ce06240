//! Predicts what each hub does if some nodes are lost. The map, `cluster plan`, `lease show` and the drills show this.
//!
//! A hub keeps running only if every condition is observed: the quorums, an owner, and workers for all its work. A
//! worker that is connected to a lost node counts as lost, because no node can tell whether it knows another.

mod facts;
#[cfg(test)]
mod tests;
pub mod tolerance;
mod work;

use std::collections::BTreeSet;

use api::{HubOutcome, HubPrediction};
use engine::catalog::backup::LinkRow;
use engine::catalog::{CATALOG, Lease};
use engine::id::{HubId, NodeId};
use node::catalog::layout::Layout;
use peers::gateway::work::WorkerGroup;
use runtime::config::Value;

pub use self::facts::Facts;
use self::facts::HubFacts;
use self::work::Work;
use crate::admin::quorum;

/// An outcome and its reason.
type Verdict = (HubOutcome, String);

/// The nodes that are assumed lost, beside those that are down already.
struct Loss<'a> {
    layout: &'a Layout,
    nodes: &'a BTreeSet<NodeId>,
    /// The hubs with a partition that then has no quorum, and the catalog if it has none.
    without_quorum: BTreeSet<HubId>,
}

impl<'a> Loss<'a> {
    fn new(layout: &'a Layout, nodes: &'a BTreeSet<NodeId>) -> Self {
        Self { layout, nodes, without_quorum: quorum::stopped_by(layout, nodes) }
    }

    fn spares(&self, node: NodeId) -> bool {
        !self.nodes.contains(&node) && !self.layout.absent.is_silent(node)
    }
}

/// Predicts losses in one state of a cluster.
#[derive(Debug)]
pub struct Predictor<'a> {
    layout: &'a Layout,
    facts: &'a Facts,
    /// The hubs whose voters are changing or unknown.
    unsure: BTreeSet<HubId>,
    /// The verdicts without any further loss.
    present: Vec<Verdict>,
}

impl<'a> Predictor<'a> {
    /// Assesses the present state.
    pub fn new(layout: &'a Layout, facts: &'a Facts) -> Self {
        let mut predictor = Self { layout, facts, unsure: quorum::unsure(layout), present: Vec::new() };
        predictor.present = predictor.verdicts(&BTreeSet::new()).into_iter().map(|it| it.1).collect();
        predictor
    }

    /// The outcome for every hub, including those for which this cluster is the standby.
    pub fn predict(&self, lost: &BTreeSet<NodeId>) -> Vec<HubPrediction> {
        let predict = |((hub, verdict), present): ((&String, Verdict), &Verdict)| {
            let (outcome, reason) = match present {
                (HubOutcome::Stops, why) => (HubOutcome::AlreadyStopped, why.clone()),
                _ => verdict,
            };
            HubPrediction { hub: hub.clone(), outcome, reason }
        };
        self.verdicts(lost).into_iter().zip(&self.present).map(predict).collect()
    }

    fn verdicts(&self, lost: &BTreeSet<NodeId>) -> Vec<(&'a String, Verdict)> {
        let loss = Loss::new(self.layout, lost);
        let hubs = self.facts.hubs.iter().map(|hub| (&hub.name, self.of_hub(hub, &loss)));
        let standbys = self.facts.links.iter().filter(|link| link.reserved != 0);
        hubs.chain(standbys.map(|link| (&link.hub, self.of_standby(link, &loss)))).collect()
    }

    fn of_hub(&self, hub: &HubFacts, loss: &Loss<'_>) -> Verdict {
        if let Some(group) = [CATALOG, hub.id].into_iter().find(|it| loss.without_quorum.contains(it)) {
            let mut why =
                format!("{} has no quorum", if group == CATALOG { "the catalog" } else { "a partition" });
            if self.facts.links.iter().any(|link| link.hub == hub.name) {
                why +=
                    &format!("; its standby cluster can take over with `outlast link failover {}`", hub.name);
            }
            return (HubOutcome::Stops, why);
        }
        if !hub.freezes.is_empty() {
            return (HubOutcome::Stops, format!("it is frozen ({})", hub.freezes.join(", ")));
        }
        let Some(lease) = hub.lease.as_ref().filter(|_| !self.facts.is_partial) else {
            return (HubOutcome::Unknown, "its state could not be read".to_owned());
        };
        let verdict = self.of_workers(hub, lease, loss);
        let mut up = self.layout.nodes.iter().filter(|it| !self.layout.absent.is_silent(it.id));
        // More workers can only improve an outcome.
        if let Some(node) = up.find(|it| !self.facts.answered.contains(&it.id))
            && verdict.0 != HubOutcome::KeepsRunning
        {
            return (HubOutcome::Unknown, format!("node {} did not report its workers", node.name));
        }
        self.unless_unsure(hub.id, verdict)
    }

    fn unless_unsure(&self, hub: HubId, verdict: Verdict) -> Verdict {
        if verdict.0 != HubOutcome::Stops && (self.unsure.contains(&hub) || self.unsure.contains(&CATALOG)) {
            return (HubOutcome::Unknown, "the voters are changing or unknown".to_owned());
        }
        verdict
    }

    /// The verdict with the workers that remain, or else with those that hosted services will start in their place.
    fn of_workers(&self, hub: &HubFacts, lease: &Lease, loss: &Loss<'_>) -> Verdict {
        let Facts { services, hosts, replace_after, .. } = self.facts;
        let work = Work { facts: self.facts, hub, lease, loss };
        let (mut remaining, mut restarted, mut names) = (Vec::new(), Vec::new(), Vec::new());
        remaining.extend(hub.workers.iter().filter(|(node, _)| loss.spares(*node)).map(|(_, group)| group));
        for service in services.iter().filter(|it| it.definition().is_some_and(|it| it.hub == hub.name)) {
            let Some(node) = loss.nodes.iter().find(|it| hosts.is_connected(&service.name, it.0)) else {
                continue;
            };
            let app =
                service.definition().map(|it| &it.app).filter(|it| !it.is_empty()).unwrap_or(&service.name);
            let there = || hub.workers.iter().filter(|it| it.0 == *node).map(|it| &it.1);
            let Some(group) = there().find(|it| it.app == *app).or(there().next()) else {
                return (HubOutcome::Unknown, format!("service {} works through another node", service.name));
            };
            let successors = hosts.successors(service, services, loss.nodes);
            restarted.extend(
                successors.into_iter().map(|to| WorkerGroup { site: to.site.clone(), ..group.clone() }),
            );
            names.push(service.name.as_str());
        }
        let verdict = work.with(&remaining);
        if verdict.0 != HubOutcome::Stops || names.is_empty() {
            return verdict;
        }
        remaining.extend(&restarted);
        match (work.with(&remaining), names.join(", ")) {
            ((HubOutcome::KeepsRunning | HubOutcome::Pauses, _), names) => {
                let after = Value::Duration(*replace_after);
                (HubOutcome::Pauses, format!("service {names} restarts on another node after {after}"))
            }
            (_, names) if restarted.is_empty() => {
                (HubOutcome::Stops, format!("no other node can run service {names}"))
            }
            (verdict, _) => verdict,
        }
    }

    fn of_standby(&self, link: &LinkRow, loss: &Loss<'_>) -> Verdict {
        if loss.without_quorum.contains(&CATALOG) {
            return (
                HubOutcome::Stops,
                "the catalog has no quorum, so this standby cannot take over".to_owned(),
            );
        }
        let verdict = if link.nodes.iter().any(|node| loss.spares(NodeId(*node))) {
            (HubOutcome::KeepsRunning, "as the standby".to_owned())
        } else {
            (
                HubOutcome::Pauses,
                "another node first has to read this standby's copy from the store".to_owned(),
            )
        };
        self.unless_unsure(CATALOG, verdict)
    }

    /// What keeps a hub's owner site from working now, or else what follows if it is lost.
    pub fn failover(&self, hub: &str) -> Option<HubPrediction> {
        let lease = self.facts.hubs.iter().find(|it| it.name == hub)?.lease.as_ref();
        let at_owner =
            self.layout.nodes.iter().filter(|it| lease.is_some_and(|lease| it.site == lease.owner));
        let of_hub = |lost| self.predict(&lost).into_iter().find(|it| it.hub == hub);
        let present = of_hub(BTreeSet::new()).filter(|it| it.outcome >= HubOutcome::Pauses);
        present.or_else(|| of_hub(at_owner.map(|it| it.id).collect()))
    }
}
