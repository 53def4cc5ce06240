//! Which site owns a hub, and what there is to know for whoever wants to move it.
//!
//! Not here: carrying a move on (`super::controller`), and what may become of a lease (`engine::catalog`).

use std::collections::BTreeSet;

use engine::catalog::{self, Lease, LeaseChange};
use engine::id::{HubId, NodeId};

use crate::node::Node;
use crate::node::hub::mismatch;
use crate::node::layout::{Layout, drained};
use crate::partition::messages::{Query, QueryResult, Unavailable};

/// A hub's lease and what can be seen of its surroundings from one node.
#[derive(Debug, Clone)]
pub struct LeaseStatus {
    /// The lease.
    pub lease: Lease,
    /// The cluster.
    pub layout: Layout,
    /// Nodes that this one hears, itself included.
    pub up: BTreeSet<NodeId>,
    /// The site of this node.
    pub here: String,
    /// Sites that no hub is to go to, of those that are not deleted.
    pub drained: Vec<String>,
}

impl LeaseStatus {
    /// See [`catalog::UndeleteHub::drained`]; none while some node would pass over them.
    pub fn drained_for_undelete(&self) -> Vec<String> {
        if self.layout.charter.edition() >= catalog::UNDELETE_DRAINED_SINCE {
            self.drained.clone()
        } else {
            Vec::new()
        }
    }
}

impl Node {
    /// A hub's lease, and then the newest changes of it, the oldest first: a move that the lease does not
    /// show any more is among them.
    pub async fn lease_and_changes(&self, hub: HubId) -> Result<(Lease, Vec<LeaseChange>), Unavailable> {
        self.metrics.leases.messages.inc();
        let QueryResult::Leases(leases) = self.ask_catalog(Query::Lease { hub }).await? else {
            return Err(mismatch());
        };
        let lease = leases.into_iter().find(|lease| lease.hub == hub.0).unwrap_or_default();
        match self.ask_catalog(Query::LeaseChanges { hub }).await? {
            QueryResult::LeaseChanges(changes) => Ok((lease, changes)),
            _ => Err(mismatch()),
        }
    }

    /// Changes a lease; whoever leads the catalog hears of it at once.
    pub async fn change_lease(&self, command: catalog::Command) -> Result<catalog::Reply, Unavailable> {
        let reply = self.change_layout(command).await?;
        self.catalog_moved();
        Ok(reply)
    }

    /// What there is to know before a hub's lease moves; `None`: there is no such hub.
    pub async fn sight_of_lease(&self, hub: &str) -> Result<Option<LeaseStatus>, Unavailable> {
        let (layout, leases) = (self.layout().await?, self.leases().await?);
        let id = layout.hubs.iter().find(|view| view.name == hub).map(|view| view.id.0);
        let drained = drained(&layout, &leases);
        let lease = leases.into_iter().find(|lease| Some(lease.hub) == id);
        let mut up = self.hearing.connected();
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
