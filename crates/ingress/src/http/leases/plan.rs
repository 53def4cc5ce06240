//! Whether a lease can move to a site, as far as one node sees.
//!
//! Nothing is asked here, and nothing is changed: the same text is a dry run's answer and a refusal's reason.

use std::collections::{BTreeMap, BTreeSet};

use engine::catalog::{NodeState, NodeView, Party};
use engine::id::{HubId, NodeId};
use server::node::cluster::leases::preflight::Preflight;
use server::node::cluster::leases::status::LeaseStatus;

use super::shaped;

/// A replica that lacks more takes long to lead, and its partition would stand still meanwhile.
const BEHIND_MAX: u64 = 10_000;
/// Kinds of work that a message names.
const UNTAKEN_TOLD: usize = 5;

/// What speaks against a move, and what does not but should be known.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) against: Vec<String>,
    pub(super) notes: Vec<String>,
}

/// How messages call an owner, or a site alone where no app is named.
pub(super) fn named(party: Party<'_>) -> String {
    let app = if party.app.is_empty() { String::new() } else { format!(", app {:?}", party.app) };
    match party.site {
        "" => format!("the site without a name{app}"),
        site => format!("site {site:?}{app}"),
    }
}

pub(super) fn plan(sight: &LeaseStatus, party: Party<'_>) -> Plan {
    let mut plan = Plan::default();
    let at_site = |site| named(Party { site, app: "" });
    let (to, site) = (party.site, at_site(party.site));
    if let Some(moving) = &sight.lease.moving {
        plan.against.push(format!("it is on its way to {} already", named(moving.party())));
    } else if party == sight.lease.party() {
        plan.against.push(format!("it is at {} already", named(party)));
        return plan;
    }
    let nodes = at(sight, to);
    if nodes.is_empty() {
        // A node alone need not have said who it is.
        if !(sight.layout.nodes.is_empty() && to == sight.here) {
            let sites = sight.layout.nodes.iter().map(|node| &node.site).chain([&sight.here]);
            let known: BTreeSet<String> = sites.map(|site| at_site(site)).collect();
            let known = known.into_iter().collect::<Vec<String>>().join(", ");
            plan.against.push(format!("no node is at {site}; there are {known}"));
        }
        return plan;
    }
    let nodes: Vec<&NodeView> = nodes.into_iter().filter(|node| !node.witness).collect();
    if nodes.is_empty() {
        plan.against.push(format!("{site} has only witnesses, which lead nothing"));
        return plan;
    }
    let ids: BTreeSet<NodeId> = nodes.iter().map(|node| node.id).collect();
    if sight.lease.policy.drained.iter().any(|drained| drained == to) {
        plan.against.push(format!("{site} is drained, until `outlast lease resume {to}`"));
    }
    if ids.is_disjoint(&sight.up) {
        plan.against.push(format!("none of the {} nodes at {site} answers", nodes.len()));
    }
    if nodes.iter().all(|node| node.state == NodeState::Draining) {
        plan.against.push(format!("every node at {site} is draining"));
    }
    let of_hub = sight.layout.placements.iter().filter(|it| it.hub == HubId(sight.lease.hub));
    let (there, elsewhere): (Vec<_>, Vec<_>) =
        of_hub.partition(|placement| placement.replicas.iter().any(|replica| ids.contains(&replica.node)));
    let answers = |node: NodeId| ids.contains(&node) && sight.up.contains(&node);
    let unheard = there.iter().filter(|it| !it.replicas.iter().any(|replica| answers(replica.node))).count();
    if unheard > 0 && !ids.is_disjoint(&sight.up) {
        plan.against.push(format!("{unheard} partitions have no replica at {site} on a node that answers"));
    }
    if there.is_empty() {
        plan.against.push(format!("no partition has a replica at {site}"));
    } else if !elsewhere.is_empty() {
        let (some, all) = (elsewhere.len(), there.len() + elsewhere.len());
        plan.notes
            .push(format!("{some} of {all} partitions have no replica at {site} and are led elsewhere"));
    }
    plan
}

/// Adds what the hub's partitions would find at a site.
pub(super) fn judge(prospect: &Preflight, site: &str, plan: &mut Plan) {
    let Preflight { untaken, has_workers, activities, behind, silent, partial } = prospect;
    if !silent.is_empty() {
        let list: Vec<String> = silent.iter().map(ToString::to_string).collect();
        plan.against.push(format!("partitions {} do not answer", list.join(", ")));
    }
    if !untaken.is_empty() {
        let list: Vec<String> = untaken.iter().take(UNTAKEN_TOLD).map(shaped::work).collect();
        let more = untaken.len().saturating_sub(UNTAKEN_TOLD);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        plan.against.push(format!("no worker at {site} takes {}{more}", list.join(", ")));
    } else if !has_workers {
        plan.notes.push(format!("no worker is connected at {site}; nothing needs one now"));
    }
    if *behind > BEHIND_MAX {
        plan.against.push(format!("replicas at {site} are {behind} log entries behind"));
    }
    if *activities > 0 {
        plan.notes.push(format!("{activities} activities go on where they are, and their results count"));
    }
    if !partial.is_empty() {
        plan.notes.push("there are more open orchestrations than were looked at".to_owned());
    }
}

fn at<'a>(sight: &'a LeaseStatus, site: &str) -> Vec<&'a NodeView> {
    sight.layout.nodes.iter().filter(|node| node.site == site).collect()
}

/// Where a lease can go that its owner is not to have any more, the best first: the site that the hub prefers,
/// then those with the most nodes that answer.
pub(super) fn successors(sight: &LeaseStatus) -> Vec<String> {
    let mut sites: BTreeMap<&str, usize> = BTreeMap::new();
    for node in sight.layout.nodes.iter().filter(|node| node.site != sight.lease.owner && !node.witness) {
        *sites.entry(&node.site).or_default() += usize::from(sight.up.contains(&node.id));
    }
    let preferred = sight.lease.policy.preferred.as_deref();
    let ranked: BTreeSet<(bool, usize, &str)> = sites
        .into_iter()
        .filter(|&(site, _)| plan(sight, Party { site, app: &sight.lease.app }).against.is_empty())
        .map(|(site, up)| (Some(site) == preferred, up, site))
        .collect();
    ranked.into_iter().rev().map(|(_, _, site)| site.to_owned()).collect()
}
