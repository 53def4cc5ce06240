//! Reads and changes app leases for the admin API.

use std::collections::BTreeSet;

use engine::catalog::{self, Lease};
use engine::id::NodeId;
use partition::messages::Unavailable;

use crate::Node;
use crate::catalog::layout::{Layout, drained};

/// A hub's lease and the cluster around it, as seen from one node.
#[derive(Debug, Clone)]
pub struct LeaseStatus {
    /// The catalog's current record.
    pub lease: Lease,
    /// The cluster's nodes and placements.
    pub layout: Layout,
    /// Reachable nodes, including this one.
    pub up: BTreeSet<NodeId>,
    /// The site of this node.
    pub here: String,
    /// Sites that are drained for every hub that is not deleted.
    pub drained: Vec<String>,
}

impl LeaseStatus {
    /// See [`catalog::UndeleteHub::drained`]. Empty while an older node would ignore the field.
    pub fn drained_for_undelete(&self) -> Vec<String> {
        if self.layout.cluster_settings.cluster_version() >= catalog::UNDELETE_DRAINED_SINCE {
            self.drained.clone()
        } else {
            Vec::new()
        }
    }
}

impl Node {
    /// Proposes a lease change, and notifies the catalog leader immediately.
    pub async fn change_lease(&self, command: catalog::Command) -> Result<catalog::Reply, Unavailable> {
        let reply = self.catalog.propose(command).await?;
        self.catalog.announce_change();
        Ok(reply)
    }

    /// `None` if the hub does not exist.
    pub async fn read_lease_status(&self, hub: &str) -> Result<Option<LeaseStatus>, Unavailable> {
        let (layout, leases) = (self.layout().await?, self.catalog.leases().await?);
        let id = layout.hubs.iter().find(|view| view.name == hub).map(|view| view.id.0);
        let drained = drained(&layout, &leases);
        let lease = leases.into_iter().find(|lease| Some(lease.hub) == id);
        let mut up = self.peer_handler.connected();
        up.insert(self.gateway().me());
        Ok(lease.map(|lease| LeaseStatus {
            lease,
            layout,
            up,
            here: self.config.location.site.clone(),
            drained,
        }))
    }
}
