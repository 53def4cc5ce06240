//! The controllers that make a node a member of its cluster.
//!
//! - `reconciler` drives the `control` crate. `local_state` supplies its input; `proposals` and `rollback` execute its
//!   actions, with [`crate::replicas`] and [`crate::hubs`]
//! - `peer_handler` passes peer messages on
//! - `watchdog` finds stalls, and [`outages`] declares quorum loss
//! - `lease_renewal` keeps the node lease, and [`fence`] ends lineages
//! - [`upgrade`] raises the cluster version

pub mod fence;
pub(crate) mod lease_renewal;
pub(crate) mod local_state;
pub mod outages;
pub(crate) mod peer_handler;
mod proposals;
pub(crate) mod reconciler;
mod rollback;
#[cfg(test)]
mod tests;
pub mod upgrade;
pub(crate) mod watchdog;

use std::sync::Arc;

use peers::gateway::Gateway;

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
