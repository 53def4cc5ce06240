//! What makes a node one of several: its replicas among those of others, and what the catalog says of
//! all of them.
//!
//! - `registry`: the replicas of this node; [`snapshots`]: rows carried between replicas; `peer_handler`: what
//!   others say to them; `duplicates`: two processes of one node; `disk_space`: a copy that does not fit; `health_reports`: troubles
//! - [`reconciler`]: this node becomes what the catalog says; [`placer`]: where replicas should be;
//!   `catalog_cache`: what it said last; `rollback`: whether it still knows that; `editions`: what all nodes know
//! - `scrubber`: looks for rot; `repair`: a damaged replica is replaced; `corrupt_replicas`: where too many are; [`watchdog`]: stalls
//! - [`node_lease`]: whether this node may act for its partitions at all; `lineages`: and by which history
//! - `leases`: which site owns a hub, and what follows; [`leader_balance`]: who should lead; `shutdown`: an orderly end
//!
//! Not here: sessions (`peers`), consensus (`replication`).

mod catalog_cache;
pub mod corrupt_replicas;
mod disk_space;
mod duplicates;
mod editions;
mod health_reports;
pub mod leader_balance;
pub mod leases;
pub(crate) mod lineages;
pub mod node_lease;
mod peer_handler;
pub mod placer;
pub mod reconciler;
mod registry;
pub mod repair;
mod rollback;
pub mod scrubber;
mod shutdown;
pub mod snapshots;
#[cfg(test)]
mod tests;
pub mod watchdog;

use std::sync::Arc;

pub(crate) use self::catalog_cache::OnDisk;
pub(crate) use self::disk_space::SpaceShortages;
pub(crate) use self::peer_handler::{Broken, PeerHandler};
pub(crate) use self::registry::ReplicaRegistry;
use crate::peers::gateway::Gateway;

/// Which node of its cluster a process is, and how it speaks to the others.
#[derive(Debug, Clone)]
pub struct Place {
    /// What it does for others, and they for it; it knows its own number and the way to them.
    pub gateway: Arc<Gateway>,
    /// Whether the first node may make the catalog's first replica where it finds none. Only at its
    /// first start: later, one that is not there has left, and another of its number would contradict it.
    pub founds: bool,
}

impl Place {
    /// The first node of a cluster, at `site`, which has no others yet.
    pub fn alone(site: &str) -> Self {
        Self::of(Gateway::alone(site))
    }

    /// The node of a gateway.
    pub fn of(gateway: Arc<Gateway>) -> Self {
        Self { gateway, founds: true }
    }
}
