//! What makes a node one of several: its replicas among those of others, and what the catalog says of
//! all of them.
//!
//! - `seats`: the replicas of this node; [`snapshots`]: rows carried between replicas; `hearing`: what
//!   others say to them; `twins`: two processes of one node; `room`: a copy that does not fit; `reporting`: troubles
//! - [`following`]: this node becomes what the catalog says; [`placing`]: where replicas should be;
//!   `remembering`: what it said last; `believing`: whether it still knows that; `editions`: what all nodes know
//! - `scrubber`: looks for rot; `mending`: a damaged replica is replaced; `corrupt_replicas`: where too many are; [`watchdog`]: stalls
//! - [`serving`]: whether this node may act for its partitions at all; `lineages`: and by which history
//! - `leases`: which site owns a hub, and what follows; [`leading`]: who should lead; `leaving`: an orderly end
//!
//! Not here: sessions (`peers`), consensus (`replication`).

mod believing;
pub mod snapshots;
mod editions;
pub mod following;
mod hearing;
pub(crate) mod lineages;
pub mod leading;
pub mod leases;
mod leaving;
pub mod mending;
pub mod placing;
mod remembering;
mod reporting;
mod room;
pub mod scrubber;
mod seats;
pub mod serving;
pub mod corrupt_replicas;
#[cfg(test)]
mod tests;
mod twins;
pub mod watchdog;

use std::sync::Arc;

pub(crate) use self::hearing::{Broken, Hearing};
pub(crate) use self::remembering::OnDisk;
pub(crate) use self::room::Room;
pub(crate) use self::seats::Seats;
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
