//! Fault domain paths (`/region/zone/rack`, outermost first) and their levels.
//!
//! A path that ends above a level is its own domain at that level: all nodes of a region that
//! specify no zone share one zone. `catalog::is_domain_path` validates paths.

use std::collections::BTreeSet;
use std::fmt;

use crate::catalog::{NodeState, NodeView, Survive};

/// The maximum depth of a path.
pub(super) const LEVELS_MAX: usize = 8;

/// A unit of failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// One node.
    Host,
    /// Nodes that share this many leading path segments: 1 is a region, 2 a zone, 3 a rack.
    Domain(usize),
    /// All nodes of a site.
    Site,
}

impl Level {
    /// The level whose loss a hub must tolerate.
    pub fn of(survive: Survive) -> Self {
        match survive {
            Survive::Host => Self::Host,
            Survive::Zone => Self::Domain(2),
            Survive::Region => Self::Domain(1),
        }
    }

    /// A node's domain at this level; empty if unspecified.
    pub fn domain(self, node: &NodeView) -> &str {
        match self {
            Self::Host => &node.name,
            Self::Domain(depth) => prefix(&node.fault_domain, depth),
            Self::Site => &node.site,
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host => f.write_str("node"),
            Self::Domain(1) => f.write_str("region"),
            Self::Domain(2) => f.write_str("zone"),
            Self::Domain(3) => f.write_str("rack"),
            Self::Domain(depth) => write!(f, "domain of level {depth}"),
            Self::Site => f.write_str("site"),
        }
    }
}

/// The first `depth` segments of a path, or all of a shorter one.
pub(super) fn prefix(path: &str, depth: usize) -> &str {
    let end = path.match_indices('/').nth(depth).map_or(path.len(), |(at, _)| at);
    path.get(..end).unwrap_or(path)
}

/// Segments in the longest path.
pub(super) fn depth(nodes: &[NodeView]) -> usize {
    nodes.iter().map(|node| node.fault_domain.matches('/').count()).max().unwrap_or(0).min(LEVELS_MAX)
}

/// How many different domains of a level the active nodes are in.
pub(super) fn count(nodes: &[NodeView], level: Level) -> usize {
    let active = nodes.iter().filter(|node| node.state == NodeState::Active);
    active.map(|node| level.domain(node)).collect::<BTreeSet<&str>>().len()
}

/// The level and name of the fault domain that all of several nodes declare. Nodes that declare none may be anywhere.
pub fn only_named(nodes: &[NodeView]) -> Option<(Level, &str)> {
    let (first, others) = nodes.split_first()?;
    let is_shared = !others.is_empty() && others.iter().all(|node| node.fault_domain == first.fault_domain);
    (is_shared && !first.fault_domain.is_empty()).then(|| (Level::Domain(depth(nodes)), &*first.fault_domain))
}

/// The level of a fault domain that contains all nodes, if they declare it or a hub must tolerate its loss.
pub fn all_in_one(nodes: &[NodeView], survive: Survive) -> Option<Level> {
    let wanted = Some(Level::of(survive)).filter(|level| *level != Level::Host && count(nodes, *level) <= 1);
    wanted.or_else(|| Some(only_named(nodes)?.0))
}
