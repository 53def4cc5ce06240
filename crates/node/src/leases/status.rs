//! Reads app leases for the admin API.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::catalog::Lease;
use engine::id::NodeId;
use partition::messages::Unavailable;
use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::observe::metrics::Metrics;

use crate::catalog::CatalogClient;
use crate::catalog::layout::{Layout, LayoutReader, drained};
use crate::hub::registry::HubRegistry;
use crate::liveness::FailureDetector;
use crate::time::TrustedTime;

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

/// Reads app leases, and asks how a hub would fare under another owner.
#[derive(Debug)]
pub struct AppLeases {
    pub(crate) config: Arc<Config>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) layouts: Arc<LayoutReader>,
    pub(crate) hub_registry: Arc<HubRegistry>,
}

impl AppLeases {
    /// `None` if the hub does not exist.
    pub async fn status(&self, hub: &str) -> Result<Option<LeaseStatus>, Unavailable> {
        let (layout, leases) = (self.layouts.read().await?, self.catalog.leases().await?);
        let id = layout.hubs.iter().find(|view| view.name == hub).map(|view| view.id.0);
        let drained = drained(&layout, &leases);
        let lease = leases.into_iter().find(|lease| Some(lease.hub) == id);
        let mut up = self.detector.connected();
        up.insert(self.gateway.me());
        Ok(lease.map(|lease| LeaseStatus {
            lease,
            layout,
            up,
            here: self.config.location.site.clone(),
            drained,
        }))
    }
}
