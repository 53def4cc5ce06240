//! Preflight checks and target selection for moving an app lease.
//!
//! The checks use one node's view and have no side effects, so a dry run reports exactly what would block a
//! real move.

use std::collections::{BTreeMap, BTreeSet};

use api::{MoveMode, NewLeaseMove};
use engine::catalog::{LeaseOwner, MoveReason, NodeState, NodeView};
use engine::id::{HubId, NodeId};
use engine::partition::feed::command::LeaseCause;
use node::leases::preflight::Preflight;
use node::leases::status::LeaseStatus;
use partition::dispatch::{Needed, NeededKind};

use super::AdminError;

/// Maximum lag in log entries. A partition is unavailable while its new leader catches up.
const BEHIND_MAX: u64 = 10_000;
/// Maximum number of work types listed in a message.
const LISTED_WORK_MAX: usize = 5;

/// A condition that blocks a move. Sites and owners are formatted by [`describe_owner`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Blocker {
    #[error("a move to {0} is already in progress")]
    MoveInProgress(String),
    #[error("it is at {0} already")]
    AlreadyOwner(String),
    #[error("no node is at {site}; the cluster has {known}")]
    UnknownSite { site: String, known: String },
    #[error("{0} has only witnesses, which cannot lead")]
    OnlyWitnesses(String),
    #[error("{site} is drained; run `outlast lease resume {name}` first")]
    SiteDrained { site: String, name: String },
    #[error("none of the {nodes} nodes at {site} is reachable")]
    SiteUnreachable { site: String, nodes: usize },
    #[error("every node at {0} is draining")]
    NodesDraining(String),
    #[error("{partitions} partitions have no reachable replica at {site}")]
    ReplicasUnreachable { site: String, partitions: usize },
    #[error("no partition has a replica at {0}")]
    NoReplicas(String),
    #[error("partitions {0} do not respond")]
    PartitionsUnresponsive(String),
    #[error("no worker at {site} handles {work}")]
    NoWorker { site: String, work: String },
    #[error("no worker is connected at {0}; start one, or ask an operator to move the hub")]
    NoWorkerConnected(String),
    #[error("replicas at {site} are {entries} log entries behind")]
    ReplicationLag { site: String, entries: u64 },
}

/// The result of the preflight checks.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Assessment {
    /// The move is allowed if this is empty.
    pub blockers: Vec<Blocker>,
    /// Consequences that do not block the move.
    pub notes: Vec<String>,
}

/// The site that a move request selects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// Exactly this site.
    Site(String),
    /// The first of these sites that has workers, or else the first. Empty if no site is eligible.
    BestOf(Vec<String>),
}

/// Checks the request's `from` precondition and determines the cause and target of the move.
pub fn choose_target(
    status: &LeaseStatus,
    hub: &str,
    request: &NewLeaseMove,
) -> Result<(LeaseCause, Target), AdminError> {
    if let Some(from) = request.from.as_ref().filter(|from| **from != status.lease.owner) {
        let detail = format!(
            "{hub} is not at site {from:?}: its owner is {}",
            describe_owner(status.lease.lease_owner())
        );
        return Err(AdminError::LeaseMoveRejected(detail));
    }
    match (&request.to, request.release) {
        (Some(to), false) => Ok((LeaseCause::HandOver, Target::Site(to.clone()))),
        (None, false) if request.app.is_some() => {
            Ok((LeaseCause::HandOver, Target::Site(status.lease.owner.clone())))
        }
        (None, false) => Ok((LeaseCause::TakeOver, Target::Site(status.here.clone()))),
        (None, true) => Ok((LeaseCause::Release, Target::BestOf(successors(status)))),
        (Some(_), true) => {
            Err(AdminError::InvalidRequest("`to` and `release` are mutually exclusive".to_owned()))
        }
    }
}

/// The reason to record with an operator's move.
pub fn reason(mode: MoveMode) -> MoveReason {
    if mode == MoveMode::Forced { MoveReason::Forced } else { MoveReason::Unspecified }
}

/// Formats a site and optional app. The text is also part of audit events and approval requests.
pub fn describe_owner(party: LeaseOwner<'_>) -> String {
    let app = if party.app.is_empty() { String::new() } else { format!(", app {:?}", party.app) };
    match party.site {
        "" => format!("the site without a name{app}"),
        site => format!("site {site:?}{app}"),
    }
}

/// Checks a target against the catalog and node liveness, without querying partitions.
pub fn check_site_eligible(status: &LeaseStatus, party: LeaseOwner<'_>) -> Assessment {
    let mut plan = Assessment::default();
    let at_site = |site| describe_owner(LeaseOwner { site, app: "" });
    let (to, site) = (party.site, at_site(party.site));
    if let Some(moving) = &status.lease.moving {
        plan.blockers.push(Blocker::MoveInProgress(describe_owner(moving.lease_owner())));
    } else if party == status.lease.lease_owner() {
        plan.blockers.push(Blocker::AlreadyOwner(describe_owner(party)));
        return plan;
    }
    if status.lease.is_every_sites() && to != status.lease.owner {
        plan.notes
            .push("every site works, so no work moves; the owner counts again under one-site".to_owned());
    }
    let nodes = nodes_at(status, to);
    if nodes.is_empty() {
        // A single node may never have registered.
        if !(status.layout.nodes.is_empty() && to == status.here) {
            let sites = status.layout.nodes.iter().map(|node| &node.site).chain([&status.here]);
            let known: BTreeSet<String> = sites.map(|site| at_site(site)).collect();
            let known = known.into_iter().collect::<Vec<String>>().join(", ");
            plan.blockers.push(Blocker::UnknownSite { site, known });
        }
        return plan;
    }
    let nodes: Vec<&NodeView> = nodes.into_iter().filter(|node| !node.witness).collect();
    if nodes.is_empty() {
        plan.blockers.push(Blocker::OnlyWitnesses(site));
        return plan;
    }
    let ids: BTreeSet<NodeId> = nodes.iter().map(|node| node.id).collect();
    if status.lease.policy.drained.iter().any(|drained| drained == to) {
        plan.blockers.push(Blocker::SiteDrained { site: site.clone(), name: to.to_owned() });
    }
    if ids.is_disjoint(&status.up) {
        plan.blockers.push(Blocker::SiteUnreachable { site: site.clone(), nodes: nodes.len() });
    }
    if nodes.iter().all(|node| node.state == NodeState::Draining) {
        plan.blockers.push(Blocker::NodesDraining(site.clone()));
    }
    let of_hub = status.layout.placements.iter().filter(|it| it.hub == HubId(status.lease.hub));
    let (there, elsewhere): (Vec<_>, Vec<_>) =
        of_hub.partition(|placement| placement.replicas.iter().any(|replica| ids.contains(&replica.node)));
    let answers = |node: NodeId| ids.contains(&node) && status.up.contains(&node);
    let unreachable =
        there.iter().filter(|it| !it.replicas.iter().any(|replica| answers(replica.node))).count();
    if unreachable > 0 && !ids.is_disjoint(&status.up) {
        plan.blockers.push(Blocker::ReplicasUnreachable { site: site.clone(), partitions: unreachable });
    }
    if there.is_empty() {
        plan.blockers.push(Blocker::NoReplicas(site));
    } else if !elsewhere.is_empty() {
        let (some, all) = (elsewhere.len(), there.len() + elsewhere.len());
        plan.notes
            .push(format!("{some} of {all} partitions have no replica at {site} and are led elsewhere"));
    }
    plan
}

/// Adds the blockers and notes that follow from the partitions' reports.
pub fn check_partitions(preflight: &Preflight, site: &str, plan: &mut Assessment) {
    let Preflight { untaken, has_workers, activities, behind, silent, partial } = preflight;
    if !silent.is_empty() {
        let list: Vec<String> = silent.iter().map(ToString::to_string).collect();
        plan.blockers.push(Blocker::PartitionsUnresponsive(list.join(", ")));
    }
    if !untaken.is_empty() {
        let list: Vec<String> = untaken.iter().take(LISTED_WORK_MAX).map(describe_work).collect();
        let more = untaken.len().saturating_sub(LISTED_WORK_MAX);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        plan.blockers.push(Blocker::NoWorker { site: site.to_owned(), work: list.join(", ") + &more });
    } else if !has_workers {
        plan.notes.push(format!("no worker is connected at {site}; no current work needs one"));
    }
    if *behind > BEHIND_MAX {
        plan.blockers.push(Blocker::ReplicationLag { site: site.to_owned(), entries: *behind });
    }
    if *activities > 0 {
        plan.notes.push(format!(
            "{activities} running activities will finish where they are, and their results will be accepted"
        ));
    }
    if !partial.is_empty() {
        plan.notes.push("only some of the open orchestrations were checked".to_owned());
    }
}

fn nodes_at<'a>(status: &'a LeaseStatus, site: &str) -> Vec<&'a NodeView> {
    status.layout.nodes.iter().filter(|node| node.site == site).collect()
}

/// Eligible sites other than the owner: the preferred site first, then by number of reachable nodes.
pub fn successors(status: &LeaseStatus) -> Vec<String> {
    let mut sites: BTreeMap<&str, usize> = BTreeMap::new();
    for node in status.layout.nodes.iter().filter(|node| node.site != status.lease.owner && !node.witness) {
        *sites.entry(&node.site).or_default() += usize::from(status.up.contains(&node.id));
    }
    let preferred = status.lease.policy.preferred.as_deref();
    let ranked: BTreeSet<(bool, usize, &str)> = sites
        .into_iter()
        .filter(|&(site, _)| {
            check_site_eligible(status, LeaseOwner { site, app: &status.lease.app }).blockers.is_empty()
        })
        .map(|(site, up)| (Some(site) == preferred, up, site))
        .collect();
    ranked.into_iter().rev().map(|(_, _, site)| site.to_owned()).collect()
}
/// Formats the kind, name and version of work.
pub fn describe_work(needed: &Needed) -> String {
    let kind = match needed.kind() {
        NeededKind::Orchestration => "orchestration",
        NeededKind::Activity => "activity",
        NeededKind::Entity => "entity",
    };
    let version = Some(&needed.version).filter(|version| !version.is_empty());
    let version = version.map_or_else(String::new, |version| format!(" version {version:?}"));
    format!("{kind} {:?}{version}", needed.name)
}
