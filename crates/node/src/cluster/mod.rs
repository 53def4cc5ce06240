//! The parts of a node that exist because it belongs to a cluster.
//!
//! - [`reconciler`] drives the `control` crate. `local_state` supplies its input; `proposals` and `rollback` execute its
//!   actions, with [`crate::replicas`]
//! - `peer_handler`: peer messages and failure detection; `duplicates`: two processes with one node identity
//! - [`watchdog`], `health_reports`: find and report faults; [`outages`]: declares quorum loss
//! - [`node_lease`]: whether this node may serve; [`fence`] ends lineages, and `lineages` stores that
//! - [`leader_balance`]: leader placement

mod duplicates;
pub mod fence;
mod health_reports;
pub mod leader_balance;
pub mod lineages;
mod local_state;
pub mod node_lease;
pub mod outages;
mod peer_handler;
mod proposals;
pub(crate) mod reconciler;
mod rollback;
#[cfg(test)]
mod tests;
pub mod watchdog;

use std::sync::Arc;

use peers::gateway::Gateway;

pub use self::peer_handler::{Broken, PeerHandler};
pub use crate::catalog::catalog_cache::OnDisk;
pub(crate) use crate::lifecycle::upgrade::HoldCursor;

/// A process's identity in its cluster, and its connection to the other nodes.
#[derive(Debug, Clone)]
pub struct Place {
    /// Holds the node id and routes calls to and from peers.
    pub gateway: Arc<Gateway>,
    /// Whether the first node may create the catalog's first replica. True only at its first start: later, a missing
    /// replica has left the group, and reusing its id would contradict it.
    pub founds: bool,
}

impl Place {
    /// The first node of a cluster, at `site`, which has no others yet.
    pub fn alone(site: &str) -> Self {
        Self::of(Gateway::alone(site))
    }

    /// Wraps a gateway, with `founds` set.
    pub fn of(gateway: Arc<Gateway>) -> Self {
        Self { gateway, founds: true }
    }
}
