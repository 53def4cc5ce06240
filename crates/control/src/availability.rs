//! The check before every planned stop of a node or a service instance.
//!
//! A stop must leave every Raft group a quorum, every service a ready instance and every volatile hub its data. Only
//! what has no redundancy can be waived. A replica or instance that has not reported counts as down.

use std::collections::BTreeSet;
use std::fmt;

use engine::catalog::NodeState;
use engine::catalog::services::Service;
use engine::catalog::services::placement::{Host, HostState, choose};
use engine::id::NodeId;
use engine::time::Timestamp;

use crate::stop_check::{self, StopBlocker, VoterSet};
use crate::{Layout, mutants};

/// What depends on the running nodes.
#[derive(Debug, Clone, Default)]
pub struct Availability {
    /// The quorums.
    pub voters: Vec<VoterSet>,
    /// The hosted services.
    pub services: Vec<InstanceSet>,
    /// The volatile hubs that no quorum protects.
    pub volatile: Vec<VolatileHub>,
}

/// The instances of a service, of which one must stay ready.
#[derive(Debug, Clone)]
pub struct InstanceSet {
    /// The service's name.
    pub service: String,
    /// How many instances it should have.
    pub size: usize,
    /// The nodes whose instance is ready on its assigned version, and so is not about to be replaced.
    pub ready: BTreeSet<NodeId>,
}

/// A volatile hub that has a partition with fewer than three replicas.
#[derive(Debug, Clone)]
pub struct VolatileHub {
    /// The hub's name.
    pub name: String,
    /// When it was created.
    pub created: Timestamp,
    /// The nodes of those replicas.
    pub nodes: BTreeSet<NodeId>,
}

/// The harm that an operator has accepted.
#[derive(Debug, Clone, Copy, Default)]
pub struct Waivers {
    /// An outage of groups with fewer than three voters and of services with one instance.
    pub downtime: bool,
    /// The loss of the volatile hubs that existed at this time.
    pub erasure: Option<Timestamp>,
}

/// Why a stop is unsafe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocker {
    /// A group would have no quorum.
    Quorum(StopBlocker),
    /// This service would have no ready instance.
    LastInstance(String),
    /// This volatile hub would lose its data.
    Erases(String),
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quorum(blocker) => write!(f, "{blocker}"),
            Self::LastInstance(service) => write!(f, "service {service} would have no ready instance"),
            Self::Erases(hub) => {
                write!(f, "the restart would erase volatile hub {hub}, which needs --erase-volatile")
            }
        }
    }
}

impl Availability {
    /// Checks that the `stopping` nodes can be down together.
    pub fn check(&self, stopping: &BTreeSet<NodeId>, waivers: Waivers) -> Result<(), Blocker> {
        for hub in self.volatile.iter().filter(|it| waivers.erasure.is_none_or(|at| it.created > at)) {
            if !hub.nodes.is_disjoint(stopping) {
                return Err(Blocker::Erases(hub.name.clone()));
            }
        }
        for set in self.voters.iter().filter(|it| it.is_redundant() || !waivers.downtime) {
            stop_check::check(std::slice::from_ref(set), stopping).map_err(Blocker::Quorum)?;
        }
        for set in self.services.iter().filter(|it| it.size > 1 || !waivers.downtime) {
            if !set.ready.is_empty()
                && set.ready.is_subset(stopping)
                && !mutants::active("rollout-stops-the-last-instance")
            {
                return Err(Blocker::LastInstance(set.service.clone()));
            }
        }
        Ok(())
    }
}

/// The volatile hubs that the restart of a single node can erase. A standalone node is `me`.
pub fn volatile_hubs(layout: &Layout, me: NodeId) -> Vec<VolatileHub> {
    let hubs = layout.hubs.iter().filter(|it| it.volatile && it.deleted.is_none()).map(|hub| {
        let small = layout.placements.iter().filter(|it| {
            // A learner holds no complete copy yet, and replicas above the target are about to go.
            let voters = layout.voters.get(&(it.hub, it.partition)).map_or(0, Vec::len);
            let is_small =
                it.replicas.len() < 3 || (1..3).contains(&voters) || (1..3).contains(&hub.replicas_target);
            it.hub == hub.id && is_small
        });
        let nodes = small.flat_map(|it| &it.replicas).map(|it| it.node);
        let nodes = nodes.chain(layout.nodes.is_empty().then_some(me)).collect();
        VolatileHub { name: hub.name.clone(), created: hub.created, nodes }
    });
    hubs.filter(|it| !it.nodes.is_empty()).collect()
}

/// The nodes that should run a service now, in ascending order: its placement, and each ready instance elsewhere whose
/// successor is not ready yet. A single instance leaves a node that is `restarting`, if it can.
pub fn next_assignment(
    service: &Service,
    hosts: &[Host<'_>],
    ready: &BTreeSet<NodeId>,
    restarting: &BTreeSet<NodeId>,
) -> Vec<u64> {
    let mut nodes = Vec::new();
    if service.instances == 1 {
        let staying: Vec<_> = hosts.iter().copied().filter(|it| !restarting.contains(&it.node.id)).collect();
        nodes = choose(service, &staying);
    }
    if nodes.is_empty() {
        nodes = choose(service, hosts);
    }
    if service.instances == 0 || mutants::active("rollout-stops-before-the-successor") {
        return nodes;
    }
    let mut leaving: Vec<_> = hosts.iter().filter(|it| !nodes.contains(&it.node.id.0)).collect();
    // One missed poll does not prove that an instance is down.
    leaving.retain(|it| {
        service.version_on(it.node.id).is_some()
            && (ready.contains(&it.node.id) || it.state == HostState::Unresponsive)
    });
    leaving.sort_by_key(|it| !ready.contains(&it.node.id));
    if nodes.is_empty() {
        leaving.retain(|it| it.node.state == NodeState::Draining);
    } else {
        let serves = |node: NodeId| ready.contains(&node) && !restarting.contains(&node);
        leaving.truncate(nodes.iter().filter(|node| !serves(NodeId(**node))).count());
    }
    nodes.extend(leaving.iter().map(|it| it.node.id.0));
    nodes.sort_unstable();
    nodes
}
