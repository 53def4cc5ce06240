//! Explains why a partition cannot be placed, and which guarantees a layout lacks.
//!
//! Each rejected node is counted under the first reason that applies.

use std::collections::BTreeMap;
use std::fmt;

use crate::catalog::placement::domains::{self, Level};
use crate::catalog::placement::{Loads, Requirements};
use crate::catalog::{NodeView, PlacementPolicy};
use crate::id::NodeId;

/// A node that cannot be chosen, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedCandidate {
    /// The node's name.
    pub node: String,
    /// Its condition: draining, removed, unresponsive, full, out of disk space, or forbidden by the hub's policy.
    pub is: &'static str,
}

/// Why a partition cannot be placed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotPlaced {
    /// There are fewer nodes than replicas.
    TooFew {
        /// Replicas required, each on its own node.
        needed: usize,
        /// Total number of nodes.
        of: usize,
        /// Number of eligible nodes.
        left: usize,
        /// The ineligible nodes.
        rejected: Vec<RejectedCandidate>,
    },
    /// All nodes share one fault domain, and the operator has not accepted that.
    OneDomain {
        /// The failure level to tolerate.
        level: Level,
        /// The shared domain; empty if unspecified.
        domain: String,
        /// A node in it.
        like: String,
        /// Total number of nodes.
        of: usize,
        /// Nodes that are ineligible for another reason.
        rejected: Vec<RejectedCandidate>,
    },
}

impl fmt::Display for NotPlaced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFew { needed, of, left, rejected } => {
                write!(
                    f,
                    "{needed} replicas need one node each, but only {left} of {of} nodes are eligible"
                )?;
                write_rejected(f, rejected)
            }
            Self::OneDomain { level, domain, like, of, rejected } => {
                let others = of - rejected.len();
                write!(f, "{others} of {of} nodes are in one {level}, ")?;
                let named = if domain.is_empty() { "which has no name" } else { domain.as_str() };
                write!(f, "{named}, including {like:?}: losing it would lose every replica")?;
                write_rejected(f, rejected)
            }
        }
    }
}

impl std::error::Error for NotPlaced {}

fn write_rejected(f: &mut fmt::Formatter<'_>, rejected: &[RejectedCandidate]) -> fmt::Result {
    for (at, RejectedCandidate { node, is }) in rejected.iter().enumerate() {
        write!(f, "{} {node:?} is {is}", if at == 0 { ":" } else { "," })?;
    }
    Ok(())
}

/// The condition that bars a node from a partition whose replicas are on `now`. A full node keeps its replicas, which
/// move only if the layout gets no worse.
pub fn barred(
    node: &NodeView,
    policy: &PlacementPolicy,
    loads: &Loads,
    now: &[NodeId],
) -> Option<&'static str> {
    let is_full =
        !now.contains(&node.id) && node.spare_capacity(loads.get(&node.id).copied().unwrap_or(0)) == 0;
    policy.keeps_off(&node.fault_domain).or(is_full.then_some("full"))
}

/// A requested property that a layout lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Warning {
    /// Fewer replicas than there should be.
    FewReplicas {
        /// Number of replicas placed.
        placed: usize,
        /// Number of replicas requested.
        target: usize,
    },
    /// A replica violates its hub's placement policy.
    Misplaced(RejectedCandidate),
    /// The loss of one domain stops the partition.
    DomainIsFatal {
        /// The domain's level.
        level: Level,
        /// The domain's name; empty if unspecified.
        domain: String,
        /// Number of replicas in the domain.
        replicas: usize,
        /// Total number of replicas.
        of: usize,
    },
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FewReplicas { placed, target } => {
                write!(f, "{placed} replicas, below the target of {target}")
            }
            Self::Misplaced(RejectedCandidate { node, is }) => {
                write!(f, "a replica is on {node:?}, which is {is}")
            }
            Self::DomainIsFatal { level, domain, replicas, of } => {
                let domain = if domain.is_empty() { "without a name" } else { domain.as_str() };
                write!(
                    f,
                    "losing the {level} {domain} would lose {replicas} of {of} replicas, leaving no quorum"
                )
            }
        }
    }
}

/// The requirements that a placement on these nodes misses.
pub fn warnings(nodes: &[NodeView], chosen: &[NodeId], requirements: Requirements) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let (placed, target) = (chosen.len(), requirements.target);
    if placed < target {
        warnings.push(Warning::FewReplicas { placed, target });
    }
    for node in nodes.iter().filter(|node| chosen.contains(&node.id)) {
        let why = requirements.policy.keeps_off(&node.fault_domain);
        warnings.extend(why.map(|is| Warning::Misplaced(RejectedCandidate { node: node.name.clone(), is })));
    }
    let level = Level::of(requirements.survive);
    for (domain, replicas) in counts(nodes, chosen, level) {
        if is_fatal(replicas, placed) {
            let domain = domain.to_owned();
            warnings.push(Warning::DomainIsFatal { level, domain, replicas, of: placed });
        }
    }
    // A cluster within one site is not meant to survive its loss.
    let is_needed = |(site, replicas): &(&str, usize)| {
        !site.is_empty() && is_fatal(*replicas, placed) && nodes.iter().any(|node| node.site != *site)
    };
    for (domain, replicas) in counts(nodes, chosen, Level::Site).into_iter().filter(is_needed) {
        let (level, domain) = (Level::Site, domain.to_owned());
        warnings.push(Warning::DomainIsFatal { level, domain, replicas, of: placed });
    }
    warnings
}

/// How many of the chosen nodes are in each domain.
pub(super) fn counts<'a>(nodes: &'a [NodeView], chosen: &[NodeId], level: Level) -> Vec<(&'a str, usize)> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for node in nodes.iter().filter(|node| chosen.contains(&node.id)) {
        *counts.entry(level.domain(node)).or_default() += 1;
    }
    counts.into_iter().collect()
}

/// Whether losing `lost` out of `of` replicas loses the quorum.
pub(super) fn is_fatal(lost: usize, of: usize) -> bool {
    of - lost.min(of) <= of / 2
}

/// The levels of a layout, from one node to the outermost domain, then sites if there are any.
pub(super) fn levels(nodes: &[NodeView]) -> Vec<Level> {
    let domains = (1..=domains::depth(nodes)).rev().map(Level::Domain);
    let site = nodes.iter().any(|node| !node.site.is_empty()).then_some(Level::Site);
    [Level::Host].into_iter().chain(domains).chain(site).collect()
}
