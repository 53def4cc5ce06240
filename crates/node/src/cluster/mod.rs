//! The parts of a node that exist because it belongs to a cluster.
//!
//! - `reconciler` drives the `control` crate. `local_state` supplies its input; `replicas`, `proposals`, [`repair`],
//!   `rollback` and `catalog_cache` execute its actions
//! - `registry`: the open replicas; [`snapshots`]: snapshot transfer; `disk_space`: snapshots that do not fit
//! - `peer_handler`: peer messages and failure detection; `duplicates`: two processes with one node identity
//! - [`scrubber`], [`watchdog`], `health_reports`: find and report faults; [`corrupt_replicas`]: wipe and resync
//! - [`outages`]: declares quorum loss; [`restart`]: reopens one replica
//! - [`node_lease`]: whether this node may serve; [`fence`] ends lineages, and `lineages` stores that
//! - `sealing`, [`seal_files`]: close, seal and quarantine the replicas of an ended lineage
//! - [`location`]: the node's site and domains, kept across restarts
//! - [`leases`]: app leases; [`leader_balance`]: leader placement; `shutdown`: graceful shutdown

pub mod catalog_cache;
pub mod corrupt_replicas;
mod disk_space;
mod duplicates;
pub mod fence;
mod health_reports;
pub mod leader_balance;
pub mod leases;
pub mod lineages;
mod local_state;
pub mod location;
pub mod node_lease;
pub mod outages;
mod peer_handler;
mod proposals;
pub(crate) mod reconciler;
pub mod repair;
mod replicas;
pub mod restart;
mod rollback;
pub mod scrubber;
pub mod seal_files;
mod sealing;
mod shutdown;
mod stop_check;
#[cfg(test)]
mod tests;
mod upgrade;
pub mod watchdog;

use std::sync::Arc;

use peers::gateway::Gateway;

pub use self::catalog_cache::OnDisk;
pub use self::peer_handler::{Broken, PeerHandler};
pub(crate) use self::upgrade::HoldCursor;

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
